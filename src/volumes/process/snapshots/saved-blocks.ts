/**
 * What one snapshot has saved, in its folder:
 *
 *   manifest    for each region that was written since, the hashes that its blocks had (manifest-file.ts)
 *   checksums   the same hashes again, in the form of a copy's (../checksums/checksum-page.ts)
 *   data        the blocks that were overwritten, at their offsets; a sparse file
 *
 * Nothing records which blocks are saved: a block is here if it has the hash of the manifest. So no stored byte can make
 * a reader take newer content, or zeros, for the snapshot's. Each write stores what the manifest describes, so writes
 * need no lock and may be repeated.
 */
import { join } from 'node:path';
import { KontikiError } from '#src/base/errors.ts';
import type { VolumeFileHandle, VolumeFileWrite } from '#src/base/ports/volume-disk.ts';
import {
  BLOCK_STATE,
  type BlockChecksums,
  createBlockChecksums,
  ZERO_BLOCK_HASH,
} from '#src/volumes/replication/block-checksums.ts';
import { VOLUME_BLOCK_BYTES, VOLUME_REGION_BYTES } from '#src/volumes/replication/messages.ts';
import { readAroundBadSectors } from '../checksums/bad-sectors.ts';
import type { BlockFileContext } from '../checksums/block-file.ts';
import {
  type BlockFilter,
  type BlockHasher,
  type BlockRun,
  blockRunsOf,
  createBlockHasher,
  WHOLE_REGION,
} from '../blocks.ts';
import { CHECKSUMS_FILE } from '../checksums/checksum-epochs.ts';
import { BLOCKS_PER_REGION, CHECKSUM_PAGE_BYTES, ChecksumPage } from '../checksums/checksum-page.ts';
import type { DamagedBlocks } from '../checksums/damage.ts';
import { syncFile, writeFiles } from '../file-io.ts';
import { MANIFEST_FILE, manifestOf, manifestWriteOf, readManifest } from './manifest-file.ts';

/** These checksums are synced together with their data, so only a missing one is tentative. */
const EPOCHS = { epoch: 1, trustedEpoch: 1 };

type Files = Record<'data' | 'checksums' | 'manifest', VolumeFileHandle>;

/** Some blocks of a region, starting with the block `first`. */
export interface BlockData {
  first: number;
  data: Buffer;
}

export class SavedBlocks {
  readonly damaged: DamagedBlocks;
  /** True for a snapshot of an earlier release. It keeps saving whole regions, so that it survives a downgrade. */
  readonly savesRegions: boolean;
  readonly #context: BlockFileContext;
  readonly #hashOf: BlockHasher;
  readonly #files: Files;
  readonly #unsynced = new Set<VolumeFileHandle>();
  #runningSync: Promise<void> = Promise.resolve();
  #nextSync: Promise<void> | undefined;
  #failedSyncs = 0;

  private constructor(context: BlockFileContext, files: Files, savesRegions: boolean) {
    this.damaged = context.damage.track();
    this.savesRegions = savesRegions;
    this.#context = context;
    this.#hashOf = createBlockHasher(context.hashBlock);
    this.#files = files;
  }

  /** Opens the files, and creates those that are missing. */
  static async open(context: BlockFileContext, folder: string, savesRegions: boolean): Promise<SavedBlocks> {
    const open = (name: string): Promise<VolumeFileHandle> => context.disk.open(join(folder, name), 'any');
    const files = {
      data: await context.disk.open(join(folder, 'data'), 'any', { hasCachedReads: true }),
      checksums: await open(CHECKSUMS_FILE),
      manifest: await open(MANIFEST_FILE),
    };
    await context.disk.syncFolder(folder);
    return new SavedBlocks(context, files, savesRegions);
  }

  /** Returns the manifest of a region. Blocks that neither file describes are lost. */
  async manifestOf(region: number): Promise<BlockChecksums> {
    return (await readManifest(this.#files.manifest, region)) ?? (await this.#manifestFromChecksums(region));
  }

  async hasManifest(region: number): Promise<boolean> {
    if ((await readManifest(this.#files.manifest, region)) !== undefined) return true;
    return !new ChecksumPage(await this.#checksumPageOf(region), EPOCHS).isBlank;
  }

  async #manifestFromChecksums(region: number): Promise<BlockChecksums> {
    const page = new ChecksumPage(await this.#checksumPageOf(region), EPOCHS);
    const manifest = createBlockChecksums(BLOCKS_PER_REGION);
    let own: { data: Buffer; bad: number[] } | undefined;
    for (let block = 0; block < BLOCKS_PER_REGION; block += 1) {
      const expected = page.expectedHash(block);
      manifest.hashes[block] = expected ?? ZERO_BLOCK_HASH;
      if (expected !== undefined) continue;
      own ??= await this.#read(region, WHOLE_REGION);
      const hash = this.#hashOf(own.data, block);
      // An unverified block is saved at once. Without a checksum, a block is known to be here only in a whole region.
      const isHere = !own.bad.includes(block) && (this.savesRegions || !page.isVoid(block));
      manifest.states[block] = isHere ? page.stateOf(block, hash) : BLOCK_STATE.lost;
      manifest.hashes[block] = hash;
    }
    return manifest;
  }

  async #checksumPageOf(region: number): Promise<Buffer> {
    const bytes = Buffer.alloc(CHECKSUM_PAGE_BYTES);
    await readAroundBadSectors(this.#files.checksums, region * CHECKSUM_PAGE_BYTES, bytes);
    return bytes;
  }

  /** Writes a region's manifest again if one of its two forms is damaged, or missing in a snapshot of an earlier release. */
  async repairManifest(region: number): Promise<void> {
    const stored = await readManifest(this.#files.manifest, region);
    if (stored !== undefined && (await this.#checksumPageOf(region)).equals(checksumPageOf(stored))) return;
    const manifest = stored ?? (await this.#manifestFromChecksums(region));
    await this.durably(() => this.writeManifest(region, manifest));
    if (stored !== undefined || !this.savesRegions) this.#context.damage.noteRepairedFile();
  }

  /** Returns what is stored in place of these blocks. That is zeros if they are not saved or cannot be read. */
  async read(region: number, run: BlockRun): Promise<Buffer> {
    return (await this.#read(region, run)).data;
  }

  async #read(region: number, { first, count }: BlockRun): Promise<{ data: Buffer; bad: number[] }> {
    const data = Buffer.allocUnsafe(count * VOLUME_BLOCK_BYTES);
    const at = region * VOLUME_REGION_BYTES + first * VOLUME_BLOCK_BYTES;
    return { data, bad: await readAroundBadSectors(this.#files.data, at, data) };
  }

  async writeManifest(region: number, checksums: BlockChecksums): Promise<void> {
    await this.#write([
      manifestWriteOf(this.#files.manifest, region, checksums),
      { file: this.#files.checksums, at: region * CHECKSUM_PAGE_BYTES, data: checksumPageOf(manifestOf(checksums)) },
    ]);
  }

  /** Stores those of the blocks that `isStored` names. */
  async writeBlocks(region: number, { first: start, data }: BlockData, isStored: BlockFilter): Promise<void> {
    const end = start + data.length / VOLUME_BLOCK_BYTES;
    await this.#write(
      blockRunsOf((block) => block >= start && block < end && isStored(block)).map(({ first, count }) => ({
        file: this.#files.data,
        at: region * VOLUME_REGION_BYTES + first * VOLUME_BLOCK_BYTES,
        data: data.subarray((first - start) * VOLUME_BLOCK_BYTES, (first - start + count) * VOLUME_BLOCK_BYTES),
      })),
    );
  }

  async #write(writes: VolumeFileWrite[]): Promise<void> {
    if (writes.length === 0) return;
    await writeFiles(this.#context.disk, writes);
    for (const { file } of writes) this.#unsynced.add(file);
  }

  /** Runs work that writes, and resolves when its writes are durable. Concurrent callers share their syncs. */
  async durably(work: () => Promise<void>): Promise<void> {
    const failedSyncs = this.#failedSyncs;
    await work();
    await (this.#nextSync ??= this.#runningSync.then(() => {
      this.#nextSync = undefined;
      const syncs = [...this.#unsynced].map((file) => syncFile(file).catch(() => void (this.#failedSyncs += 1)));
      this.#unsynced.clear();
      return (this.#runningSync = Promise.all(syncs).then(() => undefined));
    }));
    // Another caller's sync may have dropped these writes, and the next sync would still succeed.
    if (this.#failedSyncs > failedSyncs)
      throw new KontikiError('VOLUME_FAILED', 'the disk has failed to sync it', 'later');
  }

  async close(): Promise<void> {
    this.damaged.close();
    for (const file of Object.values(this.#files)) await file.close();
  }
}

function checksumPageOf({ hashes, states }: BlockChecksums): Buffer {
  const bytes = Buffer.alloc(CHECKSUM_PAGE_BYTES);
  const page = new ChecksumPage(bytes, EPOCHS);
  for (const [block, state] of states.entries()) page.set(block, state, hashes[block]!);
  return bytes;
}
