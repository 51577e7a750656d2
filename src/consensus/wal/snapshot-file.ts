/**
 * Snapshot files: blocks of `length u32 | crc u32 | bytes`, the crc chained from block to block,
 * so that a reader gets verified bytes only and cannot miss a block unnoticed. The record in the
 * log holds the length, the last crc and the SHA-256 of the whole.
 * Imports: ports, std.
 */
import { crc32c, wrongByte } from '#src/base/crc32c.ts';
import type { Disk } from '#src/base/ports/disk.ts';
import { createSha256, toHex } from '#src/base/sha256.ts';
import { Fault } from '#src/base/fault.ts';
import type { SnapshotRecord } from './format.ts';
import { openWorn, type WornFile } from './worn-file.ts';

const headerBytes = 8;
/**
 * The file is synced after each part of this size. The kernel would otherwise write a whole snapshot to the disk at once in the end, and
 * the syncs of the log, for which writers wait, would queue behind it.
 */
const syncBytes = 8 * 1024 * 1024;
/** The event loop turns between blocks: hashing one of this size takes a few milliseconds. */
const blockBytesMax = 1024 * 1024;

/** The usual length of the store's blocks. */
const usualBlockBytes = 256 * 1024;
/** This many reads are under way while the caller works on a block. */
const readsAhead = 2;

export type Chunks = AsyncIterable<Uint8Array> | Iterable<Uint8Array>;
/** Does work that needs space, and makes space when there is none. A new name needs some, too. */
export type FindingRoom = <T>(work: () => Promise<T>) => Promise<T>;
export type FileFacts = Pick<SnapshotRecord, 'bytes' | 'sha256' | 'chain'>;

/**
 * Write and sync the file. `over`: the chunks begin with the bytes that readPartialFile gave of an earlier attempt. They are written once
 * more, since it is unknown which of them the disk has. Faults: those of the disk, and of the source of the chunks.
 */
export async function writeSnapshotFile(
  disk: Disk,
  path: string,
  chunks: Chunks,
  { over = false, finding = (work) => work() }: { over?: boolean; finding?: FindingRoom } = {},
): Promise<FileFacts> {
  // The file of a failed attempt may be longer than this one will be.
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

/** The verified bytes, block by block. Faults: WAL_CORRUPT at the first block that does not fit. */
export async function* readSnapshotFile(disk: Disk, path: string, facts: FileFacts): AsyncGenerator<Uint8Array> {
  const file = await openWorn(disk, path);
  const ahead = new Ahead(file);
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

/** The blocks of an attempt that was cut off, up to the first that does not fit or would lead beyond `bytesMax`. */
export async function* readPartialFile(disk: Disk, path: string, bytesMax: number): AsyncGenerator<Uint8Array> {
  if (!(await disk.exists(path))) return;
  const file = await openWorn(disk, path);
  const ahead = new Ahead(file);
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

/** The facts that the log would have about a file, when its record is lost. For a damaged file they do not fit, so that it is salvaged. */
export async function measureSnapshotFile(disk: Disk, path: string): Promise<FileFacts> {
  const hash = disk.sha256?.() ?? createSha256();
  let offset = 0;
  let bytes = 0;
  let chain = 0;
  for await (const block of readPartialFile(disk, path, Infinity)) {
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

/** Behind a damaged block the next checksum may continue from either of two: the sum that is written there, or that of its bytes. */
const chainsMax = 2;

/** At most this many blocks with a wrong byte each are put right; they are held in memory until the whole is proven. */
const mendedBlocksMax = 64;

export interface SalvagedBlock {
  /** The bytes of the block. When one wrong byte explains the checksum, it is put right in them. */
  bytes: Uint8Array;
  /** True if the bytes are certainly those that were written. */
  isSound: boolean;
  /** The offset of the block's header in the file. */
  offset: number;
}

/** All blocks of a damaged file. It ends early where nobody can say where the next one begins. */
export async function* salvageSnapshotFile(disk: Disk, path: string, facts: FileFacts): AsyncGenerator<SalvagedBlock> {
  const file = await openWorn(disk, path);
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
  /** A sum for each checksum from which it may continue. */
  sums: number[];
  fits: boolean;
}

/** Read a block whose length may be wrong: the length that fits the checksum is taken, or else the first. */
async function readGuessed(
  file: WornFile,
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
    const wrong = wrongByte(bytes.length, sum ^ wanted);
    if (wrong !== undefined) return bytes.with(wrong.at, bytes[wrong.at]! ^ wrong.bits);
  }
  return bytes;
}

/**
 * Put a wrong byte right in the file itself, or several in different blocks: most damage of disks and memory is a single bit. Returns true
 * when the whole is what was written, by its SHA-256; otherwise nothing is changed.
 */
export async function mendSnapshotFile(disk: Disk, path: string, facts: FileFacts): Promise<boolean> {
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
 * Reads blocks one behind the other. Most are as long as the one before, so the next ones are read while the caller works on this one: on
 * other threads, which also get the memory for them from the kernel. A single block of another length changes nothing for those behind it.
 */
class Ahead {
  readonly #file: WornFile;
  readonly #reads: Promise<Uint8Array>[] = [];
  /** The offset of the first of them. */
  #next = 0;
  /** A block with its header, as the last two had it that were equally long. */
  #length = headerBytes + usualBlockBytes;
  #lastLength = 0;

  constructor(file: WornFile) {
    this.#file = file;
  }

  /** The whole block at this offset. What comes back is shorter at the end of the file, or longer than the block. */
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

  /** Nothing is read any more, so that the file can be closed. */
  async end(): Promise<void> {
    await Promise.allSettled(this.#reads);
    this.#reads.length = 0;
  }

  #begin(offset: number): void {
    const bytes = this.#file.read(offset, this.#length);
    // A failure is reported to the caller that reaches this position.
    bytes.catch(() => undefined);
    this.#reads.push(bytes);
  }
}

/** Undefined when there is no whole block that fits. */
async function readBlock(
  file: Ahead,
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

/** Read the whole file once, as a later start will. */
export async function verifySnapshotFile(disk: Disk, path: string, facts: FileFacts): Promise<void> {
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

function damaged(path: string, offset: number): Fault {
  return new Fault('WAL_CORRUPT', `snapshot ${path} is damaged at offset ${offset}`, 'never');
}
