/** The pings of one peer link: whether the other side lives, how far away it is, and what its clock says. */
import type { Clock, Timer } from '#src/base/ports/clock.ts';

export const PING_INTERVAL_MS = 1000;
/**
 * A ping that is due waits at least this long for a frame to go with. Sent alone, pings and their answers are more than a third
 * of what wakes an idle node.
 */
const PING_WAIT_MS = 250;
/** A frame takes a ping along that is due so soon: every fourth heartbeat of an idle leader comes when one is due, or a moment before. */
const PING_SOON_MS = 50;
export const SILENCE_MAX_MS = 5000;
/** A clock is read only from answers that came within this. */
const CLOCK_ROUND_TRIP_MAX_MS = 1000;
/** This many round trips are remembered, one a second. */
const ANSWERS_KEPT = 60;
/** An answer that takes this much longer than the quickest was late: TCP sends a lost packet again after 200 ms at the earliest. */
const LATE_MS = 150;
/** The reason begins with this when a link is given up for its silence. */
export const SILENT = 'silent for';

export class Heartbeat {
  readonly #clock: Clock;
  readonly #send: (id: number) => void;
  readonly #onSilence: (reason: string) => void;
  #nextId = 1;
  #timer: Timer | undefined;
  #dueMs = Infinity;
  #heardMs: number;
  /** The ping that measures the way, until its answer. */
  #pinged: { id: number; atMs: number; busyMs: number } | undefined;
  /** The caller that waits for a sign of life. */
  #asked: { id: number; answered: () => void } | undefined;
  #rttMs: number | undefined;
  /** The last round trips; the oldest is overwritten. */
  readonly #tookMs: number[] = [];
  /** The same without the time in which this thread worked, and so could not see the answer. */
  readonly #waitedMs: number[] = [];
  #answers = 0;
  #late = 0;
  #clockAheadMs: number | undefined;

  /** `send` sends a ping, `onSilence` is called once, when no frame has come for too long. */
  constructor(clock: Clock, send: (id: number) => void, onSilence: (reason: string) => void) {
    this.#clock = clock;
    this.#send = send;
    this.#onSilence = onSilence;
    this.#heardMs = clock.monotonicMs();
  }

  get rttMs(): number | undefined {
    return this.#rttMs;
  }

  /** How many of the last answers were late, as when packets are lost. */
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

  /** A frame is about to leave: a ping that is due goes with it. */
  ride(): void {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs >= this.#dueMs - PING_SOON_MS) this.#beat(nowMs);
  }

  /** A frame has come. */
  heard(): void {
    this.#heardMs = this.#clock.monotonicMs();
  }

  /** A ping was answered, perhaps with the time of day over there. */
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
    // An answer that took long is imprecise: it was written at some moment of that time.
    if (wallMs !== undefined && tookMs <= CLOCK_ROUND_TRIP_MAX_MS)
      this.#clockAheadMs = Math.round(wallMs + tookMs / 2 - this.#clock.wallMs());
  }

  /** Calls back once the other side has answered a ping that was sent after this call. Only one caller waits at a time. */
  whenAlive(answered: () => void): void {
    if (this.#asked === undefined) this.#asked = { id: this.#ping(), answered };
  }

  #ping(): number {
    const id = this.#nextId;
    this.#nextId += 1;
    this.#send(id);
    return id;
  }

  /** All links check at the same moments, and pings do not put that off: Node wakes also for a timer that was cancelled. */
  #wait(): void {
    const pauseMs = this.#clock.shared?.(PING_INTERVAL_MS) ?? PING_INTERVAL_MS;
    this.#timer = this.#clock.after(pauseMs, () => this.#look());
  }

  #look(): void {
    const nowMs = this.#clock.monotonicMs();
    const silentMs = nowMs - this.#heardMs;
    if (silentMs > SILENCE_MAX_MS) {
      this.#dueMs = Infinity;
      this.#onSilence(`${SILENT} ${Math.round(silentMs)} ms`);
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
