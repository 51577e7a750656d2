/**
 * Upgrades three machines one by one from earlier releases, while PostgreSQL commits to a replicated volume and Pods
 * append to a shared one.
 */
import { readFileSync } from 'node:fs';
import type { ExecutionContext } from 'ava';
import type { BackupListResponse } from '#src/backups/restore/restore-requests.ts';
import type { ScheduledBackupStatus } from '#src/cli/local/backups.ts';
import { CHECKSUMS_FILE } from '#src/volumes/process/checksums/checksum-epochs.ts';
import { CHECKSUM_SLOT_BYTES } from '#src/volumes/process/checksums/checksum-page.ts';
import { VOLUME_BLOCK_BYTES } from '#src/volumes/replication/messages.ts';
import { hasPostgres } from '#test/bench/database.ts';
import { type DiskMachine, DiskMachines, whyNoDiskMachines } from '#test/support/disk-machines.ts';
import { hasCommit, LAST_RELEASE } from '#test/support/earlier-release.ts';
import { eventually, MAIN } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';
import { POSTGRES_SCRIPT, PostgresClient } from './volume-postgres-workload.ts';
import { DEADLINE_MS, VolumeUnderTest } from './volume-under-test.ts';

/** 0.3.0 is the last without block checksums, 0.4.0 the last whose snapshots save whole regions, 0.5.0 the last with one index. */
const EARLIER = {
  '0.3.0': 'b16e4b65',
  '0.4.0': '69054a0b',
  '0.5.0': '51ee9c0b',
  '0.6.0': '676d08fa',
  'the last release': LAST_RELEASE,
};
/** So many random bytes make a full upload far larger than what PostgreSQL changes between two backups. */
const BALLAST_BYTES = 48 * 2 ** 20;
const APPEND_SCRIPT = 'while :; do echo line >>log; sync log; sleep 0.5; done';

interface Cluster {
  t: ExecutionContext;
  machines: DiskMachines;
  db: VolumeUnderTest;
  shared: VolumeUnderTest;
  postgres: PostgresClient;
}

/** Restarts the nodes in this order with another release, as docs/upgrade.md describes. */
async function roll({ t, db, shared, postgres }: Cluster, order: readonly DiskMachine[], main: string): Promise<void> {
  for (const machine of order) {
    await machine.kontiki('down', '--keep');
    machine.main = main;
    await machine.kontiki('up');
    await postgres.progress();
    await db.inSync();
    await shared.inSync();
    t.deepEqual(await postgres.audit(), { lost: [], isBalanced: true });
    t.log(`${machine.name}: commits stalled for ${Math.round(postgres.takeLongestStallMs())} ms`);
  }
}

/** Waits until a block of the file has gained a checksum in the background, damages it, and reads the file. */
async function expectRotRepaired({ db }: Cluster, text: string): Promise<void> {
  const { writer } = await db.placement();
  const blocks = await db.findBlocks(writer, text);
  const offset = blocks[Math.floor(blocks.length / 2)]!;
  const slot = (offset / VOLUME_BLOCK_BYTES) * CHECKSUM_SLOT_BYTES;
  await eventually('the block has a checksum', DEADLINE_MS, () => {
    const checksum = readFileSync(db.fileOn(writer, CHECKSUMS_FILE)).subarray(slot, slot + CHECKSUM_SLOT_BYTES);
    return Promise.resolve(checksum.some((byte) => byte !== 0));
  });
  const repaired = await db.repairedOn(writer, 0);
  db.rot(writer, [offset]);
  await db.checkFile(text);
  await db.repairedOn(writer, repaired + 1);
}

async function expectUndisturbedPods({ t, machines, shared, postgres }: Cluster): Promise<void> {
  const countLines = async (): Promise<number> => Number(await shared.exec('wc -l <log'));
  const lines = await countLines();
  await eventually('the shared file grows', DEADLINE_MS, async () => (await countLines()) > lines);
  const restarts = await machines.kubectl([
    'get',
    'pods',
    '-l',
    'app in (db,shared)',
    '-o',
    'jsonpath={..restartCount}',
  ]);
  t.deepEqual({ restarts, disconnects: postgres.disconnects }, { restarts: '0 0 0', disconnects: 0 });
}

async function expectSnapshotRestored({ machines }: Cluster, day: string): Promise<void> {
  const restored = new VolumeUnderTest(machines, `from-${day}`);
  await restored.restore(day, '256Mi');
  await restored.checkFile(`written on ${day}`);
}

/** Starts the earlier release with its Pods and a snapshot, plays `story`, and checks all the data. */
async function fromEarlierRelease(
  t: ExecutionContext,
  commit: string,
  story: (cluster: Cluster) => Promise<void>,
): Promise<void> {
  t.timeout(1_800_000);
  await DiskMachines.with(
    async (machines) => {
      const db = new VolumeUnderTest(machines, 'db');
      const shared = new VolumeUnderTest(machines, 'shared');
      await db.claim('256Mi');
      await shared.claim('64Mi', { accessModes: ['ReadWriteMany'] });
      await Promise.all([db.deploy({ postgres: POSTGRES_SCRIPT }), shared.deploy({ append: APPEND_SCRIPT }, 2)]);
      await using postgres = await PostgresClient.start(machines);
      await db.inSync();
      await db.writeFile('written on monday');
      await db.snapshot('monday');
      await db.writeFile('written on tuesday');

      const cluster = { t, machines, db, shared, postgres };
      await story(cluster);
      await expectUndisturbedPods(cluster);
      await expectSnapshotRestored(cluster, 'monday');
      for (const volume of [db, shared]) {
        t.regex(await volume.verify(), /are equal/);
        await volume.stopAndCompareCopies();
      }
    },
    { commit },
  );
}

/** Writes a backup, and returns its name and the number of bytes that it has sent. */
async function backUp({ machines }: Cluster): Promise<{ name: string; newBytes: number }> {
  const { newBytes } = JSON.parse(await machines.any.kontiki('backup', 'now', '--json')) as ScheduledBackupStatus;
  const { backups } = JSON.parse(await machines.any.kontiki('backup', 'list', '--json')) as BackupListResponse;
  return {
    name: backups
      .map(({ name }) => name)
      .toSorted()
      .at(-1)!,
    newBytes: Number(newBytes),
  };
}

async function expectBackupRestored({ machines }: Cluster, backup: string, day: string): Promise<void> {
  const restored = new VolumeUnderTest(machines, `backup-of-${day}`);
  await machines.any.kontiki('restore', 'default/db', '--as', restored.name, '--backup', backup, '--yes');
  await restored.deploy({ idle: 'exec sleep infinity' });
  await restored.checkFile(`written on ${day}`);
  await restored.exec('cksum ballast | cmp - ballast.sum');
}

async function writerFirst({ machines, db }: Cluster): Promise<DiskMachine[]> {
  const { writer } = await db.placement();
  return [writer, ...machines.all.filter((machine) => machine !== writer)];
}

for (const [release, commit] of Object.entries(EARLIER)) {
  const missing =
    whyNoDiskMachines() ?? (hasPostgres() && hasCommit(commit) ? undefined : `PostgreSQL and the commit ${commit}`);
  const real = needs(missing ?? 'machines', missing === undefined, { serial: true });

  real(
    `from ${release}, Pods keep running through an upgrade that ends with the writer's node, and snapshots mix`,
    (t) =>
      fromEarlierRelease(t, commit, async (cluster) => {
        const { db } = cluster;
        await roll(cluster, (await writerFirst(cluster)).toReversed(), MAIN);
        await expectRotRepaired(cluster, 'written on tuesday');
        await db.snapshot('tuesday');
        await db.writeFile('written on wednesday');
        await expectSnapshotRestored(cluster, 'tuesday');
      }),
  );

  real(
    `from ${release}, Pods keep running through an upgrade that begins with the writer's node, a downgrade and a second upgrade`,
    (t) =>
      fromEarlierRelease(t, commit, async (cluster) => {
        const { db } = cluster;
        const order = await writerFirst(cluster);
        const earlier = order[0]!.main;
        await roll(cluster, order, MAIN);
        await expectRotRepaired(cluster, 'written on tuesday');

        await roll(cluster, order, earlier);
        await db.writeFile('written on wednesday');
        await roll(cluster, order, MAIN);
        // The earlier release may have left outdated checksums behind, which must not count as damage.
        await db.checkFile('written on wednesday');
        await db.verify();
        t.is(await db.repairedOn(order[0]!, 1), 1);
        await expectRotRepaired(cluster, 'written on wednesday');
      }),
  );

  real(
    `from ${release}, backups go on incrementally, and those from before, during and after the upgrade restore`,
    (t) =>
      fromEarlierRelease(t, commit, async (cluster) => {
        const { machines, db } = cluster;
        await db.exec(`head -c ${BALLAST_BYTES} /dev/urandom >ballast; cksum ballast >ballast.sum; sync -f .`);
        const backups = { schedule: '0 3 1 1 *', directory: machines.createSharedFolder('backups'), rehearse: false };
        await machines.kubectl([
          'patch',
          'settings',
          'cluster',
          '--type=merge',
          '-p',
          JSON.stringify({ spec: { backups } }),
        ]);
        const made = new Map([['tuesday', await backUp(cluster)]]);
        const order = await writerFirst(cluster);
        for (const [day, some] of Object.entries({ wednesday: order.slice(0, 1), thursday: order.slice(1) })) {
          await roll(cluster, some, MAIN);
          await db.writeFile(`written on ${day}`);
          made.set(day, await backUp(cluster));
        }
        t.log(made);
        t.true(made.get('thursday')!.newBytes < BALLAST_BYTES / 2);
        await machines.any.kontiki('backup', 'verify');
        for (const [day, { name }] of made) await expectBackupRestored(cluster, name, day);
      }),
  );
}
