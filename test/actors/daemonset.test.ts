/** Tests the DaemonSet planner as a pure function: which Pods it creates and deletes on which nodes. */
import test from 'ava';
import fc from '#test/support/fast-check.ts';
import { planDaemonSet, type DaemonSetInput, type DaemonSetPlan } from '#actors/daemonset/daemon-sets.ts';
import { buildDaemonPod, targetNodeNameOf } from '#actors/daemonset/pod.ts';
import type { Node, Taint } from '#src/api/objects/node.ts';
import type { Pod, PodSpec } from '#src/api/objects/pod.ts';
import type { ControllerRevision, DaemonSet, DaemonSetSpec } from '#src/api/objects/workloads.ts';

const NOW_MS = Date.parse('2026-11-23T12:00:00Z');
const ago = (seconds: number) => `${new Date(NOW_MS - seconds * 1000).toISOString().slice(0, 19)}Z`;
const labels = { app: 'd' };
const isTaken = () => false;

function daemonSet(spec: Partial<DaemonSetSpec> = {}, podSpec: Partial<PodSpec> = {}, image = 'new'): DaemonSet {
  const template = { metadata: { labels }, spec: { containers: [{ name: 'c', image }], ...podSpec } };
  return {
    metadata: { name: 'd', namespace: 'default', uid: 'd', generation: 1 },
    spec: { selector: { matchLabels: labels }, template, ...spec },
  };
}

/** Returns the ControllerRevision that the planner would create for this template. */
function revisionOf(set: DaemonSet, revision = 1): ControllerRevision {
  const { intents } = planDaemonSet({ daemonSet: set, pods: [], nodes: [], revisions: [], isTaken }, { nowMs: NOW_MS });
  const [intent] = intents;
  if (intent?.kind !== 'createRevision') throw new Error('no revision is wanted');
  return { ...intent.revision, revision };
}
const hashOf = ({ metadata }: ControllerRevision): string => metadata.labels?.['controller-revision-hash'] ?? '';

const node = (name: string, taints: Taint[] = []): Node => ({ metadata: { name }, spec: { taints } });
const nodes = (count: number): Node[] => Array.from({ length: count }, (_, at) => node(`n${at}`));

function pod(
  set: DaemonSet,
  on: string,
  more: { phase?: string; ready?: boolean; age?: number; ends?: number } = {},
): Pod {
  const { phase = 'Running', ready = true, age = 1000, ends = 0 } = more;
  const made = buildDaemonPod(set, hashOf(revisionOf(set)), { node: on, earlierEnds: ends });
  const name = `${on}-${set.spec?.template.spec?.containers[0]?.image}`;
  return {
    ...made,
    metadata: { ...made.metadata, name, uid: name, creationTimestamp: ago(age) },
    spec: { containers: [], ...made.spec, nodeName: on },
    status: { phase, conditions: [{ type: 'Ready', status: ready ? 'True' : 'False', lastTransitionTime: ago(age) }] },
  };
}

const plan = (facts: Omit<DaemonSetInput, 'isTaken'>): DaemonSetPlan =>
  planDaemonSet({ isTaken, ...facts }, { nowMs: NOW_MS });

/** Formats a plan's intents: `-` marks a Pod to delete, and `+` a node that gets a Pod. */
function steps({ intents }: DaemonSetPlan): string[] {
  return intents.flatMap((intent) => {
    if (intent.kind === 'deletePods') return intent.pods.map(({ metadata }) => `-${metadata.name}`);
    if (intent.kind === 'createPods') return intent.places.map((place) => `+${place.node}`);
    return [intent.kind];
  });
}

test("a DaemonSet's Pod is pinned to its node regardless of the template's affinity, and tolerates node condition taints", (t) => {
  const terms = [{ matchExpressions: [{ key: 'disk', operator: 'Exists' }] }];
  const affinity = {
    nodeAffinity: { requiredDuringSchedulingIgnoredDuringExecution: { nodeSelectorTerms: terms } },
  };
  const forAWhile = {
    key: 'node.kubernetes.io/not-ready',
    operator: 'Exists',
    effect: 'NoExecute',
    tolerationSeconds: 9,
  };
  const own = { key: 'mine', operator: 'Exists' };
  const set = daemonSet({}, { affinity, hostNetwork: true, tolerations: [forAWhile, own] });
  set.metadata.annotations = { 'deprecated.daemonset.template.generation': '3' };
  const made = buildDaemonPod(set, 'h', { node: 'n1', earlierEnds: 0 });
  t.is(targetNodeNameOf(made), 'n1');
  t.deepEqual(made.metadata.labels, { app: 'd', 'controller-revision-hash': 'h', 'pod-template-generation': '3' });
  t.deepEqual(
    made.spec?.tolerations?.map(({ key, effect, tolerationSeconds }) =>
      [key, effect, tolerationSeconds].join(' ').trim(),
    ),
    [
      'mine',
      'node.kubernetes.io/not-ready NoExecute',
      'node.kubernetes.io/unreachable NoExecute',
      'node.kubernetes.io/disk-pressure NoSchedule',
      'node.kubernetes.io/memory-pressure NoSchedule',
      'node.kubernetes.io/pid-pressure NoSchedule',
      'node.kubernetes.io/unschedulable NoSchedule',
      'node.kubernetes.io/network-unavailable NoSchedule',
    ],
  );
});

test('a NoSchedule taint keeps an existing DaemonSet Pod but prevents a new one, and a NoExecute taint removes the Pod', (t) => {
  const set = daemonSet();
  const revisions = [revisionOf(set)];
  const tainted = (effect: string): Node[] => [node('n0', [{ key: 'k', effect }])];
  const pods = [pod(set, 'n0')];
  t.deepEqual(steps(plan({ daemonSet: set, revisions, nodes: tainted('NoSchedule'), pods: [] })), []);
  const kept = plan({ daemonSet: set, revisions, nodes: tainted('NoSchedule'), pods });
  t.deepEqual(steps(kept), []);
  t.like(kept.status, { desiredNumberScheduled: 0, numberMisscheduled: 1 });
  t.deepEqual(steps(plan({ daemonSet: set, revisions, nodes: tainted('NoExecute'), pods })), ['-n0-new']);
  t.deepEqual(steps(plan({ daemonSet: set, revisions, nodes: tainted('PreferNoSchedule'), pods: [] })), ['+n0']);
});

test('a DaemonSet deletes all but the oldest Pod on a node, and a pending Pod whose node no longer exists', (t) => {
  const set = daemonSet();
  const revisions = [revisionOf(set)];
  const twin = pod(set, 'n0', { age: 5 });
  twin.metadata.name = 'twin';
  const lost = pod(set, 'gone');
  delete lost.spec?.nodeName;
  const made = plan({ daemonSet: set, revisions, nodes: nodes(1), pods: [twin, pod(set, 'n0'), lost] });
  t.deepEqual(steps(made), ['-gone-new', '-twin']);
});

test('a DaemonSet rollout rounds a maxUnavailable percentage up, and replaces unavailable Pods first', (t) => {
  const old = daemonSet({}, {}, 'old');
  const revise = (rollingUpdate: object): DaemonSet =>
    daemonSet({ updateStrategy: { type: 'RollingUpdate', rollingUpdate } });
  const revisions = [revisionOf(old, 1), revisionOf(daemonSet(), 2)];
  const pods = nodes(5).map(({ metadata }) => pod(old, metadata.name ?? ''));
  const next = (rollingUpdate: object, has: Pod[] = pods): string[] =>
    steps(plan({ daemonSet: revise(rollingUpdate), revisions, nodes: nodes(5), pods: has }));
  t.deepEqual(next({ maxUnavailable: '30%' }), ['-n0-old', '-n1-old']);
  const broken = pods.with(4, pod(old, 'n4', { ready: false }));
  t.deepEqual(next({ maxUnavailable: 1 }, broken), ['-n4-old']);
  t.deepEqual(next({ maxUnavailable: 1 }, pods.with(0, pod(daemonSet(), 'n0', { ready: false }))), []);
  t.deepEqual(next({ maxUnavailable: 0, maxSurge: '30%' }), ['+n0', '+n1']);
  t.deepEqual(next({ maxUnavailable: 0, maxSurge: 1 }, broken), ['+n4', '+n0']);
  const surged = (ready: boolean): Pod[] => [...pods, pod(daemonSet(), 'n0', { ready, age: 9 })];
  t.deepEqual(next({ maxUnavailable: 0, maxSurge: 1 }, surged(false)), []);
  t.deepEqual(next({ maxUnavailable: 0, maxSurge: 1 }, surged(true)), ['-n0-old']);
});

test('a DaemonSet doubles the backoff for an exited Pod, and resets it after a new template or a long run', (t) => {
  const set = daemonSet();
  const revisions = [revisionOf(set)];
  const at = (ends: number, age: number): DaemonSetPlan =>
    plan({
      daemonSet: set,
      revisions,
      nodes: nodes(1),
      pods: [pod(set, 'n0', { phase: 'Failed', ready: false, ends, age })],
    });
  const earlier = ({ intents }: DaemonSetPlan) =>
    intents.flatMap((intent) =>
      intent.kind === 'createPods' ? intent.places.map(({ earlierEnds }) => earlierEnds) : [],
    );
  t.deepEqual(steps(at(0, 0)), ['-n0-new', '+n0']);
  t.deepEqual([steps(at(5, 10)), at(5, 10).wakeAfterMs], [[], 6_000]);
  t.deepEqual(earlier(at(5, 16)), [6]);
  t.is(at(60, 10).wakeAfterMs, 890_000);
  t.deepEqual(earlier(at(60, 1_800)), [1]);
  const old = pod(daemonSet({}, {}, 'old'), 'n0', { phase: 'Failed', ready: false, ends: 9, age: 1 });
  t.deepEqual(earlier(plan({ daemonSet: set, revisions, nodes: nodes(1), pods: [old] })), [1]);
});

test('a DaemonSet records a revision name collision in its status before it tries another name', (t) => {
  const set = daemonSet();
  const taken = revisionOf(set).metadata.name;
  const facts = { pods: [], nodes: nodes(1), revisions: [], isTaken: (name: string) => name === taken };
  const first = planDaemonSet({ ...facts, daemonSet: set }, { nowMs: NOW_MS });
  t.deepEqual(first.intents, []);
  t.like(first.status, { collisionCount: 1, desiredNumberScheduled: 0 });
  const status = first.status as NonNullable<DaemonSet['status']>;
  t.deepEqual(steps(planDaemonSet({ ...facts, daemonSet: { ...set, status } }, { nowMs: NOW_MS })), ['createRevision']);
});

test('property: a DaemonSet rollout ends with a new Pod on every node and never exceeds maxUnavailable', async (t) => {
  const old = daemonSet({}, {}, 'old');
  const revisions = [revisionOf(old, 1), revisionOf(daemonSet(), 2)];
  const strategy = fc.oneof(
    fc.record({ maxUnavailable: fc.integer({ min: 1, max: 4 }), maxSurge: fc.constant(0) }),
    fc.record({ maxUnavailable: fc.constant(0), maxSurge: fc.integer({ min: 1, max: 4 }) }),
  );
  // Random choices that decide which Pods finish terminating or become ready in each round.
  const rounds = fc.iterator(fc.boolean(), { minLength: Infinity });
  const property = fc.property(fc.integer({ min: 1, max: 8 }), strategy, rounds, (count, rollingUpdate, chance) => {
    const set = daemonSet({ updateStrategy: { type: 'RollingUpdate', rollingUpdate } });
    const all = nodes(count);
    let pods = all.map(({ metadata }) => pod(old, metadata.name ?? ''));
    const least = count - rollingUpdate.maxUnavailable;
    for (let round = 0; round < 200; round += 1) {
      const { intents, state } = plan({ daemonSet: set, revisions, nodes: all, pods });
      if (state === 'idle') break;
      for (const intent of intents) {
        if (intent.kind === 'deletePods') {
          const gone = new Set(intent.pods.map(({ metadata }) => metadata.uid));
          pods = pods.map((one) =>
            gone.has(one.metadata.uid) ? { ...one, metadata: { ...one.metadata, deletionTimestamp: ago(0) } } : one,
          );
        } else if (intent.kind === 'createPods')
          pods.push(...intent.places.map((place) => pod(set, place.node, { ready: false, age: 1 })));
      }
      const available = pods.filter(({ metadata, status }) => {
        return metadata.deletionTimestamp === undefined && status?.conditions?.[0]?.status === 'True';
      });
      if (available.length < least) return false;
      if (pods.length > 2 * count) return false;
      pods = pods.flatMap((one) => {
        if (chance.next().value === false) return [one];
        if (one.metadata.deletionTimestamp !== undefined) return [];
        return [{ ...one, status: { phase: 'Running', conditions: [{ type: 'Ready', status: 'True' }] } }];
      });
    }
    return pods.length === count && pods.every(({ spec }) => spec?.containers[0]?.image === 'new');
  });
  await t.notThrowsAsync(fc.assert(property, { seed: 7, numRuns: 100 }));
});
