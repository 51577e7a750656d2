/** `kontiki up --host` for a node that exists: its settings follow a new address, and it gets a unit where it can have one. */
import { rmSync } from 'node:fs';
import type { Document } from 'yaml';
import { troubleAt } from '#src/host/own-addresses.ts';
import { readTextFile } from '#src/host/user-files.ts';
import { ALL_ADDRESSES } from '#src/node/addresses.ts';
import { UsageError } from '../usage.ts';
import { chooseSupervisor, type Wish } from './install.ts';
import { editSettings, settingsIn, writeSettings } from './settings-file.ts';
import { startNode } from './start.ts';
import { settingsFileOf, type Supervisor, whileStopped } from './supervisor.ts';

/** `peers`: the links of the other nodes, where all have moved. Faults: UsageError, those of `startNode`. */
export async function startAt(present: Supervisor, wish: Wish, peers: Record<string, string> = {}): Promise<void> {
  const { host } = wish;
  const presentFile = settingsFileOf(present);
  const { api, peer } = settingsIn(presentFile);
  const isMoved = (api?.host === ALL_ADDRESSES ? peer?.advertise?.replace(/:\d+$/, '') : api?.host) !== host;
  // Before a running node is stopped for a typing mistake.
  if (isMoved && api?.host !== ALL_ADDRESSES && (await troubleAt(host, 0)) !== undefined)
    throw new UsageError(`--host is ${host}, which this machine does not have; give one that 'ip address' shows`);
  const hasPeers = Object.keys(peers).length > 0;
  const choice = await chooseSupervisor(present.directory, wish);
  const { supervisor } = choice;
  const file = settingsFileOf(supervisor);
  if (isMoved || hasPeers || file !== presentFile)
    await whileStopped(present, async () => {
      if (file !== presentFile) await writeSettings(file, readTextFile(presentFile));
      await editSettings(file, (settings) => {
        if (isMoved) moveTo(settings, host);
        if (hasPeers) settings.set('peers', peers);
      });
    });
  await choice.install();
  if (file !== presentFile) rmSync(presentFile);
  await startNode(supervisor, choice.why);
  // The cluster knows the addresses by now, and will know those that come after them.
  if (hasPeers) await editSettings(file, (settings) => settings.delete('peers'));
}

/** The ports stay, and so does a listener on all addresses. */
export function moveTo(settings: Document, host: string): void {
  for (const part of ['api', 'peer'])
    if (settings.getIn([part, 'host']) !== ALL_ADDRESSES) settings.setIn([part, 'host'], host);
  settings.setIn(['peer', 'advertise'], `${host}:${Number(settings.getIn(['peer', 'port']))}`);
}
