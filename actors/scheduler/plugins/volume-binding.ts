/** Restricts a Pod to the nodes on which the volumes of its claims exist or can be provisioned. */
import { FIXED_TEXTS } from '#src/base/fixed-texts.ts';
import type { NodeFilterFailure, SchedulerPlugin } from '../framework.ts';
import { computeVolumeConstraints } from '../volume-needs.ts';

export const volumeBindingPlugin: SchedulerPlugin = {
  name: 'VolumeBinding',
  filter(pod, { storage }) {
    if (pod.claims.length === 0) return undefined;
    const needs = computeVolumeConstraints(pod.pod, storage);
    if (needs.obstacle !== undefined) return { obstacle: needs.obstacle };
    const refusals = new Map<string, NodeFilterFailure>();
    return {
      refuse({ node }) {
        const reason = needs.refuse(node);
        if (reason === undefined) return undefined;
        const refusal = refusals.get(reason) ?? { reasons: [reason], unresolvable: true };
        refusals.set(reason, refusal);
        return refusal;
      },
    };
  },
  mayHelp: ({ claims }, change) =>
    change.type === 'node' ||
    (change.type === 'storage' && (change.claim === undefined || claims.includes(change.claim))),
  remedy: (_pod, reason) =>
    reason === FIXED_TEXTS.volumeNodeAffinity
      ? 'make the node that has the volume available to the Pod, or use a new claim'
      : 'create a PersistentVolume that matches the claim, or a StorageClass that provisions one',
};
