/**
 * Keeps the garbage collection of a large heap in small steps. By default, once buffers have grown by 64 MB, V8 does a
 * marking step for every further buffer that is allocated. A server allocates dozens in one turn of its event loop, so
 * most of the marking falls into that turn. With 25,000 Pods that takes up to half a second, long enough for the
 * followers to elect another leader.
 */
import { getHeapStatistics, setFlagsFromString } from 'node:v8';
import { createLoop } from '#src/base/loop.ts';
import { unrefClock } from '#src/drivers/clock.ts';

/** With this V8 flag, buffers count towards the heap's own limit, and marking keeps its usual pace. */
const FLAG = 'external-memory-accounted-in-global-limit';
/**
 * The heap size above which the flag is set. A smaller heap is marked quickly either way, and without the flag unused
 * buffers are freed sooner.
 */
const LARGE_HEAP_BYTES = 96 * 1024 * 1024;
const CHECK_MS = 10_000;

/**
 * Starts watching the heap size. Returns a function that restores V8's default, which must be in effect when the code
 * cache is saved (compiled.ts).
 */
export function collectLargeHeapInSteps(): () => void {
  const loop = createLoop({
    clock: unrefClock,
    pauseMs: CHECK_MS,
    run() {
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
