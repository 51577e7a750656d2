/** Reads how many replicas an object asks for, and adapts a copy's spec to its share. */
import type { KubeObject } from '#src/api/object.ts';
import { parseQuantity, quantityMilliValue, quantityWholeValue } from '#src/api/quantity.ts';
import type { ClusterName } from '#src/federation/shared-records.ts';
import type { FreeNodeResources } from '../placement/member.ts';
import type { ClusterPlacementRecord, ClusterReplicaShare, PropagatedObjectRecord } from './records.ts';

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

/**
 * The desired replica count of an object. Undefined for kinds without replicas, where each cluster gets a full copy of
 * the object.
 */
export function desiredWorkloadReplicas(object: KubeObject): number | undefined {
  const { kind, spec = {} } = object as Workload;
  if (kind === 'Deployment' || kind === 'ReplicaSet' || kind === 'StatefulSet') return spec.replicas ?? 1;
  if (kind !== 'Job') return undefined;
  const parallelism = spec.parallelism ?? 1;
  return Math.min(parallelism, spec.completions ?? parallelism);
}

/** The spec changes that reduce an object to one cluster's share. `total` is the number of replicas in all clusters. */
export function specChangesForReplicaShare(
  object: KubeObject,
  share: ClusterReplicaShare,
  total: number,
  ordinal = 0,
): Record<string, unknown> {
  const { kind, spec = {} } = object as Workload;
  const { replicas } = share;
  if (kind === 'StatefulSet') return ordinal === 0 ? { replicas } : { replicas, ordinals: { start: ordinal } };
  if (kind === 'Deployment' || kind === 'ReplicaSet') return { replicas };
  if (kind !== 'Job' || total === 0) return {};
  if (replicas === 0) return { suspend: true };
  const completions = spec.completions === undefined ? undefined : Math.ceil((spec.completions * replicas) / total);
  return { parallelism: replicas, ...(completions === undefined ? {} : { completions }) };
}

/** Whether the replicas are divided among the clusters, instead of duplicated in each. */
export function hasDividedReplicas({ policy }: PropagatedObjectRecord): boolean {
  const scheduling = policy?.spec.placement?.replicaScheduling;
  return scheduling !== undefined && scheduling.replicaSchedulingType !== 'Duplicated';
}

/**
 * Returns how many of its running replicas a cluster keeps. After a scale-up the placement lags behind for a while, and
 * running replicas that are not placed yet must not be removed in the meantime. The lag is detected by comparing
 * replica counts and not generations: the placement may have been planned for an edit that was later reverted, which
 * leaves the generation unchanged.
 */
export function replicasKeptInCluster(
  record: PropagatedObjectRecord,
  placement: Placed,
  cluster: ClusterName,
  has: number,
): number {
  const share = (placement.shares[cluster] ?? placement.lost?.[cluster])?.replicas ?? 0;
  const wanted = desiredWorkloadReplicas(record.object);
  // Jobs are excluded, because keeping extra replicas would also change each copy's `completions`.
  if (wanted === undefined || record.object.kind === 'Job' || placement.reason !== 'Success') return share;
  const placed = hasDividedReplicas(record)
    ? Object.values(placement.shares).reduce((sum, { replicas }) => sum + replicas, 0)
    : share;
  return Math.max(share, Math.min(has, share + wanted - placed));
}

type Placed = Pick<ClusterPlacementRecord, 'shares' | 'lost' | 'reason'>;

/** The resource requests of one replica, with `cpu` in millicores. */
export function replicaResourceRequests(object: KubeObject): FreeNodeResources {
  const amounts: FreeNodeResources = {};
  for (const { resources } of (object as Workload).spec?.template?.spec?.containers ?? []) {
    for (const [name, text] of Object.entries(resources?.requests ?? {})) {
      const quantity = parseQuantity(text);
      amounts[name] =
        (amounts[name] ?? 0) + (name === 'cpu' ? quantityMilliValue(quantity) : quantityWholeValue(quantity));
    }
  }
  return amounts;
}
