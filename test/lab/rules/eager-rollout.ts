/** A Deployment that takes old Pods away before the new ones are ready, which breaks `maxUnavailable`. */
import type { Deployment, ReplicaSet } from '#src/api/objects/workloads.ts';

interface Input {
  event: { facts: { deployment: Deployment; fresh?: ReplicaSet; old: ReplicaSet[] } };
}

const replicasOf = (one: Deployment | ReplicaSet): number => one.spec!.replicas!;

function findOldSet({ event: { facts } }: Input): ReplicaSet | undefined {
  const set = facts.old.find((one) => replicasOf(one) > 0);
  return set && facts.fresh && replicasOf(set) + replicasOf(facts.fresh) > replicasOf(facts.deployment)
    ? set
    : undefined;
}

function scaleDownOld(input: Input): object {
  const set = findOldSet(input)!;
  return {
    kind: 'scaleReplicaSets',
    steps: [{ name: set.metadata.name, from: replicasOf(set), to: replicasOf(set) - 1 }],
  };
}

export default {
  Deployment: {
    guards: { canScaleDownOld: (input: Input) => findOldSet(input) !== undefined },
    actions: { scaleDownOld },
  },
};
