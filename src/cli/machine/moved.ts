/** A machine of a cluster that has another address: the settings of its node follow. */
import type { Document } from 'yaml';
import { Fault } from '#src/base/fault.ts';
import { holderPidOf } from '#src/drivers/disk/lock.ts';
import { writeOutput } from '#src/host/output-file.ts';
import { readSettingsDocument } from '#src/host/user-files.ts';
import { shellWord } from '../usage.ts';
import { layoutOfMachine, startMachine } from './machine.ts';

/** `peers`: the links of the other nodes, where all have moved. Faults: CLI_NODE_RUNS, those of `startMachine`. */
export async function startMoved(
  directory: string,
  { host, peers }: { host: string; peers: Record<string, string> },
): Promise<number> {
  const file = layoutOfMachine(directory).settings('');
  const settings = readSettingsDocument(file).document;
  if (settings.getIn(['api', 'host']) !== host) {
    await requireStopped(directory);
    moveTo(settings, host);
  }
  const hasPeers = Object.keys(peers).length > 0;
  if (hasPeers) settings.set('peers', peers);
  const write = async (): Promise<void> => await writeOutput(file, settings.toString(), { isSecret: true });
  await write();
  const code = await startMachine(directory);
  // The cluster knows the addresses by now, and will know those that come after them.
  if (hasPeers && settings.delete('peers')) await write();
  return code;
}

/** The ports stay. */
export function moveTo(settings: Document, host: string): void {
  settings.setIn(['api', 'host'], host);
  settings.setIn(['peer', 'host'], host);
  settings.setIn(['peer', 'advertise'], `${host}:${Number(settings.getIn(['peer', 'port']))}`);
}

async function requireStopped(directory: string): Promise<void> {
  const pid = await holderPidOf(directory);
  if (pid === undefined) return;
  const remedy = `'kontiki down --keep --data ${shellWord(directory)}' stops it and keeps its containers running`;
  throw new Fault(
    'CLI_NODE_RUNS',
    `the node runs (pid ${pid}), and can change its address only at start; ${remedy}`,
    'never',
  );
}
