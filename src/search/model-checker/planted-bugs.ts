/** Bugs that can be planted in the controllers, to show that the model checker's guarantees find them. */
import { containerMachine } from '#actors/container/container.ts';
import { withPlainState } from '#actors/container/plain-state.ts';
import type { DeploymentObservation } from '#actors/deployment/facts.ts';
import type { JobObservation } from '#actors/job/facts.ts';
import type { StateMachineArgs } from '#actors/machine.ts';
import type { NodeObservation } from '#actors/node/life.ts';
import type { HostSafeguardName } from '#actors/safeguards.ts';
import type { ServiceObservation } from '#actors/service/facts.ts';
import type { JobStatus } from '#src/api/objects/jobs.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { Deployment, DeploymentStrategy, StatefulSetStatus } from '#src/api/objects/workloads.ts';
import type { StoryControllersSetup } from './controllers.ts';
import { KUBELET_MACHINES, type KubeletMachines } from './kubelet.ts';
import { sortedJson } from './objects.ts';

export interface PlantedActorBug {
  readonly without?: readonly HostSafeguardName[];
  /** Guards and actions, as a story's `lifecycle` module exports them. */
  readonly lifecycle?: object;
  readonly plant?: StoryControllersSetup['plant'];
  readonly misread?: StoryControllersSetup['misread'];
  readonly kubelet?: Partial<KubeletMachines>;
}

/** Returns the bug by which a controller writes a wrong status. */
function misreporting<Status>(name: string, change: (status: Status) => Status): PlantedActorBug {
  const plant: PlantedActorBug['plant'] = (kind) => ({
    ...kind,
    observe(key, failure) {
      const facts = kind.observe(key, failure);
      if (kind.kind !== name || facts?.status === undefined) return facts;
      const status = change(facts.status as Status) as object;
      const stored = (kind.object(key) as { status?: object }).status;
      return { ...facts, status: sortedJson(status) === sortedJson(stored) ? undefined : status };
    },
  });
  return { plant };
}

/** Returns the misreading by which a Deployment with such a strategy seems to have the default one. */
function withStrategy(isMisread: (strategy: DeploymentStrategy) => boolean): StoryControllersSetup['misread'] {
  const strategy = { type: 'RollingUpdate', rollingUpdate: { maxSurge: '25%', maxUnavailable: '25%' } };
  return (object) => {
    const { spec } = object as Deployment;
    return object.kind === 'Deployment' && isMisread(spec?.strategy ?? {})
      ? { ...object, spec: { ...spec, strategy } }
      : object;
  };
}

const identitiesOf = (pods: readonly Pod[]) =>
  pods.map(({ metadata: { namespace, name, uid } }) => ({ namespace, name, uid }));

export const PLANTED_ACTOR_BUGS: Readonly<Record<string, PlantedActorBug>> = {
  'no-fence': { without: ['fence'] },
  'no-catch-up': { without: ['catchUp'] },
  'no-own-writes': { without: ['ownWrites'] },
  'no-create-once': { without: ['createOnce'] },
  'rollout-does-not-wait': { lifecycle: { Deployment: { guards: { isResizing: () => false } } } },
  'rollout-drops-old-pods': {
    lifecycle: {
      Deployment: {
        guards: {
          canScaleDownOld: ({ event }: StateMachineArgs<DeploymentObservation>) => toZero(event.facts).length > 0,
        },
        actions: {
          scaleDownOld: ({ event }: StateMachineArgs<DeploymentObservation>) => ({
            kind: 'scaleReplicaSets',
            steps: toZero(event.facts),
          }),
        },
      },
    },
  },
  'recreate-does-not-wait': { lifecycle: { Deployment: { guards: { hasOldPods: () => false } } } },
  'replicaset-keeps-surplus': { lifecycle: { ReplicaSet: { guards: { hasTooManyPods: () => false } } } },
  'statefulset-reports-early': misreporting<StatefulSetStatus>('StatefulSet', (status) => ({
    ...status,
    currentRevision: status.updateRevision ?? '',
    updatedReplicas: status.replicas,
  })),
  'job-creates-one-more': {
    lifecycle: {
      Job: {
        actions: {
          createPods: ({ event: { facts } }: StateMachineArgs<JobObservation>) => ({
            kind: 'createPods',
            count: facts.missing + (facts.places === undefined ? 1 : 0),
            places: facts.places,
          }),
        },
      },
    },
  },
  'job-counts-twice': misreporting<JobStatus>('Job', (status) =>
    status.succeeded === undefined && status.uncountedTerminatedPods?.succeeded ? { ...status, succeeded: 1 } : status,
  ),
  'service-never-updates': {
    lifecycle: {
      Service: {
        guards: {
          hasOutdatedSlices: ({ event }: StateMachineArgs<ServiceObservation>) => event.facts.changes.create.length > 0,
        },
      },
    },
  },
  'service-never-rests': { lifecycle: { Service: { guards: { hasOutdatedSlices: () => true } } } },
  'service-misses-pods': { plant: (kind) => (kind.kind === 'Service' ? { ...kind, ignores: 'Pod' } : kind) },
  'container-never-restarts': {
    kubelet: { container: withPlainState(containerMachine.provide({ guards: { mayRestart: () => false } })) },
  },
  'pod-skips-stopping': {
    kubelet: {
      pod: {
        step: (state, event) =>
          event.type === 'DELETE'
            ? KUBELET_MACHINES.pod.step({ ...state, value: 'terminating' }, { type: 'STOPPED' })
            : KUBELET_MACHINES.pod.step(state, event),
      },
    },
  },
  'node-evicts-at-once': {
    lifecycle: {
      Node: {
        guards: { hasReadyPods: ({ event }: StateMachineArgs<NodeObservation>) => undeleted(event.facts).length > 0 },
        actions: {
          markPodsNotReady: ({ event }: StateMachineArgs<NodeObservation>) => ({
            kind: 'evictPods',
            pods: identitiesOf(undeleted(event.facts)),
          }),
        },
      },
    },
  },
  'node-ignores-recreate': { misread: withStrategy(({ type }) => type === 'Recreate') },
  'node-ignores-no-surge': { misread: withStrategy(({ rollingUpdate }) => rollingUpdate?.maxSurge === 0) },
  'node-ignores-host-path': {
    misread: (object) => {
      const { spec } = object as Pod;
      return object.kind === 'Pod' && spec?.volumes ? { ...object, spec: { ...spec, volumes: [] } } : object;
    },
  },
  'node-removes-running-pods': {
    lifecycle: {
      Node: {
        actions: {
          evictPods: ({ event }: StateMachineArgs<NodeObservation>) => ({
            kind: 'removePods',
            pods: identitiesOf(event.facts.evictions().due),
          }),
        },
      },
    },
  },
};

const undeleted = ({ readyPods }: NodeObservation): Pod[] =>
  readyPods.filter(({ metadata }) => metadata.deletionTimestamp === undefined);

function toZero({ old }: DeploymentObservation): object[] {
  const running = old.filter(({ spec }) => spec?.replicas !== 0);
  return running.map(({ metadata, spec }) => ({ name: metadata.name, from: spec?.replicas, to: 0 }));
}
