/**
 * Support for nodes that run as a systemd unit. systemd would restart such a node after a plain signal, so it is
 * stopped through its unit. Log lines for the journal get a priority.
 */
import { execFile } from 'node:child_process';
import { existsSync, fstatSync, readFileSync } from 'node:fs';
import { KontikiError } from '#src/base/errors.ts';

/** The timeout for stopping a unit. By default systemd kills a unit that has not exited after 90 s. */
const STOP_MS = 120_000;
const ASK_MS = 5000;

/**
 * The environment variable that the unit of an installed node sets (src/node/membership/founding.ts). It is not a flag, because
 * earlier releases would reject that.
 */
export const INSTALLED_NODE_ENV_VARIABLE = 'KONTIKI_INSTALLED';

export const isInstalledNode = (): boolean => process.env[INSTALLED_NODE_ENV_VARIABLE] === '1';

/** Whether systemd runs the machine, detected as in sd_booted(3). */
export const hasSystemd = (): boolean => existsSync('/run/systemd/system');

export interface SystemdUnit {
  /** The unit's name, such as `kontiki.service`. */
  name: string;
  /** True if the unit belongs to a user's service manager, not the system's. */
  isOfUser: boolean;
}

/** Finds the innermost service of a process in the text of `/proc/PID/cgroup`. */
export function parseUnitFromCgroups(cgroups: string): SystemdUnit | undefined {
  const path = /^(?:0:|\d+:name=systemd):(.*)$/m;
  const own = cgroups.split('\n').flatMap((line) => path.exec(line)?.[1]?.split('/') ?? []);
  const name = own.findLast((part) => part.endsWith('.service'));
  if (name === undefined || name.startsWith('user@')) return undefined;
  return { name, isOfUser: own.some((part) => part.startsWith('user@')) };
}

/**
 * Returns the pid of the node's parent if that is the launcher `kontiki.js`. The launcher stays running as the parent
 * if the machine has an older version of Node.
 */
function launcherOf(pid: number): number | undefined {
  const parent = Number(/^PPid:\s+(\d+)$/m.exec(procFile(pid, 'status'))?.[1]);
  const [, script = ''] = procFile(parent, 'cmdline').split('\0');
  return /\/kontiki(\.js)?$/.test(script) ? parent : undefined;
}

/** Reads a /proc file of a process; empty if the process has exited or this is not Linux. */
function procFile(pid: number, name: string): string {
  try {
    return readFileSync(`/proc/${pid}/${name}`, 'utf8');
  } catch {
    return '';
  }
}

/**
 * Finds the systemd unit whose main process is `pid`. A node started by a shell inside another service has no unit,
 * because that service must not be stopped.
 */
export async function findSystemdUnit(pid: number): Promise<SystemdUnit | undefined> {
  const unit = parseUnitFromCgroups(procFile(pid, 'cgroup'));
  if (unit === undefined) return undefined;
  const { stdout } = await systemctl(unit, ASK_MS, 'show', '--property=MainPID', '--value');
  return [pid, launcherOf(pid)].includes(Number(stdout)) ? unit : undefined;
}

/** Restarts a unit. @throws CLI_FORBIDDEN. */
export const restartSystemdUnit = async (unit: SystemdUnit): Promise<void> => await controlSystemdUnit(unit, 'restart');

/** Runs a systemctl command on a unit. @throws CLI_FORBIDDEN. */
export async function controlSystemdUnit(
  unit: SystemdUnit,
  verb: 'start' | 'stop' | 'restart' | 'enable' | 'disable',
): Promise<void> {
  const { why } = await systemctl(unit, STOP_MS, '--no-ask-password', verb);
  if (why === undefined) return;
  const command = `systemctl ${unit.isOfUser ? '--user ' : ''}${verb} ${unit.name}`;
  throw new KontikiError('CLI_FORBIDDEN', `systemd manages this node, and '${command}' failed: ${why}`, 'never');
}

/** Makes systemd reload the machine's unit files. @throws CLI_FORBIDDEN. */
export async function reloadSystemdUnits(): Promise<void> {
  const { why } = await call('systemctl', ['--no-ask-password', 'daemon-reload'], STOP_MS);
  if (why !== undefined) throw new KontikiError('CLI_FORBIDDEN', `'systemctl daemon-reload' failed: ${why}`, 'never');
}

export interface SystemdUnitState {
  /** The pid of the unit's main process; 0 if it has none at the moment. */
  pid: number;
  /** True if the unit is running, or systemd is about to restart it. */
  isActive: boolean;
  /** True if the unit starts at boot. */
  isEnabled: boolean;
}

/** Reads the state of a unit. @throws CLI_FORBIDDEN. */
export async function readSystemdUnitState(unit: SystemdUnit): Promise<SystemdUnitState> {
  const { stdout, why } = await systemctl(unit, STOP_MS, 'show', '--property=MainPID,ActiveState,UnitFileState');
  if (why !== undefined)
    throw new KontikiError('CLI_FORBIDDEN', `'systemctl show ${unit.name}' failed: ${why}`, 'never');
  return {
    pid: Number(/^MainPID=(\d+)$/m.exec(stdout)?.[1] ?? 0),
    isActive: !/^ActiveState=(inactive|failed)$/m.test(stdout),
    isEnabled: /^UnitFileState=enabled$/m.test(stdout),
  };
}

/** The last lines that the unit's own processes have logged; empty if the journal cannot be read. */
export async function readUnitJournalTail({ name, isOfUser }: SystemdUnit, count: number): Promise<string> {
  // The journal is synced first, because a process's last output may not have arrived yet.
  await call('journalctl', ['--sync'], ASK_MS);
  const match = `_SYSTEMD_${isOfUser ? 'USER_' : ''}UNIT=${name}`;
  const args = [match, `--lines=${count}`, '--output=cat', '--no-pager', '--quiet'];
  return (await call('journalctl', args, ASK_MS)).stdout.trimEnd();
}

interface Outcome {
  stdout: string;
  /** The reason why the program failed. */
  why?: string;
}

const systemctl = async ({ name, isOfUser }: SystemdUnit, timeoutMs: number, ...words: string[]): Promise<Outcome> =>
  await call('systemctl', [...(isOfUser ? ['--user'] : []), ...words, name], timeoutMs);

async function call(program: string, args: string[], timeout: number): Promise<Outcome> {
  return await new Promise((resolve) => {
    execFile(program, args, { timeout }, (error, stdout, stderr) =>
      resolve(error === null ? { stdout } : { stdout, why: stderr.trim() || error.message }),
    );
  });
}

/** The journal's priority numbers, as in sd-daemon(3). */
const PRIORITIES: Readonly<Record<string, number>> = { DEBUG: 7, INFO: 6, WARN: 4, ERROR: 3 };

/** Adds the journal's priority to a line of the log, for `journalctl -p warning`. */
export function withJournalPriority(line: string): string {
  const level = /^\S+ ([A-Z]+)/.exec(line)?.[1] ?? '';
  return `<${PRIORITIES[level] ?? PRIORITIES['INFO']}>${line}`;
}

/**
 * Returns true if stderr is connected to the journal. The variable alone is not enough, because every child of a
 * service inherits it.
 */
export function isStderrJournal(): boolean {
  const stream = process.env['JOURNAL_STREAM'];
  if (stream === undefined) return false;
  try {
    const { dev, ino } = fstatSync(2);
    return stream === `${dev}:${ino}`;
  } catch {
    return false; // stderr is closed.
  }
}
