/**
 * Answers this machine's kernel without contacting the file server, from the responses in cache.ts whose leases have
 * not been recalled. It also tracks which file contents the kernel still has, so that they need not be sent again.
 */
import type { SharedVolumeLimits } from './limits.ts';
import type { OpenFilesAndLocks } from './open-state.ts';
import { evictOldestEntries, SharedVolumeCache } from './cache.ts';
import {
  encodeFuseResponse,
  FUSE_ATTR_BYTES,
  encodeInodeNumbers,
  NAME_CHANGING_OPCODES,
  FUSE_ENTRY_BYTES,
  SHARED_VOLUME_ERRNO,
  readFuseName,
  OPEN_FLAG,
  FUSE_OP,
  fileContentVersion,
  linkCountOf,
  type FuseRequest,
} from './protocol.ts';

/** The FOPEN_* flags of linux/fuse.h. */
const DIRECT_IO = 1;
const KEEP_CACHE = 2;
const RENAME_EXCHANGE = 2;
/** How long the kernel may cache a name or attributes that have a lease. Without a lease they are not cached. */
const VALID_SECONDS = 1n;
/** The offset of the name in LOOKUP and in requests that create a name. */
const NAME_AT: Partial<Record<number, number>> = {
  [FUSE_OP.LOOKUP]: 0,
  [FUSE_OP.SYMLINK]: 0,
  [FUSE_OP.MKDIR]: 8,
  [FUSE_OP.LINK]: 8,
  [FUSE_OP.MKNOD]: 16,
  [FUSE_OP.CREATE]: 16,
};

export interface LocalFuseResponderOptions {
  held: OpenFilesAndLocks;
  limits: SharedVolumeLimits;
  /** Requests a prefetch of these files of a folder from the shared volume's file server. */
  bring(folder: bigint, files: Buffer): void;
}

export class LocalFuseResponder {
  readonly memory: SharedVolumeCache;
  readonly #options: LocalFuseResponderOptions;
  readonly #versions = new Map<bigint, string>();

  constructor(options: LocalFuseResponderOptions) {
    this.#options = options;
    this.memory = new SharedVolumeCache(options.limits);
  }

  /** Forgets all file versions, because the file server's file system is not the same as before. */
  forgetVersions(): void {
    this.#versions.clear();
  }

  /** Forgets a file's version, because the kernel has data for it that the shared volume's file server lacks. */
  forgetVersion(node: bigint): void {
    this.#versions.delete(node);
  }

  /** Returns the version of the file's content that the kernel has cached. */
  versionOf(node: bigint): string | undefined {
    return this.#versions.get(node);
  }

  /** Returns the complete response, or undefined if only the shared volume's file server can answer. */
  answer({ operation, unique, node, body }: FuseRequest): Buffer | undefined {
    const { memory } = this;
    switch (operation) {
      case FUSE_OP.LOOKUP: {
        const child = memory.child(node, readFuseName(body));
        if (child === 0n) return encodeFuseResponse(unique, SHARED_VOLUME_ERRNO.ENOENT);
        const attributes = child === undefined ? undefined : memory.attributes(child);
        if (child === undefined || attributes === undefined) return undefined;
        const entry = Buffer.alloc(FUSE_ENTRY_BYTES);
        entry.writeBigUInt64LE(child, 0);
        entry.writeBigUInt64LE(VALID_SECONDS, 16);
        entry.writeBigUInt64LE(VALID_SECONDS, 24);
        attributes.copy(entry, 40);
        return encodeFuseResponse(unique, 0, entry);
      }
      case FUSE_OP.GETATTR: {
        const attributes = memory.attributes(node);
        if (attributes === undefined) return undefined;
        const answer = Buffer.alloc(16 + FUSE_ATTR_BYTES);
        answer.writeBigUInt64LE(VALID_SECONDS, 0);
        attributes.copy(answer, 16);
        return encodeFuseResponse(unique, 0, answer);
      }
      case FUSE_OP.OPEN: {
        const opened = this.#open(node, body);
        return opened && encodeFuseResponse(unique, 0, opened);
      }
      case FUSE_OP.READ: {
        const data = memory.content(node);
        if (data === undefined) return undefined;
        const at = Number(body.readBigUInt64LE(8));
        const end = at + body.readUInt32LE(16);
        // The kernel has now cached the content, so this copy is dropped.
        if (end >= data.length) memory.dropContent(node);
        return encodeFuseResponse(unique, 0, data.subarray(at, end));
      }
      default:
        return undefined;
    }
  }

  #open(node: bigint, body: Buffer): Buffer | undefined {
    if ((body.readUInt32LE(0) & (OPEN_FLAG.ACCMODE | OPEN_FLAG.TRUNC)) !== 0) return undefined;
    this.#prefetch(node);
    const attributes = this.memory.attributes(node);
    // A deleted file lasts only while the file server knows of an open, and no recall would announce this one.
    if (attributes === undefined || linkCountOf(attributes) === 0) return undefined;
    const version = fileContentVersion(attributes);
    const isSame = this.#versions.get(node) === version;
    if (!isSame && this.memory.content(node) === undefined) return undefined;
    this.#options.held.opened(node, true);
    this.#keeps(node, version);
    const opened = Buffer.alloc(16);
    opened.writeUInt32LE(isSame ? KEEP_CACHE : 0, 8);
    return opened;
  }

  /** A program that reads some files of a folder is likely to read the others. */
  #prefetch(node: bigint): void {
    const next = this.memory.opened(node, (other, about) => this.#versions.get(other) === fileContentVersion(about));
    if (next !== undefined) this.#options.bring(next.parent, encodeInodeNumbers(next.found));
  }

  #keeps(node: bigint, version: string): void {
    this.#versions.delete(node);
    this.#versions.set(node, version);
    evictOldestEntries(this.#versions, this.#options.limits.versions);
  }

  // ── responses from the file server ──────────────────────────────────────────────────────────

  /**
   * Processes the file server's response to an open. `at` is the offset of fuse_open_out in the response. Attributes
   * follow it, which the kernel does not expect.
   */
  opened(node: bigint, flags: number, answer: Buffer, at: number): void {
    const version = fileContentVersion(answer.subarray(at + 16, at + 16 + FUSE_ATTR_BYTES));
    const isSame = this.#versions.get(node) === version;
    this.#keeps(node, version);
    // The shared volume's file server determines the end of the file, so the kernel must not cache appended data at the
    // offset that it believes to be the end.
    const isAppended = (flags & OPEN_FLAG.APPEND) !== 0 && (flags & OPEN_FLAG.ACCMODE) !== 0;
    answer.writeUInt32LE(isAppended ? DIRECT_IO : isSame ? KEEP_CACHE : 0, at + 8);
  }

  /** Caches a response, which stays valid until it is recalled. */
  learn(
    { operation, node, body }: Pick<FuseRequest, 'operation' | 'node' | 'body'>,
    answer: Buffer,
    errno: number,
  ): void {
    const { memory } = this;
    if (errno !== 0) {
      if (operation === FUSE_OP.LOOKUP) memory.learnName(node, readFuseName(body), 0n);
      return;
    }
    const nameAt = NAME_AT[operation];
    if (nameAt !== undefined) {
      const child = answer.readBigUInt64LE(0);
      memory.learnName(node, readFuseName(body, nameAt), child);
      memory.learn(child, answer.subarray(40), node);
      const rest = answer.subarray(FUSE_ENTRY_BYTES + (operation === FUSE_OP.CREATE ? 16 + FUSE_ATTR_BYTES : 0));
      if (rest.length >= FUSE_ATTR_BYTES) memory.learn(node, rest);
      if (operation === FUSE_OP.MKDIR) memory.learnEmptyFolder(child);
    } else if (operation === FUSE_OP.GETATTR || operation === FUSE_OP.SETATTR) memory.learn(node, answer.subarray(16));
    else if (operation === FUSE_OP.WRITE) memory.learn(node, answer.subarray(8));
    else if (operation === FUSE_OP.READDIRPLUS) memory.learnListing(node, answer);
    else if (operation === FUSE_OP.OPEN) {
      memory.learn(node, answer.subarray(16));
      if (answer.length > 16 + FUSE_ATTR_BYTES) memory.learnContent(node, answer.subarray(16 + FUSE_ATTR_BYTES));
    } else if (NAME_CHANGING_OPCODES.has(operation)) memory.learn(node, answer);
    else if (operation === FUSE_OP.BRING) {
      let count = 0;
      for (let at = 0; at < answer.length; count += 1) {
        const file = answer.readBigUInt64LE(at);
        const length = Number(answer.readBigUInt64LE(at + 8));
        const data = at + 16 + FUSE_ATTR_BYTES;
        memory.learn(file, answer.subarray(at + 16, data), node);
        memory.learnContent(file, answer.subarray(data, data + length));
        at = data + length;
      }
      memory.brought(node, count);
    }
  }

  renamed(folder: bigint, operation: number, body: Buffer): void {
    const from = operation === FUSE_OP.RENAME ? 8 : 16;
    const to = body.readBigUInt64LE(0);
    const isExchange = operation === FUSE_OP.RENAME2 && (body.readUInt32LE(8) & RENAME_EXCHANGE) !== 0;
    const newName = readFuseName(body, body.indexOf(0, from) + 1);
    // A lookup during the request's commit may have cached the new names already, and a second exchange would undo them.
    if (isExchange) for (const one of [folder, to]) this.memory.forgetFolder(one);
    else this.memory.renamed([folder, readFuseName(body, from)], [to, newName]);
  }
}
