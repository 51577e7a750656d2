/**
 * Shares Node's compile cache with programs that run as other users, because reading and compiling modules is most of a
 * node's startup cost.
 */
import { chmodSync, mkdirSync } from 'node:fs';

/**
 * Makes the test run's compile cache directory (ava.config.js) usable by other users, each of whom must be able to
 * create their own subfolder.
 */
export function shareCompiled(): void {
  const directory = process.env['NODE_COMPILE_CACHE'];
  if (directory === undefined) return;
  mkdirSync(directory, { recursive: true });
  chmodSync(directory, 0o1777);
}
