/**
 * Runs many test files in one process, one after another. Starting AVA, loading the same modules and warming them up
 * is more than half of a quick file's time.
 */
import { registerHooks } from 'node:module';
import { pathToFileURL } from 'node:url';
import test, { beginFile, declareAll } from './serial.ts';

const SERIAL = new URL('serial.ts', import.meta.url).href;

/** Loads the test files, given by their paths from the project's root. */
export async function together(files: readonly string[]): Promise<void> {
  // Make all tests serial. Run concurrently, they would all keep their simulations in memory, and each would seem to
  // take as long as all together.
  const hooks = registerHooks({
    resolve: (specifier, context, next) =>
      specifier === 'ava' && context.parentURL !== SERIAL
        ? { url: SERIAL, shortCircuit: true }
        : next(specifier, context),
  });
  for (const file of files) {
    beginFile(file);
    try {
      await import(pathToFileURL(file).href);
    } catch (error) {
      // Report a load error as a failing test. Otherwise AVA would report only the process's exit code, and the other
      // files would not run.
      test('the test file loads without an error', () => {
        throw error;
      });
    }
  }
  hooks.deregister();
  declareAll();
}
