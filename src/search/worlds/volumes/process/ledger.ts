/**
 * Tracks the values that each page of a volume may hold. A write fills its pages with its own number, so every page
 * identifies the write that it came from. The first page belongs to the file system and is not tracked.
 */
import { SIM_DISK_PAGE_BYTES } from './files.ts';

/** One write to one page. The value 0 stands for a page of zeros. */
export interface SimPageWrite {
  readonly page: number;
  readonly value: number;
}

/** The possible values of each page, keyed by page number. An unlisted page holds zeros. */
export type PossiblePageValues = Map<number, number[]>;

const ZEROS = Buffer.alloc(SIM_DISK_PAGE_BYTES);
const GARBAGE = -1;

export function buildNumberedPages(first: number, count: number, value: number): Buffer {
  const data = Buffer.alloc(count * SIM_DISK_PAGE_BYTES);
  for (let at = 0; at < count && value !== 0; at += 1) {
    const words = new Uint32Array(data.buffer, data.byteOffset + at * SIM_DISK_PAGE_BYTES, SIM_DISK_PAGE_BYTES / 4);
    words.fill(value)[1] = first + at;
  }
  return data;
}

/** Returns the number of the write that produced these bytes; -1 if no write produced them for this page. */
export function writeIdOfPageBytes(page: number, bytes: Uint8Array | undefined): number {
  if (bytes === undefined || ZEROS.equals(bytes)) return 0;
  const data = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
  if (data.length !== SIM_DISK_PAGE_BYTES || data.readUInt32LE(4) !== page) return GARBAGE;
  const value = data.readUInt32LE(0);
  return data.readUInt32LE(8) === value && data.compare(data, 8, SIM_DISK_PAGE_BYTES - 4, 12) === 0 ? value : GARBAGE;
}

export class SimPageWriteHistory {
  hasFlushed = false;
  /** The versions of each page, oldest first: the last flushed version and those written since. */
  #versions = new Map<number, SimPageWrite[]>();
  /** Snapshots that are being taken. Each may contain any write that begins meanwhile. */
  readonly #windows = new Set<PossiblePageValues>();

  get pages(): number[] {
    return [...this.#versions.keys()];
  }

  possible(page: number): number[] {
    return this.#versions.get(page)?.map(({ value }) => value) ?? [0];
  }

  get contents(): PossiblePageValues {
    return new Map(this.pages.map((page) => [page, this.possible(page)]));
  }

  set contents(contents: PossiblePageValues) {
    this.#versions = new Map([...contents].map(([page, values]) => [page, values.map((value) => ({ page, value }))]));
  }

  begin(page: number, value: number): SimPageWrite {
    const version = { page, value };
    this.#versions.set(page, [...(this.#versions.get(page) ?? [{ page, value: 0 }]), version]);
    for (const window of this.#windows) window.set(page, [...(window.get(page) ?? [0]), value]);
    return version;
  }

  flushed(version: SimPageWrite): void {
    const versions = this.#versions.get(version.page) ?? [];
    this.#versions.set(version.page, versions.slice(Math.max(0, versions.indexOf(version))));
    this.hasFlushed = true;
  }

  /** Records the value that a new writer found in a page. The other possible values must never reappear. */
  found(page: number, value: number): void {
    if (this.#versions.has(page)) this.#versions.set(page, [{ page, value }]);
  }

  /**
   * Opens a time window for a snapshot. The returned function closes it and returns the contents that a snapshot taken
   * within it may hold.
   */
  openWindow(): () => PossiblePageValues {
    const window = this.contents;
    this.#windows.add(window);
    return () => {
      this.#windows.delete(window);
      return window;
    };
  }
}
