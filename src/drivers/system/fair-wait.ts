/** A timeout for external responses that tolerates pauses of this process. */

const PARTS = 4;

/**
 * Calls `end` after `ms`. On a busy machine this process may be paused for seconds, and would then see the timer before
 * a response that arrived long ago. So the time is counted in slices, of which a pause uses up only one, and pending
 * input is read before the timeout fires. Returns a function that cancels the wait.
 */
export function setPauseTolerantTimeout(ms: number, end: () => void): () => void {
  let left = PARTS;
  const timer = setInterval(() => {
    left -= 1;
    if (left > 0) return;
    clearInterval(timer);
    setImmediate(end);
  }, ms / PARTS);
  return () => clearInterval(timer);
}
