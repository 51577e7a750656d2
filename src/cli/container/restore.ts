/** Starts a restored cluster as a local one whose nodes run in a container, for `restore --cluster --nodes-in container`. */
import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, posix, relative } from 'node:path';
import { Fault } from '#src/base/fault.ts';
import { createDisk } from '#src/drivers/disk/disk.ts';
import type { TarEntry } from '#src/drivers/engines/tar.ts';
import { pathExistsOrThrow } from '#src/host/cluster-files.ts';
import type { ClusterFileLayout, ClusterTopology } from '../local/layout.ts';
import { portsOfStoppedNodes, requireClusterPortsFree } from '../local/start-checks.ts';
import { type RestoredState, writeRestoredNodeData } from '../machine/restored-node.ts';
import { copyFilesToContainer } from './exec.ts';
import type { NodeContainer } from './node-container.ts';
import { type NodeContainerStartOptions, startClusterInContainer } from './up.ts';

/**
 * Starts the cluster, and returns the signal that Ctrl-C aborts from now on. `seed` gives a new one its first data.
 * Faults: RESTORE_FAILED, and those of `startClusterInContainer`.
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
  throw new Fault('RESTORE_FAILED', 'the nodes did not start; fix that, and repeat the command', 'later');
}

/** Builds the first node's data on this computer, and copies it into the container as a cluster that has run before. */
export async function copyRestoredNodeInto(
  { engine, name, directory }: NodeContainer,
  { shape, state }: { shape: ClusterTopology; state: RestoredState },
): Promise<void> {
  const folder = mkdtempSync(join(tmpdir(), 'kontiki-restore-'));
  try {
    await writeRestoredNodeData(createDisk(folder), state);
    const inside = (path: string): string => posix.join(directory, path).slice(1);
    const entries = readdirSync(folder, { recursive: true, withFileTypes: true }).map((entry): TarEntry => {
      const source = join(entry.parentPath, entry.name);
      const path = inside(posix.join(state.node.name, relative(folder, source)));
      return entry.isDirectory()
        ? { path, type: 'directory', mode: 0o700 }
        : { path, type: 'copy', source, mode: 0o600 };
    });
    await copyFilesToContainer(engine, name, [
      { path: inside(state.node.name), type: 'directory', mode: 0o700 },
      ...entries,
      { path: inside('cluster.json'), type: 'file', content: Buffer.from(JSON.stringify(shape)), mode: 0o600 },
    ]);
  } finally {
    rmSync(folder, { recursive: true });
  }
}
