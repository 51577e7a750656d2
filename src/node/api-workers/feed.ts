/**
 * Replicates a server's state to its API worker processes: a snapshot of the store, then every later change, in the
 * same order and with the same revisions. A worker therefore serves a list, a page at a past revision or a watch from
 * an older revision exactly as the server does.
 */
import { PendingCalls } from '#src/base/pending-calls.ts';
import { createLoop } from '#src/base/loop.ts';
import { assert, errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import type { Clock, Timer } from '#src/base/ports/clock.ts';
import type { StoreEvent, StoreKey, StoreOperation, Transaction } from '#src/base/store/command.ts';
import type { ReadFreshness, StoreReader, StoreView, StoreWatch } from '#src/base/store/view.ts';
import { encodeStoreCommand } from '#src/consensus/store/codec.ts';
import { createStore, type KeyValueStore, StoreSnapshotReader } from '#src/consensus/store/store.ts';
import { QUOTA_COUNTERS_PREFIX } from '#src/server/registry/keys.ts';

export type StateFeedToWorker =
  | { type: 'snapshot'; bytes: Uint8Array }
  | { type: 'snapshotEnd' }
  /** The events up to `revision`, encoded as the command of a log entry. */
  | { type: 'events'; command: Uint8Array; revision: number }
  /**
   * The current values of the quota counters that have changed. Counters have no history, so they may be ahead of the
   * events.
   */
  | { type: 'counters'; values: [StoreKey, number][] }
  /** Compacts the history up to this revision. */
  | { type: 'compact'; revision: number }
  | { type: 'confirmed'; id: number; revision: number }
  | { type: 'unconfirmed'; id: number; code: string; message: string; retry: KontikiError['retry'] }
  /**
   * A heartbeat that the server sends every second. `outage` is the reason why the cluster has no leader, if it has
   * none.
   */
  | { type: 'contact'; ageMs: number | undefined; outage: string | undefined };

export type StateFeedFromWorker =
  /** Acknowledges this many snapshot parts or event commands. */
  | { type: 'took'; count: number }
  /**
   * Requests a linearizable read: the server replies with a revision that includes all writes acknowledged before this
   * message.
   */
  | { type: 'confirm'; id: number };

/** The maximum number of unacknowledged snapshot parts and commands, and how many are acknowledged at a time. */
const UNDER_WAY_MAX = 32;
const REPORTED_AT_ONCE = 8;
/** The maximum number of events in one command. */
const EVENTS_MAX = 1024;
/** The maximum size of the event queue. Beyond it, events are read from the store's history again. */
const QUEUE_BYTES_MAX = 8 * 1024 * 1024;
/**
 * The maximum number of outstanding `confirm` requests. Further reads are batched into the next request, because each
 * one costs the server as much as a small GET.
 */
const QUESTIONS_MAX = 2;
/**
 * How long new reads wait for outstanding `confirm` requests. Without a leader a response takes seconds, and later
 * reads should not wait for the deadline of earlier ones.
 */
const BATCH_TIMEOUT_MS = 50;
const POLL_MS = 1000;
const CONFIRM_MS = 10_000;
/**
 * The session name for replicated commands. It belongs to no proposer, because the server has already decided their
 * outcomes.
 */
const SESSION = 'feed';
const COUNTERS_SESSION = 'feed-counters';
const EVERY_KEY = { from: '', to: '\uffff' };

export interface WorkerStateFeed {
  receive(message: StateFeedFromWorker): void;
  /** Sends changed counters now. Otherwise they are sent with the next events, or with the next confirmed read. */
  sendCounters(): void;
  stop(): void;
}

/**
 * Creates a feed and starts sending at once. `failed` is called when the worker needs a new snapshot, and so a new
 * feed.
 */
export function createWorkerStateFeed(options: {
  store: KeyValueStore;
  reader: StoreReader;
  clock: Clock;
  outage: () => string | undefined;
  send: (message: StateFeedToWorker) => void;
  failed: (why: string) => void;
}): WorkerStateFeed {
  const { store, reader, clock } = options;
  let isOver = false;
  /** Nothing is sent after the feed has stopped, because the channel may belong to the next worker process by then. */
  const send = (message: StateFeedToWorker): void => (isOver ? undefined : options.send(message));
  let underWay = 0;
  let resume: (() => void) | undefined;
  let watch: StoreWatch | undefined;
  let sequence = 0;
  let compacted = 0;
  /** The revision up to which the snapshot and the events have been sent. */
  let sentRevision = 0;
  let hasSnapshot = false;
  const changedCounters = new Set<StoreKey>();
  const unwatchCounters = store.watchCounters((key) => {
    if (key.startsWith(QUOTA_COUNTERS_PREFIX)) changedCounters.add(key);
  });

  function sendCounters(): void {
    if (!hasSnapshot || changedCounters.size === 0) return;
    send({ type: 'counters', values: [...changedCounters].map((key) => [key, store.counter(key)]) });
    changedCounters.clear();
  }

  async function sendWithFlowControl(message: StateFeedToWorker): Promise<void> {
    send(message);
    underWay += 1;
    if (underWay >= UNDER_WAY_MAX) await new Promise<void>((resolve) => (resume = resolve));
  }

  const watchAfter = (afterRevision: number): StoreWatch =>
    store.watch({ ...EVERY_KEY, afterRevision, queueBytesMax: QUEUE_BYTES_MAX });

  async function sendSnapshot(): Promise<number> {
    const snapshot = store.snapshot();
    const { revision } = snapshot;
    compacted = store.compactedRevision;
    // The watch begins now, so that a compaction while the snapshot is sent does not drop the events that follow it.
    watch = watchAfter(revision);
    for (const bytes of snapshot.chunks()) {
      await sendWithFlowControl({ type: 'snapshot', bytes });
      // Yield to the event loop, since each part takes a few milliseconds of work.
      await new Promise<void>((resolve) => clock.soon(resolve));
      if (isOver) snapshot.release();
      if (isOver) break;
    }
    send({ type: 'snapshotEnd' });
    hasSnapshot = true;
    return revision;
  }

  async function sendEvents(events: readonly StoreEvent[]): Promise<void> {
    for (let at = 0; at < events.length; at += EVENTS_MAX) {
      const lot = events.slice(at, at + EVENTS_MAX);
      sequence += 1;
      const items = [{ session: SESSION, sequence, transactions: lot.map(transactionOf) }];
      const command = encodeStoreCommand({ version: 1, type: 'batch', items });
      sendCounters();
      await sendWithFlowControl({ type: 'events', command, revision: lot.at(-1)!.revision });
    }
  }

  async function run(): Promise<void> {
    sentRevision = await sendSnapshot();
    while (!isOver) {
      watch ??= watchAfter(sentRevision);
      try {
        const events = await watch.next();
        if (events === undefined) return;
        await sendEvents(events);
        sentRevision = events.at(-1)!.revision;
      } catch (error) {
        if (!isKontikiError(error, 'STORE_WATCH_OVERFLOW')) throw error;
        watch = undefined;
      }
    }
  }

  async function confirm(id: number): Promise<void> {
    try {
      const { revision } = await reader.confirm({ type: 'linearizable' }, { deadlineMs: CONFIRM_MS });
      sendCounters();
      send({ type: 'confirmed', id, revision });
    } catch (error) {
      const { code, retry } = isKontikiError(error) ? error : { code: 'REPLICA_NOT_READY', retry: 'later' as const };
      send({ type: 'unconfirmed', id, code, message: errorMessageOf(error), retry });
    }
  }

  const loop = createLoop({
    clock,
    pauseMs: POLL_MS,
    run() {
      send({ type: 'contact', ageMs: reader.ageMs(), outage: options.outage() });
      // A worker cannot compact what it has not received, and would keep that history until the next compaction.
      const revision = Math.min(store.compactedRevision, sentRevision);
      if (revision <= compacted) return;
      compacted = revision;
      send({ type: 'compact', revision: compacted });
    },
  });
  function stop(): void {
    isOver = true;
    loop.stop();
    unwatchCounters();
    watch?.cancel();
    resume?.();
  }
  run().then(
    () => undefined,
    (error: unknown) => {
      if (!isOver) options.failed(errorMessageOf(error));
      stop();
    },
  );
  loop.start(0);
  return {
    receive(message) {
      if (message.type === 'confirm') return void confirm(message.id);
      underWay -= message.count;
      const next = resume;
      resume = undefined;
      next?.();
    },
    sendCounters,
    stop,
  };
}

function transactionOf(event: StoreEvent): Transaction {
  const { key, value } = event;
  if (event.type === 'delete') return { conditions: [], operations: [{ type: 'delete', key }] };
  const { bytes, revisionAt, revisionLength } = value;
  const halves = { head: bytes.subarray(0, revisionAt), tail: bytes.subarray(revisionAt + revisionLength) };
  return { conditions: [], operations: [{ type: 'put', key, ...halves }] };
}

interface Waiting {
  revision: number;
  timer: Timer | undefined;
  resolve: (view: StoreView) => void;
}

/**
 * The worker's side of the feed. All reads in one event-loop turn are confirmed by a single request, as on the server
 * itself.
 */
export class WorkerStoreReader implements StoreReader {
  readonly #clock: Clock;
  readonly #send: (message: StateFeedFromWorker) => void;
  readonly #store = createStore();
  #snapshot: StoreSnapshotReader | undefined = new StoreSnapshotReader();
  #received = 0;
  #counterChanges = 0;
  #contact: { atMs: number; ageMs: number } | undefined;
  outage: string | undefined;
  /** Reads that are not yet covered by a `confirm` request. */
  #unasked: { resolve: (view: StoreView) => void; reject: (error: unknown) => void }[] = [];
  /** The outstanding `confirm` requests, each of which is answered with a revision. */
  readonly #asked = new PendingCalls<number>();
  #isAskDue = false;
  #batchTimer: Timer | undefined;
  #waiting: Waiting[] = [];
  readonly #ready = Promise.withResolvers<void>();

  constructor(clock: Clock, send: (message: StateFeedFromWorker) => void) {
    this.#clock = clock;
    this.#send = send;
  }

  /** Resolves when the complete snapshot has arrived. */
  get ready(): Promise<void> {
    return this.#ready.promise;
  }

  receive(message: StateFeedToWorker): void {
    switch (message.type) {
      case 'snapshot':
        this.#snapshot!.push(message.bytes);
        return this.#acknowledge();
      case 'snapshotEnd':
        this.#store.install(this.#snapshot!);
        this.#snapshot = undefined;
        for (const session of [SESSION, COUNTERS_SESSION])
          this.#apply(encodeStoreCommand({ version: 1, type: 'openSession', session }));
        this.#ready.resolve();
        return;
      case 'events':
        this.#apply(message.command);
        assert(
          this.#store.revision === message.revision,
          'the copy is at revision %, the server at %',
          this.#store.revision,
          message.revision,
        );
        this.#acknowledge();
        return this.#applied();
      case 'counters':
        return this.#setCounters(message.values);
      case 'compact':
        return this.#compact(message.revision);
      case 'confirmed':
        this.#asked.resolve(message.id, message.revision);
        return this.#askLater();
      case 'unconfirmed':
        this.#asked.reject(message.id, new KontikiError(message.code, message.message, message.retry));
        return this.#askLater();
      case 'contact': {
        const { ageMs } = message;
        this.#contact = ageMs === undefined ? undefined : { atMs: this.#clock.monotonicMs(), ageMs };
        this.outage = message.outage;
      }
    }
  }

  #acknowledge(): void {
    this.#received += 1;
    if (this.#received % REPORTED_AT_ONCE === 0) this.#send({ type: 'took', count: REPORTED_AT_ONCE });
  }

  local(): StoreView {
    return this.#store;
  }

  ageMs(): number | undefined {
    return this.#contact && this.#contact.ageMs + this.#clock.monotonicMs() - this.#contact.atMs;
  }

  confirm(freshness: ReadFreshness, { deadlineMs }: { deadlineMs: number }): Promise<StoreView> {
    const { revision } = this.#store;
    if (freshness.type === 'any' || (freshness.type === 'atLeast' && revision >= freshness.revision))
      return Promise.resolve(this.#store);
    return new Promise((resolve, reject) => {
      if (freshness.type === 'linearizable') {
        this.#unasked.push({ resolve, reject });
        return this.#askLater();
      }
      const waiting: Waiting = { revision: freshness.revision, resolve, timer: undefined };
      waiting.timer = this.#clock.after(deadlineMs, () => {
        this.#waiting = this.#waiting.filter((one) => one !== waiting);
        const message = `revision ${freshness.revision} was asked for, this server has ${this.#store.revision}`;
        reject(new KontikiError('REPLICA_FUTURE_REVISION', message, 'later'));
      });
      this.#waiting.push(waiting);
    });
  }

  #askLater(): void {
    if (this.#isAskDue || this.#unasked.length === 0) return;
    if (this.#asked.size < QUESTIONS_MAX) {
      this.#isAskDue = true;
      this.#clock.endOfTurn(() => this.#ask());
    } else this.#batchTimer ??= this.#clock.after(BATCH_TIMEOUT_MS, () => this.#ask());
  }

  #ask(): void {
    this.#isAskDue = false;
    this.#batchTimer?.cancel();
    this.#batchTimer = undefined;
    if (this.#unasked.length === 0) return;
    const readers = this.#unasked;
    this.#unasked = [];
    this.#asked
      .call((id) => this.#send({ type: 'confirm', id }))
      .then(
        (revision) => readers.forEach(({ resolve }) => this.#await({ revision, resolve })),
        (error: unknown) => readers.forEach(({ reject }) => reject(error)),
      );
  }

  /**
   * Resolves a read once the store has reached its revision, because the confirmation may arrive before the events that
   * precede it.
   */
  #await({ revision, resolve }: Pick<Waiting, 'revision' | 'resolve'>): void {
    if (this.#store.revision >= revision) resolve(this.#store);
    else this.#waiting.push({ revision, resolve, timer: undefined });
  }

  #applied(): void {
    if (this.#waiting.length === 0) return;
    const { revision } = this.#store;
    const ready = this.#waiting.filter((one) => one.revision <= revision);
    if (ready.length === 0) return;
    this.#waiting = this.#waiting.filter((one) => one.revision > revision);
    for (const { timer, resolve } of ready) {
      timer?.cancel();
      resolve(this.#store);
    }
  }

  /** Compacts the history as the leader does: it first records the history floors of the kinds that lose no events. */
  #compact(revision: number): void {
    const floors = this.#store.floorsThrough(revision);
    if (floors !== undefined) this.#changeCounters([floors]);
    this.#apply(encodeStoreCommand({ version: 1, type: 'compact', revision }));
  }

  #setCounters(values: readonly [StoreKey, number][]): void {
    const changes = values.map(([key, value]): StoreOperation => {
      return { type: 'addBounded', key, delta: value - this.#store.counter(key), max: Number.MAX_SAFE_INTEGER };
    });
    this.#changeCounters(changes.map((change) => ({ conditions: [], operations: [change] })));
  }

  #changeCounters(transactions: Transaction[]): void {
    this.#counterChanges += 1;
    const items = [{ session: COUNTERS_SESSION, sequence: this.#counterChanges, transactions }];
    this.#apply(encodeStoreCommand({ version: 1, type: 'batch', items }));
  }

  #apply(data: Uint8Array): void {
    this.#store.apply({ index: this.#store.appliedIndex + 1, term: 0, data });
  }
}
