/** A common interface for long-lived connections of clients: SPDY over a socket or inside a WebSocket. */
import { pause } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { HttpUpgrade, HttpWebSocket } from '#src/base/ports/http.ts';
import { createSpdyConnection, type SpdyConnection, type SpdyStream, type SpdyTransport } from '#src/base/spdy/spdy.ts';

/** A connection without traffic is ended after this time; streamingConnectionIdleTimeout of Kubernetes. */
export const STREAM_IDLE_MS = 4 * 60 * 60 * 1000;
/** The number of bytes unread by a client at which sending pauses, and the interval at which this is checked again. */
export const CLIENT_BUFFERED_BYTES_MAX = 1024 * 1024;
const CLIENT_POLL_MS = 10;
/**
 * Kubernetes copies streams with Go's `io.Copy`, so no message carries more than this. Clients rely on that: Python's kr8s
 * drops the connection at a message of over 64 KiB.
 */
const MESSAGE_PAYLOAD_BYTES_MAX = 32 * 1024;

/** Splits bytes of a stream into the payloads of WebSocket messages. No bytes give one empty payload. */
export function splitStreamPayload(bytes: Uint8Array): Uint8Array[] {
  return Array.from({ length: Math.max(1, Math.ceil(bytes.length / MESSAGE_PAYLOAD_BYTES_MAX)) }, (_, at) =>
    bytes.subarray(at * MESSAGE_PAYLOAD_BYTES_MAX, (at + 1) * MESSAGE_PAYLOAD_BYTES_MAX),
  );
}

export function sendOnChannel(socket: HttpWebSocket, channel: number, bytes: Uint8Array): void {
  for (const payload of splitStreamPayload(bytes)) {
    const message = new Uint8Array(payload.length + 1);
    message[0] = channel;
    message.set(payload, 1);
    socket.send(message);
  }
}

/** Calls back once when `touch` was not called for STREAM_IDLE_MS. */
export function createStreamIdleTimer(clock: Clock, onIdle: () => void): { touch: () => void; stop: () => void } {
  let lastMs = clock.monotonicMs();
  const checkIdle = (): void => {
    const leftMs = lastMs + STREAM_IDLE_MS - clock.monotonicMs();
    if (leftMs <= 0) onIdle();
    else timer = clock.after(leftMs, checkIdle);
  };
  let timer = clock.after(STREAM_IDLE_MS, checkIdle);
  return { touch: () => void (lastMs = clock.monotonicMs()), stop: () => timer.cancel() };
}

/** Resolves when a slow client has read enough, or has disconnected. */
export async function waitForClientDrain(clock: Clock, socket: HttpWebSocket, isGone: () => boolean): Promise<void> {
  while (socket.bufferedBytes() > CLIENT_BUFFERED_BYTES_MAX && !isGone()) {
    await pause(clock, CLIENT_POLL_MS);
  }
}

interface Accepting {
  clock: Clock;
  onStream: (stream: SpdyStream) => void;
}

export interface AcceptedSpdyConnection {
  connection: SpdyConnection;
  /** Resolves with the reason when the connection has ended. */
  closed: Promise<string>;
}

/** Accepts `Upgrade: SPDY/3.1`. `protocol` is the protocol inside the streams. */
export function acceptSpdy(upgrade: HttpUpgrade, protocol: string, accepting: Accepting): AcceptedSpdyConnection {
  const raw = upgrade.acceptRaw({
    Connection: 'Upgrade',
    Upgrade: 'SPDY/3.1',
    'X-Stream-Protocol-Version': protocol,
  });
  const served = serve(
    {
      write: (bytes) => raw.write(bytes),
      drained: async () => await raw.drained(),
      pause: () => raw.pause(),
      resume: () => raw.resume(),
      end: () => raw.end(),
    },
    accepting,
  );
  raw.onData(served.receive);
  raw.onEnd(() => served.connection.close('the client went away'));
  raw.onClose(() => served.connection.close('the client went away'));
  return served;
}

/** Carries the bytes of a SPDY connection in binary messages of a WebSocket (KEP-4006). */
export async function acceptSpdyOverWebSocket(
  upgrade: HttpUpgrade,
  protocol: string,
  accepting: Accepting,
): Promise<AcceptedSpdyConnection> {
  const socket = await upgrade.acceptWebSocket(protocol);
  let gone = false;
  const served = serve(
    {
      write: (bytes) => {
        if (!gone) socket.send(bytes);
        return gone || socket.bufferedBytes() <= CLIENT_BUFFERED_BYTES_MAX;
      },
      drained: async () => await waitForClientDrain(accepting.clock, socket, () => gone),
      pause: () => socket.pause(),
      resume: () => socket.resume(),
      end: () => {
        if (!gone) socket.close(1000, '');
      },
    },
    accepting,
  );
  socket.onMessage(served.receive);
  socket.onClose(() => {
    gone = true;
    served.connection.close('the client went away');
  });
  return served;
}

function serve(
  transport: SpdyTransport,
  { clock, onStream }: Accepting,
): AcceptedSpdyConnection & { receive: (chunk: Uint8Array) => void } {
  const ended = Promise.withResolvers<string>();
  const idle = createStreamIdleTimer(clock, () => connection.close('nothing went over the connection for too long'));
  const connection = createSpdyConnection({
    role: 'server',
    transport: {
      ...transport,
      write: (bytes) => {
        idle.touch();
        return transport.write(bytes);
      },
    },
    onStream,
    onClose: (reason) => {
      idle.stop();
      ended.resolve(reason);
    },
  });
  const receive = (chunk: Uint8Array): void => {
    idle.touch();
    connection.receive(chunk);
  };
  return { connection, closed: ended.promise, receive };
}
