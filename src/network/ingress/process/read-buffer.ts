/**
 * All non-TLS reads from clients and Pods go into one shared buffer, so that a read allocates nothing. The bytes are
 * valid only during the callback that delivers them; data that is needed for longer must be copied.
 */
import { type OnReadOpts, Socket } from 'node:net';

const READ = Buffer.allocUnsafeSlow(65_536);

/** Returns the `onread` option that makes a new outgoing connection read into the shared buffer. */
export const sharedBufferOnRead = (take: (bytes: Buffer) => void): Reading => ({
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
 * Node offers the `onread` option for outgoing connections but not for accepted ones. It stores the option in internal
 * symbol fields with these names, so they are set directly. On a Node version without these fields, accepted
 * connections are read as usual.
 */
const fields = new Map(Object.getOwnPropertySymbols(new Socket()).map((one) => [one.description, one]));
const BUFFER = fields.get('kBuffer');
const CALLBACK = fields.get('kBufferCb');

type Inner = Record<symbol, unknown> & { _handle?: { useUserBuffer?: (buffer: Uint8Array) => void } | null };

/**
 * Makes an accepted non-TLS connection read into the shared buffer. Call this right after the accept, before anything
 * has been read.
 */
export function readIntoSharedBuffer(socket: Socket, take: (bytes: Buffer) => void): void {
  const inner = socket as unknown as Inner;
  if (BUFFER === undefined || CALLBACK === undefined || inner._handle?.useUserBuffer === undefined) {
    socket.on('data', take);
    return;
  }
  const reading = sharedBufferOnRead(take);
  inner[BUFFER] = reading.buffer;
  inner[CALLBACK] = reading.callback;
  inner._handle.useUserBuffer(READ);
  // The socket is resumed, because otherwise the end of the connection would not be noticed.
  socket.resume();
}
