/** How many replicas an object asks for, and how a copy says that it has another number of them. */
import type { KubeObject } from '#src/api/object.ts';
import { parseQuantity, quantityMilliValue, quantityValue } from '#src/api/quantity.ts';
import type { ClusterName } from '#src/federation/shared-records.ts';
import type { Amounts } from '../placement/member.ts';
import type { ObjectRecord, PlacementRecord, Share } from './records.ts';

interface Workload extends KubeObject {
  spec?: {
    replicas?: number;
    parallelism?: number;
    completions?: number;
    template?: { spec?: PodSpec };
  };
}

interface PodSpec {
  containers?: { resources?: { requests?: Record<string, string | number> } }[];
}

/** Undefined for kinds that have none: each cluster gets them whole. */
export function replicasOf(object: KubeObject): number | undefined {
  const { kind, spec = {} } = object as Workload;
  if (kind === 'Deployment' || kind === 'ReplicaSet' || kind === 'StatefulSet') return spec.replicas ?? 1;
  if (kind !== 'Job') return undefined;
  const parallelism = spec.parallelism ?? 1;
  return Math.min(parallelism, spec.completions ?? parallelism);
}

/** The changes of its spec that leave a cluster with its share. `total`: the replicas of all clusters. */
export function shareOfSpec(object: KubeObject, share: Share, total: number, ordinal = 0): Record<string, unknown> {
  const { kind, spec = {} } = object as Workload;
  const { replicas } = share;
  if (kind === 'StatefulSet') return ordinal === 0 ? { replicas } : { replicas, ordinals: { start: ordinal } };
  if (kind === 'Deployment' || kind === 'ReplicaSet') return { replicas };
  if (kind !== 'Job' || total === 0) return {};
  if (replicas === 0) return { suspend: true };
  const completions = spec.completions === undefined ? undefined : Math.ceil((spec.completions * replicas) / total);
  return { parallelism: replicas, ...(completions === undefined ? {} : { completions }) };
}

/** The clusters share the replicas, instead of having all of them each. */
export function isDivided({ policy }: ObjectRecord): boolean {
  const scheduling = policy?.spec.placement?.replicaScheduling;
  return scheduling !== undefined && scheduling.replicaSchedulingType !== 'Duplicated';
}

/**
 * The replicas that a cluster keeps of those that it has. After people have scaled a workload up, its placement is behind for a while. What
 * runs already of the replicas that are not placed yet must not go meanwhile.
 */
export function keptReplicas(record: ObjectRecord, placement: Placed, cluster: ClusterName, has: number): number {
  const share = placement.shares[cluster]?.replicas ?? 0;
  const wanted = replicasOf(record.object);
  const isBehind = placement.generation < record.generation || record.edits !== undefined;
  // The copies of a Job have completions of their own, which would change, too.
  if (!isBehind || wanted === undefined || record.object.kind === 'Job' || placement.reason !== 'Success') return share;
  const placed = isDivided(record)
    ? Object.values(placement.shares).reduce((sum, { replicas }) => sum + replicas, 0)
    : share;
  return Math.max(share, Math.min(has, share + wanted - placed));
}

type Placed = Pick<PlacementRecord, 'generation' | 'shares' | 'reason'>;

/** What one replica asks of a node: `cpu` in thousandths of a core. */
export function requestOf(object: KubeObject): Amounts {
  const amounts: Amounts = {};
  for (const { resources } of (object as Workload).spec?.template?.spec?.containers ?? []) {
    for (const [name, text] of Object.entries(resources?.requests ?? {})) {
      const quantity = parseQuantity(text);
      amounts[name] = (amounts[name] ?? 0) + (name === 'cpu' ? quantityMilliValue(quantity) : quantityValue(quantity));
    }
  }
  return amounts;
}
