/**
 * A Disk whose files are kept in the cluster's own replicated store. It is the disk of the cluster's member in a
 * federation, so the member's Raft log and votes survive the loss of any node. Writes stay in memory until `sync`,
 * which makes one proposal for all changes in the file.
 *
 * Invariant: only the process that opened the disk last can write to it. Every proposal is conditional on the term of
 * the cluster's leader and on the revision of the owner record. The term fences a deposed leader, and the owner record
 * fences an earlier instance on the same leader. Without this, two instances could each persist a vote for the same
 * federation term.
 *
 *   owner            the process that opened the disk last
 *   names/PATH       a directory, or a file with its number and size
 *   pages/FILE/…     the content of a file
 *
 * A sync is atomic, unless it is larger than SYNC_BYTES_MAX.
 */
import { FIRST_KEY_RANGE_READ, type StoreReader, type StoreView, UNLIMITED_RANGE_READ } from '#src/base/store/view.ts';
import { getClusterRecord, putClusterRecord } from '#src/cluster/record-data.ts';
import type { Disk, DiskFile } from '#src/base/ports/disk.ts';
import type { Proposer, StoreOperation, TransactionCondition } from '#src/base/store/command.ts';
import { assert, errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import { DELETE_RANGE_KEYS_MAX } from '#src/consensus/store/transaction.ts';

const PAGE_BYTES = 4096;
const NO_BYTES = new Uint8Array(0);

interface Part {
  from: number;
  to: number;
}

interface Page {
  bytes: Uint8Array;
  /** The byte ranges of this page's records in the store; no two overlap. */
  stored: Part[];
  /** The byte range written since the last sync. */
  changed: Part | undefined;
}

/**
 * The content of one file in the cluster's store. Pages that were never written are zeros and take no space. The log only
 * appends, so most syncs add a record to a page instead of writing the page again:
 *
 *   PAGE.OFFSET   the bytes from this offset of the page on, without the zeros at their end
 */
class Content {
  /** The number of the file, by which its pages are found. */
  readonly id: number;
  size = 0;
  readonly #pages = new Map<number, Page>();
  readonly #checkSpace: () => void;

  /** `checkRoom` throws if the disk has no space for another page. */
  constructor(id: number, checkRoom: () => void) {
    this.id = id;
    this.#checkSpace = checkRoom;
  }

  get pageCount(): number {
    return this.#pages.size;
  }

  /** Loads one record from the store. */
  load(name: string, bytes: Uint8Array): void {
    const [number, from] = name.split('.').map(Number) as [number, number];
    const page = this.#page(number);
    page.bytes.set(bytes, from);
    page.stored.push({ from, to: from + bytes.length });
  }

  read(offset: number, length: number): Uint8Array {
    const bytes = new Uint8Array(Math.max(0, Math.min(length, this.size - offset)));
    for (const { number, from, to, at } of partsOf(offset, bytes.length)) {
      const page = this.#pages.get(number);
      if (page !== undefined) bytes.set(page.bytes.subarray(from, to), at);
    }
    return bytes;
  }

  write(offset: number, bytes: Uint8Array): void {
    for (const { number, from, to, at } of partsOf(offset, bytes.length)) {
      const part = bytes.subarray(at, at + to - from);
      if (!this.#pages.has(number) && trimmed(part).length === 0) continue;
      const page = this.#page(number);
      page.bytes.set(part, from);
      const { changed = { from, to } } = page;
      page.changed = { from: Math.min(changed.from, from), to: Math.max(changed.to, to) };
    }
    this.size = Math.max(this.size, offset + bytes.length);
  }

  truncate(size: number): void {
    for (const [number, page] of this.#pages) {
      const from = Math.max(0, size - number * PAGE_BYTES);
      if (from >= PAGE_BYTES) continue;
      page.bytes.fill(0, from);
      page.changed = { from: Math.min(page.changed?.from ?? from, from), to: PAGE_BYTES };
    }
    this.size = size;
  }

  /** The operations that bring the store up to date. `prefix` is the key prefix of this file's pages. */
  takeChanges(prefix: string): StoreOperation[] {
    const operations: StoreOperation[] = [];
    for (const [number, page] of this.#pages) {
      if (page.changed === undefined) continue;
      operations.push(...changesOf(page, page.changed, `${prefix}${number}.`));
      page.changed = undefined;
    }
    return operations;
  }

  #page(number: number): Page {
    let page = this.#pages.get(number);
    if (page === undefined) {
      this.#checkSpace();
      page = { bytes: new Uint8Array(PAGE_BYTES), stored: [], changed: undefined };
      this.#pages.set(number, page);
    }
    return page;
  }
}

function changesOf(page: Page, changed: Part, prefix: string): StoreOperation[] {
  const touched = page.stored.filter(({ from, to }) => from < changed.to && to > changed.from);
  const isWhole = touched.every(({ from, to }) => from >= changed.from && to <= changed.to);
  // A partly overwritten record would have to be split, so the page is rewritten as one record instead.
  const from = isWhole ? changed.from : 0;
  const bytes = trimmed(page.bytes.subarray(from, isWhole ? changed.to : PAGE_BYTES)).slice();
  const gone = isWhole ? touched : page.stored;
  const operations: StoreOperation[] = gone
    .filter((part) => part.from !== from || bytes.length === 0)
    .map((part) => ({ type: 'delete', key: prefix + part.from }));
  page.stored = page.stored.filter((part) => !gone.includes(part));
  if (bytes.length > 0) {
    page.stored.push({ from, to: from + bytes.length });
    operations.push({ type: 'put', key: prefix + from, head: bytes, tail: NO_BYTES });
  }
  return operations;
}

/** Returns the bytes without their trailing zeros. */
function trimmed(bytes: Uint8Array): Uint8Array {
  let { length } = bytes;
  while (length > 0 && bytes[length - 1] === 0) length -= 1;
  return bytes.subarray(0, length);
}

/** Yields the pages that a range of the file touches, each with the affected part and its offset in the range. */
function* partsOf(offset: number, length: number): Generator<Part & { number: number; at: number }> {
  for (let at = 0; at < length;) {
    const number = Math.floor((offset + at) / PAGE_BYTES);
    const from = offset + at - number * PAGE_BYTES;
    const to = Math.min(PAGE_BYTES, from + length - at);
    yield { number, from, to, at };
    at += to - from;
  }
}

/** The size limit of one proposal; a larger sync is split. */
const SYNC_BYTES_MAX = 512 * 1024;
/** The estimated overhead of one operation in a proposal. */
const OPERATION_BYTES = 100;
/**
 * The capacity of the disk. It must hold the federation's shared state, twice while a snapshot is taken, and its log.
 */
export const STORE_BACKED_DISK_BYTES_MAX = 128 * 1024 * 1024;
const PAGES_MAX = STORE_BACKED_DISK_BYTES_MAX / PAGE_BYTES;
/** How long a write waits for a majority of the cluster's nodes. */
const DEADLINE_MS = 30_000;

export interface StoreBackedDiskOptions {
  proposer: Proposer;
  reader: StoreReader;
  /** The term in which this node leads the cluster. */
  term: number;
  /** The prefix of all of the disk's keys. */
  prefix: string;
  /** Selects the files whose syncs may be deferred until the next sync of another file. */
  isLate?: (path: string) => boolean;
}

export interface StoreBackedDisk extends Disk {
  /**
   * Returns true if this process still owned the disk at some moment after the call began.
   * @throws those of a linearizable read.
   */
  isHeld(): Promise<boolean>;
}

type Name = { directory: true } | { file: number; size: number };

/**
 * Opens the disk, and fences all earlier owners.
 * @throws DISK_LOCKED if this node no longer leads the cluster, and those of a proposal.
 */
export async function openStoreBackedDisk(options: StoreBackedDiskOptions): Promise<StoreBackedDisk> {
  const { proposer, term, prefix, reader } = options;
  const owner = `${prefix}owner`;
  const fence: TransactionCondition = { type: 'entryTerm', term };
  const [opened] = await proposer.propose([{ conditions: [fence], operations: [putClusterRecord(owner, { term })] }], {
    deadlineMs: DEADLINE_MS,
  });
  if (opened?.ok !== true) throw deposed(term);
  // The local view is complete: this node has applied its own owner record, and therefore every earlier write, and no
  // earlier owner can write after that record.
  return new StoredDisk(options, reader.local(), [
    fence,
    { type: 'modRevision', key: owner, revision: opened.revisions[0]! },
  ]);
}

/** The operations that remove all keys of a cluster disk from the store. */
export function storeBackedDiskRemovalOps(view: StoreView, prefix: string): StoreOperation[] {
  return removal(prefix, view.range({ from: prefix, to: `${prefix}~`, ...FIRST_KEY_RANGE_READ }).count);
}

/** The operations that remove up to `count` keys with this prefix. */
function removal(prefix: string, count: number): StoreOperation[] {
  const times = Math.ceil(count / DELETE_RANGE_KEYS_MAX);
  const range = { from: prefix, to: `${prefix}~`, limit: DELETE_RANGE_KEYS_MAX };
  return Array.from({ length: times }, () => ({ type: 'deleteRange', ...range }));
}

const deposed = (term: number): KontikiError =>
  new KontikiError(
    'DISK_LOCKED',
    `this node no longer leads the cluster in term ${term}, or its federation member was restarted`,
    'never',
  );

class StoredDisk implements StoreBackedDisk {
  readonly #options: StoreBackedDiskOptions;
  readonly #conditions: TransactionCondition[];
  readonly #files = new Map<string, Content>();
  readonly #directories = new Set<string>(['']);
  /** The JSON text of each name record in the store, keyed by path. */
  readonly #stored = new Map<string, string>();
  /** An upper bound on the number of each file's page records in the store, keyed by file number. */
  readonly #kept = new Map<number, number>();
  #nextId = 1;
  #writing: Promise<void> = Promise.resolve();
  #failure: KontikiError | undefined;
  #lost: ((fault: KontikiError) => void) | undefined;

  constructor(options: StoreBackedDiskOptions, view: StoreView, conditions: TransactionCondition[]) {
    this.#options = options;
    this.#conditions = conditions;
    this.#load(view);
  }

  open(path: string, { create = false }: { create?: boolean } = {}): Promise<DiskFile> {
    return settled(() => {
      const parent = parentOf(inside(path));
      let content = this.#files.get(path);
      if (content === undefined) {
        if (!create || !this.#directories.has(parent)) throw notFound(path);
        content = this.#create();
        this.#files.set(path, content);
      }
      return this.#fileOf(path, content);
    });
  }

  exists(path: string): Promise<boolean> {
    return Promise.resolve(this.#files.has(path) || this.#directories.has(path));
  }

  list(directory: string): Promise<string[]> {
    const names = [...this.#files.keys(), ...this.#directories]
      .filter((path) => path !== '' && parentOf(path) === directory)
      .map((path) => path.slice(path.lastIndexOf('/') + 1));
    return Promise.resolve(names.toSorted());
  }

  makeDirectory(directory: string): Promise<void> {
    return settled(() => {
      for (let path = inside(directory); path !== ''; path = parentOf(path)) this.#directories.add(path);
    });
  }

  rename(from: string, to: string): Promise<void> {
    return settled(() => {
      const content = this.#files.get(inside(from));
      if (content === undefined) throw notFound(from);
      if (!this.#directories.has(parentOf(inside(to)))) throw notFound(to);
      this.#files.delete(from);
      this.#files.set(to, content);
    });
  }

  remove(path: string): Promise<void> {
    return settled(() => {
      if (this.#directories.has(path)) throw new KontikiError('DISK_IO', `${path} is a directory`, 'never');
      this.#files.delete(path);
    });
  }

  syncDirectory(): Promise<void> {
    return this.#sync(undefined);
  }

  freeBytes(): Promise<number> {
    return Promise.resolve((PAGES_MAX - this.#pageCount()) * PAGE_BYTES);
  }

  /** The owner record is the lock. `lost` is called when another process replaces it. */
  lock(lost?: (fault: KontikiError) => void): Promise<void> {
    this.#lost = lost;
    return Promise.resolve();
  }

  async isHeld(): Promise<boolean> {
    const { reader, prefix } = this.#options;
    const view = await reader.confirm({ type: 'linearizable' }, { deadlineMs: DEADLINE_MS });
    const opening = this.#conditions.find((one) => one.type === 'modRevision');
    return view.get(`${prefix}owner`)?.modRevision === opening?.revision;
  }

  #load(view: StoreView): void {
    const { prefix } = this.#options;
    const byId = new Map<number, Content>();
    const names = `${prefix}names/`;
    for (const { key } of view.range({ from: names, to: `${names}~`, ...UNLIMITED_RANGE_READ, uncounted: true })
      .items) {
      const path = key.slice(names.length);
      const { revision: _own, ...name } = getClusterRecord<Name & { revision: number }>(view, key)!;
      this.#stored.set(path, JSON.stringify(name));
      if ('directory' in name) this.#directories.add(path);
      else {
        const content = this.#create(name.file);
        content.size = name.size;
        this.#files.set(path, content);
        byId.set(name.file, content);
      }
    }
    const pages = `${prefix}pages/`;
    for (const { key, value } of view.range({ from: pages, to: `${pages}~`, ...UNLIMITED_RANGE_READ, uncounted: true })
      .items) {
      const [id = '', page = ''] = key.slice(pages.length).split('/');
      this.#keeps(Number(id), 1);
      this.#nextId = Math.max(this.#nextId, Number(id) + 1);
      byId.get(Number(id))?.load(page, value.bytes.subarray(0, value.revisionAt));
    }
  }

  #create(id = this.#nextId): Content {
    this.#nextId = Math.max(this.#nextId, id + 1);
    return new Content(id, () => {
      if (this.#pageCount() < PAGES_MAX) return;
      const message = `the federation's state has no more room in the cluster's store (${STORE_BACKED_DISK_BYTES_MAX} bytes)`;
      throw new KontikiError('DISK_FULL', message, 'later');
    });
  }

  #pageCount(): number {
    let count = 0;
    for (const file of this.#files.values()) count += file.pageCount;
    return count;
  }

  #keeps(id: number, more: number): void {
    this.#kept.set(id, (this.#kept.get(id) ?? 0) + more);
  }

  #fileOf(path: string, content: Content): DiskFile {
    return {
      path,
      size: () => Promise.resolve(content.size),
      write: (offset, chunks) =>
        settled(() => {
          this.#check();
          let at = offset;
          for (const chunk of chunks) {
            content.write(at, chunk);
            at += chunk.length;
          }
        }),
      sync: () => (this.#options.isLate?.(path) === true ? Promise.resolve() : this.#sync(content)),
      read: (offset, length) => settled(() => content.read(offset, length)),
      truncate: (size) => settled(() => content.truncate(size)),
      close: () => Promise.resolve(),
    };
  }

  /** Serializes syncs, so that a later write is never durable without an earlier one. */
  #sync(content: Content | undefined): Promise<void> {
    this.#writing = this.#writing.catch(() => undefined).then(() => this.#write(content)); // Each caller gets the result of its own write.
    return this.#writing;
  }

  async #write(content: Content | undefined): Promise<void> {
    this.#check();
    const operations = this.#changes(content);
    try {
      for (const part of inProposals(operations)) {
        const [result] = await this.#options.proposer.propose([{ conditions: this.#conditions, operations: part }], {
          deadlineMs: DEADLINE_MS,
        });
        if (result?.ok !== true) throw deposed(this.#options.term);
      }
    } catch (error) {
      // The proposal may or may not have been committed, so the pages in memory can no longer be trusted to match the
      // store. The changes have already been taken from the pages and would not be sent again. If writing continued, a
      // later sync could succeed and leave a hole in the log, and the member would acknowledge entries that are not
      // durable. So the failure is permanent: every further write fails, and the member must reopen the disk and read
      // it again.
      const cause = isKontikiError(error, 'DISK_LOCKED') ? error : undefined;
      this.#failure =
        cause ??
        new KontikiError('DISK_IO', `the cluster did not take a write: ${errorMessageOf(error)}`, 'never', error);
      this.#lost?.(this.#failure);
      throw this.#failure;
    }
  }

  #check(): void {
    if (this.#failure !== undefined) throw new KontikiError('DISK_IO', this.#failure.message, 'never', this.#failure);
  }

  #changes(content: Content | undefined): StoreOperation[] {
    const { prefix, isLate } = this.#options;
    const operations: StoreOperation[] = [];
    const named = new Set<number>();
    const names = new Map<string, string>();
    for (const path of this.#directories) if (path !== '') names.set(path, JSON.stringify({ directory: true }));
    for (const [path, file] of this.#files) {
      named.add(file.id);
      names.set(path, JSON.stringify({ file: file.id, size: file.size }));
      if (file !== content && isLate?.(path) !== true) continue;
      const changes = file.takeChanges(`${prefix}pages/${file.id}/`);
      if (changes.length > 0) this.#keeps(file.id, changes.length);
      operations.push(...changes);
    }
    for (const [path, text] of names)
      if (this.#stored.get(path) !== text) {
        operations.push(putClusterRecord(`${prefix}names/${path}`, JSON.parse(text) as Name));
        this.#stored.set(path, text);
      }
    for (const path of [...this.#stored.keys()])
      if (!names.has(path)) {
        operations.push({ type: 'delete', key: `${prefix}names/${path}` });
        this.#stored.delete(path);
      }
    for (const [id, count] of [...this.#kept])
      if (!named.has(id)) {
        operations.push(...removal(`${prefix}pages/${id}/`, count));
        this.#kept.delete(id);
      }
    return operations;
  }
}

function* inProposals(operations: readonly StoreOperation[]): Generator<StoreOperation[]> {
  let part: StoreOperation[] = [];
  let bytes = 0;
  for (const operation of operations) {
    const more = OPERATION_BYTES + (operation.type === 'put' ? operation.head.length : 0);
    if (part.length > 0 && bytes + more > SYNC_BYTES_MAX) {
      yield part;
      part = [];
      bytes = 0;
    }
    part.push(operation);
    bytes += more;
  }
  if (part.length > 0) yield part;
}

/** Runs `work` synchronously, and returns a rejected promise if it throws. */
function settled<T>(work: () => T): Promise<T> {
  return new Promise((resolve) => resolve(work()));
}

function inside(path: string): string {
  assert(!path.startsWith('/') && !path.split('/').includes('..'), `disk path ${path} leaves the data directory`);
  return path;
}

const parentOf = (path: string): string => path.slice(0, Math.max(0, path.lastIndexOf('/')));
const notFound = (path: string): KontikiError => new KontikiError('DISK_NOT_FOUND', `${path} does not exist`, 'never');
