/** Builds the data directory of a new one-node cluster from the state of a backup. */
import type { BackupHeader } from '#src/backups/format/backup.ts';
import type { Disk } from '#src/base/ports/disk.ts';
import type { StoredNodeIdentity } from '#src/cluster/identity.ts';
import type { KeyValueStore } from '#src/consensus/store/store.ts';
import { createClock } from '#src/drivers/clock.ts';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { createDisk } from '#src/drivers/disk/disk.ts';
import { createRandom } from '#src/drivers/random.ts';
import { gitIgnoreDirectory } from '#src/host/git-ignore.ts';
import { withEncryptedKeyFiles } from '#src/host/locked-keys.ts';
import type { NodeConfig } from '#src/node/settings/config.ts';
import { rebuildDataDirectory } from '#src/node/recovery/rebuild.ts';
import { createErrorsOnlyLog } from '../local/data-directory.ts';
import { backgroundNodeLayout, buildFirstNodeSettings } from './machine.ts';
import { applyFirstStartSettings, editNodeSettingsFile } from './settings-file.ts';
import { findSupervisor } from './supervisor.ts';

export interface RestoredNode {
  name: string;
  host: string;
  port: number;
  peerPort: number;
  runtime: NodeConfig['runtime'];
}

export interface RestoredState {
  store: KeyValueStore;
  header: Pick<BackupHeader, 'term'>;
  clusterKey: string;
  /** The last revision in the backup. */
  knownRevision: number;
  node: RestoredNode;
}

/** Writes the restored node's data directory and settings. @throws DISK_LOCKED, and those of `rebuildDataDirectory`. */
export async function buildRestoredNode(directory: string, state: RestoredState): Promise<StoredNodeIdentity> {
  // Stop this directory's node first, because a systemd unit may be waiting for the data to appear.
  const supervisor = await findSupervisor(directory);
  await supervisor?.stop();
  const disk = withEncryptedKeyFiles(createDisk(directory), createCrypto());
  await disk.lock();
  gitIgnoreDirectory(directory);
  try {
    const identity = await writeRestoredNodeData(disk, state);
    // Write the settings as `up --host` does, so that `kontiki up` can start this node too.
    const file = supervisor?.settings ?? backgroundNodeLayout(directory).settings('');
    await editNodeSettingsFile(file, (settings) =>
      applyFirstStartSettings(settings, buildFirstNodeSettings(state.node)),
    );
    return identity;
  } finally {
    await disk.unlock();
  }
}

/** Writes the restored node's log, identity and keys. @throws those of `rebuildDataDirectory`. */
export async function writeRestoredNodeData(disk: Disk, state: RestoredState): Promise<StoredNodeIdentity> {
  const { store, header, clusterKey, knownRevision, node } = state;
  const { name, host, port, peerPort } = node;
  return await rebuildDataDirectory({
    ports: { disk, log: createErrorsOnlyLog(), random: createRandom(), crypto: createCrypto(), clock: createClock() },
    store,
    nodeName: name,
    peerAddress: `${host}:${peerPort}`,
    addresses: /^[\d.]+$/.test(host) ? { dnsNames: [], ipAddresses: [host] } : { dnsNames: [host], ipAddresses: [] },
    clusterKey,
    apiAddress: `${host}:${port}`,
    term: header.term + 1,
    knownRevision,
  });
}
