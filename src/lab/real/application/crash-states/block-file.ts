/**
 * A temporary file for the disk blocks that a crash-consistency test records, with each content once. Only their
 * digests stay in memory.
 */
import { hash, randomUUID } from 'node:crypto';
import { closeSync, openSync, readSync, unlinkSync, writeSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { DISK_BLOCK_BYTES } from '#src/base/crash-states.ts';
import { assert, KontikiError } from '#src/base/errors.ts';
import { type BlockId, type BlockStore, ZERO_BLOCK } from '#src/lab/application/crash-states/record.ts';

/** 8 GiB. */
const BLOCKS_MAX = 2 ** 21;
/** Each state's files are listed from nearly the same blocks of metadata. */
const CACHED_BLOCKS_MAX = 8192;

export class BlockFile implements BlockStore {
  readonly #descriptor: number;
  readonly #ids = new Map<string, BlockId>();
  readonly #cached = new Map<BlockId, Uint8Array>();

  constructor() {
    const path = join(tmpdir(), `kontiki-blocks-${randomUUID()}`);
    this.#descriptor = openSync(path, 'wx+', 0o600);
    // Without a name, the file is gone however this process ends.
    unlinkSync(path);
    const first = this.put(new Uint8Array(DISK_BLOCK_BYTES));
    assert(first === ZERO_BLOCK, 'invariant: the block of zeros has its fixed id');
  }

  put(bytes: Uint8Array): BlockId {
    assert(bytes.length === DISK_BLOCK_BYTES, 'invariant: % bytes are one block', bytes.length);
    const digest = this.digest(bytes);
    const known = this.#ids.get(digest);
    if (known !== undefined) return known;
    const id = this.#ids.size;
    if (id === BLOCKS_MAX)
      throw new KontikiError('LAB_CRASH_STATES', 'the record has reached 8 GiB; lower crashStates.writes', 'never');
    const written = writeSync(this.#descriptor, bytes, 0, DISK_BLOCK_BYTES, id * DISK_BLOCK_BYTES);
    if (written < DISK_BLOCK_BYTES)
      throw new KontikiError('LAB_CRASH_STATES', `${tmpdir()} has no room for the record; set TMPDIR`, 'never');
    this.#ids.set(digest, id);
    return id;
  }

  get(id: BlockId): Uint8Array {
    let bytes = this.#cached.get(id);
    if (bytes !== undefined) return bytes;
    bytes = new Uint8Array(DISK_BLOCK_BYTES);
    const read = readSync(this.#descriptor, bytes, 0, DISK_BLOCK_BYTES, id * DISK_BLOCK_BYTES);
    assert(read === DISK_BLOCK_BYTES, 'invariant: block % was stored', id);
    if (this.#cached.size === CACHED_BLOCKS_MAX) this.#cached.clear();
    this.#cached.set(id, bytes);
    return bytes;
  }

  digest(data: Uint8Array | string): string {
    return hash('sha256', data, 'base64');
  }

  close(): void {
    closeSync(this.#descriptor);
  }
}
