/**
 * The format of snapshot files: blocks of `length u32 | crc u32 | bytes`. Each crc is chained from the previous
 * block's, so a reader gets only verified bytes and cannot miss a block unnoticed. The snapshot's log record holds its
 * length, last crc and SHA-256.
 * Imports: ports, base.
 */
import { crc32c, locateCorruptByte } from '#src/base/crc32c.ts';
import type { Disk } from '#src/base/ports/disk.ts';
import { createSha256, toHex } from '#src/base/sha256.ts';
import { KontikiError } from '#src/base/errors.ts';
import type { WalSnapshotRecord } from './format.ts';
import { type BadSectorTolerantFile, openToleratingBadSectors } from './bad-sectors.ts';

const headerBytes = 8;
/**
 * The file is synced after every this many bytes. Otherwise the kernel would flush a whole snapshot at the end, and the
 * log's syncs, which writers wait for, would queue behind it.
 */
const syncBytes = 8 * 1024 * 1024;
/**
 * The maximum block size. The event loop runs between blocks, and hashing one of this size takes a few milliseconds.
 */
const blockBytesMax = 1024 * 1024;

/** The usual size of the blocks that the store produces. */
const usualBlockBytes = 256 * 1024;
/** The number of reads that are in flight while the caller processes a block. */
const readsAhead = 2;

/** A consumer must be done with each chunk before it asks for the next, because the producer may then free it. */
export type SnapshotChunks = AsyncIterable<Uint8Array> | Iterable<Uint8Array>;
/**
 * Runs work that needs disk space, and frees space for it if the disk is full. Even a new directory entry needs space.
 */
export type RunWithDiskSpace = <T>(work: () => Promise<T>) => Promise<T>;
export type SnapshotFileChecksums = Pick<WalSnapshotRecord, 'bytes' | 'sha256' | 'chain'>;

/**
 * Writes and syncs a snapshot file. With `over`, the chunks start with the bytes that `readPartialSnapshotFile` returned from
 * an earlier attempt. These are written again, since it is unknown which of them reached the disk.
 * @throws those of the disk and of the chunks' source.
 */
export async function writeSnapshotFile(
  disk: Disk,
  path: string,
  chunks: SnapshotChunks,
  { over = false, finding = (work) => work() }: { over?: boolean; finding?: RunWithDiskSpace } = {},
): Promise<SnapshotFileChecksums> {
  // Remove the file of a failed attempt, which may be longer than this one will be.
  if (!over) await disk.remove(path);
  const file = await finding(() => disk.open(path, { create: true }));
  try {
    const hash = disk.sha256?.() ?? createSha256();
    let offset = 0;
    let bytes = 0;
    let chain = 0;
    let synced = 0;
    for await (const chunk of chunks) {
      if (bytes - synced >= syncBytes) {
        await file.sync();
        synced = bytes;
      }
      for (let from = 0; from < chunk.length; from += blockBytesMax) {
        const block = chunk.subarray(from, from + blockBytesMax);
        hash.update(block);
        chain = crc32c(block, chain);
        const at = offset;
        const framed = [blockHeader(block.length, chain), block];
        await finding(() => file.write(at, framed));
        offset += headerBytes + block.length;
        bytes += block.length;
      }
    }
    if (over) await file.truncate(offset);
    await file.sync();
    return { bytes, chain, sha256: toHex(hash.digest()) };
  } finally {
    await file.close();
  }
}

/** Yields a snapshot file's verified blocks. @throws WAL_CORRUPT at the first block that fails its checksum. */
export async function* readSnapshotFile(
  disk: Disk,
  path: string,
  facts: SnapshotFileChecksums,
): AsyncGenerator<Uint8Array> {
  const file = await openToleratingBadSectors(disk, path);
  const ahead = new BlockReadAhead(file);
  try {
    let offset = 0;
    let bytes = 0;
    let chain = 0;
    while (bytes < facts.bytes) {
      const block = await readBlock(ahead, { offset, chain, bytesLeft: facts.bytes - bytes });
      if (block === undefined) throw damaged(path, offset);
      chain = block.chain;
      offset += headerBytes + block.bytes.length;
      bytes += block.bytes.length;
      yield block.bytes;
    }
    if (chain !== facts.chain) throw damaged(path, offset);
  } finally {
    await ahead.end();
    await file.close();
  }
}

/** Yields the blocks of an interrupted transfer, up to the first that is invalid or would exceed `bytesMax`. */
export async function* readPartialSnapshotFile(disk: Disk, path: string, bytesMax: number): AsyncGenerator<Uint8Array> {
  if (!(await disk.exists(path))) return;
  const file = await openToleratingBadSectors(disk, path);
  const ahead = new BlockReadAhead(file);
  try {
    let offset = 0;
    let bytes = 0;
    let chain = 0;
    while (bytes < bytesMax) {
      const block = await readBlock(ahead, { offset, chain, bytesLeft: bytesMax - bytes });
      if (block === undefined) return;
      chain = block.chain;
      offset += headerBytes + block.bytes.length;
      bytes += block.bytes.length;
      yield block.bytes;
    }
  } finally {
    await ahead.end();
    await file.close();
  }
}

/**
 * Computes a snapshot file's length and checksums when its log record is lost. For a damaged file the result
 * deliberately does not match, so that the file is salvaged.
 */
export async function measureSnapshotFile(disk: Disk, path: string): Promise<SnapshotFileChecksums> {
  const hash = disk.sha256?.() ?? createSha256();
  let offset = 0;
  let bytes = 0;
  let chain = 0;
  for await (const block of readPartialSnapshotFile(disk, path, Infinity)) {
    hash.update(block);
    chain = crc32c(block, chain);
    offset += headerBytes + block.length;
    bytes += block.length;
  }
  const file = await disk.open(path);
  try {
    const size = await file.size();
    return offset === size ? { bytes, chain, sha256: toHex(hash.digest()) } : { bytes: size, chain: 0, sha256: '' };
  } finally {
    await file.close();
  }
}

/**
 * The number of checksum chains that are tried. After a damaged block, the next checksum may continue from the block's
 * stored checksum or from the checksum computed over its bytes.
 */
const chainsMax = 2;

/**
 * The maximum number of blocks, each with one wrong byte, that are repaired. They are held in memory until the whole
 * file is verified.
 */
const mendedBlocksMax = 64;

export interface SalvagedSnapshotBlock {
  /** The block's bytes. If a single wrong byte explains the checksum mismatch, it has been corrected. */
  bytes: Uint8Array;
  /** True if the bytes are certainly those that were written. */
  isSound: boolean;
  /** The offset of the block's header in the file. */
  offset: number;
}

/** Yields all blocks of a damaged file. It ends early if the start of the next block cannot be determined. */
export async function* salvageSnapshotFile(
  disk: Disk,
  path: string,
  facts: SnapshotFileChecksums,
): AsyncGenerator<SalvagedSnapshotBlock> {
  const file = await openToleratingBadSectors(disk, path);
  try {
    let offset = 0;
    let done = 0;
    let chains = [0];
    while (done < facts.bytes) {
      const header = await file.read(offset, headerBytes);
      if (header.length < headerBytes) return;
      const view = new DataView(header.buffer, header.byteOffset, header.byteLength);
      const told = view.getUint32(0, true);
      const wanted = view.getUint32(4, true);
      const usual = Math.min(usualBlockBytes, facts.bytes - done);
      const isPlausible = told > 0 && told <= Math.min(blockBytesMax, facts.bytes - done);
      const found = await readGuessed(file, offset, { lengths: isPlausible ? [told, usual] : [usual], chains, wanted });
      if (found.bytes.length === 0) return;
      const isSound = found.fits && found.bytes.length === told;
      const bytes = found.fits ? found.bytes : mended(found.bytes, found.sums, wanted);
      yield { bytes, isSound, offset };
      chains = [...new Set([wanted, ...chains.map((chain) => crc32c(bytes, chain))])].slice(0, chainsMax);
      offset += headerBytes + bytes.length;
      done += bytes.length;
    }
  } finally {
    await file.close();
  }
}

interface Guess {
  bytes: Uint8Array;
  /** The block's checksums, one for each candidate value of the previous block's checksum. */
  sums: number[];
  fits: boolean;
}

/**
 * Reads a block whose stored length may be damaged. It tries each of `lengths`, and returns the first result that
 * matches the checksum, or else the first result.
 */
async function readGuessed(
  file: BadSectorTolerantFile,
  offset: number,
  { lengths, chains, wanted }: { lengths: readonly number[]; chains: readonly number[]; wanted: number },
): Promise<Guess> {
  const guesses: Guess[] = [];
  for (const length of lengths) {
    const bytes = await file.read(offset + headerBytes, length);
    const sums = chains.map((chain) => crc32c(bytes, chain));
    const guess = { bytes, sums, fits: sums.includes(wanted) };
    if (guess.fits) return guess;
    guesses.push(guess);
  }
  return guesses[0]!;
}

function mended(bytes: Uint8Array, sums: readonly number[], wanted: number): Uint8Array {
  for (const sum of sums) {
    const wrong = locateCorruptByte(bytes.length, sum ^ wanted);
    if (wrong !== undefined) return bytes.with(wrong.at, bytes[wrong.at]! ^ wrong.bits);
  }
  return bytes;
}

/**
 * Repairs a snapshot file in place if each damaged block has a single wrong byte; most disk and memory errors are a
 * single bit. Returns true if the result matches the SHA-256, and otherwise changes nothing.
 */
export async function repairSnapshotFile(disk: Disk, path: string, facts: SnapshotFileChecksums): Promise<boolean> {
  const hash = disk.sha256?.() ?? createSha256();
  const changed: { offset: number; chunks: Uint8Array[] }[] = [];
  let chain = 0;
  for await (const { bytes, isSound, offset } of salvageSnapshotFile(disk, path, facts)) {
    hash.update(bytes);
    chain = crc32c(bytes, chain);
    if (!isSound) changed.push({ offset, chunks: [blockHeader(bytes.length, chain), bytes] });
    if (changed.length > mendedBlocksMax) return false;
  }
  if (toHex(hash.digest()) !== facts.sha256) return false;
  const file = await disk.open(path);
  try {
    for (const { offset, chunks } of changed) await file.write(offset, chunks);
    await file.sync();
  } finally {
    await file.close();
  }
  return true;
}

/**
 * Reads consecutive blocks with read-ahead. Most blocks are as long as the previous block, so the next blocks are read
 * while the caller processes the current block. Those reads run on other threads, which also allocate their memory from
 * the kernel. A single block of a different length does not change the predicted length.
 */
class BlockReadAhead {
  readonly #file: BadSectorTolerantFile;
  readonly #reads: Promise<Uint8Array>[] = [];
  /** The file offset of the first read in flight. */
  #next = 0;
  /** The predicted length of a block with its header: that of the last two consecutive blocks of equal length. */
  #length = headerBytes + usualBlockBytes;
  #lastLength = 0;

  constructor(file: BadSectorTolerantFile) {
    this.#file = file;
  }

  /** Reads the block at this offset. The result may be longer than the block, or shorter at the end of the file. */
  async read(offset: number, lengthOf: (header: Uint8Array) => number): Promise<Uint8Array> {
    if (offset !== this.#next) await this.end();
    for (let at = this.#reads.length; at <= readsAhead; at += 1) this.#begin(offset + at * this.#length);
    const bytes = await this.#reads.shift()!;
    const length = lengthOf(bytes);
    this.#next = offset + this.#length;
    if (length === this.#lastLength && length !== this.#length) {
      await this.end();
      this.#length = length;
    }
    this.#lastLength = length;
    return length <= bytes.length ? bytes : await this.#file.read(offset, length);
  }

  /** Waits for the reads in flight and discards them, so that the file can be closed. */
  async end(): Promise<void> {
    await Promise.allSettled(this.#reads);
    this.#reads.length = 0;
  }

  #begin(offset: number): void {
    const bytes = this.#file.read(offset, this.#length);
    // A read error is reported to the caller that reaches this position.
    bytes.catch(() => undefined);
    this.#reads.push(bytes);
  }
}

/** Reads and verifies one block. Returns undefined if there is no complete block with a matching checksum. */
async function readBlock(
  file: BlockReadAhead,
  { offset, chain, bytesLeft }: { offset: number; chain: number; bytesLeft: number },
): Promise<{ bytes: Uint8Array; chain: number } | undefined> {
  let length = 0;
  let wanted = 0;
  const framed = await file.read(offset, (header) => {
    if (header.length < headerBytes) return 0;
    const view = new DataView(header.buffer, header.byteOffset, header.byteLength);
    [length, wanted] = [view.getUint32(0, true), view.getUint32(4, true)];
    if (length > blockBytesMax || length > bytesLeft) length = 0;
    return length === 0 ? 0 : headerBytes + length;
  });
  if (length === 0) return undefined;
  const bytes = framed.subarray(headerBytes, headerBytes + length);
  const next = crc32c(bytes, chain);
  return bytes.length === length && next === wanted ? { bytes, chain: next } : undefined;
}

/** Verifies a snapshot file by reading it completely, as a later start will. */
export async function verifySnapshotFile(disk: Disk, path: string, facts: SnapshotFileChecksums): Promise<void> {
  const hash = disk.sha256?.() ?? createSha256();
  for await (const block of readSnapshotFile(disk, path, facts)) hash.update(block);
  if (toHex(hash.digest()) !== facts.sha256) throw damaged(path, 0);
}

function blockHeader(length: number, chain: number): Uint8Array {
  const header = new Uint8Array(headerBytes);
  const view = new DataView(header.buffer);
  view.setUint32(0, length, true);
  view.setUint32(4, chain, true);
  return header;
}

function damaged(path: string, offset: number): KontikiError {
  return new KontikiError('WAL_CORRUPT', `snapshot ${path} is damaged at offset ${offset}`, 'never');
}
