/**
 * The durable record of the requests that must not run twice, in a hidden folder of the shared volume. With it, the next
 * file server answers a request whose response was lost with the last one, as with the persistent reply cache of NFSv4.1
 * (RFC 8881 §2.10.6.5).
 *
 * A mount gives each such request a slot, and reuses the slot only after the response. The folder has an empty file for
 * each machine, with an extended attribute that holds the last request of each slot.
 *
 * The log needs no sync of its own. ext4 journals extended attributes and names in the order of the calls, so a crash
 * leaves a prefix of these steps:
 *
 *   1. The folder's attribute gets the *intent*: the request, and what the name in question refers to now.
 *   2. The request is executed.
 *   3. If the name now refers to something else, the request gets its entry. The intent is cleared.
 *
 * Requests run one at a time, so the next file server finds at most one intent, and begins with its step 3.
 *
 * File content is not journaled. So the entry of an append is written first, and says where the data goes. It counts only
 * if the file is long enough when the next file server starts, and has the data there when the request is repeated.
 *
 * Another attribute of the folder says whether any machine has a session, so that the next file server waits for its locks.
 */
import { fnvText } from '#src/base/fnv1a.ts';
import { ErrnoError, type SharedVolumeFileSystem } from '#src/base/ports/home-file-system.ts';
import type { FileAttributes } from './file-attributes.ts';
import type { SharedVolumeInodeTable } from './inodes.ts';
import { procFdPathOf, S_IFREG } from './libc-values.ts';
import { nameChangedBy } from './operations.ts';
import { FUSE_OP, FUSE_ROOT_ID, type FuseRequest, SHARED_VOLUME_ERRNO } from './protocol.ts';

/** The name of the folder in the volume's root. Programs do not see it. */
export const REQUEST_LOG_FOLDER = '.kontiki-request-log';
const FOLDER = Buffer.from(`${REQUEST_LOG_FOLDER}\0`);
const FOLDER_MODE = 0o700;
/** The attribute of the folder, and that of a machine's file. Another layout needs another name. */
const INTENT = Buffer.from('user.intent\0');
const ENTRIES = Buffer.from('user.entries\0');
/** An attribute of the folder, with the single byte 1 or 0. */
const HAS_SESSIONS = Buffer.from('user.sessions\0');
/** An intent always has this size, so that it is replaced in place and needs no new block. */
const INTENT_BYTES = 320;
const ENTRY_BYTES = 36;
/** ext4 keeps a file's extended attributes in one block. */
const ATTRIBUTE_BYTES_MAX = 4000;
const SLOTS_MAX = Math.floor(ATTRIBUTE_BYTES_MAX / ENTRY_BYTES);
const NAME_BYTES_MAX = 256;
const XATTR_OPCODES: ReadonlySet<number> = new Set([FUSE_OP.SETXATTR, FUSE_OP.REMOVEXATTR]);
const CREATING_OPCODES: ReadonlySet<number> = new Set([FUSE_OP.CREATE, FUSE_OP.MKDIR, FUSE_OP.MKNOD, FUSE_OP.SYMLINK]);
const NOTHING = Buffer.alloc(1);

/** The mount that has sent a request. */
export interface RequestSender {
  readonly client: string;
  /** The id of the mount's session. */
  readonly id: string;
}

/** An executed request. It is stored as these fields in this order, little-endian, with 64 bits for a bigint and else 32. */
export interface LoggedRequest {
  unique: bigint;
  /** The file that the request has named, or has appended to. */
  node: bigint;
  /** The place of an append. `length` is 0 for other requests. */
  offset: bigint;
  length: number;
  mode: number;
  /** A hash of the session's id, because each mount numbers its requests from the start. */
  session: number;
}

/** A request that may have been executed. It is stored like an entry, followed by the name. */
interface Intent {
  /** The file with the sender's entries. */
  table: bigint;
  unique: bigint;
  /** The folder that has the name, or the file that has the extended attribute. */
  holder: bigint;
  /** The result of `#probe` before the request. */
  before: bigint;
  session: number;
  slot: number;
  operation: number;
  uid: number;
  gid: number;
  name: Buffer;
}

/** The entries of one machine, in the order of their slots. */
interface Table {
  file: bigint;
  entries: Buffer;
}

export class RequestLog {
  readonly #libc: SharedVolumeFileSystem;
  readonly #inodes: SharedVolumeInodeTable;
  readonly #attributes: FileAttributes;
  /** The folder's number, once the log is open. */
  #folder: bigint | undefined;
  readonly #tables = new Map<string, Table>();
  #runningCommit: Promise<void> = Promise.resolve();
  #nextCommit: Promise<void> | undefined;
  #hasSessions = false;

  constructor(libc: SharedVolumeFileSystem, inodes: SharedVolumeInodeTable, attributes: FileAttributes) {
    this.#libc = libc;
    this.#inodes = inodes;
    this.#attributes = attributes;
    try {
      this.#open();
    } catch (error) {
      // The volume can still be read. The first request that needs the log tries again, and gets the error.
      if (!(error instanceof ErrnoError)) throw error;
    }
  }

  /** Returns the entry of a request that was executed before. */
  find(sender: RequestSender, { slot, unique, operation }: FuseRequest): LoggedRequest | undefined {
    // If the log did not open at the start, its recovery may still set an owner, which must not undo a later chown.
    if (slot !== 0 || operation === FUSE_OP.SETATTR) unless(SHARED_VOLUME_ERRNO.ENOSPC, () => this.#open());
    if (slot === 0) return undefined;
    const entries = this.#tables.get(sender.client)?.entries;
    const entry = entries && decodeEntry(entries, slot);
    return entry?.unique === unique && entry.session === sessionHashOf(sender) ? entry : undefined;
  }

  /** Runs `execute` for a request that changes a name or an extended attribute, and logs the request. */
  change<T>(sender: RequestSender, request: FuseRequest, execute: () => T): T {
    const { slot, unique, operation, uid, gid } = request;
    const { holder, name } = nameChangedBy(request);
    const table = name.length > NAME_BYTES_MAX ? undefined : this.#tableFor(sender, slot);
    if (table === undefined) return execute();
    const before = this.#probe({ operation, holder, name });
    const session = sessionHashOf(sender);
    const intent = { table: table.file, unique, holder, before, session, slot, operation, uid, gid, name };
    this.#write(this.#folder!, INTENT, encodeIntent(intent));
    try {
      return execute();
    } finally {
      this.#settle(table, intent);
    }
  }

  /** Logs an append of `length` bytes at `offset`, and runs `execute` for it. */
  append<T>(sender: RequestSender, request: FuseRequest, at: { offset: bigint; length: number }, execute: () => T): T {
    const { slot, unique, node } = request;
    const table = this.#tableFor(sender, slot);
    if (table === undefined) return execute();
    this.#put(table, slot, { unique, node, ...at, mode: 0, session: sessionHashOf(sender) });
    try {
      return execute();
    } catch (error) {
      this.#put(table, slot, undefined);
      throw error;
    }
  }

  /** Makes all earlier changes of names and attributes durable. Callers that arrive during a commit share the next. */
  commit(): Promise<void> {
    const begin = (): Promise<void> => {
      this.#nextCommit = undefined;
      return (this.#runningCommit = this.#commitJournal());
    };
    return (this.#nextCommit ??= this.#runningCommit.then(begin, begin));
  }

  async #commitJournal(): Promise<void> {
    if (this.#folder === undefined) return await this.#libc.syncAll();
    // fsync commits the journal only up to the last change of its own file.
    this.#libc.fchmodat(-1, procFdPathOf(this.#inodes.folder(this.#folder)), FOLDER_MODE, 0);
    await this.#inodes.sync(this.#folder, false);
  }

  /** Whether the volume says that machines have sessions. At the start, these are the last file server's. */
  get hasSessions(): boolean {
    return this.#hasSessions;
  }

  /** Returns why it has failed. The caller tries again each second. */
  noteSessions(hasSessions: boolean): string | undefined {
    if (hasSessions === this.#hasSessions) return undefined;
    if (this.#folder === undefined) return `${REQUEST_LOG_FOLDER} could not be opened`;
    try {
      this.#write(this.#folder, HAS_SESSIONS, Buffer.of(Number(hasSessions)));
    } catch (error) {
      if (error instanceof ErrnoError) return `a write to ${REQUEST_LOG_FOLDER} has failed: ${error.message}`;
      throw error;
    }
    this.#hasSessions = hasSessions;
    // After a failure, the next commit includes the attribute.
    if (hasSessions) this.commit().catch(() => undefined);
    return undefined;
  }

  /** Deletes the entries of a machine that has unmounted the volume. */
  forget(client: string): void {
    if (!this.#tables.has(client)) return;
    try {
      this.#libc.unlinkat(this.#inodes.folder(this.#folder!), Buffer.from(`${client}\0`), 0);
      this.#tables.delete(client);
    } catch (error) {
      // The file stays, and serves the machine's next mount.
      if (!(error instanceof ErrnoError)) throw error;
    }
  }

  // ── recovery ────────────────────────────────────────────────────────────────────────────────

  #open(): void {
    if (this.#folder !== undefined) return;
    unless(SHARED_VOLUME_ERRNO.EEXIST, () => this.#libc.mkdirat(this.#libc.root, FOLDER, FOLDER_MODE));
    const folder = this.#inodes.nodeAt(this.#libc.root, FOLDER);
    this.#hasSessions = this.#read(folder, HAS_SESSIONS)[0] === 1;
    for (const client of this.#list(folder)) {
      const file = this.#inodes.nodeAt(this.#inodes.folder(folder), Buffer.from(`${client}\0`));
      const table = { file, entries: this.#read(file, ENTRIES) };
      this.#dropLostAppends(table);
      this.#tables.set(client, table);
    }
    const intent = decodeIntent(this.#read(folder, INTENT));
    const table = this.#tables.values().find(({ file }) => file === intent?.table);
    if (intent !== undefined && table !== undefined) {
      const { operation, holder, name, before, uid, gid } = intent;
      // A new file belongs to root until a second call gives it to its creator.
      if (CREATING_OPCODES.has(operation) && this.#probe(intent) !== before)
        this.#attributes.setOwner(uid, gid, this.#inodes.folder(holder), name);
      this.#settle(table, intent, folder);
    }
    this.#folder = folder;
  }

  #list(folder: bigint): string[] {
    const descriptor = this.#inodes.folder(folder);
    const buffer = Buffer.alloc(4096);
    const names: string[] = [];
    this.#libc.lseek(descriptor, 0n, 0);
    for (let filled; (filled = this.#libc.getdents64(descriptor, buffer, BigInt(buffer.length))) > 0;)
      for (let at = 0; at < filled; at += buffer.readUInt16LE(at + 16))
        names.push(buffer.toString('utf8', at + 19, buffer.indexOf(0, at + 19)));
    return names.filter((name) => name !== '.' && name !== '..');
  }

  /** Drops the appends that did not survive, before another machine appends the same bytes in their place. */
  #dropLostAppends(table: Table): void {
    for (let slot = 1; slot * ENTRY_BYTES <= table.entries.length; slot += 1) {
      const { node, offset, length } = decodeEntry(table.entries, slot)!;
      if (length === 0) continue;
      const size = unless(SHARED_VOLUME_ERRNO.ESTALE, () =>
        this.#inodes.withNode(node, (at) => this.#attributes.sizeOf(at)),
      );
      if ((size ?? 0n) < offset + BigInt(length)) this.#put(table, slot, undefined);
    }
  }

  // ── entries ─────────────────────────────────────────────────────────────────────────────────

  /**
   * Returns undefined if a request cannot be logged: the mount of an earlier release uses no slots, and a full volume must
   * still let programs delete files.
   */
  #tableFor({ client }: RequestSender, slot: number): Table | undefined {
    if (slot === 0 || slot > SLOTS_MAX || this.#folder === undefined) return undefined;
    const known = this.#tables.get(client);
    if (known !== undefined) return known;
    const name = Buffer.from(`${client}\0`);
    const folder = this.#inodes.folder(this.#folder);
    return unless(SHARED_VOLUME_ERRNO.ENOSPC, () => {
      this.#libc.mknodat(folder, name, S_IFREG | 0o600, 0n);
      const table = { file: this.#inodes.nodeAt(folder, name), entries: Buffer.alloc(0) };
      this.#tables.set(client, table);
      return table;
    });
  }

  /** Returns the file that a name refers to, 1 for an extended attribute that exists, and otherwise 0. */
  #probe({ operation, holder, name }: Pick<Intent, 'operation' | 'holder' | 'name'>): bigint {
    const { ENODATA, ENOENT, ESTALE } = SHARED_VOLUME_ERRNO;
    const probeAttribute = (): bigint => {
      this.#inodes.withNode(holder, (at) => this.#libc.getxattr(procFdPathOf(at), name, NOTHING, 0n));
      return 1n;
    };
    const probeName = (): bigint => this.#inodes.nodeAt(this.#inodes.folder(holder), name);
    const probe = (): bigint | undefined =>
      XATTR_OPCODES.has(operation) ? unless(ENODATA, probeAttribute) : unless(ENOENT, probeName);
    return unless(ESTALE, probe) ?? 0n;
  }

  #settle(table: Table, intent: Intent, folder = this.#folder!): void {
    const { unique, session, slot, operation, before } = intent;
    const node = this.#probe(intent);
    if (node !== before) {
      const isFile = node !== 0n && !XATTR_OPCODES.has(operation);
      const mode = isFile ? this.#inodes.withNode(node, (at) => this.#attributes.modeOf(at)) : 0;
      this.#put(table, slot, { unique, node, offset: 0n, length: 0, mode, session });
    }
    this.#write(folder, INTENT, Buffer.alloc(INTENT_BYTES));
  }

  #put(table: Table, slot: number, entry: LoggedRequest | undefined): void {
    const end = slot * ENTRY_BYTES;
    if (table.entries.length < end) table.entries = Buffer.concat([table.entries], end);
    const bytes = table.entries.subarray(end - ENTRY_BYTES, end).fill(0);
    if (entry !== undefined)
      encodeFields(bytes, [entry.unique, entry.node, entry.offset, entry.length, entry.mode, entry.session]);
    this.#write(table.file, ENTRIES, table.entries);
  }

  #read(node: bigint, name: Buffer): Buffer {
    const value = Buffer.alloc(ATTRIBUTE_BYTES_MAX);
    const length = unless(SHARED_VOLUME_ERRNO.ENODATA, () =>
      this.#inodes.withNode(node, (at) => this.#libc.getxattr(procFdPathOf(at), name, value, BigInt(value.length))),
    );
    return value.subarray(0, length ?? 0);
  }

  #write(node: bigint, name: Buffer, value: Buffer): void {
    unless(SHARED_VOLUME_ERRNO.ENOSPC, () =>
      this.#inodes.withNode(node, (at) => this.#libc.setxattr(procFdPathOf(at), name, value, BigInt(value.length), 0)),
    );
  }
}

/** Whether a null-terminated name in this folder is the log's folder. */
export const isRequestLogFolder = (folder: bigint, name: Buffer): boolean =>
  folder === FUSE_ROOT_ID && name.equals(FOLDER);

const sessionHashOf = ({ id }: RequestSender): number => fnvText(id) >>> 0;

/** Returns the result of `call`, or undefined if it fails with this errno. */
function unless<T>(errno: number, call: () => T): T | undefined {
  try {
    return call();
  } catch (error) {
    if (error instanceof ErrnoError && error.errno === errno) return undefined;
    throw error;
  }
}

/** Writes the fields one after the other, and returns their length. */
function encodeFields(bytes: Buffer, fields: readonly (bigint | number)[]): number {
  let at = 0;
  for (const field of fields)
    at = typeof field === 'bigint' ? bytes.writeBigUInt64LE(field, at) : bytes.writeUInt32LE(field, at);
  return at;
}

function decodeEntry(entries: Buffer, slot: number): LoggedRequest | undefined {
  if (entries.length < slot * ENTRY_BYTES) return undefined;
  const bytes = entries.subarray((slot - 1) * ENTRY_BYTES);
  return {
    unique: bytes.readBigUInt64LE(0),
    node: bytes.readBigUInt64LE(8),
    offset: bytes.readBigUInt64LE(16),
    length: bytes.readUInt32LE(24),
    mode: bytes.readUInt32LE(28),
    session: bytes.readUInt32LE(32),
  };
}

function encodeIntent({ table, unique, holder, before, session, slot, operation, uid, gid, name }: Intent): Buffer {
  const bytes = Buffer.alloc(INTENT_BYTES);
  name.copy(bytes, encodeFields(bytes, [table, unique, holder, before, session, slot, operation, uid, gid]));
  return bytes;
}

function decodeIntent(bytes: Buffer): Intent | undefined {
  if (bytes.length !== INTENT_BYTES) return undefined;
  return {
    table: bytes.readBigUInt64LE(0),
    unique: bytes.readBigUInt64LE(8),
    holder: bytes.readBigUInt64LE(16),
    before: bytes.readBigUInt64LE(24),
    session: bytes.readUInt32LE(32),
    slot: bytes.readUInt32LE(36),
    operation: bytes.readUInt32LE(40),
    uid: bytes.readUInt32LE(44),
    gid: bytes.readUInt32LE(48),
    name: bytes.subarray(52, bytes.indexOf(0, 52) + 1),
  };
}
