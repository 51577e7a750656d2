/** Plans the restore of one claim under a new name, beside the live one. It changes no other object. Pure. */
import { KontikiError } from '#src/base/errors.ts';
import { isVolumeClaimItem, type RestorableObject } from './namespace.ts';
import { planClaimRestore } from './restore-claims.ts';
import { desiredRestoreItems, type RestorePlanInput } from './restore-plan.ts';
import type { RestoreStep } from './restore-steps.ts';
import { isUnusedRestoredVolume, restorePlaceholderClaimRef } from './set-aside.ts';

export interface ClaimCopy {
  /** The claim's name in the backup, and the name of the new claim. */
  name: string;
  as: string;
}

/** @throws RESTORE_CLAIM. */
export function planClaimCopySteps(facts: RestorePlanInput, { name, as }: ClaimCopy): RestoreStep[] {
  const { backup, to, live } = facts;
  const refuse = (why: string): KontikiError => new KontikiError('RESTORE_CLAIM', why, 'never');
  if (live === undefined) throw refuse(`the namespace ${to} does not exist: create it, or restore all of it`);
  if (live.some((one) => isVolumeClaimItem(one) && one.object.metadata?.name === as))
    throw refuse(`the claim ${to}/${as} exists; give --as a name that no claim has`);
  const claims = desiredRestoreItems(facts).items.filter(isVolumeClaimItem);
  const original = claims.find(({ object }) => object.metadata.name === name);
  if (original === undefined) {
    const names = claims.map(({ object }) => object.metadata.name).join(', ') || 'none';
    throw refuse(
      `the backup has no claim ${backup.name}/${name}; its claims there: ${names}; for a deleted claim, name an older backup with --backup`,
    );
  }
  // With the original's labels and owners, a controller or a selector would take the copy for one of its own.
  const { labels: _labels, ownerReferences: _owners, ...metadata } = original.object.metadata;
  const object = { ...original.object, metadata: { ...metadata, name: as } };
  const copy: RestorableObject = { ...original, object, owners: [], title: `PersistentVolumeClaim ${as}` };
  const plan = planClaimRestore(copy, { present: undefined, isLeaving: false }, facts);
  if (plan.type !== 'fill') {
    const why = (plan.type === 'create' ? plan.fate.why : plan.why) ?? 'the backup has no usable content of it';
    throw refuse(`${backup.name}/${name} cannot be restored: ${why}`);
  }
  const reservedFor = [as, restorePlaceholderClaimRef('filling', to, as).name];
  const volume = plan.step.to.id;
  const interrupted = [...facts.volumes.values()].filter(
    (one) =>
      one.metadata.name !== volume && isUnusedRestoredVolume(one, to) && reservedFor.includes(one.spec?.claimRef?.name),
  );
  return [
    ...interrupted.map(({ metadata: { name: id = '' } }): RestoreStep => ({ type: 'dropUnused', volume: id, id })),
    plan.step,
    { type: 'reserve', claim: as, volume },
    { type: 'create', item: plan.item },
    { type: 'release', volume },
  ];
}
