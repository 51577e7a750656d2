/** Table-driven and property tests of the planners' calculations: rollout sizes, Pod rankings and statuses. */
import test from 'ava';
import fc, { runs } from '#test/support/fast-check.ts';
import { resolveRollingUpdateLimits, scaleReplicaSetsProportionally } from '#actors/deployment/sizes.ts';
import { planDeployment } from '#test/actors/machines/deployment-plan.ts';
import { planDeploymentStatus } from '#actors/deployment/status.ts';
import { templateHash } from '#actors/deployment/template-hash.ts';
import { planFromStateMachine } from '#actors/machine-step.ts';
import { type NodeIntent, nodeMachine } from '#actors/node/life.ts';
import { observeNode, taintTolerationMs, type NodeInput } from '#actors/node/plan.ts';
import { computeZoneHealth, evictionIntervalMs, type ZoneHealth } from '#actors/node/nodes.ts';
import { planReplicaSet } from '#actors/replicaset/plan.ts';
import { rankPodsForDeletion } from '#actors/replicaset/ranking.ts';
import { findCondition } from '#src/api/object.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { Deployment, DeploymentStrategy, ReplicaSet } from '#src/api/objects/workloads.ts';
import { DEPLOYMENT_REVISION_ANNOTATION } from '#src/api/well-known.ts';

const planNode = (...facts: Parameters<typeof observeNode>) =>
  planFromStateMachine<NodeIntent>(nodeMachine, observeNode(...facts));

const NOW_MS = Date.parse('2026-11-23T12:00:00Z');
const ago = (seconds: number) => `${new Date(NOW_MS - seconds * 1000).toISOString().slice(0, 19)}Z`;

function deployment(replicas: number, strategy: DeploymentStrategy = {}, image = 'new'): Deployment {
  return {
    metadata: { name: 'web', namespace: 'default', uid: 'd', generation: 1 },
    spec: {
      replicas,
      strategy,
      selector: { matchLabels: { app: 'web' } },
      template: { metadata: { labels: { app: 'web' } }, spec: { containers: [{ name: 'c', image }] } },
    },
  };
}
function set(
  image: string,
  replicas: number,
  available = replicas,
  annotations: Record<string, string> = {},
): ReplicaSet {
  return {
    metadata: {
      name: image,
      uid: image,
      namespace: 'default',
      labels: { app: 'web' },
      creationTimestamp: ago(image === 'new' ? 1 : 100),
      annotations,
    },
    spec: {
      replicas,
      selector: {},
      template: {
        metadata: { labels: { app: 'web', 'pod-template-hash': image } },
        spec: { containers: [{ name: 'c', image }] },
      },
    },
    status: { replicas, availableReplicas: available },
  };
}
const rolling = (maxSurge: number | string, maxUnavailable: number | string): DeploymentStrategy => ({
  type: 'RollingUpdate',
  rollingUpdate: { maxSurge, maxUnavailable },
});

const posts: [number, DeploymentStrategy, { maxSurge: number; maxUnavailable: number }][] = [
  [10, {}, { maxSurge: 3, maxUnavailable: 2 }],
  [1, {}, { maxSurge: 1, maxUnavailable: 0 }],
  [4, rolling('25%', '25%'), { maxSurge: 1, maxUnavailable: 1 }],
  [4, rolling(0, 0), { maxSurge: 0, maxUnavailable: 1 }],
  [3, rolling(0, '10%'), { maxSurge: 0, maxUnavailable: 1 }],
  [2, rolling(1, 5), { maxSurge: 1, maxUnavailable: 2 }],
];
for (const [replicas, strategy, want] of posts) {
  test(`fenceposts resolves maxSurge and maxUnavailable for ${replicas} replicas with ${JSON.stringify(strategy.rollingUpdate ?? 'defaults')}`, (t) => {
    t.deepEqual(resolveRollingUpdateLimits(deployment(replicas, strategy)), want);
  });
}

const steps: [string, Deployment, ReplicaSet[], { name: string; from: number; to: number }[]][] = [
  [
    'the new ReplicaSet grows up to maxSurge',
    deployment(10, rolling(2, 0)),
    [set('new', 0), set('old', 10)],
    [{ name: 'new', from: 0, to: 2 }],
  ],
  [
    'nothing is scaled while the surge Pods are unavailable',
    deployment(10, rolling(2, 0)),
    [set('new', 2, 0), set('old', 10)],
    [],
  ],
  [
    'the old ReplicaSet shrinks by the number of new Pods that became available',
    deployment(10, rolling(2, 0)),
    [set('new', 2, 1), set('old', 10)],
    [{ name: 'old', from: 10, to: 9 }],
  ],
  [
    'without maxSurge, the old ReplicaSet shrinks first',
    deployment(10, rolling(0, 2)),
    [set('new', 0), set('old', 10)],
    [{ name: 'old', from: 10, to: 8 }],
  ],
  [
    'unhealthy old Pods are kept while unavailable new Pods use up maxUnavailable',
    deployment(10, rolling(0, 2)),
    [set('new', 2, 0), set('old', 8, 5)],
    [],
  ],
  [
    'unhealthy old Pods are removed, since that does not reduce availability',
    deployment(10, rolling(2, 2)),
    [set('new', 2, 2), set('old', 10, 6)],
    [{ name: 'old', from: 10, to: 6 }],
  ],
  [
    'an outdated status with more available Pods than replicas is not trusted',
    deployment(10, rolling(0, 2)),
    [set('new', 2, 1), set('old', 8, 10)],
    [{ name: 'old', from: 8, to: 7 }],
  ],
  [
    'the last old Pod is removed once the new Pod is available',
    deployment(1, rolling(1, 0)),
    [set('new', 1), set('old', 1)],
    [{ name: 'old', from: 1, to: 0 }],
  ],
  [
    'the ReplicaSet shrinks to a lower replica count',
    deployment(2),
    [set('new', 5)],
    [{ name: 'new', from: 5, to: 2 }],
  ],
];
for (const [title, object, replicaSets, want] of steps) {
  test(`a Deployment rollout step: ${title}`, (t) =>
    t.deepEqual(planDeployment({ deployment: object, replicaSets }).scale, want));
}

test('scaling a Deployment during a rollout resizes its ReplicaSets proportionally', (t) => {
  const sized = (image: string, replicas: number) =>
    set(image, replicas, replicas, {
      'deployment.kubernetes.io/desired-replicas': '10',
      'deployment.kubernetes.io/max-replicas': '13',
    });
  const spread = scaleReplicaSetsProportionally(deployment(15, rolling(3, 2)), sized('new', 5), [sized('old', 8)]);
  t.deepEqual(spread, [
    { name: 'old', from: 8, to: 11 },
    { name: 'new', from: 5, to: 7 },
  ]);
});

test("a Deployment's first ReplicaSet has the template hash in its name and selector, and revision 1", (t) => {
  const made = planDeployment({ deployment: deployment(3), replicaSets: [] }).create;
  const hash = templateHash({
    metadata: { labels: { app: 'web' } },
    spec: { containers: [{ name: 'c', image: 'new' }] },
  });
  t.is(made?.metadata.name, `web-${hash}`);
  t.deepEqual(made?.spec?.selector, { matchLabels: { app: 'web', 'pod-template-hash': hash } });
  t.is(made?.spec?.replicas, 3);
  t.is(made?.metadata.annotations?.[DEPLOYMENT_REVISION_ANNOTATION], '1');
  t.not(templateHash({}, 0), templateHash({}, 1), 'a collision count gives another name');
  t.is(
    templateHash({ spec: { containers: [], hostNetwork: true } }),
    templateHash({ spec: { hostNetwork: true, containers: [] } }),
  );
});

test('a Deployment prunes only empty ReplicaSets beyond revisionHistoryLimit, lowest revision first', (t) => {
  const object = deployment(1);
  if (object.spec !== undefined) object.spec.revisionHistoryLimit = 1;
  const old = (image: string, revision: string, replicas = 0) =>
    set(image, replicas, replicas, { [DEPLOYMENT_REVISION_ANNOTATION]: revision });
  const plan = planDeployment({
    deployment: object,
    replicaSets: [
      old('c', '3'),
      old('a', '1'),
      old('b', '2'),
      set('new', 1, 1, { [DEPLOYMENT_REVISION_ANNOTATION]: '4' }),
    ],
  });
  t.deepEqual(plan.prune, ['a', 'b']);
});

test('property: a Deployment rollout finishes and never exceeds maxUnavailable or maxSurge', async (t) => {
  interface World {
    ready: Map<string, { ready: number; unready: number }>;
    sets: Map<string, ReplicaSet>;
  }
  const settle = (world: World, name: string) => {
    const pods = world.ready.get(name) ?? { ready: 0, unready: 0 };
    const want = world.sets.get(name)?.spec?.replicas ?? 0;
    let surplus = pods.ready + pods.unready - want;
    const fromUnready = Math.min(pods.unready, Math.max(0, surplus));
    surplus -= fromUnready;
    world.ready.set(name, {
      unready: pods.unready - fromUnready + Math.max(0, -surplus),
      ready: pods.ready - Math.max(0, surplus),
    });
  };
  const report = (world: World, name: string) => {
    const before = world.sets.get(name);
    const pods = world.ready.get(name);
    if (before === undefined || pods === undefined) return;
    const status = { replicas: pods.ready + pods.unready, availableReplicas: pods.ready };
    world.sets.set(name, { ...before, status });
  };
  const become = (world: World, name: string) => {
    const pods = world.ready.get(name);
    if (pods !== undefined && pods.unready > 0)
      world.ready.set(name, { ready: pods.ready + 1, unready: pods.unready - 1 });
  };
  const act = (world: World, object: Deployment) => {
    const plan = planDeployment({ deployment: object, replicaSets: [...world.sets.values()] });
    if (plan.create !== undefined)
      world.sets.set('new', {
        ...set('new', 0),
        spec: { ...set('new', 0).spec, selector: {}, replicas: plan.create.spec?.replicas ?? 0 },
        status: { replicas: 0 },
      });
    for (const { name, to } of plan.scale) {
      const before = world.sets.get(name);
      if (before?.spec !== undefined) world.sets.set(name, { ...before, spec: { ...before.spec, replicas: to } });
    }
  };
  await t.notThrowsAsync(
    fc.assert(
      fc.property(
        fc.integer({ min: 1, max: 12 }),
        fc.integer({ min: 0, max: 4 }),
        fc.integer({ min: 0, max: 4 }),
        fc.array(fc.tuple(fc.constantFrom(act, settle, report, become), fc.constantFrom('old', 'new')), {
          maxLength: 120,
        }),
        (replicas, maxSurge, maxUnavailable, moves) => {
          const object = deployment(replicas, rolling(maxSurge, maxUnavailable));
          const bounds = resolveRollingUpdateLimits(object);
          const world: World = {
            sets: new Map([['old', set('old', replicas)]]),
            ready: new Map([['old', { ready: replicas, unready: 0 }]]),
          };
          const check = () => {
            const pods = [...world.ready.values()];
            const available = pods.reduce((sum, { ready }) => sum + ready, 0);
            const wanted = [...world.sets.values()].reduce((sum, { spec }) => sum + (spec?.replicas ?? 0), 0);
            if (available < replicas - bounds.maxUnavailable) throw new Error(`${available} available of ${replicas}`);
            if (wanted > replicas + bounds.maxSurge) throw new Error(`${wanted} wanted for ${replicas}`);
          };
          for (const [move, name] of moves) {
            if (move === act) act(world, object);
            else if (world.sets.has(name)) (move as typeof settle)(world, name);
            check();
          }
          for (let i = 0; i < 200; i += 1) {
            act(world, object);
            for (const name of world.sets.keys()) {
              settle(world, name);
              become(world, name);
              report(world, name);
            }
            check();
          }
          return world.sets.get('new')?.spec?.replicas === replicas && world.sets.get('old')?.spec?.replicas === 0;
        },
      ),
      { numRuns: runs(150) },
    ),
  );
});

const ready = (seconds: number) => [{ type: 'Ready', status: 'True', lastTransitionTime: ago(seconds) }];
function pod(
  name: string,
  over: {
    node?: string;
    phase?: string;
    conditions?: object[];
    restarts?: number;
    age?: number;
    annotations?: Record<string, string>;
    deleting?: boolean;
  } = {},
): Pod {
  return {
    metadata: {
      name,
      namespace: 'default',
      uid: name,
      creationTimestamp: ago(over.age ?? 1000),
      labels: { app: 'web' },
      ownerReferences: [{ apiVersion: 'apps/v1', kind: 'ReplicaSet', name: 'new', uid: 'new', controller: true }],
      ...(over.annotations === undefined ? {} : { annotations: over.annotations }),
      ...(over.deleting === true ? { deletionTimestamp: ago(0) } : {}),
    },
    spec: { containers: [], ...(over.node === '' ? {} : { nodeName: over.node ?? 'n1' }) },
    status: {
      phase: over.phase ?? 'Running',
      conditions: (over.conditions ?? ready(900)) as never,
      containerStatuses: [{ name: 'c', restartCount: over.restarts ?? 0, ready: true, image: '', imageID: '' }],
    },
  };
}
const rankings: [string, Pod, Pod][] = [
  [
    'unassigned before assigned',
    pod('b', { node: '', phase: 'Pending', conditions: [] }),
    pod('a', { phase: 'Pending', conditions: [] }),
  ],
  ['pending before running', pod('b', { phase: 'Pending', conditions: [] }), pod('a', { conditions: [] })],
  ['not ready before ready', pod('b', { conditions: [] }), pod('a')],
  [
    'lower pod-deletion-cost',
    pod('b', { annotations: { 'controller.kubernetes.io/pod-deletion-cost': '-5' } }),
    pod('a'),
  ],
  ['ready for a shorter time', pod('b', { conditions: ready(10) }), pod('a')],
  ['restarted more often', pod('b', { restarts: 3 }), pod('a')],
  ['younger', pod('b', { age: 10 }), pod('a')],
];
for (const [title, first, second] of rankings) {
  test(`rankPodsForDeletion puts first: ${title}`, (t) => t.is(rankPodsForDeletion([second, first], NOW_MS)[0], first));
}

test('among otherwise equal Pods, rankPodsForDeletion puts those that share a node first', (t) => {
  const order = rankPodsForDeletion(
    [pod('a', { node: 'n1' }), pod('b', { node: 'n2' }), pod('c', { node: 'n2' })],
    NOW_MS,
  );
  t.deepEqual(
    order.map(({ metadata }) => metadata.name),
    ['b', 'c', 'a'],
  );
});

test('a ReplicaSet counts only active Pods, and counts those ready for minReadySeconds as available', (t) => {
  const replicaSet: ReplicaSet = {
    metadata: { name: 'new', uid: 'new', generation: 4 },
    spec: { replicas: 3, minReadySeconds: 60, selector: { matchLabels: { app: 'web' } } },
  };
  const pods = [
    pod('long'),
    pod('short', { conditions: ready(50) }),
    pod('ending', { deleting: true }),
    pod('over', { phase: 'Failed' }),
  ];
  const plan = planReplicaSet({ replicaSet, pods, nowMs: NOW_MS });
  t.is(plan.missing, 1);
  t.is(plan.wakeAfterMs, 10_000);
  t.deepEqual(plan.status, {
    replicas: 2,
    fullyLabeledReplicas: 2,
    readyReplicas: 2,
    availableReplicas: 1,
    terminatingReplicas: 1,
    observedGeneration: 4,
  });
});

test("a Deployment's progress deadline counts from the last progress, and Progressing reports when it is exceeded", (t) => {
  const object = { ...deployment(2) };
  if (object.spec !== undefined) object.spec.progressDeadlineSeconds = 60;
  object.status = {
    observedGeneration: 1,
    conditions: [
      {
        type: 'Progressing',
        status: 'True',
        reason: 'ReplicaSetUpdated',
        message: 'x',
        lastUpdateTime: ago(59),
        lastTransitionTime: ago(59),
      },
    ],
  };
  const at = (nowMs: number) => planDeploymentStatus({ deployment: object, replicaSets: [set('new', 2, 0)], nowMs });
  object.status.replicas = 2;
  object.status.updatedReplicas = 2;
  t.is(at(NOW_MS).deadlineInMs, 1_000);
  t.false(at(NOW_MS).stalled);
  const late = at(NOW_MS + 1_000);
  t.true(late.stalled);
  t.like(findCondition(late.status.conditions, 'Progressing'), {
    status: 'False',
    reason: 'ProgressDeadlineExceeded',
    message: 'ReplicaSet "new" has timed out progressing.',
  });
});

const taint = { key: 'node.kubernetes.io/unreachable', effect: 'NoExecute' };
const tolerations: [string, object[], number | undefined][] = [
  ['none', [], 0],
  ['unlimited without tolerationSeconds', [{ operator: 'Exists' }], undefined],
  ['seconds', [{ key: taint.key, operator: 'Exists', tolerationSeconds: 7 }], 7_000],
  [
    'the default toleration of 300 s uses the configured time',
    [{ key: taint.key, operator: 'Exists', effect: 'NoExecute', tolerationSeconds: 300 }],
    1_234,
  ],
  [
    'the first of several matching tolerations applies',
    [
      { operator: 'Exists', tolerationSeconds: 9 },
      { key: taint.key, operator: 'Exists', tolerationSeconds: 4 },
    ],
    9_000,
  ],
  ['zero for a toleration of another key', [{ key: 'other', operator: 'Exists' }], 0],
];
for (const [title, list, want] of tolerations) {
  test(`a Pod's toleration time for a taint: ${title}`, (t) =>
    t.is(taintTolerationMs(list as never, [taint], 1_234), want));
}

test('a node that never reported gets NodeStatusNeverUpdated conditions, then loses its Pods unless all nodes are unresponsive', (t) => {
  const input: NodeInput = {
    node: { metadata: { name: 'n1' }, spec: { taints: [taint, { ...taint, effect: 'NoSchedule' }] } },
    pods: ['a', 'b'].map((name) => pod(name, { conditions: [] })),
    silentMs: 40_000,
    graceMs: 40_000,
    taintedMs: () => 0,
    podEvictionMs: 300_000,
    turn: () => ({ isAloneSilent: false, waitMs: 0 }),
  };
  const now = { nowMs: NOW_MS };
  const { status, intents } = planNode(input, now);
  const conditions = (status as Node['status'])?.conditions ?? [];
  t.is(conditions.length, 4);
  t.true(conditions.every(({ reason }) => reason === 'NodeStatusNeverUpdated'));
  t.deepEqual(intents, [], 'people see it first');
  const marked = { ...input, node: { ...input.node, status: { conditions } } };
  t.is(planNode(marked, now).intents[0]?.kind, 'evictPods');
  const turn = () => ({ isAloneSilent: true, waitMs: undefined });
  const [tainting] = planNode({ ...marked, turn }, now).intents;
  t.like(tainting, { kind: 'writeTaints', taints: [{ effect: 'NoSchedule' }] });
  const taints = tainting?.kind === 'writeTaints' ? tainting.taints : [];
  const alone = planNode({ ...marked, node: { ...marked.node, spec: { taints: [...taints] } }, turn }, now);
  t.like(alone, { state: 'suspended', intents: [] });
});

test('a NotReady node that is due for eviction loses its NoExecute taint and keeps its Pods once no node is ready', (t) => {
  const conditions = [{ type: 'Ready', status: 'False' }];
  const taints = ['NoSchedule', 'NoExecute'].map((effect) => ({ key: 'node.kubernetes.io/not-ready', effect }));
  const input: NodeInput = {
    node: { metadata: { name: 'n1' }, spec: { taints }, status: { conditions } },
    pods: [pod('a')],
    silentMs: 0,
    graceMs: 40_000,
    taintedMs: () => 600_000,
    podEvictionMs: 300_000,
    turn: () => ({ isAloneSilent: false, waitMs: undefined }),
  };
  t.is(planNode(input, { nowMs: NOW_MS }).intents[0]?.kind, 'evictPods');
  const plan = planNode({ ...input, turn: () => ({ isAloneSilent: true, waitMs: undefined }) }, { nowMs: NOW_MS });
  t.like(plan.intents, [{ kind: 'writeTaints', taints: [{ effect: 'NoSchedule' }] }]);
});

test('a taint that a Pod tolerates forever does not shorten its tolerationSeconds for another taint', (t) => {
  const own = { key: 'dedicated', value: 'db', effect: 'NoExecute' };
  const tolerations = [
    { key: 'dedicated', operator: 'Exists' },
    { key: taint.key, operator: 'Exists', tolerationSeconds: 60 },
  ];
  const stays = { ...pod('a', { conditions: [] }) };
  stays.spec = { containers: [], tolerations };
  const conditions = [{ type: 'Ready', status: 'Unknown' }];
  const plan = planNode(
    {
      node: {
        metadata: { name: 'n1' },
        spec: { taints: [own, taint, { ...taint, effect: 'NoSchedule' }] },
        status: { conditions },
      },
      pods: [stays],
      silentMs: 0,
      graceMs: 40_000,
      taintedMs: ({ key }) => (key === 'dedicated' ? 3_600_000 : 10_000),
      podEvictionMs: 300_000,
      turn: () => ({ isAloneSilent: false, waitMs: 0 }),
    },
    { nowMs: NOW_MS },
  );
  t.deepEqual(plan.intents, []);
  t.is(plan.wakeAfterMs, 40_000);
});

test('Pods whose volumes are in sync elsewhere are evicted from an unresponsive node at once, without an out-of-service taint', (t) => {
  const taints = ['NoSchedule', 'NoExecute'].map((effect) => ({ key: 'node.kubernetes.io/unreachable', effect }));
  const given = { key: 'node.kubernetes.io/unreachable', effect: 'NoExecute', operator: 'Exists' };
  const tolerating = (name: string, tolerationSeconds: number): Pod => ({
    ...pod(name, { conditions: [] }),
    spec: { containers: [], tolerations: [{ ...given, tolerationSeconds }] },
  });
  const heartbeats = ['Ready', 'MemoryPressure', 'DiskPressure', 'PIDPressure'];
  const pods = [tolerating('db', 300), tolerating('local', 300), tolerating('patient', 600)];
  const hasDataElsewhere = ({ metadata }: Pod): boolean => metadata.name !== 'local';
  const input: NodeInput = {
    node: {
      metadata: { name: 'n1' },
      spec: { taints },
      status: { conditions: heartbeats.map((type) => ({ type, status: 'Unknown' })) },
    },
    pods,
    silentMs: 41_000,
    graceMs: 40_000,
    podEvictionMs: 300_000,
    taintedMs: () => 0,
    turn: () => ({ isAloneSilent: false, waitMs: 0 }),
    earlyEviction: () => ({ leaving: new Set(pods.filter(hasDataElsewhere)), waitsForRoom: false }),
    isFenceable: hasDataElsewhere,
  };
  const now = { nowMs: NOW_MS };
  t.like(planNode(input, now).intents, [{ kind: 'evictPods', pods: [{ name: 'db' }] }]);
  const ending = input.pods.map((one) => ({ ...one, metadata: { ...one.metadata, deletionTimestamp: ago(1) } }));
  const [removing] = planNode({ ...input, pods: ending }, now).intents;
  t.deepEqual(removing?.kind === 'removePods' && removing.pods.map(({ name }) => name), ['db', 'patient']);
  t.deepEqual(
    planNode({ ...input, pods: ending, silentMs: 0 }, now).intents,
    [],
    'a node that is back ends them itself',
  );
});

const zones: [string, boolean[], ZoneHealth, number | undefined][] = [
  ['all nodes are ready', [true, true, true], 'normal', 10_000],
  ['two unresponsive nodes of three are too few to be a disruption', [true, false, false], 'normal', 10_000],
  ['most nodes of a small zone are unresponsive', [true, false, false, false], 'partial', undefined],
  [
    'most nodes of a large zone are unresponsive',
    [...Array(30).fill(true), ...Array(70).fill(false)],
    'partial',
    100_000,
  ],
  ['gone', [false, false, false, false], 'full', 10_000],
];
for (const [title, isHealthy, state, intervalMs] of zones) {
  test(`a zone's state and eviction interval follow the health of its nodes: ${title}`, (t) => {
    const zone = computeZoneHealth(isHealthy);
    t.is(zone.state, state);
    t.is(evictionIntervalMs(zone), intervalMs);
  });
}

test('a ReplicaSet keeps its ReplicaFailure condition only while Pods remain to be created or deleted', (t) => {
  const failure = { reason: 'FailedCreate', message: 'exceeded quota' } as const;
  const failing = planReplicaSet({ replicaSet: set('new', 2), pods: [], nowMs: NOW_MS, failure }).status;
  t.like(findCondition(failing?.conditions, 'ReplicaFailure'), { status: 'True', ...failure });
  const scaledDown = { ...set('new', 0), ...(failing === undefined ? {} : { status: failing }) };
  const { status } = planReplicaSet({ replicaSet: scaledDown, pods: [], nowMs: NOW_MS, failure });
  t.deepEqual(status?.conditions, undefined);
  t.not(status, undefined, 'it is written');
});

test("a ReplicaSet's ReplicaFailure condition follows a new cause, and ignores a new Pod name or count", (t) => {
  const first = set('new', 2);
  const after = (replicaSet: typeof first, pod: string, cause: string) => {
    const message = `pods "${first.metadata.name}-${pod}" is forbidden: ${cause}`;
    return planReplicaSet({ replicaSet, pods: [], nowMs: NOW_MS, failure: { reason: 'FailedCreate', message } }).status;
  };
  const failing = { ...first, status: after(first, 'bbbbb', 'exceeded quota: team, used: pods=3')! };
  t.is(after(failing, 'ccccc', 'exceeded quota: team, used: pods=4'), undefined);
  const { conditions } = after(failing, 'ddddd', 'violates PodSecurity') ?? {};
  t.regex(findCondition(conditions, 'ReplicaFailure')?.message ?? '', /violates PodSecurity/);
});

test('a ReplicaSet template that an earlier release stored without `divisor` still matches its Deployment', (t) => {
  const limit = (more: object) => ({
    name: 'c',
    image: 'new',
    env: [{ name: 'a', valueFrom: { resourceFieldRef: more } }],
  });
  const wanted = deployment(1);
  const stored = set('new', 1);
  const resource = 'limits.cpu';
  if (wanted.spec !== undefined)
    wanted.spec.template.spec = { containers: [limit({ resource, divisor: '0' }) as never] };
  if (stored.spec?.template !== undefined) stored.spec.template.spec = { containers: [limit({ resource }) as never] };
  const plan = planDeployment({ deployment: wanted, replicaSets: [stored] });
  t.is(plan.create, undefined);
});

test('among ReplicaSets that differ only in empty fields, the highest revision remains the current one', (t) => {
  const named = (name: string, replicas: number, revision: string, more: object) => {
    const one = set('new', replicas, replicas, { [DEPLOYMENT_REVISION_ANNOTATION]: revision });
    const { metadata, spec } = one;
    const template = { ...spec?.template, spec: { containers: [{ name: 'c', image: 'new', ...more }] } };
    return {
      ...one,
      metadata: { ...metadata, name, creationTimestamp: ago(Number(revision) === 1 ? 100 : 10) },
      spec: { ...spec, template },
    };
  };
  const replicaSets = [named('first', 0, '1', { resources: {} }), named('second', 2, '2', {})] as ReplicaSet[];
  const plan = planDeployment({ deployment: deployment(2), replicaSets });
  t.deepEqual([plan.create, plan.scale], [undefined, []]);
});

test('Deployment revisions above 2^53 are incremented exactly', (t) => {
  const old = set('old', 1, 1, { [DEPLOYMENT_REVISION_ANNOTATION]: '3546343826724305833' });
  const plan = planDeployment({ deployment: deployment(1), replicaSets: [old] });
  t.is(plan.create?.metadata.annotations?.[DEPLOYMENT_REVISION_ANNOTATION], '3546343826724305834');
});
