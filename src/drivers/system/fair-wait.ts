/** How long somebody outside may take to answer. */

/** How long somebody outside may take to answer. */
const PARTS = 4;

/**
 * Calls `end` after `ms`. On a busy machine this process may stand still for seconds, and then hears first of the time and only later of
 * an answer that came long ago. So the time is counted in parts, of which a standstill takes one, and what has arrived is read before
 * the end. Returns what ends the wait.
 */
export function waitFairly(ms: number, end: () => void): () => void {
  let left = PARTS;
  const timer = setInterval(() => {
    left -= 1;
    if (left > 0) return;
    clearInterval(timer);
    setImmediate(end);
  }, ms / PARTS);
  return () => clearInterval(timer);
}
