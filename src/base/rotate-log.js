/**
 * Rotates a log: moves the full file aside, and has its writer continue in a new one.
 * Plain JavaScript, because the shim of each container (drivers/process/shim.js) loads it and should not load a compiler.
 */
export const ROTATED = '.1';

export function rotateLog(path, { move, reopen, to = path + ROTATED }) {
  // The writer still has the old file, which must stay where readers and the next rotation look for it.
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

/** Stays synchronous when the step was, so that no line is written in between. */
const after = (step, next) => (step instanceof Promise ? step.then(next) : next());
