/**
 * All reads of clients and Pods without TLS go into one buffer, so that a read allocates nothing. The bytes are valid only during the call
 * that brings them: what is needed for longer is copied.
 */
import { type OnReadOpts, Socket } from 'node:net';

const READ = Buffer.allocUnsafeSlow(65_536);

/** For the option `onread` of a new connection. */
export const readingTo = (take: (bytes: Buffer) => void): Reading => ({
  buffer: READ,
  callback: (bytes) => {
    take(READ.subarray(0, bytes));
    return true;
  },
});

interface Reading extends OnReadOpts {
  callback: (bytes: number) => boolean;
}

/**
 * Node has the option `onread` for connections that it opens, and not for those that it accepts. It keeps the option in fields with these
 * names, so they are set here. In a version of Node without them, connections that are accepted are read as usual.
 */
const fields = new Map(Object.getOwnPropertySymbols(new Socket()).map((one) => [one.description, one]));
const BUFFER = fields.get('kBuffer');
const CALLBACK = fields.get('kBufferCb');

type Inner = Record<symbol, unknown> & { _handle?: { useUserBuffer?: (buffer: Uint8Array) => void } | null };

/** Call this for a connection without TLS that was accepted a moment ago, before anything was read from it. */
export function readAccepted(socket: Socket, take: (bytes: Buffer) => void): void {
  const inner = socket as unknown as Inner;
  if (BUFFER === undefined || CALLBACK === undefined || inner._handle?.useUserBuffer === undefined) {
    socket.on('data', take);
    return;
  }
  const reading = readingTo(take);
  inner[BUFFER] = reading.buffer;
  inner[CALLBACK] = reading.callback;
  inner._handle.useUserBuffer(READ);
  // Without this the end of the connection would not be noticed.
  socket.resume();
}
