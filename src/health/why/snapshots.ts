/** Explains volume snapshots: whether they are waiting for their claim, their VolumeSnapshotContent or their driver. */
import { isApiError } from '#src/api/api-error.ts';
import type { CSINode, PersistentVolumeClaim } from '#src/api/objects/storage.ts';
import {
  claimDataSourceOf,
  isContentOfSnapshot,
  SNAPSHOT_DELETING_ANNOTATION,
  snapshotContentNameOf,
  type VolumeSnapshot,
  type VolumeSnapshotContent,
} from '#src/api/snapshots.ts';
import { compareQuantity, parseQuantity } from '#src/api/quantity.ts';
import { isClaimBound } from '#src/api/volume-binding.ts';
import type { ObjectDiagnosis, ObjectExplainer } from './finding.ts';
import type { ExplainerObjectReader } from './read-objects.ts';

export const VOLUME_SNAPSHOT_EXPLAINERS: Readonly<Record<string, ObjectExplainer>> = {
  VolumeSnapshot: explainSnapshot,
  VolumeSnapshotContent: explainContent,
};

const CONTENTS = 'volumesnapshotcontents.snapshot.storage.k8s.io';
const SNAPSHOTS = 'volumesnapshots.snapshot.storage.k8s.io';

async function explainSnapshot(snapshot: VolumeSnapshot, look: ExplainerObjectReader): Promise<ObjectDiagnosis> {
  const { metadata, spec, status } = snapshot;
  const { namespace = '', name = '' } = metadata;
  const isEnding = metadata.deletionTimestamp !== undefined;
  if (!isEnding && status?.readyToUse === true) return { state: 'ready' };
  const state = isEnding ? 'terminating' : 'not ready';
  const found = await look.find(CONTENTS, snapshotContentNameOf(snapshot), '');
  const content = found?.object as VolumeSnapshotContent | undefined;
  if (isEnding) {
    const claims = await look.list<PersistentVolumeClaim>('persistentvolumeclaims', namespace);
    const user = claims.find((claim) => {
      const source = claimDataSourceOf(claim);
      return source?.kind === 'snapshot' && source.name === name && !isClaimBound(claim);
    });
    if (user !== undefined) {
      const waitsFor = `claim ${user.metadata.name}, which is being restored from it, to be bound`;
      return { state, waitsFor, next: look.named('persistentvolumeclaims', user) };
    }
    return { state, waitsFor: 'its content to be deleted', next: found };
  }
  const claimName = spec.source.persistentVolumeClaimName;
  if (content === undefined && claimName !== undefined) {
    const claim = await look.find('persistentvolumeclaims', claimName, namespace);
    if (claim === undefined) return { state, waitsFor: `claim ${claimName}, which does not exist` };
    if (!isClaimBound(claim.object as PersistentVolumeClaim))
      return { state, waitsFor: `claim ${claimName} to be bound`, next: claim };
  }
  // If the VolumeSnapshotContent belongs to this snapshot, the chain continues there, and any error is explained for
  // the content.
  if (content !== undefined && isContentOfSnapshot(snapshot, content))
    return { state, waitsFor: `its content ${content.metadata.name} to be ready`, next: found };
  return { state, waitsFor: status?.error?.message ?? 'the snapshot controller' };
}

async function explainContent(
  { metadata, spec, status }: VolumeSnapshotContent,
  look: ExplainerObjectReader,
): Promise<ObjectDiagnosis> {
  const isEnding = metadata.deletionTimestamp !== undefined;
  if (!isEnding && status?.readyToUse === true) return { state: 'ready' };
  const state = isEnding ? 'terminating' : 'not ready';
  const { driver, volumeSnapshotRef: of } = spec;
  if (isEnding && metadata.annotations?.[SNAPSHOT_DELETING_ANNOTATION] === undefined && (of.uid ?? '') !== '')
    return {
      state,
      waitsFor: `snapshot ${of.namespace}/${of.name}, which it belongs to, to be deleted`,
      remedy: `\`kubectl delete volumesnapshot -n ${of.namespace} ${of.name}\` deletes both`,
    };
  const nodes = await look.list<CSINode>('csinodes', '');
  if (!nodes.some((node) => node.spec.drivers.some(({ name }) => name === driver)))
    return { state, waitsFor: `a node with the driver ${driver}`, remedy: 'install the driver, or start it again' };
  const work = isEnding ? 'delete' : 'take';
  return { state, waitsFor: status?.error?.message ?? `the driver ${driver} to ${work} the snapshot` };
}

/** Explains a claim whose data source is not ready. Returns undefined if the claim is waiting for something else. */
export async function explainClaimDataSource(
  claim: PersistentVolumeClaim,
  look: ExplainerObjectReader,
): Promise<ObjectDiagnosis | undefined> {
  const source = claimDataSourceOf(claim);
  const state = claim.status?.phase ?? 'Pending';
  if (source === undefined) return undefined;
  if (source.kind === 'other')
    return { state, waitsFor: `the volume populator for ${source.name}`, remedy: 'check that it is running' };
  const isOfClaim = source.kind === 'claim';
  const type = isOfClaim ? 'persistentvolumeclaims' : SNAPSHOTS;
  const found = await look.find(type, source.name, claim.metadata.namespace ?? '').catch((error: unknown) => {
    // The CustomResourceDefinitions for snapshots have been removed.
    if (isApiError(error, 'BadRequest')) return undefined;
    throw error;
  });
  const what = `${source.kind} ${source.name}`;
  if (found === undefined) return { state, waitsFor: `${what}, which does not exist` };
  const isReady = isOfClaim
    ? isClaimBound(found.object as PersistentVolumeClaim)
    : (found.object as VolumeSnapshot).status?.readyToUse === true;
  if (!isReady) return { state, waitsFor: `${what}, its data source`, next: found };
  const size = isOfClaim
    ? (found.object as PersistentVolumeClaim).status?.capacity?.['storage']
    : (found.object as VolumeSnapshot).status?.restoreSize;
  const asked = claim.spec?.resources?.requests?.['storage'];
  if (size === undefined || asked === undefined || !isQuantityLess(asked, size)) return undefined;
  const remedy = `recreate it with a request of ${size}`;
  return { state, waitsFor: `a larger request than ${asked}: ${what}, its data source, has ${size}`, remedy };
}

export const isQuantityLess = (a: string | number, b: string | number): boolean =>
  compareQuantity(parseQuantity(a), parseQuantity(b)) < 0;
