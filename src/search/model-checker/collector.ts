/** The garbage collector in the search: it looks owners up in the store, and the production code decides on each dependent. */
import {
  decideOnDependent,
  FOREGROUND_FINALIZER,
  type GarbageDecision,
  isWaitingOwner,
  ORPHAN_FINALIZER,
  type OwnerState,
} from '#actors/controllers/garbage-decision.ts';
import { JOB_TRACKING_FINALIZER } from '#actors/job/pods.ts';
import { splitApiVersion } from '#src/api/kinds.ts';
import type { KubeObject, OwnerReference } from '#src/api/object.ts';
import { LANE_KINDS, type LaneKind, type ObjectPool, type ObjectVersion, OTHER_LANE } from './objects.ts';
import type { ActorsState } from './state.ts';

type DeletionPolicy = Extract<GarbageDecision, { do: 'delete' }>['policy'];

/** Returns what the collector does next to an object: it deletes it with this policy, or gives it this metadata. */
export function collectionOf(
  state: ActorsState,
  version: ObjectVersion,
  pool: ObjectPool,
): object | DeletionPolicy | undefined {
  const { slot, object } = version;
  const { finalizers = [], ownerReferences = [], deletionTimestamp, uid } = object.metadata ?? {};
  const isOrphaning = (reference: OwnerReference): boolean => {
    const owner = findOwner(state, reference, slot.namespace)?.metadata;
    return owner?.deletionTimestamp !== undefined && owner.finalizers?.includes(ORPHAN_FINALIZER) === true;
  };
  if (ownerReferences.some(isOrphaning)) return { ownerReferences: ownerReferences.filter((one) => !isOrphaning(one)) };
  if (deletionTimestamp === undefined) {
    const decision = decideOn(state, version, pool);
    if (decision.do === 'keep') return undefined;
    return decision.do === 'delete' ? decision.policy : { ownerReferences: decision.ownerReferences };
  }
  const done = finalizers.find((finalizer) => {
    if (finalizer === FOREGROUND_FINALIZER) return !referencesTo(state, uid).some((one) => one.blockOwnerDeletion);
    if (finalizer === ORPHAN_FINALIZER) return referencesTo(state, uid).length === 0;
    return finalizer === JOB_TRACKING_FINALIZER && !hasOwner(state, object);
  });
  return done === undefined ? undefined : { finalizers: finalizers.filter((one) => one !== done) };
}

/** Returns true if the garbage collector will delete the object. */
export const isGarbage = (state: ActorsState, version: ObjectVersion, pool: ObjectPool): boolean =>
  decideOn(state, version, pool).do === 'delete';

function decideOn(state: ActorsState, { slot, object }: ObjectVersion, { kinds }: ObjectPool): GarbageDecision {
  const { ownerReferences = [], uid } = object.metadata ?? {};
  const owners = ownerReferences.map((reference): OwnerState => {
    const owner = findOwner(state, reference, slot.namespace);
    if (owner !== undefined) return isWaitingOwner(owner) ? 'waiting' : 'solid';
    // The collector cannot look up a kind that is not served, or a namespaced owner of an object without a namespace.
    const kind = kinds.served(reference);
    return kind === undefined || (kind.namespaced && !slot.resource.namespaced) ? 'solid' : 'absent';
  });
  return decideOnDependent(object, owners, () => referencesTo(state, uid).length > 0);
}

export const hasOwner = (state: ActorsState, { metadata }: KubeObject): boolean =>
  (metadata?.ownerReferences ?? []).some((owner) => findOwner(state, owner, metadata?.namespace) !== undefined);

/** As for the real collector, the uid is not enough: name, kind, group and the dependent's namespace must fit too. */
function findOwner(
  { lanes }: ActorsState,
  { apiVersion, kind, name, uid }: OwnerReference,
  namespace: string | undefined,
): KubeObject | undefined {
  const isOwner = ({ slot, object }: ObjectVersion): boolean =>
    object.metadata?.uid === uid &&
    slot.name === name &&
    slot.kind === kind &&
    (slot.namespace ?? namespace) === namespace &&
    (slot.resource.apiVersion === apiVersion || slot.resource.group === splitApiVersion(apiVersion).group);
  // A custom kind may have the name of a built-in one.
  const own = lanes[LANE_KINDS.indexOf(kind as LaneKind)]?.store.versions.find(isOwner);
  return (own ?? lanes[OTHER_LANE]!.store.versions.find(isOwner))?.object;
}

const referencesTo = ({ lanes }: ActorsState, uid: string | undefined): OwnerReference[] =>
  lanes
    .flatMap(({ store }) => store.versions.flatMap(({ object }) => object.metadata?.ownerReferences ?? []))
    .filter((one) => one.uid === uid);
