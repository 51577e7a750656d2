/**
 * Nodes that run as a systemd unit. systemd would restart such a node after a plain signal, so it is stopped through its unit.
 * Lines for the journal get a priority.
 */
import { execFile } from 'node:child_process';
import { existsSync, fstatSync, readFileSync } from 'node:fs';
import { Fault } from '#src/base/fault.ts';

/** systemd kills a unit that has not ended after 90 s, unless it is configured otherwise. */
const STOP_MS = 120_000;
const ASK_MS = 5000;

/** The unit of an installed node sets this variable (src/node/founding.ts). Earlier releases would refuse a flag. */
export const INSTALLED_VARIABLE = 'KONTIKI_INSTALLED';

export const isInstalledNode = (): boolean => process.env[INSTALLED_VARIABLE] === '1';

/** This directory exists while systemd runs the machine: sd_booted(3). */
export const hasSystemd = (): boolean => existsSync('/run/systemd/system');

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
export const restartUnit = async (unit: Unit): Promise<void> => await orderUnit(unit, 'restart');

/** Faults: CLI_FORBIDDEN. */
export async function orderUnit(unit: Unit, verb: 'start' | 'stop' | 'restart' | 'enable' | 'disable'): Promise<void> {
  const { why } = await systemctl(unit, STOP_MS, '--no-ask-password', verb);
  if (why === undefined) return;
  const command = `systemctl ${unit.isOfUser ? '--user ' : ''}${verb} ${unit.name}`;
  throw new Fault('CLI_FORBIDDEN', `systemd manages this node, and '${command}' failed: ${why}`, 'never');
}

/** Makes systemd read the machine's unit files again. Faults: CLI_FORBIDDEN. */
export async function reloadUnits(): Promise<void> {
  const { why } = await call('systemctl', ['--no-ask-password', 'daemon-reload'], STOP_MS);
  if (why !== undefined) throw new Fault('CLI_FORBIDDEN', `'systemctl daemon-reload' failed: ${why}`, 'never');
}

export interface UnitState {
  /** 0: it has no process at the moment. */
  pid: number;
  /** It runs, or systemd is about to restart it. */
  isActive: boolean;
  /** It starts at boot. */
  isEnabled: boolean;
}

/** Faults: CLI_FORBIDDEN. */
export async function stateOf(unit: Unit): Promise<UnitState> {
  const { stdout, why } = await systemctl(unit, STOP_MS, 'show', '--property=MainPID,ActiveState,UnitFileState');
  if (why !== undefined) throw new Fault('CLI_FORBIDDEN', `'systemctl show ${unit.name}' failed: ${why}`, 'never');
  return {
    pid: Number(/^MainPID=(\d+)$/m.exec(stdout)?.[1] ?? 0),
    isActive: !/^ActiveState=(inactive|failed)$/m.test(stdout),
    isEnabled: /^UnitFileState=enabled$/m.test(stdout),
  };
}

/** What the unit's own processes have logged last; empty if the journal cannot be read. */
export async function lastLinesOf({ name, isOfUser }: Unit, count: number): Promise<string> {
  // The last words of a process may still be on their way.
  await call('journalctl', ['--sync'], ASK_MS);
  const match = `_SYSTEMD_${isOfUser ? 'USER_' : ''}UNIT=${name}`;
  const args = [match, `--lines=${count}`, '--output=cat', '--no-pager', '--quiet'];
  return (await call('journalctl', args, ASK_MS)).stdout.trimEnd();
}

interface Outcome {
  stdout: string;
  /** Why the program failed. */
  why?: string;
}

const systemctl = async ({ name, isOfUser }: Unit, timeoutMs: number, ...words: string[]): Promise<Outcome> =>
  await call('systemctl', [...(isOfUser ? ['--user'] : []), ...words, name], timeoutMs);

async function call(program: string, args: string[], timeout: number): Promise<Outcome> {
  return await new Promise((resolve) => {
    execFile(program, args, { timeout }, (error, stdout, stderr) =>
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
