/**
 * Rotates a log: moves the full file aside, and has its writer continue in a new one.
 * Plain JavaScript, because the shim of each container (drivers/process/shim.js) loads it and should not load a compiler.
 */
export const ROTATED = '.1';

export function rotateLog(path, { move, reopen, to = path + ROTATED }) {
  // Moves the file back after a failure. The writer still has the old file open, so it must stay at the path that
  // readers and the next rotation use.
  const undo = (error) =>
    after(move(to, path), () => {
      throw error;
    });
  return after(move(path, to), () => {
    try {
      return reopen()?.catch(undo);
    } catch (error) {
      return undo(error);
    }
  });
}

/** Runs `next` after `step`, synchronously if the step was synchronous, so that no log line is written in between. */
const after = (step, next) => (step instanceof Promise ? step.then(next) : next());
