/**
 * port-forward. Each connection is a pair of SPDY streams, `error` and `data`, with the same `requestID`, plus a byte
 * stream to the Pod's kubelet. SPDY runs on its own socket (kubectl up to 1.30) or inside a WebSocket. Clients without
 * SPDY use WebSocket channels instead: two for each port, data and then error.
 */
import type { Pod } from '#src/api/objects/pod.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { HttpWebSocket } from '#src/base/ports/http.ts';
import type { ByteStream, Peers } from '#src/base/ports/peers.ts';
import { badRequest } from '#src/server/registry/refusals.ts';
import type { SpdyStream } from '#src/base/spdy/spdy.ts';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { openKubeletStream } from './kubelet-stream.ts';
import { createStreamIdleTimer, sendOnChannel, waitForClientDrain } from './stream-socket.ts';

export const PORT_FORWARD_PROTOCOL = 'portforward.k8s.io';
export const PORT_FORWARD_TUNNEL_PROTOCOL = `SPDY/3.1+${PORT_FORWARD_PROTOCOL}`;
export const PORT_FORWARD_CHANNEL_PROTOCOLS = [
  'v4.channel.k8s.io',
  'v4.base64.channel.k8s.io',
  'channel.k8s.io',
  'base64.channel.k8s.io',
  PORT_FORWARD_PROTOCOL,
];
/** How long to wait for the second stream of a pair. */
const PAIR_WITHIN_MS = 30_000;
const PAIRS_WAITING_MAX = 256;
/** The maximum number of ports on one WebSocket with channels. */
const CHANNEL_PORTS_MAX = 64;
const CHANNEL_PENDING_BYTES_MAX = 1024 * 1024;

export interface PortForwardTarget {
  streams: Peers;
  clock: Clock;
  pod: Pod;
}

export async function dialPod(
  { streams, pod }: Pick<PortForwardTarget, 'streams' | 'pod'>,
  port: number,
  tls = false,
): Promise<ByteStream> {
  const { namespace = '', name = '', uid = '' } = pod.metadata;
  return await openKubeletStream(streams, pod, {
    method: 'kubelet.dial',
    header: { namespace, pod: name, uid, port, tls },
  });
}

/** The message of a failure, in the wording that users search for. */
function forwardFailure({ pod }: PortForwardTarget, port: number, error: unknown): Uint8Array {
  const { name = '', uid = '' } = pod.metadata;
  return new TextEncoder().encode(`error forwarding port ${port} to pod ${name}, uid ${uid}: ${errorMessageOf(error)}`);
}

/** Pairs the streams of one SPDY connection and forwards each pair. */
export class PortForwarder {
  readonly #target: PortForwardTarget;
  readonly #waiting = new Map<string, SpdyStream>();

  constructor(target: PortForwardTarget) {
    this.#target = target;
  }

  /** Accepts a new SPDY stream. @throws KontikiError to reject it. */
  add(stream: SpdyStream): void {
    const type = stream.headers.get('streamtype') ?? '';
    if (type !== 'error' && type !== 'data')
      throw new KontikiError('FORWARD_STREAM', `invalid stream type ${JSON.stringify(type.slice(0, 100))}`, 'never');
    const port = Number(stream.headers.get('port'));
    if (!Number.isInteger(port) || port < 1 || port > 65_535)
      throw new KontikiError('FORWARD_STREAM', '"port" header is required', 'never');
    // Old clients send no request id; their data stream directly follows its error stream.
    const id = stream.headers.get('requestid') ?? `stream ${type === 'error' ? stream.id : stream.id - 2}`;
    const other = this.#waiting.get(id);
    if (other === undefined) {
      this.#wait(id, stream);
      return;
    }
    if (other.headers.get('streamtype') === type)
      throw new KontikiError('FORWARD_STREAM', `a second ${type} stream of request ${id.slice(0, 100)}`, 'never');
    this.#waiting.delete(id);
    void forward(this.#target, port, type === 'data' ? { data: stream, error: other } : { data: other, error: stream });
  }

  #wait(id: string, stream: SpdyStream): void {
    if (this.#waiting.size >= PAIRS_WAITING_MAX)
      throw new KontikiError('FORWARD_STREAM', `${PAIRS_WAITING_MAX} streams wait for their second`, 'later');
    this.#waiting.set(id, stream);
    const timer = this.#target.clock.after(PAIR_WITHIN_MS, () => {
      if (this.#waiting.get(id) === stream) stream.reset('timed out waiting for the streams of the request');
    });
    stream.onClose(() => {
      timer.cancel();
      if (this.#waiting.get(id) === stream) this.#waiting.delete(id);
    });
  }
}

/**
 * Forwards one connection. Only an unreachable port is reported on the error stream, because kubectl stops all its
 * forwarding as soon as it reads anything there. If a connection breaks later, on either side, only that connection
 * ends.
 */
async function forward(
  target: PortForwardTarget,
  port: number,
  { data, error }: { data: SpdyStream; error: SpdyStream },
): Promise<void> {
  let stream: ByteStream;
  try {
    stream = await dialPod(target, port);
  } catch (why) {
    await error.write(forwardFailure(target, port, why)).catch(() => undefined); // A failed write is ignored, since it means that the client has disconnected.
    error.end();
    data.reset('the port could not be reached');
    return;
  }
  data.onClose((broken) => {
    // The stream is not cancelled after a clean close, because the client's last bytes may still be in flight.
    if (broken) stream.cancel('the client closed the connection');
  });
  void copyIn(data, stream);
  try {
    for (let chunk = await stream.read(); chunk !== undefined; chunk = await stream.read()) await data.write(chunk);
  } catch {
    // The server or the client has reset the connection. The stream is still ended normally, because after a reset
    // kubectl would discard unread data, such as the response of a server that did not read the whole request.
  }
  data.end();
  // Closing the error stream tells the client that no failure will follow. Some clients wait for that before they close
  // their side.
  error.end();
}

async function copyIn(data: SpdyStream, stream: ByteStream): Promise<void> {
  try {
    let isGone = false;
    for (let chunk = await data.read(); chunk !== undefined; chunk = await data.read()) {
      // The stream is drained even if the Pod accepts no more data, because unread bytes would block all of the
      // client's streams.
      if (!isGone) await stream.write(chunk).catch(() => (isGone = true));
    }
    stream.end();
  } catch (error) {
    stream.cancel(errorMessageOf(error));
  }
}

/** Parses the ports from a query such as `?ports=80,443&ports=8080`. @throws ApiError 400. */
export function parsePortForwardPorts(query: URLSearchParams): number[] {
  const texts = query.getAll('ports').flatMap((list) => list.split(','));
  if (texts.length === 0) throw badRequest('query parameter "ports" is required');
  if (texts.length > CHANNEL_PORTS_MAX) throw badRequest(`at most ${CHANNEL_PORTS_MAX} ports`);
  return texts.map((text) => {
    const port = Number(text);
    if (!/^\d{1,5}$/.test(text) || port < 1 || port > 65_535)
      throw badRequest(`unable to parse ${JSON.stringify(text)} as a port: must be between 1 and 65535`);
    return port;
  });
}

/**
 * Forwards ports over WebSocket channels. Channel 2i carries the data of port i, and 2i + 1 its errors; each starts
 * with the port number in two bytes, little-endian.
 */
export async function forwardPortsOverWebSocket(
  socket: HttpWebSocket,
  target: PortForwardTarget,
  ports: number[],
): Promise<void> {
  const { clock } = target;
  const closed = Promise.withResolvers<void>();
  let gone = false;
  const end = (code: number, reason: string): void => {
    if (!gone) socket.close(code, reason);
  };
  const idle = createStreamIdleTimer(clock, () => end(1000, 'idle for too long'));
  const send = async (channel: number, bytes: Uint8Array): Promise<void> => {
    if (gone) return;
    idle.touch();
    sendOnChannel(socket, channel, bytes);
    await waitForClientDrain(clock, socket, () => gone);
  };
  const inputs = ports.map((port, i) => startChannel(target, { port, channel: 2 * i, send }));
  let pendingBytes = 0;
  socket.onMessage((message) => {
    idle.touch();
    const [channel = 0] = message;
    const input = channel % 2 === 0 ? inputs[channel / 2] : undefined;
    if (input === undefined) return end(1002, `there is no channel ${channel} to write to`);
    pendingBytes += message.length;
    if (pendingBytes > CHANNEL_PENDING_BYTES_MAX) socket.pause();
    void input.write(message.slice(1)).then(() => {
      pendingBytes -= message.length;
      if (pendingBytes <= CHANNEL_PENDING_BYTES_MAX / 2) socket.resume();
    });
  });
  socket.onClose(() => {
    gone = true;
    for (const input of inputs) input.cancel();
    closed.resolve();
  });
  void Promise.all(inputs.map(async (input) => await input.over)).then(() => end(1000, ''));
  await closed.promise;
  idle.stop();
}

interface ChannelInput {
  /** Sends bytes to the Pod. It never rejects. */
  write: (bytes: Uint8Array) => Promise<void>;
  cancel: () => void;
  over: Promise<void>;
}

function startChannel(
  target: PortForwardTarget,
  {
    port,
    channel,
    send,
  }: { port: number; channel: number; send: (channel: number, bytes: Uint8Array) => Promise<void> },
): ChannelInput {
  const dialled = dialPod(target, port);
  let last: Promise<void> = dialled.then(() => undefined);
  last.catch(() => undefined); // The failure is reported on the error channel.
  async function run(): Promise<void> {
    const announced = new Uint8Array([port & 0xff, port >> 8]);
    await send(channel, announced);
    await send(channel + 1, announced);
    try {
      const stream = await dialled;
      for (let chunk = await stream.read(); chunk !== undefined; chunk = await stream.read())
        await send(channel, chunk);
    } catch (error) {
      await send(channel + 1, forwardFailure(target, port, error));
    }
  }
  return {
    write: async (bytes) => {
      last = last.then(async () => await (await dialled).write(bytes));
      await last.catch(() => undefined); // The reading side reports the failure.
    },
    cancel: () => void dialled.then((stream) => stream.cancel('the client went away')).catch(() => undefined), // If dialing failed, there is no stream to cancel.
    over: run(),
  };
}
