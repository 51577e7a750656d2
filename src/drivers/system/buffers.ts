/**
 * Buffers for long answers and frames, used again once they were sent. A new one for each makes V8 collect all of its heap
 * every 100 MB or so, which costs a node with 100,000 objects in it more than the answer itself, and the kernel has to
 * find and clear new pages.
 */

/** The size of a buffer; longer chunks get one of their own. */
const BUFFER_BYTES = 320 * 1024;
/** The number of free buffers that are kept. */
const FREE_MAX = 8;

const free: Buffer[] = [];

/** Joins the pieces in one buffer; the caller calls `release`, at most once, when it is no longer read. */
export function gather(pieces: readonly Uint8Array[]): { chunk: Buffer; release: () => void } {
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
