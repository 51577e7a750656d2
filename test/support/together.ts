/**
 * Runs many test files in one process, one after another. `ava.config.js` uses this for a run of the whole suite,
 * because starting AVA, loading the same modules and warming them up is more than half of a short file's time.
 */
import { createRequire, registerHooks } from 'node:module';
import { fileURLToPath } from 'node:url';
import test, { beginFile } from './serial.ts';

const SERIAL = new URL('serial.ts', import.meta.url).href;
const TESTS = new URL('../', import.meta.url);

/**
 * Loads the test files, given by their paths under `test`. None may use top-level await, because AVA must know all
 * tests of a process at once.
 */
export function together(files: string[]): void {
  // Make all tests serial. Run concurrently, they would all keep their simulations in memory, and each would seem to
  // take as long as all together.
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
      // Report a load error as a failing test. Otherwise AVA would report only the process's exit code, and the other
      // files would not run.
      test('the test file loads without an error', () => {
        throw error;
      });
    }
  }
  hooks.deregister();
}
