/**
 * Store watches. A watch delivers each event exactly once, in revision order and in whole transactions, and can be
 * resumed.
 *
 * It never skips an event silently. Clients keep caches that they update only from events, so one missed event would
 * leave a cache wrong indefinitely. A watch that cannot deliver every event therefore fails, with STORE_COMPACTED or
 * STORE_WATCH_OVERFLOW. For the same reason, its reported progress never passes an event that is still queued, because
 * a client resumes from that revision. A watch first catches up from the history, at its reader's pace. Then it is
 * live, and events are pushed into its bounded queue. All watches share the same event objects.
 */
import { assert, KontikiError } from '#src/base/errors.ts';
import type { StoreEvent, StoreKey } from '#src/base/store/command.ts';
import type { StoreWatch } from '#src/base/store/view.ts';
import { isRangeUnchangedSince } from './floors.ts';
import type { StoreCoverageMark } from './marks.ts';
import type { StoreState } from './state.ts';
import { type KeyVersionEvent, storeEventMemoryBytes } from './version.ts';
import { WatchRangeIndex } from './watch-index.ts';

/**
 * The number of events that one `next` reads from the history. It continues to the end of the transaction in which it
 * stops.
 */
const CATCH_UP_EVENTS_MAX = 1024;

export type StoreWatchOptions = { from: StoreKey; to: StoreKey; afterRevision: number; queueBytesMax: number };

type Waiter = { resolve: (events: StoreEvent[] | undefined) => void; reject: (fault: KontikiError) => void };

/**
 * The phase of a watch. `catchingUp`: it reads the history from `cursor`. `live`: events are pushed to it. `ended`: it
 * was cancelled, or failed with `fault`.
 */
type WatchPhase = { phase: 'catchingUp' } | { phase: 'live' } | { phase: 'ended'; fault: KontikiError | undefined };

export class WatchHub {
  readonly #live = new WatchRangeIndex<StoreWatchImpl>();
  /** The watches that have new events for a waiting reader. They are woken at the end of the log entry. */
  #touched: StoreWatchImpl[] = [];
  readonly #open = new Set<StoreWatchImpl>();
  readonly mark: (mark: StoreCoverageMark) => void;
  state: StoreState;

  constructor(state: StoreState, mark: (mark: StoreCoverageMark) => void) {
    this.state = state;
    this.mark = mark;
  }

  get size(): number {
    return this.#open.size;
  }

  open(options: StoreWatchOptions): StoreWatch {
    const watch = new StoreWatchImpl(this, options);
    this.#open.add(watch);
    return watch;
  }

  /** Delivers an event of a finished transaction to the matching live watches. */
  publish(event: KeyVersionEvent): void {
    this.#live.match(event.key, (watch) => this.deliver(watch, event));
  }

  protected deliver(watch: StoreWatchImpl, event: KeyVersionEvent): void {
    if (watch.push(event)) this.#touched.push(watch);
  }

  /**
   * Returns the progress of a watch that has read up to `reached`. It never passes an event that is still queued for
   * the reader.
   */
  progressOf(queued: KeyVersionEvent | undefined, reached: number): number {
    return queued === undefined ? reached : queued.revision - 1;
  }

  /**
   * Wakes the waiting readers. It is called after an entry's last event, so that no reader sees only part of the entry.
   */
  flush(): void {
    if (this.#touched.length === 0) return;
    const touched = this.#touched;
    this.#touched = [];
    for (const watch of touched) watch.wake();
  }

  /**
   * Switches to the state of an installed snapshot. Each watch continues from the new history, or fails if that starts
   * too late for its kind. With `isDoubtful`, all watches fail, because events that they received from the old state
   * may never have happened.
   */
  replaceState(state: StoreState, { isDoubtful }: { isDoubtful: boolean }): void {
    const oldRevision = this.state.revision;
    this.state = state;
    if (this.#open.size === 0) return;
    this.mark('store: watch carried over an install');
    const isLost = oldRevision + 1 < state.history.first;
    for (const watch of this.#open) {
      if (isDoubtful || (isLost && watch.isWaiting && !isRangeUnchangedSince(state, watch, oldRevision)))
        watch.expire(oldRevision);
      else if (!watch.isWaiting) watch.fallBehind(oldRevision);
    }
    // The remaining watches have missed no event below the compaction floor.
    if (!isDoubtful) this.#publishSince(isLost ? state.compactedRevision : oldRevision);
  }

  /**
   * Delivers the events after `revision` to the waiting watches. It goes event by event, because going watch by watch
   * would scan the whole history for each.
   */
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

  goLive(watch: StoreWatchImpl): void {
    this.#live.add(watch);
  }

  leave(watch: StoreWatchImpl, phase: 'live' | 'catchingUp'): void {
    if (phase === 'live') this.#live.remove(watch);
  }

  close(watch: StoreWatchImpl): void {
    this.#open.delete(watch);
  }
}

export class StoreWatchImpl implements StoreWatch {
  readonly from: StoreKey;
  readonly to: StoreKey;
  readonly #hub: WatchHub;
  readonly #queueBytesMax: number;
  #phase: WatchPhase = { phase: 'catchingUp' };
  /** While catching up: the revision up to which events have been read from the history. */
  #cursor: number;
  #queue: KeyVersionEvent[] = [];
  #queueBytes = 0;
  #waiter: Waiter | undefined;

  constructor(hub: WatchHub, options: StoreWatchOptions) {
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

  /**
   * Queues a live event, and returns true if the reader must be woken. The queue limit does not apply while the reader
   * is waiting, since it is then not too slow.
   */
  push(event: KeyVersionEvent): boolean {
    const bytes = storeEventMemoryBytes(event);
    if (this.#waiter === undefined && this.#queueBytes + bytes > this.#queueBytesMax) {
      // Move the watch's progress back before this event first. With an empty queue, the watch would otherwise report
      // the event as delivered.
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

  /** Returns true if the reader is waiting. It has then read everything, so the watch is live. */
  get isWaiting(): boolean {
    return this.#waiter !== undefined;
  }

  /** Returns true if the watch's queue holds as many events as one call of `next` reads from the history. */
  get isFull(): boolean {
    return this.#queue.length >= CATCH_UP_EVENTS_MAX || this.#queueBytes >= this.#queueBytesMax;
  }

  /** Switches a live watch back to reading the history from `revision`, at its reader's pace. */
  fallBehind(revision: number): void {
    if (this.#phase.phase !== 'live') return;
    this.#hub.leave(this, 'live');
    this.#phase = { phase: 'catchingUp' };
    this.#cursor = revision;
  }

  /** Ends the watch, because the events after `revision` have been compacted. */
  expire(revision: number): void {
    // Move the watch's progress back to `revision` first, or it would report all events of the new state as delivered.
    this.fallBehind(revision);
    this.#hub.mark('store: watch overtaken by compaction');
    this.#end(storeCompactedError('watch', revision, this.#hub.state.compactedRevision));
  }

  #take(): StoreEvent[] {
    const events = this.#queue;
    this.#queue = [];
    this.#queueBytes = 0;
    const last = events.at(-1)!.revision;
    if (last > this.#cursor) this.#cursor = last;
    return events;
  }

  /** Reads from the history until there is something to deliver, or goes live once everything is read. */
  #catchUp(): void {
    const { state } = this.#hub;
    if (this.#cursor + 1 < state.history.first) {
      if (!isRangeUnchangedSince(state, this, this.#cursor)) {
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
        this.#queueBytes += storeEventMemoryBytes(event);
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
    this.#end(new KontikiError('STORE_WATCH_OVERFLOW', message, 'later'));
  }

  #end(fault: KontikiError | undefined): void {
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

/** Creates the STORE_COMPACTED fault, worded for a `read` or a `watch`. */
export function storeCompactedError(what: 'read' | 'watch', revision: number, floor: number): KontikiError {
  return new KontikiError(
    'STORE_COMPACTED',
    `${what} at revision ${revision}, but history begins at ${floor}; list again`,
    'never',
  );
}
