/**
 * PostgreSQL with its log on a second claim runs under pgbench, with a backup to MinIO every minute and an outage of MinIO.
 * Then all machines lose power and their disks, and one new machine restores the cluster. KONTIKI_DATABASE_GB sets the size
 * of the tables, by default 0.5; the test needs three times that on the disk. It logs its times and peak memory.
 */
import { readFileSync, rmSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type { ScheduledBackupStatus } from '#src/cli/local/backups.ts';
import { missingHere } from '#src/volumes/process/devices/device.ts';
import { hasPostgres } from '#test/bench/database.ts';
import { commandLineOf, processesOf } from '#test/bench/processes.ts';
import { background, canMakeFullLab, createLab, eventually, type Lab, type Output } from '#test/support/lab.ts';
import { loseMachine } from '#test/support/lost-machine.ts';
import { needs } from '#test/support/needs.ts';
import { S3_ENVIRONMENT, s3ServerProgram, startS3Server } from '#test/support/s3-servers.ts';
import { BALANCES, execArgs, fillCommand, GIGABYTES, SET, STEP_MS } from './pgbench-database.ts';

const NODES = ['n1', 'n2'];

function outputOf({ code, stdout, stderr }: Output): string {
  if (code !== 0) throw new Error(stdout + stderr);
  return stdout.trim();
}

const inPod = (data: string, script: string): string[] => [
  '--kubeconfig',
  join(data, 'kubeconfig'),
  ...execArgs(script),
];

const run = async (lab: Lab, data: string, script: string): Promise<string> =>
  outputOf(await lab.exec('kubectl', ...inPod(data, script)));

const ask = (lab: Lab, data: string, query: string): Promise<string> =>
  eventually('the database answers', STEP_MS, () => run(lab, data, `psql -At -c "${query}"`));

/** Returns the most memory that a node's process, and a volume process, have had. */
function describePeakMemory({ data }: Lab): string {
  const peaks = { node: 0, volumes: 0 };
  for (const pid of processesOf()) {
    const words = commandLineOf(pid);
    if (!words.some((word) => word.endsWith('main.ts')) || !words.some((word) => word.includes(dirname(data))))
      continue;
    const kind = words.includes('volumes') ? 'volumes' : 'node';
    const kibibytes = Number(/VmHWM:\s+(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1]);
    peaks[kind] = Math.max(peaks[kind], Math.round(kibibytes / 1024));
  }
  return `peak memory: a node ${peaks.node} MiB, a volume process ${peaks.volumes} MiB`;
}

const isPossible =
  missingHere() === undefined && canMakeFullLab() && hasPostgres() && s3ServerProgram('MinIO') !== undefined;

needs('root, FUSE, loop devices, PostgreSQL and MinIO', isPossible, { serial: true })(
  'a busy PostgreSQL on two claims comes back consistent from its last backup, after an outage of the bucket and the loss of all machines',
  async (t) => {
    t.timeout(6 * STEP_MS);
    const lab = await createLab({ runtime: 'process', nodes: NODES.length, env: S3_ENVIRONMENT });
    const restored = join(lab.data, '../restored');
    const key = join(lab.data, '../cluster.key');
    const bucket = await startS3Server('MinIO', { lab });
    const place = `${bucket.endpoint}/backups/nightly/`;
    async function timed<T>(what: string, work: () => Promise<T>): Promise<T> {
      const beganMs = performance.now();
      const result = await work();
      console.log(`${what}: ${Math.round((performance.now() - beganMs) / 1000)} s; ${describePeakMemory(lab)}`);
      return result;
    }
    async function backUp(what: string): Promise<void> {
      const status = JSON.parse(
        outputOf(await timed(what, () => lab.kontiki('backup', 'now', '--json'))),
      ) as ScheduledBackupStatus;
      console.log(`  it has sent ${status.newBytes} bytes, of ${status.volumeBytes}`);
      t.is(status.differing, undefined);
    }
    let load: ReturnType<typeof background> | undefined;
    try {
      outputOf(await lab.up());
      outputOf(await lab.apply(SET));
      await ask(lab, lab.data, 'select 1');
      await timed('the tables', () => run(lab, lab.data, fillCommand(GIGABYTES)));
      const bytes = Number(await ask(lab, lab.data, "select pg_database_size('postgres')"));
      console.log(`the database has ${bytes} bytes`);
      t.true(bytes >= GIGABYTES * 1e9);
      load = background(lab, 'kubectl', ...inPod(lab.data, 'pgbench --no-vacuum --client 4 --rate 50 --time 100000'));
      const schedule = ['backup', 'schedule', place, '--key', key, '--at', '* * * * *', '--keep', '2'];
      outputOf(await timed('the first backup', () => lab.kontiki(...schedule)));
      const quiet = JSON.stringify({ spec: { backups: { rehearse: false } } });
      outputOf(await lab.kubectl('patch', 'settings', 'cluster', '--type=merge', '-p', quiet));
      for (let count = 0; count < 2; count += 1) await backUp('a later backup');

      await bucket.halt();
      t.is((await timed('a backup without the bucket', () => lab.kontiki('backup', 'now'))).code, 1);
      await bucket.resume();
      await backUp('the backup after the outage');
      // This also makes the next backup prune.
      outputOf(await timed('verify', () => lab.kontiki('backup', 'verify')));
      const history = 'select count(*) from pgbench_history';
      const before = Number(await ask(lab, lab.data, history));
      await backUp('the last backup');
      t.true(Number(await ask(lab, lab.data, history)) > before, `pgbench still runs: ${load.output()}`);

      for (const node of NODES) loseMachine(lab, node);
      await lab.kontiki('down');
      for (const node of NODES) rmSync(join(lab.data, node), { recursive: true });
      const restore = [
        'restore',
        '--cluster',
        '--from',
        place,
        '--key',
        key,
        '--data',
        restored,
        '--host',
        '127.0.0.1',
      ];
      outputOf(await timed('the restore', () => lab.tool(...restore, '--runtime', 'process', '--yes')));
      const after = Number(await timed('the recovery', () => ask(lab, restored, history)));
      t.true(after >= before, `${after} transactions are there, and ${before} were before the last backup`);
      t.is(await ask(lab, restored, BALANCES), 't');
      await timed('pg_amcheck', () => run(lab, restored, 'pg_amcheck --install-missing --heapallindexed postgres'));
    } finally {
      load?.stop();
      await lab.tool('down', '--data', restored);
      await bucket.stop();
      await lab.close();
    }
  },
);
