/**
 * Multiplexes streams over one bulk link. The side that dialed the link opens the streams. While any are open, both
 * sides send pings; otherwise a connection that the peer has lost would keep its streams open until TCP times out.
 */
import { errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import { FIXED_TEXTS } from '#src/base/fixed-texts.ts';
import type { Clock, Timer } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { ByteStream } from '#src/base/ports/peers.ts';
import type { TransportLink } from '#src/base/ports/transport.ts';
import { type BulkStreamEndpoint, createBulkStreamEndpoint } from './byte-stream.ts';
import { type BulkMessage, decodeBulkFrame, encodeWireFrame, type PeerHello, validatePeerHello } from './frames.ts';
import { LINK_SILENCE_MAX_MS, PING_INTERVAL_MS } from './heartbeat.ts';

/**
 * A ping is a request to open a stream that does not exist. A peer of any release responds that there is no such
 * method, which shows that it is alive. Real stream ids start at 1.
 */
const PING = { id: 0, method: 'ping' };
/**
 * The number of unanswered pings after which the link is dead. Pings are counted rather than timed, because after a
 * pause of this process, frames that arrived meanwhile are still unread.
 */
const UNANSWERED_MAX = Math.round(LINK_SILENCE_MAX_MS / PING_INTERVAL_MS);
export const STREAMS_PER_LINK_MAX = 1024;

export type StreamHandler = (header: unknown, stream: ByteStream) => Promise<void>;

export interface BulkLink {
  open(method: string, header: unknown): Promise<ByteStream>;
  /** Pings the peer even if no stream is open, and closes the link if there is no response. */
  probe(): void;
  close(reason: string): void;
  onClose(handle: () => void): void;
}

interface BulkLinkOptions {
  link: TransportLink;
  clock: Clock;
  hello: PeerHello;
  log: Log;
  /** Checks the peer's hello. A fault rejects the link. */
  admit: (hello: PeerHello) => void;
  handlerOf: (method: string) => StreamHandler | undefined;
}

export function createBulkLink(options: BulkLinkOptions): BulkLink {
  const { link, clock, log } = options;
  const peer = link.peer.commonName;
  const streams = new Map<number, BulkStreamEndpoint>();
  /** Streams that the other side has not accepted yet. */
  const opening = new Map<number, PromiseWithResolvers<ByteStream> & { stream: BulkStreamEndpoint }>();
  const closers: (() => void)[] = [];
  let admitted = false;
  let nextId = 1;
  let closed = false;
  const send = (message: BulkMessage): void => link.send(encodeWireFrame(message));
  const pings = new StreamPings(clock, {
    ping: () => send(['s', PING.id, PING.method, null]),
    isNeeded: () => streams.size > 0,
    onSilence: (reason) => link.close(reason),
  });
  send(['h', options.hello]);

  function begin(id: number): BulkStreamEndpoint {
    const stream = createBulkStreamEndpoint(id, send, () => streams.delete(id));
    streams.set(id, stream);
    if (!closed) pings.start();
    return stream;
  }

  function serve(id: number, method: string, header: unknown): void {
    const handler = options.handlerOf(method);
    if (!handler || streams.size >= STREAMS_PER_LINK_MAX || streams.has(id)) {
      const why = handler ? 'too many streams' : `${FIXED_TEXTS.unknownStreamMethod} '${method}'`;
      send(['c', id, 'WIRE_REFUSED', why, 'later']);
      return;
    }
    const stream = begin(id);
    const accept = once(() => send(['a', id]));
    handler(header, acceptedByUse(stream, accept)).then(accept, (error: unknown) => {
      if (!isKontikiError(error))
        log.warn('failed to handle a bulk transfer from another node, such as a Raft snapshot', {
          method,
          error: errorMessageOf(error),
        });
      send(refusalOf(id, error));
      stream.fail(new KontikiError('WIRE_CANCELLED', 'refused', 'never'));
    });
  }

  function handle(message: BulkMessage): void {
    if (message[0] === 'h') {
      options.admit(validatePeerHello(message[1]));
      admitted = true;
      return;
    }
    if (!admitted) throw new KontikiError('WIRE_FRAME', 'a stream message before hello', 'never');
    if (message[0] === 's') return serve(message[1], message[2], message[3]);
    const id = message[1];
    const waiting = opening.get(id);
    if (waiting && message[0] !== 'w') {
      opening.delete(id);
      if (message[0] === 'c') waiting.reject(new KontikiError(message[2], message[3], retryOf(message[4])));
      else waiting.resolve(waiting.stream);
    }
    streams.get(id)?.receive(message);
  }

  link.onFrame((frame) => {
    pings.heard();
    try {
      handle(decodeBulkFrame(frame));
    } catch (error) {
      log.warn('closed the bulk data connection to a peer after an error', { peer, error: errorMessageOf(error) });
      link.close(errorMessageOf(error));
    }
  });
  link.onClose((reason) => {
    closed = true;
    pings.stop();
    const fault = new KontikiError('WIRE_LOST', `the link to ${peer} was lost: ${reason}`, 'later');
    for (const { reject } of opening.values()) reject(fault);
    opening.clear();
    for (const stream of [...streams.values()]) stream.fail(fault);
    for (const done of closers.splice(0)) done();
  });

  return {
    open(method, header) {
      const refuse = (code: string, why: string): Promise<never> =>
        Promise.reject(new KontikiError(code, why, 'later'));
      if (closed) return refuse('WIRE_UNREACHABLE', `the link to ${peer} is closed`);
      if (streams.size >= STREAMS_PER_LINK_MAX)
        return refuse('WIRE_OVERLOADED', `${STREAMS_PER_LINK_MAX} streams to ${peer} are open`);
      const id = nextId;
      nextId += 1;
      const accepted = { stream: begin(id), ...Promise.withResolvers<ByteStream>() };
      opening.set(id, accepted);
      send(['s', id, method, header]);
      return accepted.promise;
    },
    probe() {
      if (!closed) pings.probe();
    },
    close: (reason) => link.close(reason),
    onClose(handle_) {
      if (closed) handle_();
      else closers.push(handle_);
    },
  };
}

const refusalOf = (id: number, error: unknown): BulkMessage =>
  isKontikiError(error)
    ? ['c', id, error.code, error.message, error.retry]
    : ['c', id, 'WIRE_REFUSED', errorMessageOf(error), 'never'];

const once = (act: () => void): (() => void) => {
  let isDone = false;
  return () => {
    if (!isDone) act();
    isDone = true;
  };
};

const retryOf = (word: string): KontikiError['retry'] => (word === 'later' || word === 'elsewhere' ? word : 'never');

/**
 * Wraps a stream so that the first byte sent or read in either direction marks it as accepted. A handler that throws
 * before that rejects the stream with its own fault.
 */
const acceptedByUse = (stream: ByteStream, accept: () => void): ByteStream => ({
  ...stream,
  write(chunk) {
    accept();
    return stream.write(chunk);
  },
  read() {
    accept();
    return stream.read();
  },
  end() {
    accept();
    stream.end();
  },
});

/** Pings the peer while streams are open. */
class StreamPings {
  readonly #clock: Clock;
  readonly #to: { ping: () => void; isNeeded: () => boolean; onSilence: (reason: string) => void };
  /** The number of pings sent since the last frame arrived. */
  #unanswered = 0;
  #isProbing = false;
  #timer: Timer | undefined;

  constructor(clock: Clock, to: { ping: () => void; isNeeded: () => boolean; onSilence: (reason: string) => void }) {
    this.#clock = clock;
    this.#to = to;
  }

  start(): void {
    if (this.#timer !== undefined) return;
    this.#unanswered = 0;
    this.#arm();
  }

  probe(): void {
    this.#isProbing = true;
    this.start();
  }

  heard(): void {
    // A frame that arrives before the first ping does not end a probe, since it may have been sent before the peer
    // died.
    if (this.#unanswered > 0) this.#isProbing = false;
    this.#unanswered = 0;
  }

  stop(): void {
    this.#timer?.cancel();
  }

  #arm(): void {
    this.#timer = this.#clock.after(PING_INTERVAL_MS, () => {
      this.#timer = undefined;
      if (!this.#isProbing && !this.#to.isNeeded()) return;
      if (this.#unanswered >= UNANSWERED_MAX) {
        this.#to.onSilence(`${FIXED_TEXTS.linkSilent} ${LINK_SILENCE_MAX_MS} ms`);
        return;
      }
      this.#unanswered += 1;
      this.#to.ping();
      this.#arm();
    });
  }
}
