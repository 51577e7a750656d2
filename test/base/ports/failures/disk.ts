/** Provokes the failures of the port Disk. */
import { execFileSync } from 'node:child_process';
import { mkdtemp, rm, symlink } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Disk, DiskFile } from '#src/base/ports/disk.ts';
import { createDisk, type DataDirectory } from '#src/drivers/disk/disk.ts';
import { createSimWorld } from '#src/sim/clock.ts';
import { createSimDisk, type DiskFaults, type SimDisk } from '#src/sim/disk.ts';
import { createPrng } from '#src/sim/random.ts';
import { settle } from '#test/support/virtual.ts';
import type { PortFailures, Proof, Provoke } from '../contracts/failures.ts';
import { confined } from './confined.ts';

/** The failures of the real disk driver, as `operation CODE`. */
const DISK_FAILURES = [
  'open DISK_NOT_FOUND',
  'open DISK_PERMISSION',
  'open DISK_IO',
  'read DISK_IO',
  'write DISK_FULL',
  'write DISK_IO',
  'sync DISK_IO',
  'rename DISK_NOT_FOUND',
  'remove DISK_IO',
  'syncDirectory DISK_NOT_FOUND',
  'lock DISK_LOCKED',
] as const;

const write = (file: DiskFile): Promise<void> => file.write(0, [new Uint8Array(8)]);

const real =
  (act: (disk: DataDirectory) => Promise<unknown>): Provoke =>
  async (t) => {
    const root = await mkdtemp(join(tmpdir(), 'kontiki-failures-'));
    t.teardown(() => rm(root, { recursive: true }));
    return act(createDisk(root));
  };

/** The kernel fails every positional read, write and sync of a named pipe, and every write of /dev/full for lack of space. */
const special = (kind: 'pipe' | 'full', act: (file: DiskFile) => Promise<unknown>): Proof => ({
  needs: 'Linux',
  isPresent: process.platform === 'linux',
  provoke: real(async (disk) => {
    if (kind === 'pipe') execFileSync('mkfifo', [join(disk.root, 'a')]);
    else await symlink('/dev/full', join(disk.root, 'a'));
    const file = await disk.open('a');
    try {
      return await act(file);
    } finally {
      await file.close();
    }
  }),
});

const simulated =
  (act: (disk: SimDisk) => Promise<unknown>, faults: Partial<DiskFaults> = {}): Provoke =>
  () => {
    const world = createSimWorld();
    const disk = createSimDisk({ clock: world.clock(), prng: createPrng(7) });
    const prepare = async (): Promise<void> => {
      await disk.open('a', { create: true });
      Object.assign(disk.faults, faults);
    };
    return settle(
      world,
      prepare().then(() => act(disk)),
    );
  };

const onAny = (on: (act: (disk: Disk) => Promise<unknown>) => Provoke) => ({
  'open DISK_NOT_FOUND': on((disk) => disk.open('missing')),
  'rename DISK_NOT_FOUND': on((disk) => disk.rename('missing', 'b')),
  'remove DISK_IO': on((disk) => disk.makeDirectory('d').then(() => disk.remove('d'))),
  'syncDirectory DISK_NOT_FOUND': on((disk) => disk.syncDirectory('missing')),
});

export const diskFailures: PortFailures<(typeof DISK_FAILURES)[number]> = {
  port: 'disk',
  failures: DISK_FAILURES,
  sources: ['src/drivers/disk/disk.ts', 'src/drivers/disk/lock.ts'],
  codes: /^DISK_/,
  real: {
    ...onAny(real),
    'open DISK_PERMISSION': confined('open a file of root'),
    'open DISK_IO': real((disk) => disk.makeDirectory('d').then(() => disk.open('d'))),
    'read DISK_IO': special('pipe', (file) => file.read(0, 8)),
    'write DISK_FULL': special('full', write),
    'write DISK_IO': special('pipe', write),
    'sync DISK_IO': special('pipe', (file) => file.sync()),
    'lock DISK_LOCKED': real(async (disk) => {
      await disk.lock();
      try {
        await createDisk(disk.root).lock();
      } finally {
        await disk.unlock();
      }
    }),
  },
  simulated: {
    ...onAny(simulated),
    'open DISK_PERMISSION': simulated((disk) => disk.open('a'), { readOnly: true }),
    'open DISK_IO': simulated((disk) => disk.open('a'), { failOpens: 1 }),
    'read DISK_IO': simulated(async (disk) => {
      const file = await disk.open('a');
      await write(file);
      disk.loseSector('a', 0);
      return file.read(0, 8);
    }),
    'write DISK_FULL': simulated((disk) => disk.open('a').then(write), { full: true }),
    'write DISK_IO': simulated((disk) => disk.open('a').then(write), { failWrites: 1 }),
    'sync DISK_IO': simulated((disk) => disk.open('a').then((file) => file.sync()), { failSyncs: 1 }),
    'lock DISK_LOCKED': simulated((disk) => disk.lock().then(() => disk.lock())),
  },
};
