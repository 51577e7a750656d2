/** Answers plug-ins and programs that watch devices, each at a Unix socket. */
import type { Socket } from 'node:net';
import { Duplex, Transform } from 'node:stream';
import {
  type handleUnaryCall,
  Server,
  ServerCredentials,
  status,
  type UntypedServiceImplementation,
} from '@grpc/grpc-js';
import { messageOf } from '#src/base/fault.ts';
import type { PluginAnswers } from '#src/base/ports/plugins.ts';
import { PLUGIN_SERVICES } from './schema.ts';

/** Returns the function that takes a new connection. */
export function createAnswers(answers: PluginAnswers): (socket: Socket) => void {
  const server = new Server();
  for (const [service, methods] of Object.entries(answers)) {
    const handlers: UntypedServiceImplementation = {};
    for (const [name, answer] of Object.entries(methods)) {
      const handle: handleUnaryCall<object, object> = ({ request }, done) => {
        answer(request).then(
          (message) => done(null, message),
          // Some errors say the code of gRPC that they stand for.
          (error: { code?: unknown }) =>
            done({ code: typeof error.code === 'number' ? error.code : status.UNKNOWN, details: messageOf(error) }),
        );
      };
      handlers[name] = handle;
    }
    server.addService(PLUGIN_SERVICES[service]!, handlers);
  }
  const injector = server.createConnectionInjector(ServerCredentials.createInsecure());
  return (socket) => {
    const readable = replaceAuthority();
    // A client that hangs up gets no answer.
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
 * The replacement is as short as possible. The sender counts its own, longer value against the size of the table that both
 * sides keep, and so forgets entries sooner than the receiver does: it never names one that the receiver has forgotten.
 */
const REPLACEMENT = Buffer.from([1, 0x6b]);
/** The size of a frame, unless the two sides agree on more, which Node's server does not offer. */
const FRAME_BYTES_MAX = 16_384;

/**
 * Plug-ins that use the gRPC library of Go give the path of the socket as the name of the server they want (`:authority`). That
 * is no valid name, and the HTTP/2 of Node refuses it. Here it is replaced on the way, in the bytes of the connection (RFC 9113
 * §4.1, RFC 7541 §6). Nothing has to be decoded for that: only where a field begins and ends.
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
        // The server will refuse it, so it gets the bytes that there are.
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
  // Fields that need several frames are longer than any path.
  if (type !== HEADERS || (flags & END_HEADERS) === 0) return frame;
  const begin = HEAD_BYTES + (flags & PADDED ? 1 : 0) + (flags & PRIORITY ? PRIORITY_BYTES : 0);
  const end = frame.length - (flags & PADDED ? (frame[HEAD_BYTES] ?? 0) : 0);
  const value = authorityIn(frame, begin, end);
  if (value === undefined) return frame;
  const changed = Buffer.concat([frame.subarray(0, value.begin), REPLACEMENT, frame.subarray(value.end)]);
  changed.writeUIntBE(changed.length - HEAD_BYTES, 0, 3);
  return changed;
}

/** The position of the `:authority` value, with its length; undefined if it is the one that was sent before, or there is none. */
function authorityIn(block: Buffer, begin: number, end: number): { begin: number; end: number } | undefined {
  let at = begin;
  /** RFC 7541 §5.1 */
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
