/**
 * A pool for the buffers that carry the data of volumes. V8 answers a stream of new buffers with full garbage
 * collections, which cost more than the encryption of the same data.
 */

const SPARE_BYTES_MAX = 32 * 1024 * 1024;
const SMALL_BYTES = 4096;
const LARGE_BYTES = 64 * 1024;

interface Spare {
  bytes: number;
  bySize: Map<number, ArrayBufferLike[]>;
}

/** The free buffers. The full collection of an idle process takes them all (src/host/idle-gc.ts). */
let spare: WeakRef<Spare> | undefined;
/** The buffers that are handed out. Only these may return, because other data is a slice of some larger buffer. */
const lent = new WeakSet<ArrayBufferLike>();

/** Returns a buffer with any content. A caller that cannot tell when it is unused need not release it. */
export function takeBuffer(length: number): Buffer {
  const unit = length > LARGE_BYTES ? LARGE_BYTES : SMALL_BYTES;
  const size = Math.ceil(length / unit) * unit;
  const free = spare?.deref();
  const reused = free?.bySize.get(size)?.pop();
  if (reused !== undefined) free!.bytes -= size;
  const buffer = reused ?? Buffer.allocUnsafeSlow(size).buffer;
  lent.add(buffer);
  return Buffer.from(buffer as ArrayBuffer, 0, length);
}

/** Returns the memory behind this data to the pool, if it came from there. */
export function releaseBuffer({ buffer }: Uint8Array): void {
  if (!lent.delete(buffer)) return;
  let free = spare?.deref();
  if (free === undefined) spare = new WeakRef((free = { bytes: 0, bySize: new Map() }));
  const { byteLength: size } = buffer;
  if (free.bytes + size > SPARE_BYTES_MAX) return;
  free.bytes += size;
  if (!free.bySize.has(size)) free.bySize.set(size, []);
  free.bySize.get(size)!.push(buffer);
}
