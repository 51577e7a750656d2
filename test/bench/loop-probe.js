/**
 * Loaded into the nodes of a benchmark (NODE_OPTIONS=--import) to record the most CPU time that one event-loop turn
 * took. It uses CPU time instead of wall time, so that background load does not look like a blocked loop. On SIGUSR2
 * the value is written to KT_LOOP_PROBE/PID and reset.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';

const directory = process.env.KT_LOOP_PROBE;
if (directory !== undefined && process.argv[2] === 'server') {
  const now = () => {
    const { user, system } = process.threadCpuUsage();
    return (user + system) / 1000;
  };
  let last = now();
  let longestMs = 0;
  // An unreferenced immediate runs once in each turn. Unlike a timer it never wakes the process, which would slow down what is measured.
  const endTurn = () => {
    const at = now();
    if (at - last > longestMs) longestMs = at - last;
    last = at;
    setImmediate(endTurn).unref();
  };
  endTurn();
  process.on('SIGUSR2', () => {
    writeFileSync(join(directory, String(process.pid)), String(longestMs));
    longestMs = 0;
  });
}
