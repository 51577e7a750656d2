/** The calls to a CSI driver that mount a volume on this node and unmount it (CSI: NodeStageVolume to NodeUnstageVolume). */
import { type VolumeCapability, volumeCapabilityForDriver } from '#src/api/csi-volumes.ts';
import type { PluginFolder } from '#src/base/ports/plugins.ts';
import { sha256, toHex } from '#src/base/sha256.ts';
import type { CsiNodeDriverClient } from './driver-capabilities.ts';

export interface CsiVolume {
  podUid: string;
  /** The name of the PersistentVolume, or of the volume in the Pod. */
  name: string;
  driver: string;
  handle: string;
  context: Record<string, string>;
  /** The publish context of the attachment. */
  publishContext: Record<string, string>;
  capability: VolumeCapability;
  isReadOnly: boolean;
  /** True for an inline volume, which is defined in the Pod itself and exists only as its mount. */
  isInline: boolean;
  secrets: { stage: Record<string, string>; publish: Record<string, string> };
  /** The Pod's fsGroup, which is applied to the files. */
  fsGroup?: number | undefined;
}

export interface ExpandedCsiVolume extends Pick<CsiVolume, 'podUid' | 'name' | 'capability'> {
  secrets: Record<string, string>;
}

/**
 * The timeout for one CSI call, the same as in Kubernetes. A driver that hangs blocks the Pods that use it for this
 * long at a time.
 */
export const CSI_CALL_TIMEOUT_MS = 120_000;
export const CSI_LIVENESS_TIMEOUT_MS = 10_000;

/** A mount as recorded in the file next to the mounts. */
export interface CsiMountRecord {
  /** `podUid` and `name` together identify the mount. */
  podUid: string;
  name: string;
  driver: string;
  handle: string;
  /** The mount point, below the folder that is shared with the drivers. */
  target: string;
  /** The staging path; '' if the volume has none. */
  staging: string;
  /** True once the driver has confirmed the mount. */
  isMounted: boolean;
  /**
   * The identity of the file system that was mounted at the target when a container last started; absent if the driver
   * mounts nothing.
   */
  fileSystem?: string | undefined;
}

/** A CSI mount's record, together with what is needed to call its driver. */
export interface CsiMountContext {
  record: CsiMountRecord;
  driver: CsiNodeDriverClient;
  folder: PluginFolder;
}

export function buildCsiMountRecord(volume: CsiVolume, driver: CsiNodeDriverClient, nodeName: string): CsiMountRecord {
  const { podUid, name, handle } = volume;
  // The node name is part of the staging path, because nodes that share a host and its driver each stage the volume
  // separately.
  const hash = toHex(sha256(new TextEncoder().encode(`${nodeName} ${handle}`)));
  const staging =
    driver.stages && !volume.isInline ? `plugins/kubernetes.io/csi/${volume.driver}/${hash}/globalmount` : '';
  const target =
    volume.capability.block === undefined
      ? `pods/${podUid}/volumes/kubernetes.io~csi/${name}/mount`
      : // For a block volume, the driver puts the device itself at this path.
        `plugins/kubernetes.io/csi/volumeDevices/publish/${name}/${podUid}`;
  return { podUid, name, driver: volume.driver, handle, target, staging, isMounted: false };
}

const parentOf = (path: string): string => path.slice(0, path.lastIndexOf('/'));

/** The group to apply to the volume's files; undefined if they stay unchanged. */
const groupOf = ({ capability, isReadOnly, fsGroup }: CsiVolume): number | undefined =>
  capability.mount !== undefined && !isReadOnly ? fsGroup : undefined;

/** The fields that the stage and publish requests have in common. */
function requestOf({ record, driver, folder }: CsiMountContext, volume: CsiVolume): object {
  const group = groupOf(volume);
  const capability = volumeCapabilityForDriver(volume.capability, driver.supportsSinglePod);
  const volumeCapability =
    group !== undefined && driver.takesGroup
      ? { ...capability, mount: { ...capability.mount, volumeMountGroup: String(group) } }
      : capability;
  return {
    volumeId: record.handle,
    publishContext: volume.publishContext,
    volumeCapability,
    volumeContext: volume.context,
    ...(record.staging === '' ? {} : { stagingTargetPath: folder.pathFor(driver.plugin, record.staging) }),
  };
}

export async function stageCsiVolume(mount: CsiMountContext, volume: CsiVolume, signal?: AbortSignal): Promise<void> {
  await mount.folder.make(mount.record.staging);
  const request = { ...requestOf(mount, volume), secrets: volume.secrets.stage };
  await mount.driver.call('csi.v1.Node/NodeStageVolume', request, CSI_CALL_TIMEOUT_MS, signal);
}

export async function publishCsiVolume(mount: CsiMountContext, volume: CsiVolume): Promise<void> {
  const { record, driver, folder } = mount;
  await folder.make(parentOf(record.target));
  const request = {
    ...requestOf(mount, volume),
    targetPath: folder.pathFor(driver.plugin, record.target),
    readonly: volume.isReadOnly,
    secrets: volume.secrets.publish,
  };
  await driver.call('csi.v1.Node/NodePublishVolume', request, CSI_CALL_TIMEOUT_MS);
  const group = groupOf(volume);
  if (group !== undefined && !driver.takesGroup) await folder.giveToGroup(record.target, group);
}

export async function unpublishCsiVolume({ record, driver, folder }: CsiMountContext): Promise<void> {
  const targetPath = folder.pathFor(driver.plugin, record.target);
  await driver.call('csi.v1.Node/NodeUnpublishVolume', { volumeId: record.handle, targetPath }, CSI_CALL_TIMEOUT_MS);
  await folder.removeEmpty(record.target);
  let parent = parentOf(record.target);
  await folder.removeEmpty(parent);
  // The Pod's own folder is removed with its last volume.
  while ((parent = parentOf(parent)).startsWith('pods/')) await folder.removeEmpty(parent);
}

export async function unstageCsiVolume({ record, driver, folder }: CsiMountContext): Promise<void> {
  const stagingTargetPath = folder.pathFor(driver.plugin, record.staging);
  await driver.call(
    'csi.v1.Node/NodeUnstageVolume',
    { volumeId: record.handle, stagingTargetPath },
    CSI_CALL_TIMEOUT_MS,
  );
  await folder.removeEmpty(record.staging);
  await folder.removeEmpty(parentOf(record.staging));
}

export async function expandCsiVolumeOnNode(
  { record, driver, folder }: CsiMountContext,
  { capability, secrets }: ExpandedCsiVolume,
  bytes: number,
): Promise<void> {
  const request = {
    volumeId: record.handle,
    volumePath: folder.pathFor(driver.plugin, record.target),
    capacityRange: { requiredBytes: bytes },
    volumeCapability: volumeCapabilityForDriver(capability, driver.supportsSinglePod),
    secrets,
    ...(record.staging === '' ? {} : { stagingTargetPath: folder.pathFor(driver.plugin, record.staging) }),
  };
  await driver.call('csi.v1.Node/NodeExpandVolume', request, CSI_CALL_TIMEOUT_MS);
}
