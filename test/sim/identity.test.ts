/**
 * Tests of node identity: old disk copies, lost disks and clones that start under a name already in use
 * (docs/developers/raft-traps.md A3.12).
 */
import test, { type ExecutionContext } from 'ava';
import type { SimDiskMedium } from '#src/sim/disk.ts';
import { createPrng } from '#src/sim/random.ts';
import type { SimNode } from '#src/sim/node.ts';
import { Stage } from '#test/cluster/stage.ts';
import { isLong } from './seeds.ts';

/** Returns the current content of a node's disk, as a copy of its files would have it. */
const copyOf = ({ process }: SimNode): SimDiskMedium | undefined => process?.disk.afterPowerCut(createPrng(1));

/** How long the simulated supervisor keeps restarting a node that has exited. */
const patienceMs = isLong ? 20_000 : 10_000;

async function upWith(seed: number): Promise<Stage> {
  const stage = new Stage({ seed, nodes: 3 });
  await stage.cluster.up();
  await stage.pass(1000);
  return stage;
}

/** Asserts that the named nodes are unchanged and working. */
async function allWell(t: ExecutionContext, stage: Stage, names = ['n1', 'n2', 'n3']): Promise<void> {
  await stage.until('all ready', () => names.every((name) => stage.status(name)?.ready === true));
  t.is(stage.members, 'n1 n2 n3');
  t.deepEqual(stage.cluster.violations, []);
}

for (const seed of isLong ? [1, 2, 3] : [1]) {
  test(`a node started from an old copy of its disk is rejected however often it restarts (seed ${seed})`, async (t) => {
    const stage = await upWith(seed);
    const { cluster } = stage;
    const [victim = ''] = stage.followers;
    const node = cluster.node(victim);
    const copy = copyOf(node);
    for (let i = 0; i < 2; i += 1) {
      cluster.crash(victim, 'process');
      await stage.pass(200);
      cluster.start(victim);
      await stage.until('back', () => stage.status(victim)?.ready === true);
    }
    cluster.crash(victim, 'process');
    node.medium = copy;
    await stage.pass(500);
    cluster.start(victim);
    let ready = false;
    cluster.checks.push(() => (ready ||= stage.status(victim)?.ready === true));
    await stage.pass(patienceMs);
    t.true(node.fatals.length > 5, 'it was started many times');
    t.regex(node.fatals.at(-1) ?? '', /older copy/);
    t.false(ready);
    t.deepEqual(cluster.violations, []);
  });

  test(`a clone started next to the original node is rejected permanently, and the original keeps running (seed ${seed})`, async (t) => {
    const stage = await upWith(seed);
    const { cluster } = stage;
    const [victim = ''] = stage.followers;
    const original = cluster.node(victim);
    const clone = cluster.clone(victim, copyOf(original));
    cluster.start(clone.name);
    await stage.until('found out', () => clone.fatals.some((why) => why.includes('a copy of')));
    await allWell(t, stage);
    t.deepEqual(original.fatals, []);
    // Break the original's connections while the clone keeps trying to connect.
    for (let i = 0; i < (isLong ? 4 : 2); i += 1) {
      stage.isolate(victim);
      await stage.pass(1500);
      cluster.network.healAll();
      await allWell(t, stage);
    }
    t.deepEqual(original.fatals, []);
    // The clone must not take the original's place even after the original is gone.
    cluster.crash(victim, 'power');
    const others = ['n1', 'n2', 'n3'].filter((name) => name !== victim);
    await stage.pass(patienceMs);
    t.true(
      clone.fatals.every((why) => /copy of/.test(why)),
      clone.fatals.join('\n'),
    );
    t.not(stage.status(clone.name)?.ready, true);
    await allWell(t, stage, others);
  });
}

test('a first node that lost its disk bootstraps a separate cluster, which the other members do not join', async (t) => {
  const stage = await upWith(4);
  const { cluster } = stage;
  const node = cluster.node('n1');
  cluster.crash('n1', 'power');
  node.medium = undefined;
  await stage.pass(1000);
  cluster.start('n1');
  await stage.pass(patienceMs);
  const ids = cluster.nodes.map(({ name }) => stage.status(name)?.clusterId);
  t.is(ids[1], ids[2]);
  t.not(ids[0], ids[1]);
  t.is(stage.status('n1')?.replica.voters.join(), 'n1');
  t.is(stage.status('n2')?.replica.voters.length, 3);
  t.deepEqual(
    stage
      .status('n2')
      ?.peers.map(({ name, connected }) => `${name} ${connected}`)
      .toSorted(),
    ['n1 false', 'n3 true'],
  );
});
