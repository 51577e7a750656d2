/**
 * The FUSE requests (linux/fuse.h, 7.31), and the protocol that carries them to a volume's home. Requests and responses keep
 * the kernel's format. Files are identified by their numbers in the volume's file system, so that they mean the same at the
 * next home.
 */

import { END, type Lock } from './locks.ts';

export const OP = {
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
  /** Not a kernel operation: a machine prefetches small files. The body has their numbers. */
  BRING: 4096,
} as const;

export const ERRNO = {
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

/** Requests that change names or attributes, and so are not idempotent. */
export const CHANGES_NAMES: ReadonlySet<number> = new Set([
  OP.SYMLINK,
  OP.MKNOD,
  OP.MKDIR,
  OP.UNLINK,
  OP.RMDIR,
  OP.RENAME,
  OP.RENAME2,
  OP.LINK,
  OP.CREATE,
]);

export const IN_HEAD = 40;
export const OUT_HEAD = 16;
export const ATTRIBUTES = 88;
export const ENTRY = 40 + ATTRIBUTES;
export const ROOT = 1n;
/** A flag after the open file in the home's response: this machine may acknowledge writes before the home does (leases.ts). */
export const ALONE_AT = 12;
/** A flag in place of the handle in the home's response to CREATE: no other machine had made the file first. */
export const IS_NEW_AT = 0;
/** A flag in the padding of WRITE: the program already has its response, and may have closed the file. */
export const EARLY_AT = 36;
/** Flags of open(2), the same on x64 and arm64. */
export const O = { ACCMODE: 3, EXCL: 0o200, TRUNC: 0o1000, APPEND: 0o2000, DSYNC: 0o10000 } as const;

export interface Request {
  operation: number;
  /** As the kernel numbers its requests. */
  unique: bigint;
  node: bigint;
  uid: number;
  gid: number;
  body: Buffer;
}

export const requestIn = (bytes: Buffer): Request => ({
  operation: bytes.readUInt32LE(4),
  unique: bytes.readBigUInt64LE(8),
  node: bytes.readBigUInt64LE(16),
  uid: bytes.readUInt32LE(24),
  gid: bytes.readUInt32LE(28),
  body: bytes.subarray(IN_HEAD),
});

export function answerTo(unique: bigint, errno: number, body?: Uint8Array): Buffer {
  const answer = Buffer.allocUnsafe(OUT_HEAD + (body?.length ?? 0));
  answer.writeUInt32LE(answer.length, 0);
  answer.writeInt32LE(-errno, 4);
  answer.writeBigUInt64LE(unique, 8);
  if (body !== undefined) answer.set(body, OUT_HEAD);
  return answer;
}

/** Size and change times from the attributes. While they are unchanged, so is the content. */
export const versionIn = (attributes: Buffer): string =>
  attributes.toString('latin1', 8, 16) + attributes.toString('latin1', 32, 60);
/** The body of OPEN as the kernel writes it. The version of what the kernel still has of the file may follow. */
export const OPEN_BYTES = 8;

/** The greatest offset of Linux. */
export const OFFSET_MAX = 2n ** 63n - 1n;
export const LOCK = { SHARED: 0, EXCLUSIVE: 1, NONE: 2 } as const;
const IS_FLOCK = 1;

/** The lock that GETLK, SETLK or SETLKW are about. */
export function lockIn(client: string, file: bigint, body: Buffer): Lock {
  const end = body.readBigUInt64LE(24);
  return {
    client,
    owner: String(body.readBigUInt64LE(8)),
    file,
    kind: (body.readUInt32LE(40) & IS_FLOCK) === 0 ? 'fcntl' : 'flock',
    isExclusive: body.readUInt32LE(32) === LOCK.EXCLUSIVE,
    start: Number(body.readBigUInt64LE(16)),
    end: end >= OFFSET_MAX ? END : Number(end),
    pid: body.readInt32LE(36),
  };
}
/** The body of a SETLK that releases all of this owner's locks of one kind on a file. */
export function unlockOf({ owner, kind }: Pick<Lock, 'owner' | 'kind'>): Buffer {
  const body = Buffer.alloc(48);
  body.writeBigUInt64LE(BigInt(owner), 8);
  body.writeBigUInt64LE(OFFSET_MAX, 24);
  body.writeUInt32LE(LOCK.NONE, 32);
  body.writeUInt32LE(kind === 'flock' ? IS_FLOCK : 0, 40);
  return body;
}

export const isUnlock = (body: Buffer): boolean => body.readUInt32LE(32) === LOCK.NONE;

/** A frame between a machine and the home: its kind (u8), then a request, an answer, or JSON. */
export const FRAME = {
  /** From a machine: Hello. It comes first on every link, and before anything else when the home has changed. */
  HELLO: 1,
  REQUEST: 2,
  /** The machine has unmounted the volume. */
  BYE: 3,
  /** A heartbeat that the home should answer. */
  BEAT: 4,
  /**
   * Lease renewal: a reading of the machine's clock, and in the response the bytes that it may write before they are
   * acknowledged.
   */
  TRUST: 5,
  /** The machine has had these files open without a request: OpenFile[]. */
  OPENED: 6,
  /** The machine has given up its leases on these files. */
  RECALLED: 7,
  /** Both ways: several frames, the length (u32) before each. */
  MANY: 8,
  /** From the home: Welcome. */
  WELCOME: 11,
  ANSWER: 12,
  /** The volume is not, or no longer, served there: ask the cluster. */
  ELSEWHERE: 13,
  /** An answer that stays true until the home recalls it. */
  KNOWN: 14,
  /** Another machine wants to change these files, and waits for RECALLED. */
  RECALL: 15,
  /** The names of the machines that use the volume beside that of the home: string[]. */
  OTHERS: 16,
  /** The home is remounting the file system; machines should wait instead of looking for another home. */
  WAIT: 17,
} as const;

/** A machine trusts its cache for this long after it last requested a renewal. */
export const TRUST_MS = 5000;

export const nodesIn = (bytes: Buffer): bigint[] =>
  Array.from({ length: bytes.length >> 3 }, (_, index) => bytes.readBigUInt64LE(index * 8));

export function bytesOf(nodes: readonly bigint[]): Buffer {
  const bytes = Buffer.allocUnsafe(nodes.length * 8);
  nodes.forEach((node, index) => bytes.writeBigUInt64LE(node, index * 8));
  return bytes;
}

/** The names in an answer to READDIRPLUS, without `.` and `..`. `at`: of their entries. */
export function* entriesIn(answer: Buffer): Generator<{ name: string; node: bigint; at: number }> {
  for (let at = 0; at + ENTRY + 24 <= answer.length;) {
    const length = answer.readUInt32LE(at + ENTRY + 16);
    const node = answer.readBigUInt64LE(at);
    if (node !== 0n) yield { name: answer.toString('latin1', at + ENTRY + 24, at + ENTRY + 24 + length), node, at };
    at += ENTRY + ((24 + length + 7) & ~7);
  }
}

export const isEarly = ({ operation, body }: Request): boolean =>
  operation === OP.WRITE && body.readUInt32LE(EARLY_AT) === 1;

/** The text of a name, up to its end. */
export const nameIn = (body: Buffer, from = 0): string => body.toString('latin1', from, body.indexOf(0, from));

export function framesIn(content: Buffer): Buffer[] {
  const frames: Buffer[] = [];
  for (let at = 0; at < content.length; at += 4 + frames.at(-1)!.length)
    frames.push(content.subarray(at + 4, at + 4 + content.readUInt32LE(at)));
  return frames;
}

/** One frame for all of them. */
export function together(frames: readonly Buffer[]): Buffer {
  if (frames.length === 1) return frames[0]!;
  const lengths = Buffer.allocUnsafe(frames.length * 4);
  frames.forEach((one, index) => lengths.writeUInt32LE(one.length, index * 4));
  const parts = frames.flatMap((one, index) => [lengths.subarray(index * 4, index * 4 + 4), one]);
  return Buffer.concat([Buffer.of(FRAME.MANY), ...parts]);
}

/** A file that programs have open on a machine. */
export interface OpenFile {
  node: string;
  count: number;
}

/** A lock as JSON: numbers past 2^53 are strings, and a missing end is that of the file. */
export interface HeldLock {
  owner: string;
  node: string;
  kind: 'flock' | 'fcntl';
  isExclusive: boolean;
  start: number;
  end?: number;
  pid: number;
}

/**
 * A machine's state for a volume, sent first on each link. It replaces what the home has recorded, since requests and responses
 * may have been lost with the last link, and the machine may have given some up.
 */
export interface Hello {
  /** Identifies this mount; another session is unrelated to what was open before. */
  session: string;
  open: OpenFile[];
  /** For the next process of this machine, not for the home: those that no home has been told about. */
  quiet?: OpenFile[];
  /** They are not among `open`, but a RELEASE for each is pending. */
  closing?: OpenFile[];
  /** The numbers of the requests without a response. `open` and `locks` lack what these have opened and locked. */
  pending?: string[];
  locks: HeldLock[];
  /** For the next process of this machine: the files whose locks another machine has taken. */
  lost?: string[];
  /** For the next process of this machine, not for the home: through which open file each owner has taken locks of fcntl. */
  lockers?: { node: string; owner: string; handle: string }[];
  /** It answers recalls, and so gets leases. */
  remembers?: boolean;
  /** What it last heard by OTHERS. */
  others?: readonly string[];
}

export interface Welcome {
  /** Changes when the file system was remounted: what was not synced may be gone. */
  mounted: string;
  /** Files whose locks another machine has taken. */
  lost: string[];
}

export function frame(kind: number, content?: Uint8Array | object): Buffer {
  const bytes =
    content === undefined
      ? Buffer.alloc(0)
      : content instanceof Uint8Array
        ? content
        : Buffer.from(JSON.stringify(content));
  return Buffer.concat([Buffer.of(kind), bytes]);
}
