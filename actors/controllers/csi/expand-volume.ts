/** Expands a claim's volume through its CSI driver, with the same request and the same states as csi-resizer. */
import { isApiError } from '#src/api/api-error.ts';
import { type ClaimResizeStep, claimStatusAfter } from '#src/api/claim-resize.ts';
import { volumeMountCapability } from '#src/api/csi-volumes.ts';
import { deepEqual, formatTime } from '#src/api/object.ts';
import type { PersistentVolume, PersistentVolumeClaim } from '#src/api/objects/storage.ts';
import { parseQuantity, quantityWholeValue } from '#src/api/quantity.ts';
import { PERSISTENT_VOLUMES, VOLUME_CLAIMS } from '#src/api/resources.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { IntentContext } from '../intent-context.ts';
import { callCsiController, readCsiSecret, volumeCapabilityOnNode } from './calls.ts';

export async function expandCsiVolume(
  { node, volume }: { node: string; volume: PersistentVolume },
  { object: claim, write, note, context }: IntentContext<PersistentVolumeClaim>,
): Promise<void> {
  const size = claim.spec?.resources?.requests?.['storage'] ?? '0';
  const { driver = '', volumeHandle = '', controllerExpandSecretRef } = volume.spec?.csi ?? {};
  const after = (status: PersistentVolumeClaim['status'], step: ClaimResizeStep) =>
    claimStatusAfter(status ?? {}, step, formatTime(context.clock.wallMs()));
  const record = async (step: ClaimResizeStep): Promise<void> => {
    const object = { ...claim, status: after(claim.status, step) };
    if (!deepEqual(object.status, claim.status))
      await write([{ verb: 'update', resource: VOLUME_CLAIMS, subresource: 'status', object }]);
  };
  // The watch event of this write plans the claim again, and the driver is called then.
  const { allocatedResources, allocatedResourceStatuses } = claim.status ?? {};
  const hasStarted = allocatedResources?.['storage'] === size && allocatedResourceStatuses?.['storage'] !== undefined;
  if (!hasStarted && claim.status?.capacity?.['storage'] !== size)
    return await record({ step: 'controllerStarted', size });
  try {
    const request = {
      volumeId: volumeHandle,
      capacityRange: { requiredBytes: quantityWholeValue(parseQuantity(size)) },
      volumeCapability: volumeCapabilityOnNode(context.informers, { node, driver }, volumeMountCapability(volume)),
      secrets: await readCsiSecret(context, controllerExpandSecretRef),
    };
    const answer = await callCsiController(context, { node, driver, method: 'ControllerExpandVolume', request });
    const { nodeExpansionRequired } = answer as { nodeExpansionRequired: boolean };
    // Update the claim before the PersistentVolume. If the second write is lost, the volume is still smaller than the
    // request, so the driver call is repeated.
    await record(nodeExpansionRequired ? { step: 'nodePending' } : { step: 'finished', size });
  } catch (error) {
    if (isApiError(error, 'Conflict')) throw error;
    const message = `the volume cannot be made larger: ${errorMessageOf(error)}`;
    note({ type: 'Warning', reason: 'VolumeResizeFailed', message });
    await record({ step: 'controllerFailed', message });
    throw error;
  }
  const grown = { ...volume, spec: { ...volume.spec, capacity: { ...volume.spec?.capacity, storage: size } } };
  await write([{ verb: 'update', resource: PERSISTENT_VOLUMES, object: grown }]);
}
