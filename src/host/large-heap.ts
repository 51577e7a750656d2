/**
 * Keeps the garbage collection of a large heap in small steps. By default, once buffers have grown by 64 MB, V8 does a step of marking
 * for every further buffer that is allocated. A server allocates dozens in one turn of its event loop, so most of the marking falls
 * into that turn: with 25,000 Pods it took up to half a second, and the followers elected another leader.
 */
import { getHeapStatistics, setFlagsFromString } from 'node:v8';
import { createLoop } from '#src/base/loop.ts';
import { quietClock } from '#src/drivers/clock.ts';

/** With it, buffers count towards the heap's own limit, and marking keeps its usual pace. */
const FLAG = 'external-memory-accounted-in-global-limit';
/** A smaller heap is marked quickly either way, and by default unused buffers are freed sooner. */
const LARGE_HEAP_BYTES = 96 * 1024 * 1024;
const CHECK_MS = 10_000;

/** Returns the function that restores V8's default, under which compiled code has to be saved (compiled.ts). */
export function collectLargeHeapInSteps(): () => void {
  const loop = createLoop({
    clock: quietClock,
    pauseMs: CHECK_MS,
    look() {
      if (getHeapStatistics().used_heap_size < LARGE_HEAP_BYTES) return;
      setFlagsFromString(`--${FLAG}`);
      loop.stop();
    },
  });
  loop.start();
  return () => {
    loop.stop();
    setFlagsFromString(`--no-${FLAG}`);
  };
}
