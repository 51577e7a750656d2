/**
 * Reads the snapshots that a copy has taken. A region that was not written since is read from the volume. Any other has a
 * manifest, and each of its blocks is wherever that hash is found: in the volume, or saved by this or a later snapshot.
 */
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import {
  BLOCK_STATE,
  type BlockChecksums,
  createBlockChecksums,
  isBlockDamaged,
  ZERO_BLOCK_HASH,
} from '#src/volumes/replication/block-checksums.ts';
import { VOLUME_BLOCK_BYTES, VOLUME_REGION_BYTES } from '#src/volumes/replication/messages.ts';
import type { VolumeSnapshotChain } from '#src/volumes/replication/snapshot-chain.ts';
import type { BlockFile } from '../checksums/block-file.ts';
import {
  ALL_BLOCKS,
  type BlockFilter,
  blockIn,
  type BlockRun,
  blockRunsOf,
  emptyRegion,
  type InspectedRegion,
} from '../blocks.ts';
import { releaseBuffer, takeBuffer } from '../buffer-pool.ts';
import { BLOCKS_PER_REGION } from '../checksums/checksum-page.ts';
import { READ_GAP_BLOCKS, type StoredSnapshot } from './copy-on-write.ts';
import { manifestOf } from './manifest-file.ts';
import {
  completeFromHolders,
  missingSnapshotError,
  type SnapshotHolders,
  type SnapshotRegion,
  unreadableRegion,
} from './snapshot-healing.ts';

type Place = StoredSnapshot | 'volume' | undefined;

/** Returns a region in which the wanted blocks are zeros. The others have any content, and must not be used. */
function pooledEmptyRegion(isWanted: BlockFilter): InspectedRegion {
  const data = takeBuffer(VOLUME_REGION_BYTES);
  for (const { first, count } of blockRunsOf(isWanted))
    data.fill(0, first * VOLUME_BLOCK_BYTES, (first + count) * VOLUME_BLOCK_BYTES);
  return { data, ...createBlockChecksums(BLOCKS_PER_REGION) };
}

export interface SnapshotReaderOptions {
  chain: VolumeSnapshotChain<StoredSnapshot>;
  volume: BlockFile;
  holders: SnapshotHolders;
  log: (message: string) => void;
  /** Whether the copy is closing. Its reads then fail, which says nothing about its blocks. */
  isClosed: () => boolean;
}

/** All methods fail with VOLUME_CUT if the snapshot is dropped meanwhile, and with VOLUME_CLOSED if the copy is closed. */
export class SnapshotReader {
  readonly #options: SnapshotReaderOptions;

  constructor(options: SnapshotReaderOptions) {
    this.#options = options;
  }

  /** Returns the hashes of a region's blocks, without reading them if their stored checksums are trusted. */
  async manifestOf(snapshot: StoredSnapshot, region: number): Promise<BlockChecksums> {
    const { result } = await this.#atPlace(snapshot, region, async (place) => {
      if (place === undefined) return createBlockChecksums(BLOCKS_PER_REGION);
      const read = place === 'volume' ? this.#options.volume.checksumsOf(region, true) : place.saved.manifestOf(region);
      return await read.then(manifestOf, unreadableRegion);
    });
    return result;
  }

  /** Returns a region as this node has it. */
  async inspect(snapshot: StoredSnapshot, region: number): Promise<InspectedRegion> {
    return (await this.#inspect(snapshot, region, ALL_BLOCKS)).result;
  }

  /**
   * Returns a region, of which at least the wanted blocks are filled in. Damaged ones are fetched from other nodes, and
   * unverified ones compared with theirs, because the reader gives whatever it gets a new checksum. `silent` is kept for
   * all regions of one read.
   */
  async read(
    snapshot: StoredSnapshot,
    region: number,
    { isWanted, silent }: { isWanted: BlockFilter; silent: Set<string> },
  ): Promise<SnapshotRegion> {
    const found = await this.#inspect(snapshot, region, isWanted);
    if (found.result.states.every((state) => state === BLOCK_STATE.verified)) return found.result;
    const { place, result } = isWanted === ALL_BLOCKS ? found : await this.#inspect(snapshot, region, ALL_BLOCKS);
    const disputed = await this.#heal(snapshot, region, { place, found: result, silent });
    // They stay unverified on the disk, since they may be right.
    for (const block of disputed) result.states[block] = BLOCK_STATE.lost;
    return result;
  }

  /** Verifies what the snapshots have saved of a region, repairs it, and gives checksums to blocks that have none. */
  async scrub(region: number): Promise<void> {
    const { chain } = this.#options;
    const places = new Set<Place>(['volume', undefined]);
    for (const snapshot of chain.all) {
      const held = snapshot.isDropped ? undefined : chain.placeOf(snapshot, region);
      if (places.has(held)) continue;
      places.add(held);
      try {
        const { place, result: found } = await this.#inspect(snapshot, region, ALL_BLOCKS);
        if (found.states.some((state) => state !== BLOCK_STATE.verified))
          await this.#heal(snapshot, region, { place, found });
        else (place as StoredSnapshot).saved.damaged.noteInspected(region, 0, found.states);
        await (place as StoredSnapshot).saved.repairManifest(region);
      } catch {
        // The snapshot was deleted meanwhile, or the disk fails, which the next pass finds again.
      }
    }
  }

  /** Runs `read` until the region has stayed in its place meanwhile, and no snapshot was removed. */
  async #atPlace<T>(
    snapshot: StoredSnapshot,
    region: number,
    read: (place: Place) => Promise<T>,
  ): Promise<{ place: Place; result: T }> {
    const { chain } = this.#options;
    for (;;) {
      if (snapshot.isDropped) throw missingSnapshotError(snapshot.name);
      const { removals } = chain;
      const place = chain.placeOf(snapshot, region);
      const result = await read(place);
      if (this.#options.isClosed())
        throw new KontikiError(
          'VOLUME_CLOSED',
          `the replica with the snapshot ${snapshot.name} has been closed`,
          'later',
        );
      if (!snapshot.isDropped && chain.removals === removals && chain.placeOf(snapshot, region) === place)
        return { place, result };
    }
  }

  #inspect(
    snapshot: StoredSnapshot,
    region: number,
    isWanted: BlockFilter,
  ): Promise<{ place: Place; result: SnapshotRegion }> {
    return this.#atPlace(snapshot, region, async (place) => {
      if (place === undefined) return emptyRegion();
      const read = place === 'volume' ? this.#readVolume(region, isWanted) : this.#collect(place, region, isWanted);
      return await read.catch(unreadableRegion);
    });
  }

  async #readVolume(region: number, isWanted: BlockFilter): Promise<SnapshotRegion> {
    const { volume } = this.#options;
    const runs = blockRunsOf(isWanted, READ_GAP_BLOCKS);
    if (runs[0]?.count === BLOCKS_PER_REGION) return await volume.inspect(region);
    const found = pooledEmptyRegion(isWanted);
    for (const run of runs) {
      const { data, hashes, states } = await volume.inspect(region, run);
      found.data.set(data, run.first * VOLUME_BLOCK_BYTES);
      found.hashes.set(hashes, run.first);
      found.states.set(states, run.first);
      releaseBuffer(data);
    }
    return found;
  }

  /** Finds the blocks of a manifest. Blocks move from the volume to newer snapshots to older ones, and so does the search. */
  async #collect(place: StoredSnapshot, region: number, isWanted: BlockFilter): Promise<SnapshotRegion> {
    const { chain, volume } = this.#options;
    const manifest = await place.saved.manifestOf(region);
    const found: SnapshotRegion = { ...pooledEmptyRegion(isWanted), hashes: manifest.hashes };
    for (const [block, state] of manifest.states.entries()) {
      const isSought = state !== BLOCK_STATE.lost && manifest.hashes[block] !== ZERO_BLOCK_HASH;
      if (isWanted(block)) found.states[block] = isSought ? BLOCK_STATE.damaged : state;
    }
    const isMissing: BlockFilter = (block) => found.states[block] === BLOCK_STATE.damaged;
    const search = async (read: (run: BlockRun) => Promise<Buffer>): Promise<void> => {
      for (const run of blockRunsOf(isMissing, READ_GAP_BLOCKS)) {
        const data = await read(run).catch(() => void (found.isUncertain = true));
        if (data === undefined) return;
        for (let block = run.first; block < run.first + run.count; block += 1) {
          if (!isMissing(block) || volume.hashOf(data, block - run.first) !== manifest.hashes[block]) continue;
          found.data.set(blockIn(data, block - run.first), block * VOLUME_BLOCK_BYTES);
          found.states[block] = manifest.states[block]!;
        }
        releaseBuffer(data);
      }
    };
    if (place.saved.savesRegions) await search((run) => place.saved.read(region, run));
    await search(async (run) => (await volume.inspect(region, run)).data);
    for (const later of chain.all.slice(chain.all.indexOf(place)).toReversed())
      if (chain.holds(later, region)) await search((run) => later.saved.read(region, run));
    return found;
  }

  /** Completes `found` from the snapshot's other holders, and stores the result. Returns the disputed blocks. */
  async #heal(
    { name }: StoredSnapshot,
    region: number,
    { place, found, silent }: { place: Place; found: SnapshotRegion; silent?: Set<string> },
  ): Promise<number[]> {
    const { volume, holders, log } = this.#options;
    const saved = typeof place === 'object' ? place.saved : undefined;
    const before = found.states.slice();
    const isUnreadable = found.isUncertain === true;
    if (isUnreadable) saved?.damaged.noteUnreadable(region);
    else saved?.damaged.noteInspected(region, 0, before);
    const disputed = await completeFromHolders(found, { holders, name, region, silent }, volume.hashOf);
    const isHealed: BlockFilter = (block) => found.states[block] !== before[block];
    // What the disk could not read must not be replaced by nothing.
    if (blockRunsOf(isHealed).length === 0 || (isUnreadable && found.states.some(isBlockDamaged))) return disputed;
    try {
      await saved?.durably(async () => {
        await saved.writeBlocks(region, { first: 0, data: found.data }, isHealed);
        await saved.writeManifest(region, found);
      });
      saved?.damaged.noteRewritten(region, isHealed);
      await volume.heal(region * VOLUME_REGION_BYTES, found.data);
    } catch (error) {
      log(`failed to repair the volume snapshot ${name}: ${errorMessageOf(error)}`);
    }
    return disputed;
  }
}
