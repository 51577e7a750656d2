/**
 * `compile-ahead.ts FILE` writes the V8 code cache that ships with a release (src/host/compiled.ts). It runs in a
 * separate process, with the flags of a server plus those below.
 */
import { writeFileSync } from 'node:fs';
import { setFlagsFromString } from 'node:v8';
import type { KontikiProgram } from '../src/main.ts';
import { runWithCodeCache, shippedCodeCachePath } from '../src/host/compiled.ts';

/**
 * V8 flags that make the code cache reproducible. Without them V8 orders its hash tables by a random seed, and discards
 * bytecode over time.
 */
export const COMPILE_AHEAD_FLAGS = ['--hash-seed=1', '--no-flush-bytecode'];

const file = process.argv[2];
if (import.meta.main && file !== undefined) {
  const { exports, keepCode } = runWithCodeCache<KontikiProgram>(file);
  // Running the `server` command loads all modules of the server. The command then rejects the unknown flag.
  await exports.main(['server', '--none']);
  // V8 accepts a code cache only if it was produced with the same flags, so switch to those of a server.
  setFlagsFromString('--hash-seed=0');
  setFlagsFromString('--initial-old-space-size=0'); // src/main.ts sets the same V8 flag.
  await keepCode(async (_, code) => writeFileSync(shippedCodeCachePath(file), code));
}
