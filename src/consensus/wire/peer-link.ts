/**
 * One peer link: hello, messages, requests.
 */
import type { Clock, Timer, Log } from '#src/base/ports/clock.ts';
import type { Link } from '#src/base/ports/transport.ts';
import { Fault, isFault, messageOf } from '#src/base/fault.ts';
import {
  checkHello,
  decodePeerFrame,
  encodeFrame,
  FRAME_MESSAGES_MAX,
  type Hello,
  type PeerMessage,
} from './frames.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';

const HANDLER_FAILS: ExpiringProblemKind = {
  part: 'links',
  effect: 'Requests of other nodes to this one fail.',
  remedy: "This is a bug: please report it with 'kontiki report'.",
  expiresMs: 60_000,
};

/** Fire-and-forget messages are dropped above this; consensus sends them again. */
const SEND_BUFFER_BYTES_MAX = 16 * 1024 * 1024;
const REQUESTS_MAX = 10_000;

export interface PeerLink {
  readonly hello: Hello | undefined;
  send(message: PeerMessage): void;
  request(method: string, payload: unknown, timeoutMs: number): Promise<unknown>;
  rttMs(): number | undefined;
  /** How far the other side's wall clock is ahead of ours. */
  clockAheadMs(): number | undefined;
  /** Milliseconds since the last frame of the other side, which answers a ping every second. */
  heardAgoMs(): number;
  late(): { answers: number; late: number };
  /**
   * Call back once the other side has answered a question that was asked after this call: then its process lives. Only one caller
   * waits at a time.
   */
  whenAlive(answered: () => void): void;
  close(reason: string): void;
}

export interface PeerLinkOptions {
  link: Link;
  clock: Clock;
  log: Log;
  hello: Hello;
  /** Judge the other side's hello; a fault refuses the link. It may have come before this link is returned. */
  admit: (hello: Hello, self: PeerLink) => void;
  onMessage: (channel: string, payload: unknown) => void;
  onRequest: (method: string, payload: unknown) => Promise<unknown>;
  /** Requests answered at the same time; above, they are refused. */
  servesMax?: number;
  onClose: (reason: string, self: PeerLink) => void;
  /** Whether this refusal is in the log already: a removed member that still runs asks again and again. */
  isToldRefusal?: (reason: string) => boolean;
}

export function createPeerLink(options: PeerLinkOptions): PeerLink {
  const { link, clock, log, servesMax = Infinity } = options;
  const peer = link.peer.commonName;
  const calls = new Calls(clock, peer);
  const outbox = new Outbox({ link, clock, onUnread: end, onSmallFrame: () => heartbeat.ride() });
  const heartbeat = new Heartbeat(clock, (id) => outbox.post(['p', id], 8), end);
  const answer = createAnswers({ outbox, log, peer, onRequest: options.onRequest, servesMax });
  let other: Hello | undefined;
  let nextId = 1;
  let closed = false;

  function handle(message: PeerMessage): void {
    if (message[0] === 'h') {
      const hello = checkHello(message[1]);
      options.admit(hello, self);
      other = hello;
      return;
    }
    if (!other) throw new Fault('WIRE_FRAME', 'a message before hello', 'never');
    switch (message[0]) {
      case 'm':
        options.onMessage(message[1], message[2]);
        break;
      case 'q':
        answer(message[1], message[2], message[3]);
        break;
      case 'r':
        calls.resolve(message[1], message[2]);
        break;
      case 'f': {
        const retry = message[4] === 'later' || message[4] === 'elsewhere' ? message[4] : 'never';
        calls.reject(message[1], new Fault(message[2], message[3], retry));
        break;
      }
      case 'p':
        outbox.post(other.clocks === true ? ['t', message[1], Math.round(clock.wallMs())] : ['o', message[1]], 8);
        break;
      default:
        heartbeat.answered(message[1], message[2]);
    }
  }

  function end(reason: string): void {
    if (closed) return;
    closed = true;
    outbox.close();
    heartbeat.stop();
    link.close(reason);
    calls.end(new Fault('WIRE_LOST', `the link to ${peer} was lost (${reason}); the outcome is unknown`, 'later'));
    options.onClose(reason, self);
  }

  const self: PeerLink = {
    get hello() {
      return other;
    },
    send(message) {
      if (link.bufferedBytes() <= SEND_BUFFER_BYTES_MAX) outbox.post(message, estimateBytes(message));
    },
    request(method, payload, timeoutMs) {
      // A request on a closed link would wait for ever.
      if (closed) {
        const why = `the link to ${peer} is closed; ${method} was not sent`;
        return Promise.reject(new Fault('WIRE_UNREACHABLE', why, 'later'));
      }
      if (calls.size >= REQUESTS_MAX) {
        const why = `${REQUESTS_MAX} requests to ${peer} wait for their answers`;
        return Promise.reject(new Fault('WIRE_OVERLOADED', why, 'later'));
      }
      const id = nextId;
      nextId += 1;
      const answered = calls.begin(id, method, timeoutMs);
      outbox.post(['q', id, method, payload], estimateBytes(payload));
      return answered;
    },
    rttMs: () => heartbeat.rttMs,
    clockAheadMs: () => heartbeat.clockAheadMs,
    heardAgoMs: () => heartbeat.heardAgoMs,
    late: () => heartbeat.late,
    whenAlive: (answered) => heartbeat.whenAlive(answered),
    close: end,
  };

  // Before everything else, also before answers to frames that came early.
  outbox.post(['h', options.hello], 128);
  link.onFrame((frame) => {
    heartbeat.heard();
    try {
      for (const message of decodePeerFrame(frame)) if (!closed) handle(message);
    } catch (error) {
      // Our own mistakes are not a peer's: they must stop the node, not the link.
      if (!isFault(error)) throw error;
      const level = options.isToldRefusal?.(error.message) === true ? 'debug' : 'warn';
      log[level]('a peer link is refused', { peer, code: error.code, error: error.message });
      end(error.message);
    }
  });
  link.onClose(end);
  if (!closed) heartbeat.start();
  return self;
}

/** Answers the requests that come over one peer link. */

interface AnswersOptions {
  outbox: Outbox;
  log: Log;
  /** The name of the other side. */
  peer: string;
  onRequest: (method: string, payload: unknown) => Promise<unknown>;
  /** Requests answered at the same time; above, they are refused. */
  servesMax: number;
}

/** Returns the function that answers one request. */
function createAnswers({
  outbox,
  log,
  peer,
  onRequest,
  servesMax,
}: AnswersOptions): (id: number, method: string, payload: unknown) => void {
  let serving = 0;

  function refuse(id: number, method: string, error: unknown): void {
    if (!isFault(error)) log.error('a request handler failed', { method, error: messageOf(error) }, HANDLER_FAILS);
    const fault = isFault(error) ? error : new Fault('WIRE_HANDLER', `${method} failed: ${messageOf(error)}`, 'never');
    outbox.post(['f', id, fault.code, fault.message, fault.retry], 256);
  }

  return (id, method, payload) => {
    if (serving >= servesMax) {
      const why = `${servesMax} requests of ${peer} are under way; wait for answers`;
      refuse(id, method, new Fault('WIRE_OVERLOADED', why, 'later'));
      return;
    }
    let answer: Promise<unknown>;
    try {
      answer = onRequest(method, payload);
    } catch (error) {
      refuse(id, method, error);
      return;
    }
    serving += 1;
    answer.then(
      (result) => {
        serving -= 1;
        outbox.post(['r', id, result], estimateBytes(result));
      },
      (error: unknown) => {
        serving -= 1;
        refuse(id, method, error);
      },
    );
  };
}

/** Not below what a sum of times can show: else the timer fires again at the same moment, for ever. */
const EARLY_MS = 0.1;

type Call = {
  method: string;
  timeoutMs: number;
  deadlineMs: number;
  resolve: (value: unknown) => void;
  reject: (fault: Fault) => void;
};

/** Requests of one link that wait for their answers, with one timer for all deadlines: most are answered long before. */
export class Calls {
  readonly #clock: Clock;
  readonly #peer: string;
  readonly #waiting = new Map<number, Call>();
  #timer: Timer | undefined;
  #timerAtMs = Infinity;

  constructor(clock: Clock, peer: string) {
    this.#clock = clock;
    this.#peer = peer;
  }

  get size(): number {
    return this.#waiting.size;
  }

  /** Settles with `resolve` or `reject` for this id; WIRE_TIMEOUT after the time. */
  begin(id: number, method: string, timeoutMs: number): Promise<unknown> {
    const deadlineMs = this.#clock.monotonicMs() + timeoutMs;
    if (deadlineMs < this.#timerAtMs) this.#arm(deadlineMs, timeoutMs);
    return new Promise((resolve, reject) => {
      this.#waiting.set(id, { method, timeoutMs, deadlineMs, resolve, reject });
    });
  }

  resolve(id: number, value: unknown): void {
    const call = this.#waiting.get(id);
    this.#waiting.delete(id);
    call?.resolve(value);
  }

  reject(id: number, fault: Fault): void {
    const call = this.#waiting.get(id);
    this.#waiting.delete(id);
    call?.reject(fault);
  }

  /** The link is gone. */
  end(fault: Fault): void {
    this.#timer?.cancel();
    for (const id of [...this.#waiting.keys()]) this.reject(id, fault);
  }

  #arm(atMs: number, delayMs: number): void {
    this.#timer?.cancel();
    this.#timerAtMs = atMs;
    this.#timer = this.#clock.after(delayMs, () => this.#expire());
  }

  #expire(): void {
    this.#timerAtMs = Infinity;
    const nowMs = this.#clock.monotonicMs();
    let nextMs = Infinity;
    for (const [id, { method, timeoutMs, deadlineMs }] of this.#waiting) {
      if (deadlineMs > nowMs + EARLY_MS) {
        nextMs = Math.min(nextMs, deadlineMs);
        continue;
      }
      const why = `${this.#peer} did not answer ${method} within ${timeoutMs} ms; the outcome is unknown`;
      this.reject(id, new Fault('WIRE_TIMEOUT', why, 'later'));
    }
    if (nextMs < Infinity) this.#arm(nextMs, nextMs - nowMs);
  }
}

/** A rough size of a value in a frame, so that frames can be cut without encoding twice. */
function estimateBytes(value: unknown, depth = 0): number {
  if (value instanceof Uint8Array) return value.length + 4;
  if (typeof value === 'string') return value.length + 4;
  if (typeof value !== 'object' || value === null || depth > 6) return 8;
  let size = 8;
  if (Array.isArray(value)) for (const inner of value) size += estimateBytes(inner, depth + 1);
  else for (const key in value) size += estimateBytes((value as Record<string, unknown>)[key], depth + 1);
  return size;
}

/** Requests and answers are not dropped: a peer that lets so much of them wait does not read, and the link ends. */
const UNREAD_BYTES_MAX = 64 * 1024 * 1024;
/** A frame is begun anew above this, so that a heartbeat does not wait behind a large one. */
const FRAME_BYTES_TARGET = 256 * 1024;
/** A frame up to this is as quick as a ping alone, also on a slow link. */
const SMALL_FRAME_BYTES = 1024;

/** Gathers the messages of one turn of the event loop into frames. */
class Outbox {
  readonly #link: Link;
  readonly #clock: Clock;
  readonly #onUnread: (reason: string) => void;
  readonly #onSmallFrame: () => void;
  #messages: PeerMessage[] = [];
  #bytes = 0;
  #isDue = false;
  #isClosed = false;
  readonly #flushNow = (): void => this.#flush();

  constructor(options: {
    link: Link;
    clock: Clock;
    /** Called when the other side does not read. */
    onUnread: (reason: string) => void;
    /** Called before a small frame leaves: what is posted then goes with it. */
    onSmallFrame: () => void;
  }) {
    this.#link = options.link;
    this.#clock = options.clock;
    this.#onUnread = options.onUnread;
    this.#onSmallFrame = options.onSmallFrame;
  }

  /** Sends the message at the end of this turn. `bytes` is its size, roughly. */
  post(message: PeerMessage, bytes: number): void {
    if (this.#isClosed) return;
    const isFull = this.#messages.length >= FRAME_MESSAGES_MAX;
    if (isFull || (this.#messages.length > 0 && this.#bytes + bytes > FRAME_BYTES_TARGET)) this.#flush();
    this.#messages.push(message);
    this.#bytes += bytes;
    if (this.#isDue) return;
    this.#isDue = true;
    this.#clock.endOfTurn(this.#flushNow);
  }

  close(): void {
    this.#isClosed = true;
  }

  #flush(): void {
    if (this.#messages.length > 0 && this.#bytes <= SMALL_FRAME_BYTES) this.#onSmallFrame();
    this.#isDue = false;
    if (this.#isClosed || this.#messages.length === 0) return;
    const messages = this.#messages;
    this.#messages = [];
    this.#bytes = 0;
    this.#link.send(encodeFrame(messages));
    const unread = this.#link.bufferedBytes();
    if (unread > UNREAD_BYTES_MAX)
      this.#onUnread(`${this.#link.peer.commonName} does not read: ${unread} bytes wait for it`);
  }
}

// The pings of one peer link: whether the other side lives, how far away it is, and what its clock says.

export const PING_INTERVAL_MS = 1000;
/**
 * A ping that is due waits at least so long for a frame to go with. Sent alone, pings and their answers are more than a third of what wakes an
 * idle node.
 */
const PING_WAIT_MS = 250;
/** A frame takes a ping along that is due so soon: every fourth heartbeat of an idle leader comes when one is due, or a moment before. */
const PING_SOON_MS = 50;
export const SILENCE_MAX_MS = 5000;
/** A clock is read only from answers that came within this. */
const CLOCK_ROUND_TRIP_MAX_MS = 1000;
/** So many round trips are remembered, one a second. */
const ANSWERS_KEPT = 60;
/** An answer that takes so much longer than the quickest was late: TCP sends a lost packet again after 200 ms at the earliest. */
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
  #pinged: { id: number; atMs: number } | undefined;
  /** The caller that waits for a sign of life. */
  #asked: { id: number; answered: () => void } | undefined;
  #rttMs: number | undefined;
  /** The last round trips; the oldest is overwritten. */
  readonly #tookMs: number[] = [];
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
    this.#pinged = undefined;
    this.#rttMs = this.#rttMs === undefined ? tookMs : this.#rttMs * 0.8 + tookMs * 0.2;
    this.#tookMs[this.#answers++ % ANSWERS_KEPT] = tookMs;
    const usualMs = Math.min(...this.#tookMs);
    this.#late = this.#tookMs.filter((ms) => ms - usualMs > LATE_MS).length;
    // An answer that took long tells little: it was written at some moment of that time.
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

  /** All links look at the same moments, and pings do not put that off: Node wakes also for a timer that was cancelled. */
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
    this.#pinged ??= { id: this.#ping(), atMs };
  }
}
