/**
 * compile-ahead.ts FILE: writes the compiled code that a released program brings with it (src/host/compiled.ts). It runs in a process of its
 * own, with the flags of a server and those below.
 */
import { writeFileSync } from 'node:fs';
import { setFlagsFromString } from 'node:v8';
import type { Program } from '../src/main.ts';
import { broughtCode, runCompiled } from '../src/host/compiled.ts';

/** The same program makes the same code: V8 orders its tables by a random number, and forgets code by time. */
export const AHEAD_FLAGS = ['--hash-seed=1', '--no-flush-bytecode'];

const file = process.argv[2];
if (import.meta.main && file !== undefined) {
  const { exports, keepCode } = runCompiled<Program>(file);
  // All that a server consists of is loaded before its flags are read, and refused.
  await exports.main(['server', '--none']);
  // V8 takes code only from a process with its own flags.
  setFlagsFromString('--hash-seed=0');
  setFlagsFromString('--initial-old-space-size=0'); // As src/main.ts does.
  await keepCode(async (_, code) => writeFileSync(broughtCode(file), code));
}
