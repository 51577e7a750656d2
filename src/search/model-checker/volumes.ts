/**
 * The binding of PersistentVolumeClaims in the model checker: in which stories the production controllers do it, and
 * the check of their result.
 */
import type { PersistentVolume, PersistentVolumeClaim, StorageClass } from '#src/api/objects/storage.ts';
import { compareQuantity, parseQuantity } from '#src/api/quantity.ts';
import { broken, type CheckAnswer, excused, HOLDS, notApplicable } from '#src/sim/check.ts';
import { listUserVersions, manifestsOfStory } from '#src/sim/story/steps.ts';
import { guarantee, type Guarantee, type StoryView } from './guarantees.ts';
import { type ActorStory, storyError } from './story.ts';

export const VOLUME_GUARANTEES: readonly Guarantee[] = [guarantee('binding', 'PersistentVolume', checkBinding)];

/**
 * Binding takes five writes for each claim, which multiply the states, and with a provisioner it always succeeds. So it
 * takes part only where it can show. Elsewhere scheduler.ts takes each claim for bound, and the verdict says so.
 */
export const bindsClaims = (story: ActorStory): boolean =>
  story.reconciler !== undefined ||
  story.claims === 'stepwise' ||
  manifestsOfStory(story).some(({ kind }) => kind === 'PersistentVolume') ||
  story.steps.some(
    (step) =>
      step.do === 'wait' &&
      step.target.startsWith('PersistentVolumeClaim/') &&
      !['"deleted"', '{}'].includes(step.until),
  );

/** The scheduler would choose the volume. Bound at once, a claim could get one that its Pod cannot reach. @throws SIM_STORY. */
export function refuseLateBinding(story: ActorStory): void {
  const manifests = manifestsOfStory(story);
  for (const { metadata, volumeBindingMode } of manifests as StorageClass[]) {
    const isOfClass = (one: PersistentVolume): boolean =>
      one.kind === 'PersistentVolume' && one.spec?.storageClassName === metadata.name;
    if (volumeBindingMode === 'WaitForFirstConsumer' && (manifests as PersistentVolume[]).some(isOfClass))
      throw storyError(
        story,
        `the volumes of StorageClass/${metadata.name} wait for their first consumer, which the search lacks; --target simulator takes that`,
      );
  }
}

function checkBinding(volume: PersistentVolume, view: StoryView): CheckAnswer {
  const { metadata, spec, status } = volume;
  const all = view.all<PersistentVolumeClaim>('PersistentVolumeClaim');
  const claims = all.filter((one) => one.status?.phase === 'Bound' && one.spec?.volumeName === metadata.name);
  const patches = view.story.steps.slice(0, view.facts.told).filter((step) => step.do === 'patch');
  if ([volume, ...claims].some((one) => listUserVersions(one, patches).length > 0))
    return excused('the user has patched it or its claim');
  if (claims.length > 1) return broken(`is bound to ${claims.map((one) => one.metadata.name).join(' and ')}`);
  const [claim] = claims;
  if (claim === undefined) {
    const isClaimed = all.some((one) => one.metadata.uid === spec?.claimRef?.uid);
    return view.isQuiet && status?.phase === 'Bound' && !isClaimed && metadata.deletionTimestamp === undefined
      ? broken('stays Bound without a claim')
      : notApplicable('no claim was bound to it');
  }
  const { accessModes = [], resources } = claim.spec ?? {};
  const sizeOf = (amounts: Record<string, string> | undefined) => parseQuantity(amounts?.['storage'] ?? '0');
  // A volume that is reserved for a claim need not suit it, and a claim may grow after it was bound.
  const wasChosen =
    metadata.annotations?.['pv.kubernetes.io/bound-by-controller'] !== undefined &&
    !manifestsOfStory(view.story).some((one) => (one as StorageClass).allowVolumeExpansion === true);
  const suits =
    accessModes.every((mode) => spec?.accessModes?.includes(mode)) &&
    compareQuantity(sizeOf(spec?.capacity), sizeOf(resources?.requests)) >= 0;
  return suits || !wasChosen
    ? HOLDS
    : broken(`is bound to ${claim.metadata.name}, and lacks its size or an access mode`);
}
