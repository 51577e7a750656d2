/**
 * The head of a snapshot that a copy has taken: the file `head` in `cuts/MARK/`, with JSON in the first 4096 bytes followed
 * by the marks, and its mirror. The head of a dropped snapshot is named `dropped`.
 */
import { basename, join } from 'node:path';
import { crc32 } from 'node:zlib';
import type { VolumeDisk } from '#src/base/ports/volume-disk.ts';
import type { ChainedSnapshot } from '#src/volumes/replication/snapshot-chain.ts';
import {
  decodeCheckedJson,
  encodeCheckedJson,
  type MirroredFile,
  readMirroredFile,
  replaceFile,
} from '../copies/checked-files.ts';
import { deleteFolder, listFolderIfExists } from '../folders.ts';

const TEXT_BYTES = 4096;
const MIRROR = 'head-mirror';

/** The metadata that a copy receives for a new snapshot. */
export interface NewVolumeSnapshotInfo {
  name: string;
  /**
   * The revision of the first volume record that lists the snapshot. If an older record does not list the snapshot,
   * that does not mean that it was deleted.
   */
  revision: number;
}

export interface SnapshotHead extends ChainedSnapshot, NewVolumeSnapshotInfo {
  folder: string;
  /** False for a snapshot of an earlier release, which saves whole regions. */
  savesBlocks: boolean;
}

interface StoredHead extends NewVolumeSnapshotInfo {
  mark: number;
  /** Absent in the snapshots of release 0.3, which have no block checksums either. */
  marksCrc?: number;
  savesBlocks?: boolean;
}

export async function writeSnapshotHead(disk: VolumeDisk, head: SnapshotHead): Promise<void> {
  const { folder, name, revision, mark, savesBlocks } = head;
  const marks = Buffer.from(head.marks.slice().buffer);
  const stored: StoredHead = { name, revision, mark, marksCrc: crc32(marks), savesBlocks };
  const content = Buffer.concat([Buffer.concat([Buffer.from(encodeCheckedJson(stored))], TEXT_BYTES), marks]);
  for (const file of ['head', MIRROR]) await replaceFile(disk, join(folder, file), content);
}

/** Reads the heads in `cuts`, oldest first. One is missing if the creation or removal of its folder was interrupted. */
export async function readSnapshotHeads(
  disk: VolumeDisk,
  cuts: string,
): Promise<({ folder: string } & MirroredFile<SnapshotHead>)[]> {
  const found = [];
  for (const name of (await listFolderIfExists(disk, cuts)).toSorted((a, b) => Number(a) - Number(b))) {
    const folder = join(cuts, name);
    const names = await listFolderIfExists(disk, folder);
    const isDropped = !names.includes('head') && names.includes('dropped');
    const paths = { path: join(folder, isDropped ? 'dropped' : 'head'), mirrorPath: join(folder, MIRROR) };
    const decode = (content: Buffer): SnapshotHead | undefined => {
      const stored = decodeCheckedJson(content.toString('utf8', 0, content.indexOf(0))) as StoredHead | undefined;
      const bytes = new Uint8Array(content.subarray(TEXT_BYTES));
      if (stored?.mark !== Number(basename(folder)) || bytes.length % 8 !== 0) return undefined;
      // Without checksums, nothing else would show that the saved regions are gone.
      if (stored.marksCrc === undefined ? !names.includes('data') : stored.marksCrc !== crc32(bytes)) return undefined;
      const { revision, mark, savesBlocks = false } = stored;
      return {
        name: stored.name,
        revision,
        mark,
        savesBlocks,
        marks: new Float64Array(bytes.buffer),
        isDropped,
        folder,
      };
    };
    found.push({ folder, ...(await readMirroredFile(disk, paths, decode)) });
  }
  return found;
}

/** Marks a snapshot as dropped by a rename, which also works on a full disk. */
export async function markSnapshotDropped(disk: VolumeDisk, { folder }: SnapshotHead): Promise<void> {
  await disk.rename(join(folder, 'head'), join(folder, 'dropped'));
  await disk.syncFolder(folder);
}

export const deleteSnapshotFolder = (disk: VolumeDisk, folder: string): Promise<void> =>
  deleteFolder(disk, folder, MIRROR, 'head', 'dropped');
