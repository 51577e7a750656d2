/**
 * Saves what the snapshots of a copy need before it is overwritten, into the newest snapshot (saved-blocks.ts).
 *
 * A region's manifest is durable before its new mark, and a block before the write that replaces it. In the other order, a
 * power cut could leave a snapshot without content that it needs. A snapshot never blocks a write: if something cannot be
 * saved, as on a full disk, the snapshots that need it are given up.
 *
 * The snapshots of backups are the exception. Waiting for those syncs more than doubles the syncs of a database for as long
 * as a backup runs, and such a snapshot need not survive its machine: another copy has it, or the next attempt takes a new
 * one. So while a copy has only snapshots of backups, what they save is not synced, and a copy deletes these snapshots when
 * it finds that the machine has restarted (`countVolatileSnapshots`). An older snapshot of a user reads its blocks from the
 * newer ones, so with one of those everything is synced. If unsynced content is lost in another way, readers see damage and
 * never other bytes, since they check each block against the manifest.
 */
import { isBackupSnapshot } from '#src/volumes/record.ts';
import { BLOCK_STATE, isBlockDamaged, ZERO_BLOCK_HASH } from '#src/volumes/replication/block-checksums.ts';
import { regionsOfByteRange, VOLUME_BLOCK_BYTES } from '#src/volumes/replication/messages.ts';
import type { VolumeSnapshotChain } from '#src/volumes/replication/snapshot-chain.ts';
import type { BlockFile } from '../checksums/block-file.ts';
import { type BlockFilter, type BlockHasher, blockRunsOf, WHOLE_REGION } from '../blocks.ts';
import { releaseBuffer } from '../buffer-pool.ts';
import { BLOCKS_PER_REGION } from '../checksums/checksum-page.ts';
import type { SavedBlocks } from './saved-blocks.ts';
import type { SnapshotHead } from './snapshot-heads.ts';

/** The maximum number of regions that one write or one change of the marks holds in memory. */
const REGIONS_AT_ONCE = 4;
/** The number of regions whose saved blocks are remembered. A block that is forgotten costs one read. */
const REMEMBERED_REGIONS_MAX = 16_384;
/** Blocks that are this close are read together. */
export const READ_GAP_BLOCKS = 2;

export interface StoredSnapshot extends SnapshotHead {
  saved: SavedBlocks;
}

export interface CopyOnWriteOptions {
  chain: VolumeSnapshotChain<StoredSnapshot>;
  volume: BlockFile;
  /** Gives up the snapshots that need this region. */
  lose: (region: number, error: unknown) => Promise<void>;
}

/**
 * Returns how many of the oldest snapshots may lack content after a restart of the machine. No snapshot can be added before
 * them, so one that was ever volatile stays among them, and no later snapshot reads from them. A dropped one counts too,
 * because the removal of its folder may not have reached the disk.
 */
export function countVolatileSnapshots(oldestFirst: readonly SnapshotHead[]): number {
  const firstOfUser = oldestFirst.findIndex(({ name, isDropped }) => !isBackupSnapshot(name) && !isDropped);
  return firstOfUser < 0 ? oldestFirst.length : firstOfUser;
}

export class CopyOnWrite {
  readonly #options: CopyOnWriteOptions;
  /** For each region, the blocks that the newest snapshot no longer needs from the volume. */
  #done: { snapshot: StoredSnapshot; blocks: Map<number, Uint8Array> } | undefined;

  constructor(options: CopyOnWriteOptions) {
    this.#options = options;
  }

  /** Saves the manifests of regions that are about to get their first mark since the newest snapshot. Never rejects. */
  async saveManifests(regions: readonly number[]): Promise<void> {
    const { chain, volume } = this.#options;
    await this.#saveEach(
      regions.filter((region) => chain.isNeeded(region)),
      async ({ saved }, region) => {
        const known = saved.savesRegions ? undefined : await volume.checksumsOf(region, true);
        if (known?.states.includes(BLOCK_STATE.unverified) === false) return await saved.writeManifest(region, known);
        const found = await volume.inspect(region);
        const { data, hashes, states } = found;
        const isSavedNow: BlockFilter = (block) =>
          hashes[block] !== ZERO_BLOCK_HASH && (saved.savesRegions || states[block] === BLOCK_STATE.unverified);
        await saved.writeBlocks(region, { first: 0, data }, isSavedNow);
        await saved.writeManifest(region, found);
        releaseBuffer(data);
      },
    );
  }

  /** Saves the blocks that a write is about to change, and calls `then`. If there are none, it does so at once. */
  beforeWrite({ at, length }: { at: number; length: number }, then: () => void): void {
    const { chain } = this.#options;
    const snapshot = chain.all.at(-1);
    if (snapshot === undefined || snapshot.saved.savesRegions || length === 0) {
      this.#done = undefined;
      return then();
    }
    if (this.#done?.snapshot !== snapshot || this.#done.blocks.size > REMEMBERED_REGIONS_MAX)
      this.#done = { snapshot, blocks: new Map() };
    const done = this.#done.blocks;
    const firstBlock = Math.floor(at / VOLUME_BLOCK_BYTES);
    const endBlock = Math.ceil((at + length) / VOLUME_BLOCK_BYTES);
    const isDue = (region: number, block: number): boolean => {
      const number = region * BLOCKS_PER_REGION + block;
      return number >= firstBlock && number < endBlock && done.get(region)?.[block] !== 1;
    };
    const regions: number[] = [];
    const [first, last] = regionsOfByteRange(at, length);
    for (let region = first; region <= last; region += 1) {
      const part = done
        .get(region)
        ?.subarray(Math.max(0, firstBlock - region * BLOCKS_PER_REGION), endBlock - region * BLOCKS_PER_REGION);
      if (part?.includes(0) !== false && chain.holds(snapshot, region) && chain.isNeeded(region)) regions.push(region);
    }
    if (regions.length === 0) return then();
    const safe = new Map<number, number[]>();
    void this.#saveEach(regions, async ({ saved }, region) => {
      safe.set(region, await this.#saveBlocks(saved, region, (block) => isDue(region, block)));
    }).then(() => {
      for (const [region, blocks] of safe) {
        const known = done.get(region) ?? new Uint8Array(BLOCKS_PER_REGION);
        for (const block of blocks) known[block] = 1;
        done.set(region, known);
      }
      then();
    });
  }

  /** Saves those of the blocks that still have the snapshot's content. Returns the blocks that need no saving again. */
  async #saveBlocks(saved: SavedBlocks, region: number, isDue: BlockFilter): Promise<number[]> {
    const manifest = await saved.manifestOf(region);
    const hasContent: BlockFilter = (block) =>
      manifest.hashes[block] !== ZERO_BLOCK_HASH && manifest.states[block] !== BLOCK_STATE.lost;
    const safe = [...manifest.states.keys()].filter((block) => !hasContent(block));
    for (const run of blockRunsOf((block) => isDue(block) && hasContent(block), READ_GAP_BLOCKS)) {
      const { first, count } = run;
      const { data, hashes, states } = await this.#options.volume.inspect(region, run);
      const isOld: BlockFilter = (block) =>
        isDue(block) && !isBlockDamaged(states[block - first]) && hashes[block - first] === manifest.hashes[block];
      await saved.writeBlocks(region, { first, data }, isOld);
      releaseBuffer(data);
      // A block that is not verified may get the snapshot's content back by a repair.
      for (let block = first; block < first + count; block += 1)
        if (isDue(block) && (isOld(block) || states[block - first] === BLOCK_STATE.verified)) safe.push(block);
    }
    return safe;
  }

  async #saveEach(
    regions: readonly number[],
    save: (newest: StoredSnapshot, region: number) => Promise<void>,
  ): Promise<void> {
    const { chain, lose } = this.#options;
    const newest = chain.all.at(-1);
    if (newest === undefined || regions.length === 0) return;
    const failures = new Map<number, unknown>();
    const left = [...regions];
    const saveSome = async (): Promise<void> => {
      for (let region = left.pop(); region !== undefined; region = left.pop())
        await save(newest, region).catch((error: unknown) => failures.set(region!, error));
    };
    const saveAll = async (): Promise<void> =>
      void (await Promise.all(Array.from({ length: REGIONS_AT_ONCE }, saveSome)));
    const isVolatile = chain.all.every(({ name }) => isBackupSnapshot(name));
    await (isVolatile ? saveAll() : newest.saved.durably(saveAll)).catch((error: unknown) =>
      regions.forEach((region) => failures.set(region, error)),
    );
    // The files of a snapshot that was removed meanwhile fail, and nothing needs them.
    if (chain.all.includes(newest)) for (const [region, error] of failures) await lose(region, error);
  }
}

/** Gives an older snapshot what it needs of a region from the dropped one that follows it. The caller syncs. */
export async function handDownRegion(
  region: number,
  { from, to, hasManifest }: { from: SavedBlocks; to: SavedBlocks; hasManifest: boolean },
  hashOf: BlockHasher,
): Promise<void> {
  const manifest = await (hasManifest ? to : from).manifestOf(region);
  const data = await from.read(region, WHOLE_REGION);
  const isNeeded: BlockFilter = (block) =>
    manifest.hashes[block] !== ZERO_BLOCK_HASH && hashOf(data, block) === manifest.hashes[block];
  await to.writeBlocks(region, { first: 0, data }, isNeeded);
  if (!hasManifest) await to.writeManifest(region, manifest);
}
