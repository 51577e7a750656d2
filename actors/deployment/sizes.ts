/**
 * Computes the replicas of each ReplicaSet of a Deployment: in a rollout, and when the number changes in the middle of one.
 * Pure.
 * After kubernetes/pkg/controller/deployment (rolling.go, sync.go, util), 1.36.
 */
import { resolvePercent } from '#src/api/disruptions.ts';
import type { Deployment, ReplicaSet } from '#src/api/objects/workloads.ts';
import { equalAsWritten } from '#src/api/defaults.ts';
import { controllerReference } from '#src/api/object.ts';
import type { PodTemplateSpec } from '#src/api/objects/pod.ts';
import { LAST_APPLIED_ANNOTATION, REVISION_ANNOTATION } from '#src/api/well-known.ts';

const DESIRED_REPLICAS = 'deployment.kubernetes.io/desired-replicas';
const MAX_REPLICAS = 'deployment.kubernetes.io/max-replicas';

export interface ScaleStep {
  readonly name: string;
  readonly from: number;
  readonly to: number;
}

export const wanted = (set: ReplicaSet) => set.spec?.replicas ?? 1;
/** A status may lag behind the size it was last given; counting more than that would remove too many. */
const available = (set: ReplicaSet) => Math.min(set.status?.availableReplicas ?? 0, wanted(set));
const sum = (numbers: readonly number[]) => numbers.reduce((total, n) => total + n, 0);
export const step = (set: ReplicaSet, to: number): ScaleStep => ({
  name: set.metadata.name ?? '',
  from: wanted(set),
  to,
});

export interface Fenceposts {
  readonly maxSurge: number;
  readonly maxUnavailable: number;
}

/** Surge rounds up, unavailable down; both zero would never move, so one may be missing (ResolveFenceposts). */
export function fenceposts(deployment: Deployment): Fenceposts {
  const replicas = deployment.spec?.replicas ?? 1;
  // With Recreate no Pod may be left for a while, but the Deployment is available only with all.
  if (deployment.spec?.strategy?.type === 'Recreate') return { maxSurge: 0, maxUnavailable: 0 };
  const rolling = deployment.spec?.strategy?.rollingUpdate;
  const maxSurge = resolvePercent(rolling?.maxSurge ?? '25%', replicas, 'up') ?? 0;
  const maxUnavailable = resolvePercent(rolling?.maxUnavailable ?? '25%', replicas, 'down') ?? 0;
  if (maxSurge === 0 && maxUnavailable === 0) return { maxSurge: 0, maxUnavailable: Math.min(1, replicas) };
  return { maxSurge, maxUnavailable: Math.min(maxUnavailable, replicas) };
}

export function scaleUpNew(
  deployment: Deployment,
  fresh: ReplicaSet,
  old: readonly ReplicaSet[],
): ScaleStep | undefined {
  const replicas = deployment.spec?.replicas ?? 1;
  const now = wanted(fresh);
  if (now === replicas) return undefined;
  if (now > replicas) return step(fresh, replicas);
  const room = replicas + fenceposts(deployment).maxSurge - sum([now, ...old.map(wanted)]);
  return room <= 0 ? undefined : step(fresh, now + Math.min(room, replicas - now));
}

/** First the unhealthy, which cost no availability, then as many as availability allows; oldest first. */
export function scaleDownOld(deployment: Deployment, fresh: ReplicaSet, old: readonly ReplicaSet[]): ScaleStep[] {
  const oldTotal = sum(old.map(wanted));
  if (oldTotal === 0) return [];
  const replicas = deployment.spec?.replicas ?? 1;
  const minAvailable = replicas - fenceposts(deployment).maxUnavailable;
  const freshUnavailable = wanted(fresh) - available(fresh);
  const removable = sum([wanted(fresh), ...old.map(wanted)]) - minAvailable - freshUnavailable;
  if (removable <= 0) return [];

  const target = new Map(old.map((set) => [set, wanted(set)]));
  let unhealthyLeft = removable;
  for (const set of old.toSorted(byAge)) {
    const unhealthy = Math.max(0, wanted(set) - available(set));
    const less = Math.min(unhealthyLeft, unhealthy);
    target.set(set, wanted(set) - less);
    unhealthyLeft -= less;
  }
  let spare = sum([available(fresh), ...old.map(available)]) - minAvailable;
  for (const set of old.toSorted(byAge)) {
    const left = target.get(set) ?? 0;
    // Unhealthy Pods were not available, so their removal above does not reduce `spare`.
    const less = Math.max(0, Math.min(spare, left));
    target.set(set, left - less);
    spare -= less;
  }
  return old.filter((set) => target.get(set) !== wanted(set)).map((set) => step(set, target.get(set) ?? 0));
}

/** The desired number changed since the ReplicaSets were last sized. */
export function isScalingEvent(deployment: Deployment, replicaSets: readonly ReplicaSet[]): boolean {
  return replicaSets.some((set) => sizedForOther(deployment, set));
}

export function sizedForOther(deployment: Deployment, set: ReplicaSet): boolean {
  const desired = set.metadata.annotations?.[DESIRED_REPLICAS];
  return wanted(set) > 0 && desired !== undefined && Number(desired) !== (deployment.spec?.replicas ?? 1);
}

/** Spreads a change of size over ReplicaSets in proportion to theirs, as in the middle of a rollout (sync.go scale). */
export function proportionalScale(
  deployment: Deployment,
  fresh: ReplicaSet | undefined,
  old: readonly ReplicaSet[],
): ScaleStep[] {
  const replicas = deployment.spec?.replicas ?? 1;
  const all = [...(fresh === undefined ? [] : [fresh]), ...old];
  const active = all.filter((set) => wanted(set) > 0);
  const only =
    active.length === 0 ? (fresh ?? old.toSorted(byAge).at(-1)) : active.length === 1 ? active[0] : undefined;
  if (only !== undefined) return wanted(only) === replicas ? [] : [step(only, replicas)];
  if (fresh !== undefined && wanted(fresh) === replicas && available(fresh) === replicas) {
    return old.filter((set) => wanted(set) > 0).map((set) => step(set, 0));
  }
  if (active.length === 0 || deployment.spec?.strategy?.type === 'Recreate') return [];

  const total = sum(all.map(wanted));
  const allowed = replicas > 0 ? replicas + fenceposts(deployment).maxSurge : 0;
  const toAdd = allowed - total;
  // Larger first; when growing newer first, when shrinking older first.
  const order = active.toSorted((a, b) => wanted(b) - wanted(a) || (toAdd > 0 ? byAge(b, a) : byAge(a, b)));
  const target = new Map<ReplicaSet, number>();
  let added = 0;
  for (const set of order) {
    const share = toAdd === 0 ? 0 : proportion(deployment, set, { toAdd, added, allowed });
    target.set(set, wanted(set) + share);
    added += share;
  }
  const first = order[0];
  if (first !== undefined && toAdd !== 0) {
    target.set(first, Math.max(0, (target.get(first) ?? 0) + toAdd - added));
  }
  return order.filter((set) => target.get(set) !== wanted(set)).map((set) => step(set, target.get(set) ?? 0));
}

function proportion(
  deployment: Deployment,
  set: ReplicaSet,
  { toAdd, added, allowed }: { toAdd: number; added: number; allowed: number },
): number {
  if (wanted(set) === 0 || toAdd === added) return 0;
  const before = Number(set.metadata.annotations?.[MAX_REPLICAS] ?? 0) || (deployment.status?.replicas ?? 0);
  const size = before === 0 ? wanted(set) : Math.round((wanted(set) * allowed) / before);
  const share = size - wanted(set);
  const left = toAdd - added;
  return toAdd > 0 ? Math.min(share, left) : Math.max(share, left);
}

/** The annotations a resized ReplicaSet carries: what it was sized for. */
export function sizeAnnotations(deployment: Deployment): Record<string, string> {
  const replicas = deployment.spec?.replicas ?? 1;
  return {
    [DESIRED_REPLICAS]: String(replicas),
    [MAX_REPLICAS]: String(replicas + fenceposts(deployment).maxSurge),
  };
}

function byAge(a: ReplicaSet, b: ReplicaSet): number {
  const left = a.metadata.creationTimestamp ?? '';
  const right = b.metadata.creationTimestamp ?? '';
  if (left !== right) return left < right ? -1 : 1;
  return (a.metadata.name ?? '') < (b.metadata.name ?? '') ? -1 : 1;
}

// The ReplicaSets of a Deployment as a history: which is of the template as it is now, how one is made, its revision and
// annotations, and which old ones may go. Pure. After kubernetes/pkg/controller/deployment/util, 1.36.

export const REVISION_HISTORY = 'deployment.kubernetes.io/revision-history';
export const TEMPLATE_HASH = 'pod-template-hash';
/** The length of the annotation with earlier revisions (kubectl rollout history reads only the current one). */
export const REVISION_HISTORY_CHARS_MAX = 2_000;
const DEFAULT_HISTORY_LIMIT = 10;

/** Annotations that are the Deployment's own and not its ReplicaSets'. */
const NOT_COPIED = new Set([
  LAST_APPLIED_ANNOTATION,
  REVISION_ANNOTATION,
  REVISION_HISTORY,
  DESIRED_REPLICAS,
  MAX_REPLICAS,
  'deprecated.deployment.rollback.to',
]);

export interface AnnotateStep {
  readonly name: string;
  readonly annotations: Readonly<Record<string, string>>;
  /** The Deployment's value, if the ReplicaSet has another: it may change without a new template. */
  readonly minReadySeconds?: number;
}

/**
 * The ReplicaSet whose template is the Deployment's. An earlier release may have made several, which differ in empty fields
 * alone: then the newest revision, which is the one that has the Pods, and of equals the oldest.
 */
export function newReplicaSet(deployment: Deployment, replicaSets: readonly ReplicaSet[]): ReplicaSet | undefined {
  const template = withoutHash(deployment.spec?.template);
  const isSame = (set: ReplicaSet): boolean =>
    equalAsWritten('io.k8s.api.core.v1.PodTemplateSpec', withoutHash(set.spec?.template), template);
  return replicaSets.filter(isSame).toSorted((a, b) => Number(revisionOf(b) - revisionOf(a)) || byAge(a, b))[0];
}

function withoutHash(template: PodTemplateSpec | undefined): PodTemplateSpec | undefined {
  const { [TEMPLATE_HASH]: _, ...labels } = template?.metadata?.labels ?? {};
  if (template === undefined) return undefined;
  // Clients write `creationTimestamp: null` into templates, or not; it means nothing.
  const { creationTimestamp: __, ...metadata } = template.metadata ?? {};
  return { ...template, metadata: { ...metadata, labels } };
}

/** Old ReplicaSets without Pods, oldest revision first, beyond the limit. */
export function prunable(deployment: Deployment, old: readonly ReplicaSet[]): string[] {
  const limit = deployment.spec?.revisionHistoryLimit ?? DEFAULT_HISTORY_LIMIT;
  const empty = old.filter((set) => set.metadata.deletionTimestamp === undefined);
  const excess = empty.length - limit;
  if (excess <= 0) return [];
  return empty
    .toSorted((a, b) => Number(revisionOf(a) - revisionOf(b)))
    .slice(0, excess)
    .filter(
      (set) =>
        wanted(set) === 0 &&
        (set.status?.replicas ?? 0) === 0 &&
        (set.metadata.generation ?? 0) <= (set.status?.observedGeneration ?? 0),
    )
    .map((set) => set.metadata.name ?? '');
}

/** An int64 in Kubernetes: other clients write numbers past 2^53 there. */
export function revisionOf(object: ReplicaSet | Deployment): bigint {
  const text = object.metadata.annotations?.[REVISION_ANNOTATION] ?? '';
  return /^\d{1,19}$/.test(text) ? BigInt(text) : 0n;
}

function nextRevision(replicaSets: readonly ReplicaSet[]): bigint {
  return replicaSets.map(revisionOf).reduce((most, revision) => (revision > most ? revision : most), 0n) + 1n;
}

/** The revision, and the annotations that ReplicaSets copy from their Deployment. */
export function annotations(
  deployment: Deployment,
  fresh: ReplicaSet | undefined,
  old: readonly ReplicaSet[],
): { steps: AnnotateStep[]; revision: string | undefined } {
  const steps: AnnotateStep[] = [];
  if (fresh === undefined) return { steps, revision: undefined };
  const next = nextRevision(old);
  const has = fresh.metadata.annotations ?? {};
  // An old template taken back (rollout undo) becomes the newest revision; its former numbers are kept for people.
  const revision = revisionOf(fresh) < next ? String(next) : String(revisionOf(fresh));
  const want: Record<string, string> = { ...copied(deployment), [REVISION_ANNOTATION]: revision };
  if (has[REVISION_ANNOTATION] !== undefined && has[REVISION_ANNOTATION] !== revision) {
    const history = [...(has[REVISION_HISTORY]?.split(',') ?? []), has[REVISION_ANNOTATION]];
    while (history.join(',').length > REVISION_HISTORY_CHARS_MAX) history.shift();
    want[REVISION_HISTORY] = history.join(',');
  }
  const differing = Object.fromEntries(Object.entries(want).filter(([key, value]) => has[key] !== value));
  const { minReadySeconds = 0 } = deployment.spec ?? {};
  const waits = minReadySeconds === (fresh.spec?.minReadySeconds ?? 0) ? {} : { minReadySeconds };
  if (Object.keys({ ...differing, ...waits }).length > 0)
    steps.push({ name: fresh.metadata.name ?? '', annotations: differing, ...waits });
  return {
    steps,
    revision: deployment.metadata.annotations?.[REVISION_ANNOTATION] === revision ? undefined : revision,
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
  const room = Math.max(0, replicas + fenceposts(deployment).maxSurge - sum(replicaSets.map(wanted)));
  const labels = { ...spec?.template.metadata?.labels, [TEMPLATE_HASH]: hash };
  return {
    apiVersion: 'apps/v1',
    kind: 'ReplicaSet',
    metadata: {
      name: nameWithHash(metadata.name ?? '', hash),
      namespace: metadata.namespace ?? '',
      labels,
      annotations: {
        ...copied(deployment),
        ...sizeAnnotations(deployment),
        [REVISION_ANNOTATION]: String(nextRevision(replicaSets)),
      },
      ownerReferences: [controllerReference({ ...deployment, apiVersion: 'apps/v1', kind: 'Deployment' })],
    },
    spec: {
      replicas: spec?.strategy?.type === 'Recreate' ? replicas : Math.min(replicas, room),
      ...(spec?.minReadySeconds === undefined ? {} : { minReadySeconds: spec.minReadySeconds }),
      selector: {
        ...spec?.selector,
        matchLabels: { ...spec?.selector.matchLabels, [TEMPLATE_HASH]: hash },
      },
      template: { ...spec?.template, metadata: { ...spec?.template.metadata, labels } },
    },
  };
}

const NAME_LENGTH_MAX = 253;

/** A long name is cut, so that the result is still a valid name. */
export function nameWithHash(name: string, hash: string, lengthMax = NAME_LENGTH_MAX): string {
  return `${name.slice(0, lengthMax - hash.length - 1).replace(/\.$/, '')}-${hash}`;
}

const ALPHABET = 'bcdfghjklmnpqrstvwxz2456789';

/**
 * The short name of a Pod template: equal templates give equal names on every node and in every version of this
 * program, since the name of a ReplicaSet is made of it. FNV-1a over canonical JSON, written in the letters that
 * Kubernetes uses for names (no vowels, no words). The value itself is ours: nothing compares it with kube's.
 */
export function templateHash(template: PodTemplateSpec | undefined, collisionCount = 0): string {
  let hash = 0xcbf29ce484222325n;
  for (const byte of new TextEncoder().encode(`${canonical(template)}${collisionCount > 0 ? collisionCount : ''}`)) {
    hash = BigInt.asUintN(64, (hash ^ BigInt(byte)) * 0x100000001b3n);
  }
  // Folded: FNV's high and low halves alone are weak for inputs that differ in the last letters only.
  const folded = Number((hash >> 32n) ^ (hash & 0xffffffffn));
  return String(folded)
    .split('')
    .map((digit) => ALPHABET[digit.charCodeAt(0) % ALPHABET.length])
    .join('');
}

/** JSON with sorted keys and without undefined members. */
function canonical(value: unknown): string {
  if (Array.isArray(value)) return `[${value.map(canonical).join(',')}]`;
  if (typeof value !== 'object' || value === null) return JSON.stringify(value) ?? 'null';
  const entries = Object.entries(value)
    .filter(([, member]) => member !== undefined)
    .toSorted(([a], [b]) => (a < b ? -1 : 1));
  return `{${entries.map(([key, member]) => `${JSON.stringify(key)}:${canonical(member)}`).join(',')}}`;
}
