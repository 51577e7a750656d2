/** Opens a stream to the kubelet of a Pod, with refusals in the words of Kubernetes. */
import { ApiError } from '#src/api/api-error.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { ByteStream, Peers } from '#src/base/ports/peers.ts';
import { badRequest } from '#src/server/registry/refusals.ts';
import { isFault } from '#src/base/fault.ts';
import { pause } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { HttpUpgrade, HttpWebSocket } from '#src/base/ports/http.ts';
import { createSpdyConnection, type SpdyConnection, type SpdyStream, type SpdyTransport } from '#src/base/spdy/spdy.ts';

/** @throws ApiError 400 for a Pod without a node and when the kubelet refuses, 500 when the kubelet cannot be reached. */
export async function openKubeletStream(
  streams: Peers,
  pod: Pod,
  what: { method: 'kubelet.logs' | 'kubelet.exec' | 'kubelet.dial'; header: unknown },
): Promise<ByteStream> {
  const name = pod.metadata.name ?? '';
  const node = pod.spec?.nodeName ?? '';
  if (node === '') throw badRequest(`pod ${name} does not have a host assigned`);
  try {
    return await streams.openStream(node, what.method, what.header);
  } catch (error) {
    if (isFault(error, 'WIRE_UNREACHABLE')) {
      const message = `the kubelet of node ${node}, which runs pod ${name}, cannot be reached: ${error.message}`;
      throw new ApiError(500, 'InternalError', message, { details: {}, cause: error });
    }
    throw refusalOf(error, pod);
  }
}

/** The refusals of a kubelet. A Pod that the kubelet does not know is new, or is just being removed. */
export function refusalOf(error: unknown, { metadata, spec, status }: Pod): unknown {
  const name = metadata.name ?? '';
  if (isFault(error, 'KUBELET_NO_POD')) {
    if ((status?.containerStatuses ?? []).length === 0) {
      const container = spec?.containers[0]?.name ?? '';
      return badRequest(`container "${container}" in pod "${name}" is waiting to start: ContainerCreating`);
    }
    return new ApiError(404, 'NotFound', `pods "${name}" not found`, { details: { name, kind: 'pods' } });
  }
  return isFault(error) ? badRequest(error.message) : error;
}

// A common interface for long-lived connections of clients: SPDY over a socket or inside a WebSocket.

/** A connection without traffic is ended after this time; streamingConnectionIdleTimeout of Kubernetes. */
export const STREAM_IDLE_MS = 4 * 60 * 60 * 1000;
/** Unread bytes of a client at which sending pauses, and the interval of the next check. */
export const CLIENT_BUFFERED_BYTES_MAX = 1024 * 1024;
const CLIENT_POLL_MS = 10;

/** Calls back once when `touch` was not called for STREAM_IDLE_MS. */
export function idleGuard(clock: Clock, onIdle: () => void): { touch: () => void; stop: () => void } {
  let lastMs = clock.monotonicMs();
  const look = (): void => {
    const leftMs = lastMs + STREAM_IDLE_MS - clock.monotonicMs();
    if (leftMs <= 0) onIdle();
    else timer = clock.after(leftMs, look);
  };
  let timer = clock.after(STREAM_IDLE_MS, look);
  return { touch: () => void (lastMs = clock.monotonicMs()), stop: () => timer.cancel() };
}

/** Resolves when a slow client has read enough, or has gone. */
export async function clientDrained(clock: Clock, socket: HttpWebSocket, isGone: () => boolean): Promise<void> {
  while (socket.bufferedBytes() > CLIENT_BUFFERED_BYTES_MAX && !isGone()) {
    await pause(clock, CLIENT_POLL_MS);
  }
}

interface Accepting {
  clock: Clock;
  onStream: (stream: SpdyStream) => void;
}

export interface ServedSpdy {
  connection: SpdyConnection;
  /** Resolves with the reason when the connection has ended. */
  closed: Promise<string>;
}

/** Answers `Upgrade: SPDY/3.1`; `protocol` is the protocol inside the streams. */
export function acceptSpdy(upgrade: HttpUpgrade, protocol: string, accepting: Accepting): ServedSpdy {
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
export async function acceptTunnel(upgrade: HttpUpgrade, protocol: string, accepting: Accepting): Promise<ServedSpdy> {
  const socket = await upgrade.acceptWebSocket(protocol);
  let gone = false;
  const served = serve(
    {
      write: (bytes) => {
        if (!gone) socket.send(bytes);
        return gone || socket.bufferedBytes() <= CLIENT_BUFFERED_BYTES_MAX;
      },
      drained: async () => await clientDrained(accepting.clock, socket, () => gone),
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
): ServedSpdy & { receive: (chunk: Uint8Array) => void } {
  const ended = Promise.withResolvers<string>();
  const idle = idleGuard(clock, () => connection.close('nothing went over the connection for too long'));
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
