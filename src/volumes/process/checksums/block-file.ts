/**
 * The data of a copy: a sparse file of blocks with their checksums. No other code touches these files, so each
 * block gets its checksum when it is written, and is verified whenever it is read.
 *
 * Reads and writes of whole blocks share the lock of their region. Everything that must see a block and its checksum
 * agree takes the lock exclusively.
 */
import type { SystemError, VolumeDisk, VolumeFileHandle, VolumeFileWrite } from '#src/base/ports/volume-disk.ts';
import {
  BLOCK_STATE,
  type BlockChecksums,
  createBlockChecksums,
  isBlockDamaged,
  ZERO_BLOCK_HASH,
} from '#src/volumes/replication/block-checksums.ts';
import { VOLUME_BLOCK_BYTES, VOLUME_REGION_BYTES, type VolumeDiskResult } from '#src/volumes/replication/messages.ts';
import { readAroundBadSectors } from './bad-sectors.ts';
import {
  type BlockHasher,
  blockIn,
  type BlockRun,
  createBlockHasher,
  type InspectedRegion,
  LOST_BLOCK,
  WHOLE_REGION,
} from '../blocks.ts';
import type { ChecksumEpochs } from './checksum-epochs.ts';
import { ChecksumFile, type ChecksumPageCache } from './checksum-file.ts';
import { BLOCKS_PER_REGION, ChecksumPage } from './checksum-page.ts';
import type { CopyDamage, DamagedBlocks } from './damage.ts';
import { sparseWritesOf } from '../snapshots/extents.ts';
import { diskErrorOf, readFileRange, readFully, writeFiles } from '../file-io.ts';
import type { LegacyBlockCheck } from './legacy-checksums.ts';
import { releaseBuffer, takeBuffer } from '../buffer-pool.ts';

const ZEROS = Buffer.alloc(VOLUME_REGION_BYTES);

/** What the files of one copy and of its snapshots share. */
export interface BlockFileContext {
  disk: VolumeDisk;
  /** A hash of 64 bits. */
  hashBlock: (block: Uint8Array) => bigint;
  checksumPages: ChecksumPageCache;
  damage: CopyDamage;
}

export interface BlockFileParts {
  data: VolumeFileHandle;
  checksums: VolumeFileHandle;
  epochs: ChecksumEpochs;
  /** Whether the region may have been written. */
  isMarked: (region: number) => boolean;
  legacyCheck?: ((region: number) => Promise<LegacyBlockCheck | undefined>) | undefined;
}

/** The part of a request that lies in one region. `first` and `count` are the blocks that it touches. */
interface Span {
  region: number;
  at: number;
  length: number;
  first: number;
  count: number;
}

interface SpanWrite {
  span: Span;
  data: Uint8Array | undefined;
  sink?: BlockWriteSink | undefined;
}

type Finished = (result: VolumeDiskResult) => void;

/** Carries out writes as `VolumeDisk.write` does. */
export type BlockWriteSink = (writes: readonly VolumeFileWrite[], done: (error: SystemError | null) => void) => void;

export class BlockFile {
  readonly damaged: DamagedBlocks;
  readonly hashOf: BlockHasher;
  readonly #parts: BlockFileContext & BlockFileParts;
  readonly #checksums: ChecksumFile;

  constructor(context: BlockFileContext, parts: BlockFileParts) {
    this.#parts = { ...context, ...parts };
    this.#checksums = new ChecksumFile(parts.checksums, parts.epochs, context);
    this.damaged = context.damage.track();
    this.hashOf = createBlockHasher(context.hashBlock);
  }

  get dataFile(): VolumeFileHandle {
    return this.#parts.data;
  }

  get checksumFile(): VolumeFileHandle {
    return this.#checksums.file;
  }

  /** Reads and verifies all blocks that the range touches. Damaged data yields an error, and is never returned. */
  read(at: number, length: number, finished: Finished): void {
    const start = at - (at % VOLUME_BLOCK_BYTES);
    const blocks = takeBuffer(Math.ceil((at + length - start) / VOLUME_BLOCK_BYTES) * VOLUME_BLOCK_BYTES);
    const data = blocks.subarray(at - start, at - start + length);
    forEachSpan(
      spansOf(start, blocks.length),
      (span, done) => this.#readSpan(span, blocks.subarray(span.at - start, span.at - start + span.length), done),
      ({ error, isUnverified }) => finished(error ? { error } : isUnverified ? { data, isUnverified } : { data }),
    );
  }

  #readSpan({ region, at, first, count }: Span, into: Buffer, finished: Finished): void {
    const inspectInstead = (): void =>
      void this.inspect(region).then(
        ({ data, states }) => {
          data.copy(into, 0, first * VOLUME_BLOCK_BYTES);
          releaseBuffer(data);
          const own = states.subarray(first, first + count);
          if (own.some(isBlockDamaged)) finished({ error: 'damaged' });
          else finished(own.includes(BLOCK_STATE.unverified) ? { isUnverified: true } : {});
        },
        () => finished({ error: 'failed' }),
      );
    this.#checksums.lock(region, false, (page) => {
      const verify = (error: SystemError | null): void => {
        let isIntact = error === null;
        for (let index = 0; isIntact && index < count; index += 1)
          isIntact = (page as ChecksumPage).matches(first + index, this.hashOf(into, index));
        this.#checksums.unlock(region);
        if (isIntact) finished({});
        // A write may have changed the block during the read, and an error does not say which block it concerns.
        else inspectInstead();
      };
      if (!(page instanceof ChecksumPage)) verify(page);
      else if (this.#parts.data.readCached(into, at)) verify(null);
      else readFully(this.#parts.data, into, at, verify);
    });
  }

  /**
   * Writes data, or zeros if `data` is undefined. The data must not change until the write has finished. Whole blocks go
   * to the disk through `sink`, if one is given.
   */
  write(
    { at, length, data }: { at: number; length: number; data?: Uint8Array },
    finished: Finished,
    sink?: BlockWriteSink,
  ): void {
    forEachSpan(
      spansOf(at, length),
      (span, done) =>
        this.#writeSpan({ span, data: data?.subarray(span.at - at, span.at - at + span.length), sink }, done),
      finished,
    );
  }

  /** Marks whole blocks as lost, so that reads of them fail until they are overwritten. */
  async lose(at: number, length: number): Promise<VolumeDiskResult> {
    for (const span of spansOf(at, length)) {
      const next = createBlockChecksums(span.count);
      next.states.fill(BLOCK_STATE.lost);
      const data = Buffer.alloc(span.length, LOST_BLOCK);
      const result = await this.#checksums.exclusively(
        span.region,
        (page) => new Promise<VolumeDiskResult>((resolve) => this.#store(page, { span, data, next }, resolve)),
      );
      if (result.error !== undefined) return result;
      this.damaged.noteInspected(span.region, span.first, next.states);
    }
    return {};
  }

  #writeSpan({ span, data, sink }: SpanWrite, finished: Finished): void {
    const { region, length, first, count } = span;
    const writeExclusively = (): void =>
      void this.#checksums
        .exclusively(region, (page) => this.#writeAfterInspection(page, span, data))
        .then(finished, (error: unknown) => finished({ error: diskErrorOf(error) }));
    if (length < count * VOLUME_BLOCK_BYTES) return writeExclusively();
    this.#checksums.lock(region, false, (page) => {
      let isFinal = page instanceof ChecksumPage;
      for (let block = first; isFinal && block < first + count; block += 1)
        isFinal = (page as ChecksumPage).isFinal(block);
      if (!isFinal) {
        this.#checksums.unlock(region);
        return writeExclusively();
      }
      const next = createBlockChecksums(count);
      for (let index = 0; data !== undefined && index < count; index += 1)
        next.hashes[index] = this.hashOf(data, index);
      this.#store(page as ChecksumPage, { span, data, next, sink }, (result) => {
        this.#checksums.unlock(region);
        finished(result);
      });
    });
  }

  /**
   * Writes blocks whose old content matters. A block that is written in part gets a checksum only if the rest of it was
   * verified. After an interrupted write, the block's checksum must be settled before the next write replaces half of it.
   */
  async #writeAfterInspection(page: ChecksumPage, span: Span, data: Uint8Array | undefined): Promise<VolumeDiskResult> {
    const { region, at, length, first, count } = span;
    const old = await this.#inspect(page, { region, first, count });
    const offset = at % VOLUME_BLOCK_BYTES;
    old.data.set(data ?? ZEROS.subarray(0, length), offset);
    const next = createBlockChecksums(count);
    for (let index = 0; index < count; index += 1) {
      const isWhole = index * VOLUME_BLOCK_BYTES >= offset && (index + 1) * VOLUME_BLOCK_BYTES <= offset + length;
      next.hashes[index] = this.hashOf(old.data, index);
      if (!isWhole) next.states[index] = isBlockDamaged(old.states[index]) ? BLOCK_STATE.lost : old.states[index]!;
    }
    releaseBuffer(old.data);
    return await new Promise((resolve) => this.#store(page, { span, data, next }, resolve));
  }

  /** Writes the blocks between the two halves of their checksums (checksum-page.ts). */
  #store(
    page: ChecksumPage,
    { span, data, next, sink }: SpanWrite & { next: BlockChecksums },
    finished: Finished,
  ): void {
    const { region, at, length, first, count } = span;
    const { disk, data: file } = this.#parts;
    const final = page.encodeFinal(next);
    page.beginWrite(first, final, next.states);
    // An all-zero region becomes a hole.
    const isHole = data === undefined || (count === BLOCKS_PER_REGION && ZEROS.equals(data));
    const writes = [
      this.#checksums.writeOf(region, first, page.encode(first, count)),
      isHole ? { file, at, zeros: length } : { file, at, data },
      this.#checksums.writeOf(region, first, final),
    ];
    const written = (error: SystemError | null): void => {
      if (error !== null) return finished({ error: diskErrorOf(error) });
      page.endWrite(first, final);
      this.damaged.noteRewritten(region, (block) => next.states[block - first] === BLOCK_STATE.verified);
      finished({});
    };
    if (sink === undefined) disk.write(writes, written);
    else sink(writes, written);
  }

  /** Reads a region or a part of it, and verifies each block. The caller may release the data (../buffer-pool.ts). */
  async inspect(region: number, run: BlockRun = WHOLE_REGION): Promise<InspectedRegion> {
    try {
      return await this.#checksums.exclusively(region, (page) => this.#inspect(page, { region, ...run }));
    } catch (error) {
      this.damaged.noteUnreadable(region);
      throw error;
    }
  }

  async #inspect(page: ChecksumPage, span: Pick<Span, 'region' | 'first' | 'count'>): Promise<InspectedRegion> {
    const { region, first, count } = span;
    const at = region * VOLUME_REGION_BYTES + first * VOLUME_BLOCK_BYTES;
    const data = takeBuffer(count * VOLUME_BLOCK_BYTES);
    const unreadable = await readAroundBadSectors(this.#parts.data, at, data);
    const { hashes, states } = createBlockChecksums(count);
    for (let index = 0; index < count; index += 1) {
      hashes[index] = this.hashOf(data, index);
      states[index] = page.stateOf(first + index, hashes[index]!);
    }
    const legacyCheck = states.includes(BLOCK_STATE.unverified) ? await this.#parts.legacyCheck?.(region) : undefined;
    let hasChanged = false;
    let hasLostChecksums = false;
    for (let index = 0; index < count; index += 1) {
      const block = first + index;
      if (unreadable.includes(index)) {
        // The stored checksum stays, since the sector may become readable again.
        const expected = page.expectedHash(block);
        states[index] = expected === undefined ? BLOCK_STATE.lost : BLOCK_STATE.damaged;
        hashes[index] = expected ?? ZERO_BLOCK_HASH;
        continue;
      }
      if (states[index] === BLOCK_STATE.unverified && page.isSlotDamaged(block)) {
        if (this.#parts.isMarked(region)) hasLostChecksums = true;
        else states[index] = BLOCK_STATE.lost;
      }
      if (states[index] === BLOCK_STATE.unverified && LOST_BLOCK.equals(blockIn(data, index)))
        states[index] = BLOCK_STATE.lost;
      if (states[index] === BLOCK_STATE.unverified && legacyCheck !== undefined)
        states[index] = legacyCheck(block, blockIn(data, index)) ? BLOCK_STATE.verified : BLOCK_STATE.lost;
      if (states[index] === BLOCK_STATE.damaged) hashes[index] = page.expectedHash(block)!;
      hasChanged = page.settle(block, states[index]!, hashes[index]!) || hasChanged;
    }
    // If this fails, the stored checksums are merely less strict than those in memory.
    if (hasChanged) await this.#writePage(page, region).catch(() => undefined);
    if (hasLostChecksums) this.#parts.damage.noteRepairedFile();
    this.damaged.noteInspected(region, first, states);
    return { data, hashes, states };
  }

  /** Returns the checksums of a region. With `isQuick` the data is not read, unless some checksum is uncertain. */
  async checksumsOf(region: number, isQuick: boolean): Promise<BlockChecksums> {
    const stored = (page: ChecksumPage): Promise<BlockChecksums | undefined> => Promise.resolve(page.expectedHashes());
    const known = isQuick && !this.damaged.has(region) ? await this.#checksums.exclusively(region, stored) : undefined;
    if (known !== undefined) return known;
    const { data, ...checksums } = await this.inspect(region);
    releaseBuffer(data);
    return checksums;
  }

  /** Whether a region holds only zeros, whatever its checksums say. */
  async isZero(region: number): Promise<boolean> {
    const data = takeBuffer(VOLUME_REGION_BYTES);
    const isZero = ZEROS.equals(await readFileRange(this.#parts.data, region * VOLUME_REGION_BYTES, data));
    releaseBuffer(data);
    return isZero;
  }

  /** Stores the hashes that `confirmed` lists as verified, for the blocks that have no certain checksum. */
  async adopt(region: number, confirmed: BlockChecksums): Promise<void> {
    await this.#checksums.exclusively(region, async (page) => {
      for (const [block, state] of confirmed.states.entries())
        if (state === BLOCK_STATE.verified && page.expectedHash(block) === undefined)
          page.set(block, state, confirmed.hashes[block]!);
      await this.#writePage(page, region);
    });
  }

  /**
   * Repairs damaged blocks in place with data from elsewhere, where that matches their checksums. The logical content
   * does not change, so this needs neither a mark nor the writer, and also repairs the snapshots that share the blocks.
   */
  async heal(at: number, data: Uint8Array): Promise<void> {
    const spans = spansOf(at, data.length).filter(({ region }) => this.damaged.has(region));
    const healSpan = async (page: ChecksumPage, { region, first, count }: Span): Promise<void> => {
      for (let block = first; block < first + count; block += 1) {
        const blockAt = region * VOLUME_REGION_BYTES + block * VOLUME_BLOCK_BYTES;
        // The bytes are copied, because the caller may reuse them.
        const content = Buffer.from(data.subarray(Math.max(0, blockAt - at), blockAt - at + VOLUME_BLOCK_BYTES));
        if (content.length < VOLUME_BLOCK_BYTES || !this.damaged.has(region, block)) continue;
        if (page.expectedHash(block) !== this.hashOf(content, 0)) continue;
        await writeFiles(this.#parts.disk, [{ file: this.#parts.data, at: blockAt, data: content }]);
        this.damaged.noteRewritten(region, (one) => one === block);
      }
    };
    await Promise.all(spans.map((span) => this.#checksums.exclusively(span.region, (page) => healSpan(page, span))));
  }

  /**
   * Writes a region and its checksums again, after a failed sync may have dropped some of their pages. Blocks that no
   * longer match become unverified. A region that cannot be read is left alone.
   */
  async rewrite(region: number): Promise<void> {
    const { disk, data: file } = this.#parts;
    const at = region * VOLUME_REGION_BYTES;
    await this.#checksums.exclusively(region, async (page) => {
      const data = await readFileRange(file, at, Buffer.alloc(VOLUME_REGION_BYTES)).catch(() => undefined);
      for (let block = 0; data !== undefined && block < BLOCKS_PER_REGION; block += 1) {
        const hash = this.hashOf(data, block);
        page.set(block, page.matches(block, hash) ? BLOCK_STATE.verified : BLOCK_STATE.unverified, hash);
      }
      await this.#writePage(page, region);
      if (data !== undefined) await writeFiles(disk, sparseWritesOf(file, at, data));
    });
  }

  /**
   * Gives checksums to the zeros of a region that was never written, so that a slot of zeros always means lost checksums.
   * With `turn`, it waits for that and allocates the region's disk space, so that later syncs need not wait for the
   * metadata of the host's file system. Writes to the region wait meanwhile.
   */
  async initialize(region: number, turn?: Promise<void>): Promise<void> {
    const { disk, data: file } = this.#parts;
    await this.#checksums.exclusively(region, async (page) => {
      await turn;
      if (!page.isBlank) return;
      for (let block = 0; block < BLOCKS_PER_REGION; block += 1) page.set(block, BLOCK_STATE.verified, ZERO_BLOCK_HASH);
      const checksums = this.#checksums.writeOf(region, 0, page.encode(0, BLOCKS_PER_REGION));
      await writeFiles(disk, [checksums, ...(turn ? [{ file, at: region * VOLUME_REGION_BYTES, data: ZEROS }] : [])]);
    });
  }

  async close(): Promise<void> {
    await this.#checksums.close();
    await this.#parts.data.close();
    this.damaged.close();
  }

  #writePage(page: ChecksumPage, region: number): Promise<void> {
    return writeFiles(this.#parts.disk, [this.#checksums.writeOf(region, 0, page.encode(0, BLOCKS_PER_REGION))]);
  }
}

function spansOf(start: number, bytes: number): Span[] {
  const spans: Span[] = [];
  for (let at = start; at < start + bytes;) {
    const region = Math.floor(at / VOLUME_REGION_BYTES);
    const offset = at % VOLUME_REGION_BYTES;
    const length = Math.min(VOLUME_REGION_BYTES - offset, start + bytes - at);
    const first = Math.floor(offset / VOLUME_BLOCK_BYTES);
    spans.push({ region, at, length, first, count: Math.ceil((offset + length) / VOLUME_BLOCK_BYTES) - first });
    at += length;
  }
  return spans;
}

/** Runs `work` for one span after the other, until one fails. */
function forEachSpan(spans: readonly Span[], work: (span: Span, done: Finished) => void, finished: Finished): void {
  if (spans.length === 1) return work(spans[0]!, finished);
  const next = (index: number, before: VolumeDiskResult): void => {
    if (index === spans.length || before.error !== undefined) finished(before);
    else work(spans[index]!, (result) => next(index + 1, { ...before, ...result }));
  };
  next(0, {});
}
