/**
 * Runs PostgreSQL and fio on a replicated volume through kills, power cuts, hung disks, rot and damaged files, on three
 * machines with links of 100 Mbit/s. The two programs judge the data with their own checks, against what was acknowledged.
 */
import { closeSync, existsSync, openSync, rmSync, statSync, truncateSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import type { ExecutionContext } from 'ava';
import { findProgram } from '#src/drivers/system/commands.ts';
import { hasPostgres } from '#test/bench/database.ts';
import { type DiskMachine, DiskMachines, whyNoDiskMachines } from '#test/support/disk-machines.ts';
import { eventually } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';
import { livePathsBelow } from '#test/support/live-tree.ts';
import { FIO_SLOTS, fioSlotText, FioWorkload } from './volume-fio-workload.ts';
import { LEDGER_TEXT, POSTGRES_SCRIPT, PostgresClient } from './volume-postgres-workload.ts';
import { RAW_COLD_TEXT, RawBlockWorkload } from './volume-raw-workload.ts';
import { DEADLINE_MS, VolumeUnderTest } from './volume-under-test.ts';

const TEST_MS = 1_800_000;
/** A copy that stalls is left behind after 10 s. The rest is for recording that in the cluster. */
const HUNG_DISK_STALL_MS = 20_000;
const RETURN_MS = 10_000;
const ROTTEN_BLOCKS = 5;

interface Trial {
  t: ExecutionContext;
  machines: DiskMachines;
  volume: VolumeUnderTest;
  postgres: PostgresClient;
  fio: FioWorkload;
}

/** A fault gets the writer's machine, and another one that has a copy. */
type Fault = (trial: Trial, placement: { writer: DiskMachine; other: DiskMachine }) => Promise<void>;

const progress = ({ postgres, fio }: Trial): Promise<unknown> => Promise.all([postgres.progress(), fio.progress()]);

/** Wraps a fault that the programs may notice only as a delay. */
const withoutErrors =
  (fault: Fault): Fault =>
  async (trial, placement) => {
    const { t, postgres, fio } = trial;
    const before = { disconnects: postgres.disconnects, errors: fio.errors };
    await fault(trial, placement);
    await progress(trial);
    t.deepEqual({ disconnects: postgres.disconnects, errors: fio.errors }, before);
  };

async function cutPower(trial: Trial, machine: DiskMachine): Promise<void> {
  await machine.powerOff();
  await progress(trial);
  await machine.powerOn();
}

async function hangDisk(trial: Trial, machine: DiskMachine): Promise<void> {
  await machine.withHungDisk(async () => {
    await trial.volume.when(`the copy on ${machine.name} is left behind`, ({ copies }) =>
      copies.some(({ node, state }) => node === machine.name && state === 'behind'),
    );
    await progress(trial);
  });
  const stallMs = trial.postgres.takeLongestStallMs();
  trial.t.true(stallMs < HUNG_DISK_STALL_MS, `commits stalled for ${seconds(stallMs)}`);
  trial.t.log(`the disk of ${machine.name} stalled commits for ${seconds(stallMs)}`);
}

/** Damages blocks of fio's oldest file, and of the one that it has written a moment ago. */
async function rotFioBlocks({ volume, fio }: Trial, machine: DiskMachine): Promise<void> {
  const someOf = async (slot: number | 'cold'): Promise<number[]> =>
    (await volume.findBlocks(machine, fioSlotText(slot))).slice(0, ROTTEN_BLOCKS);
  const cold = await someOf('cold');
  const slots = await Promise.all(Array.from({ length: FIO_SLOTS }, (_, slot) => someOf(slot)));
  volume.rot(machine, [...cold, ...slots[fio.round % FIO_SLOTS]!]);
}

async function expectRepairsReported({ t, machines }: Trial, { name }: DiskMachine): Promise<void> {
  t.regex(await machines.any.kontiki('volume'), new RegExp(`${name} \\([^)]*\\d+ damaged blocks repaired`));
  await eventually(`the Event about the repairs on ${name}`, DEADLINE_MS, async () =>
    (await machines.kubectl(['get', 'events', '--field-selector=reason=CopyRepaired'])).includes(`db on ${name} `),
  );
}

const CRASHES: Record<string, Fault> = {
  "a kill of the writer's volume process": (_, { writer }) => writer.killVolumeProcess(),
  "a kill of the other copy's volume process": withoutErrors((_, { other }) => other.killVolumeProcess()),
  "a power cut of the other copy's machine": withoutErrors((trial, { other }) => cutPower(trial, other)),
  "a power cut of the writer's machine": (trial, { writer }) => cutPower(trial, writer),
  async 'a power cut of all machines'({ machines }) {
    await Promise.all(machines.all.map((machine) => machine.powerOff()));
    await Promise.all(machines.all.map((machine) => machine.powerOn()));
  },
};

const HUNG_DISKS: Record<string, Fault> = {
  "a hang of the writer's disk": withoutErrors((trial, { writer }) => hangDisk(trial, writer)),
  "a hang of the other copy's disk": withoutErrors((trial, { other }) => hangDisk(trial, other)),
};

const ROT: Record<string, Fault> = {
  "rot in the writer's copy": withoutErrors(async (trial, { writer }) => {
    await rotFioBlocks(trial, writer);
    await trial.fio.progress();
    trial.t.deepEqual(trial.fio.mismatches, []);
    await trial.volume.repairedOn(writer, 2 * ROTTEN_BLOCKS);
    await expectRepairsReported(trial, writer);
  }),
  'rot in the other copy': withoutErrors(async (trial, { other }) => {
    await rotFioBlocks(trial, other);
    // No Pod reads this copy. fio may overwrite the new blocks before the verification reaches them.
    await trial.volume.verify();
    await trial.volume.repairedOn(other, ROTTEN_BLOCKS);
    await expectRepairsReported(trial, other);
  }),
  async 'rot in the ledger and its write-ahead log, just before a crash'(trial, { writer }) {
    const { volume } = trial;
    const repaired = await volume.repairedOn(writer, 0);
    volume.rot(writer, await volume.findBlocks(writer, LEDGER_TEXT));
    await writer.killVolumeProcess();
    await volume.repairedOn(writer, repaired + 1);
  },
};

function overwriteFirstSector(path: string, fill: number): void {
  const file = openSync(path, 'r+');
  writeSync(file, Buffer.alloc(512, fill), 0, 512, 0);
  closeSync(file);
}

const FILE_DAMAGE = Object.entries<(path: string) => void>({
  garbled: (path) => overwriteFirstSector(path, 0xa7),
  emptied: (path) => truncateSync(path),
  zeroed: (path) => overwriteFirstSector(path, 0),
  missing: (path) => rmSync(path),
});

/** Damages one file of each kind that the copy's folder lists, and restarts the copy after each. */
async function damageEachKindOfFile(trial: Trial, machine: DiskMachine, done: Set<string>): Promise<void> {
  const { t, volume } = trial;
  for (const name of livePathsBelow(volume.fileOn(machine, '')).toSorted()) {
    const path = volume.fileOn(machine, name);
    const kind = name.replaceAll(/\d+/g, 'N');
    if (done.has(kind) || statSync(path, { throwIfNoEntry: false })?.isFile() !== true) continue;
    const [how, damage] = FILE_DAMAGE[done.size % FILE_DAMAGE.length]!;
    done.add(kind);
    damage(path);
    await machine.killVolumeProcess();
    await progress(trial);
    await volume.inSync();
    t.log(`${name} was ${how}`);
  }
}

const DAMAGED_FILES: Record<string, Fault> = {
  'damage to each kind of file of the other copy': withoutErrors(async (trial, { other }) => {
    const { t, machines, volume } = trial;
    // A backup leaves its bookmark, and a snapshot saves what is overwritten after it.
    const folder = machines.createSharedFolder('backups');
    await machines.any.kontiki('backup', 'schedule', `${folder}/all`, '--key', `${folder}/key`, '--at', '0 3 1 1 *');
    await volume.writeFile('before the snapshot');
    await volume.snapshot('monday');
    await volume.writeFile('after the snapshot');
    const done = new Set(['data']);
    await damageEachKindOfFile(trial, other, done);
    t.regex(await volume.verify(), /are equal/);

    // A copy that has lost its data starts over, and fetches the snapshot into files of other kinds.
    rmSync(volume.fileOn(other));
    await other.killVolumeProcess();
    await eventually('the snapshot is fetched', DEADLINE_MS, () => {
      const names = livePathsBelow(volume.fileOn(other, ''));
      return Promise.resolve(names.some((name) => /^snapshots\/\d+\/head$/.test(name)));
    });
    await damageEachKindOfFile(trial, other, done);
    for (const kind of ['regions', 'cuts/N/data', 'snapshots/N/N', 'bookmark/manifest']) t.true(done.has(kind), kind);

    await volume.checkFile('after the snapshot');
    const restored = new VolumeUnderTest(machines, 'restored');
    await restored.restore('monday', '256Mi');
    await restored.checkFile('before the snapshot');
    t.regex(await machines.any.kontiki('backup', 'now'), /^backup: the last good one is/);
  }),
};

const seconds = (ms: number): string => `${(ms / 1000).toFixed(1)} s`;

async function runThrough(t: ExecutionContext, machines: DiskMachines, faults: Record<string, Fault>): Promise<void> {
  const volume = new VolumeUnderTest(machines, 'db');
  const fio = new FioWorkload(machines.createSharedFolder('fio'));
  await volume.claim('256Mi');
  await volume.deploy({ postgres: POSTGRES_SCRIPT, fio: fio.script });
  await using postgres = await PostgresClient.start(machines);
  const trial = { t, machines, volume, postgres, fio };
  while (fio.round < FIO_SLOTS && fio.mismatches.length === 0) await progress(trial);

  for (const [name, fault] of Object.entries(faults)) {
    const placement = await volume.placement();
    postgres.takeLongestStallMs();
    await fault(trial, placement);
    await progress(trial);
    t.deepEqual(fio.mismatches, [], `fio after ${name}`);
    t.deepEqual(await postgres.audit(), { lost: [], isBalanced: true }, `PostgreSQL after ${name}`);
    t.log(`${name}: ${postgres.acknowledged.length} commits and ${fio.round} rounds of fio so far`);
  }
  await volume.inSync();
  t.regex(await volume.verify(), /are equal/);
  await volume.stopAndCompareCopies();
}

const missing = whyNoDiskMachines() ?? (hasPostgres() && findProgram('fio') ? undefined : 'PostgreSQL and fio');
const real = needs(missing ?? 'machines', missing === undefined, { serial: true });

for (const [kind, faults] of Object.entries({
  'kills and power cuts': CRASHES,
  'hung disks': HUNG_DISKS,
  rot: ROT,
  'damaged files': DAMAGED_FILES,
}))
  real(`PostgreSQL and fio lose nothing through ${kind}, and the copies end equal`, (t) => {
    t.timeout(TEST_MS);
    return DiskMachines.with((machines) => runThrough(t, machines, faults));
  });

real('raw blocks keep each synced write through kills, power cuts, rot and moves, and the copies end equal', (t) => {
  t.timeout(TEST_MS);
  return DiskMachines.with(async (machines) => {
    await machines.apply({
      apiVersion: 'storage.k8s.io/v1',
      kind: 'StorageClass',
      metadata: { name: 'immediate' },
      provisioner: 'replicated.kontiki',
    });
    const volume = new VolumeUnderTest(machines, 'raw');
    await volume.claim('16Mi', { storageClassName: 'immediate', volumeMode: 'Block' });
    using raw = new RawBlockWorkload(machines, volume);
    await raw.moveTo(machines.named((await volume.when('the volume exists', () => true)).copies[0]?.node));
    while (raw.round < 5) await raw.writeRound();
    /** Moves the volume, and checks the slots. One of the five may have been cut off by the fault. */
    const expectKeptOn = async (machine: DiskMachine): Promise<void> => {
      await raw.moveTo(machine);
      t.true((await raw.verify()) >= 4);
      await raw.writeRound();
    };

    let { writer, other } = await volume.placement();
    t.false(await raw.writeDuring(() => other.powerOff().then(() => other.powerOn())));
    volume.rot(writer, (await volume.findBlocks(writer, RAW_COLD_TEXT)).slice(0, ROTTEN_BLOCKS));
    await volume.inSync();
    await raw.verify();
    await volume.repairedOn(writer, ROTTEN_BLOCKS);

    await raw.writeDuring(() => writer.killVolumeProcess());
    await expectKeptOn(other);

    ({ writer, other } = await volume.placement());
    await raw.writeDuring(() => writer.powerOff());
    await expectKeptOn(other);
    await writer.powerOn();

    ({ writer, other } = await volume.placement());
    await raw.writeDuring(() => Promise.all(machines.all.map((machine) => machine.powerOff())));
    await Promise.all(machines.all.map((machine) => machine.powerOn()));
    await expectKeptOn(other);

    t.log(`${raw.round} rounds of fio`);
    await volume.inSync();
    t.regex(await volume.verify(), /are equal/);
    await raw.detach();
    await volume.compareCopies();
  });
});

/** Writes a block into each MiB of a file of 10 GiB, over and over. The next Pod verifies them instead. */
const scatterScript = (notes: string): string => `
  fio='fio --name=table --size=10g --io_size=40m --bs=4k --rw=write:1020k --verify=pattern --verify_pattern="table"%o'
  if [ -e ${notes}/written ]; then
    touch ${notes}/mounted; $fio --direct=1 --verify_only; touch ${notes}/verified; exec sleep infinity
  fi
  while :; do $fio --do_verify=0 --end_fsync=1; sync .; touch ${notes}/written; done`;

real('a volume with scattered writes across 10 GiB is mounted within 10 s of the decision to move it', (t) => {
  t.timeout(TEST_MS);
  return DiskMachines.with(async (machines) => {
    const notes = machines.createSharedFolder('notes');
    const timeOf = (note: string): Promise<number> =>
      eventually(`the table is ${note}`, 3 * DEADLINE_MS, () =>
        Promise.resolve(existsSync(join(notes, note)) && statSync(join(notes, note)).mtimeMs),
      );
    // With three copies, two are left that may differ wherever the writer has written.
    await machines.apply({
      apiVersion: 'storage.k8s.io/v1',
      kind: 'StorageClass',
      metadata: { name: 'three' },
      provisioner: 'replicated.kontiki',
      parameters: { copies: '3' },
      volumeBindingMode: 'WaitForFirstConsumer',
    });
    const volume = new VolumeUnderTest(machines, 'db');
    await volume.claim('11Gi', { storageClassName: 'three' });
    await volume.deploy({ fio: scatterScript(notes) });
    await timeOf('written');
    const { writer } = await volume.placement();
    const inSyncAtMs = Date.now();
    await eventually('another pass', DEADLINE_MS, async () => (await timeOf('written')) > inSyncAtMs);

    const cutAtMs = Date.now();
    await writer.powerOff();
    const mountedAtMs = await timeOf('mounted');
    // The ReplicaSet creates the new Pod when the old one is evicted. The time is rounded down to a second.
    const created = await machines.kubectl(['get', 'pods', '-o', 'jsonpath={.items[*].metadata.creationTimestamp}']);
    const returnMs = mountedAtMs - Math.max(...created.split(' ').map((time) => Date.parse(time)));
    t.log(`mounted ${seconds(returnMs)} after the decision, and ${seconds(mountedAtMs - cutAtMs)} after the power cut`);
    t.true(mountedAtMs > cutAtMs && returnMs < RETURN_MS);
    await timeOf('verified');

    await writer.powerOn();
    await volume.inSync();
    t.log(`all copies were in sync ${seconds(Date.now() - cutAtMs)} after the power cut`);
    await volume.stopAndCompareCopies();
  });
});
