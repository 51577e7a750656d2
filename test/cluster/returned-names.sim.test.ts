/**
 * Tests a machine that loses its disk, is removed from the cluster, and rejoins under the same node name as a new Raft
 * member (A3.12).
 */
import test, { type ExecutionContext } from 'ava';
import { UNLIMITED_RANGE_READ } from '#src/base/store/view.ts';
import type { SimDiskMedium } from '#src/sim/disk.ts';
import { createPrng } from '#src/sim/random.ts';
import { createClusterWorkload } from '#src/sim/workload.ts';
import { isLong } from '#test/sim/seeds.ts';
import { Stage } from './stage.ts';

const copyOf = (stage: Stage, name: string): SimDiskMedium | undefined =>
  stage.cluster.node(name).process?.disk.afterPowerCut(createPrng(1));

/** Cuts a node's power and replaces its disk with an empty one. */
async function loseDisk(stage: Stage, name: string): Promise<void> {
  stage.cluster.crash(name, 'power');
  stage.cluster.node(name).medium = undefined;
  await stage.pass(500);
}

async function comesBack(t: ExecutionContext, stage: Stage, name: string, member: string): Promise<void> {
  const { cluster } = stage;
  const [asked = ''] = cluster.nodes.map((node) => node.name).filter((one) => one !== name);
  const removed = await stage.ask(asked, 'remove', name);
  t.is(removed.status, 200, removed.message);
  t.regex(removed.message, new RegExp(`its node can rejoin as ${name}, and keep its volumes`));
  cluster.start(name);
  await stage.until(`${member} votes`, () => stage.leader?.replica.voters.includes(member) === true);
  await stage.until('ready', () => stage.status(name)?.ready === true);
  await stage.until('that is done', () => stage.leader?.replica.votersOutgoing.length === 0);
  t.is(stage.status(name)?.name, name);
  t.is(stage.status(name)?.replica.self, member);
}

for (const seed of isLong ? [21, 22, 23] : [21]) {
  test(`a removed node rejoins repeatedly under its name with an empty disk while clients write (seed ${seed})`, async (t) => {
    const stage = new Stage({ seed, nodes: 3 });
    const { cluster } = stage;
    await cluster.up();
    const workload = createClusterWorkload(cluster, { writers: 3, readers: 1, watchers: 1, thinkMs: 100 });
    workload.start();
    const [victim = ''] = stage.followers.filter((name) => name !== 'n1');
    for (const life of [2, 3]) {
      await loseDisk(stage, victim);
      await comesBack(t, stage, victim, `${victim}.${life}`);
    }
    workload.stop();
    await stage.until('all have answers', () => workload.isIdle());
    workload.close();
    const ranges = cluster.node('n1').process?.node.inspect()?.reads.local();
    t.is(
      ranges?.range({ from: '/kontiki/podcidr/', to: '/kontiki/podcidr0', ...UNLIMITED_RANGE_READ }).items.length,
      3,
    );
    t.deepEqual(stage.leader?.replica.removed, [victim, `${victim}.2`]);
    // Commands that use the node's name refer to its newest member.
    t.is((await stage.ask('n1', 'demote', victim)).status, 200);
    t.deepEqual(stage.leader?.held, [`${victim}.3`]);
    t.is((await stage.ask('n1', 'promote', `${victim}.3`)).status, 200);
    t.deepEqual(cluster.violations, []);
  });

  test(`the old disk of a node that has rejoined is always refused, also when started next to the new one (seed ${seed})`, async (t) => {
    const stage = new Stage({ seed, nodes: 3 });
    const { cluster } = stage;
    await cluster.up();
    const [victim = ''] = stage.followers.filter((name) => name !== 'n1');
    const old = copyOf(stage, victim);
    await loseDisk(stage, victim);
    await comesBack(t, stage, victim, `${victim}.2`);
    const term = stage.leader?.replica.term;

    const beside = cluster.clone(victim, old);
    cluster.start(beside.name);
    let was = false;
    cluster.checks.push(() => (was ||= stage.status(beside.name)?.ready === true));
    await stage.pass(15_000);
    t.false(was);
    t.is(stage.leader?.replica.term, term, 'it costs no election');
    t.true(stage.status(victim)?.ready);
    cluster.crash(beside.name, 'power');
    beside.abandoned = true;

    // Next, restart the rejoined node itself from its old disk.
    cluster.crash(victim, 'process');
    const now = cluster.node(victim).medium;
    cluster.node(victim).medium = old;
    cluster.start(victim);
    await stage.pass(15_000);
    t.not(stage.status(victim)?.ready, true);
    t.true(stage.leader?.replica.voters.includes(`${victim}.2`));
    cluster.crash(victim, 'process');
    cluster.node(victim).medium = now;
    await stage.pass(500);
    cluster.start(victim);
    await stage.until('ready again', () => stage.status(victim)?.ready === true);
    t.deepEqual(cluster.violations, []);
  });
}

test("a node that joins under a running member's name is refused, and the error does not suggest removing that member", async (t) => {
  const stage = new Stage({ seed: 26, nodes: 4, late: 1 });
  const { cluster } = stage;
  await cluster.up();
  const second = cluster.node('n4');
  second.config.name = 'n2';
  cluster.start('n4');
  await stage.until('refused', () => second.fatals.length > 0, 40_000);
  const { host } = cluster.node('n2');
  t.regex(second.fatals[0] ?? '', new RegExp(`another node of the name 'n2' runs, and answers at ${host}:`));
  t.notRegex(second.fatals[0] ?? '', /member remove/);
  t.is(stage.members, 'n1 n2 n3');
  t.deepEqual(cluster.violations, []);
});

test('a node that lost its disk is refused until its member is removed, and the error names the command', async (t) => {
  const stage = new Stage({ seed: 24, nodes: 3 });
  const { cluster } = stage;
  await cluster.up();
  const [victim = ''] = stage.followers.filter((name) => name !== 'n1');
  await loseDisk(stage, victim);
  cluster.start(victim);
  await stage.until('refused', () => cluster.node(victim).fatals.length > 0, 40_000);
  t.regex(cluster.node(victim).fatals[0] ?? '', new RegExp(`'kontiki member remove ${victim}'`));
  await comesBack(t, stage, victim, `${victim}.2`);
  t.deepEqual(cluster.violations, []);
});

test('a node that lost its disk after admission but before becoming a member can join once its name is removed', async (t) => {
  const stage = new Stage({ seed: 25, nodes: 4, late: 1 });
  const { cluster } = stage;
  await cluster.up();
  const known = (): boolean =>
    cluster.node('n1').process?.node.inspect()?.reads.local().get('/kontiki/nodes/n4') !== undefined;
  cluster.start('n4');
  await stage.until('admitted', known);
  await loseDisk(stage, 'n4');
  await stage.pass(3000);
  const removed = await stage.ask('n1', 'remove', 'n4');
  t.is(removed.status, 200, removed.message);
  cluster.start('n4');
  await stage.until('in', () => stage.status('n4')?.ready === true);
  t.is(stage.status('n4')?.replica.self, 'n4.2');
  t.is((await stage.ask('n1', 'remove', 'n9')).status, 400);
  t.deepEqual(cluster.violations, []);
});
