/** Table-driven tests of which node a Pod is placed on and why nodes are rejected, with Kubernetes' messages. */
import test from 'ava';
import type { Node } from '#src/api/objects/node.ts';
import type { Pod, PodSpec } from '#src/api/objects/pod.ts';
import { schedulePodGroup, schedulePodGroupInSteps, type SchedulingContext } from '#actors/scheduler/decide.ts';
import { FeasibleNodeSearchState } from '#actors/scheduler/node-result-cache.ts';
import { buildPodInfo } from '#actors/scheduler/pod-info.ts';
import type { SchedulerPlugin, SchedulerProfile } from '#actors/scheduler/framework.ts';
import { findBestNode } from '#actors/scheduler/place.ts';
import { compilePolicy } from '#actors/scheduler/policy.ts';
import { profileOf, profilesWith } from '#actors/scheduler/profiles.ts';
import { choosePodNode, buildNodeInfo, nodeInfoWithPod, type NodeInfo } from '#actors/scheduler/scheduler.ts';
import { SchedulerSnapshot } from '#actors/scheduler/snapshot.ts';

interface NodeOptions {
  cpu?: string;
  memory?: string;
  disk?: string;
  pods?: string;
  labels?: Record<string, string>;
  spec?: Node['spec'];
}

function node(
  name: string,
  { cpu = '4', memory = '8Gi', disk = '20Gi', pods = '110', labels = {}, spec = {} }: NodeOptions = {},
): Node {
  return {
    metadata: { name, labels: { 'kubernetes.io/hostname': name, ...labels } },
    spec,
    status: { allocatable: { cpu, memory, 'ephemeral-storage': disk, pods } },
  };
}

let made = 0;
function pod(requests: Record<string, string> = {}, spec: Partial<PodSpec> = {}, metadata: Pod['metadata'] = {}): Pod {
  made += 1;
  return {
    metadata: { name: `p${made}`, namespace: 'default', uid: `uid-${made}`, labels: { app: 'web' }, ...metadata },
    spec: { containers: [{ name: 'c', image: 'i', resources: { requests } }], ...spec },
  };
}

const on = (nodeObject: Node, ...pods: Pod[]): NodeInfo => buildNodeInfo(nodeObject, pods);
const taint = (key: string, value: string, effect = 'NoSchedule') => ({ spec: { taints: [{ key, value, effect }] } });
const affinity = (values: string[]): Partial<PodSpec> => ({
  affinity: {
    nodeAffinity: {
      requiredDuringSchedulingIgnoredDuringExecution: {
        nodeSelectorTerms: [{ matchExpressions: [{ key: 'disk', operator: 'In', values }] }],
      },
    },
  },
});
const antiAffinity: Partial<PodSpec> = {
  affinity: {
    podAntiAffinity: {
      requiredDuringSchedulingIgnoredDuringExecution: [
        { labelSelector: { matchLabels: { app: 'web' } }, topologyKey: 'kubernetes.io/hostname' },
      ],
    },
  },
};
const spread: Partial<PodSpec> = {
  topologySpreadConstraints: [
    {
      maxSkew: 1,
      topologyKey: 'kubernetes.io/hostname',
      whenUnsatisfiable: 'DoNotSchedule',
      labelSelector: { matchLabels: { app: 'web' } },
    },
  ],
};
const port: Partial<PodSpec> = {
  containers: [{ name: 'c', image: 'i', ports: [{ containerPort: 80, hostPort: 80 }] }],
};
const NO_VICTIMS = 'No preemption victims found for incoming pod';
const NO_HELP = 'Preemption is not helpful for scheduling';

const refusals: [string, Pod, NodeInfo[], string][] = [
  ['no nodes', pod(), [], 'no nodes available to schedule pods'],
  [
    'taints and insufficient resources are counted separately',
    pod({ cpu: '2' }),
    [on(node('a', taint('dedicated', 'db'))), on(node('b'), pod({ cpu: '3' })), on(node('c'), pod({ cpu: '3' }))],
    `0/3 nodes are available: 1 node(s) had untolerated taint(s), 2 Insufficient cpu. no new claims to deallocate, preemption: 0/3 nodes are available: 1 ${NO_HELP}, 2 ${NO_VICTIMS}.`,
  ],
  [
    "every insufficient resource is named, and preemption cannot help a request above the node's capacity",
    pod({ cpu: '5', memory: '9Gi' }),
    [on(node('a'))],
    `0/1 nodes are available: 1 Insufficient cpu, 1 Insufficient memory. no new claims to deallocate, preemption: 0/1 nodes are available: 1 ${NO_HELP}.`,
  ],
  [
    'insufficient ephemeral storage',
    pod({ 'ephemeral-storage': '15Gi' }),
    [on(node('a'), pod({ 'ephemeral-storage': '10Gi' }))],
    `0/1 nodes are available: 1 Insufficient ephemeral-storage. no new claims to deallocate, preemption: 0/1 nodes are available: 1 ${NO_VICTIMS}.`,
  ],
  [
    'cordoned',
    pod(),
    [on(node('a', { spec: { unschedulable: true } }))],
    `0/1 nodes are available: 1 node(s) were unschedulable. no new claims to deallocate, preemption: 0/1 nodes are available: 1 ${NO_HELP}.`,
  ],
  [
    'node selector',
    pod({}, { nodeSelector: { disk: 'ssd' } }),
    [on(node('a'))],
    `0/1 nodes are available: 1 node(s) didn't match Pod's node affinity/selector. no new claims to deallocate, preemption: 0/1 nodes are available: 1 ${NO_HELP}.`,
  ],
  [
    'too many Pods',
    pod(),
    [on(node('a', { pods: '1' }), pod())],
    `0/1 nodes are available: 1 Too many pods. no new claims to deallocate, preemption: 0/1 nodes are available: 1 ${NO_VICTIMS}.`,
  ],
  [
    'host ports',
    pod({}, port),
    [on(node('a'), pod({}, port))],
    `0/1 nodes are available: 1 node(s) didn't have free ports for the requested pod ports. no new claims to deallocate, preemption: 0/1 nodes are available: 1 ${NO_VICTIMS}.`,
  ],
  [
    "the Pod's anti-affinity to existing Pods",
    pod({}, antiAffinity),
    [on(node('a'), pod())],
    `0/1 nodes are available: 1 node(s) didn't match pod anti-affinity rules. no new claims to deallocate, preemption: 0/1 nodes are available: 1 ${NO_VICTIMS}.`,
  ],
  [
    'the anti-affinity of existing Pods',
    pod(),
    [on(node('a'), pod({}, antiAffinity))],
    `0/1 nodes are available: 1 node(s) didn't satisfy existing pods anti-affinity rules. no new claims to deallocate, preemption: 0/1 nodes are available: 1 ${NO_VICTIMS}.`,
  ],
  [
    'topology spread',
    pod({}, { ...spread, nodeSelector: {} }),
    [on(node('a'), pod()), on(node('b', { spec: { unschedulable: true } }))],
    `0/2 nodes are available: 1 node(s) didn't match pod topology spread constraints, 1 node(s) were unschedulable. no new claims to deallocate, preemption: 0/2 nodes are available: 1 ${NO_VICTIMS}, 1 ${NO_HELP}.`,
  ],
];
for (const [title, candidate, nodes, message] of refusals) {
  test(`the scheduler finds no node and reports why: ${title}`, (t) =>
    t.deepEqual(choosePodNode(candidate, nodes), { message }));
}

const sibling = {
  ownerReferences: [{ apiVersion: 'apps/v1', kind: 'ReplicaSet', name: 'web', uid: 'rs', controller: true }],
};
const placements: [string, Pod, NodeInfo[], string][] = [
  ['equal nodes: the first by name', pod(), [on(node('b')), on(node('a'))], 'a'],
  ['the less allocated node', pod({ cpu: '1' }), [on(node('a'), pod({ cpu: '2' })), on(node('b'))], 'b'],
  [
    'a node without Pods of the same ReplicaSet',
    pod({}, {}, sibling),
    [on(node('a'), pod({}, {}, sibling)), on(node('b'), pod({ cpu: '1', memory: '1Gi' }))],
    'b',
  ],
  [
    'a tolerated taint',
    pod({}, { tolerations: [{ key: 'k', operator: 'Exists' }] }),
    [on(node('a', taint('k', 'v')))],
    'a',
  ],
  [
    'a taint tolerated by value',
    pod({}, { tolerations: [{ key: 'k', value: 'v', effect: 'NoSchedule' }] }),
    [on(node('a', taint('k', 'v')))],
    'a',
  ],
  [
    'PreferNoSchedule is avoided',
    pod(),
    [on(node('a', taint('k', 'v', 'PreferNoSchedule'))), on(node('b'), pod())],
    'b',
  ],
  ['required affinity', pod({}, affinity(['ssd'])), [on(node('a')), on(node('b', { labels: { disk: 'ssd' } }))], 'b'],
  [
    'preferred affinity outweighs free capacity',
    pod(
      {},
      {
        affinity: {
          nodeAffinity: {
            preferredDuringSchedulingIgnoredDuringExecution: [
              { weight: 10, preference: { matchExpressions: [{ key: 'disk', operator: 'Exists' }] } },
            ],
          },
        },
      },
    ),
    [on(node('a')), on(node('b', { labels: { disk: 'ssd' } }), pod({ cpu: '1' }))],
    'b',
  ],
  [
    'topology spread prefers the node with fewer matching Pods',
    pod({}, spread),
    [on(node('a'), pod()), on(node('b'), pod({ cpu: '3' }, {}, { labels: {} }))],
    'b',
  ],
  ['a Pod with a host port fits on a node where that port is free', pod({}, port), [on(node('a'))], 'a'],
];
for (const [title, candidate, nodes, name] of placements) {
  test(`the scheduler picks the expected node: ${title}`, (t) =>
    t.deepEqual(choosePodNode(candidate, nodes), { node: name }));
}

test('99 Pods without requests spread evenly over three nodes, in the same order in two runs', (t) => {
  const run = () => {
    let infos = ['a', 'b', 'c'].map((name) => on(node(name)));
    const order: (string | undefined)[] = [];
    for (let i = 0; i < 99; i += 1) {
      const next = pod({}, {}, sibling);
      const placement = choosePodNode(next, infos);
      order.push(placement.node);
      infos = infos.map((info) => (info.name === placement.node ? nodeInfoWithPod(info, next) : info));
    }
    return { order, counts: infos.map((info) => info.pods.length) };
  };
  const first = run();
  t.deepEqual(first.counts, [33, 33, 33]);
  t.deepEqual(run().order, first.order);
});

test("a Pod's request counts the largest init container, and adds its sidecar containers (KEP-753)", (t) => {
  const spec: Partial<PodSpec> = {
    initContainers: [
      { name: 'sidecar', image: 'i', restartPolicy: 'Always', resources: { requests: { cpu: '1' } } },
      { name: 'once', image: 'i', resources: { requests: { cpu: '2500m' } } },
    ],
  };
  const needs = pod({ cpu: '1' }, spec);
  t.is(choosePodNode(needs, [on(node('a', { cpu: '3500m' }))]).node, 'a');
  t.is(choosePodNode(needs, [on(node('a', { cpu: '3400m' }))]).node, undefined);
});

test("a sidecar's host port blocks other Pods, and an ordinary init container's does not", (t) => {
  const holding = (more: object): Pod =>
    pod({}, { initContainers: [{ name: 'first', image: 'i', ports: [{ containerPort: 80, hostPort: 80 }], ...more }] });
  const wanting = pod({}, { containers: [{ name: 'c', image: 'i', ports: [{ containerPort: 80, hostPort: 80 }] }] });
  t.is(choosePodNode(wanting, [on(node('a'), holding({}))]).node, 'a');
  t.is(choosePodNode(wanting, [on(node('a'), holding({ restartPolicy: 'Always' }))]).node, undefined);
});

test('the first Pod that matches its own pod affinity may go to any node, even beside Pods that match only one term', (t) => {
  const asked: Record<string, string>[] = [{ app: 'web' }, { part: 'front' }];
  const terms = asked.map((matchLabels) => ({
    labelSelector: { matchLabels },
    topologyKey: 'kubernetes.io/hostname',
  }));
  const near = { affinity: { podAffinity: { requiredDuringSchedulingIgnoredDuringExecution: terms } } };
  const labels = { app: 'web', part: 'front' };
  const first = pod({}, near, { labels });
  const nodes = [on(node('a'), pod()), on(node('b'))];
  t.is(choosePodNode(first, nodes).node, 'b');
  // Later Pods of the group must go to the first Pod's node.
  t.is(choosePodNode(pod({}, near, { labels }), [nodes[0]!, nodeInfoWithPod(nodes[1]!, first)]).node, 'b');
  t.is(choosePodNode(pod({}, near), nodes).node, undefined, 'who is none of the group waits for it');
});

test('the scheduler prefers a node that already has the image of an image volume (KEP-4639)', (t) => {
  const a = node('a');
  const b = node('b');
  b.status = { ...b.status, images: [{ names: ['models:latest'], sizeBytes: 800_000_000 }] };
  const volumes = [{ name: 'models', image: { reference: 'models' } }];
  t.is(choosePodNode(pod({}, { volumes }), [on(a), on(b)]).node, 'b');
});

for (const [what, policies, nodeSelector, placed] of [
  ['a tainted node counts', {}, undefined, false],
  ['a tainted node does not count when taints are honoured', { nodeTaintsPolicy: 'Honor' }, undefined, true],
  ['a node that the Pod does not select does not count', {}, { disk: 'ssd' }, true],
  [
    'a node that the Pod does not select counts with nodeAffinityPolicy Ignore',
    { nodeAffinityPolicy: 'Ignore' },
    { disk: 'ssd' },
    false,
  ],
] as const)
  test(`topology spread: ${what}`, (t) => {
    const [constraint] = spread.topologySpreadConstraints ?? [];
    const topologySpreadConstraints = [{ ...constraint, ...policies } as never];
    const wanted = pod({}, { topologySpreadConstraints, ...(nodeSelector ? { nodeSelector } : {}) });
    const full = on(node('full', { labels: { disk: 'ssd' } }), pod());
    const empty = on(nodeSelector ? node('empty') : node('empty', taint('dedicated', 'db')));
    t.is(choosePodNode(wanted, [full, empty]).node, placed ? 'full' : undefined);
  });

test('schedulePodGroupInSteps yields after each Pod of a gang, and reserves no capacity if one Pod does not fit', (t) => {
  const profile = profileOf(undefined);
  if (profile === undefined) throw new Error('no default profile');
  for (const [size, places] of [
    [8, 8],
    [9, 0],
  ] as const) {
    const snapshot = SchedulerSnapshot.of([on(node('a')), on(node('b'))]);
    const deciding: SchedulingContext = {
      snapshot,
      search: new FeasibleNodeSearchState(),
      budgets: [],
      pendingVictims: new Map(),
    };
    const group = {
      name: 'g',
      needed: size,
      pods: Array.from({ length: size }, () => buildPodInfo(pod({ cpu: '1' }))),
    };
    let pauses = 0;
    const steps = schedulePodGroupInSteps(group, profile, deciding);
    for (let step = steps.next(); step.done !== true; step = steps.next()) pauses += 1;
    t.true(pauses >= size, `${pauses} pauses`);
    t.is(group.pods.filter(({ key }) => snapshot.nodeOf(key) !== undefined).length, places);
    for (const { key } of group.pods) snapshot.removePod(key);
    t.is(
      schedulePodGroup(group, profile, deciding).filter((one) => one.node !== undefined).length,
      places,
      'in one go the same',
    );
  }
});

test('a scheduling policy with `choose` sees every node, and other profiles see only the share set by percentageOfNodesToScore', (t) => {
  const nodes = Array.from({ length: 400 }, (_, i) => on(node(`n${i}`)));
  const seenBy = (profile: SchedulerProfile, percentageOfNodesToScore?: number): number => {
    let seen = 0;
    const count: SchedulerPlugin = { name: 'count', score: (_pod, _snapshot, fits) => void (seen = fits.length) };
    const scores = [...profile.scores, { plugin: count, weight: 1 }];
    const search = new FeasibleNodeSearchState(
      percentageOfNodesToScore === undefined ? {} : { percentageOfNodesToScore },
    );
    findBestNode(buildPodInfo(pod()), SchedulerSnapshot.of(nodes), { ...profile, scores }, search);
    return seen;
  };
  const common = profileOf(undefined);
  if (common === undefined) throw new Error('no default profile');
  // The default percentageOfNodesToScore is 50% minus one point for every 125 nodes, as in Kubernetes.
  t.is(seenBy(common), 188);
  t.is(seenBy(common, 60), 240);
  t.is(seenBy(common, 100), 400);
  t.is(
    seenBy(compilePolicy({ name: 'last', choose: (_: unknown, fits: { name: string }[]) => fits.at(-1)?.name })),
    400,
  );
});

test('bin packing uses the configured resource weights, and counts devices only for Pods that request them', (t) => {
  const offers = (name: string, used: Record<string, string>): NodeInfo =>
    on(
      {
        metadata: { name },
        status: { allocatable: { cpu: '8', memory: '8Gi', pods: '110', gpu: '8' } },
      } as unknown as Node,
      pod(used),
    );
  // On one node most CPUs are in use, and on the other most GPUs.
  const snapshot = SchedulerSnapshot.of([
    offers('cores', { cpu: '6', gpu: '1' }),
    offers('devices', { cpu: '1', gpu: '6' }),
  ]);
  const placed = (asked: Record<string, string>, weights?: Record<string, number>): string | undefined => {
    const profile = profileOf('bin-packing-scheduler', profilesWith(weights));
    return profile && findBestNode(buildPodInfo(pod(asked)), snapshot, profile).node?.name;
  };
  t.is(placed({ cpu: '1', gpu: '1' }), 'cores');
  t.is(placed({ cpu: '1', gpu: '1' }, { cpu: 1, gpu: 10 }), 'devices');
  t.is(placed({ cpu: '1' }, { cpu: 1, gpu: 10 }), 'cores');
});

test('a Pod with an enforced Pod Security level avoids nodes with the process runtime', (t) => {
  const plain = node('a');
  const nodeInfoOf = { containerRuntimeVersion: 'kontiki-process://26.0.0' };
  const processes = on({ ...plain, status: { ...plain.status, nodeInfo: nodeInfoOf } } as Node);
  const marked = pod({}, {}, { annotations: { 'kontiki/pod-security': 'baseline' } });
  t.regex(JSON.stringify(choosePodNode(marked, [processes])), /cannot enforce PodSecurity/);
  t.like(choosePodNode(marked, [processes, on(node('b', { cpu: '1' }))]), { node: 'b' });
  t.like(choosePodNode(pod(), [processes]), { node: 'a' });
});
