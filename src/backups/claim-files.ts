/**
 * Backs up the files of `local-path` claims. The node that has the claim's directory sends it as a tar archive, and
 * unpacks such an archive for a restore. At the backup destination the archive is stored like a volume's content
 * (format/volumes.ts), in full each time. Only server nodes may call these methods.
 */
import { LOCAL_PATH_DATA_DIRECTORY, LOCAL_PATH_HANDLE_PATTERN } from '#src/api/volume-binding.ts';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import type { ByteStream, Peers } from '#src/base/ports/peers.ts';
import type { Archives, Volumes } from '#src/base/ports/volumes.ts';
import {
  BACKUP_PAGE_BYTES,
  type BackupExtent,
  type VolumeBackupIndex,
  type VolumeBackupStore,
} from './format/volumes.ts';
import { readVolumeBackupContent, type VolumeContentReading } from './format/volume-content.ts';
import { uploadVolumeBackup } from './write/volume-packer.ts';

const PACK = 'backups.files.pack';
const UNPACK = 'backups.files.unpack';
const CHUNK_BYTES = 64 * 1024;

/** The directory of a local-path PersistentVolume: the volume's id and its node. */
export interface LocalPathDirectory {
  id: string;
  node: string;
}

/** Registers the handlers with which every node packs and unpacks its own local-path directories. */
export function serveClaimFileBackups(
  peers: Peers,
  { volumes, archives }: { volumes: Volumes; archives: Archives },
): void {
  async function pathOf(id: unknown, mustExist: boolean): Promise<string> {
    if (typeof id !== 'string' || !LOCAL_PATH_HANDLE_PATTERN.test(id))
      throw new KontikiError('BACKUP_FILES', `${JSON.stringify(id)} is not the name of a volume`, 'never');
    return (await volumes.makeEmptyDir({ podUid: id, name: LOCAL_PATH_DATA_DIRECTORY, medium: '', mustExist }))
      .hostPath;
  }
  const serve = (stream: ByteStream, work: () => Promise<void>): void =>
    void work().then(
      () => stream.end(),
      (error: unknown) => stream.cancel(errorMessageOf(error)),
    );
  peers.onStream(PACK, async (_from, id, stream) => {
    const path = await pathOf(id, true);
    serve(stream, async () => {
      for await (const chunk of archives.pack(path)) await stream.write(chunk);
    });
  });
  peers.onStream(UNPACK, async (_from, id, stream) => {
    const path = await pathOf(id, false);
    serve(stream, () => archives.unpack(path, chunksOf(stream)));
  });
}

export async function backUpClaimFiles(
  store: VolumeBackupStore,
  of: { peers: Peers; directory: LocalPathDirectory; time: string; attempt: string; cut: string; cutAt: string },
): Promise<{ index: VolumeBackupIndex; sentBytes: number }> {
  const { peers, directory, time, attempt, cut, cutAt } = of;
  const stream = await peers.openStream(directory.node, PACK, directory.id);
  // The volume's size is filled in after the last chunk is read, which happens before the backup index is written.
  const about = { volume: directory.id, cut, cutAt, bytes: 0 };
  async function* extents(): AsyncGenerator<BackupExtent> {
    let rest: Uint8Array = new Uint8Array();
    const next = (bytes: Uint8Array): BackupExtent => ({ offset: (about.bytes += bytes.length) - bytes.length, bytes });
    for await (const chunk of chunksOf(stream)) {
      const all = Buffer.concat([rest, chunk]);
      const whole = all.length - (all.length % BACKUP_PAGE_BYTES);
      rest = all.subarray(whole);
      yield next(all.subarray(0, whole));
    }
    if (rest.length > 0) yield next(Buffer.concat([rest], BACKUP_PAGE_BYTES));
  }
  return await closing(stream, async () => {
    stream.end();
    return await uploadVolumeBackup(store, { time, attempt, about, changes: extents() });
  });
}

/** Restores the files of a local-path volume. Resolves when the node has all files on its disk. */
export async function restoreClaimFiles(
  store: VolumeBackupStore,
  of: {
    peers: Peers;
    index: VolumeBackupIndex;
    directory: LocalPathDirectory;
  } & VolumeContentReading,
): Promise<void> {
  const { peers, index, directory, ...reading } = of;
  const stream = await peers.openStream(directory.node, UNPACK, directory.id);
  const zeros = new Uint8Array(CHUNK_BYTES);
  let at = 0;
  // Writes zeros up to the offset, because pages of zeros are not stored in the backup.
  const skipTo = async (offset: number): Promise<void> => {
    for (; at < offset; at += Math.min(CHUNK_BYTES, offset - at)) await stream.write(zeros.subarray(0, offset - at));
  };
  await closing(stream, async () => {
    for await (const { offset, bytes } of readVolumeBackupContent(store, index, reading)) {
      if (offset < at)
        throw new KontikiError('BACKUP_BROKEN', `the archive of ${index.volume} is out of order`, 'never');
      await skipTo(offset);
      for (let from = 0; from < bytes.length; from += CHUNK_BYTES)
        await stream.write(bytes.subarray(from, from + CHUNK_BYTES));
      at += bytes.length;
    }
    await skipTo(index.bytes);
    stream.end();
    await stream.read();
  });
}

/** Runs `work` and closes the stream if it fails. Otherwise the other node and its `tar` would wait forever. */
async function closing<T>(stream: ByteStream, work: () => Promise<T>): Promise<T> {
  try {
    return await work();
  } catch (error) {
    stream.cancel(errorMessageOf(error));
    throw error;
  }
}

async function* chunksOf(stream: ByteStream): AsyncGenerator<Uint8Array> {
  for (let chunk = await stream.read(); chunk !== undefined; chunk = await stream.read()) yield chunk;
}
