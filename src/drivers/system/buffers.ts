/**
 * A pool of buffers for large responses and frames, reused once they have been sent. Allocating a new one each time
 * makes V8 run a full garbage collection about every 100 MB, which on a node with 100,000 objects costs more than the
 * response itself. The kernel would also have to find and zero new pages.
 */

/** The size of a pooled buffer; larger chunks get a buffer of their own. */
const BUFFER_BYTES = 320 * 1024;
/** The number of free buffers that are kept. */
const FREE_MAX = 8;

const free: Buffer[] = [];

/**
 * Concatenates the pieces into a pooled buffer. The caller calls `release`, at most once, when the buffer is no longer
 * read.
 */
export function concatIntoPooledBuffer(pieces: readonly Uint8Array[]): { chunk: Buffer; release: () => void } {
  let length = 0;
  for (const piece of pieces) length += piece.length;
  const isOwn = length > BUFFER_BYTES;
  const buffer = isOwn ? Buffer.allocUnsafeSlow(length) : (free.pop() ?? Buffer.allocUnsafeSlow(BUFFER_BYTES));
  let at = 0;
  for (const piece of pieces) {
    buffer.set(piece, at);
    at += piece.length;
  }
  const release = (): void => {
    if (!isOwn && free.length < FREE_MAX) free.push(buffer);
  };
  return { chunk: length === buffer.length ? buffer : buffer.subarray(0, length), release };
}
