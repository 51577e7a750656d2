/** Runs work on an empty folder of the real or of the simulated VolumeDisk. */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { ExecutionContext } from 'ava';
import type { VolumeDisk } from '#src/base/ports/volume-disk.ts';
import { volumeDisk } from '#src/drivers/volume-disk.ts';
import { createSimWorld } from '#src/sim/clock.ts';
import { createPrng } from '#src/sim/random.ts';
import { SimVolumeDisk } from '#src/search/worlds/volumes/process/disk.ts';
import { settle } from '#test/support/virtual.ts';

export type DiskWork = (disk: VolumeDisk, root: string) => Promise<unknown>;

export async function onRealDisk(t: ExecutionContext, work: DiskWork): Promise<unknown> {
  const root = await mkdtemp(join(tmpdir(), 'kontiki-volume-disk-'));
  t.teardown(() => rm(root, { recursive: true }));
  return await work(volumeDisk, root);
}

export async function onSimulatedDisk(
  _t: ExecutionContext,
  work: (disk: VolumeDisk, root: string, simulated: SimVolumeDisk) => Promise<unknown>,
): Promise<unknown> {
  const world = createSimWorld();
  const simulated = new SimVolumeDisk('n1', createPrng(7));
  const disk = simulated.portFor(world.clock());
  const run = async (): Promise<unknown> => {
    await disk.makeFolder('/root');
    await disk.syncFolder('/');
    return await work(disk, '/root', simulated);
  };
  return await settle(world, run());
}
