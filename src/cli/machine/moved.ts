/**
 * `kontiki up --host` for an existing node: updates its settings for a new address, and installs a systemd unit where
 * possible.
 */
import { rmSync } from 'node:fs';
import type { Document } from 'yaml';
import { probeListenError } from '#src/host/own-addresses.ts';
import { readTextFile } from '#src/host/user-files.ts';
import { WILDCARD_LISTEN_ADDRESS } from '#src/node/settings/addresses.ts';
import { UsageError } from '../usage.ts';
import { chooseSupervisor, type SupervisorPreferences } from './install.ts';
import { editNodeSettingsFile, readNodeSettingsFile, writeNodeSettingsFile } from './settings-file.ts';
import { startNode } from './start.ts';
import { settingsFileOf, type Supervisor, whileNodeStopped } from './supervisor.ts';

/**
 * Starts an existing node at the given address. `peers` gives the other nodes' new addresses if all of them have moved.
 * @throws UsageError, and those of `startNode`.
 */
export async function startNodeAtAddress(
  present: Supervisor,
  wish: SupervisorPreferences,
  peers: Record<string, string> = {},
): Promise<void> {
  const { host } = wish;
  const presentFile = settingsFileOf(present);
  const { api, peer } = readNodeSettingsFile(presentFile);
  const isMoved = (api?.host === WILDCARD_LISTEN_ADDRESS ? peer?.advertise?.replace(/:\d+$/, '') : api?.host) !== host;
  // Validate the address first, so that a typo does not stop a running node.
  if (isMoved && api?.host !== WILDCARD_LISTEN_ADDRESS && (await probeListenError(host, 0)) !== undefined)
    throw new UsageError(`--host is ${host}, which this machine does not have; give one that 'ip address' shows`);
  const hasPeers = Object.keys(peers).length > 0;
  const choice = await chooseSupervisor(present.directory, wish);
  const { supervisor } = choice;
  const file = settingsFileOf(supervisor);
  if (isMoved || hasPeers || file !== presentFile)
    await whileNodeStopped(present, async () => {
      if (file !== presentFile) await writeNodeSettingsFile(file, readTextFile(presentFile));
      await editNodeSettingsFile(file, (settings) => {
        if (isMoved) setNodeAddress(settings, host);
        if (hasPeers) settings.set('peers', peers);
      });
    });
  await choice.install();
  if (file !== presentFile) rmSync(presentFile);
  await startNode(supervisor, choice.why);
  // Remove the `peers` setting again: the cluster has stored the addresses by now, and tracks later changes itself.
  if (hasPeers) await editNodeSettingsFile(file, (settings) => settings.delete('peers'));
}

/** Changes the node's address in its settings. The ports are kept, and so is a listener on all addresses. */
export function setNodeAddress(settings: Document, host: string): void {
  for (const part of ['api', 'peer'])
    if (settings.getIn([part, 'host']) !== WILDCARD_LISTEN_ADDRESS) settings.setIn([part, 'host'], host);
  settings.setIn(['peer', 'advertise'], `${host}:${Number(settings.getIn(['peer', 'port']))}`);
}
