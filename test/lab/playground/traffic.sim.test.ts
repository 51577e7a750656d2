/** The playground's messages and timers are those of the Raft cores, and a drop or a timeout acts on these. */
import test from 'ava';
import { summarizeScene } from '#src/dashboard/live/summary.ts';
import { readManifests } from '#src/host/manifests.ts';
import { foundPlaygroundCluster } from '#src/lab/playground/machines.ts';
import { PlaygroundPlayer } from '#src/lab/playground/player.ts';
import { PlaygroundRun } from '#src/lab/playground/playground.ts';
import { SCENARIOS } from '#src/lab/playground/scenarios.ts';
import { EMPTY_SCRIPT, type PlaygroundScript } from '#src/lab/playground/script.ts';
import type { FlyingMessage } from '#src/lab/playground/traffic.ts';
import { RaftMessageWatch } from '#src/sim/raft-messages.ts';
import { drained } from '#test/support/virtual.ts';

const HOST = { settle: drained, defaults: await readManifests() };
const WAIT_MS_MAX = 3000;

const raftOf = ({ sim }: PlaygroundRun, node: string) => sim.node(node).process!.node.inspect()!.raft;
const fault = (kind: string, node: string) => ({ type: 'fault', kind, node, forMs: 100_000 }) as const;
const dropOf = ({ from, to, serial }: FlyingMessage) => ({ type: 'drop', from, to, serial }) as const;

async function replay(script: Partial<PlaygroundScript> = {}): Promise<PlaygroundRun> {
  const run = await PlaygroundRun.start({ ...EMPTY_SCRIPT, ...script }, HOST);
  await run.advanceTo(script.endMs ?? 0);
  return run;
}

async function advanceUntil<T>(run: PlaygroundRun, find: () => T | undefined | false): Promise<T> {
  for (const endMs = run.nowMs + WAIT_MS_MAX; run.nowMs < endMs; await run.advanceTo(run.nowMs + 1)) {
    const found = find();
    if (found !== undefined && found !== false) return found;
  }
  throw new Error(`not within ${WAIT_MS_MAX} ms: ${find.toString()}`);
}

function leftMsOf(run: PlaygroundRun, node: string): number {
  const timer = run.traffic().timers[node]!;
  return timer.state === 'running' ? timer.leftMs : Number.NaN;
}

async function playToPause(player: PlaygroundPlayer): Promise<void> {
  for (let frames = 0; frames < 100 && player.mode !== 'paused'; frames += 1) await player.pass(1000);
}

test.serial('watching the messages does not change a run', async (t) => {
  const digests = [];
  for (const isWatched of [false, true]) {
    const { sim } = await foundPlaygroundCluster(EMPTY_SCRIPT, HOST);
    if (isWatched) sim.network.tapFrames(new RaftMessageWatch(sim.network.fabric));
    await sim.pass(3000);
    digests.push(`${sim.events} ${sim.trace.digest()}`);
  }
  t.is(digests[0], digests[1]);
});

test.serial('a message is drawn at its receiver when it arrives there', async (t) => {
  const run = await replay();
  await run.act({ type: 'write', node: 'n1' });
  const { lastIndex } = raftOf(run, 'n2').log;
  const find = () => run.traffic().flying.find(({ to, label }) => to === 'n2' && label === `entry ${lastIndex + 1}`);
  const way = [(await advanceUntil(run, find)).progress];
  while (raftOf(run, 'n2').log.lastIndex === lastIndex) {
    way.push(find()!.progress);
    await run.advanceTo(run.nowMs + 1);
  }
  t.is(find(), undefined);
  // A millisecond is at most a quarter of the way.
  t.true(way[0]! <= 0.25 && way.at(-1)! >= 0.75, way.join());
  t.true(way.filter((progress) => progress === 1).length <= 1, way.join());
});

test.serial(
  'a follower whose messages are all dropped times out when its timer says so, and that replays',
  async (t) => {
    const run = await replay();
    await advanceUntil(run, () => !run.traffic().flying.some(({ to }) => to === 'n2'));
    const dueMs = run.nowMs + leftMsOf(run, 'n2');
    while (raftOf(run, 'n2').role === 'follower' && run.nowMs < dueMs + 100) {
      for (const message of run.traffic().flying)
        if (message.to === 'n2' && !message.isDropped) await run.act(dropOf(message));
      await run.advanceTo(run.nowMs + 1);
    }
    t.deepEqual([raftOf(run, 'n2').role, raftOf(run, 'n3').role], ['preCandidate', 'follower']);
    t.true(Math.abs(run.nowMs - dueMs) <= 1, `at ${run.nowMs} ms, and not at ${dueMs}`);
    const again = await replay(run.script);
    t.deepEqual([again.script, again.traffic(), again.refusal], [run.script, run.traffic(), undefined]);
    t.not((await replay({ endMs: run.nowMs })).script.digest, run.script.digest);
  },
);

test.serial(
  'a forced timeout starts a pre-vote, which deposes a working leader only if a majority times out',
  async (t) => {
    const run = await replay({ endMs: 100 });
    const term = raftOf(run, 'n1').currentTerm;
    await run.act({ type: 'timeout', node: 'n2' });
    t.is(raftOf(run, 'n2').role, 'preCandidate');
    const asked = run.traffic().flying.filter(({ label }) => label === 'pre-vote?');
    t.deepEqual(asked.map(({ from, to }) => `${from} ${to}`).toSorted(), ['n2 n1', 'n2 n3']);
    await run.advanceTo(1000);
    t.like((await run.scene()).leader, { name: 'n1', term });
    await advanceUntil(run, () => run.traffic().flying.length === 0);
    for (const node of ['n2', 'n3']) await run.act({ type: 'timeout', node });
    await run.advanceTo(4000);
    t.true((await run.scene()).leader!.term > term);
    t.deepEqual((await replay(run.script)).script, run.script);
  },
);

test.serial('a drop or a timeout that is impossible is refused, and is no part of the run', async (t) => {
  const run = await replay();
  const gone = dropOf(await advanceUntil(run, () => run.traffic().flying[0]));
  await run.advanceTo(run.nowMs + 10);
  await t.throwsAsync(run.act(gone), { message: /no longer in flight/ });
  await run.act(fault('kill', 'n2'));
  await run.act(fault('pause', 'n3'));
  for (const node of ['n1', 'n2', 'n3'])
    await t.throwsAsync(run.act({ type: 'timeout', node }), { message: /timer is not running/ });
  t.is(run.script.actions.length, 2);
  const edited = await replay({ actions: [{ atMs: 0, action: { type: 'timeout', node: 'n1' } }] });
  t.regex(edited.refusal ?? '', /n1 cannot time out/);
});

for (const [kind, by] of [
  ['isolate', 'cut'],
  ['pause', 'frozenReceiver'],
] as const)
  test.serial(
    `the heartbeats that a node misses under ${kind} are held until it heals or the link closes`,
    async (t) => {
      const run = await replay();
      const held = () => run.traffic().held.find(({ from, to }) => from === 'n1' && to === 'n2');
      await run.act(fault(kind, 'n2'));
      await advanceUntil(run, () => held()?.labels.includes('heartbeat'));
      t.is(held()?.by, by);
      await run.act({ type: 'heal' });
      await run.advanceTo(run.nowMs + 10);
      t.is(held(), undefined);
      await run.act(fault(kind, 'n2'));
      await run.advanceTo(run.nowMs + 1000);
      await run.act(fault('power', 'n2'));
      await run.advanceTo(run.nowMs + 1000);
      t.is(held(), undefined);
    },
  );

for (const [seed, command] of [
  [1, 'next'],
  [2, 'play'],
  [3, 'step'],
  [4, 'stepMessage'],
] as const)
  test.serial(`the scenario splits the vote with seed ${seed}, for a viewer who only presses ${command}`, async (t) => {
    const player = new PlaygroundPlayer(HOST);
    await player.obey({ type: 'load', scenario: 'split-vote', script: { ...EMPTY_SCRIPT, seed } });
    await playToPause(player);
    const splitSteps = SCENARIOS['split-vote']!.steps.length - 1;
    for (let presses = 0; presses < 100 && (await player.frame()).guide!.stepsDone < splitSteps; presses += 1) {
      await player.obey({ type: command });
      await playToPause(player);
    }
    const { script, scene } = await player.frame();
    t.is(summarizeScene(scene).headline, 'n2 and n3 stand for election');
    const run = await replay(script);
    const term = raftOf(run, 'n1').currentTerm + 1;
    for (const node of ['n2', 'n3'])
      t.like(raftOf(run, node), { role: 'candidate', currentTerm: term, votedFor: node });
    await run.advanceTo(run.nowMs + WAIT_MS_MAX);
    t.false(run.sim.leaders.has(term));
    t.true((await run.scene()).leader!.term > term);
  });

test.serial('slow motion shows each message in many frames, and full speed shows none', async (t) => {
  const player = new PlaygroundPlayer(HOST);
  await player.obey({ type: 'load', script: EMPTY_SCRIPT });
  for (let frames = 0; frames < 2; frames += 1) await player.pass(100);
  t.is((await player.frame()).traffic, undefined);
  await player.obey({ type: 'act', action: { type: 'timeout', node: 'n2' } });
  const seen: FlyingMessage[] = [];
  for (let frames = 0; frames < 150; frames += 1) {
    await player.pass(100);
    seen.push(...(await player.frame()).traffic!.flying);
  }
  const { script, traffic } = await player.frame();
  t.true(script.endMs > 300, 'the time between messages passes quickly');
  const frames = Map.groupBy(seen, ({ from, to, serial }) => `${from} ${to} ${serial}`);
  for (const { from, to, serial } of traffic!.flying) frames.delete(`${from} ${to} ${serial}`);
  t.true(frames.size >= 6);
  t.true(Math.min(...Array.from(frames.values(), ({ length }) => length)) >= 12);
});
