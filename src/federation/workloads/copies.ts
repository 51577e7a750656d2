/** The form that an object has in one cluster: its share of the replicas, and what overrides change. */
import { nothingOfSpec } from '#src/api/claims.ts';
import type { KubeObject } from '#src/api/object.ts';
import {
  HOME_LABEL,
  CHANGES_ANNOTATION,
  HERE_ANNOTATION,
  LAST_APPLIED_ANNOTATION,
  REVISION_ANNOTATION,
  STATUS_HERE_ANNOTATION,
  TAKEN_ANNOTATION,
} from '#src/api/well-known.ts';
import type { Member, Amounts } from '../placement/member.ts';
import { overridden } from '../placement/overrides.ts';
import type { ClusterName } from '#src/federation/own-records.ts';
import { differenceOf } from '#src/api/patch/merge-patch.ts';
import type { ObjectRecord, PlacementRecord, Share } from './records.ts';
import { parseQuantity, quantityMilliValue, quantityValue } from '#src/api/quantity.ts';

/** On a copy: it stays when the object itself is deleted. */
export const KEEP_ANNOTATION = 'kontiki/keep';

/** As it should be in this cluster, without marks. Faults: FEDERATION_OVERRIDE. */
function formFor(record: ObjectRecord, placement: PlacementRecord, member: Member): KubeObject {
  const share = placement.shares[member.name] ?? placement.lost?.[member.name] ?? keptIn(placement, member.name);
  const { object, overrides } = record;
  if (share === undefined) return withSpec(object, nothingOfSpec(object));
  const total = Object.values(placement.shares).reduce((sum, { replicas }) => sum + replicas, 0);
  // The cluster that leads writes the placement, and cannot make more of an object than its home asks for.
  const replicas = Math.min(share.replicas, replicasOf(object) ?? Infinity);
  const changes = shareOfSpec(object, { replicas }, total, placement.ordinals?.[member.name]);
  return overridden(withSpec(object, changes), overrides, member);
}

function withSpec(object: KubeObject, changes: Record<string, unknown>): KubeObject {
  if (Object.keys(changes).length === 0) return object;
  return { ...object, spec: { ...(object as { spec?: object }).spec, ...changes } } as KubeObject;
}

/** The copy in a cluster that is not the object's home. */
export function copyFor(record: ObjectRecord, placement: PlacementRecord, member: Member): KubeObject {
  const form = withoutEnd(formFor(record, placement, member));
  // The sender may be of another release, or lie: marks and owners are the business of this cluster.
  const { metadata = {} } = asSent(form);
  const { labels, annotations, ...place } = metadata;
  const isKept = record.policy?.spec.preserveResourcesOnDeletion === true;
  return {
    ...form,
    metadata: {
      ...place,
      labels: { ...labels, ...preservedOf(record, placement), [HOME_LABEL]: record.home },
      ...(isKept ? { annotations: { ...annotations, [KEEP_ANNOTATION]: 'true' } } : annotations && { annotations }),
    },
  };
}

/** Of the labels in a placement only those count that the policy names. */
function preservedOf({ policy }: ObjectRecord, { preserved = {} }: PlacementRecord): Record<string, string> {
  const rules = policy?.spec.failover?.application?.statePreservation?.rules ?? [];
  return Object.fromEntries(
    Object.entries(preserved).filter(([name]) => rules.some(({ aliasLabelName }) => aliasLabelName === name)),
  );
}

/** How the object differs in its home cluster from what was written there; `{}` when it does not. */
export function hereFor(
  record: ObjectRecord,
  placement: PlacementRecord,
  member: Member,
  { isFinished = false }: { isFinished?: boolean } = {},
): object {
  const form = formFor(record, placement, member);
  return (differenceOf(record.object, isFinished ? form : withoutEnd(form)) ?? {}) as object;
}

/**
 * A Job is removed by itself some time after it has finished everywhere, and then at home, with all copies. A copy that went earlier would
 * come back and run again.
 */
function withoutEnd(form: KubeObject): KubeObject {
  const { kind, spec = {} } = form as KubeObject & { spec?: { ttlSecondsAfterFinished?: number } };
  if (kind !== 'Job' || spec.ttlSecondsAfterFinished === undefined) return form;
  const { ttlSecondsAfterFinished: _end, ...rest } = spec;
  return { ...form, spec: rest } as KubeObject;
}

export const isHere = (placement: PlacementRecord, cluster: ClusterName): boolean =>
  placement.shares[cluster] !== undefined ||
  placement.lost?.[cluster] !== undefined ||
  keptIn(placement, cluster) !== undefined;

/** The share of a copy that has failed, and stays for a while. */
function keptIn({ failed }: PlacementRecord, cluster: ClusterName): Share | undefined {
  const failure = failed?.[cluster];
  return failure?.isKept === true ? { replicas: failure.replicas } : undefined;
}

// How many replicas an object asks for, and how a copy says that it has another number of them.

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
function shareOfSpec(object: KubeObject, share: Share, total: number, ordinal = 0): Record<string, unknown> {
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

/** On what was a copy until its home or this cluster left the federation: when they meet again, it is one again. */
export const FORMER_HOME_ANNOTATION = 'kontiki/former-home';

const OWN_ANNOTATIONS = new Set([
  CHANGES_ANNOTATION,
  FORMER_HOME_ANNOTATION,
  HERE_ANNOTATION,
  STATUS_HERE_ANNOTATION,
  TAKEN_ANNOTATION,
  LAST_APPLIED_ANNOTATION,
  REVISION_ANNOTATION,
]);

interface Fields extends KubeObject {
  spec?: Record<string, unknown>;
  status?: unknown;
  secrets?: unknown;
}

type Clean = (object: Fields) => Fields;

const without =
  (...fields: string[]): Clean =>
  (object) => ({
    ...object,
    spec: Object.fromEntries(Object.entries(object.spec ?? {}).filter(([name]) => !fields.includes(name))),
  });

const JOB_LABELS = /(^|\/)(controller-uid|job-name)$/u;

/** A Job's selector and labels name its uid, which is another one for each copy. */
function withoutUid(object: Fields): Fields {
  const { selector, template, ...spec } = object.spec as {
    selector?: unknown;
    template?: KubeObject;
    manualSelector?: boolean;
  };
  if (spec.manualSelector === true || selector === undefined) return object;
  const labels = Object.entries(template?.metadata?.labels ?? {}).filter(([name]) => !JOB_LABELS.test(name));
  const metadata = { ...template?.metadata, labels: Object.fromEntries(labels) };
  return { ...object, spec: { ...spec, template: { ...template, metadata } } };
}

function withoutAddresses(object: Fields): Fields {
  const { clusterIP, ports, ...spec } = object.spec as { clusterIP?: string; ports?: Record<string, unknown>[] };
  const rest = without('clusterIPs', 'healthCheckNodePort')({ ...object, spec });
  return {
    ...rest,
    spec: {
      ...rest.spec,
      ...(clusterIP === 'None' ? { clusterIP } : {}),
      ...(ports === undefined ? {} : { ports: ports.map(({ nodePort: _own, ...port }) => port) }),
    },
  };
}

const CLEAN: Record<string, Clean> = {
  Job: withoutUid,
  Service: withoutAddresses,
  Pod: without('nodeName'),
  PersistentVolumeClaim: without('volumeName'),
  ServiceAccount: ({ secrets: _own, ...object }) => object,
};

/** An object as its home cluster sends it to others: without what a cluster adds by itself. */
export function asSent(object: KubeObject): KubeObject {
  const { status: _own, ...fields } = object as Fields;
  const { name, namespace, labels, annotations } = object.metadata ?? {};
  const kept = Object.entries(annotations ?? {}).filter(([key]) => !OWN_ANNOTATIONS.has(key));
  const sent: Fields = {
    ...fields,
    metadata: {
      ...(name === undefined ? {} : { name }),
      ...(namespace === undefined ? {} : { namespace }),
      ...(labels === undefined ? {} : { labels }),
      ...(kept.length === 0 ? {} : { annotations: Object.fromEntries(kept) }),
    },
  };
  return CLEAN[object.kind ?? '']?.(sent) ?? sent;
}
