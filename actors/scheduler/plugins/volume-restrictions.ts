/** Enforces that a ReadWriteOncePod claim is used by only one Pod at a time in the whole cluster. */
import type { SchedulerPlugin } from '../framework.ts';

const TAKEN = {
  reasons: [
    'node(s) unavailable due to PersistentVolumeClaim with ReadWriteOncePod access mode already in-use by another pod',
  ],
  unresolvable: false,
};

export const volumeRestrictionsPlugin: SchedulerPlugin = {
  name: 'VolumeRestrictions',
  filter({ claims }, snapshot) {
    const exclusive = claims.filter((claim) => {
      const slash = claim.indexOf('/');
      const modes = snapshot.storage.claim(claim.slice(0, slash), claim.slice(slash + 1))?.spec?.accessModes;
      return modes?.includes('ReadWriteOncePod') === true;
    });
    if (exclusive.length === 0) return undefined;
    return { refuse: () => (exclusive.some((claim) => snapshot.usersOfClaim(claim) > 0) ? TAKEN : undefined) };
  },
  mayHelp: ({ claims }, change) =>
    change.type === 'podGone' && change.pod.claims.some((claim) => claims.includes(claim)),
  remedy: () => 'delete the Pod that uses the claim, or use the access mode ReadWriteOnce',
};
