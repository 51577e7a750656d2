/** Computes what an owner cluster publishes: the objects that its policies select. Pure. */
import { findGoverningPropagationPolicy, isPropagatable, selectorMatchPrecision } from '#src/api/policy-selection.ts';
import { deepEqual, type KubeObject } from '#src/api/object.ts';
import { OWNER_CLUSTER_LABEL } from '#src/api/well-known.ts';
import type { ClusterName } from '#src/federation/shared-records.ts';
import { propagatedDependenciesOf } from '../placement/dependencies.ts';
import type { OverridePolicy } from '../placement/overrides.ts';
import type { PropagationPolicy } from '../placement/policy.ts';
import { findUnappliedEdits, type UnappliedCopyEdit } from './edit-log.ts';
import { type PropagatedObjectKey, propagatedObjectKeyOf, type PropagatedObjectRecord } from './records.ts';
import { FORMER_OWNER_CLUSTER_ANNOTATION, toPropagatedForm } from './sent-form.ts';

interface Published {
  self: ClusterName;
  /** All objects of the kinds that policies and records name, by their keys. */
  objects: Map<PropagatedObjectKey, KubeObject>;
  policies: PropagationPolicy[];
  overrides: OverridePolicy[];
  records: Map<PropagatedObjectKey, PropagatedObjectRecord>;
  /**
   * The shared records whose author could not be verified. Any that name this cluster as their owner are replaced or
   * removed.
   */
  unproven: ReadonlyMap<PropagatedObjectKey, { home: ClusterName }>;
  /** All clusters of the federation. */
  members?: ReadonlySet<ClusterName>;
}

export interface ObjectWithPendingEdits {
  object: KubeObject;
  edits: UnappliedCopyEdit[];
  /** The object's shared record without its pending edits. */
  without: PropagatedObjectRecord;
}

export interface FederationPublishPlan {
  put: Map<PropagatedObjectKey, PropagatedObjectRecord>;
  remove: PropagatedObjectKey[];
  /** The objects that still lack changes that were made to their copies. */
  behind: Map<PropagatedObjectKey, ObjectWithPendingEdits>;
  /** The objects that another cluster already propagates, each with that cluster's name. */
  taken: Map<PropagatedObjectKey, ClusterName>;
  /** The records of all objects that this cluster propagates or is about to propagate. */
  selected: Map<PropagatedObjectKey, PropagatedObjectRecord>;
  /**
   * The selected objects that were copies before this cluster was restored or rejoined, each with its owner cluster.
   * They have since been deleted in the owner cluster, and must not be propagated again.
   */
  former: Map<PropagatedObjectKey, ClusterName>;
  /** The objects whose policy waits for an override that does not exist yet. */
  held: Set<PropagatedObjectKey>;
}

/** Plans the publication of all objects, and yields after each object. */
export function* planFederationPublish(input: Published): Generator<undefined, FederationPublishPlan> {
  const { self, records } = input;
  const wanted = new Map<PropagatedObjectKey, PropagatedObjectRecord>();
  const taken = new Map<PropagatedObjectKey, ClusterName>();
  const held = new Set<PropagatedObjectKey>();
  const former = new Map<PropagatedObjectKey, ClusterName>();
  for (const [key, object] of input.objects) {
    const known = records.get(key);
    yield;
    const record = recordFor(object, input, known);
    if (record === undefined) continue;
    const { home = self } = known ?? input.unproven.get(key) ?? {};
    if (home !== self) taken.set(key, home);
    else if (known === undefined && isFormerCopy(object, input)) former.set(key, formerHomeOf(object));
    else if (record === 'held') held.add(key);
    else wanted.set(key, record);
  }
  for (const [key, record] of [...wanted])
    if (record.policy?.spec.propagateDeps === true) addNeeds(key, record, input, wanted);
  const own = [...records].filter(([, record]) => record.home === self);
  const behind = lackingEdits(own, input.objects, wanted);
  return {
    behind,
    put: new Map([...wanted].filter(([key, record]) => !behind.has(key) && !isSame(record, records.get(key)))),
    remove: [...records, ...input.unproven].flatMap(([key, { home }]) =>
      home === self && !wanted.has(key) ? [key] : [],
    ),
    taken,
    selected: wanted,
    held,
    former,
  };
}

function lackingEdits(
  own: [PropagatedObjectKey, PropagatedObjectRecord][],
  objects: Published['objects'],
  wanted: Map<PropagatedObjectKey, PropagatedObjectRecord>,
): FederationPublishPlan['behind'] {
  const behind: FederationPublishPlan['behind'] = new Map();
  for (const [key, record] of own) {
    const object = record.edits === undefined ? undefined : objects.get(key);
    const without = wanted.get(key);
    if (object === undefined || without?.uid !== record.uid) continue;
    const edits = findUnappliedEdits(record, object);
    if (edits.length > 0) behind.set(key, { object, edits, without });
  }
  return behind;
}

const isPresent = ({ metadata }: KubeObject): boolean =>
  metadata?.deletionTimestamp === undefined && metadata?.labels?.[OWNER_CLUSTER_LABEL] === undefined;

const formerHomeOf = ({ metadata }: KubeObject): ClusterName =>
  metadata?.annotations?.[FORMER_OWNER_CLUSTER_ANNOTATION] ?? '';

/**
 * Whether an object used to be a copy from a cluster that is still a member. If that owner cluster has left the
 * federation, the object belongs to this cluster instead.
 */
const isFormerCopy = (object: KubeObject, { self, members }: Published): boolean =>
  formerHomeOf(object) !== self && members?.has(formerHomeOf(object)) === true;

const compared = new WeakMap<PropagatedObjectRecord, PropagatedObjectRecord>();

/** Compares a record with the stored one, and memoizes the result. */
function isSame(record: PropagatedObjectRecord, known: PropagatedObjectRecord | undefined): boolean {
  if (known === undefined) return false;
  if (compared.get(record) === known) return true;
  const same = deepEqual(record, known);
  if (same) compared.set(record, known);
  return same;
}

type Publishable = PropagatedObjectRecord | 'held' | undefined;

const made = new WeakMap<KubeObject, { from: unknown[]; record: Publishable }>();

/**
 * The record to publish for an object, computed once for each version of the object, the policies, the overrides and
 * the shared record.
 */
function recordFor(object: KubeObject, input: Published, known: PropagatedObjectRecord | undefined): Publishable {
  const from = [input.self, input.policies, input.overrides, known];
  const before = made.get(object);
  if (before?.from.every((one, i) => one === from[i]) === true) return before.record;
  const record = isPresent(object) ? newRecordFor(object, input, known) : undefined;
  made.set(object, { from, record });
  return record;
}

/**
 * Builds an object's record; undefined if no policy has ever selected it. When its policy is deleted, the object stays
 * where it is.
 */
function newRecordFor(object: KubeObject, input: Published, known: PropagatedObjectRecord | undefined): Publishable {
  // The record of an earlier object with this name must not cause a new object to be propagated.
  const own = known?.home === input.self && known.uid === object.metadata?.uid ? known : undefined;
  const found = findGoverningPropagationPolicy(object, input.policies, own?.policy?.uid);
  if (found !== undefined && own?.policy === undefined && !hasOverrides(found, input.overrides)) return 'held';
  const generation = object.metadata?.generation ?? 0;
  const isLater = found?.spec.activationPreference === 'Lazy' && own?.generation === generation;
  const policy = found === undefined || isLater ? own?.policy : policyOf(found);
  const refused = own?.generation === generation ? own.refused : undefined;
  return policy && { ...recordOf(object, input, own), policy, ...(refused && { refused }) };
}

/** Whether the overrides that a policy depends on exist. Nothing runs until they do. */
const hasOverrides = ({ metadata, spec }: PropagationPolicy, overrides: OverridePolicy[]): boolean =>
  (spec.dependentOverrides ?? []).every((name) =>
    overrides.some((one) => one.metadata?.name === name && one.metadata.namespace === metadata?.namespace),
  );

function beganOf(object: KubeObject, own: PropagatedObjectRecord | undefined): Pick<PropagatedObjectRecord, 'began'> {
  const { availableReplicas = 0 } = (object as { status?: { availableReplicas?: number } }).status ?? {};
  const began = own === undefined ? availableReplicas : own.began;
  return began === undefined || began === 0 ? {} : { began };
}

const recordOf = (
  object: KubeObject,
  { self, overrides }: Published,
  own: PropagatedObjectRecord | undefined,
): PropagatedObjectRecord => ({
  home: self,
  ...(own?.heard && { heard: own.heard }),
  ...beganOf(object, own),
  object: toPropagatedForm(object),
  uid: object.metadata?.uid ?? '',
  generation: object.metadata?.generation ?? 0,
  overrides: overrides.filter((one) => concerns(one, object)).map(overrideOf),
});

function policyOf({ metadata = {}, spec }: PropagationPolicy): NonNullable<PropagatedObjectRecord['policy']> {
  const { uid = '', name = '', namespace } = metadata;
  return { uid, name, ...(namespace === undefined ? {} : { namespace }), spec };
}

const concerns = ({ metadata, spec }: OverridePolicy, object: KubeObject): boolean =>
  (metadata?.namespace === undefined || metadata.namespace === object.metadata?.namespace) &&
  (spec.resourceSelectors === undefined || selectorMatchPrecision(spec.resourceSelectors, object) > 0);

function overrideOf({ metadata = {}, spec }: OverridePolicy): OverridePolicy {
  const { name = '', namespace } = metadata;
  return { metadata: { name, ...(namespace === undefined ? {} : { namespace }) }, spec };
}

/**
 * Adds an object's dependencies, which are placed wherever the object is. A dependency that a policy selects directly
 * is placed by that policy as well.
 */
function addNeeds(
  key: PropagatedObjectKey,
  record: PropagatedObjectRecord,
  input: Published,
  wanted: Map<PropagatedObjectKey, PropagatedObjectRecord>,
): void {
  const { namespace = '' } = record.object.metadata ?? {};
  for (const { kind, name } of propagatedDependenciesOf(record.object)) {
    const needed = propagatedObjectKeyOf({ apiVersion: 'v1', kind, metadata: { namespace, name } });
    const object = input.objects.get(needed);
    const held = input.records.get(needed);
    if (object === undefined || !isPresent(object) || !isPropagatable(object)) continue;
    if (held === undefined && isFormerCopy(object, input)) continue;
    if (((held ?? input.unproven.get(needed))?.home ?? input.self) !== input.self) continue;
    const known = wanted.get(needed) ?? recordOf(object, input, held);
    wanted.set(needed, { ...known, neededBy: [...(known.neededBy ?? []), key].toSorted() });
  }
}
