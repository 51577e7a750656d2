/**
 * The sole owner of a node's process: its systemd unit, or else the background process that `up --host` and `join`
 * start. Commands start and stop the node, and find its settings, only through this interface.
 * Read next: src/local/installed-units.ts (how the unit is found), install.ts (how a node gets one), start.ts.
 */
import { readFileSync, readlinkSync } from 'node:fs';
import { resolve } from 'node:path';
import { KontikiError } from '#src/base/errors.ts';
import { dataDirectoryHolderPid } from '#src/drivers/disk/lock.ts';
import {
  controlSystemdUnit,
  findSystemdUnit,
  readSystemdUnitState,
  readUnitJournalTail,
  type SystemdUnit,
} from '#src/host/supervisor.ts';
import { acquireDirectoryLock } from '../local/directory-lock.ts';
import { requireNodeProcessRunning } from '../local/first-start.ts';
import { processStartTimeOf, readNodeLogTail, spawnServer, stopNodeProcess } from '#src/local/processes.ts';
import { findFlagValue, systemdUnitsOfDirectory } from '#src/local/installed-units.ts';
import { backgroundNodeLayout, hasBackgroundNode, SUPERVISOR_STOP_GRACE_MS } from './machine.ts';

const LOG_LINES = 5;

export interface Supervisor {
  /** The node's data directory. */
  directory: string;
  /** The node's systemd unit, or undefined for a background process. */
  unit: SystemdUnit | undefined;
  /** The path of the node's settings file, or undefined if its unit passes the settings as flags. */
  settings: string | undefined;
  /** Starts the node unless it runs, and returns its pid. Does not wait until it is ready. */
  start(): Promise<number>;
  /** Stops the node and prevents it from being restarted. Its containers keep running. */
  stop(): Promise<void>;
  /** Checks that the process that `start` returned is still running. @throws CLI_NODE_DIED, with the last log lines. */
  requireAlive(): Promise<void>;
  lastLogLines(count: number): Promise<string>;
}

/**
 * Finds the supervisor of a data directory's node. Returns undefined if there is no node, or if it was started by hand.
 */
export async function findSupervisor(given: string): Promise<Supervisor | undefined> {
  const directory = resolve(given);
  const pid = await dataDirectoryHolderPid(directory);
  const running = pid === undefined ? undefined : await findSystemdUnit(pid);
  const units = systemdUnitsOfDirectory(directory);
  if (running !== undefined) {
    const known = running.isOfUser ? undefined : units.find(({ name }) => name === running.name);
    return systemdSupervisor(directory, running, known === undefined ? settingsOfProcess(pid!) : known.settings);
  }
  for (const { name, settings } of units) {
    const unit = { name, isOfUser: false };
    // If the operator has disabled the unit, the node is supervised as a background process again.
    const { isActive, isEnabled } = await readSystemdUnitState(unit);
    if (isActive || isEnabled || !hasBackgroundNode(directory)) return systemdSupervisor(directory, unit, settings);
  }
  return hasBackgroundNode(directory) ? backgroundSupervisor(directory) : undefined;
}

/** Like `findSupervisor`, but requires a result. @throws CLI_NO_RESTART. */
export async function requireSupervisor(directory: string): Promise<Supervisor> {
  const supervisor = await findSupervisor(directory);
  if (supervisor !== undefined) return supervisor;
  const message = `the node in ${directory} was started by hand, and no systemd unit can restart it`;
  throw new KontikiError('CLI_NO_RESTART', `${message}; start it with a unit, or begin with 'kontiki join'`, 'never');
}

/** Returns the node's settings file, for commands that change it. @throws CLI_NO_RESTART if the node has none. */
export function settingsFileOf({ settings, unit }: Supervisor): string {
  if (settings !== undefined) return settings;
  const message = `${unit?.name} starts the node with flags instead of a settings file`;
  throw new KontikiError(
    'CLI_NO_RESTART',
    `${message}; change the unit, or give it --config FILE (see docs/settings.md)`,
    'never',
  );
}

/** Stops the node, and holds the lock of its directory during `change`. @throws DISK_LOCKED if another process keeps it. */
export async function whileNodeStopped<T>(supervisor: Supervisor, change: () => Promise<T> | T): Promise<T> {
  await supervisor.stop();
  const release = await acquireDirectoryLock(supervisor.directory);
  try {
    return await change();
  } finally {
    await release();
  }
}

export function backgroundSupervisor(directory: string): Supervisor {
  const layout = backgroundNodeLayout(directory);
  const node = 'of this machine';
  return {
    directory: layout.directory,
    unit: undefined,
    settings: layout.settings(node),
    start: async () => await spawnServer(layout, node),
    stop: async () => void (await stopNodeProcess(layout, node, SUPERVISOR_STOP_GRACE_MS)),
    requireAlive: async () => await Promise.resolve(requireNodeProcessRunning(layout, node)),
    lastLogLines: async (count) => await Promise.resolve(readNodeLogTail(layout, node, count)),
  };
}

export function systemdSupervisor(directory: string, unit: SystemdUnit, settings: string | undefined): Supervisor {
  // An earlier release may have started a background process in the unit's directory.
  const stray = backgroundSupervisor(directory);
  let pid = 0;
  return {
    directory,
    unit,
    settings,
    async start() {
      await stray.stop();
      // Restart a failing unit instead of starting it: systemd reports it as started between restart attempts, and
      // `systemctl start` would wait for the next attempt.
      await controlSystemdUnit(unit, (await readSystemdUnitState(unit)).pid === 0 ? 'restart' : 'start');
      ({ pid } = await readSystemdUnitState(unit));
      return pid;
    },
    async stop() {
      await controlSystemdUnit(unit, 'stop');
      await stray.stop();
    },
    async requireAlive() {
      if (pid !== 0 && processStartTimeOf(pid) !== undefined) return;
      const lines = await readUnitJournalTail(unit, LOG_LINES);
      const message = `the node exited while starting; last log lines (journalctl -u ${unit.name}):\n${lines}`;
      throw new KontikiError('CLI_NODE_DIED', message, 'never');
    },
    lastLogLines: async (count) => await readUnitJournalTail(unit, count),
  };
}

function settingsOfProcess(pid: number): string | undefined {
  const given = findFlagValue(readFileSync(`/proc/${pid}/cmdline`, 'utf8').split('\0'), '--config');
  return given && resolve(readlinkSync(`/proc/${pid}/cwd`), given);
}
