/** Where the settings of this machine's node are, and how it is stopped and started: by its unit of systemd, or by these commands. */
import { readFileSync } from 'node:fs';
import { Fault } from '#src/base/fault.ts';
import { holderPidOf } from '#src/drivers/disk/lock.ts';
import { restartUnit, stopUnit, unitOf } from '#src/host/supervisor.ts';
import { endProcess } from '../local/processes.ts';
import { isMachine, layoutOfMachine, startMachine, STOP_GRACE_MS } from './machine.ts';

export interface RunningNode {
  /** Its file of settings. */
  settings: string;
  /** Ends the node; its containers keep running. */
  stop: () => Promise<void>;
  start: () => Promise<void>;
}

/** Faults: CLI_NO_RESTART. */
export async function nodeOfMachine(directory: string): Promise<RunningNode> {
  const pid = await holderPidOf(directory);
  const unit = pid === undefined ? undefined : await unitOf(pid);
  if (pid !== undefined && unit !== undefined) {
    const settings = settingsIn(readFileSync(`/proc/${pid}/cmdline`, 'utf8').split('\0'));
    if (settings !== undefined)
      return { settings, stop: async () => await stopUnit(unit), start: async () => await restartUnit(unit) };
    const message = `${unit.name} starts the node with flags instead of a settings file`;
    throw new Fault('CLI_NO_RESTART', `${message}; give it --config FILE (see docs/settings.md)`, 'never');
  }
  if (!isMachine(directory)) {
    const message = `the node in ${directory} was started by hand, or does not run: no systemd unit can restart it`;
    throw new Fault('CLI_NO_RESTART', `${message}; start it with a unit, or begin with 'kontiki join'`, 'never');
  }
  const layout = layoutOfMachine(directory);
  return {
    settings: layout.settings(''),
    stop: async () => void (await endProcess(layout, '', STOP_GRACE_MS)),
    start: async () => void (await startMachine(directory)),
  };
}

/** The value of `--config` in a command line. */
export function settingsIn(words: readonly string[]): string | undefined {
  const at = words.indexOf('--config');
  return at === -1 ? words.find((word) => word.startsWith('--config='))?.slice('--config='.length) : words[at + 1];
}
