/**
 * A machine's cache of a shared volume, valid until the home recalls it (leases.ts): names, attributes, and the content of
 * small files. Pure; mount.ts consults it before it asks the home.
 */
import { assert } from '#src/base/fault.ts';
import { LIMITS, type Limits } from './limits.ts';
import { ATTRIBUTES, ENTRY, entriesIn } from './protocol.ts';

const NAME_BYTES_MAX = 255;
const BLOCK_PLACES = 1024;
/** The most and the fewest files that are prefetched at once. */
const PREFETCH_MAX = 64;
const PREFETCH_MIN = 4;
/** How many names are examined for one prefetch. */
const STEPS_MAX = 1000;
/** After this many prefetch misses in a row, the program is taken to read in another order. */
const MISSES_MAX = 8;
/** All files of a smaller folder are prefetched soon, whatever the order. */
const ORDERED_MIN = 256;
const S_IFMT = 0o170000;
const S_IFREG = 0o100000;
/** The name exists, and nothing more is known about it. */
const UNKNOWN = -1n;
const NOTHING = Buffer.alloc(0);

interface File {
  /** Of its attributes. */
  place: number;
  /** False if a local request has changed them. */
  isCurrent: boolean;
  folder: bigint | undefined;
}

interface Folder {
  /** The number of each file; 0: there is none. In the order of the listing. */
  names: Map<string, bigint>;
  /** The listing is complete: other names do not exist. */
  isWhole: boolean;
  /** Files that were opened for reading, and those that were prefetched and not opened yet. */
  reads: number;
  unread: number;
  isAsked: boolean;
  /** Consecutive opens of files that were not prefetched. */
  misses: number;
  /** The index in ORDERS of the order in which the program seems to read; past the end for none. */
  order: number;
  /** The names after those that were prefetched. */
  rest: Iterator<bigint> | undefined;
}

/**
 * Evicts the oldest entries when there are more than `max`. It evicts many at once: a Map skips all deleted entries to find
 * its first one, so evicting one at a time would get slower and slower.
 */
export function dropOldest<K>(
  map: ReadonlyMap<K, unknown> & { delete(key: K): unknown },
  max: number,
  drop = (key: K): void => void map.delete(key),
): void {
  if (map.size > max) for (const key of [...map.keys().take(Math.ceil(max / 16))]) drop(key);
  assert(map.size <= max, 'a map of at most % entries has %', max, map.size);
}

/**
 * The attributes of all files in one buffer: 100,000 files take 280 MB of this process with a Buffer each, and 80 MB this
 * way.
 */
class Attributes {
  readonly #blocks: Buffer[] = [];
  readonly #free: number[] = [];
  #places = 0;

  take(): number {
    const free = this.#free.pop();
    if (free !== undefined) return free;
    if (this.#places % BLOCK_PLACES === 0) this.#blocks.push(Buffer.allocUnsafeSlow(BLOCK_PLACES * ATTRIBUTES));
    return this.#places++;
  }

  free(place: number): void {
    this.#free.push(place);
  }

  at(place: number): Buffer {
    const from = (place % BLOCK_PLACES) * ATTRIBUTES;
    return this.#blocks[Math.floor(place / BLOCK_PLACES)]!.subarray(from, from + ATTRIBUTES);
  }
}

/** Copies into its own memory: a slice would retain the entire message from the link, or Node's shared pool of 64 KiB. */
function copyOf(data: Buffer): Buffer {
  const copy = Buffer.allocUnsafeSlow(data.length);
  data.copy(copy);
  return copy;
}

/** A handle has the inode in its lower half (files.ts). */
const halvesSwapped = (node: bigint): bigint => (BigInt.asUintN(32, node) << 32n) | (node >> 32n);

/**
 * Programs read a folder in listing order (tar, cp), by name (a shell's `*`), or in creation order, which inode numbers show.
 * Sorted without comparator functions, so that a large folder does not block this process.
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

/** Those behind `node`. */
function after(node: bigint, nodes: Iterable<bigint>): Iterator<bigint> {
  const rest = nodes[Symbol.iterator]();
  for (let next = rest.next(); next.done !== true && next.value !== node;) next = rest.next();
  return rest;
}

const isFile = (attributes: Buffer): boolean => (attributes.readUInt32LE(60) & S_IFMT) === S_IFREG;

export class Cache {
  /** In the order in which they were last learned. */
  readonly #files = new Map<bigint, File>();
  #attributes = new Attributes();
  readonly #folders = new Map<bigint, Folder>();
  #names = 0;
  readonly #contents = new Map<bigint, Buffer>();
  #contentBytes = 0;
  /** Requests in flight that change a file. Responses about it meanwhile may be stale. */
  readonly #changing = new Map<bigint, number>();

  readonly #limits: Limits;

  constructor(limits: Limits = LIMITS) {
    this.#limits = limits;
  }

  /** The result must be read before the cache is changed. */
  attributes(node: bigint): Buffer | undefined {
    const file = this.#files.get(node);
    return file?.isCurrent === true ? this.#attributes.at(file.place) : undefined;
  }

  isFile(node: bigint): boolean {
    const attributes = this.attributes(node);
    return attributes !== undefined && isFile(attributes);
  }

  /** The number of the file with this name; 0n: there is none. */
  child(folder: bigint, name: string): bigint | undefined {
    const known = this.#folders.get(folder);
    // For a longer name the home returns ENAMETOOLONG.
    const isMissing = known?.isWhole === true && name.length <= NAME_BYTES_MAX;
    const node = known?.names.get(name) ?? (isMissing ? 0n : undefined);
    return node === UNKNOWN ? undefined : node;
  }

  /** The entire content, if the file is small. */
  content(node: bigint): Buffer | undefined {
    const attributes = this.attributes(node);
    if (attributes === undefined) return undefined;
    return attributes.readBigUInt64LE(8) === 0n ? NOTHING : this.#contents.get(node);
  }

  // ── what is told ────────────────────────────────────────────────────────────────────────────

  learn(node: bigint, attributes: Buffer, folder = this.#files.get(node)?.folder): void {
    if (this.#changing.has(node)) return;
    const place = this.#files.get(node)?.place ?? this.#attributes.take();
    attributes.copy(this.#attributes.at(place), 0, 0, ATTRIBUTES);
    this.#files.delete(node);
    this.#files.set(node, { place, isCurrent: true, folder });
    dropOldest(this.#files, this.#limits.cachedFiles, (oldest) => this.forgetFile(oldest));
  }

  learnContent(node: bigint, data: Buffer): void {
    if (this.#changing.has(node)) return;
    this.dropContent(node);
    this.#contents.set(node, copyOf(data));
    this.#contentBytes += data.length;
    while (this.#contentBytes > this.#limits.cachedBytes) this.dropContent(this.#contents.keys().next().value!);
    assert(this.#contentBytes <= this.#limits.cachedBytes, 'the cache has % bytes', this.#contentBytes);
  }

  /** `node`: 0n if there is none. */
  learnName(folder: bigint, name: string, node: bigint): void {
    const { names } = this.#folder(folder);
    if (!names.has(name)) this.#names += 1;
    names.set(name, node);
    while (this.#names > this.#limits.cachedNames) this.forgetFolder(this.#folders.keys().next().value!);
    assert(this.#names >= names.size || !this.#folders.has(folder), 'the cache counts only % names', this.#names);
  }

  /** It was made here, and is empty. */
  learnEmptyFolder(folder: bigint): void {
    this.#folder(folder).isWhole = true;
  }

  /** A piece of a listing with attributes. */
  learnListing(folder: bigint, answer: Buffer): void {
    for (const { name, node, at } of entriesIn(answer)) {
      this.learnName(folder, name, node);
      this.learn(node, answer.subarray(at + 40, at + ENTRY), folder);
    }
  }

  // ── what is old ─────────────────────────────────────────────────────────────────────────────

  /** A local request is changing this file. A folder's names stay cached, since the caller updates them. */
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

  /** Others have changed it, too. */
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

  /** A local request has removed it. */
  forgetName(folder: bigint, name: string): void {
    const known = this.#folders.get(folder);
    if (known?.names.delete(name) === true) this.#names -= 1;
  }

  /** A local request has renamed it. With `isExchange`, the other file gets the old name. */
  renamed([folder, name]: [bigint, string], [to, newName]: [bigint, string], isExchange: boolean): void {
    const node = this.child(folder, name) ?? UNKNOWN;
    const other = this.child(to, newName) ?? UNKNOWN;
    this.forgetName(folder, name);
    if (isExchange && this.#folders.has(folder)) this.learnName(folder, name, other === 0n ? UNKNOWN : other);
    if (this.#folders.has(to)) this.learnName(to, newName, node === 0n ? UNKNOWN : node);
  }

  dropContent(node: bigint): void {
    const data = this.#contents.get(node);
    if (data === undefined) return;
    this.#contents.delete(node);
    this.#contentBytes -= data.length;
  }

  /** All but the requests in flight. */
  clear(): void {
    this.#files.clear();
    this.#attributes = new Attributes();
    this.#folders.clear();
    this.#contents.clear();
    [this.#names, this.#contentBytes] = [0, 0];
  }

  // ── what will be read ───────────────────────────────────────────────────────────────────────

  /**
   * A program opens this file for reading. Returns files of the same folder to prefetch; the more it has read there, the more
   * files. The caller reports those it fetches to `brought`.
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

  /** `count`: of those that came. */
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
