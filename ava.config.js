/** How AVA runs a test file. Which files `npm test` and the other tiers run is decided in test/runner/. */
import { availableParallelism } from 'node:os';
import { join, resolve } from 'node:path';
import { reportSkippedAtExit } from './test/support/skipped.ts';

// Half of what a short test file costs is compiling the same modules again. Programs that tests start inherit the cache.
process.env['NODE_COMPILE_CACHE'] ??= join(import.meta.dirname, '.cache/compiled');
// kubectl exits before memory matters, so it needs no garbage collection, and idle threads take a tenth of its time.
process.env['GOGC'] ??= 'off';
process.env['GOMEMLIMIT'] ??= '512MiB';
process.env['GOMAXPROCS'] ??= '1';
// No test may find, stop or install a node of the developer's own machine.
process.env['KONTIKI_SYSTEMD'] = 'off';

reportSkippedAtExit();

// The runner (test/runner/run-jobs.ts) names the files in the order in which they start, and receives AVA's events.
const files = process.env['KONTIKI_TEST_FILES']?.split('\n');
delete process.env['KONTIKI_TEST_FILES'];
const order = files?.map((file) => resolve(file));
const forRunner = files && {
  files,
  sortTestFiles: (a, b) => order.indexOf(a) - order.indexOf(b),
  nonSemVerExperiments: { observeRunsFromConfig: true },
  async observeRun({ events }) {
    for await (const event of events) if (event.type !== 'stats') process.send(event);
  },
};

export default {
  extensions: ['ts'],
  files: ['test/**/*.test.ts'],
  require: [join(import.meta.dirname, 'test/runner/worker-setup.ts')],
  workerThreads: false,
  concurrency: availableParallelism(),
  timeout: '15m',
  ...forRunner,
};
