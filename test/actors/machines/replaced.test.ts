/** Tests lifecycles whose guards, actions or delays are replaced by a user's module. */
import test from 'ava';
import { loadStateMachineOverrides } from '#actors/lifecycles.ts';
import type { StateMachineArgs } from '#actors/machine.ts';
import type { ReplicaSetObservation } from '#actors/replicaset/plan.ts';
import type { ReplicaSet } from '#src/api/objects/workloads.ts';
import { PODS, REPLICA_SETS } from '#src/api/resources.ts';
import { controlPlane } from '#test/support/control-plane.ts';

const namespace = 'default';

/** Runs a ReplicaSet of five Pods under a replaced lifecycle, and returns the outcome after `ms`. */
async function replicaSetWith(sections: object, { ms = 1000, podSpec = {} } = {}) {
  const faults: string[] = [];
  let refusals = 0;
  const machines = loadStateMachineOverrides({ ReplicaSet: sections }, { onFault: (why) => void faults.push(why) });
  const plane = await controlPlane({}, { machines, onRefusal: () => void (refusals += 1) });
  plane.controllers.start(1);
  await plane.pass(500);
  const labels = { app: 'web' };
  const template = { metadata: { labels }, spec: { containers: [{ name: 'c', image: 'i' }], ...podSpec } };
  const spec = { replicas: 5, selector: { matchLabels: labels }, template };
  const set: ReplicaSet = { apiVersion: 'apps/v1', kind: 'ReplicaSet', metadata: { name: 'web', namespace }, spec };
  await plane.run(plane.admin.create(REPLICA_SETS, set));
  await plane.pass(ms);
  const { items } = await plane.run(plane.admin.list(PODS, { namespace }));
  const view =
    faults.length > 0 ? undefined : plane.controllers.viewActor({ kind: 'ReplicaSet', namespace, name: 'web' });
  plane.controllers.close();
  return { pods: items.length, refusals, faults, view };
}

const REFUSED = { priorityClassName: 'missing' };

test('a replaced lifecycle guard changes what the ReplicaSet controller does', async (t) => {
  t.like(await replicaSetWith({}), { pods: 5 });
  t.like(await replicaSetWith({ guards: { hasTooFewPods: () => false } }), { pods: 0, view: { state: 'settled' } });
});

test('the ReplicaSet controller carries out the intent that a replaced lifecycle action returns', async (t) => {
  const createPods = ({ event }: StateMachineArgs<ReplicaSetObservation>) =>
    event.facts.missing === 5 ? { kind: 'createPods', count: 2 } : undefined;
  t.like(await replicaSetWith({ actions: { createPods } }), {
    pods: 2,
    view: { state: 'scalingUp', guards: ['hasTooFewPods'] },
  });
});

test("a replaced lifecycle delay sets the ReplicaSet controller's retry backoff", async (t) => {
  const options = { ms: 3500, podSpec: REFUSED };
  // The first attempt creates five Pods and each retry one. Retries come after 0.2, 0.6, 1.4 and 3 s by default, and
  // after 2 s with the replaced delay.
  t.like(await replicaSetWith({}, options), { refusals: 5 + 4 });
  t.like(await replicaSetWith({ delays: { retry: 2000 } }, options), { refusals: 5 + 1 });
});

test("an actor's view shows the guards and actions of its last decision, and both the lifecycle and the public state name", async (t) => {
  const { view } = await replicaSetWith({}, { podSpec: REFUSED });
  t.like(view, { state: 'backingOff', guards: ['hasTooFewPods', 'shouldStartSlowly'], actions: ['createBatch'] });
  t.like(view?.transitions.at(-1), { from: 'scalingUp', lifecycleFrom: 'rampingUp', to: 'backingOff' });
});

for (const [sections, why] of [
  [{ guards: { isDeleted: () => 'no' } }, /^ReplicaSet.guards.isDeleted returned 'no'; it must return true or false$/],
  [{ guards: { isDeleted: () => Promise.resolve(false) } }, /returned a promise/],
  [{ guards: { isDeleted: () => JSON.parse('{') as unknown } }, /^ReplicaSet.guards.isDeleted threw: /],
  [{ actions: { createPods: () => 3 } }, /createPods returned 3; it must return undefined, or an intent/],
  [
    { actions: { createPods: () => ({ kind: 'makePods' }) } },
    /returned { kind: 'makePods' }; .* is one of claimPods, /,
  ],
  [{ actions: { createPods: () => ({ kind: 'createPods', count: 1e9 }) } }, /the count of createPods is from 1 to 500/],
  [{ delays: { untilAvailable: () => Number.NaN } }, /returned NaN; it must return a number of milliseconds/],
] as const) {
  test(`a bug in a lifecycle module is reported and no Pod is created: ${why.source}`, async (t) => {
    const { faults, pods } = await replicaSetWith(sections);
    t.regex(faults[0] ?? '', why);
    t.is(pods, 0);
  });
}

for (const [exported, message] of [
  [undefined, /must have 'export default/],
  [{ StatefulSet: {} }, /'StatefulSet' has no machine that can be replaced; these have: Deployment, /],
  [{ Job: { guard: {} } }, /Job has 'guard'; it can have guards, actions, delays/],
  [{ Job: { guards: { isDone: () => true } } }, /Job.guards.isDone does not exist; the guards of Job are isFinished, /],
  [{ Job: { guards: { isFinished: true } } }, /Job.guards.isFinished is true; it must be a function/],
  [{ Job: { delays: { retry: '1s' } } }, /Job.delays.retry is '1s'; it must be a function, or a number/],
] as const) {
  test(`an invalid lifecycle module is rejected when it is loaded: ${message.source}`, (t) => {
    t.throws(() => loadStateMachineOverrides(exported), { code: 'LAB_LIFECYCLE', message });
  });
}
