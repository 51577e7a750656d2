/**
 * Tests of quorum loss and forced recovery (docs/developers/raft-traps.md A3.27): a majority is lost, `kontiki recover`
 * builds a new cluster from the surviving disks, and the lost majority then returns with its old disks.
 */
import test, { type ExecutionContext } from 'ava';
import type { StoreView } from '#src/base/store/view.ts';
import { readNodeIdentity } from '#src/cluster/identity.ts';
import { createSimLog } from '#src/sim/log.ts';
import type { StoppedNodeDirectory } from '#src/node/recovery/stopped-node-data.ts';
import {
  type DataDirectoryState,
  inspectDataDirectory,
  mostCompleteDirectory,
  recoverAsNewCluster,
} from '#src/node/recovery/recover.ts';
import { CONSENSUS_DIRECTORY } from '#src/node/recovery/rebuild.ts';
import { simApiPort } from '#src/sim/node.ts';
import type { SimCluster } from '#src/sim/cluster.ts';
import { createSimCrypto } from '#src/sim/crypto.ts';
import { createSimDisk, type SimDisk, type SimDiskMedium } from '#src/sim/disk.ts';
import { createPrng, createSimRandom } from '#src/sim/random.ts';
import { createClusterWorkload } from '#src/sim/workload.ts';
import { Stage } from '#test/cluster/stage.ts';
import { settle } from '#test/support/virtual.ts';
import { isLong } from './seeds.ts';

/** The key range of all API objects, of any kind. */
const objects = { from: '/registry/', to: '/registry0', limit: 0, bytesMax: Infinity };

type Left = StoppedNodeDirectory & { disk: SimDisk };

async function openLeft(cluster: SimCluster, name: string): Promise<Left> {
  const clock = cluster.world.clock();
  const { medium } = cluster.node(name);
  const disk = createSimDisk({ clock, prng: createPrng(1), ...(medium ? { medium } : {}) });
  const known = await settle(cluster.world, readNodeIdentity(disk, name));
  if (known === undefined) throw new Error(`${name} has no identity`);
  const { clusterId } = known.identity;
  const place = { disk, log: createSimLog(clock), directory: CONSENSUS_DIRECTORY, clusterId, nodeId: name };
  return { path: name, disk, ...known, place };
}

function toolsOf(cluster: SimCluster, seed: number): Parameters<typeof recoverAsNewCluster>[2] {
  const clock = cluster.world.clock();
  const prng = createPrng(seed);
  return {
    clock,
    log: createSimLog(clock),
    random: createSimRandom(prng.fork('random')),
    crypto: createSimCrypto({ clock, prng: prng.fork('crypto') }),
  };
}

const contents = (view: StoreView): Map<string, string> =>
  new Map(view.range(objects).items.map(({ key, value }) => [key, new TextDecoder().decode(value.bytes)]));

/** Lets clients write, then cuts the power on all nodes and keeps only a minority of the disks. */
async function disaster(seed: number, nodes: number): Promise<{ stage: Stage; left: string[]; lost: string[] }> {
  const stage = new Stage({ seed, nodes });
  const { cluster } = stage;
  await cluster.up();
  const workload = createClusterWorkload(cluster, { writers: 4, readers: 0, watchers: 0, thinkMs: 20 });
  workload.start();
  const prng = createPrng(seed, 'disaster');
  const names = cluster.nodes.map(({ name }) => name);
  const left = names.toSorted(() => prng.below(3) - 1).slice(0, Math.ceil(nodes / 2) - 1);
  // The surviving node may be one that had fallen behind.
  await stage.pass(1000 + prng.below(500));
  if (prng.chance(0.5)) stage.isolate(left[0] ?? '');
  await stage.pass(200 + prng.below(500));
  workload.stop();
  for (const name of names) cluster.crash(name, 'power');
  cluster.network.healAll();
  await stage.pass(20_000);
  workload.close();
  return { stage, left, lost: names.filter((name) => !left.includes(name)) };
}

/** Asserts that the chosen log contains every entry that any survivor knows to be committed. */
function checkChoice(t: ExecutionContext, best: DataDirectoryState, held: readonly DataDirectoryState[]): void {
  for (const { found, opened } of held) {
    const committed = Math.min(found.hardState.commitIndex, found.entries.at(-1)?.index ?? 0);
    t.true(best.lastIndex >= committed, `${opened.path} knows ${committed} as committed`);
    const mine = found.entries.find(({ index }) => index === committed);
    const theirs = best.found.entries.find(({ index }) => index === committed);
    if (mine !== undefined && theirs !== undefined) t.is(theirs.term, mine.term);
  }
}

const DISASTERS: [seed: number, nodes: number][] = [
  [1, 3],
  [2, 3],
  [3, 5],
];
for (const [seed, nodes] of isLong ? DISASTERS : DISASTERS.slice(0, 1)) {
  test(`recovery after losing a majority of ${nodes} nodes keeps the surviving data, and the old nodes cannot rejoin with old disks (seed ${seed})`, async (t) => {
    const { stage, left, lost } = await disaster(seed, nodes);
    const { cluster } = stage;
    const { world } = cluster;
    const held: DataDirectoryState<Left>[] = [];
    for (const name of left) held.push(await settle(world, inspectDataDirectory(await openLeft(cluster, name))));
    const best = mostCompleteDirectory(held);
    if (best === undefined) return t.fail('nothing was left');
    checkChoice(t, best, held);
    const chosen = best.opened.path;
    const kept = contents(best.store);
    t.true(kept.size > 10);
    const oldRevision = best.store.revision;
    const { clusterId } = await settle(world, recoverAsNewCluster(best, held, toolsOf(cluster, seed)));
    t.not(clusterId, best.opened.identity.clusterId);
    cluster.node(chosen).medium = best.opened.disk.crash('process');

    cluster.start(chosen);
    await stage.until('a new life', () => stage.status(chosen)?.replica.role === 'leader');
    const view = cluster.node(chosen).process?.node.inspect()?.reads.local();
    if (view === undefined) return t.fail('no state');
    const now = contents(view);
    const missing = [...kept].filter(([key]) => !now.has(key) && !key.includes('/leases/'));
    t.deepEqual(missing, []);
    for (const [key, text] of kept) if (key.startsWith('/registry/core/configmaps/')) t.is(now.get(key), text);
    t.true(view.revision > oldRevision + 900_000_000, 'no client takes new state for old');

    // All lost nodes return, and they form a quorum of the old cluster.
    for (const name of [...lost, ...left]) cluster.start(name);
    await stage.pass(15_000);
    const status = stage.status(chosen);
    t.deepEqual(status?.replica.voters, [chosen]);
    t.deepEqual(status?.replica.learners, []);
    t.is(status?.clusterId, clusterId);
    t.true(status?.peers.every(({ connected }) => !connected));
    for (const name of [...lost, ...left]) if (name !== chosen) t.not(stage.status(name)?.clusterId, clusterId);

    // With empty disks, the old nodes can join the new cluster under their old names.
    const server = `https://${cluster.node(chosen).host}:${simApiPort}`;
    const token = await settle(world, readToken(cluster, 'n1'));
    for (const name of [...lost, ...left].filter((one) => one !== chosen)) {
      cluster.crash(name, 'power');
      cluster.node(name).medium = undefined;
      cluster.node(name).config.join = { server, token };
    }
    await stage.pass(10_000);
    for (const name of [...lost, ...left]) cluster.start(name);
    const all = cluster.nodes.map(({ name }) => name);
    await stage.until('all ready', () => all.every((name) => stage.status(name)?.ready === true), 60_000);
    for (const name of all) t.is(stage.status(name)?.clusterId, clusterId);
    return undefined;
  });
}

/** Recovers a new cluster from the last of three servers, after the agent `a1` has run a Pod. */
async function recoveredWithAgent(seed: number): Promise<{ stage: Stage; containers: () => string[] }> {
  const stage = new Stage({ seed, nodes: 3, agents: 1 });
  const { cluster } = stage;
  await cluster.up();
  const spec = { nodeName: 'a1', containers: [{ name: 'c', image: 'db' }] };
  const pod = { apiVersion: 'v1', kind: 'Pod', metadata: { name: 'db' }, spec };
  await stage.call('n1', 'POST', '/api/v1/namespaces/default/pods', pod);
  const containers = (): string[] =>
    [...cluster.node('a1').engine.containers.values()].flatMap(({ state }) =>
      state.state === 'running' ? [state.id] : [],
    );
  await stage.until('a container on the agent', () => containers().length === 1);
  await stage.pass(2000);
  for (const { name } of cluster.nodes) cluster.crash(name, 'power');
  const held = await settle(cluster.world, inspectDataDirectory(await openLeft(cluster, 'n3')));
  await settle(cluster.world, recoverAsNewCluster(held, [held], toolsOf(cluster, seed)));
  cluster.node('n3').medium = held.opened.disk.crash('process');
  return { stage, containers };
}

function agentOf(stage: Stage): { server?: string; clusterId: string } | undefined {
  const { process } = stage.cluster.node('a1');
  return process?.stage === 'running' ? (process.node.status() as { clusterId: string }) : undefined;
}

test('agents reconnect to a recovered cluster by themselves, keep their containers, and stay with it after a restart', async (t) => {
  const { stage, containers } = await recoveredWithAgent(21);
  const { cluster } = stage;
  const before = containers();
  cluster.start('n3');
  await stage.until('a new life', () => stage.status('n3')?.replica.role === 'leader');
  t.regex(
    stage.status('n3')?.agents?.[0]?.unready ?? '',
    /has not reconnected since .* kontiki join TOKEN@HOST:PORT --anew/,
  );
  // Until the agent notices the crash, it may still consider itself connected to the old n3.
  const isBack = (): boolean => agentOf(stage)?.clusterId === stage.status('n3')?.clusterId;
  await stage.until('the agent', () => isBack() && agentOf(stage)?.server === 'n3', 60_000);
  await stage.until('shown as ready', () => stage.status('n3')?.agents?.[0]?.ready === true, 10_000);
  await stage.pass(20_000);
  t.deepEqual(containers(), before, 'its container goes on');
  cluster.crash('a1', 'process');
  cluster.start('a1');
  await stage.until('the agent again', () => agentOf(stage)?.server === 'n3', 10_000);
  cluster.start('n1');
  const told =
    /; n3 belongs to a recovered or restored cluster: 'kontiki join TOKEN@HOST:PORT --anew' joins this node to it/;
  await stage.until('told', () => told.test(stage.status('n1')?.leaderless ?? ''), 30_000);
});

test('an agent whose servers are still running does not switch to a recovered cluster running next to them', async (t) => {
  const { stage } = await recoveredWithAgent(22);
  const { cluster } = stage;
  for (const name of ['n1', 'n2', 'n3']) cluster.start(name);
  await stage.until('the old cluster', () => stage.status('n1')?.replica.leader !== undefined);
  await stage.pass(45_000);
  t.true(['n1', 'n2'].includes(agentOf(stage)?.server ?? ''));
  t.is(agentOf(stage)?.clusterId, stage.status('n1')?.clusterId);
  t.false(stage.status('n3')?.agents?.[0]?.ready);
});

/** Sets up three nodes of which two are lost. Two tests recover from copies of the surviving disk. */
async function lastOfThree(): Promise<{ cluster: SimCluster; name: string; copy: (seed: number) => SimDiskMedium }> {
  const { stage, left } = await disaster(5, 3);
  const { cluster } = stage;
  const [name = ''] = left;
  const { medium } = cluster.node(name);
  const disk = createSimDisk({ clock: cluster.world.clock(), prng: createPrng(9), ...(medium ? { medium } : {}) });
  return { cluster, name, copy: (seed) => disk.afterPowerCut(createPrng(seed)) };
}
let last: ReturnType<typeof lastOfThree> | undefined;

test.serial('a node whose log was once repaired can be recovered, and the damaged files are dropped', async (t) => {
  const { cluster, name: left, copy } = await (last ??= lastOfThree());
  const { world } = cluster;
  cluster.node(left).medium = copy(1);
  const held = await settle(world, inspectDataDirectory(await openLeft(cluster, left)));
  const { disk } = held.opened;
  for (const name of ['damaged', 'repaired']) {
    await settle(world, disk.makeDirectory(`${CONSENSUS_DIRECTORY}/${name}`));
    const file = await settle(
      world,
      disk.open(`${CONSENSUS_DIRECTORY}/${name}/segment-0000000000000001`, { create: true }),
    );
    await settle(world, file.close());
  }
  await settle(world, recoverAsNewCluster(held, [held], toolsOf(cluster, 5)));
  t.deepEqual(await settle(world, disk.list(`${CONSENSUS_DIRECTORY}/damaged`)), []);
  t.false(await settle(world, disk.exists('rebuilding')));
});

test.serial(
  'a recovery interrupted at any point leaves a directory marked as unfinished, and can be repeated from the copy',
  async (t) => {
    const { cluster, name, copy } = await (last ??= lastOfThree());
    const states = { untouched: 0, unfinished: 0, done: 0 };
    for (let calls = 1; states.done < (isLong ? 3 : 1); calls += isLong ? 13 : 131) {
      const outcome = await cutOff(cluster, name, copy(calls), calls);
      states[outcome] += 1;
    }
    t.log(states);
    t.true(states.untouched > 0);
    t.true(states.unfinished > 3);
  },
);

/** Runs a recovery on this disk, cuts its power after `calls` disk calls, and starts a node on what remains. */
async function cutOff(
  cluster: SimCluster,
  name: string,
  medium: SimDiskMedium,
  calls: number,
): Promise<'untouched' | 'unfinished' | 'done'> {
  const { world } = cluster;
  cluster.node(name).medium = medium;
  const opened = await openLeft(cluster, name);
  const held = await settle(world, inspectDataDirectory(opened));
  let cut: SimDiskMedium | undefined;
  let done = false;
  const disk = createSimDisk({
    clock: world.clock(),
    prng: createPrng(calls),
    medium: opened.disk.crash('process'),
    onCrash: () => (cut = disk.crash('power')),
  });
  disk.faults.crashInCalls = calls;
  const best = { ...held, opened: { ...opened, disk } };
  void recoverAsNewCluster(best, [best], toolsOf(cluster, calls)).then(() => (done = true));
  await cluster.until(() => done || cut !== undefined, 60_000);
  const node = cluster.clone(name, cut ?? disk.crash('process'));
  cluster.start(node.name);
  const old = opened.identity.clusterId;
  await cluster.until(() => node.fatals.length > 0 || node.process?.stage === 'running', 30_000);
  const started = node.process?.stage === 'running' ? node.process.node.status() : undefined;
  if (started === undefined && !/was interrupted/.test(node.fatals[0] ?? ''))
    throw new Error(`after ${calls} calls: ${node.fatals.join('; ')}`);
  // With the old cluster id the node must still have its whole log; with a new id it must have the complete recovered
  // state.
  if (started?.clusterId === old && started.replica.lastIndex < held.lastIndex)
    throw new Error(`after ${calls} calls it forgot what it had promised`);
  if (started !== undefined && started.clusterId !== old) {
    const view = node.process?.node.inspect()?.reads.local();
    const now = view === undefined ? new Map<string, string>() : contents(view);
    for (const key of contents(held.store).keys())
      if (!now.has(key)) throw new Error(`after ${calls} calls ${key} is gone`);
  }
  node.abandoned = true;
  cluster.crash(node.name, 'power');
  return started === undefined ? 'unfinished' : started.clusterId === old ? 'untouched' : 'done';
}

/** Reads the join token from a node's disk, as an operator would. */
async function readToken(cluster: SimCluster, name: string): Promise<string> {
  const disk = cluster.node(name).process?.disk;
  if (disk === undefined) throw new Error(`${name} does not run`);
  const file = await disk.open('join-token');
  return new TextDecoder().decode(await file.read(0, await file.size())).trim();
}
