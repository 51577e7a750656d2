/** Frees a buffer without waiting for the garbage collector. */

/**
 * Frees the memory behind `bytes`, which leaves all views of it empty. The caller must own the whole buffer.
 *
 * V8 starts a full garbage collection whenever buffers have grown by 64 MB, dead ones included. So code that streams
 * much data through short-lived buffers frees each of them itself.
 */
export function freeBuffer({ buffer }: Uint8Array): void {
  (buffer as ArrayBuffer).transfer(0);
}
