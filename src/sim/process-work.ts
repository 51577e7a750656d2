/**
 * Makes work take time in an experiment: each simulated process has one queue, which its messages and requests share.
 * Timers and the disk do not wait in it, but whatever they cause to be sent does.
 */
import { assert } from '#src/base/errors.ts';
import type { WorkCosts } from '#src/sim/work-costs.ts';
import type { SimWorld } from './clock.ts';
import { PausableTime } from './pausable-time.ts';

/**
 * A turn takes requests for this much work, and leaves the others waiting. A real process reads a bounded amount from each
 * connection in one turn, so a backlog of clients does not keep the messages of its peers waiting behind it.
 */
const TURN_REQUESTS_MS = 50;

/**
 * A request that costs this much is worked on in slices, as all long work of a node is, so messages pass it. Such requests
 * wait for each other as at a single server of queueing theory.
 */
const LONG_REQUEST_MS = 5;

export class ProcessWork {
  readonly #world: SimWorld;
  readonly #costs: WorkCosts;
  readonly #queues: Map<string, ProcessQueue>;
  readonly #drawRequestMs: (() => number) | undefined;
  /** While this is false, no queue is full. */
  isBounded = true;

  /** `names` are the processes whose work takes time. `drawRequestMs` replaces the fixed cost of a request. */
  constructor(world: SimWorld, costs: WorkCosts, names: readonly string[], drawRequestMs?: () => number) {
    this.#world = world;
    this.#drawRequestMs = drawRequestMs;
    this.#costs = costs;
    this.#queues = new Map(names.map((name) => [name, new ProcessQueue(world, costs.turnMs ?? 0)]));
  }

  /** The requests that wait for their work or get it, in all processes. */
  get queuedRequests(): number {
    let count = 0;
    for (const { requests } of this.#queues.values()) count += requests;
    return count;
  }

  /** A paused process does no work, and its queue grows. */
  setPaused(name: string, isPaused: boolean): void {
    const queue = this.#queues.get(name);
    queue?.time.setPaused(isPaused);
    if (isPaused) for (const listener of queue?.pauseListeners ?? []) listener();
  }

  /** A process loses its queue when it dies. What was in it still ends, so that no caller waits for ever. */
  crash(name: string): void {
    const old = this.#queues.get(name);
    if (old === undefined) return;
    const { busyMs, revision, paidWrites } = old;
    const next = Object.assign(new ProcessQueue(this.#world, this.#costs.turnMs ?? 0), {
      busyMs,
      revision,
      paidWrites,
    });
    this.#queues.set(name, next);
    old.time.setPaused(false);
  }

  /** Returns true if messages between these two cost anything. A client's traffic is part of its request. */
  covers(from: string, to: string): boolean {
    return from !== to && this.#queues.has(from) && this.#queues.has(to);
  }

  /** Charges the sender of a message, and returns the time until the message leaves. */
  send(name: string, bytes: number): number {
    return this.#queueOf(name).spend(this.#costs.messageMs + this.#bytesMs(bytes));
  }

  /** Charges the receiver of a message, and calls `deliver` when its turn has come. */
  receive(name: string, bytes: number, deliver: () => void): void {
    this.#queueOf(name).take(this.#costs.messageMs + this.#bytesMs(bytes), deliver);
  }

  /** Charges the member that gets `count` writes with values of `bytes` in all, and calls `begin` when it is their turn. */
  request(name: string, { count, bytes }: { count: number; bytes: number }, begin: () => void): void {
    this.#queueOf(name).paidWrites += count;
    this.#takeRequest(name, this.#requestsMs(count) + this.#bytesMs(bytes), begin);
  }

  read(name: string, begin: () => void): void {
    this.#takeRequest(name, this.#costs.readMs ?? this.#requestsMs(1), begin);
  }

  /** Resolves when the read has had its work, or the process is paused: its client must then be able to time out. */
  readUnlessPaused(name: string): Promise<void> {
    const { time, pauseListeners } = this.#queueOf(name);
    return new Promise((resolve) => {
      const end = (): void => resolve(void pauseListeners.delete(end));
      pauseListeners.add(end);
      this.read(name, end);
      if (time.isPaused) end();
    });
  }

  #requestsMs(count: number): number {
    if (this.#drawRequestMs === undefined) return count * this.#costs.requestMs;
    return Array.from({ length: count }, this.#drawRequestMs).reduce((sum, ms) => sum + ms, 0);
  }

  /** The caller must then refuse a request, in the way of its tier. */
  isFull(name: string): boolean {
    return this.isBounded && this.#queueOf(name).requests >= (this.#costs.queueMax ?? Infinity);
  }

  #takeRequest(name: string, costMs: number, begin: () => void): void {
    const queue = this.#queueOf(name);
    queue.requests += 1;
    const deliver = (): void => {
      queue.requests -= 1;
      begin();
    };
    if (this.#costs.isLifo === true) queue.stackRequest(costMs, deliver);
    else queue.takeRequest(costMs, deliver, this.#drawRequestMs !== undefined);
  }

  /**
   * Charges a member for the writes that have brought its store to this revision. Those that it got as requests are paid
   * for already, and so are those that it applies again after a restart.
   */
  applyUpTo(name: string, revision: number): void {
    const queue = this.#queueOf(name);
    if (revision <= queue.revision) return;
    const paid = Math.min(queue.paidWrites, revision - queue.revision);
    queue.spendInSlices((revision - queue.revision - paid) * (this.#costs.applyMs ?? 0));
    queue.paidWrites -= paid;
    queue.revision = revision;
  }

  /** Returns the time that each process has worked so far. */
  busyMs(): number[] {
    return [...this.#queues.values()].map(({ busyMs }) => busyMs);
  }

  #bytesMs(bytes: number): number {
    return (bytes / 1000) * this.#costs.kilobyteMs;
  }

  #queueOf(name: string): ProcessQueue {
    const queue = this.#queues.get(name);
    assert(queue !== undefined, `${name} is no process of this experiment`);
    return queue;
  }
}

interface WorkItem {
  costMs: number;
  deliver: () => void;
  isRequest: boolean;
}

/**
 * The queue of one process. It works in turns, as an event loop does: a turn takes everything that waits, and hands it
 * to the process in one event at its end. The process then sends one batch for all of it. A queue that handed its items
 * over one by one would make a leader send one append for each write, however busy it is, and the ceiling of
 * throughput would fall with the number of members much faster than on real nodes.
 */
class ProcessQueue {
  readonly time: PausableTime;
  readonly pauseListeners = new Set<() => void>();
  readonly #turnMs: number;
  /** The time at which all work that was begun is done. */
  #freeMs = 0;
  /** The time at which the work of `spendInSlices` is done too. */
  #slicesEndMs = 0;
  #waiting: WorkItem[] = [];
  /** The requests that earlier turns have left, oldest first. */
  readonly #backlog: WorkItem[] = [];
  /** With LIFO: the requests that wait, and those that the process has taken up. */
  readonly #stack: WorkItem[] = [];
  readonly #popped = { count: 0, ms: 0 };
  requests = 0;
  #longRequests = 0;
  #isInTurn = false;
  busyMs = 0;
  /** The store's revision up to which writes are charged, and the number of later ones that were charged as requests. */
  revision = 0;
  paidWrites = 0;

  constructor(world: SimWorld, turnMs: number) {
    this.time = new PausableTime(world);
    this.#turnMs = turnMs;
  }

  /** Adds work that the process has already decided on, and returns the time until it is done. */
  spend(costMs: number): number {
    const nowMs = this.time.nowMs();
    this.#freeMs = Math.max(nowMs, this.#freeMs) + costMs;
    if (this.#slicesEndMs > nowMs) this.#slicesEndMs += costMs;
    this.busyMs += costMs;
    return this.#freeMs - nowMs;
  }

  /**
   * Adds work that delays requests, but no messages. A real member applies in slices, and acknowledges an append
   * between two of them. If that waited for all, a leader and its followers would work in turns.
   */
  spendInSlices(costMs: number): void {
    if (costMs === 0) return;
    this.#slicesEndMs = Math.max(this.time.nowMs(), this.#freeMs, this.#slicesEndMs) + costMs;
    this.busyMs += costMs;
  }

  /** A request also waits for what is left of the slices. */
  takeRequest(costMs: number, deliver: () => void, isDrawn = false): void {
    // A short request must not make the messages wait for the long ones before it. Drawn ones form one queue, however short.
    if (isDrawn || costMs >= LONG_REQUEST_MS || this.#longRequests > 0) return this.#takeInSlices(costMs, deliver);
    this.#freeMs = Math.max(this.#freeMs, this.#slicesEndMs);
    this.take(costMs, deliver, true);
  }

  /** Holds a request back until the process is free for it, so that newer ones can pass it. */
  stackRequest(costMs: number, deliver: () => void): void {
    this.#stack.push({ costMs, deliver, isRequest: true });
    this.#popRequests();
  }

  /** A long request is worked on alone, and short ones share a turn. */
  #popRequests(): void {
    for (let next = this.#stack.at(-1); next !== undefined; next = this.#stack.at(-1)) {
      const { costMs, deliver } = next;
      if (this.#popped.count > 0 && this.#popped.ms + costMs > LONG_REQUEST_MS) return;
      this.#stack.pop();
      this.#popped.count += 1;
      this.#popped.ms += costMs;
      this.takeRequest(costMs, () => {
        this.#popped.count -= 1;
        this.#popped.ms -= costMs;
        deliver();
        this.#popRequests();
      });
    }
  }

  #takeInSlices(costMs: number, deliver: () => void): void {
    const isLong = Number(costMs >= LONG_REQUEST_MS);
    this.spendInSlices(costMs);
    this.#longRequests += isLong;
    this.time.after(this.#slicesEndMs - this.time.nowMs(), () => {
      this.#longRequests -= isLong;
      deliver();
    });
  }

  take(costMs: number, deliver: () => void, isRequest = false): void {
    this.#waiting.push({ costMs, deliver, isRequest });
    this.#turnLater();
  }

  #turnLater(): void {
    if (this.#isInTurn || this.#waiting.length + this.#backlog.length === 0) return;
    this.#isInTurn = true;
    // Two steps, because the process sends at the end of the present event, and the next turn begins after that work.
    this.time.after(0, () => this.time.after(this.spend(0), () => this.#turn()));
  }

  #turn(): void {
    const items: WorkItem[] = [];
    let roomMs = TURN_REQUESTS_MS;
    const admit = (item: WorkItem): void => {
      items.push(item);
      if (item.isRequest) roomMs -= item.costMs;
    };
    while (roomMs > 0 && this.#backlog.length > 0) admit(this.#backlog.shift()!);
    for (const item of this.#waiting)
      if (item.isRequest && roomMs <= 0) this.#backlog.push(item);
      else admit(item);
    this.#waiting = [];
    this.time.after(this.spend(items.reduce((sum, { costMs }) => sum + costMs, this.#turnMs)), () => {
      for (const { deliver } of items) deliver();
      this.#isInTurn = false;
      this.#turnLater();
    });
  }
}
