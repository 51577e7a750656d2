/**
 * Tests that the simulator's search over real volume processes finds no violation in the current code, and that its
 * runs replay.
 */
import { readFileSync } from 'node:fs';
import test, { type ExecutionContext } from 'ava';
import { createSimHost } from '#src/lab/real/simulation/event-loop.ts';
import { createPrng } from '#src/sim/random.ts';
import { replaySimCase } from '#src/search/finding.ts';
import type { GuaranteeViolation } from '#src/search/world.ts';
import { createVolumeProcessSimWorld } from '#src/search/worlds/volumes/process/run.ts';
import {
  VOLUME_SCENARIO_NAMES,
  type VolumeProcessSimSetup,
  type VolumeProcessSimStep,
  type VolumeScenarioName,
} from '#src/search/worlds/volumes/process/setup.ts';
import {
  VOLUME_RECORD_PLANTED_BUGS,
  VOLUME_SAFEGUARDS,
  volumeSafeguardsWithBug,
  type VolumeRecordPlantedBug,
} from '#src/volumes/replication/safeguards.ts';
import { VolumeWriteBack } from '#src/volumes/process/devices/write-back.ts';
import { suiteSeed } from '#test/sim/seeds.ts';

const SETUP: VolumeProcessSimSetup = {
  kind: 'process',
  seed: 1,
  nodes: 3,
  agents: 1,
  copies: 2,
  regions: 2,
  load: 'mixed',
  hasFixedPorts: true,
  faults: [],
  actions: [],
};

async function violationIn(story: VolumeScenarioName, seed = SETUP.seed): Promise<GuaranteeViolation | undefined> {
  const world = createVolumeProcessSimWorld(createSimHost);
  return (await replaySimCase(world, { setup: { ...SETUP, seed }, steps: [{ do: 'story', story }] })).broken;
}

for (const story of VOLUME_SCENARIO_NAMES)
  test.serial(`the simulated volume process scenario ${story} violates no guarantee`, async (t) => {
    t.is(await violationIn(story), undefined);
  });

/** The scenario that exposes each planted bug in the handling of volume records. */
const SHOWN_BY: Record<VolumeRecordPlantedBug, VolumeScenarioName> = {
  'unknown-writes-overwritten': 'fork',
  'recorded-size-believed': 'restore',
  'idle-empty-copy-stays-whole': 'all-files-lost',
  'whole-without-confirmation': 'lost-files',
};
const SEEDS_MAX = 30;

for (const bug of VOLUME_RECORD_PLANTED_BUGS)
  test.serial(`the scenario ${SHOWN_BY[bug]} finds the planted bug ${bug}, and passes without it`, async (t) => {
    const correct = volumeSafeguardsWithBug();
    for (let seed = 1; seed <= SEEDS_MAX; seed += 1) {
      // The volume process runs unchanged, so it has no parameter through which a bug could be planted.
      Object.assign(VOLUME_SAFEGUARDS, volumeSafeguardsWithBug(bug));
      const found = await violationIn(SHOWN_BY[bug], seed).finally(() => Object.assign(VOLUME_SAFEGUARDS, correct));
      if (found !== undefined) return void t.is(await violationIn(SHOWN_BY[bug], seed), undefined);
    }
    t.fail(`not found in ${SEEDS_MAX} runs`);
  });

test.serial(
  'a random walk of the volume processes with faults breaks no guarantee, and replays to the same events',
  async (t) => {
    const found: string[] = [];
    const replayed: string[] = [];
    const world = createVolumeProcessSimWorld(createSimHost, (line) => found.push(line));
    const prng = createPrng(3);
    const setup = world.drawSetup(prng);
    const run = await world.begin(setup, () => undefined);
    const steps: VolumeProcessSimStep[] = [];
    for (const step of run.walk(prng)) if (await run.take(step)) steps.push(step);
    run.close?.();
    t.is(run.broken, undefined);
    t.true(found.some((line) => line.includes('fault: ')));
    await replaySimCase(
      createVolumeProcessSimWorld(createSimHost, (line) => replayed.push(line)),
      { setup, steps },
    );
    const events = (lines: string[]): string[] => lines.filter((line) => !line.includes(' step: '));
    t.deepEqual(events(replayed), events(found));
  },
);

test.serial(
  'a write that no Pod flushes is on all copies after two seconds, but not without the write-back',
  async (t) => {
    const saved = JSON.parse(readFileSync(new URL('../fixtures/volume-case-write-back.json', import.meta.url), 'utf8'));
    const replay = async () => (await replaySimCase(createVolumeProcessSimWorld(createSimHost), saved)).broken?.message;
    t.is(await replay(), undefined);
    const start = Object.getOwnPropertyDescriptor(VolumeWriteBack.prototype, 'start')!;
    t.teardown(() => void Object.defineProperty(VolumeWriteBack.prototype, 'start', start));
    VolumeWriteBack.prototype.start = () => undefined;
    t.regex((await replay()) ?? '', /has written 2 s ago/);
  },
);

const DISK_FAULTS = [
  'failing-sync',
  'failing-write',
  'failing-read',
  'failing-names',
  'full-disk',
  'slow-disk',
] as const;

for (const [index, fault] of DISK_FAULTS.entries())
  test.serial(
    `snapshots and backups keep their content through power cuts, kills and the fault ${fault}`,
    async (t) => {
      const world = createVolumeProcessSimWorld(createSimHost);
      const prng = createPrng(suiteSeed * DISK_FAULTS.length + index);
      const run = await world.begin(
        {
          ...SETUP,
          seed: prng.uint32(),
          faults: ['power', 'kill', fault],
          actions: ['snapshot', 'snapshot', 'snapshot', 'drop-snapshot', 'read-snapshot', 'discard', 'move-pod'],
        },
        () => undefined,
      );
      for (const step of run.walk(prng)) await run.take(step.do === 'story' ? { do: 'heal' } : step);
      run.close?.();
      t.is(run.broken, undefined);
    },
  );

/** Begins a run with two copies on three nodes. */
async function watchCopies(t: ExecutionContext) {
  const run = await createVolumeProcessSimWorld(createSimHost).begin({ ...SETUP, seed: 2 }, () => undefined);
  t.teardown(() => run.close?.());
  async function copiesAfter(step: VolumeProcessSimStep): Promise<string[]> {
    await run.take(step);
    t.is(run.broken, undefined);
    return run.tell(step).split('copies on ')[1]!.split(', ');
  }
  const [first = '', second = ''] = await copiesAfter({ do: 'heal' });
  return {
    run,
    copiesAfter,
    first,
    second,
    third: ['n1', 'n2', 'n3'].find((node) => node !== first && node !== second),
  };
}

test.serial('a volume gets an extra copy while a node is away, and has two again after its return', async (t) => {
  const { run, copiesAfter, first, second, third } = await watchCopies(t);
  await run.take({ do: 'fault', kind: 'long-away', node: second, lastsMs: 80_000 });
  t.deepEqual(await copiesAfter({ do: 'pass', ms: 60_000 }), [first, `${second} (behind)`, third]);
  t.is((await copiesAfter({ do: 'heal' })).length, 2);
});

test.serial('a volume gets an extra copy while the disk of one stays full', async (t) => {
  const { run, copiesAfter, first, second, third } = await watchCopies(t);
  await run.take({ do: 'fault', kind: 'full-disk', node: second, lastsMs: 80_000 });
  t.deepEqual(await copiesAfter({ do: 'pass', ms: 70_000 }), [first, `${second} (behind)`, third]);
  t.is((await copiesAfter({ do: 'heal' })).length, 2);
});

test.serial("a copy leaves a degraded machine under its Pod's writes, and does not move back", async (t) => {
  const { run, copiesAfter, first, second, third } = await watchCopies(t);
  await run.take({ do: 'fault', kind: 'slow-disk', node: first, lastsMs: 80_000 });
  t.deepEqual(await copiesAfter({ do: 'pass', ms: 60_000 }), [second, third]);
  t.deepEqual(await copiesAfter({ do: 'heal' }), [second, third]);
});
