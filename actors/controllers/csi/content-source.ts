/**
 * Resolves the data source of a new volume: a snapshot or another claim in the same namespace. It makes the same checks
 * as external-provisioner, since a driver knows neither claim sizes nor namespaces.
 */
import { csiControllerCapabilities } from '#src/api/csi-volumes.ts';
import type { CSINode, PersistentVolume, PersistentVolumeClaim } from '#src/api/objects/storage.ts';
import { parseQuantity, quantityWholeValue } from '#src/api/quantity.ts';
import { CSI_NODES, PERSISTENT_VOLUMES, VOLUME_CLAIMS } from '#src/api/resources.ts';
import {
  claimDataSourceOf,
  claimPredatesSnapshotDeletion,
  isContentOfSnapshot,
  snapshotContentNameOf,
  VOLUME_MODE_CHANGE_ANNOTATION,
  VOLUME_SNAPSHOT_CONTENTS,
  VOLUME_SNAPSHOTS,
  type VolumeSnapshot,
  type VolumeSnapshotContent,
} from '#src/api/snapshots.ts';
import { isClaimBound } from '#src/api/volume-binding.ts';
import type { ControllerContext } from '../context.ts';
import { findStoredObject } from '../find-stored.ts';

/** One member of csi.v1.VolumeContentSource. */
type ContentSource = { snapshot: { snapshotId: string } } | { volume: { volumeId: string } };

interface Wanted {
  claim: PersistentVolumeClaim;
  driver: string;
  /** The node through which the driver is called. */
  node: string;
}

/**
 * Returns the content source for a claim; undefined if the volume starts empty. Throws while the source cannot be used.
 */
export async function resolveVolumeContentSource(
  context: ControllerContext,
  wanted: Wanted,
): Promise<ContentSource | undefined> {
  const source = claimDataSourceOf(wanted.claim);
  if (source === undefined) return undefined;
  const { driver, node, claim } = wanted;
  const elsewhere = claim.spec?.dataSourceRef?.namespace ?? '';
  if (elsewhere !== '' && elsewhere !== claim.metadata.namespace)
    throw new Error(`dataSourceRef.namespace is ${elsewhere}, but a source is in the namespace of its claim`);
  const ability = source.kind === 'claim' ? 'clone' : 'snapshot';
  const csiNode = context.informers.whole<CSINode>(CSI_NODES).get(undefined, node);
  if (csiNode === undefined || !csiControllerCapabilities(csiNode, driver).includes(ability))
    throw new Error(`the driver ${driver} makes no volumes from a ${source.kind === 'claim' ? 'volume' : 'snapshot'}`);
  return source.kind === 'claim'
    ? ofClaim(context, wanted, source.name)
    : await ofSnapshot(context, wanted, source.name);
}

async function ofSnapshot(
  { client }: ControllerContext,
  { claim, driver }: Wanted,
  name: string,
): Promise<ContentSource> {
  const { namespace = '' } = claim.metadata;
  const snapshot = await findStoredObject<VolumeSnapshot>(client, VOLUME_SNAPSHOTS, { namespace, name });
  if (snapshot === undefined) throw new Error(`volumesnapshot "${namespace}/${name}" not found`);
  const refuse = (why: string): never => {
    throw new Error(`snapshot ${namespace}/${name} ${why}`);
  };
  if (!claimPredatesSnapshotDeletion(claim, snapshot.metadata.deletionTimestamp)) refuse('is being deleted');
  if (snapshot.status?.readyToUse !== true) refuse('is not ready to use yet');
  const content = await findStoredObject<VolumeSnapshotContent>(client, VOLUME_SNAPSHOT_CONTENTS, {
    name: snapshotContentNameOf(snapshot),
  });
  if (content === undefined) return refuse('has no content any more');
  if (!isContentOfSnapshot(snapshot, content)) refuse('names a content that is for another snapshot');
  if (content.spec.driver !== driver)
    refuse(`is from the driver ${content.spec.driver}, and the class names ${driver}`);
  const { snapshotHandle, restoreSize = 0 } = content.status ?? {};
  if (snapshotHandle === undefined) return refuse('has no id at its driver yet');
  refuseSmaller(claim, Number(restoreSize), `snapshot ${name}`);
  if (content.metadata.annotations?.[VOLUME_MODE_CHANGE_ANNOTATION] !== 'true')
    refuseOtherMode(claim, content.spec.sourceVolumeMode, `snapshot ${name}`);
  return { snapshot: { snapshotId: snapshotHandle } };
}

function ofClaim({ informers }: ControllerContext, { claim, driver }: Wanted, name: string): ContentSource {
  const source = informers.whole<PersistentVolumeClaim>(VOLUME_CLAIMS).get(claim.metadata.namespace, name);
  if (source === undefined) throw new Error(`persistentvolumeclaim "${name}" of the dataSource not found`);
  const volume = informers.whole<PersistentVolume>(PERSISTENT_VOLUMES).get(undefined, source.spec?.volumeName ?? '');
  if (!isClaimBound(source) || volume === undefined)
    throw new Error(`the PVC ${name} of the dataSource is not bound yet`);
  const { csi, capacity, volumeMode = 'Filesystem' } = volume.spec ?? {};
  if (csi?.driver !== driver)
    throw new Error(`the volume of the PVC ${name} is not from the driver ${driver}, which the class names`);
  refuseSmaller(claim, quantityWholeValue(parseQuantity(capacity?.['storage'] ?? '0')), `PVC ${name}`);
  refuseOtherMode(claim, volumeMode, `PVC ${name}`);
  return { volume: { volumeId: csi.volumeHandle } };
}

function refuseSmaller({ spec }: PersistentVolumeClaim, bytes: number, source: string): void {
  const wanted = quantityWholeValue(parseQuantity(spec?.resources?.requests?.['storage'] ?? '0'));
  if (wanted < bytes)
    throw new Error(`requested volume size ${wanted} is less than the size ${bytes} for the source ${source}`);
}

function refuseOtherMode({ spec }: PersistentVolumeClaim, mode: string | undefined, source: string): void {
  const wanted = spec?.volumeMode ?? 'Filesystem';
  if (mode !== undefined && mode !== wanted)
    throw new Error(`requested volume has volumeMode ${wanted}, and the source ${source} ${mode}`);
}
