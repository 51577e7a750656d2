/** The life of a Deployment: one rollout after the other, until it is deleted. */
import { setup } from 'xstate';
import type { AboutState, StateOf } from '../life.ts';

/** The facts of a rollout that its messages contain. */
export interface Rollout {
  /** Old Pods that have to end first. */
  readonly draining: number;
  readonly counts: { readonly updatedReplicas?: number; readonly availableReplicas?: number };
}

export const deploymentMachine = setup({ types: { meta: {} as AboutState<Rollout> } }).createMachine({
  id: 'deployment',
  initial: 'lasting',
  states: {
    lasting: {
      initial: 'complete',
      on: {
        REPLICA_SETS_TO_ADOPT_OR_RELEASE: '.claiming',
        HISTORY_CHANGED: '.annotating',
        NEW_TEMPLATE: '.creating',
        REPLICAS_TO_MOVE: '.scaling',
        HISTORY_TOO_LONG: '.pruning',
        PAUSED: '.paused',
        OLD_PODS_REMAIN: '.draining',
        DEADLINE_EXCEEDED: '.stalled',
        PODS_UNAVAILABLE: '.waiting',
        ALL_AVAILABLE: '.complete',
        DELETED: 'deleting',
      },
      states: {
        claiming: {},
        annotating: {},
        creating: {},
        scaling: {},
        pruning: {},
        paused: { meta: { waitsFor: 'the rollout to be resumed' } },
        draining: { meta: { waitsFor: ({ draining }) => `${draining} old Pods to terminate` } },
        stalled: { meta: { waitsFor: 'progress; its progress deadline is exceeded' } },
        waiting: {
          meta: {
            waitsFor: ({ counts: { updatedReplicas = 0, availableReplicas = 0 } }) =>
              `Pods to become available (${updatedReplicas} updated, ${availableReplicas} available)`,
          },
        },
        complete: { meta: { isSettled: true } },
      },
    },
    deleting: { meta: { waitsFor: 'its finalizers to be removed' } },
  },
});

export type DeploymentState = StateOf<typeof deploymentMachine>;
