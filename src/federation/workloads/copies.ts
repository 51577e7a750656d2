/**
 * Computes the desired form of a propagated object in one cluster, with its share of the replicas and its overrides
 * applied.
 */
import { buildRunNoPodsSpecPatch } from '#src/api/local-share.ts';
import type { KubeObject } from '#src/api/object.ts';
import { computeMergePatch } from '#src/api/patch/merge-patch.ts';
import { OWNER_CLUSTER_LABEL } from '#src/api/well-known.ts';
import type { ClusterName } from '#src/federation/shared-records.ts';
import type { PlacementCluster } from '../placement/member.ts';
import { applyOverridePolicies } from '../placement/overrides.ts';
import type { ClusterPlacementRecord, ClusterReplicaShare, PropagatedObjectRecord } from './records.ts';
import { desiredWorkloadReplicas, specChangesForReplicaShare } from './replicas.ts';
import { toPropagatedForm } from './sent-form.ts';

/** The annotation that marks a copy to be kept when the original object is deleted. */
export const KEEP_PROPAGATED_COPY_ANNOTATION = 'kontiki/keep';

/** The desired object in this cluster, without the federation's labels and annotations. @throws FEDERATION_OVERRIDE. */
function formFor(
  record: PropagatedObjectRecord,
  placement: ClusterPlacementRecord,
  member: PlacementCluster,
): KubeObject {
  const share = placement.shares[member.name] ?? placement.lost?.[member.name] ?? keptIn(placement, member.name);
  const { object, overrides } = record;
  if (share === undefined) return withSpec(object, buildRunNoPodsSpecPatch(object));
  const total = Object.values(placement.shares).reduce((sum, { replicas }) => sum + replicas, 0);
  // The share is capped, because the federation's leader writes the placement and must not be able to assign more
  // replicas than the owner cluster asks for.
  const replicas = Math.min(share.replicas, desiredWorkloadReplicas(object) ?? Infinity);
  const changes = specChangesForReplicaShare(object, { replicas }, total, placement.ordinals?.[member.name]);
  return applyOverridePolicies(withSpec(object, changes), overrides, member);
}

function withSpec(object: KubeObject, changes: Record<string, unknown>): KubeObject {
  if (Object.keys(changes).length === 0) return object;
  return { ...object, spec: { ...(object as { spec?: object }).spec, ...changes } } as KubeObject;
}

/** The desired copy of an object in a cluster other than its owner cluster. */
export function buildCopyForCluster(
  record: PropagatedObjectRecord,
  placement: ClusterPlacementRecord,
  member: PlacementCluster,
): KubeObject {
  const form = withoutTtl(formFor(record, placement, member));
  // This cluster sets the copy's federation metadata and owner references itself, because the sending cluster may run
  // another release or be compromised.
  const { metadata = {} } = toPropagatedForm(form);
  const { labels, annotations, ...place } = metadata;
  const isKept = record.policy?.spec.preserveResourcesOnDeletion === true;
  return {
    ...form,
    metadata: {
      ...place,
      labels: { ...labels, ...preservedOf(record, placement), [OWNER_CLUSTER_LABEL]: record.home },
      ...(isKept
        ? { annotations: { ...annotations, [KEEP_PROPAGATED_COPY_ANNOTATION]: 'true' } }
        : annotations && { annotations }),
    },
  };
}

/**
 * Returns the labels that carry a failed copy's status to its replacements (`statePreservation`), restricted to the
 * labels that the policy names.
 */
function preservedOf(
  { policy }: PropagatedObjectRecord,
  { preserved = {} }: ClusterPlacementRecord,
): Record<string, string> {
  const rules = policy?.spec.failover?.application?.statePreservation?.rules ?? [];
  return Object.fromEntries(
    Object.entries(preserved).filter(([name]) => rules.some(({ aliasLabelName }) => aliasLabelName === name)),
  );
}

/**
 * The merge patch from the object as users wrote it to its effective form in the owner cluster; `{}` if they are equal.
 */
export function ownerClusterPatch(
  record: PropagatedObjectRecord,
  placement: ClusterPlacementRecord,
  member: PlacementCluster,
  { isFinished = false }: { isFinished?: boolean } = {},
): object {
  const form = formFor(record, placement, member);
  return (computeMergePatch(record.object, isFinished ? form : withoutTtl(form)) ?? {}) as object;
}

/**
 * Removes a Job's TTL from its copy. The owner cluster deletes the Job, with all copies, some time after it has
 * finished everywhere. A copy that was deleted earlier would be recreated and run again.
 */
function withoutTtl(form: KubeObject): KubeObject {
  const { kind, spec = {} } = form as KubeObject & { spec?: { ttlSecondsAfterFinished?: number } };
  if (kind !== 'Job' || spec.ttlSecondsAfterFinished === undefined) return form;
  const { ttlSecondsAfterFinished: _end, ...rest } = spec;
  return { ...form, spec: rest } as KubeObject;
}

export const isPlacedInCluster = (placement: ClusterPlacementRecord, cluster: ClusterName): boolean =>
  placement.shares[cluster] !== undefined ||
  placement.lost?.[cluster] !== undefined ||
  keptIn(placement, cluster) !== undefined;

/** The replica share of a copy that has failed in this cluster but is temporarily kept running. */
function keptIn({ failed }: ClusterPlacementRecord, cluster: ClusterName): ClusterReplicaShare | undefined {
  const failure = failed?.[cluster];
  return failure?.isKept === true ? { replicas: failure.replicas } : undefined;
}
