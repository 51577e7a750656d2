/** Writes to a Node stream with back-pressure. */
import { once } from 'node:events';
import type { Writable } from 'node:stream';

/** Writes a chunk, and resolves when the stream can take more. Writes to a stream that has ended are discarded. */
export async function writeWithBackpressure(target: Writable, chunk: Uint8Array): Promise<void> {
  if (target.destroyed || target.writableEnded) return;
  if (target.write(chunk)) return;
  const waiting = new AbortController();
  const options = { signal: waiting.signal };
  try {
    await Promise.race([once(target, 'drain', options), once(target, 'close', options)]);
  } catch {
    // A broken pipe is ignored here, because the caller notices it when the output ends.
  } finally {
    waiting.abort();
  }
}
