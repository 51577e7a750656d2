/** Names and rules for the ResourceClaims of a Pod that scheduler, controllers and kubelet share. */
import type { Pod } from './objects/pod.ts';

/**
 * The annotation on a claim generated from a template that names the entry of the Pod's `resourceClaims` that it
 * serves.
 */
export const POD_CLAIM_NAME_ANNOTATION = 'resource.kubernetes.io/pod-claim-name';
/** The finalizer that keeps a ResourceClaim until its devices are deallocated. */
export const RESOURCE_CLAIM_FINALIZER = 'resource.kubernetes.io/delete-protection';

export interface PodDeviceClaim {
  /** The name of the entry in `spec.resourceClaims`. */
  readonly name: string;
  /** `namespace/name` of the claim; undefined if it has yet to be created from its template. */
  readonly claim: string | undefined;
}

/** Returns the ResourceClaims of a Pod. Entries that need no claim are left out. */
export function deviceClaimsOf({ metadata, spec, status }: Pod): PodDeviceClaim[] {
  return (spec?.resourceClaims ?? []).flatMap(({ name, resourceClaimName }): PodDeviceClaim[] => {
    const made = status?.resourceClaimStatuses?.find((one) => one.name === name);
    if (resourceClaimName === undefined && made !== undefined && made.resourceClaimName === undefined) return [];
    const claim = resourceClaimName ?? made?.resourceClaimName;
    return [{ name, claim: claim === undefined ? undefined : `${metadata.namespace ?? ''}/${claim}` }];
  });
}
