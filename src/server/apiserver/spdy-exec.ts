/**
 * exec and attach over SPDY/3.1. There is a stream each for error, stdin, stdout, stderr and resize, named by the header
 * `streamType`. They are relayed to and from the channels of the kubelet (pod-exec.ts).
 */
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { encodeLengthPrefixedFrame, LengthPrefixedFrameReader } from '#src/base/length-frames.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { ByteStream } from '#src/base/ports/peers.ts';
import type { SpdyStream } from '#src/base/spdy/spdy.ts';
import { encodeExecOutcome, EXEC_MESSAGE_BYTES_MAX, type ExecRequest } from './pod-exec.ts';
import type { AcceptedSpdyConnection } from './stream-socket.ts';

/**
 * The supported protocols, newest first. Over SPDY, v5 is the same as v4, since a stream can be closed without a
 * message.
 */
export const SPDY_EXEC_PROTOCOLS = [
  'v5.channel.k8s.io',
  'v4.channel.k8s.io',
  'v3.channel.k8s.io',
  'v2.channel.k8s.io',
  'channel.k8s.io',
] as const;
/** How long the client has to open all streams; Kubernetes' streamCreationTimeout. */
const STREAMS_WITHIN_MS = 30_000;
/** Time after the last byte until a client that keeps the connection open is cut off. */
const CLOSE_GRACE_MS = 5_000;
const RESIZE_BYTES_MAX = 4096;

type StreamType = 'error' | 'stdin' | 'stdout' | 'stderr' | 'resize';

/** Collects the SPDY streams that an exec request needs. */
export class ExecStreams {
  /** The streams that must be open before the command starts. */
  readonly #required: readonly StreamType[];
  readonly #allowed: readonly StreamType[];
  readonly #streams = new Map<StreamType, SpdyStream>();
  readonly #complete = Promise.withResolvers<void>();
  readonly #resize = Promise.withResolvers<SpdyStream>();
  #hasEnded = false;

  constructor(request: ExecRequest) {
    this.#required = ['error', ...(['stdin', 'stdout', 'stderr'] as const).filter((type) => request[type])];
    // Many Go programs ask for a terminal, but open a stream for stderr and none for resizing. Kubernetes only counts
    // the streams and so serves them. With a terminal both are therefore accepted, and neither is awaited.
    this.#allowed = request.tty ? [...this.#required, 'resize', 'stderr'] : this.#required;
    this.#complete.promise.catch(() => undefined); // The rejection is handled by the caller of `complete`.
  }

  /** Resolves with the resize stream, if the client ever opens one. */
  get resize(): Promise<SpdyStream> {
    return this.#resize.promise;
  }

  /** Accepts a new SPDY stream. @throws KontikiError to reject it. */
  add(stream: SpdyStream): void {
    const type = (stream.headers.get('streamtype') ?? '') as StreamType;
    if (!this.#allowed.includes(type) || this.#streams.has(type))
      throw new KontikiError('EXEC_STREAM', `invalid stream type ${JSON.stringify(type.slice(0, 100))}`, 'never');
    this.#streams.set(type, stream);
    if (this.#hasEnded) stream.end();
    if (type === 'resize') this.#resize.resolve(stream);
    if (this.#required.every((one) => this.#streams.has(one))) this.#complete.resolve();
  }

  /** Waits until all streams are open. @throws KontikiError EXEC_STREAM if the client does not open them in time. */
  async complete(clock: Clock, closed: Promise<string>): Promise<void> {
    const late = new KontikiError('EXEC_STREAM', 'timed out waiting for client to create streams', 'never');
    const timer = clock.after(STREAMS_WITHIN_MS, () => this.#complete.reject(late));
    void closed.then((reason) => this.#complete.reject(new KontikiError('EXEC_STREAM', reason, 'never')));
    try {
      await this.#complete.promise;
    } finally {
      timer.cancel();
    }
  }

  get(type: StreamType): SpdyStream | undefined {
    return this.#streams.get(type);
  }

  /** Ends all streams, also those that the client opens later: it waits for the end of each. */
  end(): void {
    this.#hasEnded = true;
    for (const type of ['stdout', 'stderr', 'error', 'stdin', 'resize'] as const) this.#streams.get(type)?.end();
  }
}

/** Relays from the first stream until the connection ends. Never rejects. */
export async function relaySpdyExec(
  served: AcceptedSpdyConnection,
  stream: ByteStream,
  at: { streams: ExecStreams; protocol: string; clock: Clock },
): Promise<void> {
  const { streams, clock } = at;
  void served.closed.then((reason) => stream.cancel(reason));
  try {
    await streams.complete(clock, served.closed);
    const write = messageWriter(stream);
    void relayStdin(streams.get('stdin'), write);
    void streams.resize.then((resize) => relayResizes(resize, write));
    await relayOutput(streams, stream, at.protocol);
  } catch (error) {
    stream.cancel(errorMessageOf(error));
    // A relay failure is reported on the error stream, where the client expects the outcome.
    await streams
      .get('error')
      ?.write(encodeExecOutcome(at.protocol, failure(errorMessageOf(error))))
      .catch(() => undefined); // The client has disconnected, so the failure cannot be reported.
  }
  streams.end();
  const timer = clock.after(CLOSE_GRACE_MS, () => served.connection.close('all has been sent'));
  await served.closed;
  timer.cancel();
}

/** Writes whole messages one after another, since the window of a stream may split a write. */
function messageWriter(stream: ByteStream): (channel: number, payload: Uint8Array) => Promise<void> {
  let last: Promise<void> = Promise.resolve();
  return (channel, payload) => {
    const message = new Uint8Array(payload.length + 1);
    message[0] = channel;
    message.set(payload, 1);
    last = last.then(async () => await stream.write(encodeLengthPrefixedFrame(message)));
    last.catch(() => undefined); // The caller that awaits this write handles the failure.
    return last;
  };
}

type Write = ReturnType<typeof messageWriter>;

async function relayStdin(stdin: SpdyStream | undefined, write: Write): Promise<void> {
  if (stdin === undefined) return;
  try {
    for (let chunk = await stdin.read(); chunk !== undefined; chunk = await stdin.read()) await write(0, chunk);
    await write(255, new Uint8Array([0]));
  } catch {
    // One side has closed, which also ends the relay of the output.
  }
}

/** Relays terminal sizes, which arrive as one JSON text per line, as Go's encoder writes them. */
async function relayResizes(resize: SpdyStream, write: Write): Promise<void> {
  const decoder = new TextDecoder();
  let rest = '';
  try {
    for (let chunk = await resize.read(); chunk !== undefined; chunk = await resize.read()) {
      rest += decoder.decode(chunk, { stream: true });
      const lines = rest.split('\n');
      rest = lines.pop() ?? '';
      if (rest.length > RESIZE_BYTES_MAX) return; // No valid terminal size message is this long, so the server stops reading resize messages.
      for (const line of lines) if (line.trim() !== '') await write(4, new TextEncoder().encode(line));
    }
  } catch {
    // A failed resize is ignored, because the relay of the output ends when either side closes.
  }
}

async function relayOutput(streams: ExecStreams, stream: ByteStream, protocol: string): Promise<void> {
  const reader = new LengthPrefixedFrameReader(EXEC_MESSAGE_BYTES_MAX);
  const targets: Record<number, SpdyStream | undefined> = {
    1: streams.get('stdout'),
    2: streams.get('stderr'),
    3: streams.get('error'),
  };
  for (let chunk = await stream.read(); chunk !== undefined; chunk = await stream.read()) {
    for (const message of reader.push(chunk)) {
      const [channel = 0] = message;
      const payload = channel === 3 ? encodeExecOutcome(protocol, message.subarray(1)) : message.subarray(1);
      if (payload.length > 0) await targets[channel]?.write(payload);
    }
  }
}

function failure(message: string): Uint8Array {
  const status = { metadata: {}, status: 'Failure', message, reason: 'InternalError', code: 500 };
  return new TextEncoder().encode(JSON.stringify(status));
}
