/** Copies the log and the snapshot of a diverged replica, for later diagnosis. */
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Disk } from '#src/base/ports/disk.ts';
import { isWalFileName } from '../../wal/names.ts';

const COPY_BYTES = 1024 * 1024;
/**
 * The free space that must remain after the copy. The copy is not worth filling the disk for the log or for other
 * programs.
 */
const ROOM_LEFT_BYTES = 256 * 1024 * 1024;

interface Wanted {
  disk: Disk;
  log: Log;
  /** The directory of the log. The copy is placed next to it. */
  directory: string;
  /** The index at which the state had diverged. */
  index: number;
  isStopped: () => boolean;
}

/** Makes the diagnostic copy. Only one copy is kept, and none is made if the disk lacks space. */
export async function saveDivergedStateCopy(wanted: Wanted): Promise<void> {
  const { disk, log, directory, index } = wanted;
  const aside = `${directory}.diverged`;
  try {
    if ((await disk.list(aside)).length > 0) return;
    await disk.makeDirectory(aside);
    for (const name of await disk.list(directory)) {
      if (isWalFileName(name)) await copy(wanted, `${directory}/${name}`, `${aside}/${name}`);
    }
    await disk.syncDirectory(aside);
    log.info('saved a copy of the Raft log and snapshot for diagnosis', { directory: aside, index });
  } catch (error) {
    // Only warn: the copy is just for diagnosis, and the cluster needs this replica to continue.
    log.warn('failed to save a copy of the Raft log and snapshot for diagnosis', {
      directory: aside,
      error: errorMessageOf(error),
    });
    await removeAll(wanted, aside);
  }
}

/** Removes an incomplete copy, which is useless and takes space. */
async function removeAll({ disk, log }: Wanted, directory: string): Promise<void> {
  try {
    for (const name of await disk.list(directory)) await disk.remove(`${directory}/${name}`);
  } catch (error) {
    log.warn('failed to remove an incomplete diagnostic copy of the Raft log; it only wastes disk space', {
      directory,
      error: errorMessageOf(error),
    });
  }
}

async function copy({ disk, isStopped }: Wanted, from: string, to: string): Promise<void> {
  const source = await disk.open(from);
  try {
    const size = await source.size();
    if ((await disk.freeBytes()) < size + ROOM_LEFT_BYTES)
      throw new KontikiError('DISK_FULL', `${size} bytes more would leave too little room on the disk`, 'later');
    const target = await disk.open(to, { create: true });
    try {
      for (let at = 0; at < size && !isStopped(); at += COPY_BYTES) {
        await target.write(at, [await source.read(at, Math.min(COPY_BYTES, size - at))]);
      }
      await target.sync();
    } finally {
      await target.close();
    }
  } finally {
    await source.close();
  }
}
