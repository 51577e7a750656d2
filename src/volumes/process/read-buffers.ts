/** A pool for the buffers of reads. A new buffer for each read keeps V8's garbage collector busy. */
import { VOLUME_REGION_BYTES } from '#src/volumes/replication/messages.ts';

const SPARE_BYTES_MAX = 2 * VOLUME_REGION_BYTES;
const spare: ArrayBufferLike[] = [];
let spareBytes = 0;
/**
 * The buffers that this module has handed out. Only these may be reused, because the data of other read responses is a
 * slice of a buffer received on a link.
 */
const lent = new WeakSet<ArrayBufferLike>();

export function takeReadBuffer(length: number): Buffer {
  const index = spare.findLastIndex(({ byteLength }) => byteLength >= length && byteLength <= 4 * length);
  const buffer = index === -1 ? Buffer.allocUnsafeSlow(length).buffer : spare.splice(index, 1)[0]!;
  if (index !== -1) spareBytes -= buffer.byteLength;
  lent.add(buffer);
  return Buffer.from(buffer as ArrayBuffer, 0, length);
}

/** Returns the buffer of a finished read to the pool. */
export function releaseReadBuffer({ buffer }: Uint8Array): void {
  if (!lent.delete(buffer)) return;
  spare.push(buffer);
  spareBytes += buffer.byteLength;
  while (spareBytes > SPARE_BYTES_MAX) spareBytes -= spare.shift()!.byteLength;
}
