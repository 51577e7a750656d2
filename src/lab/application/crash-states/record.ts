/**
 * A record is the I/O trace of one run of an application: the kernel's writes and flushes to the Pod's disks, and the
 * client's writes between them, in one order. A cut is a point in the record at which the power could fail, and leaves
 * one of several states of the disks. Pure.
 */
import { assert } from '#src/base/errors.ts';

/** Names a block's content. Equal content has the same id, so states are compared without reading them. */
export type BlockId = number;
export const ZERO_BLOCK: BlockId = 0;

/** Keeps the content of blocks outside the memory. */
export interface BlockStore {
  put(bytes: Uint8Array): BlockId;
  get(id: BlockId): Uint8Array;
  /** A short text that differs for different data. */
  digest(data: Uint8Array | string): string;
}

/** The content of a disk, by block number. A missing block holds zeros. */
export type DiskImage = Map<number, BlockId>;

export interface BlockWrite {
  disk: number;
  block: number;
  id: BlockId;
  /** The disk has got it and has not answered yet, so no flush covers it. */
  isHeld?: true;
}

export type RecordedDiskEvent =
  | ({ type: 'write' } & BlockWrite)
  | { type: 'flush' | 'prepared'; disk: number }
  | { type: 'formatted'; disk: number; bytes: number };

/**
 * The client's events err towards the application. `attempt` is recorded before its command begins, and `acknowledged`
 * after all that the disks had seen when the command ended. So no cut demands a number that was not yet acknowledged, and
 * none forbids a number that the application may have had.
 */
export interface ClientEvent {
  type: 'attempt' | 'acknowledged' | 'failed';
  n: number;
}
type RecordedEvent = RecordedDiskEvent | ClientEvent;

/** The power fails just before a flush is answered, or at the end of the record. */
export interface Cut {
  /** Counts from 1. The cut at the end of the record has the last number. */
  number: number;
  /** The writes that no flush has covered yet, oldest first. A disk's cache may have stored any subset of them. */
  unflushed: readonly BlockWrite[];
  /** How many of the record's `acknowledged` numbers the client had got. */
  acknowledgedCount: number;
  /** The highest number whose write had begun. */
  attempted: number;
  isWriteInFlight: boolean;
}

export class CrashRecord {
  /** The disks before the application's first write. */
  readonly base: DiskImage[];
  /** The size of each disk; undefined until it has its file system. */
  readonly diskBytes: (number | undefined)[];
  readonly acknowledged: number[] = [];
  /** What was still in the page cache at the end, and was then written back. It is in no state, and explains findings. */
  unsynced: readonly BlockWrite[] = [];
  /** The disks with a completed write that no flush has covered. */
  readonly #written = new Set<number>();
  #events: RecordedEvent[] = [];
  #flushCount = 0;

  /** Begins with blank disks, or goes on from a state of another record. */
  constructor(from: { diskCount: number } | { images: DiskImage[]; diskBytes: readonly (number | undefined)[] }) {
    const isBlank = 'diskCount' in from;
    this.base = isBlank
      ? Array.from({ length: from.diskCount }, (): DiskImage => new Map())
      : from.images.map((image) => new Map(image));
    this.diskBytes = isBlank ? this.base.map(() => undefined) : [...from.diskBytes];
  }

  get cutCount(): number {
    return this.#flushCount + 1;
  }

  add(event: RecordedEvent): void {
    if (event.type === 'formatted') this.diskBytes[event.disk] = event.bytes;
    else if ('disk' in event && this.diskBytes[event.disk] === undefined) {
      // A cut during mkfs would test Kontiki, and not the application.
      if (event.type === 'write') this.base[event.disk]!.set(event.block, event.id);
    } else if (event.type === 'prepared') this.#moveToBase(event.disk);
    // A flush that covers nothing needs no cut, since the next cut has all of its states.
    else if (event.type !== 'flush' || this.#written.delete(event.disk)) {
      this.#events.push(event);
      if (event.type === 'write' && !event.isHeld) this.#written.add(event.disk);
      if (event.type === 'flush') this.#flushCount += 1;
      if (event.type === 'acknowledged') this.acknowledged.push(event.n);
    }
  }

  #moveToBase(disk: number): void {
    for (const one of this.#events)
      if (one.type === 'write' && one.disk === disk) this.base[disk]!.set(one.block, one.id);
    this.#events = this.#events.filter((one) => !('disk' in one) || one.disk !== disk);
    this.#flushCount = this.#events.filter(({ type }) => type === 'flush').length;
    this.#written.delete(disk);
  }

  /** Yields each with the number of the next cut, and whether a write to the disks has come since the cut before. */
  *clientEvents(): Generator<ClientEvent & { cut: number; isAfterWrite: boolean }> {
    let place = { cut: 1, isAfterWrite: false };
    for (const event of this.#events)
      if ('n' in event) yield { ...event, ...place };
      else if (event.type === 'flush') place = { cut: place.cut + 1, isAfterWrite: false };
      else place.isAfterWrite = true;
  }

  /**
   * Returns the numbers that were acknowledged while a sync was under way. Blocks in flight alone show no sync, since ext4 also
   * writes a file back when it is renamed: a flush must follow them. A sync may also have sent no block yet. It shows by a
   * flush that comes before the answer to a write that had already begun.
   */
  answersDuringSync(): Set<number> {
    const during = new Set<number>();
    /** For each unanswered write, the answers that other clients have got since it began. */
    const overtaking = new Map<number, { n: number; cut: number }[]>();
    for (const { type, n, cut, isAfterWrite } of this.clientEvents()) {
      if (type === 'attempt') {
        overtaking.set(n, []);
        continue;
      }
      for (const earlier of overtaking.get(n) ?? []) if (earlier.cut < cut) during.add(earlier.n);
      overtaking.delete(n);
      if (type === 'failed') continue;
      if (isAfterWrite && cut < this.cutCount) during.add(n);
      for (const answers of overtaking.values()) answers.push({ n, cut });
    }
    return during;
  }

  /**
   * Yields each cut with the content that is certain to be on the disks. `durable` changes as the walk goes on.
   *
   * No other moment needs a cut. Between two flushes the durable content stays the same, and the unflushed writes and the
   * acknowledgements only grow. So each state of an earlier moment is also a state of the cut that follows it, where more
   * is demanded of it. A flush covers only its own disk: the unflushed writes to a Pod's other claims stay unflushed.
   */
  *cuts(): Generator<{ cut: Cut; durable: readonly DiskImage[] }> {
    const durable = this.base.map((image) => new Map(image));
    let unflushed: BlockWrite[] = [];
    const now = { number: 1, acknowledgedCount: 0, attempted: 0, isWriteInFlight: false };
    const held = new Map<string, BlockWrite>();
    let writesInFlight = 0;
    const cutNow = (): Cut => ({ ...now, unflushed: [...unflushed, ...held.values()] });
    for (const event of this.#events) {
      if (event.type === 'write' && event.isHeld) held.set(`${event.disk}/${event.block}`, event);
      else if (event.type === 'write') {
        if (held.size > 0) held.delete(`${event.disk}/${event.block}`);
        unflushed.push(event);
      } else if (event.type === 'flush') {
        yield { cut: cutNow(), durable };
        for (const { disk, block, id } of unflushed) if (disk === event.disk) durable[disk]!.set(block, id);
        unflushed = unflushed.filter(({ disk }) => disk !== event.disk);
        now.number += 1;
      } else if ('n' in event) {
        writesInFlight += event.type === 'attempt' ? 1 : -1;
        now.isWriteInFlight = writesInFlight > 0;
        now.attempted = Math.max(now.attempted, event.n);
        if (event.type === 'acknowledged') now.acknowledgedCount += 1;
      }
    }
    yield { cut: cutNow(), durable };
  }

  /** Returns the disks after the cut with this number, with `writes` on top of what is durable. */
  imagesAt(number: number, writes: readonly BlockWrite[]): DiskImage[] {
    assert(number >= 1 && number <= this.cutCount, 'invariant: the record has a cut %', number);
    let images: DiskImage[] = [];
    for (const { cut, durable } of this.cuts()) {
      if (cut.number < number) continue;
      images = durable.map((image) => new Map(image));
      break;
    }
    for (const { disk, block, id } of writes) images[disk]!.set(block, id);
    return images;
  }

  /** Returns the number of cuts before the first acknowledged write. */
  firstStartCuts(): number {
    return (this.clientEvents().find(({ type }) => type === 'acknowledged')?.cut ?? this.cutCount + 1) - 1;
  }

  lastCut(): Cut {
    let last: Cut | undefined;
    for (const { cut } of this.cuts()) last = cut;
    return last!;
  }
}

/**
 * Returns the lowest number that was written together with `n`. After a record's first acknowledged write, the clients write
 * in turns of one number each, and a turn begins when the one before has ended.
 */
export function firstOfTurn(n: number, acknowledged: readonly number[], clients: number): number {
  const first = acknowledged[0] ?? Infinity;
  return n <= first ? n : n - ((n - first - 1) % clients);
}
