/**
 * The FUSE requests (linux/fuse.h, 7.31), and the protocol that carries them to a shared volume's file server. Requests
 * and responses keep the kernel's format. Files are identified by their numbers in the volume's file system, so that
 * the numbers stay valid at the next file server.
 */

import { LOCK_END_OF_FILE, type SharedFileLock } from './locks.ts';

export const FUSE_OP = {
  LOOKUP: 1,
  FORGET: 2,
  GETATTR: 3,
  SETATTR: 4,
  READLINK: 5,
  SYMLINK: 6,
  MKNOD: 8,
  MKDIR: 9,
  UNLINK: 10,
  RMDIR: 11,
  RENAME: 12,
  LINK: 13,
  OPEN: 14,
  READ: 15,
  WRITE: 16,
  STATFS: 17,
  RELEASE: 18,
  FSYNC: 20,
  SETXATTR: 21,
  GETXATTR: 22,
  LISTXATTR: 23,
  REMOVEXATTR: 24,
  FLUSH: 25,
  INIT: 26,
  READDIR: 28,
  FSYNCDIR: 30,
  GETLK: 31,
  SETLK: 32,
  SETLKW: 33,
  CREATE: 35,
  INTERRUPT: 36,
  DESTROY: 38,
  BATCH_FORGET: 42,
  FALLOCATE: 43,
  READDIRPLUS: 44,
  RENAME2: 45,
  LSEEK: 46,
  COPY_FILE_RANGE: 47,
  SYNCFS: 50,
  /** Prefetches small files, whose numbers are in the body. This is not a kernel operation. */
  BRING: 4096,
} as const;

export const SHARED_VOLUME_ERRNO = {
  EPERM: 1,
  ENOENT: 2,
  EINTR: 4,
  EIO: 5,
  EAGAIN: 11,
  EEXIST: 17,
  EINVAL: 22,
  ENOSPC: 28,
  EROFS: 30,
  EDEADLK: 35,
  ENOLCK: 37,
  ENOSYS: 38,
  ENODATA: 61,
  EOPNOTSUPP: 95,
  ESTALE: 116,
} as const;

/** The operations that change names or attributes, and so are not idempotent. */
export const NAME_CHANGING_OPCODES: ReadonlySet<number> = new Set([
  FUSE_OP.SYMLINK,
  FUSE_OP.MKNOD,
  FUSE_OP.MKDIR,
  FUSE_OP.UNLINK,
  FUSE_OP.RMDIR,
  FUSE_OP.RENAME,
  FUSE_OP.RENAME2,
  FUSE_OP.LINK,
  FUSE_OP.CREATE,
]);

export const FUSE_IN_HEADER_BYTES = 40;
export const FUSE_OUT_HEADER_BYTES = 16;
export const FUSE_ATTR_BYTES = 88;
export const FUSE_ENTRY_BYTES = 40 + FUSE_ATTR_BYTES;
export const FUSE_ROOT_ID = 1n;
/** The offset of a flag in the response to an open, which grants this machine a write delegation (leases.ts). */
export const WRITE_DELEGATION_FLAG_OFFSET = 12;
/**
 * The offset of a flag that replaces the handle in the response to CREATE. It means that no other machine created the
 * file first.
 */
export const NEW_FILE_FLAG_OFFSET = 0;
/**
 * The offset of a flag in the padding of WRITE. It means that the program already has its response, and may have closed
 * the file.
 */
export const EARLY_ACK_FLAG_OFFSET = 36;
/** The offset of a flag in the padding of FSYNC. It means that the mount has made the request out of a close. */
export const CLOSE_FLAG_OFFSET = 12;
/** The offset of a request's slot (request-log.ts), in the padding of its header. Slots begin at 1. */
export const REQUEST_SLOT_OFFSET = 38;
/** The flags of open(2), which are the same on x64 and arm64. */
export const OPEN_FLAG = { ACCMODE: 3, EXCL: 0o200, TRUNC: 0o1000, APPEND: 0o2000, DSYNC: 0o10000 } as const;

export interface FuseRequest {
  operation: number;
  /** The request number assigned by the kernel. */
  unique: bigint;
  node: bigint;
  uid: number;
  gid: number;
  /** The slot under which the request is logged, or 0. */
  slot: number;
  body: Buffer;
}

export const parseFuseRequest = (bytes: Buffer): FuseRequest => ({
  operation: bytes.readUInt32LE(4),
  unique: bytes.readBigUInt64LE(8),
  node: bytes.readBigUInt64LE(16),
  uid: bytes.readUInt32LE(24),
  gid: bytes.readUInt32LE(28),
  slot: bytes.readUInt16LE(REQUEST_SLOT_OFFSET),
  body: bytes.subarray(FUSE_IN_HEADER_BYTES),
});

export function encodeFuseResponse(unique: bigint, errno: number, body?: Uint8Array): Buffer {
  const answer = Buffer.allocUnsafe(FUSE_OUT_HEADER_BYTES + (body?.length ?? 0));
  answer.writeUInt32LE(answer.length, 0);
  answer.writeInt32LE(-errno, 4);
  answer.writeBigUInt64LE(unique, 8);
  if (body !== undefined) answer.set(body, FUSE_OUT_HEADER_BYTES);
  return answer;
}

/**
 * Returns a file's content version: the size and change times from its attributes. While they are unchanged, so is the
 * content.
 */
export const fileContentVersion = (attributes: Buffer): string =>
  attributes.toString('latin1', 8, 16) + attributes.toString('latin1', 32, 60);
export const linkCountOf = (attributes: Buffer): number => attributes.readUInt32LE(64);
/**
 * The size of the OPEN body as the kernel writes it. The version of the content that the kernel has cached may follow.
 */
export const FUSE_OPEN_IN_BYTES = 8;

/** The largest file offset on Linux. */
export const FILE_OFFSET_MAX = 2n ** 63n - 1n;
export const FUSE_LOCK_TYPE = { SHARED: 0, EXCLUSIVE: 1, NONE: 2 } as const;
const IS_FLOCK = 1;

/** Parses the lock in a GETLK, SETLK or SETLKW request. */
export function parseLockRequest(client: string, file: bigint, body: Buffer): SharedFileLock {
  const end = body.readBigUInt64LE(24);
  return {
    client,
    owner: String(body.readBigUInt64LE(8)),
    file,
    kind: (body.readUInt32LE(40) & IS_FLOCK) === 0 ? 'fcntl' : 'flock',
    isExclusive: body.readUInt32LE(32) === FUSE_LOCK_TYPE.EXCLUSIVE,
    start: Number(body.readBigUInt64LE(16)),
    end: end >= FILE_OFFSET_MAX ? LOCK_END_OF_FILE : Number(end),
    pid: body.readInt32LE(36),
  };
}
/** The body of a SETLK that releases all of this owner's locks of one kind on a file. */
export function encodeUnlockRequest({ owner, kind }: Pick<SharedFileLock, 'owner' | 'kind'>): Buffer {
  const body = Buffer.alloc(48);
  body.writeBigUInt64LE(BigInt(owner), 8);
  body.writeBigUInt64LE(FILE_OFFSET_MAX, 24);
  body.writeUInt32LE(FUSE_LOCK_TYPE.NONE, 32);
  body.writeUInt32LE(kind === 'flock' ? IS_FLOCK : 0, 40);
  return body;
}

export const isFuseUnlockRequest = (body: Buffer): boolean => body.readUInt32LE(32) === FUSE_LOCK_TYPE.NONE;

/**
 * The kinds of frames between a machine and the shared volume's file server. A frame is its kind (u8), followed by a
 * request, a response or JSON.
 */
export const SHARED_VOLUME_FRAME = {
  /**
   * A machine's `SharedMountHello`. It is the first frame on every link, and the first after the shared volume's file
   * server has changed.
   */
  HELLO: 1,
  REQUEST: 2,
  /** The machine has unmounted the volume. */
  BYE: 3,
  /** A heartbeat that the shared volume's file server must answer. */
  BEAT: 4,
  /**
   * A lease renewal. It carries a reading of the machine's clock, and the response adds the number of bytes that the
   * machine may acknowledge locally.
   */
  TRUST: 5,
  /** Reports files that the machine has opened without a request, as `OpenFileCount`[]. */
  OPENED: 6,
  /** A machine confirms that it has released its leases on these files. */
  RECALLED: 7,
  /** A batch of frames, in either direction, each preceded by its length (u32). */
  MANY: 8,
  /** The file server's `FileServerWelcome`. */
  WELCOME: 11,
  ANSWER: 12,
  /** The volume is not, or no longer, served by this node. The machine must look it up in the cluster. */
  ELSEWHERE: 13,
  /** A response that may be cached until the shared volume's file server recalls it. */
  KNOWN: 14,
  /** Another machine wants to change these files, and waits for RECALLED. */
  RECALL: 15,
  /** The names of the machines that use the volume, other than the file server's own, as string[]. */
  OTHERS: 16,
  /**
   * The shared volume's file server is remounting the file system. Machines should wait instead of looking for another
   * file server.
   */
  WAIT: 17,
} as const;

/** A machine trusts its cache for this long after it last requested a renewal. */
export const SHARED_VOLUME_CACHE_LEASE_MS = 5000;

export const decodeInodeNumbers = (bytes: Buffer): bigint[] =>
  Array.from({ length: bytes.length >> 3 }, (_, index) => bytes.readBigUInt64LE(index * 8));

export function encodeInodeNumbers(nodes: readonly bigint[]): Buffer {
  const bytes = Buffer.allocUnsafe(nodes.length * 8);
  nodes.forEach((node, index) => bytes.writeBigUInt64LE(node, index * 8));
  return bytes;
}

/** Yields the entries of a READDIRPLUS response, without `.` and `..`. `at` is the offset of each entry. */
export function* readdirPlusEntries(answer: Buffer): Generator<{ name: string; node: bigint; at: number }> {
  for (let at = 0; at + FUSE_ENTRY_BYTES + 24 <= answer.length;) {
    const length = answer.readUInt32LE(at + FUSE_ENTRY_BYTES + 16);
    const node = answer.readBigUInt64LE(at);
    if (node !== 0n)
      yield {
        name: answer.toString('latin1', at + FUSE_ENTRY_BYTES + 24, at + FUSE_ENTRY_BYTES + 24 + length),
        node,
        at,
      };
    at += FUSE_ENTRY_BYTES + ((24 + length + 7) & ~7);
  }
}

export const isEarlyAckedWrite = ({ operation, body }: FuseRequest): boolean =>
  operation === FUSE_OP.WRITE && body.readUInt32LE(EARLY_ACK_FLAG_OFFSET) === 1;

/** Reads a null-terminated name from a request body. */
export const readFuseName = (body: Buffer, from = 0): string => body.toString('latin1', from, body.indexOf(0, from));

export function splitFrameBatch(content: Buffer): Buffer[] {
  const frames: Buffer[] = [];
  for (let at = 0; at < content.length; at += 4 + frames.at(-1)!.length)
    frames.push(content.subarray(at + 4, at + 4 + content.readUInt32LE(at)));
  return frames;
}

/** Combines several frames into one. */
export function batchSharedVolumeFrames(frames: readonly Buffer[]): Buffer {
  if (frames.length === 1) return frames[0]!;
  const lengths = Buffer.allocUnsafe(frames.length * 4);
  frames.forEach((one, index) => lengths.writeUInt32LE(one.length, index * 4));
  const parts = frames.flatMap((one, index) => [lengths.subarray(index * 4, index * 4 + 4), one]);
  return Buffer.concat([Buffer.of(SHARED_VOLUME_FRAME.MANY), ...parts]);
}

/** A file that programs have open on a machine. */
export interface OpenFileCount {
  node: string;
  count: number;
}

/** A held lock in JSON form. Numbers that may exceed 2^53 are strings, and a missing end means the end of the file. */
export interface HeldFileLock {
  owner: string;
  node: string;
  kind: 'flock' | 'fcntl';
  isExclusive: boolean;
  start: number;
  end?: number;
  pid: number;
}

/**
 * A machine's state for a volume, sent first on each link.
 *
 * It replaces the open files and locks that the file server has recorded for the session, except for what the still
 * pending requests have done. Requests and responses may have been lost with the last link, and the machine may have
 * abandoned some. If the file server kept its own view, a lost frame could leave a lock that no program holds and that
 * nobody would ever release.
 */
export interface SharedMountHello {
  /** The id of this mount's session. A hello with a different id starts a new session, which inherits no open files. */
  session: string;
  /** Counts the mount's hellos, several of which may be on their way. Releases up to 0.9.0 omit it. */
  number?: number;
  open: OpenFileCount[];
  /**
   * The open files that no file server has been told about. This is for the machine's next process, not for the shared
   * volume's file server.
   */
  quiet?: OpenFileCount[];
  /** The files that are not in `open`, but whose RELEASE is still pending. */
  closing?: OpenFileCount[];
  /** The numbers of the unanswered requests. `open` and `locks` do not include what these have opened and locked. */
  pending?: string[];
  locks: HeldFileLock[];
  /** The files whose locks another machine has taken. This is for the machine's next process. */
  lost?: string[];
  /**
   * The open file through which each owner has taken fcntl locks. This is for the machine's next process, not for the
   * shared volume's file server.
   */
  lockers?: { node: string; owner: string; handle: string }[];
  /** True if the machine responds to recalls, and so can be granted leases. */
  remembers?: boolean;
  /** The machines from the last OTHERS frame. */
  others?: readonly string[];
}

export interface FileServerWelcome {
  /** A token that changes when the file system was remounted, which means that unsynced data may be lost. */
  mounted: string;
  /** Files whose locks another machine has taken. */
  lost: string[];
  /** True if changes of names and attributes are durable when they are answered. Earlier releases omit it. */
  commits?: boolean;
  /** The number of the hello that this answers, if that had one. */
  hello?: number | undefined;
}

export function encodeSharedVolumeFrame(kind: number, content?: Uint8Array | object): Buffer {
  const bytes =
    content === undefined
      ? Buffer.alloc(0)
      : content instanceof Uint8Array
        ? content
        : Buffer.from(JSON.stringify(content));
  return Buffer.concat([Buffer.of(kind), bytes]);
}
