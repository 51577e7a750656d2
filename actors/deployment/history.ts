/**
 * The revision history of a Deployment: finding or building the ReplicaSet of the current template, its revision and
 * annotations, and the old ReplicaSets that may be deleted. Pure. After kubernetes/pkg/controller/deployment/util,
 * 1.36.
 */
import { isSemanticallyEqual } from '#src/api/always-written.ts';
import { controllerReference } from '#src/api/object.ts';
import type { PodTemplateSpec } from '#src/api/objects/pod.ts';
import type { Deployment, ReplicaSet } from '#src/api/objects/workloads.ts';
import { DEPLOYMENT_REVISION_ANNOTATION, LAST_APPLIED_ANNOTATION } from '#src/api/well-known.ts';
import {
  compareReplicaSetAge,
  deploymentSizeAnnotations,
  DESIRED_REPLICAS_ANNOTATION,
  desiredReplicasOf,
  MAX_REPLICAS_ANNOTATION,
  resolveRollingUpdateLimits,
  sumNumbers,
} from './sizes.ts';
import { templateHash } from './template-hash.ts';

export const REVISION_HISTORY_ANNOTATION = 'deployment.kubernetes.io/revision-history';
export const POD_TEMPLATE_HASH_LABEL = 'pod-template-hash';
/**
 * The maximum length of the annotation that lists earlier revisions (`kubectl rollout history` reads only the current
 * one).
 */
export const REVISION_HISTORY_CHARS_MAX = 2_000;
const DEFAULT_HISTORY_LIMIT = 10;

/** The Deployment annotations that are not copied to its ReplicaSets. */
const NOT_COPIED = new Set([
  LAST_APPLIED_ANNOTATION,
  DEPLOYMENT_REVISION_ANNOTATION,
  REVISION_HISTORY_ANNOTATION,
  DESIRED_REPLICAS_ANNOTATION,
  MAX_REPLICAS_ANNOTATION,
  'deprecated.deployment.rollback.to',
]);

export interface ReplicaSetAnnotationUpdate {
  readonly name: string;
  readonly annotations: Readonly<Record<string, string>>;
  /** The Deployment's minReadySeconds, if the ReplicaSet's differs. It may change without a new template. */
  readonly minReadySeconds?: number;
}

/**
 * Returns the ReplicaSet whose template equals the Deployment's. An earlier release may have created several that
 * differ only in empty fields. Then the highest revision wins, since it has the Pods, and among equal revisions the
 * oldest.
 */
export function findNewReplicaSet(deployment: Deployment, replicaSets: readonly ReplicaSet[]): ReplicaSet | undefined {
  const template = withoutHash(deployment.spec?.template);
  const isSame = (set: ReplicaSet): boolean =>
    isSemanticallyEqual('io.k8s.api.core.v1.PodTemplateSpec', withoutHash(set.spec?.template), template);
  return replicaSets
    .filter(isSame)
    .toSorted((a, b) => Number(deploymentRevisionOf(b) - deploymentRevisionOf(a)) || compareReplicaSetAge(a, b))[0];
}

function withoutHash(template: PodTemplateSpec | undefined): PodTemplateSpec | undefined {
  const { [POD_TEMPLATE_HASH_LABEL]: _, ...labels } = template?.metadata?.labels ?? {};
  if (template === undefined) return undefined;
  // Ignore `creationTimestamp`, which some clients write into templates as null.
  const { creationTimestamp: __, ...metadata } = template.metadata ?? {};
  return { ...template, metadata: { ...metadata, labels } };
}

/** Returns the names of the old ReplicaSets beyond revisionHistoryLimit that have no Pods, oldest revision first. */
export function prunableReplicaSetNames(deployment: Deployment, old: readonly ReplicaSet[]): string[] {
  const limit = deployment.spec?.revisionHistoryLimit ?? DEFAULT_HISTORY_LIMIT;
  const empty = old.filter((set) => set.metadata.deletionTimestamp === undefined);
  const excess = empty.length - limit;
  if (excess <= 0) return [];
  return empty
    .toSorted((a, b) => Number(deploymentRevisionOf(a) - deploymentRevisionOf(b)))
    .slice(0, excess)
    .filter(
      (set) =>
        desiredReplicasOf(set) === 0 &&
        (set.status?.replicas ?? 0) === 0 &&
        (set.metadata.generation ?? 0) <= (set.status?.observedGeneration ?? 0),
    )
    .map((set) => set.metadata.name ?? '');
}

/**
 * Returns the revision annotation as a bigint. It is an int64 in Kubernetes, and other clients write values above 2^53.
 */
export function deploymentRevisionOf(object: ReplicaSet | Deployment): bigint {
  const text = object.metadata.annotations?.[DEPLOYMENT_REVISION_ANNOTATION] ?? '';
  return /^\d{1,19}$/.test(text) ? BigInt(text) : 0n;
}

function nextRevision(replicaSets: readonly ReplicaSet[]): bigint {
  return replicaSets.map(deploymentRevisionOf).reduce((most, revision) => (revision > most ? revision : most), 0n) + 1n;
}

/** Plans the revision number, and the annotations that ReplicaSets copy from their Deployment. */
export function planRevisionAnnotations(
  deployment: Deployment,
  fresh: ReplicaSet | undefined,
  old: readonly ReplicaSet[],
): { steps: ReplicaSetAnnotationUpdate[]; revision: string | undefined } {
  const steps: ReplicaSetAnnotationUpdate[] = [];
  if (fresh === undefined) return { steps, revision: undefined };
  const next = nextRevision(old);
  const has = fresh.metadata.annotations ?? {};
  // A template restored by `rollout undo` becomes the newest revision. Its former numbers are kept for users to read.
  const revision = deploymentRevisionOf(fresh) < next ? String(next) : String(deploymentRevisionOf(fresh));
  const want: Record<string, string> = { ...copied(deployment), [DEPLOYMENT_REVISION_ANNOTATION]: revision };
  if (has[DEPLOYMENT_REVISION_ANNOTATION] !== undefined && has[DEPLOYMENT_REVISION_ANNOTATION] !== revision) {
    const history = [...(has[REVISION_HISTORY_ANNOTATION]?.split(',') ?? []), has[DEPLOYMENT_REVISION_ANNOTATION]];
    while (history.join(',').length > REVISION_HISTORY_CHARS_MAX) history.shift();
    want[REVISION_HISTORY_ANNOTATION] = history.join(',');
  }
  const differing = Object.fromEntries(Object.entries(want).filter(([key, value]) => has[key] !== value));
  const { minReadySeconds = 0 } = deployment.spec ?? {};
  const waits = minReadySeconds === (fresh.spec?.minReadySeconds ?? 0) ? {} : { minReadySeconds };
  if (Object.keys({ ...differing, ...waits }).length > 0)
    steps.push({ name: fresh.metadata.name ?? '', annotations: differing, ...waits });
  return {
    steps,
    revision: deployment.metadata.annotations?.[DEPLOYMENT_REVISION_ANNOTATION] === revision ? undefined : revision,
  };
}

function copied(deployment: Deployment): Record<string, string> {
  return Object.fromEntries(
    Object.entries(deployment.metadata.annotations ?? {}).filter(([key]) => !NOT_COPIED.has(key)),
  );
}

export function makeReplicaSet(deployment: Deployment, replicaSets: readonly ReplicaSet[]): ReplicaSet {
  const { metadata, spec } = deployment;
  const hash = templateHash(withoutHash(spec?.template), deployment.status?.collisionCount);
  const replicas = spec?.replicas ?? 1;
  const room = Math.max(
    0,
    replicas + resolveRollingUpdateLimits(deployment).maxSurge - sumNumbers(replicaSets.map(desiredReplicasOf)),
  );
  const labels = { ...spec?.template.metadata?.labels, [POD_TEMPLATE_HASH_LABEL]: hash };
  return {
    apiVersion: 'apps/v1',
    kind: 'ReplicaSet',
    metadata: {
      name: nameWithHash(metadata.name ?? '', hash),
      namespace: metadata.namespace ?? '',
      labels,
      annotations: {
        ...copied(deployment),
        ...deploymentSizeAnnotations(deployment),
        [DEPLOYMENT_REVISION_ANNOTATION]: String(nextRevision(replicaSets)),
      },
      ownerReferences: [controllerReference({ ...deployment, apiVersion: 'apps/v1', kind: 'Deployment' })],
    },
    spec: {
      replicas: spec?.strategy?.type === 'Recreate' ? replicas : Math.min(replicas, room),
      ...(spec?.minReadySeconds === undefined ? {} : { minReadySeconds: spec.minReadySeconds }),
      selector: {
        ...spec?.selector,
        matchLabels: { ...spec?.selector.matchLabels, [POD_TEMPLATE_HASH_LABEL]: hash },
      },
      template: { ...spec?.template, metadata: { ...spec?.template.metadata, labels } },
    },
  };
}

const NAME_LENGTH_MAX = 253;

/** Appends a hash to a name, truncating the name so that the result is still valid. */
export function nameWithHash(name: string, hash: string, lengthMax = NAME_LENGTH_MAX): string {
  return `${name.slice(0, lengthMax - hash.length - 1).replace(/\.$/, '')}-${hash}`;
}
