/**
 * Nodes that run as a systemd unit. systemd would restart such a node after a plain signal, so it is stopped through its unit.
 * Lines for the journal get a priority.
 */
import { execFile } from 'node:child_process';
import { fstatSync, readFileSync } from 'node:fs';
import { Fault } from '#src/base/fault.ts';

/** systemd kills a unit that has not ended after 90 s, unless it is configured otherwise. */
const STOP_MS = 120_000;
const ASK_MS = 5000;

export interface Unit {
  /** `kontiki.service` */
  name: string;
  /** The unit belongs to the service manager of a user, not of the machine. */
  isOfUser: boolean;
}

/** Finds the innermost service of a process in the text of `/proc/PID/cgroup`. */
export function unitIn(cgroups: string): Unit | undefined {
  const path = /^(?:0:|\d+:name=systemd):(.*)$/m;
  const own = cgroups.split('\n').flatMap((line) => path.exec(line)?.[1]?.split('/') ?? []);
  const name = own.findLast((part) => part.endsWith('.service'));
  if (name === undefined || name.startsWith('user@')) return undefined;
  return { name, isOfUser: own.some((part) => part.startsWith('user@')) };
}

/** The pid of `kontiki.js`, which stays the parent of the node when the machine has an older version of Node. */
function launcherOf(pid: number): number | undefined {
  const parent = Number(/^PPid:\s+(\d+)$/m.exec(procFile(pid, 'status'))?.[1]);
  const [, script = ''] = procFile(parent, 'cmdline').split('\0');
  return /\/kontiki(\.js)?$/.test(script) ? parent : undefined;
}

/** Empty when the process has ended or this is not Linux. */
function procFile(pid: number, name: string): string {
  try {
    return readFileSync(`/proc/${pid}/${name}`, 'utf8');
  } catch {
    return '';
  }
}

/**
 * The unit whose main process this is. A node that a shell inside another service has started has none: that service must not be
 * stopped.
 */
export async function unitOf(pid: number): Promise<Unit | undefined> {
  const unit = unitIn(procFile(pid, 'cgroup'));
  if (unit === undefined) return undefined;
  const { stdout } = await systemctl(unit, ASK_MS, 'show', '--property=MainPID', '--value');
  return [pid, launcherOf(pid)].includes(Number(stdout)) ? unit : undefined;
}

/** Faults: CLI_FORBIDDEN. */
export const stopUnit = async (unit: Unit): Promise<void> => await order(unit, 'stop');

/** Faults: CLI_FORBIDDEN. */
export const restartUnit = async (unit: Unit): Promise<void> => await order(unit, 'restart');

async function order(unit: Unit, verb: 'stop' | 'restart'): Promise<void> {
  const { why } = await systemctl(unit, STOP_MS, '--no-ask-password', verb);
  if (why === undefined) return;
  const command = `systemctl ${unit.isOfUser ? '--user ' : ''}${verb} ${unit.name}`;
  throw new Fault('CLI_FORBIDDEN', `systemd manages this node, and '${command}' failed: ${why}`, 'never');
}

async function systemctl(
  { name, isOfUser }: Unit,
  timeout: number,
  ...words: string[]
): Promise<{ stdout: string; why?: string }> {
  return await new Promise((resolve) => {
    execFile('systemctl', [...(isOfUser ? ['--user'] : []), ...words, name], { timeout }, (error, stdout, stderr) =>
      resolve(error === null ? { stdout } : { stdout, why: stderr.trim() || error.message }),
    );
  });
}

/** As sd-daemon(3) has them. */
const PRIORITIES: Readonly<Record<string, number>> = { DEBUG: 7, INFO: 6, WARN: 4, ERROR: 3 };

/** Adds the journal's priority to a line of the log, for `journalctl -p warning`. */
export function journalLine(line: string): string {
  const level = /^\S+ ([A-Z]+)/.exec(line)?.[1] ?? '';
  return `<${PRIORITIES[level] ?? PRIORITIES['INFO']}>${line}`;
}

/**
 * Returns true if the error output is the journal. The variable alone is not enough, because every child of a service inherits
 * it.
 */
export function isToJournal(): boolean {
  const stream = process.env['JOURNAL_STREAM'];
  if (stream === undefined) return false;
  try {
    const { dev, ino } = fstatSync(2);
    return stream === `${dev}:${ino}`;
  } catch {
    return false; // The error output is closed.
  }
}
