/**
 * The history of a Pod template in ControllerRevisions, as StatefulSets and DaemonSets keep it and `kubectl rollout`
 * reads it.
 * Pure. After kubernetes/pkg/controller/history, 1.36.
 * Read next: actors/controllers/revisions.ts, which carries the intents out.
 */
import { isSemanticallyEqual } from '#src/api/always-written.ts';
import { controllerOf, controllerReference, deepCopy, type KubeObject } from '#src/api/object.ts';
import type { PodTemplateSpec } from '#src/api/objects/pod.ts';
import type { ControllerRevision } from '#src/api/objects/workloads.ts';
import { labelSelectorMatcher } from '#src/api/selectors.ts';
import { nameWithHash } from './deployment/history.ts';
import { templateHash } from './deployment/template-hash.ts';

/** The maximum length of a revision's name, which must fit into a label value. */
const NAME_LENGTH_MAX = 63;
/** The maximum number of name collisions that one plan skips. */
const COLLISIONS_MAX = 100;
const DEFAULT_LIMIT = 10;

export type ControllerRevisionIntent =
  | { readonly kind: 'createRevision'; readonly revision: ControllerRevision }
  /** Makes an older revision the newest, because its template is current again. */
  | { readonly kind: 'renumberRevision'; readonly revision: ControllerRevision; readonly to: number }
  | { readonly kind: 'adoptRevisions'; readonly revisions: readonly ControllerRevision[] }
  | { readonly kind: 'deleteRevisions'; readonly revisions: readonly ControllerRevision[] };

export interface ControllerRevisionsInput {
  /** The owner with its apiVersion and kind. */
  readonly owner: KubeObject & {
    apiVersion: string;
    kind: string;
    spec?: { selector?: object; template?: PodTemplateSpec };
    status?: { collisionCount?: number };
  };
  /** The revisions that the owner controls, and those in its namespace that have no owner. */
  readonly revisions: readonly ControllerRevision[];
  /** Returns true if any object in the namespace has this name, regardless of its owner. */
  readonly isTaken: (name: string) => boolean;
  /**
   * The label for the revision hash: `controller.kubernetes.io/hash` for a StatefulSet, `controller-revision-hash` for
   * a DaemonSet.
   */
  readonly hashLabel: string;
}

export interface ControllerRevisionsPlan {
  /** The owner's revisions, oldest first. */
  readonly history: readonly ControllerRevision[];
  /** The revision of the current template; undefined until it is stored. */
  readonly newest: ControllerRevision | undefined;
  /**
   * The number of revision name collisions. If it differs from the count in the status, the reconcile only writes the
   * status.
   */
  readonly collisionCount: number | undefined;
  /** The steps that must be carried out before any Pod is created. */
  readonly intents: readonly ControllerRevisionIntent[];
}

export function planControllerRevisions({
  owner,
  revisions,
  isTaken,
  hashLabel,
}: ControllerRevisionsInput): ControllerRevisionsPlan {
  const collisions = owner.status?.collisionCount;
  const uid = owner.metadata?.uid;
  const history = revisions.filter((one) => controllerOf(one)?.uid === uid).toSorted(byAge);
  const matcher = labelSelectorMatcher(owner.spec?.selector ?? {});
  const adopt = revisions.filter((one) => controllerOf(one) === undefined && matcher.matches(one.metadata.labels));
  if (owner.metadata?.deletionTimestamp !== undefined)
    return { history, newest: history.at(-1), collisionCount: collisions, intents: [] };
  if (adopt.length > 0) {
    const intents = [{ kind: 'adoptRevisions' as const, revisions: adopt }];
    return { history, newest: undefined, collisionCount: collisions, intents };
  }
  const data = revisionData(owner.spec?.template);
  const last = history.at(-1);
  // Another release may have written the same template with fewer empty fields, which is not a new revision.
  const equal = history.findLast((one) =>
    isSemanticallyEqual('io.k8s.api.core.v1.PodTemplateSpec', templateIn(one.data), templateIn(data)),
  );
  if (equal !== undefined && equal === last) return { history, newest: last, collisionCount: collisions, intents: [] };
  const revision = (last?.revision ?? 0) + 1;
  if (equal !== undefined) {
    const intents = [{ kind: 'renumberRevision' as const, revision: equal, to: revision }];
    return { history, newest: undefined, collisionCount: collisions, intents };
  }
  let collisionCount = collisions ?? 0;
  let made = revisionOf(owner, { data, revision, collisionCount, hashLabel });
  for (let tries = 0; tries < COLLISIONS_MAX && isTaken(made.metadata.name ?? ''); tries += 1) {
    collisionCount += 1;
    made = revisionOf(owner, { data, revision, collisionCount, hashLabel });
  }
  if (collisionCount !== (collisions ?? 0)) return { history, newest: undefined, collisionCount, intents: [] };
  const intents = [{ kind: 'createRevision' as const, revision: made }];
  return { history, newest: undefined, collisionCount: collisions, intents };
}

/** Returns the revisions beyond the history limit that no Pod uses, oldest first. */
export function surplusControllerRevisions(
  history: readonly ControllerRevision[],
  isLive: (revision: ControllerRevision) => boolean,
  limit = DEFAULT_LIMIT,
): ControllerRevision[] {
  const past = history.filter((one) => !isLive(one));
  return past.slice(0, Math.max(0, past.length - limit));
}

/** The template that a revision holds. */
export function podTemplateOfRevision({ data }: ControllerRevision): PodTemplateSpec {
  const { spec } = data as { spec: { template: PodTemplateSpec & { $patch?: string } } };
  const { $patch: _, ...template } = spec.template;
  return template;
}

function templateIn(data: unknown): unknown {
  return (data as { spec?: { template?: unknown } } | undefined)?.spec?.template;
}

/** Builds a revision's data: a strategic merge patch that `kubectl rollout undo` sends unchanged. */
function revisionData(template: PodTemplateSpec | undefined): unknown {
  return sorted({ spec: { template: { ...template, $patch: 'replace' } } });
}

/** Sorts keys as Go does, since `kubectl rollout undo` compares the text. */
function sorted(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(sorted);
  if (typeof value !== 'object' || value === null) return value;
  const entries = Object.entries(value).filter(([, member]) => member !== undefined);
  return Object.fromEntries(
    entries.toSorted(([a], [b]) => (a < b ? -1 : 1)).map(([key, member]) => [key, sorted(member)]),
  );
}

function revisionOf(
  owner: ControllerRevisionsInput['owner'],
  made: { data: unknown; revision: number; collisionCount: number; hashLabel: string },
): ControllerRevision {
  const { template } = owner.spec ?? {};
  const { name = '', namespace = '', annotations } = owner.metadata ?? {};
  const hash = templateHash(template, made.collisionCount);
  return {
    apiVersion: 'apps/v1',
    kind: 'ControllerRevision',
    metadata: {
      name: nameWithHash(name, hash, NAME_LENGTH_MAX),
      namespace,
      labels: { ...template?.metadata?.labels, [made.hashLabel]: hash },
      ...(annotations === undefined ? {} : { annotations: deepCopy(annotations) }),
      ownerReferences: [controllerReference(owner)],
    },
    data: made.data,
    revision: made.revision,
  };
}

function byAge(a: ControllerRevision, b: ControllerRevision): number {
  if (a.revision !== b.revision) return a.revision - b.revision;
  const left = `${a.metadata.creationTimestamp ?? ''} ${a.metadata.name ?? ''}`;
  return left < `${b.metadata.creationTimestamp ?? ''} ${b.metadata.name ?? ''}` ? -1 : 1;
}
