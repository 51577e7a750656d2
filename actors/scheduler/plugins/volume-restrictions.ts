/**
 * Enforces the access modes of claims that are in use. A ReadWriteOncePod claim has one Pod in the whole cluster. The Pods
 * of a replicated ReadWriteOnce volume share a node, as those of a local-path volume do. kube-scheduler lacks that second
 * rule: it may put the new Pod of a rolling update on another node, where it waits for the volume forever.
 */
import { isSharedAmongNodes, REPLICATED_VOLUME_DRIVER } from '#src/api/volume-binding.ts';
import type { SchedulerPlugin } from '../framework.ts';
import type { NodeInfo } from '../node-info.ts';

const TAKEN = {
  reasons: [
    'node(s) unavailable due to PersistentVolumeClaim with ReadWriteOncePod access mode already in-use by another pod',
  ],
  unresolvable: false,
};
const USED_ELSEWHERE = {
  reasons: ['node(s) could not mount a ReadWriteOnce claim that is in use on another node'],
  unresolvable: true,
};

export const volumeRestrictionsPlugin: SchedulerPlugin = {
  name: 'VolumeRestrictions',
  filter({ claims }, snapshot) {
    if (claims.length === 0) return undefined;
    const ofOnePod: string[] = [];
    const ofOneNode: string[] = [];
    for (const claim of claims) {
      const slash = claim.indexOf('/');
      const spec = snapshot.storage.claim(claim.slice(0, slash), claim.slice(slash + 1))?.spec;
      const volume = snapshot.storage.volume(spec?.volumeName ?? '')?.spec;
      if (spec?.accessModes?.includes('ReadWriteOncePod') === true) ofOnePod.push(claim);
      else if (volume?.csi?.driver === REPLICATED_VOLUME_DRIVER && !isSharedAmongNodes(volume.accessModes))
        ofOneNode.push(claim);
    }
    if (ofOnePod.length === 0 && ofOneNode.length === 0) return undefined;
    // Terminating Pods do not count: their node may be lost or drained, and the volume is about to be free.
    const isUsedElsewhere = (claim: string, { pods }: NodeInfo): boolean =>
      snapshot.activeUsersOfClaim(claim) > 0 && !pods.some((pod) => !pod.isEnding && pod.claims.includes(claim));
    return {
      refuse(node) {
        if (ofOneNode.some((claim) => isUsedElsewhere(claim, node))) return USED_ELSEWHERE;
        return ofOnePod.some((claim) => snapshot.usersOfClaim(claim) > 0) ? TAKEN : undefined;
      },
    };
  },
  mayHelp: ({ claims }, change) =>
    change.type === 'nodeGone' ||
    ((change.type === 'podGone' || (change.type === 'podRelabelled' && change.pod.isEnding)) &&
      change.pod.claims.some((claim) => claims.includes(claim))),
  remedy: (_pod, reason) =>
    USED_ELSEWHERE.reasons.includes(reason)
      ? "let the Pod run on the node of the claim's other Pods, or delete those; a Deployment does so with `strategy: { type: Recreate, rollingUpdate: null }`"
      : 'delete the Pod that uses the claim, or use the access mode ReadWriteOnce',
};
