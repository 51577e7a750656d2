/** The production scheduler places the Pods of the search, and taints evict them in time. */
import test from 'ava';
import type { KubeObject } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { endComparerOf } from '#src/lab/exhaustive/reconciler.ts';
import { POD_LANE } from '#src/search/model-checker/objects.ts';
import { ACTOR_STORY_DEFAULTS, type ActorStory } from '#src/search/model-checker/story.ts';
import { patchStep, searchStory, workloadWith } from './support.ts';

const HOST = 'kubernetes.io/hostname';
const term = { labelSelector: { matchLabels: { app: 'web' } }, topologyKey: HOST };
const APART = { affinity: { podAntiAffinity: { requiredDuringSchedulingIgnoredDuringExecution: [term] } } };
const ROLLOUT = [{ do: 'image', target: 'Deployment/web', to: 'app:2' }] as const;
const taint = (effect: string, node = 'node-1') =>
  patchStep(`Node/${node}`, { spec: { taints: [{ key: 'a', effect }] } });
const bare = (name: string, spec: object, container = {}): KubeObject =>
  ({
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { name, labels: { app: 'web' } },
    spec: { containers: [{ name: 'main', image: 'app:1', ...container }], ...spec },
  }) as KubeObject;

const EXCLUSIVE = {
  'anti-affinity': { pod: APART },
  'free ports': { container: { ports: [{ containerPort: 80, hostPort: 80 }] } },
  'Insufficient cpu': { container: { resources: { limits: { cpu: '5' } } } },
};
for (const [why, fields] of Object.entries(EXCLUSIVE))
  test.serial(`a rollout that lacks a node is stuck, and ends with one more: ${why}`, async (t) => {
    const story = { setup: [workloadWith(fields)], steps: ROLLOUT };
    t.regex((await searchStory({ ...story, nodes: 1 })).result, new RegExp(`^converges: .* waits: 0/1 nodes.*${why}`));
    t.is((await searchStory({ ...story, nodes: 2 })).result, 'holds');
  });

const spread = { maxSkew: 1, topologyKey: 'zone', whenUnsatisfiable: 'DoNotSchedule' };
const WAITING: [object, RegExp][] = [
  [{ nodeSelector: { disk: 'ssd' } }, /node affinity\/selector/],
  [{ topologySpreadConstraints: [spread] }, /topology spread/],
  [{ nodeName: 'node-3' }, /there is no node node-3/],
  [{ schedulerName: 'mine' }, /there is no scheduler mine/],
  [{ schedulingGates: [{ name: 'mine' }] }, /scheduling gate mine/],
  [{ volumes: [{ name: 'a', persistentVolumeClaim: { claimName: 'data' } }] }, /"data" not found/],
];
for (const [pod, why] of WAITING)
  test.serial(`a Pod waits for its ${Object.keys(pod)[0]}`, async (t) => {
    t.regex((await searchStory({ setup: [workloadWith({ pod })] })).result, why);
  });

test.serial('NoSchedule keeps a Pod from a node, and PreferNoSchedule does not', async (t) => {
  const story = (effect: string): Partial<ActorStory> => ({
    nodes: 1,
    steps: [taint(effect), { do: 'apply', objects: [workloadWith({})] }],
  });
  t.regex((await searchStory(story('NoSchedule'))).result, /^converges: .*untolerated taint/);
  t.is((await searchStory(story('PreferNoSchedule'))).result, 'holds');
});

test.serial('a placement that the scheduler may choose, but a calm run does not, is searched', async (t) => {
  const large = { resources: { requests: { cpu: '5' } } };
  const pinned = workloadWith({ pod: { nodeSelector: { [HOST]: 'node-2' } }, container: large });
  const first = { ...bare('first', {}, large), metadata: { name: 'first' } };
  const steps = [
    { do: 'apply', objects: [first] },
    { do: 'wait', target: 'Pod/first', until: '{"status":{"phase":"Running"}}' },
    { do: 'apply', objects: [pinned] },
  ] as const;
  t.regex((await searchStory({ steps })).result, /^converges: .*Insufficient cpu/);
  t.is((await searchStory({ setup: [first], steps: steps.slice(2) })).result, 'holds');
});

test.serial('a node against which the Pod has a preference is not tried', async (t) => {
  const preferredDuringSchedulingIgnoredDuringExecution = [{ weight: 1, podAffinityTerm: term }];
  const second = bare('b', { affinity: { podAntiAffinity: { preferredDuringSchedulingIgnoredDuringExecution } } });
  const { model } = await searchStory({
    nodes: 3,
    setup: [bare('a', {})],
    steps: [{ do: 'apply', objects: [second] }],
  });
  const [created] = (await model.expand(model.first)).edges;
  const { edges } = await model.expand(created!.to);
  const nodes = edges.map(({ to }) => (to.lanes[POD_LANE]!.store.versions[1]!.object as Pod).spec?.nodeName);
  t.deepEqual(nodes, ['node-2', 'node-3']);
});

test.serial('small requests and the label of the system add no states', async (t) => {
  const usual = {
    pod: { nodeSelector: { 'kubernetes.io/os': 'linux' } },
    container: { resources: { requests: { cpu: '100m' } } },
  };
  const { result, states } = await searchStory({ setup: [workloadWith(usual)], steps: ROLLOUT });
  t.is(result, 'holds');
  t.is(states, (await searchStory({ setup: [workloadWith(usual)], steps: ROLLOUT, nodes: 1 })).states);
});

test.serial('Pods that outgrow one node unexpectedly are no proof', async (t) => {
  const set = workloadWith({ kind: 'StatefulSet', container: { resources: { requests: { cpu: '2500m' } } } });
  const { model } = await searchStory({
    setup: [set],
    steps: [patchStep('StatefulSet/web', { spec: { replicas: 4 } })],
  });
  t.regex(model.tally.doubts().join(), /not every placement was tried/);
});

test.serial('a story in which the scheduler would preempt is refused', async (t) => {
  const high = { apiVersion: 'scheduling.k8s.io/v1', kind: 'PriorityClass', metadata: { name: 'high' }, value: 9 };
  const steps = [{ do: 'apply', objects: [bare('b', { ...APART, priorityClassName: 'high' })] }] as const;
  await t.throwsAsync(searchStory({ nodes: 1, setup: [high, bare('a', {})], steps }), { message: /may preempt/ });
});

test.serial('a toleration runs out on a live node, counted from the time of the taint', async (t) => {
  const tolerating = (name: string, nodeName: string) =>
    bare(name, {
      nodeName,
      tolerations: [{ key: 'a', effect: 'NoExecute', operator: 'Exists', tolerationSeconds: 60 }],
    });
  const steps = [
    taint('NoExecute'),
    { do: 'wait', target: 'Pod/a', until: '"deleted"' },
    taint('NoExecute', 'node-2'),
  ] as const;
  const { result, model } = await searchStory({ setup: [tolerating('a', 'node-1'), tolerating('b', 'node-2')], steps });
  t.is(result, 'holds');
  let state = model.first;
  for (let left = 2; left > 0; left -= 1)
    ({ state } = await model.heal(await model.after(state, model.survey(state).steps.at(-1)!)));
  t.deepEqual(state.lanes[POD_LANE]!.store.versions, []);
  t.is(state.history.facts.nowMs - model.first.history.facts.nowMs, 120_000);
});

test.serial('no rollout is blamed for a Pod that a taint evicts', async (t) => {
  t.is((await searchStory({ setup: [workloadWith({})], steps: [taint('NoExecute')] })).result, 'holds');
});

test("a Pod on another node is no other end of a reconciler's story", (t) => {
  const calm = [bare('a', { nodeName: 'node-1', hostname: 'a' })];
  const compare = endComparerOf({ ...ACTOR_STORY_DEFAULTS, name: '' })([calm, calm]);
  t.deepEqual(compare([bare('a', { nodeName: 'node-2', hostname: 'a' })], 'kill'), []);
  t.is(compare([bare('a', { nodeName: 'node-1', hostname: 'b' })], 'kill').length, 1);
});
