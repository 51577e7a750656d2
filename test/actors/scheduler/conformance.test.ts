/**
 * Repeats the checks of Kubernetes' scheduling e2e tests (test/e2e/scheduling: predicates, preemption, priorities,
 * limits) in virtual time, with Nodes and Pods that exist only as API objects.
 */
import test from 'ava';
import type { KubeObject } from '#src/api/object.ts';
import { NODES, PODS } from '#src/api/resources.ts';
import { NAMESPACE, podOf, schedulerLab, type PodWish } from '#test/support/scheduler-lab.ts';

async function lab(nodes: Record<string, Parameters<Awaited<ReturnType<typeof schedulerLab>>['addNode']>[1]>) {
  const l = await schedulerLab();
  for (const [name, wish] of Object.entries(nodes)) await l.addNode(name, wish);
  await l.addPriority('high', 1_000);
  await l.addPriority('middle', 100);
  await l.begin();
  return l;
}

const ask = (cpu: string, priorityClassName?: string, spec: PodWish['spec'] = {}): PodWish => ({
  requests: { cpu },
  spec: { ...(priorityClassName === undefined ? {} : { priorityClassName }), ...spec },
});
const port = (hostPort: number, hostIP?: string, protocol = 'TCP'): PodWish => ({
  spec: {
    containers: [
      { name: 'c', image: 'i', ports: [{ containerPort: 80, hostPort, protocol, ...(hostIP ? { hostIP } : {}) }] },
    ],
  },
});

test('the scheduler binds a Pod to a node that matches its nodeSelector, and leaves it pending if none does', async (t) => {
  const l = await lab({ a: {}, b: { labels: { disk: 'ssd' } } });
  await l.addPod('yes', { spec: { nodeSelector: { disk: 'ssd' } } });
  await l.addPod('no', { spec: { nodeSelector: { disk: 'tape' } } });
  await l.pass(500);
  t.is(await l.nodeOf('yes'), 'b');
  t.regex(
    (await l.why('no')) ?? '',
    /^0\/2 nodes are available: 2 node\(s\) didn't match Pod's node affinity\/selector\./,
  );
});

test("the scheduler enforces a node's resource limits, including extended resources and Pod overhead", async (t) => {
  const l = await lab({ a: { resources: { 'example.com/gpu': '2' } } });
  const withGpus = (count: string) => ({
    spec: { containers: [{ name: 'c', image: 'i', resources: { limits: { 'example.com/gpu': count } } }] },
  });
  await l.addPod('one', withGpus('1'));
  await l.addPod('more', withGpus('2'));
  await l.pass(500);
  t.is(await l.nodeOf('one'), 'a');
  t.regex(
    (await l.why('more')) ?? '',
    /1 Insufficient example\.com\/gpu\. .*preemption: .*No preemption victims found/,
  );
});

test('the scheduler counts a resizing Pod at the larger of its old and new requests, but ignores an Infeasible resize', async (t) => {
  const l = await lab({ a: {} });
  const place = { namespace: 'default' };
  const container = (cpu: string) => ({ name: 'c', resources: { requests: { cpu } } });
  const resize = async (cpu: string) => {
    const body = { spec: { containers: [container(cpu)] } };
    await l.run(l.admin.patch(PODS, 'one', { type: 'strategic', body }, { ...place, subresource: 'resize' }));
  };
  const tell = async (cpu: string, conditions: object[]) => {
    const shown = { image: 'i', imageID: '', ready: true, restartCount: 0, allocatedResources: { cpu } };
    const body = { status: { conditions, containerStatuses: [{ ...container(cpu), ...shown }] } };
    await l.run(l.admin.patch(PODS, 'one', { type: 'merge', body }, { ...place, subresource: 'status' }));
  };
  await l.addPod('one', ask('2'));
  await l.pass(500);
  await resize('4');
  await l.addPod('two', ask('2'));
  await l.pass(2_000);
  t.is(await l.nodeOf('two'), undefined);
  await tell('2', [{ type: 'PodResizePending', status: 'True', reason: 'Infeasible' }]);
  await l.pass(10_000);
  t.is(await l.nodeOf('two'), 'a');
  await resize('1');
  await tell('2', []);
  await l.addPod('three', ask('1'));
  await l.pass(2_000);
  t.is(await l.nodeOf('three'), undefined);
  await tell('1', []);
  await l.pass(10_000);
  t.is(await l.nodeOf('three'), 'a');
});

test('Pods with the same hostPort share a node if hostIP or protocol differ, but conflict with 0.0.0.0', async (t) => {
  const l = await lab({ a: {} });
  await l.addPod('one', port(8080, '127.0.0.1'));
  await l.addPod('two', port(8080, '127.0.0.2'));
  await l.addPod('three', port(8080, '127.0.0.2', 'UDP'));
  await l.pass(500);
  t.deepEqual([await l.nodeOf('one'), await l.nodeOf('two'), await l.nodeOf('three')], ['a', 'a', 'a']);
  await l.addPod('all', port(8080));
  await l.pass(500);
  t.regex((await l.why('all')) ?? '', /1 node\(s\) didn't have free ports for the requested pod ports/);
});

test('a scheduling gate blocks a Pod until the gate is removed', async (t) => {
  const l = await lab({ a: {} });
  await l.addPod('gated', { spec: { schedulingGates: [{ name: 'example.com/wait' }] } });
  await l.pass(2_000);
  t.is(await l.nodeOf('gated'), undefined);
  t.is(await l.why('gated'), 'Scheduling is blocked due to non-empty scheduling gates');
  const open = { type: 'json', body: [{ op: 'remove', path: '/spec/schedulingGates' }] } as const;
  await l.run(l.admin.patch(PODS, 'gated', open, NAMESPACE));
  await l.pass(500);
  t.is(await l.nodeOf('gated'), 'a');
});

test('preemption deletes the lowest-priority Pod, records the reason, and gives its node to the high-priority Pod', async (t) => {
  const l = await lab({ a: {}, b: {} });
  await l.addPod('middle', ask('3', 'middle'));
  await l.pass(500);
  await l.addPod('low', ask('3'));
  await l.pass(500);
  await l.addPod('high', ask('2', 'high'));
  await l.pass(1_000);
  const low = await l.pod('low');
  t.truthy(low?.metadata.deletionTimestamp);
  t.is((await l.pod('middle'))?.metadata.deletionTimestamp, undefined);
  t.like(
    low?.status?.conditions?.find(({ type }) => type === 'DisruptionTarget'),
    {
      status: 'True',
      reason: 'PreemptionByScheduler',
      message: 'default-scheduler: preempting to accommodate a higher priority pod',
    },
  );
  const high = await l.pod('high');
  t.is(high?.status?.nominatedNodeName, low?.spec?.nodeName);
  t.is(await l.why('high'), '0/2 nodes are available: 2 Insufficient cpu.');
  const preempted = (await l.events('low')).find(({ reason }) => reason === 'Preempted');
  t.is(preempted?.message, `Preempted by pod ${high?.metadata.uid} on node ${low?.spec?.nodeName}`);
  // The capacity freed for the preemptor is not given to another Pod that is scheduled first.
  await l.addPod('late', ask('3'));
  await l.deletePod('low');
  await l.pass(15_000);
  t.is(await l.nodeOf('high'), low?.spec?.nodeName);
  t.is((await l.pod('high'))?.status?.nominatedNodeName, undefined);
  t.is(await l.nodeOf('late'), undefined);
});

test('a Pod is bound to its nominatedNodeName if it fits there, even when another node is emptier', async (t) => {
  const l = await lab({ a: {}, b: {}, c: { resources: { cpu: '1' } } });
  const expectOn = async (nominatedNodeName: string, name: string) => {
    await l.addPod(name, ask('2', undefined, { schedulingGates: [{ name: 'autoscaler' }] }));
    const place = { ...NAMESPACE, subresource: 'status' };
    await l.run(l.admin.patch(PODS, name, { type: 'merge', body: { status: { nominatedNodeName } } }, place));
    await l.run(l.admin.patch(PODS, name, { type: 'merge', body: { spec: { schedulingGates: [] } } }, NAMESPACE));
    await l.pass(500);
    return await l.nodeOf(name);
  };
  t.is(await expectOn('b', 'one'), 'b');
  t.is(await expectOn('b', 'two'), 'b');
  t.is(await expectOn('c', 'three'), 'a', 'it does not fit');
});

test('a preemptor is nominated for another node when its nominated node is cordoned', async (t) => {
  const l = await lab({ a: {}, b: {} });
  await l.addPod('one', ask('3'));
  await l.addPod('two', ask('3'));
  await l.pass(500);
  await l.addPod('high', ask('2', 'high'));
  await l.pass(1_000);
  const first = (await l.pod('high'))?.status?.nominatedNodeName ?? '';
  await l.run(l.admin.patch(NODES, first, { type: 'merge', body: { spec: { unschedulable: true } } }));
  await l.pass(15_000);
  t.is((await l.pod('high'))?.status?.nominatedNodeName, first === 'a' ? 'b' : 'a');
});

test('the capacity reserved for a preemptor is not counted again after it is bound', async (t) => {
  const l = await lab({ a: {} });
  await l.addPod('low', ask('4'));
  await l.pass(500);
  await l.addPod('high', ask('2', 'high'));
  await l.addPod('middle', ask('2', 'middle'));
  await l.pass(15_000);
  await l.deletePod('low');
  await l.pass(1_000);
  t.deepEqual([await l.nodeOf('high'), await l.nodeOf('middle')], ['a', 'a']);
});

test('the capacity reserved for a preemptor is released when that Pod is deleted', async (t) => {
  const l = await lab({ a: {} });
  await l.addPod('low', ask('4'));
  await l.pass(500);
  await l.addPod('high', ask('4', 'high'));
  await l.pass(500);
  await l.deletePod('low');
  await l.addPod('late', ask('4'));
  await l.pass(100);
  t.regex((await l.why('late')) ?? '', /Insufficient cpu/, 'the other one is still backing off');
  await l.deletePod('high');
  await l.pass(2_000);
  t.is(await l.nodeOf('late'), 'a');
});

test('a Pod with preemptionPolicy Never preempts no other Pod', async (t) => {
  const l = await lab({ a: {} });
  await l.addPriority('polite', 2_000, { preemptionPolicy: 'Never' });
  await l.addPod('low', ask('3'));
  await l.pass(500);
  await l.addPod('polite', ask('3', 'polite'));
  await l.pass(1_000);
  t.regex((await l.why('polite')) ?? '', /preemption: not eligible due to preemptionPolicy=Never\.$/);
  t.is((await l.pod('low'))?.metadata.deletionTimestamp, undefined);
});

test('preemption prefers victims that do not violate a PodDisruptionBudget', async (t) => {
  const l = await lab({ a: {}, b: {} });
  await l.addPod('guarded', {
    ...ask('3', undefined, { nodeSelector: { 'kubernetes.io/hostname': 'a' } }),
    labels: { app: 'db' },
  });
  await l.addPod('other', ask('3', 'middle', { nodeSelector: { 'kubernetes.io/hostname': 'b' } }));
  const budget = {
    apiVersion: 'policy/v1',
    kind: 'PodDisruptionBudget',
    metadata: { name: 'db', ...NAMESPACE },
    spec: { minAvailable: 1, selector: { matchLabels: { app: 'db' } } },
  } as KubeObject;
  await l.run(l.admin.create({ group: 'policy', version: 'v1', resource: 'poddisruptionbudgets' }, budget));
  await l.pass(500);
  await l.addPod('high', ask('3', 'high'));
  await l.pass(1_000);
  t.truthy((await l.pod('other'))?.metadata.deletionTimestamp, 'although it is the more important one');
  t.is((await l.pod('guarded'))?.metadata.deletionTimestamp, undefined);
});

test('successive preemptions do not each use the one disruption that a PodDisruptionBudget allows', async (t) => {
  const names = ['a', 'b', 'c'];
  const l = await lab({ a: {}, b: {}, c: {} });
  for (const name of names) {
    const spec = { nodeSelector: { 'kubernetes.io/hostname': name } };
    await l.addPod(`db-${name}`, { ...ask('2', undefined, spec), labels: { app: 'db' } });
    await l.addPod(`other-${name}`, ask('2', 'middle', spec));
  }
  const budgets = { group: 'policy', version: 'v1', resource: 'poddisruptionbudgets' };
  const budget = {
    apiVersion: 'policy/v1',
    kind: 'PodDisruptionBudget',
    metadata: { name: 'db', ...NAMESPACE },
    spec: { minAvailable: 2, selector: { matchLabels: { app: 'db' } } },
  } as KubeObject;
  await l.run(l.admin.create(budgets, budget));
  const status = { disruptionsAllowed: 1, currentHealthy: 3, desiredHealthy: 2, expectedPods: 3 };
  const options = { ...NAMESPACE, subresource: 'status' } as const;
  await l.run(l.admin.patch(budgets, 'db', { type: 'merge', body: { status } }, options));
  await l.pass(500);
  const high = (name: string) => l.admin.create(PODS, podOf(`high-${name}`, ask('2', 'high')));
  await l.run(Promise.all([high('a'), high('b')]));
  await l.pass(500);
  // A third preemptor arrives before the PodDisruptionBudget's status reflects the earlier preemptions.
  await l.run(high('c'));
  await l.pass(500);
  const ending = (await l.pods()).filter(({ metadata }) => metadata.deletionTimestamp !== undefined);
  t.deepEqual(ending.map(({ metadata }) => metadata.name?.split('-')[0] ?? '').toSorted(), ['db', 'other', 'other']);
});

test('PodTopologySpread: the filter enforces maxSkew, with minDomains and matchLabelKeys', async (t) => {
  const zones = (zone: string) => ({ labels: { zone } });
  const l = await lab({ a: zones('1'), b: zones('2'), c: zones('2') });
  const constraint = { maxSkew: 1, topologyKey: 'zone', whenUnsatisfiable: 'DoNotSchedule' };
  const labelSelector = { matchLabels: { app: 'web' } };
  const wish = (revision: string, more = {}): PodWish => ({
    labels: { app: 'web', revision },
    spec: { topologySpreadConstraints: [{ ...constraint, labelSelector, matchLabelKeys: ['revision'], ...more }] },
  });
  for (let i = 0; i < 4; i += 1) await l.addPod(`old-${i}`, wish('old'));
  await l.pass(500);
  for (let i = 0; i < 2; i += 1) await l.addPod(`new-${i}`, wish('new'));
  await l.pass(500);
  const inZone1 = async (prefix: string) =>
    (await l.pods()).filter(({ metadata, spec }) => metadata.name?.startsWith(prefix) && spec?.nodeName === 'a').length;
  t.deepEqual([await inZone1('old'), await inZone1('new')], [2, 1]);
  await l.addPod('wide', wish('wide', { minDomains: 3 }));
  await l.addPod('wide-2', wish('wide', { minDomains: 3 }));
  await l.addPod('wide-3', wish('wide', { minDomains: 3 }));
  await l.pass(500);
  t.regex((await l.why('wide-3')) ?? '', /3 node\(s\) didn't match pod topology spread constraints/);
});

test('PodTopologySpread: deleting the last node of a domain unblocks a pending Pod', async (t) => {
  const l = await lab({ a: { labels: { zone: '1' } }, b: { labels: { zone: '2' }, spec: { unschedulable: true } } });
  const constraint = { maxSkew: 1, topologyKey: 'zone', whenUnsatisfiable: 'DoNotSchedule' };
  const topologySpreadConstraints = [{ ...constraint, labelSelector: { matchLabels: { app: 'web' } } }];
  for (const name of ['p', 'q']) await l.addPod(name, { labels: { app: 'web' }, spec: { topologySpreadConstraints } });
  await l.pass(2_000);
  t.deepEqual([await l.nodeOf('p'), await l.nodeOf('q')], ['a', undefined]);
  await l.run(l.admin.delete(NODES, 'b'));
  await l.pass(5_000);
  t.is(await l.nodeOf('q'), 'a');
});

test('inter-pod affinity considers the Pods of the namespaces that namespaceSelector matches', async (t) => {
  const l = await lab({ a: {}, b: {} });
  for (const [name, team] of [
    ['dev', 'x'],
    ['prod', 'y'],
  ] as const) {
    const metadata = { name, labels: { team } };
    const namespace = { apiVersion: 'v1', kind: 'Namespace', metadata } as KubeObject;
    await l.run(l.admin.create({ group: '', version: 'v1', resource: 'namespaces' }, namespace));
  }
  const at = (name: string) => ({ nodeSelector: { 'kubernetes.io/hostname': name } });
  await l.addPod('cache-dev', { labels: { app: 'cache' }, namespace: 'dev', spec: at('a') });
  await l.addPod('cache-prod', { labels: { app: 'cache' }, namespace: 'prod', spec: at('b') });
  await l.pass(500);
  const term = {
    topologyKey: 'kubernetes.io/hostname',
    labelSelector: { matchLabels: { app: 'cache' } },
    namespaceSelector: { matchLabels: { team: 'y' } },
  };
  const required = { requiredDuringSchedulingIgnoredDuringExecution: [term] };
  await l.addPod('near', { spec: { affinity: { podAffinity: required } } });
  await l.addPod('away', { spec: { affinity: { podAntiAffinity: required } } });
  await l.pass(500);
  t.deepEqual([await l.nodeOf('near'), await l.nodeOf('away')], ['b', 'a']);
});

test('the scheduler ignores a Pod with another schedulerName, and the bin packing profile fills one node first', async (t) => {
  const l = await lab({ a: {}, b: {} });
  await l.addPod('first', ask('500m'));
  await l.addPod('theirs', { spec: { schedulerName: 'theirs' } });
  for (const name of ['p', 'q'])
    await l.addPod(name, ask('500m', undefined, { schedulerName: 'bin-packing-scheduler' }));
  await l.pass(1_000);
  const first = await l.nodeOf('first');
  t.deepEqual([await l.nodeOf('p'), await l.nodeOf('q'), await l.nodeOf('theirs')], [first, first, undefined]);
  t.is((await l.events('p'))[0]?.source?.component, 'bin-packing-scheduler');
});

test('an unschedulable Pod is retried only after a cluster change that could make it fit', async (t) => {
  const l = await lab({ a: {} });
  await l.addPod('picky', { spec: { nodeSelector: { disk: 'ssd' } } });
  await l.addPod('other');
  await l.pass(60_000);
  const attempts = async () => (await l.events('picky')).reduce((sum, { count }) => sum + (count ?? 0), 0);
  const before = await attempts();
  await l.deletePod('other');
  await l.addNode('b');
  await l.pass(60_000);
  t.is(await attempts(), before);
  await l.addNode('c', { labels: { disk: 'ssd' } });
  await l.pass(1_000);
  t.is(await l.nodeOf('picky'), 'c');
});

test('the scheduler binds a gang of Pods only when its PodGroup exists and all of the Pods fit', async (t) => {
  const l = await lab({ a: {}, b: {} });
  const member = ask('3', undefined, { schedulingGroup: { podGroupName: 'training' } });
  for (const name of ['w0', 'w1']) await l.addPod(name, member);
  await l.pass(2_000);
  t.is(await l.nodeOf('w0'), undefined);
  t.like(l.scheduler.explain({ ...NAMESPACE, name: 'w0' })?.refused[0], {
    reason: 'waiting for pod group "training" to be created',
  });
  const group = {
    apiVersion: 'scheduling.k8s.io/v1alpha2',
    kind: 'PodGroup',
    metadata: { name: 'training', ...NAMESPACE },
    spec: { schedulingPolicy: { gang: { minCount: 3 } } },
  } as KubeObject;
  await l.run(l.admin.create({ group: 'scheduling.k8s.io', version: 'v1alpha2', resource: 'podgroups' }, group));
  await l.pass(12_000);
  t.is(await l.nodeOf('w0'), undefined, 'two of three are there');
  await l.addPod('w2', member);
  await l.pass(12_000);
  t.deepEqual([await l.nodeOf('w0'), await l.nodeOf('w1'), await l.nodeOf('w2')], [undefined, undefined, undefined]);
  t.regex((await l.why('w0')) ?? '', /^pod group "training" needs 3 more pods placed at once, 2 fit: 0\/2 nodes are/);
  await l.addPod('alone', ask('3'));
  await l.pass(500);
  t.truthy(await l.nodeOf('alone'), 'what did not fit keeps no room');
  await l.addNode('c');
  await l.addNode('d');
  await l.pass(15_000);
  t.is(new Set([await l.nodeOf('w0'), await l.nodeOf('w1'), await l.nodeOf('w2'), await l.nodeOf('alone')]).size, 4);
});

test('a gang preempts Pods only if the whole gang then fits, and is bound after the last victim is removed', async (t) => {
  const l = await lab({ a: {}, b: {} });
  for (const name of ['x', 'y']) await l.addPod(name, ask('3'));
  await l.pass(500);
  const group = {
    apiVersion: 'scheduling.k8s.io/v1alpha2',
    kind: 'PodGroup',
    metadata: { name: 'training', ...NAMESPACE },
    spec: { schedulingPolicy: { gang: { minCount: 3 } } },
  } as KubeObject;
  await l.run(l.admin.create({ group: 'scheduling.k8s.io', version: 'v1alpha2', resource: 'podgroups' }, group));
  const gang = ['w0', 'w1', 'w2'];
  for (const name of gang) await l.addPod(name, ask('3', 'high', { schedulingGroup: { podGroupName: 'training' } }));
  await l.pass(15_000);
  const ending = async () =>
    (await l.pods()).filter((pod) => pod.metadata.deletionTimestamp !== undefined).map((pod) => pod.metadata.name);
  const placed = async () => (await Promise.all(gang.map(l.nodeOf))).filter((node) => node !== undefined).length;
  t.deepEqual(await ending(), [], 'two of three would be in vain');
  await l.addNode('c');
  await l.pass(15_000);
  t.deepEqual([await ending(), await placed()], [['x', 'y'], 0]);
  await l.addPod('modest', ask('3', 'middle'));
  await l.deletePod('x');
  await l.pass(15_000);
  t.deepEqual([await placed(), await l.nodeOf('modest')], [0, undefined], 'the room that is free already is kept');
  await l.deletePod('y');
  await l.pass(15_000);
  t.is(new Set(await Promise.all(gang.map(l.nodeOf))).size, 3);
});
