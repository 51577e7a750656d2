/**
 * The fair queues of one priority level (KEP-1040). The hash of a flow selects a few queues, and a request waits in the
 * shortest of them. So a flood fills few queues, and other flows find free ones. Virtual time decides which queue is served
 * next: a queue with high usage waits until the others have used as much.
 * Pure: callers pass `nowMs`.
 */
import { hash32 } from './configuration.ts';

/** The assumed duration of a request until it has ended (Kubernetes: 3 ms). */
export const ASSUMED_REQUEST_SECONDS = 0.003;

export interface QueuedFlowRequest {
  flow: string;
  /** The number of seats that the request needs; its work is this number times its duration. */
  width: number;
  /** The time of arrival in milliseconds. */
  sinceMs: number;
  dispatch: (done: (nowMs: number) => void) => void;
}

interface Queue {
  waiting: QueuedFlowRequest[];
  /** Seats that the waiting requests need. */
  waitingSeats: number;
  /** Seats that the running requests use. */
  executing: number;
  /** The virtual time at which the next request begins, in seat-seconds. */
  nextStart: number;
}

export class QueueSet {
  readonly #queues: Queue[];
  readonly #handSize: number;
  readonly #lengthLimit: number;
  #virtual = 0;
  #lastMs = 0;
  #executing = 0;
  #length = 0;
  /** The queue index at which the next dispatch starts looking, so that queues with equal virtual time take turns. */
  #turn = 0;

  constructor(settings: { queues: number; handSize: number; queueLengthLimit: number }) {
    this.#queues = Array.from({ length: Math.max(1, settings.queues) }, () => ({
      waiting: [],
      waitingSeats: 0,
      executing: 0,
      nextStart: 0,
    }));
    this.#handSize = Math.min(Math.max(1, settings.handSize), this.#queues.length);
    this.#lengthLimit = settings.queueLengthLimit;
  }

  /** The number of waiting requests. */
  get length(): number {
    return this.#length;
  }

  /** The number of seats that the waiting requests need. */
  get waitingSeats(): number {
    return this.#queues.reduce((sum, queue) => sum + queue.waitingSeats, 0);
  }

  /** Adds a request to its flow's shortest queue. Returns false if that queue is full. */
  enqueue(request: QueuedFlowRequest, nowMs: number): boolean {
    this.#advance(nowMs);
    const queue = this.#shortestOf(shuffleShardQueues(request.flow, this.#queues.length, this.#handSize));
    if (queue.waiting.length >= this.#lengthLimit) return false;
    // An idle queue gets no credit for the time in which it was idle.
    if (isIdle(queue)) queue.nextStart = this.#virtual;
    queue.waiting.push(request);
    queue.waitingSeats += request.width;
    this.#length += 1;
    return true;
  }

  /** Removes a queued request. Returns false if it is no longer queued. */
  remove(request: QueuedFlowRequest, nowMs: number): boolean {
    this.#advance(nowMs);
    for (const queue of this.#queues) {
      const at = queue.waiting.indexOf(request);
      if (at === -1) continue;
      queue.waiting.splice(at, 1);
      queue.waitingSeats -= request.width;
      this.#length -= 1;
      return true;
    }
    return false;
  }

  /**
   * Starts the next request. Returns false if none is queued, or if it needs more seats than are free. No other request
   * may overtake it, because a wide request would otherwise starve behind narrow ones.
   */
  dispatchNext(nowMs: number, hasRoom: (width: number) => boolean): boolean {
    this.#advance(nowMs);
    const found = this.#next();
    const request = found?.queue.waiting[0];
    if (found === undefined || request === undefined || !hasRoom(request.width)) return false;
    const { queue } = found;
    const { width } = request;
    this.#turn = (found.at + 1) % this.#queues.length;
    queue.waiting.shift();
    queue.waitingSeats -= width;
    this.#length -= 1;
    queue.executing += width;
    this.#executing += width;
    queue.nextStart += ASSUMED_REQUEST_SECONDS * width;
    let over = false;
    request.dispatch((endMs) => {
      if (over) return;
      over = true;
      this.#advance(endMs);
      queue.executing -= width;
      this.#executing -= width;
      // Replaces the request's assumed duration with its real duration in the queue's virtual time.
      queue.nextStart += ((endMs - nowMs) / 1000 - ASSUMED_REQUEST_SECONDS) * width;
    });
    return true;
  }

  #next(): { queue: Queue; at: number } | undefined {
    let best: Queue | undefined;
    let bestAt = 0;
    for (let i = 0; i < this.#queues.length; i += 1) {
      const at = (this.#turn + i) % this.#queues.length;
      const queue = this.#queues[at];
      if (queue === undefined || queue.waiting.length === 0) continue;
      if (best !== undefined && queue.nextStart >= best.nextStart) continue;
      best = queue;
      bestAt = at;
    }
    return best === undefined ? undefined : { queue: best, at: bestAt };
  }

  #shortestOf(places: number[]): Queue {
    let best = this.#queues[0] as Queue;
    let least = Number.POSITIVE_INFINITY;
    for (const place of places) {
      const queue = this.#queues[place];
      if (queue === undefined) continue;
      const load = queue.waitingSeats + queue.executing;
      if (load < least) {
        best = queue;
        least = load;
      }
    }
    return best;
  }

  /** Advances virtual time by the elapsed seconds times the seats in use, divided by the number of active queues. */
  #advance(nowMs: number): void {
    const seconds = Math.max(0, nowMs - this.#lastMs) / 1000;
    this.#lastMs = Math.max(this.#lastMs, nowMs);
    if (seconds === 0 || this.#executing === 0) return;
    const active = this.#queues.reduce((sum, queue) => sum + (isIdle(queue) ? 0 : 1), 0);
    if (active > 0) this.#virtual += (seconds * this.#executing) / active;
  }
}

function isIdle(queue: Queue): boolean {
  return queue.waiting.length === 0 && queue.executing === 0;
}

/** Selects `size` distinct queues for a flow, always the same ones (shuffle sharding). */
export function shuffleShardQueues(flow: string, deck: number, size: number): number[] {
  const cards: number[] = [];
  for (let i = 0; i < size; i += 1) {
    let card = hash32(flow, i + 1) % (deck - i);
    // `card` is an index among the queues that were not selected yet, so it is shifted past the selected ones.
    for (const dealt of cards.toSorted((a, b) => a - b)) if (card >= dealt) card += 1;
    cards.push(card);
  }
  return cards;
}
