/**
 * Which policy of a federation decides about an object: the one that has it already, then those of its namespace, then those of the whole
 * cluster.
 */
import { controllerOf, deepEqual, type KubeObject } from './object.ts';
import type { LabelSelector } from './objects/reference.ts';
import { labelSelectorMatcher } from './selectors.ts';
import {
  ACCOUNT_TOKEN_TYPE,
  HERE_ANNOTATION,
  STATUS_HERE_ANNOTATION,
  TAKEN_ANNOTATION,
  CHANGES_ANNOTATION,
  FEDERATION_MANAGER,
  HOME_LABEL,
} from './well-known.ts';
import { withEmptied } from './patch/emptied.ts';
import { applyMergePatch } from './patch/merge-patch.ts';
import { typeNameOf } from './kinds.ts';
import { strategicDifference } from './patch/strategic-difference.ts';
import { sha256, toHex } from '#src/base/sha256.ts';

export interface ResourceSelector {
  apiVersion: string;
  kind: string;
  namespace?: string;
  name?: string;
  labelSelector?: LabelSelector;
}

/** What counts here of a PropagationPolicy, or of a ClusterPropagationPolicy, which has no namespace. */
export interface Claimant extends KubeObject {
  spec: { resourceSelectors: ResourceSelector[]; priority?: number; preemption?: 'Always' | 'Never' } & Suspending;
}

interface Suspending {
  suspension?: { dispatching?: boolean; dispatchingOnClusters?: { clusterNames?: string[] } };
}

/** What runs in the cluster stays as it is, and nothing new begins there. */
export function isSuspendedIn({ suspension }: Suspending, cluster: string | undefined): boolean {
  const { dispatching, dispatchingOnClusters } = suspension ?? {};
  if (dispatching === true) return true;
  return cluster !== undefined && dispatchingOnClusters?.clusterNames?.includes(cluster) === true;
}

/** Namespaces whose objects stay in their cluster. */
const OWN_NAMESPACES = /^(kube-.*|karmada-system|karmada-cluster|karmada-es-.*)$/u;
/** Groups whose objects describe the federation itself. */
const OWN_GROUPS = /(^|\.)karmada\.io\//u;

/** The ConfigMap with the certificate of the cluster's own authority. */
const OWN_AUTHORITY = 'kube-root-ca.crt';

export const mayTravel = (object: KubeObject): boolean => {
  const { apiVersion = '', kind, metadata = {} } = object;
  return (
    !OWN_GROUPS.test(apiVersion) &&
    !OWN_NAMESPACES.test((kind === 'Namespace' ? metadata.name : metadata.namespace) ?? '') &&
    !isMadeHere(object)
  );
};

/** What each cluster makes by itself, such as the ReplicaSets of a Deployment. What an operator makes of its own kinds travels. */
const isMadeHere = (object: KubeObject & { type?: string }): boolean =>
  controllerOf(object)?.apiVersion.includes('.') === false ||
  (object.kind === 'ConfigMap' && object.metadata?.name === OWN_AUTHORITY) ||
  (object.kind === 'Secret' && object.type === ACCOUNT_TOKEN_TYPE);

/** How precisely a policy names an object: the higher, the more. */
const BY_NAME = 3;
const BY_LABELS = 2;
const BY_KIND = 1;

const isNamespaced = (policy: Claimant): boolean => policy.metadata?.namespace !== undefined;

function precision(selector: ResourceSelector, object: KubeObject): number {
  const { apiVersion, kind, metadata = {} } = object;
  if (selector.apiVersion !== apiVersion || selector.kind !== kind) return 0;
  if (selector.namespace !== undefined && selector.namespace !== '' && selector.namespace !== metadata.namespace)
    return 0;
  if (selector.name !== undefined && selector.name !== '') return selector.name === metadata.name ? BY_NAME : 0;
  if (selector.labelSelector === undefined || deepEqual(selector.labelSelector, {})) return BY_KIND;
  return labelSelectorMatcher(selector.labelSelector).matches(metadata.labels) ? BY_LABELS : 0;
}

/** 0: the selectors do not name the object. */
export function selects(selectors: ResourceSelector[], object: KubeObject): number {
  return Math.max(0, ...selectors.map((one) => precision(one, object)));
}

/** `holder`: the uid of the policy that decides today. It keeps the object unless another one may take it. */
export function decidingPolicy<P extends Claimant>(
  object: KubeObject,
  policies: readonly P[],
  holder?: string,
): P | undefined {
  if (!mayTravel(object)) return undefined;
  const namespace = object.metadata?.namespace;
  const fitting = policies
    .filter((one) => one.metadata?.deletionTimestamp === undefined)
    .filter((one) => !isNamespaced(one) || one.metadata?.namespace === namespace)
    .map((policy) => ({ policy, precision: selects(policy.spec.resourceSelectors, object) }))
    .filter((one) => one.precision > 0)
    .toSorted(
      (a, b) =>
        Number(isNamespaced(b.policy)) - Number(isNamespaced(a.policy)) ||
        priorityOf(b.policy) - priorityOf(a.policy) ||
        b.precision - a.precision ||
        ((a.policy.metadata?.name ?? '') < (b.policy.metadata?.name ?? '') ? -1 : 1),
    )
    .map(({ policy }) => policy);
  const held = fitting.find((one) => one.metadata?.uid === holder);
  if (holder === undefined || held === undefined) return fitting[0];
  return fitting.find((one) => mayTake(one, held)) ?? held;
}

const priorityOf = (policy: Claimant): number => policy.spec.priority ?? 0;

/** A policy takes an object from another one only if it says so and is more important. */
function mayTake(policy: Claimant, held: Claimant): boolean {
  if (policy === held || policy.spec.preemption !== 'Always') return false;
  if (isNamespaced(policy) !== isNamespaced(held)) return isNamespaced(policy);
  return priorityOf(policy) > priorityOf(held);
}

// Objects that a federation spreads over clusters. In the cluster where such an object was written, its spec and status speak of all
// clusters together, and annotations say what is meant for this one. Controllers see only the latter, and write their status there.

const known = new WeakMap<KubeObject, KubeObject>();
/** What `asHere` has made. */
const shown = new WeakSet<KubeObject>();

/** The object as it is meant for this cluster. Other objects are returned as they are. */
export function asHere<T extends KubeObject>(object: T): T {
  const {
    [HERE_ANNOTATION]: patch,
    [STATUS_HERE_ANNOTATION]: status,
    [TAKEN_ANNOTATION]: _receipts,
    ...annotations
  } = object.metadata?.annotations ?? {};
  if (patch === undefined) return object;
  const found = known.get(object);
  if (found !== undefined) return found as T;
  const changed = applyMergePatch(object, parsed(patch)) as T;
  // What its controller makes of it, such as a ReplicaSet, takes over the annotations.
  const here = { ...changed, metadata: { ...changed.metadata, annotations }, status: parsed(status) };
  known.set(object, here);
  shown.add(here);
  return here;
}

/** An annotation that somebody has damaged is as good as none; the federation writes it again. */
function parsed(text: string | undefined): unknown {
  if (text === undefined) return undefined;
  try {
    return JSON.parse(text) as unknown;
  } catch {
    return undefined;
  }
}

/** What makes an object run nothing where it was written, while it runs elsewhere. */
export function nothingOfSpec({ kind }: { kind?: string }): Record<string, unknown> {
  if (kind === 'Deployment' || kind === 'ReplicaSet' || kind === 'StatefulSet') return { replicas: 0 };
  if (kind === 'Job' || kind === 'CronJob') return { suspend: true };
  if (kind === 'DaemonSet') return { template: { spec: { nodeSelector: { 'kontiki/elsewhere': 'true' } } } };
  return {};
}

/** Returns true for what `asHere` has made of an object, and not for objects that are the same everywhere. */
export const isAsHere = (object: KubeObject): boolean => shown.has(object);

// What people change in the copy of an object that runs in several clusters is meant for all of them. It is noted on the copy in the same
// write, so that nothing is lost when the object changes elsewhere at that moment, or this cluster is cut off from the others.

/** A cluster that is cut off for long keeps at most so much beside a copy. What is older than that is told as one change. */
const CHANGES_CHARS_MAX = 64 * 1024;

/** Of other kinds a server adds more than the defaults, which is no change that anybody has asked for. */
export const EDITABLE: ReadonlySet<string> = new Set([
  'Deployment',
  'StatefulSet',
  'DaemonSet',
  'Job',
  'CronJob',
  'ConfigMap',
  'Secret',
]);

export interface CopyChange {
  /** The resourceVersion of the copy before it. */
  id: string;
  /** A strategic merge patch. Absent: the whole copy is as people want it. */
  patch?: Record<string, unknown>;
}

/** The changes that are noted on a copy, the oldest first. */
export function changesOf({ metadata }: KubeObject): CopyChange[] {
  const text = metadata?.annotations?.[CHANGES_ANNOTATION];
  if (text?.startsWith('[') !== true) return [];
  try {
    return JSON.parse(text) as CopyChange[];
  } catch {
    return []; // Somebody has damaged it.
  }
}

/** Those after the one with this id. */
export function changesAfter(changes: CopyChange[], id: string | undefined): CopyChange[] {
  return changes.slice(changes.findIndex((one) => one.id === id) + 1);
}

/** Labels and all that is not metadata. Annotations are left out: programs note there what concerns one cluster. */
function spoken(object: KubeObject): Record<string, unknown> {
  const { metadata = {}, apiVersion: _version, kind: _kind, status: _own, ...fields } = object as KubeObject & Fields;
  const { [HOME_LABEL]: _home, ...labels } = metadata.labels ?? {};
  return { ...fields, metadata: { labels } };
}

const homeOf = ({ metadata }: KubeObject): string | undefined => metadata?.labels?.[HOME_LABEL];

interface Fields {
  status?: unknown;
}

/**
 * The annotation that a copy has after a write; undefined: none. The federation itself writes the id up to which all clusters know the
 * changes, and what came later stays noted.
 */
export function notedChanges(
  old: KubeObject,
  object: KubeObject,
  { manager, isScaled = false }: { manager: unknown; isScaled?: boolean },
): string | undefined {
  const [before, sent] = [old, object].map(({ metadata }) => metadata?.annotations?.[CHANGES_ANNOTATION]);
  const changes = changesOf(old);
  if (manager === FEDERATION_MANAGER) {
    // A write that was planned before a change was noted leaves the note.
    if (sent === undefined) return homeOf(object) === homeOf(old) ? before : undefined;
    if (sent === before || sent.startsWith('[')) return sent;
    const left = changesAfter(changes, sent);
    return left.length === 0 ? undefined : JSON.stringify(left);
  }
  const [from, to] = [spoken(old), spoken(object)];
  // A copy can be scaled to the number that it has anyway: that number is meant for all clusters.
  const same = isScaled ? { spec: { replicas: (to['spec'] as { replicas?: number }).replicas } } : undefined;
  const patch = deepEqual(from, to)
    ? same
    : strategicDifference(from, withEmptied(to, from), typeNameOf(old.apiVersion ?? '', old.kind ?? '') ?? '');
  if (patch === undefined) return before;
  const id = old.metadata?.resourceVersion ?? '';
  const text = JSON.stringify([...changes, { id, patch } satisfies CopyChange]);
  return text.length > CHANGES_CHARS_MAX ? JSON.stringify([{ id } satisfies CopyChange]) : text;
}

// Services of several clusters (KEP-1645). Each has an ordinary Service in its namespace, which gives it addresses and rules.

/** Their names end with it. */
export const CLUSTERSET_ZONE = 'clusterset.local';
/** On an EndpointSlice: the cluster that has these endpoints. */
export const SOURCE_LABEL = 'multicluster.kubernetes.io/source-cluster';
const SUFFIX = '-clusterset';
const NAME_CHARS_MAX = 63;
const HASH_DIGITS = 10;

/** The name of that Service. Long names are cut, with a hash that tells them apart. */
export function importedName(name: string): string {
  if (name.length + SUFFIX.length <= NAME_CHARS_MAX) return `${name}${SUFFIX}`;
  const hash = toHex(sha256(new TextEncoder().encode(name))).slice(0, HASH_DIGITS);
  return `${name.slice(0, NAME_CHARS_MAX - SUFFIX.length - HASH_DIGITS - 1)}-${hash}${SUFFIX}`;
}

/** The EndpointSlice of such a Service that leads to the relays, and by them to other clusters. */
export const relaySliceName = (service: string): string => `${service}-far`;
