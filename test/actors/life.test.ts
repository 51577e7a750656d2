/** Tests which state transitions the lifecycles of objects allow and which are impossible. */
import { deploymentMachine } from '#actors/deployment/life.ts';
import { JOB_INDEX_STATES, jobMachine } from '#actors/job/life.ts';
import test from 'ava';
import type { AnyStateMachine } from 'xstate';
import { DAEMON_SET_STATES } from '#actors/daemonset/daemon-sets.ts';
import { buildLifecycle, type LifecycleStateTable } from '#actors/life.ts';
import { NAMESPACE_STATES } from '#actors/namespace/life.ts';
import { PERSISTENT_VOLUME_STATES } from '#actors/persistent-volume/life.ts';
import { replicaSetMachine } from '#actors/replicaset/life.ts';
import { DEVICE_CLAIM_STATES } from '#actors/resource-claim/resource-claims.ts';
import { SIGNING_REQUEST_STATES } from '#actors/signing-request/signing-requests.ts';
import { STATEFUL_POD_STATES, STATEFUL_SET_STATES } from '#actors/statefulset/life.ts';
import { VOLUME_ATTACHMENT_STATES } from '#actors/volume-attachment/plan.ts';
import { VOLUME_CLAIM_STATES } from '#actors/volume-claim/life.ts';

/** The irreversible transitions of each kind, as pairs of a source state and a target state. */
const FOR_GOOD: readonly [string, AnyStateMachine | LifecycleStateTable, ...(readonly [string, string])[]][] = [
  ['replica set', replicaSetMachine, ['scalingUp', 'deleting']],
  ['deployment', deploymentMachine, ['complete', 'deleting'], ['paused', 'deleting']],
  ['daemon set', DAEMON_SET_STATES, ['placing', 'deleting']],
  ['stateful set', STATEFUL_SET_STATES, ['updating', 'ending']],
  ['ordinal', STATEFUL_POD_STATES, ['present', 'ended'], ['ended', 'ending'], ['present', 'ending']],
  ['job', jobMachine, ['running', 'ending'], ['suspended', 'expiring'], ['claiming', 'idle']],
  ['index', JOB_INDEX_STATES, ['running', 'succeeded'], ['retrying', 'succeeded'], ['retrying', 'failed']],
  ['namespace', NAMESPACE_STATES, ['active', 'emptying'], ['waiting', 'finalized']],
  ['claim', VOLUME_CLAIM_STATES, ['pending', 'bound'], ['waitingForPod', 'lost'], ['bound', 'ending']],
  ['volume', PERSISTENT_VOLUME_STATES, ['bound', 'ending'], ['available', 'ending']],
  ['device claim', DEVICE_CLAIM_STATES, ['allocated', 'ending']],
  ['attachment', VOLUME_ATTACHMENT_STATES, ['attaching', 'detaching'], ['settled', 'detached']],
  [
    'signing request',
    SIGNING_REQUEST_STATES,
    ['pending', 'signing'],
    ['reviewing', 'answered'],
    ['answered', 'removing'],
  ],
];

for (const [kind, source, ...pairs] of FOR_GOOD) {
  const life = buildLifecycle(source);
  for (const [from, to] of pairs) {
    test(`${kind}: the state ${to} can follow ${from}, but not the reverse`, (t) => {
      t.true(life.canFollow(from, to));
      t.false(life.canFollow(to, from));
    });
  }
}

for (const [kind, source] of FOR_GOOD) {
  test(`${kind}: every state is reachable from the first state`, (t) => {
    const life = buildLifecycle(source);
    const [first = ''] = [...life.states.keys()];
    t.deepEqual(
      [...life.states.keys()].filter((name) => !life.canFollow(first, name)),
      [],
    );
  });
}

test('in a lifecycle state table without a `next` list, any state may follow any other', (t) => {
  const { machine, states, canFollow } = buildLifecycle({
    acting: { waitsFor: 'an answer' },
    settled: { isSettled: true },
  });
  t.is(machine, undefined);
  t.deepEqual([...states.keys()], ['acting', 'settled']);
  t.true(canFollow('settled', 'acting') && canFollow('acting', 'settled'));
});
