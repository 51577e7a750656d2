/** Tests of experiments that vary consensus and orchestration together. */
import test from 'ava';
import { RunTraceRecorder } from '#src/lab/simulated/recorder.ts';
import { playTrial } from './play.ts';

test.serial('Multi-Paxos carries a Deployment through a rollout and the loss of its leader', async (t) => {
  const [outcome] = await playTrial(`
tier: nodes
core: ./cores/paxos.ts
leader: n2
agents: 1
network: { delay: 5ms }
pods: { replicas: 3, rollouts: 1 }
load: { writesPerSecond: 5, readsPerSecond: 5 }
faults: [{ at: 200ms, power: leader, for: 2s }]
duration: 4s`);
  t.is(outcome!.ending, 'measured', outcome!.why.join());
  t.like(outcome!.values, { failovers: 1, unfinishedRollouts: 0, createdPods: 3, excessPods: 0, staleReads: 0 });
  t.is(outcome!.leaders![0]![0], 'n2');
  t.true(outcome!.samples['rolloutMs']![0]! > outcome!.leaders![1]![1], 'the second leader finished the rollout');
});

test.serial(
  "a Pod's start waits for the nearest majority and for its agent, and a trace shows the messages",
  async (t) => {
    let recorder: RunTraceRecorder | undefined;
    const outcomes = await playTrial(
      `
tier: nodes
leader: n1
agents: 1
network: { betweenPlaces: 20ms }
pods: { replicas: 1, starts: 1 }
duration: 2s
vary:
  places:
    one far member: { here: n1 n2 a1, there: n3 }
    far agent: { here: n1 n2 n3, there: a1 }
    far majority: { here: n1 a1, there: n2 n3 }`,
      (group, zeroMs) => (recorder = new RunTraceRecorder(group, { zeroMs, window: { fromMs: 0, toMs: 500 } })),
    );
    const [near = NaN, agent = NaN, majority = NaN] = outcomes.map(({ samples }) => samples['podStartMs']?.[0]);
    t.log({ near, agent, majority });
    t.true(agent > near + 30 && majority > near + 4 * 40);
    const appends = recorder!
      .trace('')
      .steps.flatMap((step) => (step.type === 'message' && step.text.startsWith('append') ? step : []));
    t.true(appends.length > 4);
    for (const { atMs, arrivesMs = NaN } of appends)
      t.true(Math.abs(arrivesMs - atMs - 20) < 2, `${atMs} to ${arrivesMs}`);
  },
);

test.serial('controllers that do not wait for their own writes create too many Pods from a late cache', async (t) => {
  const outcomes = await playTrial(`
tier: nodes
network: { delay: 5ms }
pods: { replicas: 8, rollouts: 1 }
settings: { cacheLagMs: 50 }
duration: 3s
vary: { without: [nothing, ownWrites] }`);
  t.deepEqual(
    outcomes.map(({ values }) => values['excessPods']! > 0),
    [false, true],
  );
});

test.serial(
  'actors on another member outlast the leader, and are replaced only when their lease has run out',
  async (t) => {
    const outcomes = await playTrial(`
tier: nodes
leader: n1
agents: 1
pods: { replicas: 1, rollouts: 1 }
settings: { actorsOn: n2, actorLeaseMs: 3000 }
duration: 5s
vary:
  faults:
    leader: [{ at: 5ms, kill: n1, for: 9s }]
    holder: [{ at: 5ms, kill: n2, for: 9s }]`);
    const [leader = NaN, holder = NaN] = outcomes.map(({ samples }) => samples['rolloutMs']?.[0]);
    t.true(leader < 2000 && holder > 2500, `${leader} and ${holder} ms`);
  },
);
