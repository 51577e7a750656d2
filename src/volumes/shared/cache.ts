/**
 * A machine's cache of a shared volume: names, attributes, and the content of small files. Entries are valid until the
 * volume's file server recalls them (leases.ts). The mount consults the cache before it sends a request. Pure.
 */
import { assert } from '#src/base/errors.ts';
import { SHARED_VOLUME_LIMITS, type SharedVolumeLimits } from './limits.ts';
import { FUSE_ATTR_BYTES, FUSE_ENTRY_BYTES, readdirPlusEntries } from './protocol.ts';

const NAME_BYTES_MAX = 255;
const BLOCK_PLACES = 1024;
/** The maximum and minimum number of files that are prefetched at once. */
const PREFETCH_MAX = 64;
const PREFETCH_MIN = 4;
/** How many names are examined for one prefetch. */
const STEPS_MAX = 1000;
/** After this many prefetch misses in a row, the program is assumed to read in a different order. */
const MISSES_MAX = 8;
/**
 * The folder size from which the read order matters. In a smaller folder, all files are soon prefetched regardless of
 * the order.
 */
const ORDERED_MIN = 256;
const S_IFMT = 0o170000;
const S_IFREG = 0o100000;
/** The placeholder for a name that exists but whose file number is unknown. */
const UNKNOWN = -1n;
const NOTHING = Buffer.alloc(0);

interface File {
  /** The slot of the file's attributes in the attribute buffer. */
  place: number;
  /** False if a local request has changed the attributes. */
  isCurrent: boolean;
  folder: bigint | undefined;
}

interface Folder {
  /** The file number for each name, or 0 if the name does not exist, in listing order. */
  names: Map<string, bigint>;
  /** True if the listing is complete, so that other names do not exist. */
  isWhole: boolean;
  /**
   * The number of files that were opened for reading. `unread` counts those that were prefetched but not opened yet.
   */
  reads: number;
  unread: number;
  isAsked: boolean;
  /** Consecutive opens of files that were not prefetched. */
  misses: number;
  /** The index in ORDERS of the order in which the program seems to read, or an index past the end if none fits. */
  order: number;
  /** An iterator over the folder's files that come after the already prefetched files. */
  rest: Iterator<bigint> | undefined;
}

/**
 * Evicts the oldest entries when there are more than `max`. It evicts many at once: a Map skips all deleted entries to find
 * its first one, so evicting one at a time would get slower and slower.
 */
export function evictOldestEntries<K>(
  map: ReadonlyMap<K, unknown> & { delete(key: K): unknown },
  max: number,
  drop = (key: K): void => void map.delete(key),
): void {
  if (map.size > max) for (const key of [...map.keys().take(Math.ceil(max / 16))]) drop(key);
  assert(map.size <= max, 'a map of at most % entries has %', max, map.size);
}

/**
 * Stores the attributes of all files in shared buffers. For 100,000 files this takes 80 MB, compared with 280 MB for
 * one Buffer each.
 */
class Attributes {
  readonly #blocks: Buffer[] = [];
  readonly #free: number[] = [];
  #places = 0;

  take(): number {
    const free = this.#free.pop();
    if (free !== undefined) return free;
    if (this.#places % BLOCK_PLACES === 0) this.#blocks.push(Buffer.allocUnsafeSlow(BLOCK_PLACES * FUSE_ATTR_BYTES));
    return this.#places++;
  }

  free(place: number): void {
    this.#free.push(place);
  }

  at(place: number): Buffer {
    const from = (place % BLOCK_PLACES) * FUSE_ATTR_BYTES;
    return this.#blocks[Math.floor(place / BLOCK_PLACES)]!.subarray(from, from + FUSE_ATTR_BYTES);
  }
}

/**
 * Copies data into a buffer of its own. A slice would retain the entire message from the link, or Node's shared pool of
 * 64 KiB.
 */
function copyOf(data: Buffer): Buffer {
  const copy = Buffer.allocUnsafeSlow(data.length);
  data.copy(copy);
  return copy;
}

/** Swaps the halves of a file number, which has the inode number in its lower half (files.ts). */
const halvesSwapped = (node: bigint): bigint => (BigInt.asUintN(32, node) << 32n) | (node >> 32n);

/**
 * The orders in which programs read a folder: listing order (tar, cp), by name (a shell's `*`), or creation order,
 * which inode numbers show. The sorts use no comparator functions, so that a large folder does not block this process.
 */
const ORDERS: ((names: ReadonlyMap<string, bigint>) => Iterable<bigint>)[] = [
  (names) => names.values(),
  (names) =>
    [...names.keys()]
      .toSorted()
      .values()
      .map((name) => names.get(name) ?? UNKNOWN),
  (names) =>
    BigUint64Array.from(
      names
        .values()
        .filter((node) => node > 0n)
        .map(halvesSwapped),
    )
      .sort()
      .values()
      .map(halvesSwapped),
];

/** Returns an iterator over the files that follow `node`. */
function after(node: bigint, nodes: Iterable<bigint>): Iterator<bigint> {
  const rest = nodes[Symbol.iterator]();
  for (let next = rest.next(); next.done !== true && next.value !== node;) next = rest.next();
  return rest;
}

const isFile = (attributes: Buffer): boolean => (attributes.readUInt32LE(60) & S_IFMT) === S_IFREG;

export class SharedVolumeCache {
  /** The cached files, in the order in which they were last updated. */
  readonly #files = new Map<bigint, File>();
  #attributes = new Attributes();
  readonly #folders = new Map<bigint, Folder>();
  #names = 0;
  readonly #contents = new Map<bigint, Buffer>();
  #contentBytes = 0;
  /** The number of in-flight requests that change each file. Responses about the file may be stale meanwhile. */
  readonly #changing = new Map<bigint, number>();

  readonly #limits: SharedVolumeLimits;

  constructor(limits: SharedVolumeLimits = SHARED_VOLUME_LIMITS) {
    this.#limits = limits;
  }

  /** Returns a file's cached attributes. The result must be read before the cache is changed. */
  attributes(node: bigint): Buffer | undefined {
    const file = this.#files.get(node);
    return file?.isCurrent === true ? this.#attributes.at(file.place) : undefined;
  }

  isFile(node: bigint): boolean {
    const attributes = this.attributes(node);
    return attributes !== undefined && isFile(attributes);
  }

  /** Returns the number of the file with this name, or 0n if it is known not to exist. */
  child(folder: bigint, name: string): bigint | undefined {
    const known = this.#folders.get(folder);
    // A name that is too long is not answered from the cache, because the shared volume's file server must return
    // ENAMETOOLONG.
    const isMissing = known?.isWhole === true && name.length <= NAME_BYTES_MAX;
    const node = known?.names.get(name) ?? (isMissing ? 0n : undefined);
    return node === UNKNOWN ? undefined : node;
  }

  /** Returns the entire cached content of a small file. */
  content(node: bigint): Buffer | undefined {
    const attributes = this.attributes(node);
    if (attributes === undefined) return undefined;
    return attributes.readBigUInt64LE(8) === 0n ? NOTHING : this.#contents.get(node);
  }

  // ── adding entries ──────────────────────────────────────────────────────────────────────────

  learn(node: bigint, attributes: Buffer, folder = this.#files.get(node)?.folder): void {
    if (this.#changing.has(node)) return;
    const place = this.#files.get(node)?.place ?? this.#attributes.take();
    attributes.copy(this.#attributes.at(place), 0, 0, FUSE_ATTR_BYTES);
    this.#files.delete(node);
    this.#files.set(node, { place, isCurrent: true, folder });
    evictOldestEntries(this.#files, this.#limits.cachedFiles, (oldest) => this.forgetFile(oldest));
  }

  learnContent(node: bigint, data: Buffer): void {
    if (this.#changing.has(node)) return;
    this.dropContent(node);
    this.#contents.set(node, copyOf(data));
    this.#contentBytes += data.length;
    while (this.#contentBytes > this.#limits.cachedBytes) this.dropContent(this.#contents.keys().next().value!);
    assert(this.#contentBytes <= this.#limits.cachedBytes, 'the cache has % bytes', this.#contentBytes);
  }

  /** Caches a name lookup. `node` is 0n if the name does not exist. */
  learnName(folder: bigint, name: string, node: bigint): void {
    const { names } = this.#folder(folder);
    if (!names.has(name)) this.#names += 1;
    names.set(name, node);
    while (this.#names > this.#limits.cachedNames) this.forgetFolder(this.#folders.keys().next().value!);
    assert(this.#names >= names.size || !this.#folders.has(folder), 'the cache counts only % names', this.#names);
  }

  /** Records that a folder was just created by this machine, and is empty. */
  learnEmptyFolder(folder: bigint): void {
    this.#folder(folder).isWhole = true;
  }

  /** Caches one chunk of a folder listing, with attributes. */
  learnListing(folder: bigint, answer: Buffer): void {
    for (const { name, node, at } of readdirPlusEntries(answer)) {
      this.learnName(folder, name, node);
      this.learn(node, answer.subarray(at + 40, at + FUSE_ENTRY_BYTES), folder);
    }
  }

  // ── invalidation ────────────────────────────────────────────────────────────────────────────

  /**
   * Records that a local request is changing this file. A folder's names stay cached, because the caller updates them.
   */
  begin(node: bigint): void {
    this.#changing.set(node, (this.#changing.get(node) ?? 0) + 1);
    const known = this.#files.get(node);
    if (known !== undefined) known.isCurrent = false;
    this.dropContent(node);
  }

  end(node: bigint): void {
    const count = (this.#changing.get(node) ?? 1) - 1;
    if (count === 0) this.#changing.delete(node);
    else this.#changing.set(node, count);
  }

  /** Drops everything cached about a file or folder, because other machines have changed it too. */
  forget(node: bigint): void {
    this.forgetFile(node);
    this.forgetFolder(node);
  }

  forgetFile(node: bigint): void {
    const known = this.#files.get(node);
    if (known !== undefined) this.#attributes.free(known.place);
    this.#files.delete(node);
    this.dropContent(node);
  }

  /** Drops a name that a local request has removed. */
  forgetName(folder: bigint, name: string): void {
    const known = this.#folders.get(folder);
    if (known?.names.delete(name) === true) this.#names -= 1;
  }

  /** Applies a rename by a local request. With `isExchange`, the other file gets the old name. */
  renamed([folder, name]: [bigint, string], [to, newName]: [bigint, string]): void {
    const node = this.child(folder, name) ?? UNKNOWN;
    this.forgetName(folder, name);
    if (this.#folders.has(to)) this.learnName(to, newName, node === 0n ? UNKNOWN : node);
  }

  dropContent(node: bigint): void {
    const data = this.#contents.get(node);
    if (data === undefined) return;
    this.#contents.delete(node);
    this.#contentBytes -= data.length;
  }

  /** Clears the cache, except for the tracking of requests in flight. */
  clear(): void {
    this.#files.clear();
    this.#attributes = new Attributes();
    this.#folders.clear();
    this.#contents.clear();
    [this.#names, this.#contentBytes] = [0, 0];
  }

  // ── prefetching ─────────────────────────────────────────────────────────────────────────────

  /**
   * Records that a program opened this file for reading, and returns files of the same folder to prefetch. The more
   * files were read in that folder, the more are returned. The caller calls `brought` when the prefetch has finished.
   */
  opened(
    node: bigint,
    hasIt: (node: bigint, attributes: Buffer) => boolean,
  ): { parent: bigint; found: bigint[] } | undefined {
    const parent = this.#files.get(node)?.folder;
    const folder = parent === undefined ? undefined : this.#folders.get(parent);
    if (parent === undefined || folder === undefined) return undefined;
    const known = this.attributes(node);
    const isHere = known !== undefined && hasIt(node, known);
    const isBrought = this.#contents.has(node);
    if (isHere && !isBrought) return undefined;
    folder.reads += 1;
    folder.misses = isBrought ? 0 : folder.misses + 1;
    if (folder.unread > 0 && isBrought) folder.unread -= 1;
    if (folder.misses > MISSES_MAX && folder.unread > 0 && folder.names.size > ORDERED_MIN) {
      folder.order += 1;
      [folder.rest, folder.misses, folder.unread] = [undefined, 0, 0];
    }
    const wanted = Math.min(PREFETCH_MAX, folder.reads * 2);
    const order = ORDERS[folder.order];
    if (wanted < PREFETCH_MIN || folder.isAsked || folder.unread > wanted / 4 || order === undefined) return undefined;
    const found: bigint[] = [];
    folder.rest ??= after(node, order(folder.names));
    for (let step = 0; step < STEPS_MAX && found.length < wanted; step += 1) {
      const { value, done } = folder.rest.next();
      if (done === true) {
        folder.rest = undefined;
        break;
      }
      if (value === node || value <= 0n || this.#contents.has(value)) continue;
      const attributes = this.attributes(value);
      if (attributes === undefined || (isFile(attributes) && !hasIt(value, attributes))) found.push(value);
    }
    if (found.length === 0) return undefined;
    folder.isAsked = true;
    return { parent, found };
  }

  /** Records that a prefetch has finished. `count` is the number of files that arrived. */
  brought(parent: bigint, count: number): void {
    const folder = this.#folders.get(parent);
    if (folder !== undefined) [folder.isAsked, folder.unread] = [false, count];
  }

  #folder(node: bigint): Folder {
    let folder = this.#folders.get(node);
    if (folder === undefined) {
      folder = {
        names: new Map(),
        isWhole: false,
        reads: 0,
        unread: 0,
        isAsked: false,
        misses: 0,
        order: 0,
        rest: undefined,
      };
      this.#folders.set(node, folder);
    }
    return folder;
  }

  forgetFolder(node: bigint): void {
    const folder = this.#folders.get(node);
    if (folder === undefined) return;
    this.#names -= folder.names.size;
    this.#folders.delete(node);
  }
}
