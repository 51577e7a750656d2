/**
 * The pings of one peer link, which measure whether the peer is alive, the round-trip time, and the peer's clock
 * offset.
 */
import { FIXED_TEXTS } from '#src/base/fixed-texts.ts';
import type { Clock, Timer } from '#src/base/ports/clock.ts';

export const PING_INTERVAL_MS = 1000;
/**
 * How long a due ping waits to be combined with another outgoing frame. Sent alone, pings and their responses cause
 * more than a third of an idle node's wake-ups.
 */
const PING_WAIT_MS = 250;
/**
 * A ping that is due within this time is sent early, with an outgoing frame. On an idle leader, every fourth heartbeat
 * is sent when a ping is due or just before, and so carries it.
 */
const PING_SOON_MS = 50;
export const LINK_SILENCE_MAX_MS = 5000;
/** The peer's clock is read only from responses that arrive within this time. */
const CLOCK_ROUND_TRIP_MAX_MS = 1000;
/** The number of round-trip samples that are kept, one per second. */
const ANSWERS_KEPT = 60;
/**
 * A response that takes this much longer than the fastest counts as late. TCP retransmits a lost packet after 200 ms at
 * the earliest.
 */
const LATE_MS = 150;

export class LinkHeartbeat {
  readonly #clock: Clock;
  readonly #send: (id: number) => void;
  readonly #onSilence: (reason: string) => void;
  #nextId = 1;
  #timer: Timer | undefined;
  #dueMs = Infinity;
  #heardMs: number;
  /** The unanswered ping that measures the round-trip time. */
  #pinged: { id: number; atMs: number; busyMs: number } | undefined;
  /** The caller that is waiting for proof that the peer is alive. */
  #asked: { id: number; answered: () => void } | undefined;
  #rttMs: number | undefined;
  /** A ring buffer of the latest round-trip times. */
  readonly #tookMs: number[] = [];
  /** The latest round-trip times, minus the time in which this thread was busy and could not see the response. */
  readonly #waitedMs: number[] = [];
  #answers = 0;
  #late = 0;
  #clockAheadMs: number | undefined;

  /** `send` sends a ping. `onSilence` is called once, when no frame has arrived for too long. */
  constructor(clock: Clock, send: (id: number) => void, onSilence: (reason: string) => void) {
    this.#clock = clock;
    this.#send = send;
    this.#onSilence = onSilence;
    this.#heardMs = clock.monotonicMs();
  }

  get rttMs(): number | undefined {
    return this.#rttMs;
  }

  /** The number of recent responses, and how many of them were late, as happens when packets are lost. */
  get late(): { answers: number; late: number } {
    return { answers: this.#tookMs.length, late: this.#late };
  }

  get clockAheadMs(): number | undefined {
    return this.#clockAheadMs;
  }

  get heardAgoMs(): number {
    return this.#clock.monotonicMs() - this.#heardMs;
  }

  start(): void {
    this.#dueMs = this.#clock.monotonicMs() + PING_INTERVAL_MS;
    this.#wait();
  }

  stop(): void {
    this.#dueMs = Infinity;
    this.#timer?.cancel();
  }

  /** Called when a frame is about to be sent, so that a due ping can be included in it. */
  ride(): void {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs >= this.#dueMs - PING_SOON_MS) this.#beat(nowMs);
  }

  /** Records that a frame has arrived. */
  heard(): void {
    this.#heardMs = this.#clock.monotonicMs();
  }

  /** Handles the response to a ping, which may include the peer's wall-clock time. */
  answered(id: number, wallMs: number | undefined): void {
    if (this.#asked?.id === id) {
      const { answered: tell } = this.#asked;
      this.#asked = undefined;
      tell();
    }
    if (this.#pinged?.id !== id) return;
    const tookMs = this.#clock.monotonicMs() - this.#pinged.atMs;
    this.#waitedMs[this.#answers % ANSWERS_KEPT] = tookMs - ((this.#clock.busyMs?.() ?? 0) - this.#pinged.busyMs);
    this.#pinged = undefined;
    this.#rttMs = this.#rttMs === undefined ? tookMs : this.#rttMs * 0.8 + tookMs * 0.2;
    this.#tookMs[this.#answers++ % ANSWERS_KEPT] = tookMs;
    const usualMs = Math.min(...this.#tookMs);
    this.#late = this.#waitedMs.filter((ms) => ms - usualMs > LATE_MS).length;
    // Ignore the time in a slow response, because it could have been written at any moment of the round trip.
    if (wallMs !== undefined && tookMs <= CLOCK_ROUND_TRIP_MAX_MS)
      this.#clockAheadMs = Math.round(wallMs + tookMs / 2 - this.#clock.wallMs());
  }

  /** Calls back once the peer has answered a ping that was sent after this call. Only one caller can wait at a time. */
  whenAlive(answered: () => void): void {
    if (this.#asked === undefined) this.#asked = { id: this.#ping(), answered };
  }

  #ping(): number {
    const id = this.#nextId;
    this.#nextId += 1;
    this.#send(id);
    return id;
  }

  /**
   * Schedules the next liveness check. The checks of all links are aligned, and a ping does not reschedule the timer,
   * because Node.js wakes up even for a cancelled timer.
   */
  #wait(): void {
    const pauseMs = this.#clock.shared?.(PING_INTERVAL_MS) ?? PING_INTERVAL_MS;
    this.#timer = this.#clock.after(pauseMs, () => this.#checkLiveness());
  }

  #checkLiveness(): void {
    const nowMs = this.#clock.monotonicMs();
    const silentMs = nowMs - this.#heardMs;
    if (silentMs > LINK_SILENCE_MAX_MS) {
      this.#dueMs = Infinity;
      this.#onSilence(`${FIXED_TEXTS.linkSilent} ${Math.round(silentMs)} ms`);
      return;
    }
    if (nowMs >= this.#dueMs + PING_WAIT_MS) this.#beat(nowMs);
    this.#wait();
  }

  #beat(atMs: number): void {
    this.#dueMs = atMs + PING_INTERVAL_MS;
    this.#pinged ??= { id: this.#ping(), atMs, busyMs: this.#clock.busyMs?.() ?? 0 };
  }
}
