/**
 * Tests what users' scheduling policies can do, and that a faulty policy never stops the scheduler. All tests run in
 * virtual time, except one that uses a real worker thread.
 */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import test from 'ava';
import type { KubeObject } from '#src/api/object.ts';
import { createUserPolicyRunner } from '#src/drivers/policies/policies.ts';
import { schedulePodGroup } from '#actors/scheduler/decide.ts';
import { FeasibleNodeSearchState } from '#actors/scheduler/node-result-cache.ts';
import { buildPodInfo } from '#actors/scheduler/pod-info.ts';
import type { PreemptionVictim } from '#actors/scheduler/preemption.ts';
import { compilePolicy, type PolicyNode, type PolicyPod, type SchedulingPolicy } from '#actors/scheduler/policy.ts';
import { createEngine } from '#actors/scheduler/policy-engine.ts';
import { buildNodeInfo, SchedulerSnapshot } from '#actors/scheduler/snapshot.ts';
import { createSimPolicyRunner } from '#src/lab/simulated/policies.ts';
import { podOf, schedulerLab } from '#test/support/scheduler-lab.ts';
import cheapAndQuiet from '../../../cluster-config/examples/cheap-and-quiet.ts';

async function lab(policy: unknown, { mode = 'policy', hangs = false } = {}) {
  const policies = createSimPolicyRunner();
  policies.put('p.ts', policy, { hangs });
  const l = await schedulerLab({ policies, files: { [mode]: 'p.ts' } });
  await l.addNode('a', { labels: { 'example.com/cents-per-hour': '90' } });
  await l.addNode('b', { labels: { 'example.com/cents-per-hour': '5' } });
  await l.begin();
  return { ...l, policies };
}

const always = (node: string): SchedulingPolicy => ({ name: 'always', choose: () => node });

test('the example scheduling policy prefers the cheap node and keeps noisy Pods apart', async (t) => {
  const l = await lab(cheapAndQuiet);
  for (const name of ['p', 'q']) await l.addPod(name, { labels: { noisy: 'true' } });
  await l.addPod('r', { labels: { noisy: 'true' } });
  await l.pass(1_000);
  t.deepEqual([await l.nodeOf('p'), await l.nodeOf('q')], ['b', 'a']);
  t.regex((await l.why('r')) ?? '', /^0\/2 nodes are available: 2 node\(s\) had a noisy pod\./);
  await l.deletePod('q');
  await l.pass(15_000);
  t.is(await l.nodeOf('r'), 'a', 'it goes when there is room by the rule of the policy');
});

const PACKING: SchedulingPolicy = {
  name: 'packing',
  without: 'scores',
  scores: [
    {
      name: 'MostAllocated',
      score: (pod, { used, allocatable }) => (100 * (used['cpu']! + pod.requests['cpu']!)) / allocatable['cpu']!,
    },
  ],
};

test('a policy reads 0 for what an empty node uses, and may name a single rule in `without`', async (t) => {
  const l = await lab(PACKING);
  for (const name of ['p', 'q']) await l.addPod(name, { requests: { cpu: '1' } });
  await l.pass(1_000);
  t.is(l.scheduler.policies()[0]?.error, undefined);
  t.truthy(await l.nodeOf('p'));
  t.is(await l.nodeOf('q'), await l.nodeOf('p'));
});

test('a score counts a missing request as 0, unless it has a default of its own', async (t) => {
  const l = await lab(PACKING);
  await l.addPod('p', { requests: { cpu: '1' }, spec: { nodeName: 'b' } });
  await l.addPod('without-requests');
  await l.pass(1_000);
  t.is(l.scheduler.policies()[0]?.error, undefined);
  t.is(await l.nodeOf('without-requests'), 'b');

  const seen = new Set<number>();
  const score = ({ requests }: PolicyPod): number => (seen.add(requests['cpu'] ?? 100), 0);
  const defaulting = await lab({ name: 'defaulting', scores: [{ name: 's', score }] });
  await defaulting.addPod('p');
  await defaulting.pass(1_000);
  t.deepEqual([...seen], [100]);
});

test('a changed policy file takes effect without a restart, and an invalid one leaves the previous policy active', async (t) => {
  const l = await lab(always('a'));
  await l.addPod('p1');
  await l.pass(1_000);
  l.policies.put('p.ts', always('b'));
  await l.pass(3_000);
  await l.addPod('p2');
  await l.pass(1_000);
  l.policies.put('p.ts', { name: 'x', filter: [] });
  await l.pass(3_000);
  await l.addPod('p3');
  await l.pass(1_000);
  t.deepEqual([await l.nodeOf('p1'), await l.nodeOf('p2'), await l.nodeOf('p3')], ['a', 'b', 'b']);
  t.regex(l.scheduler.policies()[0]?.error ?? '', /'filter' is \[\]; it must be left out/);
});

test('a new leader waits for the scheduling policy to load before it places pending Pods', async (t) => {
  const sim = createSimPolicyRunner();
  sim.put('p.ts', always('b'));
  const slow: typeof sim = {
    ...sim,
    async fingerprint(file) {
      await new Promise<void>((resolve) => l.clock.after(800, resolve));
      return await sim.fingerprint(file);
    },
  };
  const l = await schedulerLab({ policies: slow, files: { policy: 'p.ts' } });
  for (const name of ['a', 'b']) await l.addNode(name);
  await l.addPod('p');
  await l.begin();
  t.is(await l.nodeOf('p'), undefined);
  await l.pass(1_000);
  t.is(await l.nodeOf('p'), 'b');
});

test('a policy with its own schedulerName places only the Pods that name it, and those Pods wait until it exists', async (t) => {
  const l = await lab({ ...always('a'), schedulerName: 'mine' });
  l.policies.put('p.ts', { ...always('b'), schedulerName: 'ours' });
  await l.addPod('early', { spec: { schedulerName: 'ours' } });
  await l.addPod('mine', { spec: { schedulerName: 'mine' } });
  await l.addPod('foreign', { spec: { schedulerName: 'theirs' } });
  await l.pass(500);
  t.deepEqual([await l.nodeOf('early'), await l.nodeOf('mine')], [undefined, 'a']);
  await l.pass(3_000);
  t.deepEqual([await l.nodeOf('early'), await l.nodeOf('foreign')], ['b', undefined]);
});

for (const [what, policy, options, error] of [
  [
    'throws',
    { name: 'x', filters: [{ name: 'f', refuse: () => JSON.parse('{') as string }] },
    {},
    /'filters\[0\]\.refuse' \(f\) threw at policies\.test\.ts:\d+:\d+: .*JSON/,
  ],
  ['never answers', always('b'), { hangs: true }, /no answer within 2 s/],
  ['chooses a node that does not exist', always('z'), {}, /'choose\(…\)' is "z"/],
  ['returns an invalid score', { name: 'x', scores: [{ name: 's', score: () => NaN }] }, {}, /from 0 to 100/],
  ["ignores a node's capacity", { ...always('a'), without: ['*'] }, {}, /it cannot go to a: Insufficient cpu/],
] as const)
  test(`a scheduling policy that ${what} is reported, and the default scheduler places the Pods`, async (t) => {
    const l = await lab(policy, options);
    for (const name of ['p', 'q', 'r']) await l.addPod(name, { requests: { cpu: '2500m' } });
    await l.pass(5_000);
    t.deepEqual(
      [await l.nodeOf('p'), await l.nodeOf('q')].toSorted((one = '', other = '') => one.localeCompare(other)),
      ['a', 'b'],
    );
    t.is(await l.nodeOf('r'), undefined, 'there is no room for it');
    t.regex(l.scheduler.policies()[0]?.error ?? '', error);
  });

test('a Pod that is deleted while the policy decides on it preempts no other Pod', async (t) => {
  const l = await lab(always('b'), { hangs: true });
  await l.addPriority('high', 100);
  for (const name of ['p', 'q']) await l.addPod(name, { requests: { cpu: '3' } });
  await l.pass(15_000);
  t.is(l.scheduler.policies()[0]?.state, 'ready', 'it is tried again');
  await l.addPod('high', { requests: { cpu: '3' }, spec: { priorityClassName: 'high' } });
  await l.pass(500);
  await l.deletePod('high');
  await l.pass(5_000);
  t.deepEqual(
    (await l.pods()).map(({ metadata }) => metadata.deletionTimestamp),
    [undefined, undefined],
  );
});

test('a shadow policy does not affect placement, and its differences from the live decisions are recorded', async (t) => {
  const l = await lab(cheapAndQuiet, { mode: 'shadow' });
  await l.addPod('p');
  await l.pass(1_000);
  t.is(await l.nodeOf('p'), 'a');
  t.like(l.scheduler.policies()[0], {
    mode: 'shadow',
    comparison: { same: 0, different: 1, skipped: 0, differences: [{ pod: 'default/p', live: 'a', shadow: 'b' }] },
  });
});

test('a scheduling policy can preempt, and the victims are the Pods that it chose', async (t) => {
  const l = await lab({ name: 'x', scores: [] });
  await l.addPriority('high', 100);
  for (const name of ['a', 'b'])
    await l.addPod(`low-${name}`, {
      requests: { cpu: '3' },
      spec: { nodeSelector: { 'kubernetes.io/hostname': name } },
    });
  await l.pass(1_000);
  await l.addPod('high', {
    requests: { cpu: '3' },
    spec: { priorityClassName: 'high', nodeSelector: { 'kubernetes.io/hostname': 'b' } },
  });
  await l.pass(2_000);
  t.truthy((await l.pod('low-b'))?.metadata.deletionTimestamp);
  t.is((await l.pod('low-a'))?.metadata.deletionTimestamp, undefined);
});

test("a policy's preemption counts its earlier victims against a PodDisruptionBudget before the budget's status is updated", async (t) => {
  const l = await lab({ name: 'x', scores: [] });
  await l.addPriority('high', 100);
  await l.addPriority('middle', 10);
  for (const name of ['a', 'b'])
    for (const [app, priorityClassName] of [['db'], ['other', 'middle']] as const)
      await l.addPod(`${app}-${name}`, {
        labels: { app },
        requests: { cpu: '2' },
        spec: { nodeSelector: { 'kubernetes.io/hostname': name }, ...(priorityClassName && { priorityClassName }) },
      });
  const budgets = { group: 'policy', version: 'v1', resource: 'poddisruptionbudgets' };
  const spec = { minAvailable: 1, selector: { matchLabels: { app: 'db' } } };
  const metadata = { name: 'db', namespace: 'default' };
  const budget = { apiVersion: 'policy/v1', kind: 'PodDisruptionBudget', metadata, spec } as KubeObject;
  await l.run(l.admin.create(budgets, budget));
  const status = { disruptionsAllowed: 1, currentHealthy: 2, desiredHealthy: 1, expectedPods: 2 };
  const options = { namespace: 'default', subresource: 'status' } as const;
  await l.run(l.admin.patch(budgets, 'db', { type: 'merge', body: { status } }, options));
  await l.pass(1_000);
  for (const name of ['first', 'second']) {
    await l.addPod(name, { requests: { cpu: '2' }, spec: { priorityClassName: 'high' } });
    await l.pass(500);
  }
  const ending = (await l.pods()).filter(({ metadata: { deletionTimestamp } }) => deletionTimestamp !== undefined);
  t.deepEqual(ending.map(({ metadata: { labels } }) => labels?.['app'] ?? '').toSorted(), ['db', 'other']);
});

test("a policy filter that throws during a preemption trial leaves the snapshot's Pods in place", (t) => {
  const policy = {
    name: 'x',
    filters: [{ name: 'f', refuse: (_pod: unknown, { pods }: PolicyNode) => pods[0]!.pod.kind }],
  };
  const resources = { cpu: '4', memory: '8Gi', pods: '110' };
  const low = podOf('low', { requests: { cpu: '4' } });
  const snapshot = SchedulerSnapshot.of([
    buildNodeInfo({ metadata: { name: 'a' }, status: { allocatable: resources } }, [low]),
  ]);
  const high = buildPodInfo(podOf('high', { requests: { cpu: '4' }, spec: { priority: 10 } }));
  const deciding = {
    snapshot,
    search: new FeasibleNodeSearchState(),
    budgets: [],
    pendingVictims: new Map<string, PreemptionVictim>(),
  };
  t.throws(() => schedulePodGroup({ pods: [high], needed: 1 }, compilePolicy(policy), deciding), {
    message: /threw at .*undefined/,
  });
  t.is(snapshot.node('a')?.pods.length, 1);
});

for (const [exported, want] of [
  [undefined, /'default export' is missing; it must be an object/],
  [
    { name: 'x', without: ['NodeFits'] },
    /'without\[0\]' is "NodeFits"; it must be '\*', 'scores' or one of NodeUnschedulable/,
  ],
  [{ name: 'x', scores: [{ name: 's', weight: 0, score: () => 1 }] }, /'scores\[0\].weight' is 0/],
  [{ name: 'x', filters: [{ name: 'f' }] }, /'filters\[0\].refuse' is missing; it must be a function/],
] as const)
  test(`compilePolicy rejects an invalid policy: ${want.source}`, (t) => {
    t.throws(() => compilePolicy(exported), { message: want });
  });

test('a real policy thread loads a TypeScript file, and is terminated when the policy loops forever', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'kontiki-policy-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const policies = createUserPolicyRunner();
  const engine = { url: new URL('../../../actors/scheduler/policy-engine.ts', import.meta.url).href, createEngine };
  const example = fileURLToPath(new URL('../../../cluster-config/examples/cheap-and-quiet.ts', import.meta.url));
  const good = policies.open(example, engine);
  t.deepEqual(await good.ask(undefined), { schedulerName: 'default-scheduler' });
  good.stop();
  const file = join(folder, 'loop.ts');
  writeFileSync(file, 'for (let turns: number = 0; ; turns += 1);');
  const loop = policies.open(file, engine);
  const asked = loop.ask(undefined);
  loop.stop();
  await t.throwsAsync(asked, { code: 'POLICY_ENDED' });
  t.not(await policies.fingerprint(file), await policies.fingerprint(example));
});
