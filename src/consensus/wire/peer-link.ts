/** A link to one peer: the hello handshake, one-way messages and requests. */
import { PendingCalls } from '#src/base/pending-calls.ts';
import { KontikiError, isKontikiError } from '#src/base/errors.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { TransportLink } from '#src/base/ports/transport.ts';
import { createPeerRequestServer } from './request-server.ts';
import { decodePeerFrame, type PeerHello, type PeerMessage, validatePeerHello } from './frames.ts';
import { LinkHeartbeat } from './heartbeat.ts';
import { estimateEncodedBytes, FrameOutbox } from './outbox.ts';

/** Fire-and-forget messages are dropped while the send buffer exceeds this size; the consensus layer resends them. */
export const SEND_BUFFER_BYTES_MAX = 16 * 1024 * 1024;
export const PEER_REQUESTS_MAX = 10_000;

export interface PeerLink {
  readonly hello: PeerHello | undefined;
  send(message: PeerMessage): void;
  request(method: string, payload: unknown, timeoutMs: number): Promise<unknown>;
  rttMs(): number | undefined;
  /** How far the peer's wall clock is ahead of this node's. */
  clockAheadMs(): number | undefined;
  /** Milliseconds since the last frame from the peer. A healthy peer answers a ping every second. */
  heardAgoMs(): number;
  late(): { answers: number; late: number };
  /**
   * Calls back once the peer has responded to something sent after this call, which proves that its process is alive.
   * Only one caller can wait at a time.
   */
  whenAlive(answered: () => void): void;
  close(reason: string): void;
}

export interface PeerLinkOptions {
  link: TransportLink;
  clock: Clock;
  log: Log;
  hello: PeerHello;
  /**
   * Checks the peer's hello; throwing a KontikiError rejects the link. It may be called before `createPeerLink` has returned.
   */
  admit: (hello: PeerHello, self: PeerLink) => void;
  onMessage: (channel: string, payload: unknown) => void;
  onRequest: (method: string, payload: unknown) => Promise<unknown>;
  /** The maximum number of requests served concurrently; further requests are rejected. */
  servesMax?: number;
  onClose: (reason: string, self: PeerLink) => void;
  /**
   * Whether this rejection has already been logged. A removed member that is still running reconnects again and again.
   */
  isRefusalReported?: (reason: string) => boolean;
}

export function createPeerLink(options: PeerLinkOptions): PeerLink {
  const { link, clock, log, servesMax = Infinity } = options;
  const peer = link.peer.commonName;
  const calls = new PendingCalls({
    clock,
    errorOf: ({ method, timeoutMs }) =>
      new KontikiError(
        'WIRE_TIMEOUT',
        `${peer} did not answer ${method} within ${timeoutMs} ms; the outcome is unknown`,
        'later',
      ),
    keepsTimer: true,
  });
  const outbox = new FrameOutbox({ link, clock, onUnread: end, onSmallFrame: () => heartbeat.ride() });
  const heartbeat = new LinkHeartbeat(clock, (id) => outbox.post(['p', id], 8), end);
  const answer = createPeerRequestServer({ outbox, log, peer, onRequest: options.onRequest, servesMax });
  let other: PeerHello | undefined;
  let closed = false;

  function handle(message: PeerMessage): void {
    if (message[0] === 'h') {
      const hello = validatePeerHello(message[1]);
      options.admit(hello, self);
      other = hello;
      return;
    }
    if (!other) throw new KontikiError('WIRE_FRAME', 'a message before hello', 'never');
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
        calls.reject(message[1], new KontikiError(message[2], message[3], retry));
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
    calls.rejectAll(
      new KontikiError('WIRE_LOST', `the link to ${peer} was lost (${reason}); the outcome is unknown`, 'later'),
    );
    options.onClose(reason, self);
  }

  const self: PeerLink = {
    get hello() {
      return other;
    },
    send(message) {
      if (link.bufferedBytes() <= SEND_BUFFER_BYTES_MAX) outbox.post(message, estimateEncodedBytes(message));
    },
    request(method, payload, timeoutMs) {
      // A request on a closed link would wait forever.
      if (closed) {
        const why = `the link to ${peer} is closed; ${method} was not sent`;
        return Promise.reject(new KontikiError('WIRE_UNREACHABLE', why, 'later'));
      }
      if (calls.size >= PEER_REQUESTS_MAX) {
        const why = `${PEER_REQUESTS_MAX} requests to ${peer} wait for their answers`;
        return Promise.reject(new KontikiError('WIRE_OVERLOADED', why, 'later'));
      }
      return calls.call((id) => outbox.post(['q', id, method, payload], estimateEncodedBytes(payload)), {
        method,
        timeoutMs,
      });
    },
    rttMs: () => heartbeat.rttMs,
    clockAheadMs: () => heartbeat.clockAheadMs,
    heardAgoMs: () => heartbeat.heardAgoMs,
    late: () => heartbeat.late,
    whenAlive: (answered) => heartbeat.whenAlive(answered),
    close: end,
  };

  // The hello must be the first message, ahead of responses to any frames that arrived early.
  outbox.post(['h', options.hello], 128);
  link.onFrame((frame) => {
    heartbeat.heard();
    try {
      for (const message of decodePeerFrame(frame)) if (!closed) handle(message);
    } catch (error) {
      // An error that is not a KontikiError is a bug in this node, not in the peer. It must stop the node instead of closing
      // the link.
      if (!isKontikiError(error)) throw error;
      const level = options.isRefusalReported?.(error.message) === true ? 'debug' : 'warn';
      log[level]('a peer connection was refused', { peer, code: error.code, error: error.message });
      end(error.message);
    }
  });
  link.onClose(end);
  if (!closed) heartbeat.start();
  return self;
}
