/**
 * The dashboard is a browser program with its own compiler settings, so the project's main type check does not cover
 * it.
 */
import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import test from 'ava';

test("the dashboard's sources pass the type check", async (t) => {
  const root = fileURLToPath(new URL('../../', import.meta.url));
  // The compiler runs single-threaded, because several threads would each check the same types again.
  const run = promisify(execFile)('node_modules/.bin/tsc', ['-p', 'src/page', '--singleThreaded'], { cwd: root });
  await t.notThrowsAsync(run.catch((error: { stdout?: string }) => Promise.reject(new Error(error.stdout))));
});
