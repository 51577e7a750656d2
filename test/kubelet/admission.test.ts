/**
 * Tests of kubelet admission for Pods that bypassed the scheduler: a Pod that does not fit the node fails with
 * Kubernetes' messages.
 */
import test from 'ava';
import type { Container } from '#src/api/objects/container.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { Pod, PodSpec } from '#src/api/objects/pod.ts';
import { checkPodAdmission } from '#src/kubelet/admission-rules.ts';
import { podsToPreempt } from '#src/kubelet/preemption.ts';
import { app, bench, PODS } from './bench.ts';

const NODES = { group: '', version: 'v1', resource: 'nodes' };

const node: Node = {
  apiVersion: 'v1',
  kind: 'Node',
  metadata: { name: 'n1', labels: { disk: 'ssd' } },
  spec: { taints: [{ key: 'gone', effect: 'NoExecute' }] },
  status: { allocatable: { cpu: '2', memory: '1Gi', 'ephemeral-storage': '10Gi', pods: '3', 'example.org/gpu': '1' } },
};
const tolerations = [{ operator: 'Exists' }];
const wants = (requests: Record<string, string>): Partial<PodSpec> => ({
  containers: [app({ resources: { requests } })],
});
const podOf = (spec: Partial<PodSpec>, metadata: Partial<Pod['metadata']> = {}): Pod => ({
  apiVersion: 'v1',
  kind: 'Pod',
  metadata: { name: 'p', namespace: 'default', uid: 'u', ...metadata },
  spec: { containers: [app()], tolerations, ...spec },
});
const other = podOf({
  containers: [
    app({
      resources: { requests: { cpu: '500m', 'ephemeral-storage': '4Gi' } },
      ports: [{ containerPort: 1, hostPort: 80 }],
    }),
  ],
});
const lacks = (numbers: string): string => `Node didn't have enough resource: ${numbers}`;

for (const [what, pod, reason, message] of [
  ['a Pod that fits', podOf(wants({ cpu: '1500m', memory: '1Gi', 'ephemeral-storage': '6Gi' })), undefined, undefined],
  [
    'CPU',
    podOf(wants({ cpu: '64', memory: '2Gi' })),
    'OutOfcpu',
    lacks('cpu, requested: 64000, used: 500, capacity: 2000'),
  ],
  [
    'disk',
    podOf(wants({ 'ephemeral-storage': '7Gi' })),
    'OutOfephemeral-storage',
    lacks('ephemeral-storage, requested: 7516192768, used: 4294967296, capacity: 10737418240'),
  ],
  [
    'a Pod that requests more devices than the node has',
    podOf(wants({ 'example.org/gpu': '2' })),
    'OutOfexample.org/gpu',
    /requested: 2, used: 0, capacity: 1$/,
  ],
  [
    'a Pod that requests a device unknown to the node',
    podOf(wants({ 'example.org/other': '2' })),
    undefined,
    undefined,
  ],
  [
    'a Pod whose nodeSelector does not match',
    podOf({ nodeSelector: { disk: 'hdd' } }),
    'NodeAffinity',
    "Predicate NodeAffinity failed: node(s) didn't match Pod's node affinity/selector",
  ],
  [
    'a Pod whose hostPort is in use',
    podOf({ containers: [app({ ports: [{ containerPort: 2, hostPort: 80, hostIP: '10.0.0.1' }] })] }),
    'NodePorts',
    "Predicate NodePorts failed: node(s) didn't have free ports for the requested pod ports",
  ],
  [
    'a Pod that fails on both resources and nodeSelector',
    podOf({ ...wants({ cpu: '9' }), nodeSelector: { disk: 'hdd' } }),
    'OutOfcpu',
    /cpu/,
  ],
  ['a Pod that does not tolerate a taint', podOf({ tolerations: [] }), 'TaintToleration', /untolerated taint/],
  ['Windows', podOf({ os: { name: 'windows' } }), 'PodOSNotSupported', /OS field/],
  [
    'a Pod with an unsafe sysctl',
    podOf({ ...wants({ cpu: '9' }), securityContext: { sysctls: [{ name: 'vm.x', value: '1' }] } }),
    'SysctlForbidden',
    /allowlisted/,
  ],
  ['a critical Pod', podOf({ ...wants({ cpu: '64' }), priority: 2_000_000_000 }), undefined, undefined],
] as [string, Pod, string | undefined, string | RegExp | undefined][]) {
  test(`kubelet admission of ${what}: ${reason ?? 'admitted'}`, (t) => {
    const refusal = checkPodAdmission(pod, { node, pressures: [], others: [other] });
    t.is(refusal?.reason, reason);
    if (message instanceof RegExp) t.regex(refusal?.message ?? '', message);
    else t.is(refusal?.message, message);
  });
}

test("kubelet admission rejects a Pod on a full node, and under pressure according to the condition and the Pod's requests", (t) => {
  const full = checkPodAdmission(podOf({}), { node, pressures: [], others: [other, other, other] });
  t.deepEqual(full, { reason: 'OutOfpods', message: lacks('pods, requested: 1, used: 3, capacity: 3') });
  const under = (pod: Pod, ...pressures: string[]): string | undefined =>
    checkPodAdmission(pod, { node, pressures, others: [] })?.message;
  t.is(under(podOf({ tolerations: [] }), 'MemoryPressure'), 'The node had condition: [MemoryPressure]. ');
  t.is(under(podOf(wants({ memory: '1Mi' })), 'MemoryPressure'), undefined, 'it has asked for what it needs');
  t.is(under(podOf(wants({ memory: '1Mi' })), 'DiskPressure'), 'The node had condition: [DiskPressure]. ');
});

test('preemption for a critical Pod picks victims from the lowest QoS class, and as few as possible', (t) => {
  const named = (name: string, spec: Partial<PodSpec>): Pod => podOf(spec, { name, uid: name });
  const guaranteed = { resources: { requests: { cpu: '1', memory: '1Mi' }, limits: { cpu: '1', memory: '1Mi' } } };
  const others = [
    named('free', {}),
    named('small', wants({ cpu: '200m' })),
    named('medium', wants({ cpu: '700m' })),
    named('promised', { containers: [app(guaranteed)] }),
    named('critical', { ...wants({ cpu: '100m' }), priority: 2_000_000_000 }),
  ];
  const roomy = { ...node, status: { allocatable: { cpu: '2', memory: '1Gi', pods: '10' } } };
  const ended = (cpu: string): string[] =>
    podsToPreempt(podOf({ ...wants({ cpu }), priority: 2_000_000_000 }), roomy, others).map(
      ({ metadata }) => metadata.name ?? '',
    );
  t.deepEqual(ended('0'), []);
  t.deepEqual(ended('100m'), ['small']);
  t.deepEqual(ended('600m'), ['medium']);
  t.deepEqual(ended('900m'), ['medium', 'small']);
  t.deepEqual(ended('1800m'), ['medium', 'small', 'promised']);
  t.deepEqual(ended('1950m'), [], 'it would not fit without them either');
});

test('the kubelet preempts an ordinary Pod to admit a critical Pod', async (t) => {
  const b = await bench(t);
  const { cpu = '0' } = (await b.run(b.admin.get<Node>(NODES, 'n1'))).status?.allocatable ?? {};
  const asking = (amount: string): { containers: Container[] } => ({
    containers: wants({ cpu: amount }).containers ?? [],
  });
  await b.create(asking(cpu), 'ordinary');
  await b.create({ containers: [app()] }, 'frugal');
  await b.pass(3000);
  await b.create({ ...asking('100m'), priorityClassName: 'system-node-critical' }, 'needed');
  await b.pass(40_000);
  t.is((await b.pod('needed')).status?.phase, 'Running');
  t.is((await b.pod('frugal')).status?.phase, 'Running');
  t.like((await b.pod('ordinary')).status, { phase: 'Failed', reason: 'Preempting' });
  t.true((await b.told()).includes('Preempting: Preempted in order to admit critical pod'));
});

test('kubelet admission rejects Pods with a hostPort conflict or too much CPU, and keeps admitted Pods when node labels change', async (t) => {
  const b = await bench(t);
  const port = { containers: [app({ ports: [{ containerPort: 80, hostPort: 8080 }] })] };
  const both = [b.create(port, 'a'), b.create(port, 'b')];
  await Promise.all(both);
  await b.create({ ...wants({ cpu: '64' }), containers: wants({ cpu: '64' }).containers ?? [] }, 'large');
  await b.pass(3000);
  const states = await Promise.all(['a', 'b', 'large'].map(async (name) => (await b.pod(name)).status));
  t.deepEqual(states.map((status) => status?.reason ?? status?.phase ?? '').toSorted(), [
    'NodePorts',
    'OutOfcpu',
    'Running',
  ]);
  const large = states[2];
  t.like(large, { phase: 'Failed', containerStatuses: undefined });
  t.is(large?.message, `Pod was rejected: ${lacks('cpu, requested: 64000, used: 0, capacity: 2000')}`);
  t.true((await b.told()).includes(`OutOfcpu: ${lacks('cpu, requested: 64000, used: 0, capacity: 2000')}`));

  // A label added to the Node counts for admission at once, and removing it does not affect a running Pod.
  const labels = async (value: string | null): Promise<unknown> =>
    await b.run(b.admin.patch(NODES, 'n1', { type: 'merge', body: { metadata: { labels: { disk: value } } } }));
  await labels('ssd');
  await b.create({ nodeSelector: { disk: 'ssd' }, containers: [app()] }, 'picky');
  await b.pass(3000);
  t.is((await b.pod('picky')).status?.phase, 'Running');
  await labels(null);
  b.crash();
  b.boot();
  await b.pass(3000);
  t.is((await b.pod('picky')).status?.phase, 'Running');
  // Deleting the Pod that holds the host port frees the port.
  const [holder = 'a'] = ['a', 'b'].filter((_, i) => states[i]?.phase === 'Running');
  await b.remove(0, holder);
  await b.pass(3000);
  await b.create(port, 'next');
  await b.pass(3000);
  t.is((await b.run(b.admin.get<Pod>(PODS, 'next', { namespace: 'default' }))).status?.phase, 'Running');
});

test('the kubelet backs off rejecting Pods when their controller keeps replacing the rejected ones', async (t) => {
  const b = await bench(t);
  const owner = { apiVersion: 'apps/v1', kind: 'ReplicaSet', name: 'r', uid: 'r1', controller: true };
  let failed = 0;
  const replace = async (): Promise<void> => {
    const name = `r-${failed}`;
    await b.run(
      b.admin.create<Pod>(
        PODS,
        {
          apiVersion: 'v1',
          kind: 'Pod',
          metadata: { name, namespace: 'default', ownerReferences: [owner] },
          spec: { nodeName: 'n1', containers: [], ...wants({ cpu: '64' }) },
        },
        { namespace: 'default' },
      ),
    );
  };
  await replace();
  for (let second = 0; second < 60; second += 1) {
    await b.pass(1000);
    const { status } = await b.pod(`r-${failed}`);
    if (status?.phase !== 'Failed') continue;
    failed += 1;
    await replace();
  }
  t.true(failed >= 3 && failed <= 8, `${failed} in a minute`);
  t.is((await b.pod(`r-${failed}`)).status?.phase, 'Pending');
  t.true((await b.reasons()).includes('OutOfcpu'));
});
