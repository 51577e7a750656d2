/** Collects pages into packs, and writes a few packs at a time, while the next one is being filled. */
import { assert } from '#src/base/errors.ts';
import { writeSealedFile } from '../format/sealed-files.ts';
import { BACKUP_PAGE_BYTES, holderOfFile, type StoredPack, type VolumeBackupStore } from '../format/volumes.ts';
import type { RangeTable } from './range-table.ts';

export const PACK_PAGES = 2048;
const FIRST_PAGES = 64;
const WRITES_MAX = 3;
/** The positions in a StoredPack that are filled in while the pack grows and is written. */
const ENTRY_PAGES = 1;
const ENTRY_BYTES = 2;

export class PackWriter {
  /** The number of packs that were begun, and the bytes of those that are written. */
  count = 0;
  sentBytes = 0;
  readonly #store: VolumeBackupStore;
  readonly #prefix: string;
  /** It grows to the size of a pack only if the content needs that. */
  #content: Uint8Array = new Uint8Array();
  /** The pack that is being filled. `entry` is its entry in the table, at the position `number`. */
  #open: { table: RangeTable; entry: StoredPack; number: number; pages: number } | undefined;
  readonly #spare: Uint8Array[] = [];
  readonly #writing = new Set<Promise<void>>();
  #failure: { error: unknown } | undefined;

  constructor(store: VolumeBackupStore, prefix: string) {
    this.#store = store;
    this.#prefix = prefix;
  }

  get isFull(): boolean {
    return this.#open?.pages === PACK_PAGES;
  }

  /** Adds a page to the open pack, and tells the table where it is. */
  add(table: RangeTable, page: number, bytes: Uint8Array): void {
    assert(!this.isFull, 'invariant: a full pack is flushed before page % is added', page);
    if (this.#open === undefined) {
      const entry: StoredPack = [`${this.#prefix}-${this.count}`, 0];
      this.#open = { table, entry, number: table.packs.push(entry) - 1, pages: 0 };
      this.count += 1;
    }
    const open = this.#open;
    assert(open.table === table, 'invariant: the pack of range % is flushed before the next', open.table.number);
    if (this.#content.length === open.pages * BACKUP_PAGE_BYTES) {
      const isFirstPage = open.pages === 0 && this.count === 1;
      const larger = new Uint8Array((isFirstPage ? FIRST_PAGES : PACK_PAGES) * BACKUP_PAGE_BYTES);
      larger.set(this.#content);
      this.#content = larger;
    }
    this.#content.set(bytes, open.pages * BACKUP_PAGE_BYTES);
    table.set(page, open.number, open.pages);
    open.pages += 1;
    open.entry[ENTRY_PAGES] = open.pages;
  }

  /** Begins to write the open pack. @throws those of an earlier write. */
  async flush(): Promise<void> {
    if (this.#open !== undefined) {
      const { entry, pages } = this.#open;
      const [pack] = entry;
      const name = `${pack}.pack`;
      const content = this.#content;
      const write = writeSealedFile(
        holderOfFile(this.#store, name),
        name,
        content.subarray(0, pages * BACKUP_PAGE_BYTES),
      )
        .then(
          (bytes) => void (this.sentBytes += entry[ENTRY_BYTES] = bytes),
          (error: unknown) => void (this.#failure ??= { error }),
        )
        .finally(() => {
          this.#writing.delete(write);
          this.#spare.push(content);
        });
      this.#writing.add(write);
      this.#open = undefined;
      if (this.#writing.size >= WRITES_MAX) await Promise.race(this.#writing);
      this.#content = this.#spare.pop() ?? new Uint8Array();
    }
    if (this.#failure !== undefined) throw this.#failure.error;
  }

  /** Resolves once all pages are at the place. */
  async finish(): Promise<void> {
    await this.flush();
    await this.settle();
    if (this.#failure !== undefined) throw this.#failure.error;
  }

  /** Waits for the writes that have begun, however they end. */
  async settle(): Promise<void> {
    await Promise.all(this.#writing);
  }
}
