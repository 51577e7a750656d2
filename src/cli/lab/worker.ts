/** A worker process that executes runs for `kontiki lab`, one at a time. It exits with its parent. */
import { flushCompileCache } from 'node:module';
import type { Run } from '#src/lab/experiment.ts';
import { Player } from './player.ts';

/** The interval of heartbeats to the parent during a run. A user's rule that never returns blocks them. */
const SIGN_OF_LIFE_MS = 1000;

const player = new Player();
/** If the parent has exited, the result is not needed. */
const tell = (message: object): void => {
  if (process.connected) process.send?.(message, () => undefined);
};
let isWarm = false;
/**
 * Saves the compile cache after the first run only. At exit Node would also save the experiment's modules, which are
 * thousands because they are reloaded for each run.
 */
const answer = (message: object): void => {
  tell(message);
  if (!isWarm) flushCompileCache();
  isWarm = true;
};
process.on('message', ({ run, shrinks }: { run: Run; shrinks: boolean }) => {
  if (shrinks) void player.shrink(run).then((shrunk) => answer({ shrunk }));
  else void player.play(run).then((outcome) => answer({ outcome }));
});
// Ctrl-C reaches this process too; the parent decides what happens to the run.
process.on('SIGINT', () => undefined);
// Exit by SIGKILL, because a normal exit would also write the experiment's modules to the compile cache.
process.on('disconnect', () => process.kill(process.pid, 'SIGKILL'));
setInterval(() => tell({ alive: true }), SIGN_OF_LIFE_MS).unref();
tell({ ready: true });
