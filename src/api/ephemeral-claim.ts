/** Builds the claim of a Pod's generic ephemeral volume. */
import { controllerReference } from './object.ts';
import type { Pod } from './objects/pod.ts';
import type { PersistentVolumeClaim } from './objects/storage.ts';
import type { Volume } from './objects/volume.ts';
import { ephemeralClaimName } from './volume-binding.ts';

export function buildEphemeralClaim(pod: Pod, volume: Volume): PersistentVolumeClaim {
  const { metadata, spec } = volume.ephemeral?.volumeClaimTemplate ?? {};
  return {
    apiVersion: 'v1',
    kind: 'PersistentVolumeClaim',
    metadata: {
      name: ephemeralClaimName(pod, volume),
      namespace: pod.metadata.namespace ?? '',
      ...(metadata?.labels === undefined ? {} : { labels: metadata.labels }),
      ...(metadata?.annotations === undefined ? {} : { annotations: metadata.annotations }),
      ownerReferences: [controllerReference({ ...pod, apiVersion: 'v1', kind: 'Pod' })],
    },
    ...(spec === undefined ? {} : { spec }),
  };
}
