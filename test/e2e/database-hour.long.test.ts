/**
 * PostgreSQL under pgbench on three machines, with a backup to a share every minute. One fault follows the other: a power
 * cut of the database's machine, three kinds of partition, a share that hangs, and a share that is full. No acknowledged
 * commit may be lost, no two of its Pods may act at once, and every good backup must restore to a database that has all
 * commits from before its snapshot.
 * KONTIKI_SOAK_MINUTES sets how long new faults begin: by default 5, and 60 for the whole hour. Each kind happens at least once.
 */
import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync, statfsSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import type { ExecutionContext } from 'ava';
import type { BackupListResponse, PlannedRestoreResponse } from '#src/backups/restore/restore-requests.ts';
import { hasPostgres, postgresFolder } from '#test/bench/database.ts';
import { type DiskMachine, DiskMachines, whyNoDiskMachines } from '#test/support/disk-machines.ts';
import { eventually } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';
import { ActLog } from './act-log.ts';
import { POSTGRES_SCRIPT, PostgresClient } from './volume-postgres-workload.ts';
import { DEADLINE_MS, VolumeUnderTest } from './volume-under-test.ts';

const SOAK_MS = Number(process.env['KONTIKI_SOAK_MINUTES'] ?? 5) * 60_000;
const SPARE_MS = 1_800_000;
/** Longer than a crashed machine is waited for, and shorter than the Lease of a node with volumes. */
const STALL_MS = 11_000;
const LINK_AWAY_MS = 3000;
/** On a slow machine, restores would otherwise leave no time for faults. The rest follows after the last fault. */
const RESTORES_BETWEEN_FAULTS_MS = 180_000;
/** The restored database runs beside the live one, on the machine's own network. */
const COPY_PORT = 5433;
const CLIENT = `export PATH=${postgresFolder}:$PATH PGHOST=127.0.0.1 PGUSER=postgres`;
const PGBENCH_SCRIPT = `${CLIENT}
  until pg_isready -q; do sleep 1; done
  [ -e filled ] || { pgbench --initialize --quiet --scale 2; touch filled; sync .; }
  exec pgbench --no-vacuum --client 2 --rate 50 --time 1000000`;
/** Each transaction of pgbench changes an account by the amount that it records. */
const IS_BALANCED = `select coalesce(sum(delta), 0) = (select sum(abalance) from pgbench_accounts) from pgbench_history`;

const run = promisify(execFile);

interface Trial {
  t: ExecutionContext;
  machines: DiskMachines;
  volume: VolumeUnderTest;
  postgres: PostgresClient;
  acts: ActLog;
  /** The mount point of a file system that all machines have. */
  share: string;
}

async function withTrial(t: ExecutionContext, play: (trial: Trial) => Promise<void>): Promise<void> {
  const folder = mkdtempSync(join(tmpdir(), 'kt-share-'));
  const share = join(folder, 'share');
  // Machines that boot later inherit the mount.
  const mount = 'truncate -s 8G image; mkfs.ext4 -q -m 0 image; mkdir share; mount -o loop,noinit_itable image share';
  await run('sh', ['-ec', mount], { cwd: folder });
  try {
    await DiskMachines.with(async (machines) => {
      const volume = new VolumeUnderTest(machines, 'db');
      await volume.claim('1Gi');
      const acts = new ActLog(machines);
      await volume.deploy({ postgres: POSTGRES_SCRIPT, pgbench: PGBENCH_SCRIPT }, 1, [acts.container('sidecar')]);
      await using postgres = await PostgresClient.start(machines);
      await eventually("pgbench's tables", DEADLINE_MS, () => volume.exec('ls filled'));
      await play({ t, machines, volume, postgres, acts, share });
    });
  } finally {
    await run('umount', ['--lazy', share]);
    rmSync(folder, { recursive: true });
  }
}

const podOf = ({ machines }: Trial): Promise<string> =>
  machines.kubectl(['get', 'pods', '-l', 'app=db', '-o', 'jsonpath={..metadata.uid}']);

/** Returns what a command prints, also if it exits with 1 because of what it reports. */
const outputOf = (machine: DiskMachine, ...args: string[]): Promise<string> =>
  machine.kontiki(...args).catch((error: unknown) => String(error));

/** Cuts the database's machine off from the others until its successor has run for a while. */
async function partition({ machines, volume, acts }: Trial, only?: 'incoming' | 'outgoing'): Promise<void> {
  const { writer } = await volume.placement();
  const others = machines.all.filter((one) => one !== writer);
  await writer.withLinksCut(others, () => acts.untilActsOn(others), only);
}

const FAULTS: Record<string, (trial: Trial) => Promise<void>> = {
  async "a power cut of the database's machine"({ volume, postgres }) {
    const { writer } = await volume.placement();
    await writer.powerOff();
    await postgres.progress();
    await writer.powerOn();
  },
  "a partition of the database's machine": (trial) => partition(trial),
  'a partition in which it only sends': (trial) => partition(trial, 'incoming'),
  'a partition in which it only receives': (trial) => partition(trial, 'outgoing'),
  async 'a share that hangs'(trial) {
    const { t, machines, postgres, share } = trial;
    const before = { pod: await podOf(trial), disconnects: postgres.disconnects };
    await run('fsfreeze', ['--freeze', share]);
    try {
      await eventually('the status names the share', DEADLINE_MS, async () =>
        (await outputOf(machines.any, 'status')).includes(`the folder ${share} does not answer`),
      );
      await postgres.progress();
      t.notRegex(await machines.kubectl(['get', 'nodes']), /NotReady/);
    } finally {
      await run('fsfreeze', ['--unfreeze', share]);
    }
    t.deepEqual({ pod: await podOf(trial), disconnects: postgres.disconnects }, before);
  },
  async 'a share that is full'({ t, machines, postgres, share }) {
    const { bavail, bsize } = statfsSync(share);
    const fill = `fallocate -l ${bavail * bsize - 2 ** 20} ballast; cat /dev/zero >>ballast || true`;
    await run('sh', ['-c', fill], { cwd: share });
    try {
      t.regex(await outputOf(machines.any, 'backup', 'now'), /BACKUP (FAILED|lacks).*is full/);
      await postgres.progress();
    } finally {
      rmSync(join(share, 'ballast'));
    }
  },
};

/** Restores each good backup that is not in `done` beside the live claim, and starts PostgreSQL from it. */
async function restoreNewBackups({ t, machines, postgres }: Trial, done: Set<string>, forMs = Infinity): Promise<void> {
  const endMs = performance.now() + forMs;
  const { backups } = JSON.parse(await machines.any.kontiki('backup', 'list', '--json')) as BackupListResponse;
  for (const { name, lacks, isDamaged } of backups.filter((one) => !done.has(one.name))) {
    t.is(isDamaged, undefined, name);
    if (lacks !== undefined || performance.now() > endMs) continue;
    const copy = new VolumeUnderTest(machines, `copy-${done.add(name).size}`);
    const restore = ['restore', 'default/db', '--as', copy.name, '--backup', name, '--yes', '--json'];
    const { plan } = JSON.parse(await machines.any.kontiki(...restore)) as PlannedRestoreResponse;
    await copy.deploy({ postgres: `export PGPORT=${COPY_PORT}\n${POSTGRES_SCRIPT}` });
    const query = (sql: string): Promise<string> => copy.exec(`${CLIENT}; psql -At -p ${COPY_PORT} -c "${sql}"`);
    const stored = await eventually(`the database of ${name}`, DEADLINE_MS, () => query('select id from ledger'));
    const expected = postgres.acknowledgedBefore(Date.parse(plan.volumes[0]?.cutAt ?? ''));
    t.true(expected.length > 0, name);
    t.deepEqual([...new Set(expected).difference(new Set(stored.split('\n').map(Number)))], [], name);
    t.is(await query(IS_BALANCED), 't\n', name);
    await machines.kubectl(['delete', 'deployment,pvc', copy.name]);
    console.log(`${name} has all ${expected.length} commits from before its snapshot`);
  }
}

const lacking = whyNoDiskMachines() ?? (hasPostgres() ? undefined : 'PostgreSQL');
const withMachines = needs(lacking ?? 'machines with disks, and PostgreSQL', lacking === undefined, { serial: true });

withMachines(
  'a node that is killed, a node that stalls, and a link that is away briefly move no database',
  async (t) => {
    t.timeout(SPARE_MS);
    await withTrial(t, async (trial) => {
      const { machines, volume, postgres } = trial;
      const { writer } = await volume.placement();
      const others = machines.all.filter((one) => one !== writer);
      const pod = await podOf(trial);
      const harmless: Record<string, () => Promise<unknown>> = {
        killed: async () => {
          await writer.signalNode('KILL');
          await sleep(STALL_MS - 3000);
          await writer.kontiki('up');
        },
        stalled: async () => {
          await writer.signalNode('STOP');
          await sleep(STALL_MS);
          await writer.signalNode('CONT');
        },
        'cut off': () => writer.withLinksCut(others, () => sleep(LINK_AWAY_MS)),
      };
      for (const [title, happen] of Object.entries(harmless)) {
        await happen();
        await postgres.progress();
        await volume.inSync();
        await sleep(STALL_MS);
        t.is(await podOf(trial), pod, title);
      }
    });
  },
);

withMachines(
  'a busy database loses no commit through crashes, partitions and a failing share, and each good backup restores',
  async (t) => {
    t.timeout(SOAK_MS + SPARE_MS);
    await withTrial(t, async (trial) => {
      const { machines, volume, postgres, share } = trial;
      const backups = { schedule: '* * * * *', directory: share, keep: 1000, rehearse: false };
      await machines.kubectl([
        'patch',
        'settings',
        'cluster',
        '--type=merge',
        '-p',
        JSON.stringify({ spec: { backups } }),
      ]);
      await machines.any.kontiki('backup', 'now');
      const restored = new Set<string>();
      const faults = Object.entries(FAULTS);
      const endMs = performance.now() + SOAK_MS;
      for (let round = 0; round < faults.length || performance.now() < endMs; round += 1) {
        const [title, fault] = faults[round % faults.length]!;
        postgres.takeLongestStallMs();
        await fault(trial);
        await postgres.progress();
        console.log(
          `${title}: the longest pause of commits was ${(postgres.takeLongestStallMs() / 1000).toFixed(1)} s`,
        );
        await volume.inSync();
        t.deepEqual(trial.acts.doubled, [], title);
        t.deepEqual(await postgres.audit(), { lost: [], isBalanced: true }, title);
        await eventually('a good backup', DEADLINE_MS, () => machines.any.kontiki('backup', 'now'));
        await restoreNewBackups(trial, restored, RESTORES_BETWEEN_FAULTS_MS);
      }
      await restoreNewBackups(trial, restored);
      await machines.any.kontiki('backup', 'verify');
      t.true(restored.size > faults.length);
      console.log(`${postgres.acknowledged.length} commits were acknowledged, and ${restored.size} backups restored`);
    });
  },
);
