/** The input of a StatefulSet's plan, and the intents that the plan may contain. */
import type { OwnerReference } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { PersistentVolumeClaim } from '#src/api/objects/storage.ts';
import type { StatefulSet } from '#src/api/objects/workloads.ts';
import type { ReconcilePlan } from '../plan.ts';
import type { ControllerRevisionIntent, ControllerRevisionsInput } from '../revisions.ts';
import type { StatefulSetState } from './life.ts';

export interface StatefulSetInput extends Pick<ControllerRevisionsInput, 'revisions' | 'isTaken'> {
  readonly set: StatefulSet;
  /** The Pods that the StatefulSet owns, and the Pods of its namespace that have no owner. */
  readonly pods: readonly Pod[];
  /** Finds a claim of the namespace by its name. */
  readonly claimOf: (name: string) => PersistentVolumeClaim | undefined;
}

/** A Pod to create, with those of its claims that do not exist yet. */
export interface StatefulPodToCreate {
  readonly pod: Pod;
  readonly claims: readonly PersistentVolumeClaim[];
}

export type StatefulSetIntent =
  | ControllerRevisionIntent
  | { readonly kind: 'claimPods'; readonly adopt: readonly Pod[]; readonly disown: readonly Pod[] }
  | { readonly kind: 'createPods'; readonly pods: readonly StatefulPodToCreate[] }
  /** `ended` is true if the Pods have terminated and will be recreated. */
  | { readonly kind: 'deletePods'; readonly pods: readonly Pod[]; readonly ended: boolean }
  | { readonly kind: 'labelPods'; readonly pods: readonly { pod: Pod; labels: Record<string, string> }[] }
  | { readonly kind: 'createClaims'; readonly missing: readonly { pod: Pod; claim: PersistentVolumeClaim }[] }
  | {
      readonly kind: 'ownClaims';
      readonly claims: readonly { claim: PersistentVolumeClaim; ownerReferences: readonly OwnerReference[] }[];
    };

export interface StatefulSetPlan extends ReconcilePlan<StatefulSetIntent, StatefulSetState> {
  /** The text that completes "waits for …" in the displayed state. */
  readonly waitsFor?: string | undefined;
}
