/**
 * The Linux kernel of a machine that has mounted a shared volume. It turns system calls into FUSE requests (fs/fuse),
 * and caches names, attributes and pages for as long as the responses allow or until a notification invalidates them. A
 * page is one block.
 */
import { FUSE_ATTR_BYTES, FUSE_ENTRY_BYTES, FUSE_OP, FUSE_ROOT_ID, OPEN_FLAG } from '#src/volumes/shared/protocol.ts';
import { SIM_EXT4_BLOCK_BYTES } from './ext4.ts';
import { SimFuseDevice, type SimFuseCaller } from './fuse-device.ts';
import { SIM_ERRNO } from './system-calls.ts';

const FOPEN = { DIRECT_IO: 1, KEEP_CACHE: 2 } as const;
/** The flags of INIT on which this model depends: POSIX_LOCKS, ATOMIC_O_TRUNC, FLOCK_LOCKS, AUTO_INVAL_DATA, HANDLE_KILLPRIV_V2. */
const NEEDED_FLAGS = (1 << 1) | (1 << 3) | (1 << 10) | (1 << 12) | (1 << 28);
const WRITEBACK_CACHE = 1 << 16;
const WRITE_KILL_SUIDGID = 4;
const READ_AHEAD_BYTES = 131_072;
const OPENDIR = 27;
const KERNEL: SimFuseCaller = { id: 0, uid: 0 };

export interface SimFuseAttributes {
  inode: number;
  size: number;
  blocks: number;
  mode: number;
  links: number;
  uid: number;
  gid: number;
  accessedNs: number;
  modifiedNs: number;
  changedNs: number;
}

export interface SimFuseOpenFile {
  readonly node: bigint;
  readonly flags: number;
  readonly handle: bigint;
  readonly isDirect: boolean;
  /** The lock owner for this open file's flock and F_OFD_SETLK locks. */
  readonly owner: bigint;
  hasFlock: boolean;
}

interface CachedInode {
  attributes: SimFuseAttributes | undefined;
  validUntilMs: number;
  /** The version at which the attributes were last set or invalidated. A response to an earlier request is ignored. */
  version: number;
  /** The cached pages. Invalidation replaces the map, so that a request in flight fills only the discarded map. */
  pages: Map<number, Buffer>;
  names: Map<string, { node: bigint; validUntilMs: number; epoch: number }>;
  /** The tail of the queue of callers that wait for the inode's lock. */
  turn: Promise<unknown>;
}

/** Encodes a structure of linux/fuse.h: a number as a u32, a bigint as a u64, and a string with a terminating zero. */
export function encodeFuseStruct(...fields: (number | bigint | string | Buffer)[]): Buffer {
  let length = 0;
  for (const field of fields)
    if (typeof field === 'string') length += field.length + 1;
    else length += typeof field === 'object' ? field.length : typeof field === 'number' ? 4 : 8;
  const bytes = Buffer.allocUnsafe(length);
  let at = 0;
  for (const field of fields)
    if (typeof field === 'number') at = bytes.writeUInt32LE(field, at);
    else if (typeof field === 'bigint') at = bytes.writeBigUInt64LE(field, at);
    else at += typeof field === 'string' ? bytes.write(`${field}\0`, at, 'latin1') : field.copy(bytes, at);
  return bytes;
}

export const errnoOfSimError = (error: unknown): number | undefined => (error as { errno?: number }).errno;

function attributesAt(bytes: Buffer, at: number): SimFuseAttributes {
  const u32 = (offset: number): number => bytes.readUInt32LE(at + offset);
  return {
    inode: u32(0),
    size: u32(8),
    blocks: u32(16),
    accessedNs: u32(24) * 1e9 + u32(48),
    modifiedNs: u32(32) * 1e9 + u32(52),
    changedNs: u32(40) * 1e9 + u32(56),
    mode: u32(60),
    links: u32(64),
    uid: u32(68),
    gid: u32(72),
  };
}

export interface SimFuseKernelOptions {
  nowMs(): number;
  /** True if the kernel can be told to drop all cached names, as Linux 6.16 can. */
  hasEpochs: boolean;
  refused(message: string): void;
}

export class SimFuseKernel {
  readonly device: SimFuseDevice;
  readonly #options: SimFuseKernelOptions;
  readonly #inodes = new Map<bigint, CachedInode>();
  #version = 0;
  #epoch = 0;
  #owners = 100n;

  constructor(options: SimFuseKernelOptions) {
    this.#options = options;
    this.device = new SimFuseDevice({
      forget: (node) => this.invalidate(node),
      forgetNames: () => {
        if (options.hasEpochs) this.#epoch += 1;
        return options.hasEpochs;
      },
      refused: (message) => options.refused(message),
    });
  }

  get hasEpochs(): boolean {
    return this.#options.hasEpochs;
  }

  async init(): Promise<void> {
    const answer = await this.ask(FUSE_OP.INIT, 0n, encodeFuseStruct(7, 40, READ_AHEAD_BYTES, 0x7fffffff), KERNEL, 64);
    const flags = answer.readUInt32LE(12);
    const isUsable = answer.readUInt32LE(0) === 7 && answer.readUInt32LE(4) >= 23 && answer.readUInt32LE(20) >= 4096;
    const readsAhead = answer.readUInt32LE(8) === READ_AHEAD_BYTES && answer.readUInt16LE(28) > 0;
    const runsInBackground = answer.readUInt16LE(18) > 0 && answer.readUInt16LE(18) <= answer.readUInt16LE(16);
    if (!isUsable || !readsAhead || !runsInBackground || (flags & (NEEDED_FLAGS | WRITEBACK_CACHE)) !== NEEDED_FLAGS)
      this.#options.refused(`INIT is answered with ${answer.toString('hex', 0, 32)}`);
    const errno = await this.ask(OPENDIR, FUSE_ROOT_ID, encodeFuseStruct(0, 0), KERNEL).then(() => 0, errnoOfSimError);
    if (errno !== SIM_ERRNO.ENOSYS && !this.device.isAborted)
      this.#options.refused(`OPENDIR is answered with ${errno}`);
  }

  /** Sends a FUSE request. `bytes` is the length that the response must have. */
  async ask(operation: number, node: bigint, body: Buffer, caller: SimFuseCaller, bytes?: number): Promise<Buffer> {
    const answer = await this.device.request(operation, node, body, caller);
    if (bytes !== undefined && answer.length !== bytes)
      this.#options.refused(`the response to operation ${operation} has ${answer.length} bytes instead of ${bytes}`);
    return answer;
  }

  // ── caches ──────────────────────────────────────────────────────────────────────────────────

  #inode(node: bigint): CachedInode {
    let inode = this.#inodes.get(node);
    if (inode === undefined) {
      const turn = Promise.resolve();
      inode = { attributes: undefined, validUntilMs: 0, version: 0, pages: new Map(), names: new Map(), turn };
      this.#inodes.set(node, inode);
    }
    return inode;
  }

  invalidate(node: bigint): void {
    const inode = this.#inode(node);
    inode.validUntilMs = 0;
    inode.version = this.#version += 1;
  }

  /** Drops the caches, as the kernel does under memory pressure. */
  dropCaches(): void {
    for (const inode of this.#inodes.values()) {
      inode.pages = new Map();
      inode.names.clear();
    }
    this.device.tell(FUSE_OP.FORGET, FUSE_ROOT_ID, encodeFuseStruct(1n));
    this.device.tell(FUSE_OP.BATCH_FORGET, 0n, encodeFuseStruct(1, 0, FUSE_ROOT_ID, 1n));
  }

  /** Caches attributes. Returns false if the kernel has learned something newer since `askedAt`. */
  #learn(node: bigint, attributes: SimFuseAttributes, validSeconds: number, askedAt: number): boolean {
    const inode = this.#inode(node);
    if (inode.version > askedAt) return false;
    const before = inode.attributes;
    if (before?.size !== attributes.size || before.modifiedNs !== attributes.modifiedNs) inode.pages = new Map();
    inode.attributes = attributes;
    inode.validUntilMs = this.#options.nowMs() + 1000 * validSeconds;
    inode.version = this.#version += 1;
    return true;
  }

  /** Returns a function that caches the entries in the response to a request that is sent now. */
  #entryReader(folder: bigint): (name: string, answer: Buffer, at?: number) => bigint {
    const askedAt = this.#version;
    const epoch = this.#epoch;
    return (name, answer, at = 0) => {
      const node = answer.readBigUInt64LE(at);
      const validUntilMs = this.#options.nowMs() + 1000 * answer.readUInt32LE(at + 16);
      this.#inode(folder).names.set(name, { node, validUntilMs, epoch });
      this.#learn(node, attributesAt(answer, at + 40), answer.readUInt32LE(at + 24), askedAt);
      return node;
    };
  }

  /** Runs `work` while holding the locks of these inodes. All locks are queued for at once, so there is no deadlock. */
  #locked<T>(nodes: readonly bigint[], work: () => Promise<T>): Promise<T> {
    const inodes = nodes.map((node) => this.#inode(node));
    const done = (inodes.length === 1 ? inodes[0]!.turn : Promise.all(inodes.map(({ turn }) => turn))).then(work);
    const turn = done.catch(() => undefined);
    for (const inode of inodes) inode.turn = turn;
    return done;
  }

  // ── names and attributes ────────────────────────────────────────────────────────────────────

  async stat(node: bigint, caller: SimFuseCaller): Promise<SimFuseAttributes> {
    const inode = this.#inode(node);
    if (inode.attributes !== undefined && this.#options.nowMs() < inode.validUntilMs) return inode.attributes;
    for (;;) {
      const askedAt = this.#version;
      const answer = await this.ask(FUSE_OP.GETATTR, node, encodeFuseStruct(0, 0, 0n), caller, 16 + FUSE_ATTR_BYTES);
      const attributes = attributesAt(answer, 16);
      // The request is repeated if its response is outdated. Linux also ignores such a response but does not repeat the
      // request, which no FUSE file system can compensate for.
      if (this.#learn(node, attributes, answer.readUInt32LE(0), askedAt)) return attributes;
    }
  }

  /** Looks up a name in a folder; undefined if there is no such name. */
  async lookup(folder: bigint, name: string, caller: SimFuseCaller): Promise<bigint | undefined> {
    const { names } = this.#inode(folder);
    const known = names.get(name);
    if (known?.epoch === this.#epoch && this.#options.nowMs() < known.validUntilMs) return known.node;
    return await this.#locked([folder], async () => {
      const read = this.#entryReader(folder);
      names.delete(name);
      try {
        return read(name, await this.ask(FUSE_OP.LOOKUP, folder, encodeFuseStruct(name), caller, FUSE_ENTRY_BYTES));
      } catch (error) {
        if (errnoOfSimError(error) !== SIM_ERRNO.ENOENT) throw error;
        return undefined;
      }
    });
  }

  /** Creates a name with MKDIR, MKNOD, SYMLINK or LINK. */
  make(operation: number, { folder, name }: SimDentry, body: Buffer, caller: SimFuseCaller): Promise<bigint> {
    return this.#locked([folder], async () => {
      const read = this.#entryReader(folder);
      const node = read(name, await this.ask(operation, folder, body, caller, FUSE_ENTRY_BYTES));
      this.invalidate(folder);
      return node;
    });
  }

  /** Removes or moves names with UNLINK, RMDIR, RENAME or RENAME2. */
  unname(operation: number, places: readonly SimDentry[], body: Buffer, caller: SimFuseCaller): Promise<void> {
    return this.#locked(
      places.map(({ folder }) => folder),
      async () => {
        await this.ask(operation, places[0]!.folder, body, caller, 0).finally(() => {
          for (const { folder, name, node } of places) {
            this.#inode(folder).names.delete(name);
            this.invalidate(folder);
            if (node !== undefined) this.invalidate(node);
          }
        });
      },
    );
  }

  /** Reads one part of a folder listing, starting at the offset `from`. */
  list(folder: bigint, { from, bytes, isPlus }: ListPart, caller: SimFuseCaller): Promise<SimFolderEntry[]> {
    return this.#locked([folder], async () => {
      const read = this.#entryReader(folder);
      const body = encodeFuseStruct(0n, from, bytes, 0, 0n, 0, 0);
      const answer = await this.ask(isPlus ? FUSE_OP.READDIRPLUS : FUSE_OP.READDIR, folder, body, caller);
      if (answer.length > bytes) this.#options.refused(`a listing of ${answer.length} bytes for ${bytes}`);
      const listed: SimFolderEntry[] = [];
      for (let at = 0; at < answer.length;) {
        const entry = at + (isPlus ? FUSE_ENTRY_BYTES : 0);
        const length = answer.readUInt32LE(entry + 16);
        const name = answer.toString('latin1', entry + 24, entry + 24 + length);
        if (isPlus && answer.readBigUInt64LE(at) !== 0n) read(name, answer, at);
        const type = answer.readUInt32LE(entry + 20);
        listed.push({ name, inode: answer.readUInt32LE(entry), type, next: answer.readBigUInt64LE(entry + 8) });
        at = entry + ((24 + length + 7) & ~7);
      }
      return listed;
    });
  }

  setAttributes(node: bigint, body: Buffer, caller: SimFuseCaller): Promise<void> {
    return this.#locked([node], async () => {
      const askedAt = this.#version;
      const answer = await this.ask(FUSE_OP.SETATTR, node, body, caller, 16 + FUSE_ATTR_BYTES);
      if (!this.#learn(node, attributesAt(answer, 16), answer.readUInt32LE(0), askedAt)) this.invalidate(node);
      this.#inode(node).pages = new Map();
    });
  }

  /** Sends a request that changes the file in a way that the kernel does not track, and invalidates its cache. */
  change(node: bigint, send: () => Promise<Buffer>): Promise<Buffer> {
    return this.#locked([node], async () => {
      const answer = await send();
      this.invalidate(node);
      this.#inode(node).pages = new Map();
      return answer;
    });
  }

  // ── open files ──────────────────────────────────────────────────────────────────────────────

  async open(node: bigint, flags: number, caller: SimFuseCaller): Promise<SimFuseOpenFile> {
    // The kernel checks the permissions.
    await this.stat(node, caller);
    const send = (): Promise<Buffer> =>
      this.ask(FUSE_OP.OPEN, node, encodeFuseStruct(flags, caller.uid === 0 ? 0 : 1), caller, 16);
    return this.#opened(node, flags, await ((flags & OPEN_FLAG.TRUNC) === 0 ? send() : this.change(node, send)));
  }

  create(
    { folder, name }: SimDentry,
    { flags, mode }: { flags: number; mode: number },
    caller: SimFuseCaller,
  ): Promise<SimFuseOpenFile> {
    return this.#locked([folder], async () => {
      const read = this.#entryReader(folder);
      const body = encodeFuseStruct(flags, mode, 0, caller.uid === 0 ? 0 : 1, name);
      const answer = await this.ask(FUSE_OP.CREATE, folder, body, caller, FUSE_ENTRY_BYTES + 16);
      const node = read(name, answer);
      this.invalidate(folder);
      if ((flags & OPEN_FLAG.TRUNC) !== 0) this.invalidate(node);
      return this.#opened(node, flags, answer.subarray(FUSE_ENTRY_BYTES));
    });
  }

  #opened(node: bigint, flags: number, answer: Buffer): SimFuseOpenFile {
    const how = answer.readUInt32LE(8);
    if ((how & FOPEN.KEEP_CACHE) === 0) this.#inode(node).pages = new Map();
    const isDirect = (how & FOPEN.DIRECT_IO) !== 0;
    return { node, flags, handle: answer.readBigUInt64LE(0), isDirect, owner: (this.#owners += 1n), hasFlock: false };
  }

  /** Returns the blocks from `first` on, fewer at the end of the file. */
  async read(file: SimFuseOpenFile, first: number, count: number, caller: SimFuseCaller): Promise<Buffer[]> {
    if (file.isDirect) return await this.#fetch(file, first, count, caller);
    const { size } = await this.stat(file.node, caller);
    const end = Math.min(first + count, size / SIM_EXT4_BLOCK_BYTES);
    return await this.#locked([file.node], async () => {
      const { pages } = this.#inode(file.node);
      const blocks: Buffer[] = [];
      for (let at = first; at < end; at += 1) {
        if (!pages.has(at))
          for (const [index, block] of (await this.#fetch(file, at, end - at, caller)).entries())
            pages.set(at + index, block);
        const block = pages.get(at);
        if (block === undefined) break;
        blocks.push(block);
      }
      return blocks;
    });
  }

  async #fetch(
    { node, handle, flags }: SimFuseOpenFile,
    first: number,
    count: number,
    caller: SimFuseCaller,
  ): Promise<Buffer[]> {
    const body = encodeFuseStruct(
      handle,
      BigInt(first * SIM_EXT4_BLOCK_BYTES),
      count * SIM_EXT4_BLOCK_BYTES,
      0,
      0n,
      flags,
      0,
    );
    const data = await this.ask(FUSE_OP.READ, node, body, caller);
    if (data.length > count * SIM_EXT4_BLOCK_BYTES || data.length % SIM_EXT4_BLOCK_BYTES !== 0)
      this.#options.refused(`a read of ${count * SIM_EXT4_BLOCK_BYTES} bytes has returned ${data.length}`);
    return Array.from({ length: data.length / SIM_EXT4_BLOCK_BYTES }, (_, index) =>
      data.subarray(index * SIM_EXT4_BLOCK_BYTES, (index + 1) * SIM_EXT4_BLOCK_BYTES),
    );
  }

  /** Returns the number of blocks that were written. An append is sent with the size that the kernel remembers. */
  write(file: SimFuseOpenFile, first: number, blocks: readonly Buffer[], caller: SimFuseCaller): Promise<number> {
    const { node, handle, flags } = file;
    return this.#locked([node], async () => {
      const inode = this.#inode(node);
      const from = (flags & OPEN_FLAG.APPEND) === 0 ? first : (inode.attributes?.size ?? 0) / SIM_EXT4_BLOCK_BYTES;
      const marks = caller.uid === 0 ? 0 : WRITE_KILL_SUIDGID;
      const bytes = blocks.length * SIM_EXT4_BLOCK_BYTES;
      const body = encodeFuseStruct(handle, BigInt(from * SIM_EXT4_BLOCK_BYTES), bytes, marks, 0n, flags, 0, ...blocks);
      // Linux fills the pages before it sends the request, so an invalidation meanwhile drops them.
      const { pages } = inode;
      const written = (await this.ask(FUSE_OP.WRITE, node, body, caller, 8)).readUInt32LE(0);
      if (written === 0 || written > bytes) this.#options.refused(`a write of ${bytes} bytes has returned ${written}`);
      for (const [index, block] of blocks.slice(0, written / SIM_EXT4_BLOCK_BYTES).entries())
        if (file.isDirect) inode.pages.delete(from + index);
        else pages.set(from + index, block);
      if (inode.attributes !== undefined)
        inode.attributes = {
          ...inode.attributes,
          size: Math.max(inode.attributes.size, from * SIM_EXT4_BLOCK_BYTES + written),
        };
      this.invalidate(node);
      return written / SIM_EXT4_BLOCK_BYTES;
    });
  }

  sync(node: bigint, operation: number, caller: SimFuseCaller): Promise<unknown> {
    return this.#locked([node], () => this.ask(operation, node, encodeFuseStruct(0n, caller.id % 2, 0), caller, 0));
  }

  /** Closes a file. close(2) waits for FLUSH but not for RELEASE. `process` is the owner of the file's fcntl locks. */
  async close(file: SimFuseOpenFile, process: bigint, caller: SimFuseCaller): Promise<void> {
    const { node, handle, flags, hasFlock, owner } = file;
    await this.ask(FUSE_OP.FLUSH, node, encodeFuseStruct(handle, 0, 0, process), caller, 0).finally(() => {
      const body = encodeFuseStruct(handle, flags, hasFlock ? 2 : 0, hasFlock ? owner : 0n);
      // The kernel ignores an error of RELEASE.
      this.ask(FUSE_OP.RELEASE, node, body, caller, 0).catch(() => undefined);
    });
  }
}

/** A name in a folder, and the inode that the kernel believes it refers to. */
export interface SimDentry {
  folder: bigint;
  name: string;
  node: bigint | undefined;
}

interface ListPart {
  from: bigint;
  bytes: number;
  isPlus: boolean;
}

export interface SimFolderEntry {
  name: string;
  inode: number;
  type: number;
  /** The listing offset of the next entry. */
  next: bigint;
}
