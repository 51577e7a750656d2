/** Tests the user-facing descriptions of the state machines' states. */
import test from 'ava';
import {
  describeCauseChainLinkState,
  describeLifecycleTransition,
  describeStateMachineDecision,
  findLifecycleStateText,
} from '#src/base/state-texts.ts';
import { buildLifecycleGraphs } from '#src/dashboard/lifecycle-charts.ts';
import { controlPlane } from '#test/support/control-plane.ts';

test('every state of every controller, of a Pod and of a container has a description that fits into a chart', async (t) => {
  const { controllers } = await controlPlane();
  const states = [
    ...controllers
      .lifecycles()
      .flatMap(({ kind, lifecycle }) => [...lifecycle.states.keys()].map((name) => ({ kind, name }))),
    ...Object.entries(buildLifecycleGraphs()).flatMap(([kind, graph]) =>
      graph.states.flatMap(({ name, isChoice }) => (isChoice ? [] : [{ kind, name }])),
    ),
  ];
  controllers.close();
  t.true(states.length > 100);
  t.deepEqual(
    states.filter(({ kind, name }) => (findLifecycleStateText(kind, name)?.length ?? Infinity) > 27),
    [],
  );
});

test("describeLifecycleTransition uses the descriptions of the object's kind, and names the container for a container's transition", (t) => {
  const text = (kind: string, from: string, to: string, event = 'OBSERVED') =>
    describeLifecycleTransition(kind, { from, to, event });
  t.is(text('Deployment', 'annotating', 'waiting'), 'recording the revision → waiting for Pods');
  t.is(text('Service', '', 'writing'), 'updating endpoints');
  t.is(text('Pod', 'creating', 'failing', 'c.FAILED'), 'container c: starting → failed to start');
  t.is(
    text('pod', 'failing', 'creating', 'c.TIMER.backoff'),
    'container c: failed to start → starting  (back-off ended)',
  );
  t.is(text('pod', 'retrying', 'preparing', 'TIMER.retry'), 'setup failed → setting up  (next attempt)');
  t.is(text('Job', 'running', 'ofLaterRelease'), 'running → of later release');
});

test("describeCauseChainLinkState replaces a state machine's state name with its description, and keeps other text", (t) => {
  const state = 'settled; 1 Pod was evicted';
  t.is(describeCauseChainLinkState({ kind: 'ReplicaSet', state }), 'all Pods created; 1 Pod was evicted');
  t.is(
    describeCauseChainLinkState({ kind: 'Job', state: 'waiting', actor: { state: 'waiting' } }),
    'back-off after a failure',
  );
  t.is(describeCauseChainLinkState({ kind: 'Job', state: 'waiting' }), 'waiting');
});

test("describeLifecycleTransition uses a transition's lifecycle state, and describeStateMachineDecision shows the guard and action names", (t) => {
  const transition = { event: 'OBSERVED', from: 'writing', to: 'settled', lifecycleTo: 'serving' };
  t.is(describeLifecycleTransition('Service', transition), 'updating endpoints → serving');
  t.is(
    describeStateMachineDecision({ guards: ['hasTooFewPods'], actions: ['createPods'] }),
    'hasTooFewPods → createPods',
  );
  t.is(describeStateMachineDecision({}), '');
});
