/**
 * Restores on a bad day. PostgreSQL runs on three machines, with backups on a slow share. Somebody damages its tables, and the
 * machine that has the Pod and writes the backups loses its power for good. After a restore in place all machines are lost, and
 * three with other names and addresses begin from the folder and the key.
 * KONTIKI_DATABASE_GB=10 is the full drill, which needs five times that on the disk. It logs the time of each step.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { ExecutionContext } from 'ava';
import { hasPostgres } from '#test/bench/database.ts';
import { DiskMachines, whyNoDiskMachines } from '#test/support/disk-machines.ts';
import { eventually } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';
import { SlowShare } from '#test/support/slow-share.ts';
import { BALANCES, execArgs, fillCommand, GIGABYTES, SET, STEP_MS } from './pgbench-database.ts';

const HARDWARE = { linkRate: '1gbit', diskSize: `${20 + Math.ceil(4 * GIGABYTES)}G`, commandMs: STEP_MS };
/** pgbench's tables shrink to almost nothing in a backup, so this part of the database is random bytes. */
const RANDOM_SHARE = 0.2;
const DOCUMENTS = `create table documents as select id, pg_read_binary_file('/dev/urandom', 0, 1000000) as body
  from generate_series(1, ${Math.ceil(GIGABYTES * RANDOM_SHARE * 1000)}) id`;
const CONTENT = `select count(*), sum(aid::bigint * abalance), (select count(*) from pgbench_history),
  (select md5(string_agg(md5(body), '' order by id)) from documents) from pgbench_accounts`;

let lapBeganMs = performance.now();
function lap(what: string): void {
  console.log(`${Math.round((performance.now() - lapBeganMs) / 1000)} s: ${what}`);
  lapBeganMs = performance.now();
}

const run = async (machines: DiskMachines, script: string): Promise<string> =>
  (await machines.kubectl(execArgs(script))).trim();
const query = (machines: DiskMachines, sql: string): Promise<string> => run(machines, `psql -At -c "${sql}"`);
const untilAnswers = (machines: DiskMachines): Promise<string> =>
  eventually('the database answers', STEP_MS, () => query(machines, 'select 1'));

const untilReplicated = (machines: DiskMachines): Promise<unknown> =>
  eventually('both volumes have two copies', STEP_MS, async () => {
    const report = await machines.any.kontiki('volume');
    if (report.match(/any node may be lost/g)?.length !== 2) throw new Error(report);
    return true;
  });

async function startDatabase(t: ExecutionContext, machines: DiskMachines): Promise<void> {
  await machines.kubectl(['apply', '-f', '-'], SET);
  await untilAnswers(machines);
  await run(machines, fillCommand(GIGABYTES * (1 - RANDOM_SHARE)));
  await query(machines, DOCUMENTS);
  const bytes = Number(await query(machines, "select pg_database_size('postgres')"));
  t.true(bytes >= GIGABYTES * 1e9);
  lap(`the database has ${bytes} bytes`);
}

/** Commits some transactions and makes a backup. Returns a summary of the content. */
async function commitAndBackUp(machines: DiskMachines): Promise<string> {
  await run(machines, 'pgbench --no-vacuum --client 4 --transactions 100');
  const content = await query(machines, CONTENT);
  lap(`its content is ${content}`);
  lap(await machines.any.kontiki('backup', 'now'));
  return content;
}

async function checkDatabase(t: ExecutionContext, machines: DiskMachines, content: string): Promise<void> {
  await untilAnswers(machines);
  lap('the database answers');
  t.is(await query(machines, CONTENT), content);
  t.is(await query(machines, BALANCES), 't');
  await run(machines, 'pg_amcheck --install-missing --heapallindexed postgres');
  lap('the database is checked');
}

/** Returns the content of the last backup. */
async function restoreInPlace(t: ExecutionContext, machines: DiskMachines, directory: string): Promise<string> {
  const dead = machines.named(await machines.kubectl(['get', 'pod', 'db-0', '-o', 'jsonpath={.spec.nodeName}']));
  const settings = { spec: { backups: { schedule: '0 3 1 1 *', directory, node: dead.name, rehearse: false } } };
  await machines.kubectl(['patch', 'settings', 'cluster', '--type=merge', '-p', JSON.stringify(settings)]);
  const first = await commitAndBackUp(machines);

  await query(machines, 'drop table pgbench_history; delete from documents where id = 1');
  await untilReplicated(machines);
  await dead.destroy();
  await eventually('the cluster has noticed the loss', STEP_MS, async () =>
    (await machines.kubectl(['get', 'node', dead.name])).includes('NotReady'),
  );
  lap(`${dead.name} is dead`);
  lap(await machines.any.kontiki('restore', 'default', '--yes'));
  await checkDatabase(t, machines, first);

  const second = await commitAndBackUp(machines);
  t.not(second, first);
  t.regex(await machines.any.kontiki('backup', 'list'), new RegExp(`because ${dead.name} cannot be reached`));
  return second;
}

const lacking = whyNoDiskMachines() ?? (hasPostgres() ? undefined : 'PostgreSQL');

needs(lacking ?? 'machines with disks, and PostgreSQL', lacking === undefined, { serial: true })(
  'PostgreSQL comes back from a slow share while its machine stays dead, and then on new machines from the folder and the key',
  async (t) => {
    t.timeout(8 * STEP_MS);
    const outside = mkdtempSync(join(tmpdir(), 'kt-drill-'));
    t.teardown(() => rmSync(outside, { recursive: true }));
    const folder = join(outside, 'share');
    const key = join(outside, 'cluster.key');
    // Machines that boot later inherit the mount.
    await using share = await SlowShare.mount({ source: join(outside, 'server'), point: folder, delayMs: 3 });
    await DiskMachines.with(async (machines) => {
      lap('the machines are up');
      await machines.useOwnKubeconfig();
      await machines.any.kontiki('secrets', 'key', key);
      await startDatabase(t, machines);
      const content = await restoreInPlace(t, machines, folder);
      await machines.replaceAll(['restore', '--cluster', '--from', folder, '--key', key, '--yes']);
      lap('the cluster is restored, and two machines have joined');
      await checkDatabase(t, machines, content);
      await untilReplicated(machines);
      lap(`any machine may be lost; the share has answered ${(await share.counts()).calls} calls`);
    }, HARDWARE);
  },
);
