/**
 * The files of one received snapshot (received-snapshots.ts):
 *
 *   snapshots/MARK/head                JSON, written last
 *   snapshots/MARK/REGION              1 MiB, sparse, then its CRC-32 (u32, little endian), inverted if a block is lost
 *   snapshot-manifests/MARK/head       the mirror of the head
 *   snapshot-manifests/MARK/manifest   the hashes of each region's blocks (manifest-file.ts)
 *
 * A region that the head does not list is all zeros. The second folder is separate because earlier releases take every
 * file in the first one for a region.
 */
import { basename, dirname, join } from 'node:path';
import { crc32 } from 'node:zlib';
import type { VolumeDisk } from '#src/base/ports/volume-disk.ts';
import {
  BLOCK_STATE,
  type BlockChecksums,
  createBlockChecksums,
  isBlockDamaged,
} from '#src/volumes/replication/block-checksums.ts';
import { VOLUME_BLOCK_BYTES, VOLUME_REGION_BYTES } from '#src/volumes/replication/messages.ts';
import { salvageFile } from '../checksums/bad-sectors.ts';
import { type BlockHasher, blockIn, type InspectedRegion, LOST_BLOCK } from '../blocks.ts';
import {
  decodeCheckedJson,
  encodeCheckedJson,
  type MirroredFile,
  readMirroredFile,
  replaceFile,
} from '../copies/checked-files.ts';
import { BLOCKS_PER_REGION } from '../checksums/checksum-page.ts';
import { sparseWritesOf } from './extents.ts';
import { syncFile, withFile, writeFiles } from '../file-io.ts';
import { deleteFolder, listFolderIfExists, undefinedIfPathMissing } from '../folders.ts';
import { MANIFEST_FILE, manifestWriteOf, readManifest } from './manifest-file.ts';

const CRC_BYTES = 4;

export interface IncomingVolumeSnapshot {
  name: string;
  mark: number;
  bytes: number;
  /**
   * The revision of a volume record that lists the snapshot. If an older record does not list the snapshot, that does
   * not mean that it was deleted.
   */
  revision: number;
}

export interface ReceivedHead extends IncomingVolumeSnapshot {
  /** The disk usage, excluding regions that were shared with the previous snapshot when it was received. */
  usedBytes: number;
  /** The regions that have a file, in order. Earlier releases wrote neither this list nor manifests. */
  regions?: number[];
}

export class ReceivedSnapshotFolder {
  readonly path: string;
  readonly #second: string;
  readonly #disk: VolumeDisk;

  /** `copy` is the folder of the copy. */
  constructor(disk: VolumeDisk, copy: string, mark: number | string) {
    this.#disk = disk;
    this.path = join(copy, 'snapshots', String(mark));
    this.#second = join(copy, 'snapshot-manifests', String(mark));
  }

  static async allIn(disk: VolumeDisk, copy: string): Promise<ReceivedSnapshotFolder[]> {
    const marks = await listFolderIfExists(disk, join(copy, 'snapshots'));
    return marks.map((mark) => new ReceivedSnapshotFolder(disk, copy, mark));
  }

  readHead(): Promise<MirroredFile<ReceivedHead>> {
    const paths = { path: join(this.path, 'head'), mirrorPath: join(this.#second, 'head') };
    return readMirroredFile(this.#disk, paths, (content) => {
      const head = decodeCheckedJson(content.toString()) as ReceivedHead | undefined;
      return head?.mark === Number(basename(this.path)) ? head : undefined;
    });
  }

  /** Makes the folder complete and durable. */
  async writeHead(head: ReceivedHead): Promise<void> {
    await this.#disk.makeFolder(this.#second);
    await withFile(this.#disk, join(this.#second, MANIFEST_FILE), syncFile);
    for (const folder of [this.path, this.#second])
      for (const path of [folder, dirname(folder), dirname(dirname(folder))]) await this.#disk.syncFolder(path);
    for (const folder of [this.path, this.#second])
      await replaceFile(this.#disk, join(folder, 'head'), encodeCheckedJson(head));
  }

  async listRegions(): Promise<number[]> {
    const names = await listFolderIfExists(this.#disk, this.path);
    return names
      .map(Number)
      .filter(Number.isInteger)
      .toSorted((a, b) => a - b);
  }

  async create(): Promise<void> {
    await this.delete();
    for (const folder of [this.path, this.#second]) await this.#disk.makeFolder(folder);
  }

  async delete(): Promise<void> {
    for (const folder of [this.#second, this.path]) await deleteFolder(this.#disk, folder, 'head');
  }

  pathOf(region: number): string {
    return join(this.path, String(region));
  }

  /** Returns undefined if the manifest is missing or damaged. */
  readManifest(region: number): Promise<BlockChecksums | undefined> {
    const read = async (): Promise<BlockChecksums | undefined> => {
      const file = await this.#disk.open(join(this.#second, MANIFEST_FILE), 'existing');
      try {
        return await readManifest(file, region);
      } finally {
        await file.close();
      }
    };
    return undefinedIfPathMissing(read());
  }

  /** A manifest is not synced, because it can be made again from an intact region. */
  async writeManifest(region: number, checksums: BlockChecksums): Promise<void> {
    await withFile(this.#disk, join(this.#second, MANIFEST_FILE), (file) =>
      writeFiles(this.#disk, [manifestWriteOf(file, region, checksums)]),
    );
  }

  /** Reads a region that the head lists. `broken` names what must be written again although no block is damaged. */
  async inspect(region: number, hashOf: BlockHasher): Promise<InspectedRegion & { broken?: 'manifest' | 'file' }> {
    const { content, badBlocks } = (await salvageFile(this.#disk, this.pathOf(region))) ?? {
      content: Buffer.alloc(0),
      badBlocks: [],
    };
    const data = Buffer.concat([content], VOLUME_REGION_BYTES);
    const isComplete = content.length === VOLUME_REGION_BYTES + CRC_BYTES && badBlocks.length === 0;
    const difference = isComplete ? content.readInt32LE(VOLUME_REGION_BYTES) ^ crc32(data) : undefined;
    const isIntact = difference === 0 || difference === ~0;
    const manifest = await this.readManifest(region);
    const { hashes, states } = manifest ?? createBlockChecksums(BLOCKS_PER_REGION);
    for (let block = 0; block < BLOCKS_PER_REGION; block += 1) {
      const hash = hashOf(data, block);
      if (manifest === undefined) {
        hashes[block] = hash;
        if (!isIntact || (difference !== 0 && LOST_BLOCK.equals(blockIn(data, block))))
          states[block] = BLOCK_STATE.lost;
      } else if (states[block] !== BLOCK_STATE.lost && hash !== hashes[block]) states[block] = BLOCK_STATE.damaged;
    }
    if (isIntact) return { data, hashes, states, ...(manifest === undefined && { broken: 'manifest' }) };
    return { data, hashes, states, ...(!states.some(isBlockDamaged) && { broken: 'file' }) };
  }

  /** Writes a region with its manifest. An existing file is changed in place, because other snapshots may share it. */
  async write(region: number, found: InspectedRegion): Promise<void> {
    const data = Buffer.from(found.data);
    for (const [block, state] of found.states.entries())
      if (isBlockDamaged(state)) data.set(LOST_BLOCK, block * VOLUME_BLOCK_BYTES);
    // The whole last page is written, because a part of it cannot be if the rest is unreadable.
    const last = Buffer.alloc(VOLUME_BLOCK_BYTES);
    last.writeInt32LE(found.states.some(isBlockDamaged) ? ~crc32(data) : crc32(data) | 0);
    await withFile(this.#disk, this.pathOf(region), async (file) => {
      await writeFiles(this.#disk, [...sparseWritesOf(file, 0, data), { file, at: VOLUME_REGION_BYTES, data: last }]);
      await this.#disk.truncate(this.pathOf(region), VOLUME_REGION_BYTES + CRC_BYTES);
      await syncFile(file);
    });
    await this.writeManifest(region, found);
  }
}
