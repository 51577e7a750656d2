/**
 * Watches. A watch gives each event once, in order, by whole transactions, and never with a silent gap; it can be resumed. It first catches
 * up from the history, at its reader's pace. Then it is live, and events are pushed into its bounded queue. All watches share one event
 * object.
 */
import { assert, Fault } from '#src/base/fault.ts';
import type { Key, StoreEvent } from '#src/base/store/command.ts';
import type { StoreWatch } from '#src/base/store/view.ts';
import { isQuietSince } from './floors.ts';
import type { StoreMark } from './marks.ts';
import type { StoreState } from './state.ts';
import { eventBytes, type VersionEvent } from './version.ts';
import { WatchIndex } from './watch-index.ts';

/** One `next` takes this many events from the history, up to the end of the transaction in which it stops. */
const CATCH_UP_EVENTS_MAX = 1024;

export type WatchOptions = { from: Key; to: Key; afterRevision: number; queueBytesMax: number };

type Waiter = { resolve: (events: StoreEvent[] | undefined) => void; reject: (fault: Fault) => void };

/** `catchingUp`: it reads the history from `cursor`; `live`: events are pushed to it; `ended`: it was cancelled, or failed with `fault`. */
type WatchPhase = { phase: 'catchingUp' } | { phase: 'live' } | { phase: 'ended'; fault: Fault | undefined };

export class WatchHub {
  readonly #live = new WatchIndex<Watch>();
  /** Watches with events for a waiting reader, to be woken at the end of the entry. */
  #touched: Watch[] = [];
  readonly #open = new Set<Watch>();
  readonly mark: (mark: StoreMark) => void;
  state: StoreState;

  constructor(state: StoreState, mark: (mark: StoreMark) => void) {
    this.state = state;
    this.mark = mark;
  }

  get size(): number {
    return this.#open.size;
  }

  open(options: WatchOptions): StoreWatch {
    const watch = new Watch(this, options);
    this.#open.add(watch);
    return watch;
  }

  /** Give an event of a finished transaction to the live watches. */
  publish(event: VersionEvent): void {
    this.#live.match(event.key, (watch) => this.deliver(watch, event));
  }

  protected deliver(watch: Watch, event: VersionEvent): void {
    if (watch.push(event)) this.#touched.push(watch);
  }

  /** How far a watch has come that has read up to `reached`: not past an event that still waits for its reader. */
  progressOf(queued: VersionEvent | undefined, reached: number): number {
    return queued === undefined ? reached : queued.revision - 1;
  }

  /** Wake the readers. This is called after the last event of an entry, so that none of them sees half of it. */
  flush(): void {
    if (this.#touched.length === 0) return;
    const touched = this.#touched;
    this.#touched = [];
    for (const watch of touched) watch.wake();
  }

  /**
   * A snapshot was installed: every watch continues from the new history, or fails when that begins too late for its kind. All
   * fail when the state before `isDoubtful`: events that they got from it may not have happened.
   */
  replaceState(state: StoreState, { isDoubtful }: { isDoubtful: boolean }): void {
    const oldRevision = this.state.revision;
    this.state = state;
    if (this.#open.size === 0) return;
    this.mark('store: watch carried over an install');
    const isLost = oldRevision + 1 < state.history.first;
    for (const watch of this.#open) {
      if (isDoubtful || (isLost && watch.isWaiting && !isQuietSince(state, watch, oldRevision)))
        watch.expire(oldRevision);
      else if (!watch.isWaiting) watch.fallBehind(oldRevision);
    }
    // The watches that are left have lost nothing below the floor.
    if (!isDoubtful) this.#publishSince(isLost ? state.compactedRevision : oldRevision);
  }

  /** Give the waiting watches the events that are new to them, event by event: watch by watch, each would go through the whole history. */
  #publishSince(revision: number): void {
    const { history, revision: newest } = this.state;
    let beginsTransaction = true;
    for (let at = revision + 1; at <= newest; at++) {
      const event = history.at(at)!;
      this.#live.match(event.key, (watch) => {
        if (beginsTransaction && watch.isFull) watch.fallBehind(at - 1);
        else if (watch.push(event)) this.#touched.push(watch);
      });
      beginsTransaction = event.value.endsTransaction;
    }
    this.flush();
  }

  goLive(watch: Watch): void {
    this.#live.add(watch);
  }

  leave(watch: Watch, phase: 'live' | 'catchingUp'): void {
    if (phase === 'live') this.#live.remove(watch);
  }

  close(watch: Watch): void {
    this.#open.delete(watch);
  }
}

export class Watch implements StoreWatch {
  readonly from: Key;
  readonly to: Key;
  readonly #hub: WatchHub;
  readonly #queueBytesMax: number;
  #phase: WatchPhase = { phase: 'catchingUp' };
  /** While it catches up: events up to this revision were read from the history. */
  #cursor: number;
  #queue: VersionEvent[] = [];
  #queueBytes = 0;
  #waiter: Waiter | undefined;

  constructor(hub: WatchHub, options: WatchOptions) {
    this.#hub = hub;
    this.from = options.from;
    this.to = options.to;
    this.#cursor = options.afterRevision;
    this.#queueBytesMax = options.queueBytesMax;
  }

  next(): Promise<StoreEvent[] | undefined> {
    assert(this.#waiter === undefined, 'a watch has one reader, and it waits already');
    if (this.#phase.phase === 'catchingUp' && this.#queue.length === 0) this.#catchUp();
    if (this.#phase.phase === 'ended') {
      const { fault } = this.#phase;
      return fault === undefined ? Promise.resolve(undefined) : Promise.reject(fault);
    }
    if (this.#queue.length > 0) return Promise.resolve(this.#take());
    return new Promise((resolve, reject) => {
      this.#waiter = { resolve, reject };
    });
  }

  progress(): number {
    const reached = this.#phase.phase === 'live' ? this.#hub.state.revision : this.#cursor;
    return this.#hub.progressOf(this.#queue[0], reached);
  }

  cancel(): void {
    this.#end(undefined);
  }

  /** Queue a live event; true when the reader is to be woken for it. A waiting reader cannot be too slow. */
  push(event: VersionEvent): boolean {
    const bytes = eventBytes(event);
    if (this.#waiter === undefined && this.#queueBytes + bytes > this.#queueBytesMax) {
      // A watch without a queue would claim to have given all events, this one too.
      if (this.#queue.length === 0) this.fallBehind(event.revision - 1);
      this.#overflow();
      return false;
    }
    this.#queue.push(event);
    this.#queueBytes += bytes;
    return this.#waiter !== undefined && this.#queue.length === 1;
  }

  wake(): void {
    const waiter = this.#waiter;
    if (waiter === undefined || this.#queue.length === 0) return;
    this.#waiter = undefined;
    waiter.resolve(this.#take());
  }

  /** Returns true if the reader waits. It has then read everything, so the watch is live. */
  get isWaiting(): boolean {
    return this.#waiter !== undefined;
  }

  /** Returns true if as much is queued as one `next` takes from the history. */
  get isFull(): boolean {
    return this.#queue.length >= CATCH_UP_EVENTS_MAX || this.#queueBytes >= this.#queueBytesMax;
  }

  /** The watch is no longer live: from `revision` on it reads the history, at its reader's pace. */
  fallBehind(revision: number): void {
    if (this.#phase.phase !== 'live') return;
    this.#hub.leave(this, 'live');
    this.#phase = { phase: 'catchingUp' };
    this.#cursor = revision;
  }

  /** The events after `revision` are gone: the watch ends. */
  expire(revision: number): void {
    // Without this it would claim to have given all events of the new state.
    this.fallBehind(revision);
    this.#hub.mark('store: watch overtaken by compaction');
    this.#end(compacted('watch', revision, this.#hub.state.compactedRevision));
  }

  #take(): StoreEvent[] {
    const events = this.#queue;
    this.#queue = [];
    this.#queueBytes = 0;
    const last = events.at(-1)!.revision;
    if (last > this.#cursor) this.#cursor = last;
    return events;
  }

  /** Read from the history until there is something to deliver or all was read; then go live. */
  #catchUp(): void {
    const { state } = this.#hub;
    if (this.#cursor + 1 < state.history.first) {
      if (!isQuietSince(state, this, this.#cursor)) {
        this.expire(this.#cursor);
        return;
      }
      this.#cursor = state.compactedRevision;
    }
    while (this.#cursor < state.revision) {
      const event = state.history.at(this.#cursor + 1)!;
      this.#cursor = event.revision;
      if (event.key >= this.from && event.key < this.to) {
        this.#queue.push(event);
        this.#queueBytes += eventBytes(event);
      }
      if (this.isFull && event.value.endsTransaction) return;
    }
    this.#phase = { phase: 'live' };
    this.#hub.goLive(this);
  }

  #overflow(): void {
    this.#hub.mark('store: watch too slow for its queue');
    const message =
      `the reader of the watch on [${this.from}, ${this.to}) is too slow: more than ${this.#queueBytesMax} bytes of ` +
      `events wait for it after revision ${this.progress()}; watch again from there`;
    this.#end(new Fault('STORE_WATCH_OVERFLOW', message, 'later'));
  }

  #end(fault: Fault | undefined): void {
    if (this.#phase.phase === 'ended') return;
    this.#cursor = this.progress();
    this.#hub.leave(this, this.#phase.phase);
    this.#hub.close(this);
    this.#phase = { phase: 'ended', fault };
    this.#queue = [];
    this.#queueBytes = 0;
    const waiter = this.#waiter;
    this.#waiter = undefined;
    if (fault === undefined) waiter?.resolve(undefined);
    else waiter?.reject(fault);
  }
}

/** STORE_COMPACTED, worded for a `read` or a `watch`. */
export function compacted(what: 'read' | 'watch', revision: number, floor: number): Fault {
  return new Fault(
    'STORE_COMPACTED',
    `${what} at revision ${revision}, but history begins at ${floor}; list again`,
    'never',
  );
}
