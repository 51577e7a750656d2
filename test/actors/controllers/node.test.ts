/**
 * Tests node health, eviction and the limits on eviction against the real registry, in virtual time. Health is measured
 * by the leader's clock.
 */
import { readFileSync } from 'node:fs';
import test from 'ava';
import { findCondition, formatMicroTime, formatTime, isConditionTrue, type KubeObject } from '#src/api/object.ts';
import type { Event } from '#src/api/objects/event.ts';
import type { Lease } from '#src/api/objects/namespace.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import {
  DEPLOYMENTS,
  EVENTS,
  LEASES,
  NODES,
  PERSISTENT_VOLUMES,
  PODS,
  STATEFUL_SETS,
  VOLUME_CLAIMS,
} from '#src/api/resources.ts';
import { controlPlane, type ControlPlane } from '#test/support/control-plane.ts';

const GRACE_MS = 10_000;
const EVICTION_MS = 10_000;

/** The default grace period and eviction timeout. */
const USUAL = { nodeMonitorGraceMs: 40_000, podEvictionMs: 300_000 };

async function cluster(names: string[], zoneOf?: (name: string) => string, times?: typeof USUAL) {
  const config = { nodeMonitorGraceMs: GRACE_MS, podEvictionMs: EVICTION_MS, sweepMs: 5_000, ...times };
  const driver = { calls: [] as object[], isDown: false };
  const plane = await controlPlane(config, {
    wholeCopies: () => names,
    callDriver(call) {
      if (driver.isDown) return Promise.reject(new Error('the volume process does not answer'));
      driver.calls.push(call);
      return Promise.resolve({});
    },
  });
  const silent = new Set<string>();
  const dead = new Set<string>();
  const beat = async (name: string) => {
    const lease = {
      metadata: { name, namespace: 'kube-node-lease' },
      spec: { renewTime: formatMicroTime(plane.clock.wallMs()) },
    };
    await plane.admin.patch(LEASES, name, { type: 'merge', body: lease }, { namespace: 'kube-node-lease' });
  };
  const report = async (name: string) => {
    const now = formatTime(plane.clock.wallMs());
    const allocatable = { cpu: '4', pods: '110' };
    const conditions = [
      { type: 'Ready', status: 'True', reason: 'KubeletReady', lastHeartbeatTime: now, lastTransitionTime: now },
    ];
    await plane.admin.patch(
      NODES,
      name,
      { type: 'strategic', body: { status: { conditions, allocatable } } },
      { subresource: 'status' },
    );
  };
  for (const name of names) {
    const labels: Record<string, string> = zoneOf === undefined ? {} : { 'topology.kubernetes.io/zone': zoneOf(name) };
    await plane.run(plane.admin.create<Node>(NODES, { apiVersion: 'v1', kind: 'Node', metadata: { name, labels } }));
    const lease: Lease = {
      apiVersion: 'coordination.k8s.io/v1',
      kind: 'Lease',
      metadata: { name, namespace: 'kube-node-lease' },
      spec: { holderIdentity: name },
    };
    await plane.run(plane.admin.create(LEASES, lease));
    await plane.run(report(name));
    const loop = () => {
      if (dead.has(name)) return;
      if (!silent.has(name)) void beat(name).catch(() => undefined);
      plane.clock.after(2_000, loop);
    };
    loop();
  }
  plane.kubelet.accepts = (pod) => !silent.has(pod.spec?.nodeName ?? '');
  return {
    ...plane,
    driver,
    silent,
    dead,
    report,
    node: (name: string) => plane.run(plane.admin.get<Node>(NODES, name)),
  };
}

/** Creates a replicated volume with its claim, and returns the entry for a Pod's `volumes`. */
async function replicatedVolume(c: ControlPlane, name: string, accessMode = 'ReadWriteOnce') {
  const size = { storage: '1Gi' };
  const common = { accessModes: [accessMode], storageClassName: '' };
  const volume = { ...common, capacity: size, csi: { driver: 'replicated.kontiki', volumeHandle: name } };
  await c.run(c.admin.create(PERSISTENT_VOLUMES, { metadata: { name }, spec: volume } as KubeObject));
  const claim = { ...common, volumeName: name, resources: { requests: size } };
  await c.run(c.admin.create(VOLUME_CLAIMS, { metadata: { name, namespace: 'default' }, spec: claim } as KubeObject));
  return { name, persistentVolumeClaim: { claimName: name } };
}

function pod(name: string, node: string, spec: Partial<Pod['spec']> = {}): Pod {
  const containers = [{ name: 'c', image: 'i' }];
  return {
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { name, namespace: 'default' },
    spec: { nodeName: node, containers, ...spec },
  };
}
/** Returns a Pod whose controller is an operator. No controller of this test replaces or deletes it. */
function operatedPod(...args: Parameters<typeof pod>): Pod {
  const { metadata, ...rest } = pod(...args);
  const owner = { apiVersion: 'example.org/v1', kind: 'Database', name: 'db', uid: 'database', controller: true };
  return { ...rest, metadata: { ...metadata, ownerReferences: [owner] } };
}
const getPod = (plane: ControlPlane, name: string) =>
  plane.run(plane.admin.get<Pod>(PODS, name, { namespace: 'default' }));
const taintsOf = (node: Node) => (node.spec?.taints ?? []).map(({ key, effect }) => `${key}:${effect}`);
const UNREACHABLE = ['node.kubernetes.io/unreachable:NoSchedule', 'node.kubernetes.io/unreachable:NoExecute'];

test('a rejected status update of one Pod does not block the eviction of the other Pods of a dead node', async (t) => {
  const c = await cluster(['n1', 'n2', 'n3']);
  c.controllers.start(1);
  for (const name of ['stuck', 'a', 'b']) await c.run(c.admin.create(PODS, pod(name, 'n1')));
  await c.pass(5_000);
  const head = (kind: string) => ({ apiVersion: 'admissionregistration.k8s.io/v1', kind, metadata: { name: 'p' } });
  const of = (resource: string) => ({ group: 'admissionregistration.k8s.io', version: 'v1', resource });
  const rule = { apiGroups: [''], apiVersions: ['v1'], operations: ['UPDATE'], resources: ['pods/status'] };
  const policy = {
    ...head('ValidatingAdmissionPolicy'),
    spec: {
      matchConstraints: { resourceRules: [rule] },
      validations: [{ expression: "object.metadata.name != 'stuck'" }],
    },
  };
  await c.run(c.admin.create(of('validatingadmissionpolicies'), policy));
  const binding = {
    ...head('ValidatingAdmissionPolicyBinding'),
    spec: { policyName: 'p', validationActions: ['Deny'] },
  };
  await c.run(c.admin.create(of('validatingadmissionpolicybindings'), binding));
  c.silent.add('n1');
  await c.pass(GRACE_MS + EVICTION_MS + 60_000);
  for (const name of ['a', 'b']) t.truthy((await getPod(c, name)).metadata.deletionTimestamp, name);
  t.is((await getPod(c, 'stuck')).metadata.deletionTimestamp, undefined);

  const outOfService = { key: 'node.kubernetes.io/out-of-service', effect: 'NoExecute' };
  await c.run(
    c.admin.patch(NODES, 'n1', { type: 'json', body: [{ op: 'add', path: '/spec/taints/-', value: outOfService }] }),
  );
  await c.pass(240_000);
  for (const name of ['a', 'b']) await t.throwsAsync(getPod(c, name), { message: /not found/ });
});

test('an unresponsive node becomes Unknown, its Pods become unready and are evicted, and it recovers when it renews its Lease', async (t) => {
  const c = await cluster(['n1', 'n2', 'n3']);
  c.controllers.start(1);
  await c.run(c.admin.create(PODS, pod('a', 'n1')));
  await c.pass(GRACE_MS * 3);
  t.deepEqual(taintsOf(await c.node('n1')), [], 'a node that renews its Lease stays healthy');
  t.like(
    c.controllers.listActors().find(({ name }) => name === 'n1'),
    { kind: 'Node', state: 'healthy' },
  );

  c.silent.add('n1');
  await c.pass(GRACE_MS + 3_000);
  const n1 = await c.node('n1');
  t.like(findCondition(n1.status?.conditions, 'Ready'), {
    status: 'Unknown',
    reason: 'NodeStatusUnknown',
    message: 'Kubelet stopped posting node status.',
  });
  t.deepEqual(taintsOf(n1), UNREACHABLE);
  t.false(isConditionTrue((await getPod(c, 'a')).status?.conditions, 'Ready'));
  t.is((await getPod(c, 'a')).metadata.deletionTimestamp, undefined);
  t.regex(c.controllers.listActors().find(({ name }) => name === 'n1')?.waitsFor ?? '', /Pods are evicted in \d+ s/);

  await c.pass(EVICTION_MS);
  t.not((await getPod(c, 'a')).metadata.deletionTimestamp, undefined);
  t.deepEqual(taintsOf(await c.node('n2')), []);

  c.silent.delete('n1');
  await c.pass(3_000);
  await c.run(c.report('n1'));
  await c.pass(1_000);
  t.deepEqual(taintsOf(await c.node('n1')), []);
  const view = c.controllers.listActors().find(({ name }) => name === 'n1');
  t.is(view?.state, 'healthy');
  t.true(view?.transitions.some(({ to }) => to === 'recovering'));
});

test('a node that reports its shutdown has the lifecycle state shuttingDown, while its state for API clients stays notReady', async (t) => {
  const c = await cluster(['n1', 'n2']);
  c.controllers.start(1);
  const conditions = [{ type: 'Ready', status: 'False', reason: 'KubeletNotReady', message: 'node is shutting down' }];
  await c.run(
    c.admin.patch(NODES, 'n1', { type: 'strategic', body: { status: { conditions } } }, { subresource: 'status' }),
  );
  await c.pass(1_000);
  t.like(c.controllers.viewActor({ kind: 'Node', namespace: '', name: 'n1' }), {
    state: 'notReady',
    lifecycleState: 'shuttingDown',
  });
});

test('a node with a long leaseDurationSeconds is not marked unreachable before its Lease has expired', async (t) => {
  const c = await cluster(['n1', 'n2', 'n3']);
  c.controllers.start(1);
  const spec = { spec: { leaseDurationSeconds: 40 } };
  await c.run(c.admin.patch(LEASES, 'n1', { type: 'merge', body: spec }, { namespace: 'kube-node-lease' }));
  c.silent.add('n1');
  await c.pass(38_000);
  t.deepEqual(taintsOf(await c.node('n1')), []);
  await c.pass(5_000);
  t.deepEqual(taintsOf(await c.node('n1')), UNREACHABLE);
});

async function promise(plane: ControlPlane, name: string, leaseDurationSeconds: number): Promise<void> {
  const body = { spec: { leaseDurationSeconds } };
  await plane.run(plane.admin.patch(LEASES, name, { type: 'merge', body }, { namespace: 'kube-node-lease' }));
}

test('an unresponsive node whose Lease has the short grace period is marked unreachable after that period, never earlier', async (t) => {
  const c = await cluster(['n1', 'n2', 'n3', 'n4', 'n5', 'n6', 'n7'], (name) => name, USUAL);
  c.controllers.start(1);
  await c.pass(3000);
  await promise(c, 'n1', 20);
  await promise(c, 'n2', 1);
  for (const name of ['n1', 'n2', 'n3']) c.silent.add(name);
  const tainted = async (): Promise<string[][]> =>
    [await c.node('n1'), await c.node('n2'), await c.node('n3')].map(taintsOf);
  await c.pass(17_000);
  t.deepEqual(await tainted(), [[], [], []]);
  await c.pass(4000);
  t.deepEqual(await tainted(), [UNREACHABLE, UNREACHABLE, []]);
});

test('a lost machine gives up at once only the Pods that all their volumes refuse, and none if it has announced a restart', async (t) => {
  const c = await cluster(['n1', 'n2', 'n3', 'n4', 'n5'], undefined, USUAL);
  c.controllers.start(1);
  await promise(c, 'n1', 20);
  const shared = await replicatedVolume(c, 'shared', 'ReadWriteMany');
  for (const one of [
    operatedPod('db', 'n1', { volumes: [await replicatedVolume(c, 'db')] }),
    operatedPod('mixed', 'n1', { volumes: [await replicatedVolume(c, 'mixed'), shared] }),
    operatedPod('restarts', 'n2', { volumes: [await replicatedVolume(c, 'restarts')] }),
    pod('web', 'n1'),
  ])
    await c.run(c.admin.create(PODS, one));
  await c.pass(3000);
  for (const name of ['n1', 'n2']) c.silent.add(name);
  await c.pass(7000);
  const stored = readFileSync(new URL('../../fixtures/node-condition-machine-lost.json', import.meta.url), 'utf8');
  const body = { status: { conditions: [JSON.parse(stored) as object] } };
  for (const name of ['n1', 'n2'])
    await c.run(c.admin.patch(NODES, name, { type: 'strategic', body }, { subresource: 'status' }));
  const left = async () => (await c.run(c.admin.list<Pod>(PODS))).items.map(({ metadata }) => metadata.name);
  await c.pass(1000);
  t.deepEqual(await left(), ['mixed', 'restarts', 'web']);
  await c.pass(13_000);
  t.deepEqual(await left(), ['restarts', 'web']);
});

/** Runs one Pod of each of these Deployments on n1, and loses that machine. Returns who is evicted after further time. */
async function loseDeployments(times: typeof USUAL, fixture: string) {
  const c = await cluster(['n1', 'n2', 'n3'], undefined, times);
  c.controllers.start(1);
  const unreachable = { key: 'node.kubernetes.io/unreachable', operator: 'Exists', effect: 'NoExecute' };
  const kinds: Record<string, { strategy?: object; spec?: object }> = {
    web: { spec: { volumes: [{ name: 'v', emptyDir: {} }] } },
    recreate: { strategy: { type: 'Recreate' } },
    'no-surge': { strategy: { rollingUpdate: { maxSurge: 0, maxUnavailable: 1 } } },
    'host-path': { spec: { volumes: [{ name: 'v', hostPath: { path: '/data' } }] } },
    claim: { spec: { volumes: [{ name: 'v', persistentVolumeClaim: { claimName: 'local' } }] } },
    pinned: { spec: { nodeName: 'n1' } },
    anywhere: { spec: { tolerations: [{ operator: 'Exists', effect: 'NoSchedule' }] } },
    'own-20': { spec: { tolerations: [{ ...unreachable, tolerationSeconds: 20 }] } },
    'own-300': { spec: { tolerations: [{ ...unreachable, tolerationSeconds: 300 }] } },
  };
  for (const [name, { strategy = {}, spec }] of Object.entries(kinds)) {
    const template = { metadata: { labels: { name } }, spec: { containers: [{ name: 'c', image: 'i' }], ...spec } };
    const deployment = {
      metadata: { name, namespace: 'default' },
      spec: { selector: { matchLabels: { name } }, strategy, template },
    };
    await c.run(c.admin.create(DEPLOYMENTS, deployment as KubeObject));
  }
  await c.pass(3000);
  const pods = async () => (await c.run(c.admin.list<Pod>(PODS))).items;
  const first = await pods();
  for (const { name = '', uid = '' } of first.flatMap(({ metadata, spec }) => (spec?.nodeName ? [] : [metadata])))
    await c.run(c.admin.batch([{ verb: 'bind', namespace: 'default', name, uid, node: 'n1' }]));
  c.silent.add('n1');
  await c.pass(7000);
  const stored = readFileSync(new URL(`../../fixtures/${fixture}.json`, import.meta.url), 'utf8');
  const body = { status: { conditions: [JSON.parse(stored) as object] } };
  await c.run(c.admin.patch(NODES, 'n1', { type: 'strategic', body }, { subresource: 'status' }));
  return async (ms: number) => {
    await c.pass(ms);
    const kept = (await pods()).flatMap(({ metadata }) => (metadata.deletionTimestamp ? [] : [metadata.uid]));
    return first.flatMap(({ metadata }) => (kept.includes(metadata.uid) ? [] : [metadata.labels?.['name']]));
  };
}

test('a machine that is off loses its stateless Pods at once, and the others at their usual times', async (t) => {
  const evictedAfter = await loseDeployments(USUAL, 'node-condition-machine-silent');
  t.deepEqual(await evictedAfter(1000), ['web']);
  t.deepEqual(await evictedAfter(48_000), ['web']);
  t.deepEqual(await evictedAfter(5000), ['own-20', 'web']);
  t.deepEqual(await evictedAfter(275_000), ['own-20', 'web']);
  t.is((await evictedAfter(5000)).length, 9);
});

test('a machine that shuts down loses its stateless Pods before they have stopped', async (t) => {
  const evictedAfter = await loseDeployments(USUAL, 'node-condition-shutting-down');
  t.deepEqual(await evictedAfter(1000), []);
  t.deepEqual(await evictedAfter(1000), ['web']);
});

test('a node whose machine may still run keeps its stateless Pods until its Lease expires', async (t) => {
  const evictedAfter = await loseDeployments(USUAL, 'node-condition-machine-lost');
  t.deepEqual(await evictedAfter(29_000), []);
  t.deepEqual(await evictedAfter(5000), ['web']);
});

test('stateless Pods wait for an eviction time that the operator has set', async (t) => {
  const evictedAfter = await loseDeployments({ ...USUAL, podEvictionMs: 100_000 }, 'node-condition-machine-silent');
  t.deepEqual(await evictedAfter(129_000), ['own-20']);
  t.true((await evictedAfter(5000)).includes('web'));
});

test('a node with the short grace period keeps its Pods if most nodes became unresponsive at the same time', async (t) => {
  const c = await cluster(['n1', 'n2', 'n3', 'n4', 'n5'], undefined, USUAL);
  c.controllers.start(1);
  await promise(c, 'n1', 20);
  await c.pass(3000);
  for (const name of ['n1', 'n2', 'n3', 'n4']) c.silent.add(name);
  await c.pass(22_000);
  t.deepEqual(taintsOf(await c.node('n1')), ['node.kubernetes.io/unreachable:NoSchedule']);
});

for (const [names, isEvicted] of [
  [['n1', 'n2'], true],
  [['n1'], false],
] as const)
  test(`a Pod with a replicated volume ${isEvicted ? 'leaves a node that is not ready after 15 s' : 'stays on the only node'}`, async (t) => {
    const c = await cluster([...names], undefined, USUAL);
    c.controllers.start(1);
    await promise(c, 'n1', 20);
    const volumes = [await replicatedVolume(c, 'v')];
    const tolerations = [{ key: 'node.kubernetes.io/not-ready', operator: 'Exists', tolerationSeconds: 100 }].map(
      (one) => ({ ...one, effect: 'NoExecute' }),
    );
    for (const one of [
      operatedPod('db', 'n1', { volumes }),
      operatedPod('patient', 'n1', { volumes, tolerations }),
      pod('web', 'n1'),
    ])
      await c.run(c.admin.create(PODS, one));
    await c.pass(3000);
    const body = { status: { conditions: [{ type: 'Ready', status: 'False', reason: 'KubeletNotReady' }] } };
    await c.run(c.admin.patch(NODES, 'n1', { type: 'strategic', body }, { subresource: 'status' }));
    const left = async () => (await c.run(c.admin.list<Pod>(PODS))).items.map(({ metadata }) => metadata.name);
    await c.pass(14_000);
    t.deepEqual(await left(), ['db', 'patient', 'web']);
    await c.pass(2000);
    t.deepEqual(await left(), isEvicted ? ['patient', 'web'] : ['db', 'patient', 'web']);
  });

test('a Pod of an unreachable node leaves the API only after its volume is fenced, and stays if it cannot be', async (t) => {
  const c = await cluster(['n1', 'n2', 'n3'], undefined, USUAL);
  c.controllers.start(1);
  const own = await replicatedVolume(c, 'own');
  const common = await replicatedVolume(c, 'common');
  const shared = await replicatedVolume(c, 'shared', 'ReadWriteMany');
  const tolerations = [{ key: 'node.kubernetes.io/unreachable', operator: 'Exists' }];
  for (const one of [
    operatedPod('db', 'n1', { volumes: [own, shared] }),
    operatedPod('neighbor', 'n1', { volumes: [common] }),
    operatedPod('patient', 'n1', { volumes: [common], tolerations }),
    operatedPod('web', 'n1', { volumes: [shared] }),
  ])
    await c.run(c.admin.create(PODS, one));
  await c.pass(3000);
  const terminating = async () =>
    (await c.run(c.admin.list<Pod>(PODS))).items.flatMap(({ metadata }) =>
      metadata.deletionTimestamp === undefined ? [] : [metadata.name],
    );
  c.driver.isDown = true;
  c.silent.add('n1');
  await c.pass(USUAL.nodeMonitorGraceMs + 5000);
  t.deepEqual(await terminating(), ['db'], 'the successors of the others could not start');
  for (const name of ['neighbor', 'web']) await c.run(c.admin.delete(PODS, name, { namespace: 'default' }));
  c.driver.isDown = false;
  await c.pass(10_000);
  t.deepEqual(await terminating(), ['neighbor', 'web']);
  const request = { volumeId: 'own', nodeId: 'n1' };
  t.deepEqual(c.driver.calls, [
    { node: 'n2', driver: 'replicated.kontiki', method: 'ControllerUnpublishVolume', request },
  ]);
});

for (const [fixture, seconds] of [
  ['flapping-link', 4],
  ['machine-lossy', 25],
] as const)
  test(`a Pod that is slow to stop is fenced after ${seconds} s, and leaves only then (${fixture})`, async (t) => {
    const c = await cluster(['n1', 'n2', 'n3'], undefined, USUAL);
    c.controllers.start(1);
    const { spec } = pod('db', 'n1', { volumes: [await replicatedVolume(c, 'own')] });
    const labels = { app: 'db' };
    const metadata = { name: 'db', namespace: 'default' };
    const set = { metadata, spec: { selector: { matchLabels: labels }, template: { metadata: { labels }, spec } } };
    await c.run(c.admin.create(STATEFUL_SETS, set as KubeObject));
    await c.pass(3000);
    const name = 'db-0';
    const uidNow = async () => (await getPod(c, name)).metadata.uid;
    const uid = await uidNow();
    c.kubelet.accepts = () => false;
    const eviction = { apiVersion: 'policy/v1', kind: 'Eviction', metadata: { ...metadata, name } };
    await c.run(c.admin.batch([{ verb: 'evict', namespace: 'default', name, eviction }]));
    await c.pass(10_000);
    const stored = readFileSync(new URL(`../../fixtures/node-condition-${fixture}.json`, import.meta.url), 'utf8');
    const condition = { ...(JSON.parse(stored) as object), lastTransitionTime: formatTime(c.clock.wallMs()) };
    const body = { status: { conditions: [condition] } };
    await c.run(c.admin.patch(NODES, 'n1', { type: 'strategic', body }, { subresource: 'status' }));
    await c.pass(1000 * (seconds - 1));
    t.deepEqual(c.driver.calls, []);
    t.is((await getPod(c, name)).metadata.deletionGracePeriodSeconds, 3, 'its node kills it before the fence');
    c.driver.isDown = true;
    await c.pass(3000);
    t.is(await uidNow(), uid);
    c.driver.isDown = false;
    await c.pass(5000);
    t.like(c.driver.calls, [{ method: 'ControllerUnpublishVolume', request: { volumeId: 'own', nodeId: 'n1' } }]);
    t.not(await uidNow(), uid);
  });

test('only Pods whose other volumes are of harmless kinds leave an unreachable node early', async (t) => {
  const c = await cluster(['n1', 'n2', 'n3'], undefined, USUAL);
  c.controllers.start(1);
  const sources = {
    config: { configMap: { name: 'settings' } },
    csi: { csi: { driver: 'smb.example.org' } },
    empty: { emptyDir: {} },
    host: { hostPath: { path: '/srv' } },
    iscsi: { iscsi: { targetPortal: '192.0.2.9', iqn: 'iqn.2001-04.org.example:disk', lun: 0 } },
    nfs: { nfs: { server: '192.0.2.9', path: '/export' } },
    secret: { secret: { secretName: 'key' } },
  };
  for (const [name, source] of Object.entries(sources)) {
    const volumes = [await replicatedVolume(c, name), { name: 'other', ...source }];
    await c.run(c.admin.create(PODS, operatedPod(name, 'n1', { volumes })));
  }
  await c.pass(3000);
  c.silent.add('n1');
  await c.pass(USUAL.nodeMonitorGraceMs + 5000);
  const left = (await c.run(c.admin.list<Pod>(PODS))).items.map(({ metadata }) => metadata.name);
  t.deepEqual(left, ['csi', 'host', 'iscsi', 'nfs']);
});

test('no node is marked Unknown while the Lease cache is behind, and a dead node is detected once the cache catches up', async (t) => {
  const c = await cluster(['n1', 'n2']);
  c.controllers.start(1);
  await c.pass(1000);
  const readiness = async (): Promise<unknown[]> =>
    [await c.node('n1'), await c.node('n2')].map(({ status }) => findCondition(status?.conditions, 'Ready')?.status);
  c.behind.add('leases');
  c.dead.add('n2');
  await c.pass(3 * GRACE_MS);
  t.deepEqual(await readiness(), ['True', 'True']);
  c.behind.clear();
  await c.pass(GRACE_MS + 1000);
  t.deepEqual(await readiness(), ['True', 'Unknown']);
});

test('a new leader gives every node the full grace period', async (t) => {
  const c = await cluster(['n1', 'n2', 'n3']);
  c.silent.add('n1');
  await c.pass(GRACE_MS * 4);
  c.controllers.start(1);
  await c.pass(GRACE_MS - 1_000);
  t.deepEqual(taintsOf(await c.node('n1')), []);
  await c.pass(3_000);
  t.deepEqual(taintsOf(await c.node('n1')), UNREACHABLE);
});

test('a new node gets the full grace period even if a Pod or a Lease referred to its name long before', async (t) => {
  const c = await cluster(['n1', 'n2']);
  c.controllers.start(1);
  await c.pass(GRACE_MS);
  await c.run(c.admin.create(PODS, pod('early', 'late')));
  const lease = {
    apiVersion: 'coordination.k8s.io/v1',
    kind: 'Lease',
    metadata: { name: 'late', namespace: 'kube-node-lease' },
    spec: { renewTime: formatMicroTime(c.clock.wallMs()) },
  };
  await c.run(c.admin.create(LEASES, lease));
  await c.pass(GRACE_MS * 2);
  await c.run(c.admin.create<Node>(NODES, { apiVersion: 'v1', kind: 'Node', metadata: { name: 'late' } }));
  await c.pass(GRACE_MS - 3_000);
  t.false(taintsOf(await c.node('late')).some((taint) => taint.includes('unreachable')));
  await c.pass(6_000);
  t.deepEqual(taintsOf(await c.node('late')), UNREACHABLE);
});

test('no Pod is evicted while most nodes are unresponsive; once they recover, the node that is still down loses its Pods', async (t) => {
  const c = await cluster(['n1', 'n2', 'n3']);
  c.controllers.start(1);
  for (const name of ['n1', 'n2', 'n3']) await c.run(c.admin.create(PODS, pod(`on-${name}`, name)));
  await c.pass(2_000);
  for (const name of ['n1', 'n2', 'n3']) c.silent.add(name);
  await c.pass(GRACE_MS + EVICTION_MS * 3);
  for (const name of ['n1', 'n2', 'n3']) {
    t.is((await getPod(c, `on-${name}`)).metadata.deletionTimestamp, undefined);
    t.is(c.controllers.listActors().find((actor) => actor.name === name)?.state, 'suspended');
  }
  c.silent.delete('n2');
  c.silent.delete('n3');
  await c.pass(3_000);
  await c.run(c.report('n2'));
  await c.run(c.report('n3'));
  await c.pass(EVICTION_MS + 3_000);
  t.not((await getPod(c, 'on-n1')).metadata.deletionTimestamp, undefined);
  t.is((await getPod(c, 'on-n2')).metadata.deletionTimestamp, undefined);
});

test("a Pod's tolerations decide how long it stays on an unreachable node", async (t) => {
  const c = await cluster(['n1', 'n2', 'n3']);
  c.controllers.start(1);
  const stay = { key: 'node.kubernetes.io/unreachable', operator: 'Exists', effect: 'NoExecute' };
  await c.run(c.admin.create(PODS, pod('stays', 'n1', { tolerations: [{ operator: 'Exists' }] })));
  await c.run(c.admin.create(PODS, pod('long', 'n1', { tolerations: [{ ...stay, tolerationSeconds: 60 }] })));
  await c.run(c.admin.create(PODS, pod('usual', 'n1')));
  await c.pass(2_000);
  c.silent.add('n1');
  await c.pass(GRACE_MS + EVICTION_MS + 3_000);
  t.not((await getPod(c, 'usual')).metadata.deletionTimestamp, undefined);
  t.is((await getPod(c, 'long')).metadata.deletionTimestamp, undefined);
  await c.pass(60_000);
  t.not((await getPod(c, 'long')).metadata.deletionTimestamp, undefined);
  t.is((await getPod(c, 'stays')).metadata.deletionTimestamp, undefined);
  const events = (await c.run(c.admin.list<Event>(EVENTS, { namespace: 'default' }))).items;
  t.true(
    events.some(
      ({ reason, message }) =>
        reason === 'TaintManagerEviction' && message === 'Marking for deletion Pod default/usual',
    ),
  );
});

test('a cordoned node gets the unschedulable taint, and the Pods of a deleted Node are removed regardless of its Lease', async (t) => {
  const c = await cluster(['n1', 'n2']);
  c.controllers.start(1);
  await c.pass(1_000);
  await c.run(c.admin.patch(NODES, 'n2', { type: 'merge', body: { spec: { unschedulable: true } } }));
  await c.run(c.admin.create(PODS, pod('a', 'n1')));
  await c.pass(1_000);
  t.deepEqual(taintsOf(await c.node('n2')), ['node.kubernetes.io/unschedulable:NoSchedule']);
  c.silent.add('n1');
  c.dead.add('n1');
  await c.run(c.admin.delete(NODES, 'n1'));
  await c.pass(50_000);
  await t.throwsAsync(getPod(c, 'a'), { message: /not found/ });
  t.is(
    c.controllers.listActors().find(({ name }) => name === 'n1'),
    undefined,
  );
});

test('Pods stay Ready while all nodes are unresponsive, because the leader itself is then the likely cause', async (t) => {
  const c = await cluster(['n1', 'n2']);
  c.controllers.start(1);
  await c.run(c.admin.create(PODS, pod('a', 'n1')));
  await c.pass(2_000);
  c.silent.add('n1').add('n2');
  await c.pass(3 * GRACE_MS);
  t.is(findCondition((await c.node('n1')).status?.conditions, 'Ready')?.status, 'Unknown');
  t.true(isConditionTrue((await getPod(c, 'a')).status?.conditions, 'Ready'));
  c.silent.delete('n2');
  await c.pass(1_000);
  await c.run(c.report('n2'));
  await c.pass(2 * GRACE_MS);
  t.false(
    isConditionTrue((await getPod(c, 'a')).status?.conditions, 'Ready'),
    'of one that is silent alone they are not',
  );
});

test('the Pods of a new Node that is not yet in the informer cache are not deleted as if the Node were gone', async (t) => {
  const c = await cluster([]);
  c.controllers.start(1);
  await c.pass(1_000);
  c.behind.add('nodes');
  await c.run(c.admin.create<Node>(NODES, { apiVersion: 'v1', kind: 'Node', metadata: { name: 'late' } }));
  await c.run(c.admin.create(PODS, pod('a', 'late')));
  await c.pass(60_000);
  t.is((await getPod(c, 'a')).metadata.deletionTimestamp, undefined);
});

test('a node that has just joined has only the not-ready NoSchedule taint until its first status report', async (t) => {
  const c = await cluster(['n1', 'n2']);
  c.controllers.start(1);
  await c.pass(1_000);
  await c.run(c.admin.create<Node>(NODES, { apiVersion: 'v1', kind: 'Node', metadata: { name: 'n3' } }));
  await c.pass(1_000);
  t.deepEqual(taintsOf(await c.node('n3')), ['node.kubernetes.io/not-ready:NoSchedule']);
  await c.run(c.report('n3'));
  await c.pass(1_000);
  t.deepEqual(taintsOf(await c.node('n3')), []);
});

/** Returns the names of the nodes whose Pods are to be evicted. */
const executed = async (c: ControlPlane): Promise<string[]> =>
  (await c.run(c.admin.list<Node>(NODES))).items
    .filter((node) => taintsOf(node).includes('node.kubernetes.io/unreachable:NoExecute'))
    .map(({ metadata }) => metadata.name ?? '');

test('a zone that is completely down is evicted one node at a time, and a mostly unresponsive zone is not evicted', async (t) => {
  const names = ['a1', 'a2', 'a3', 'a4', 'b1', 'b2', 'b3', 'b4', 'c1'];
  const c = await cluster(names, ([zone = '']) => zone);
  c.controllers.start(1);
  await c.pass(2_000);
  for (const name of ['a1', 'a2', 'a3', 'b1', 'b2', 'b3', 'b4']) c.silent.add(name);
  const counts: number[] = [];
  await c.pass(GRACE_MS + 3_000);
  for (let look = 0; look < 5; look += 1) {
    const gone = await executed(c);
    t.false(
      gone.some((name) => name.startsWith('a')),
      gone.join(),
    );
    counts.push(gone.length);
    await c.pass(10_000);
  }
  t.deepEqual(counts, [1, 2, 3, 4, 4]);
  t.is(c.controllers.listActors().find(({ name }) => name === 'a1')?.state, 'held');
  c.silent.delete('a1');
  c.silent.delete('a2');
  await c.pass(3_000);
  for (const name of ['a1', 'a2']) await c.run(c.report(name));
  await c.pass(6_000);
  t.true((await executed(c)).includes('a3'), 'most of its zone is back');
});

test('a NoExecute taint evicts a Pod without a toleration at once with DisruptionTarget; removing the taint in time spares tolerating Pods', async (t) => {
  const c = await cluster(['n1', 'n2', 'n3']);
  c.controllers.start(1);
  const waits = { tolerations: [{ key: 'off', operator: 'Exists', effect: 'NoExecute', tolerationSeconds: 30 }] };
  await c.run(c.admin.create(PODS, pod('goes', 'n1')));
  await c.run(c.admin.create(PODS, pod('waits', 'n1', waits)));
  await c.pass(2_000);
  c.kubelet.readyAfterMs = undefined;
  const taint = async (taints: object[]) =>
    await c.run(c.admin.patch(NODES, 'n1', { type: 'merge', body: { spec: { taints } } }));
  await taint([{ key: 'off', value: 'yes', effect: 'NoExecute' }]);
  await c.pass(2_000);
  const goes = await getPod(c, 'goes');
  t.not(goes.metadata.deletionTimestamp, undefined);
  t.like(findCondition(goes.status?.conditions, 'DisruptionTarget'), {
    status: 'True',
    reason: 'DeletionByTaintManager',
    message: 'Taint manager: deleting due to NoExecute taint',
  });
  await c.pass(20_000);
  await taint([]);
  await c.pass(60_000);
  t.is((await getPod(c, 'waits')).metadata.deletionTimestamp, undefined);
});

test('the terminating Pods of an out-of-service node are marked Failed and removed', async (t) => {
  const c = await cluster(['n1', 'n2', 'n3']);
  c.controllers.start(1);
  await c.run(c.admin.create(PODS, pod('a', 'n1')));
  await c.run(c.admin.create(PODS, pod('stays', 'n1', { tolerations: [{ operator: 'Exists' }] })));
  await c.pass(2_000);
  c.silent.add('n1');
  await c.pass(GRACE_MS + EVICTION_MS + 5_000);
  t.not((await getPod(c, 'a')).metadata.deletionTimestamp, undefined, 'its kubelet does not answer');
  const node = await c.node('n1');
  const outOfService = { key: 'node.kubernetes.io/out-of-service', value: 'nodeshutdown', effect: 'NoExecute' };
  const taints = [...(node.spec?.taints ?? []), outOfService];
  const phases: (string | undefined)[] = [];
  const watch = await c.run(c.admin.watch<Pod>(PODS, { namespace: 'default', fieldSelector: 'metadata.name=a' }));
  await c.run(c.admin.patch(NODES, 'n1', { type: 'merge', body: { spec: { taints } } }));
  await c.pass(2_000);
  for (let event = await c.run(watch.next()); event !== undefined; event = await c.run(watch.next())) {
    if (event.type === 'BOOKMARK') continue;
    phases.push(event.object.status?.phase);
    if (event.type === 'DELETED') break;
  }
  watch.cancel();
  t.is(phases.at(-1), 'Failed');
  await t.throwsAsync(getPod(c, 'a'), { message: /not found/ });
  t.is((await getPod(c, 'stays')).metadata.deletionTimestamp, undefined);
});

test('the actor of a responsive NotReady node shows a countdown to Pod eviction, and none when no eviction is pending', async (t) => {
  const c = await cluster(['n1', 'n2', 'n3']);
  c.controllers.start(1);
  await c.run(c.admin.create(PODS, pod('a', 'n1')));
  await c.pass(5_000);
  const body = { status: { conditions: [{ type: 'Ready', status: 'False', reason: 'KubeletNotReady' }] } };
  await c.run(c.admin.patch(NODES, 'n1', { type: 'strategic', body }, { subresource: 'status' }));
  const waitsFor = (): string => c.controllers.listActors().find(({ name }) => name === 'n1')?.waitsFor ?? '';
  await c.pass(2_500);
  t.is(waitsFor(), `the node to be ready; Pods are evicted in ${EVICTION_MS / 1000 - 2} s`);
  await c.pass(4_000);
  t.is(waitsFor(), `the node to be ready; Pods are evicted in ${EVICTION_MS / 1000 - 6} s`);
  await c.pass(EVICTION_MS);
  t.is(waitsFor(), 'the node to be ready');
});

test('a node that becomes unreachable a second time keeps its Pods for the full toleration time again', async (t) => {
  const c = await cluster(['n1', 'n2', 'n3'], undefined, USUAL);
  c.controllers.start(1);
  await c.run(c.admin.create(PODS, pod('a', 'n1')));
  for (const outage of ['first', 'second']) {
    await c.pass(USUAL.podEvictionMs);
    c.silent.add('n1');
    await c.pass(USUAL.nodeMonitorGraceMs + 20_000);
    t.deepEqual(taintsOf(await c.node('n1')), UNREACHABLE, outage);
    t.is((await getPod(c, 'a')).metadata.deletionTimestamp, undefined, outage);
    c.silent.clear();
    await c.pass(3_000);
    await c.run(c.report('n1'));
  }
});
