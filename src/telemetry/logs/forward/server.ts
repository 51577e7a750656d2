/**
 * Receives logs by the forward protocol from Fluentd, Fluent Bit, Docker's log driver and logging libraries. Without a
 * shared key only Pods are accepted as senders, because their IP address identifies them.
 */
import { randomBytes } from 'node:crypto';
import { createServer, type Socket } from 'node:net';
import { gunzipSync, zstdDecompressSync } from 'node:zlib';
import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';
import { DecodeBudget } from '#src/telemetry/decode-budget.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';
import type { ReceivedLogEvent } from '../line.ts';
import { buildFluentdHelo, buildFluentdPong } from './handshake.ts';
import { decodeMsgpack, encodeMsgpack, FluentdEventTime, msgpackToJsonValue, type MsgpackValue } from './msgpack.ts';

const SENDER_REFUSED: ExpiringProblemKind = {
  part: 'log-receiver',
  effect: 'Lines of that sender are not stored.',
  expiresMs: 120_000,
};

/** More than is kept of a tag, which every event of a message repeats. */
const TAG_BYTES_MAX = 1024;
const CONNECTIONS_MAX = 1000;
const MESSAGE_BYTES_MAX = 64 * 1024 * 1024;
const IDLE_MS_MAX = 10 * 60_000;
/**
 * The size of the cache of received chunk ids, enough for 10,000. Senders resend chunks for which they got no
 * acknowledgement.
 */
const CHUNK_IDS_BYTES_MAX = 8 * MIB;

export interface FluentdForwardServer {
  port: number;
  close: () => void;
}

export interface FluentdForwardServerOptions {
  port: number;
  /** The address to listen at; by default, all addresses of the machine. */
  host?: string;
  sharedKey?: string;
  nodeName: string;
  /** Whether a sender is accepted without a key. */
  isKnown: (address: string) => Promise<boolean>;
  /** Stores the events. Resolves once they are safely stored, and rejects if the sender should retry. */
  take: (events: readonly ReceivedLogEvent[], address: string) => Promise<void>;
  log: Log;
}

/** Starts listening on the port. @throws the errors of `listen`. */
export function createFluentdForwardServer(options: FluentdForwardServerOptions): Promise<FluentdForwardServer> {
  const { port, host, log } = options;
  const chunks = new BoundedCache<string, true>({ bytesMax: CHUNK_IDS_BYTES_MAX });
  const sockets = new Set<Socket>();
  const server = createServer((socket) => {
    sockets.add(socket);
    socket.once('close', () => sockets.delete(socket));
    const address = (socket.remoteAddress ?? '').replace(/^::ffff:/, '');
    socket.on('error', () => socket.destroy());
    socket.setTimeout(IDLE_MS_MAX, () => socket.destroy());
    serve(socket, address, options, chunks).catch((error: unknown) => {
      if (server.listening)
        log.warn('rejected a Fluentd forward client', { address, error: errorMessageOf(error) }, SENDER_REFUSED);
      socket.destroy();
    });
  });
  server.maxConnections = CONNECTIONS_MAX;
  return new Promise((resolve, reject) => {
    // After startup, a failed accept also emits 'error', which must not crash the process.
    server.on('error', reject);
    server.listen(port, host, () => {
      const close = (): void => {
        server.close();
        // Open connections are closed too, because senders keep them open and the shared key may have changed.
        for (const socket of sockets) socket.destroy();
      };
      resolve({ port: (server.address() as { port: number }).port, close });
    });
  });
}

async function serve(
  socket: Socket,
  address: string,
  options: FluentdForwardServerOptions,
  chunks: BoundedCache<string, true>,
): Promise<void> {
  const { sharedKey: key, nodeName, isKnown, take } = options;
  if (key === undefined && !(await isKnown(address)))
    throw new Error('its address is that of no Pod; other senders need a shared key (receive.forward.sharedKey)');
  const nonce = randomBytes(16);
  let isGreeted = key === undefined;
  if (!isGreeted) socket.write(buildFluentdHelo(nonce));
  for await (const value of valuesOf(socket)) {
    // A sender may send nil between messages to show that it is alive.
    if (value === null) continue;
    if (!Array.isArray(value)) throw new Error('it sends something else than the forward protocol');
    if (!isGreeted && key !== undefined) {
      const { isRight, answer } = buildFluentdPong(value, { host: nodeName, nonce, key });
      socket.write(answer);
      if (!isRight) throw new Error('it has another shared key');
      isGreeted = true;
      continue;
    }
    const { events, chunk } = parseFluentdForwardMessage(value);
    if (chunk === undefined || !chunks.get(chunk)) await take(events, address);
    if (chunk === undefined) continue;
    chunks.set(chunk, true);
    socket.write(encodeMsgpack({ ack: chunk }));
  }
}

async function* valuesOf(socket: Socket): AsyncGenerator<MsgpackValue> {
  let parts: Buffer[] = [];
  let bytes = 0;
  /** The minimum number of bytes for the next message to be complete. Decoding is not retried before then. */
  let needed = 1;
  for await (const part of socket as AsyncIterable<Buffer>) {
    parts.push(part);
    bytes += part.length;
    if (bytes > MESSAGE_BYTES_MAX) throw new Error(`a message has more than ${MESSAGE_BYTES_MAX >> 20} MB`);
    // Decoding waits until the message can be complete and the socket's buffer has been drained.
    if (bytes < needed || socket.readableLength > 0) continue;
    let rest: Buffer = Buffer.concat(parts);
    let read = decodeMsgpack(rest);
    for (; read.needed === undefined; read = decodeMsgpack(rest)) {
      rest = rest.subarray(read.end);
      yield read.value;
    }
    ({ needed } = read);
    parts = rest.length === 0 ? [] : [rest];
    bytes = rest.length;
  }
}

/** Parses a message in any of the protocol's four modes. @throws Error if it matches none of them. */
export function parseFluentdForwardMessage(message: MsgpackValue[]): {
  events: ReceivedLogEvent[];
  chunk: string | undefined;
} {
  const [first, second, third, fourth] = message;
  if (!Buffer.isBuffer(first)) throw new Error('a message begins with its tag');
  const tag = first.toString('utf8', 0, TAG_BYTES_MAX);
  const isSingle = !Array.isArray(second) && !Buffer.isBuffer(second);
  const option = isSingle ? fourth : third;
  const options = option instanceof Map ? option : new Map<string, MsgpackValue>();
  const chunk = options.get('chunk');
  let entries: MsgpackValue[];
  if (isSingle) entries = [[second ?? null, third ?? null]];
  else if (Array.isArray(second)) entries = second;
  else entries = unpackAll(unzipped(second as Buffer, options.get('compressed')));
  const events = entries.map((entry): ReceivedLogEvent => {
    const [time, record] = Array.isArray(entry) ? entry : [];
    // Fluent Bit puts the time into a list with metadata.
    const at = Array.isArray(time) ? time[0] : time;
    const plain =
      record instanceof Map
        ? (msgpackToJsonValue(record) as Record<string, unknown>)
        : { message: msgpackToJsonValue(record ?? null) };
    return { tag, atMs: millisOf(at), record: plain };
  });
  return { events, chunk: Buffer.isBuffer(chunk) ? chunk.toString('utf8') : undefined };
}

function unzipped(bytes: Buffer, compressed: MsgpackValue | undefined): Buffer {
  const how = Buffer.isBuffer(compressed) ? compressed.toString('utf8') : 'text';
  if (how === 'gzip') return gunzipSync(bytes, { maxOutputLength: MESSAGE_BYTES_MAX });
  if (how === 'zstd') return zstdDecompressSync(bytes, { maxOutputLength: MESSAGE_BYTES_MAX });
  if (how === 'text') return bytes;
  throw new Error(`it compresses with '${how}'; known are gzip and zstd`);
}

function unpackAll(bytes: Buffer): MsgpackValue[] {
  const all: MsgpackValue[] = [];
  const budget = new DecodeBudget();
  for (let at = 0; at < bytes.length;) {
    const read = decodeMsgpack(bytes, at, budget);
    if (read.needed !== undefined) throw new Error('its events are cut off');
    all.push(read.value);
    at = read.end;
  }
  return all;
}

function millisOf(time: MsgpackValue | undefined): number {
  if (time instanceof FluentdEventTime) return time.seconds * 1000 + time.nanos / 1e6;
  return typeof time === 'number' ? time * 1000 : 0;
}
