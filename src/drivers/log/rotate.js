/**
 * Rotates a log by renaming it: FILE becomes FILE.1, which replaces the one before.
 * Plain JavaScript, because the shim of each container (../process/shim.js) loads it and should not load a compiler.
 */
import { renameSync } from 'node:fs';

export const ROTATED = '.1';

export function rotateLog(path, reopen) {
  const undo = (error) => {
    // The writer still has the old file, which must stay where readers and the next rotation look for it.
    renameSync(path + ROTATED, path);
    throw error;
  };
  renameSync(path, path + ROTATED);
  try {
    return reopen()?.catch(undo);
  } catch (error) {
    undo(error);
  }
}
