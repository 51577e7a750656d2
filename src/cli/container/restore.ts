/** Implements `restore --cluster --nodes-in container`: starts the restored cluster's nodes in a container on this machine. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, posix } from 'node:path';
import { createBackupDecryptor } from '#src/backups/format/encrypted-values.ts';
import { assert, KontikiError } from '#src/base/errors.ts';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { createDisk } from '#src/drivers/disk/disk.ts';
import { tarEntriesOfTree } from '#src/drivers/engines/tar.ts';
import { pathExistsOrThrow } from '#src/host/cluster-files.ts';
import { applyWithoutConsensus } from '#src/node/recovery/rebuild.ts';
import { planRoutedAddresses } from '#src/node/recovery/routed-addresses.ts';
import type { ClusterFileLayout, ClusterTopology } from '#src/local/layout.ts';
import { portsOfStoppedNodes, requireClusterPortsFree } from '../local/start-checks.ts';
import { type RestoredState, writeRestoredNodeData } from '../machine/restored-node.ts';
import { copyFilesToContainer } from './exec.ts';
import type { NodeContainer } from './node-container.ts';
import { type NodeContainerStartOptions, startClusterInContainer } from './up.ts';

/**
 * Starts the cluster, and returns the signal that Ctrl-C aborts from now on. `seed` gives a new one its first data.
 * @throws RESTORE_FAILED, and those of `startClusterInContainer`.
 */
export async function startRestoredClusterInContainer(
  layout: ClusterFileLayout,
  { shape, seed }: Pick<NodeContainerStartOptions, 'shape' | 'seed'>,
): Promise<AbortSignal> {
  const isNew = !pathExistsOrThrow(layout.containerFile);
  const started = await startClusterInContainer({
    layout,
    shape,
    seed,
    flags: { values: {}, positionals: [] },
    checkPorts: () => requireClusterPortsFree(portsOfStoppedNodes(layout, shape), { shape, isNew }),
  });
  if ('signal' in started) return started.signal;
  throw new KontikiError('RESTORE_FAILED', 'the nodes did not start; fix that, and repeat the command', 'later');
}

/** Builds the first node's data on this computer, and copies it into the container as a cluster that has run before. */
export async function copyRestoredNodeInto(
  { engine, name, directory }: NodeContainer,
  { shape, state }: { shape: ClusterTopology; state: RestoredState },
): Promise<void> {
  routeAddresses(state);
  const folder = mkdtempSync(join(tmpdir(), 'kontiki-restore-'));
  try {
    await writeRestoredNodeData(createDisk(folder), state);
    const inside = (path: string): string => posix.join(directory, path).slice(1);
    await copyFilesToContainer(engine, name, [
      ...tarEntriesOfTree(folder, inside(state.node.name)),
      { path: inside('cluster.json'), type: 'file', content: Buffer.from(JSON.stringify(shape)), mode: 0o600 },
    ]);
  } finally {
    rmSync(folder, { recursive: true });
  }
}

function routeAddresses({ store, header, clusterKey }: RestoredState): void {
  const operations = planRoutedAddresses(store, createBackupDecryptor(store, createCrypto(), clusterKey));
  if (operations.length === 0) return;
  const before = store.revision;
  applyWithoutConsensus(store, header.term + 1, operations, 'addresses');
  assert(store.revision > before, `the store has refused the ${operations.length} changes of addresses`);
}
