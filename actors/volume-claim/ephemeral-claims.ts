/**
 * The controller for generic ephemeral volumes. Each such volume gets a claim that its Pod owns and that is deleted
 * with the Pod.
 */
import { buildEphemeralClaim } from '#src/api/ephemeral-claim.ts';
import type { ControllerContext } from '#actors/controllers/context.ts';
import { type ControlLoop, createKeyedLoop } from '#actors/controllers/control-loop.ts';
import { BY_NAMESPACE_INDEX } from '#actors/controllers/informers.ts';
import { BATCH_WRITES_MAX } from '#actors/controllers/write-batches.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { PersistentVolumeClaim } from '#src/api/objects/storage.ts';
import type { Volume } from '#src/api/objects/volume.ts';
import { isPodTerminal } from '#src/api/pod-state.ts';
import { splitObjectKey, VOLUME_CLAIMS } from '#src/api/resources.ts';
import { ephemeralClaimName, foreignEphemeralClaimError } from '#src/api/volume-binding.ts';
import { objectCacheKey } from '#src/client/object-copy.ts';

export function createEphemeralVolumeController(context: ControllerContext): ControlLoop {
  const { informers, write } = context;
  const claims = informers.whole<PersistentVolumeClaim>(VOLUME_CLAIMS);

  const claimOf = (pod: Pod, volume: Volume): PersistentVolumeClaim | undefined =>
    claims.get(pod.metadata.namespace, ephemeralClaimName(pod, volume));

  /** Returns the Pod's ephemeral volumes whose claim is missing or is not owned by the Pod. */
  const lackingOf = (pod: Pod): Volume[] => {
    if (pod.metadata.deletionTimestamp !== undefined || isPodTerminal(pod)) return [];
    return (pod.spec?.volumes ?? []).filter((volume) => {
      if (volume.ephemeral?.volumeClaimTemplate === undefined) return false;
      const claim = claimOf(pod, volume);
      return claim === undefined || foreignEphemeralClaimError(pod, claim) !== undefined;
    });
  };

  const handle = async (key: string, term: number): Promise<void> => {
    const pod = informers.pods.get(...splitObjectKey(key));
    if (pod === undefined) return;
    for (const volume of lackingOf(pod)) {
      const there = claimOf(pod, volume);
      const message = there && foreignEphemeralClaimError(pod, there);
      if (message === undefined) {
        const object = buildEphemeralClaim(pod, volume);
        const namespace = pod.metadata.namespace ?? '';
        await write(term, { verb: 'create', resource: VOLUME_CLAIMS, namespace, object });
      } else {
        const note = { type: 'Warning' as const, reason: 'FailedBinding', message };
        context.recorder('ephemeral-volume').record({ ...pod, apiVersion: 'v1', kind: 'Pod' }, note);
      }
    }
  };

  const loop = createKeyedLoop(context, {
    name: 'ephemeral-claims',
    workers: BATCH_WRITES_MAX,
    keys: () =>
      informers.pods
        .list()
        .filter((pod) => lackingOf(pod).length > 0)
        .map(objectCacheKey),
    handle,
    // AlreadyExists only means that the informer has not seen the claim yet.
    outdated: ['Conflict', 'NotFound', 'AlreadyExists'],
  });
  informers.pods.onChange((type, pod) => {
    if (type !== 'DELETED' && lackingOf(pod).length > 0) loop.enqueue(objectCacheKey(pod));
  });
  claims.onChange((type, { metadata }) => {
    if (type !== 'DELETED') return;
    // The deleted claim may have been blocking the name that a Pod's claim needs.
    for (const pod of informers.pods.byIndex(BY_NAMESPACE_INDEX, metadata.namespace ?? ''))
      if (lackingOf(pod).length > 0) loop.enqueue(objectCacheKey(pod));
  });
  return loop;
}
