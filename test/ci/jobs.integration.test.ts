/** Tests that .ci/run ends what it has started. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { needs } from '#test/support/needs.ts';

const JOBS = fileURLToPath(new URL('../../.ci/jobs.sh', import.meta.url));
/** A job that takes its time to end: it reports SIGTERM, and exits only on SIGUSR2. */
const JOB = `
  process.on('SIGTERM', () => console.log('ending')).on('SIGUSR2', () => process.exit());
  setTimeout(() => {}, 60_000);
  console.log(process.pid);`;

needs('Linux', process.platform === 'linux')(
  'a second SIGTERM does not interrupt the clean-up of a CI run',
  async (t) => {
    const script = 'clean_up() { echo cleaned; }; . "$0"; run "$@"';
    const shell = spawn('bash', ['-c', script, JOBS, process.execPath, '-e', JOB]);
    const exited = once(shell, 'exit');
    const lines = createInterface({ input: shell.stdout })[Symbol.asyncIterator]();
    const job = Number((await lines.next()).value);
    shell.kill('SIGTERM');
    t.is((await lines.next()).value, 'ending');
    shell.kill('SIGTERM');
    process.kill(job, 'SIGUSR2');
    t.is((await lines.next()).value, 'cleaned');
    t.deepEqual(await exited, [143, null]);
  },
);
