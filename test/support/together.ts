/**
 * Many test files in one process, one after the other. `ava.config.js` asks for it in a run of the whole suite: to start AVA, to
 * load the same modules and to warm them up is more than half of what a short file costs.
 */
import { createRequire, registerHooks } from 'node:module';
import { fileURLToPath } from 'node:url';
import test, { beginFile } from './serial.ts';

const SERIAL = new URL('serial.ts', import.meta.url).href;
const TESTS = new URL('../', import.meta.url);

/** Their paths below `test`. None of them may await anything while it loads: AVA wants to know all tests of a process at once. */
export function together(files: string[]): void {
  // At the same time they would all keep their worlds in memory, and each would seem to take as long as all.
  const hooks = registerHooks({
    resolve: (specifier, context, next) =>
      specifier === 'ava' && context.parentURL?.startsWith(TESTS.href) === true && context.parentURL !== SERIAL
        ? { url: SERIAL, shortCircuit: true }
        : next(specifier, context),
  });
  const load = createRequire(import.meta.url);
  for (const file of files) {
    beginFile(file.replace('.test.ts', ''));
    try {
      load(fileURLToPath(new URL(file, TESTS)));
    } catch (error) {
      // AVA would report only the exit code of the process, and the other files would not run.
      test('the file loads', () => {
        throw error;
      });
    }
  }
  hooks.deregister();
}
