/** The life of a ReplicaSet, and of a ReplicationController: it follows its Pods until it is deleted. */
import { setup } from 'xstate';
import type { AboutState, StateOf } from '../life.ts';

/** The life of a ReplicaSet, and of a ReplicationController: it follows its Pods until it is deleted. */
export const replicaSetMachine = setup({
  types: { meta: {} as AboutState<{ missing: number; surplus: number }> },
}).createMachine({
  id: 'replicaSet',
  initial: 'lasting',
  states: {
    lasting: {
      initial: 'settled',
      on: {
        PODS_TO_ADOPT_OR_RELEASE: '.claiming',
        TOO_FEW_PODS: '.scalingUp',
        TOO_MANY_PODS: '.scalingDown',
        ENOUGH_PODS: '.settled',
        DELETED: 'deleting',
      },
      states: {
        claiming: {},
        scalingUp: { meta: { waitsFor: ({ missing }) => `${missing} Pods to be created` } },
        scalingDown: { meta: { waitsFor: ({ surplus }) => `${surplus} Pods to be deleted` } },
        settled: { meta: { isSettled: true } },
      },
    },
    deleting: { meta: { waitsFor: 'its finalizers to be removed' } },
  },
});

export type ReplicaSetState = StateOf<typeof replicaSetMachine>;
