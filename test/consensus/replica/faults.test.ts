import test from 'ava';
import { UNLIMITED_RANGE_READ } from '#src/base/store/view.ts';
import type { ReplicaPlantedBug } from '#src/consensus/replica/replica.ts';
import { createPrng } from '#src/sim/random.ts';
import { isKontikiError, type KontikiError } from '#src/base/errors.ts';
import type { Transaction } from '#src/base/store/command.ts';
import { drained } from '#test/support/virtual.ts';
import { Cluster } from './cluster.ts';
import { isLong } from '#test/sim/seeds.ts';

const RUN_MS = 4000;
const SEEDS = isLong ? [11, 12, 13, 14] : [12];
const IDS = ['n1', 'n2', 'n3'];

/** A transaction that writes a key and increments a counter, so that a duplicate execution shows in the count. */
const once = (key: string): Transaction => ({
  conditions: [],
  operations: [
    { type: 'put', key, head: new Uint8Array(300), tail: new Uint8Array(0) },
    { type: 'addBounded', key: 'made', delta: 1, max: 1_000_000 },
  ],
});

type Findings = { wrong: string[]; acknowledged: number; made: number };

/** Performs one run from a seed. `wrong` in the result lists the violations. */
async function simulate(seed: number, mutations: ReplicaPlantedBug[] = []): Promise<Findings> {
  const prng = createPrng(seed);
  const cluster = await new Cluster({
    mutations,
    seed,
    settings: { snapshotEntries: 150, trailingEntries: 10, retainMs: 2000 },
  }).up();
  const { world } = cluster;
  const acknowledged = new Map<string, number>();
  const hashes = new Map<number, number>();
  const wrong: string[] = [];
  let newest = 0;
  let made = 0;

  const client = (): void => {
    if (world.nowMs() > RUN_MS) return;
    const member = cluster.members.get(IDS[prng.below(3)]!);
    world.after(1 + prng.below(30), client);
    if (member === undefined) return;
    const { replica } = member;
    if (prng.below(4) === 0) {
      const atLeast = newest;
      replica.reads.confirm({ type: 'linearizable' }, { deadlineMs: 1500 }).then(
        (view) => {
          if (view.revision < atLeast) wrong.push(`read at ${view.revision} after ${atLeast} was acknowledged`);
        },
        () => undefined,
      );
      return;
    }
    const key = `k${made++}`;
    replica.writes.propose([once(key)], { deadlineMs: 1500 }).then(
      ([result]) => {
        if (result?.ok !== true) return void wrong.push(`${key} was refused`);
        acknowledged.set(key, result.revisions[0]!);
        newest = Math.max(newest, result.revisions[0]!);
      },
      (fault: KontikiError) => {
        if (!(fault.code ?? '').startsWith('REPLICA_')) wrong.push(`${key}: ${fault.message}`);
      },
    );
  };
  for (let clients = 0; clients < 6; clients++) client();

  const down = new Set<string>();
  const isolated = new Set<string>();
  let nextFault = 600;
  while (world.nowMs() < RUN_MS) {
    world.runNext();
    await drained();
    for (const { replica } of cluster.members.values()) {
      const { appliedIndex } = replica.store;
      const hash = replica.store.stateHash();
      if ((hashes.get(appliedIndex) ?? hash) !== hash) wrong.push(`states differ at index ${appliedIndex}`);
      hashes.set(appliedIndex, hash);
    }
    if (world.nowMs() < nextFault) continue;
    nextFault += 150 + prng.below(500);
    const leader = [...cluster.members.values()].find(({ replica }) => replica.members.status().role === 'leader')?.id;
    const id = prng.below(2) === 0 && leader !== undefined ? leader : IDS[prng.below(3)]!;
    if (prng.below(8) === 0) {
      // Cuts the power of all nodes while their disks are lagging.
      for (const { disk } of cluster.members.values()) disk.faults.syncDelayMs = 40;
      await cluster.run(60);
      for (const one of cluster.members.keys()) {
        cluster.crash(one);
        down.add(one);
      }
      for (const one of IDS) await cluster.start(one);
      down.clear();
    } else if (down.has(id)) {
      await cluster.start(id);
      down.delete(id);
    } else if (isolated.has(id)) {
      cluster.isolate(id, false);
      isolated.delete(id);
    } else if (prng.below(2) === 0) {
      cluster.crash(id);
      down.add(id);
    } else if (prng.below(3) === 0) {
      cluster.member(id).disk.faults.syncDelayMs = prng.below(60);
    } else {
      cluster.isolate(id);
      isolated.add(id);
    }
  }
  for (const id of isolated) cluster.isolate(id, false);
  for (const id of down) await cluster.start(id);
  await cluster.run(2000);
  if (!(await cluster.converged())) wrong.push('states differ at the end');
  const { store } = cluster.member('n1').replica;
  for (const [key, revision] of acknowledged) {
    if (store.get(key)?.modRevision !== revision) wrong.push(`${key} was acknowledged at ${revision} and is lost`);
  }
  const { count } = store.range({ from: 'k', to: 'l', ...UNLIMITED_RANGE_READ });
  if (store.counter('made') !== count) wrong.push(`${count} keys were made, ${store.counter('made')} were counted`);
  for (const { fatal } of cluster.members.values()) if (fatal !== undefined) wrong.push(fatal.message);
  return { wrong, acknowledged: acknowledged.size, made };
}

for (const seed of SEEDS) {
  test(`seed ${seed}: no write is lost, repeated or partly applied under crashes, power cuts, partitions and slow disks`, async (t) => {
    const { wrong, acknowledged, made } = await simulate(seed);
    t.deepEqual(wrong, []);
    t.true(acknowledged > 100, `only ${acknowledged} writes of ${made} were acknowledged`);
    t.log(`${acknowledged} of ${made} writes acknowledged`);
  });
}

/**
 * The number of seeds within which a planted bug must be found, which shows that the runs above can detect bugs. A
 * normal test run covers no-dedup in test/sim/mutations-consensus.test.ts.
 */
const MUTANT_SEEDS_MAX = 10;
for (const mutation of isLong ? (['no-dedup', 'ack-before-sync'] as const) : []) {
  test(`the fault simulation finds the planted bug ${mutation} within a few seeds`, async (t) => {
    let isFound = false;
    for (let seed = 11; seed < 11 + MUTANT_SEEDS_MAX && !isFound; seed++) {
      // A stuck or dead member also counts as finding the bug. Any other exception is a failure of the harness.
      const wrong = await simulate(seed, [mutation]).then(
        (findings) => findings.wrong,
        (error: unknown) => {
          if (!isKontikiError(error, 'CLUSTER_STUCK')) throw error;
          return [error.message];
        },
      );
      if (wrong.length === 0) continue;
      t.log(`seed ${seed}: ${wrong[0]!.split('\n')[0]}`);
      isFound = true;
    }
    t.true(isFound, `not found by ${MUTANT_SEEDS_MAX} seeds`);
  });
}
