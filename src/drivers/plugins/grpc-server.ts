/** The node's gRPC server for plug-ins and device monitoring programs, which connect over Unix sockets. */
import type { Socket } from 'node:net';
import { Duplex, Transform } from 'node:stream';
import {
  type handleUnaryCall,
  Server,
  ServerCredentials,
  status,
  type UntypedServiceImplementation,
} from '@grpc/grpc-js';
import { errorMessageOf } from '#src/base/errors.ts';
import type { PluginMethodHandlers } from '#src/base/ports/plugins.ts';
import { PLUGIN_SERVICES } from './schema.ts';

/** Creates the gRPC server, and returns the function that accepts a new connection. */
export function createPluginGrpcServer(answers: PluginMethodHandlers): (socket: Socket) => void {
  const server = new Server();
  for (const [service, methods] of Object.entries(answers)) {
    const handlers: UntypedServiceImplementation = {};
    for (const [name, answer] of Object.entries(methods)) {
      const handle: handleUnaryCall<object, object> = (call, done) => {
        const cancelled = new AbortController();
        call.once('cancelled', () => cancelled.abort());
        answer(call.request, cancelled.signal).then(
          (message) => done(null, message),
          // Some errors carry the gRPC status code to respond with.
          (error: { code?: unknown }) =>
            done({
              code: typeof error.code === 'number' ? error.code : status.UNKNOWN,
              details: errorMessageOf(error),
            }),
        );
      };
      handlers[name] = handle;
    }
    server.addService(PLUGIN_SERVICES[service]!, handlers);
  }
  const injector = server.createConnectionInjector(ServerCredentials.createInsecure());
  return (socket) => {
    const readable = replaceAuthority();
    // A client that disconnects gets no response.
    socket.on('error', () => readable.destroy());
    injector.injectConnection(Duplex.from({ readable: socket.pipe(readable), writable: socket } as unknown as Duplex));
  };
}

const PREFACE_BYTES = 24;
const HEAD_BYTES = 9;
const HEADERS = 1;
const END_HEADERS = 0x04;
const PADDED = 0x08;
const PRIORITY = 0x20;
const PRIORITY_BYTES = 5;
/** The index of `:authority` in the static table of HPACK. */
const AUTHORITY_INDEX = 1;
/**
 * The value that replaces `:authority`, which is as short as possible. The sender counts its own, longer value against
 * the size of the shared HPACK table, and so evicts entries sooner than the receiver. It therefore never refers to an
 * entry that the receiver has evicted.
 */
const REPLACEMENT = Buffer.from([1, 0x6b]);
/** The default maximum HTTP/2 frame size. Node's server does not offer a larger one. */
const FRAME_BYTES_MAX = 16_384;

/**
 * Rewrites the `:authority` header in the bytes of a connection (RFC 9113 §4.1, RFC 7541 §6). Plug-ins that use Go's
 * gRPC library send the socket path as the authority, which is invalid, and Node's HTTP/2 rejects it. Only the
 * boundaries of the fields have to be found; nothing is decoded.
 */
function replaceAuthority(): Transform {
  let rest: Buffer = Buffer.alloc(0);
  let hasPreface = false;
  return new Transform({
    transform(chunk: Buffer, _encoding, done) {
      rest = Buffer.concat([rest, chunk]);
      if (!hasPreface) {
        if (rest.length < PREFACE_BYTES) return done();
        this.push(rest.subarray(0, PREFACE_BYTES));
        rest = rest.subarray(PREFACE_BYTES);
        hasPreface = true;
      }
      while (rest.length >= HEAD_BYTES) {
        const length = rest.readUIntBE(0, 3);
        // The server will reject this oversized frame, so the available bytes are passed on unchanged.
        if (length > FRAME_BYTES_MAX) {
          this.push(rest);
          rest = Buffer.alloc(0);
          break;
        }
        if (rest.length < HEAD_BYTES + length) break;
        this.push(withAuthority(rest.subarray(0, HEAD_BYTES + length)));
        rest = rest.subarray(HEAD_BYTES + length);
      }
      done();
    },
  });
}

function withAuthority(frame: Buffer): Buffer {
  const [type, flags = 0] = [frame[3], frame[4]];
  // A header block that spans several frames is passed on unchanged; a socket path does not make one that long.
  if (type !== HEADERS || (flags & END_HEADERS) === 0) return frame;
  const begin = HEAD_BYTES + (flags & PADDED ? 1 : 0) + (flags & PRIORITY ? PRIORITY_BYTES : 0);
  const end = frame.length - (flags & PADDED ? (frame[HEAD_BYTES] ?? 0) : 0);
  const value = authorityIn(frame, begin, end);
  if (value === undefined) return frame;
  const changed = Buffer.concat([frame.subarray(0, value.begin), REPLACEMENT, frame.subarray(value.end)]);
  changed.writeUIntBE(changed.length - HEAD_BYTES, 0, 3);
  return changed;
}

/**
 * The position of the `:authority` value, including its length prefix. Undefined if there is none, or if it refers to a
 * value sent earlier.
 */
function authorityIn(block: Buffer, begin: number, end: number): { begin: number; end: number } | undefined {
  let at = begin;
  /** Reads an HPACK integer (RFC 7541 §5.1). */
  const integer = (bits: number): number => {
    const max = 2 ** bits - 1;
    let value = (block[at++] ?? 0) & max;
    if (value < max) return value;
    for (let factor = 1; at < end; factor *= 128) {
      const byte = block[at++] ?? 0;
      value += (byte & 127) * factor;
      if (byte < 128) break;
    }
    return value;
  };
  const skipText = (): void => {
    const length = integer(7);
    at += length;
  };
  while (at < end) {
    const first = block[at] ?? 0;
    if (first >= 0x80) integer(7);
    else if (first >= 0x20 && first < 0x40) integer(5);
    else {
      const name = integer(first >= 0x40 ? 6 : 4);
      if (name === 0) skipText();
      const valueAt = at;
      skipText();
      if (name === AUTHORITY_INDEX && at <= end) return { begin: valueAt, end: at };
    }
  }
  return undefined;
}
