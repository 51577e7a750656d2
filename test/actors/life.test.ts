/** Which transitions there are in the lives of objects, and which are impossible. */
import { deploymentMachine } from '#actors/deployment/life.ts';
import { indexMachine, jobMachine } from '#actors/job/life.ts';
import test from 'ava';
import type { AnyStateMachine } from 'xstate';
import { daemonSetMachine } from '#actors/daemonset/daemon-sets.ts';
import { lifeOf } from '#actors/life.ts';
import { namespaceMachine } from '#actors/namespace/life.ts';
import { nodeMachine } from '#actors/node/plan.ts';
import { volumeMachine } from '#actors/persistent-volume/life.ts';
import { replicaSetMachine } from '#actors/replicaset/life.ts';
import { deviceClaimMachine } from '#actors/resource-claim/resource-claims.ts';
import { serviceMachine } from '#actors/service/life.ts';
import { signingRequestMachine } from '#actors/signing-request/signing-requests.ts';
import { ordinalMachine, statefulSetMachine } from '#actors/statefulset/life.ts';
import { attachmentMachine } from '#actors/volume-attachment/plan.ts';
import { claimMachine } from '#actors/volume-claim/life.ts';

/** Each row: what may become of what, but never the other way round. */
const FOR_GOOD: readonly [AnyStateMachine, ...(readonly [string, string])[]][] = [
  [replicaSetMachine, ['scalingUp', 'deleting']],
  [deploymentMachine, ['complete', 'deleting'], ['paused', 'deleting']],
  [daemonSetMachine, ['placing', 'deleting']],
  [statefulSetMachine, ['updating', 'ending']],
  [ordinalMachine, ['present', 'ended'], ['ended', 'ending'], ['present', 'ending']],
  [jobMachine, ['running', 'ending'], ['suspended', 'expiring'], ['claiming', 'idle']],
  [indexMachine, ['running', 'succeeded'], ['retrying', 'succeeded'], ['retrying', 'failed']],
  [namespaceMachine, ['active', 'emptying'], ['waiting', 'finalized']],
  [claimMachine, ['pending', 'bound'], ['waitingForPod', 'lost'], ['bound', 'ending']],
  [volumeMachine, ['bound', 'ending'], ['available', 'ending']],
  [deviceClaimMachine, ['allocated', 'ending']],
  [attachmentMachine, ['attaching', 'detaching'], ['settled', 'detached']],
  [signingRequestMachine, ['pending', 'signing'], ['reviewing', 'answered'], ['answered', 'removing']],
];

for (const [machine, ...pairs] of FOR_GOOD) {
  const life = lifeOf(machine);
  for (const [from, to] of pairs) {
    test(`${machine.id}: ${from} may lead to ${to}, which never leads back`, (t) => {
      t.true(life.canFollow(from, to));
      t.false(life.canFollow(to, from));
    });
  }
}

for (const machine of [...FOR_GOOD.map(([one]) => one), nodeMachine, serviceMachine]) {
  test(`${machine.id}: some way leads from the first state to each other one`, (t) => {
    const life = lifeOf(machine);
    const [first = ''] = [...life.states.keys()];
    const start = machine.id === 'certificateSigningRequest' ? 'pending' : first;
    t.deepEqual(
      [...life.states.keys()].filter((name) => !life.canFollow(start, name)),
      [],
    );
  });
}

test('a duty has no machine: any of its states may follow any other', (t) => {
  const { machine, states, canFollow } = lifeOf({ acting: { waitsFor: 'an answer' }, settled: { isSettled: true } });
  t.is(machine, undefined);
  t.deepEqual([...states.keys()], ['acting', 'settled']);
  t.true(canFollow('settled', 'acting') && canFollow('acting', 'settled'));
});
