/** Maps a change of one object to the other objects that must be reconciled because of it. */
import { deepEqual, type KubeObject } from '#src/api/object.ts';
import type { LabelSelector } from '#src/api/objects/reference.ts';
import type { ResourceRef } from '#src/api/resources.ts';
import { type LabelMatcher, lenientSelectorMatcher } from '#src/api/selectors.ts';
import { objectCacheKey } from '#src/client/object-copy.ts';
import { BY_NAMESPACE_INDEX, type Informers } from './informers.ts';
import type { TriggeringChange } from './transitions.ts';

/** Calls `wake` with the keys of the objects that a change concerns; the change itself is passed for display. */
export type ReconcileWakeSource = (
  informers: Informers,
  wake: (key: string, change?: TriggeringChange) => void,
  kind: { kind: string; resource: ResourceRef },
) => void;

/**
 * Wakes the owner of a changed object of this resource. For an object without an owner, it wakes the objects whose
 * selector matches it and that may adopt it.
 */
export function wakeOwnerOf(resource: ResourceRef): ReconcileWakeSource {
  return (informers, wake, { kind, resource: own }) => {
    informers.whole(resource).onChange(
      informers.whileActive((type, object, previous) => {
        const change: TriggeringChange = { resource, type, object, previous };
        const namespace = object.metadata?.namespace ?? '';
        for (const version of [object, previous]) {
          for (const owner of version?.metadata?.ownerReferences ?? [])
            if (owner.kind === kind) wake(`${namespace}/${owner.name}`, change);
        }
        if ((object.metadata?.ownerReferences ?? []).length > 0) return;
        // Skip status-only updates of an orphan, which are frequent: only its labels decide which object may adopt it.
        const { ownerReferences, labels } = previous?.metadata ?? {};
        const isKnown = previous !== undefined && (ownerReferences ?? []).length === 0;
        if (isKnown && deepEqual(labels ?? {}, object.metadata?.labels ?? {})) return;
        for (const other of informers.whole<Selecting>(own).byIndex(BY_NAMESPACE_INDEX, namespace))
          if (selectorOf(other, kind).matches(object.metadata?.labels)) wake(objectCacheKey(other), change);
      }),
    );
  };
}

type Selecting = KubeObject & { spec?: { selector?: LabelSelector | Record<string, string> } };

/** The selector of a ReplicationController is a map of labels. */
function selectorOf({ spec }: Selecting, kind: string): LabelMatcher {
  if (kind !== 'ReplicationController') return lenientSelectorMatcher(spec?.selector);
  return lenientSelectorMatcher({ matchLabels: spec?.selector as Record<string, string> });
}

/**
 * When an object of this resource changes, wakes the object with the same key, or with the key that `keyOf` returns.
 */
export function wakeActorWithSameKey(
  resource: ResourceRef,
  keyOf: (object: KubeObject) => string | undefined = objectCacheKey,
): ReconcileWakeSource {
  return (informers, wake) => {
    informers.whole(resource).onChange((type, object, previous) => {
      for (const version of [object, previous]) {
        const key = version === undefined ? undefined : keyOf(version);
        if (key !== undefined) wake(key, { resource, type, object, previous });
      }
    });
  };
}
