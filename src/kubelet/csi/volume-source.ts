/** Builds the description of a volume for its CSI driver, from the PersistentVolume or from the Pod itself. */
import { volumeAttachmentName, type VolumeCapability, volumeMountCapability } from '#src/api/csi-volumes.ts';
import type { Secret } from '#src/api/objects/namespace.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { CSIDriver, PersistentVolume, SecretReference, VolumeAttachment } from '#src/api/objects/storage.ts';
import type { Volume } from '#src/api/objects/volume.ts';
import { KontikiError } from '#src/base/errors.ts';
import { sha256, toHex } from '#src/base/sha256.ts';
import type { CsiVolume, ExpandedCsiVolume } from './mount-calls.ts';

const INFO = 'csi.storage.k8s.io';

export interface CsiObjectLookup {
  csiDriver(name: string): Promise<CSIDriver | undefined>;
  attachment(name: string): Promise<VolumeAttachment | undefined>;
  secretIn(namespace: string, name: string): Promise<Secret | undefined>;
}

/**
 * Describes a PersistentVolume for its driver.
 * @throws KUBELET_VOLUME while it is not attached, or if a Secret is missing.
 */
export async function csiVolumeOf(
  volume: PersistentVolume,
  { pod, node, isReadOnly, references }: { pod: Pod; node: string; isReadOnly: boolean; references: CsiObjectLookup },
): Promise<CsiVolume> {
  const { csi } = volume.spec ?? {};
  const name = volume.metadata.name ?? '';
  if (csi === undefined)
    throw new KontikiError('KUBELET_VOLUME', `persistentvolume "${name}" is of no CSI driver`, 'never');
  const driver = await references.csiDriver(csi.driver);
  let publishContext: Record<string, string> = {};
  if (driver?.spec.attachRequired !== false) {
    const { metadata, status } =
      (await references.attachment(volumeAttachmentName({ driver: csi.driver, handle: csi.volumeHandle, node }))) ?? {};
    // An attachment that is being deleted reports `attached` until the very end.
    if (status?.attached !== true || metadata?.deletionTimestamp !== undefined) {
      const why = status?.attachError?.message;
      throw new KontikiError(
        'KUBELET_VOLUME',
        `persistentvolume "${name}" is not attached to this node yet${why === undefined ? '' : `: ${why}`}`,
        'later',
      );
    }
    publishContext = status.attachmentMetadata ?? {};
  }
  const secretOf = (ref: SecretReference | undefined) => secretData(references, ref);
  const capability = volumeMountCapability(volume);
  return {
    podUid: pod.metadata.uid ?? '',
    name,
    driver: csi.driver,
    handle: csi.volumeHandle,
    context: { ...csi.volumeAttributes, ...podInfo(pod, driver, false) },
    publishContext,
    capability,
    isReadOnly: isReadOnly || csi.readOnly === true,
    isInline: false,
    secrets: { stage: await secretOf(csi.nodeStageSecretRef), publish: await secretOf(csi.nodePublishSecretRef) },
    fsGroup: isForGroup(driver, volume) ? pod.spec?.securityContext?.fsGroup : undefined,
  };
}

/** Describes an expanded volume whose file system must be resized. @throws KUBELET_VOLUME if its Secret is missing. */
export async function expandedCsiVolumeOf(
  volume: PersistentVolume,
  pod: Pod,
  references: CsiObjectLookup,
): Promise<ExpandedCsiVolume> {
  return {
    podUid: pod.metadata.uid ?? '',
    name: volume.metadata.name ?? '',
    capability: volumeMountCapability(volume),
    secrets: await secretData(references, volume.spec?.csi?.nodeExpandSecretRef),
  };
}

export async function inlineCsiVolumeOf(
  volume: Volume,
  pod: Pod,
  references: CsiObjectLookup,
): Promise<CsiVolume | undefined> {
  const { csi, name } = volume;
  if (csi === undefined) return undefined;
  const driver = await references.csiDriver(csi.driver);
  if (driver?.spec.volumeLifecycleModes?.includes('Ephemeral') !== true)
    throw new KontikiError('KUBELET_VOLUME', `volume mode "Ephemeral" not supported by driver ${csi.driver}`, 'later');
  const { uid = '', namespace = '' } = pod.metadata;
  const ref = csi.nodePublishSecretRef?.name;
  const capability: VolumeCapability = { mount: { fsType: csi.fsType ?? '', mountFlags: [] }, accessMode: { mode: 1 } };
  return {
    podUid: uid,
    name,
    driver: csi.driver,
    handle: `csi-${toHex(sha256(new TextEncoder().encode(`${uid} ${name}`)))}`,
    context: { ...csi.volumeAttributes, ...podInfo(pod, driver, true) },
    publishContext: {},
    capability,
    isReadOnly: csi.readOnly === true,
    isInline: true,
    secrets: {
      stage: {},
      publish: await secretData(references, ref === undefined ? undefined : { namespace, name: ref }),
    },
    fsGroup: driver.spec.fsGroupPolicy === 'File' ? pod.spec?.securityContext?.fsGroup : undefined,
  };
}

function podInfo({ metadata, spec }: Pod, driver: CSIDriver | undefined, isEphemeral: boolean): Record<string, string> {
  if (driver?.spec.podInfoOnMount !== true) return {};
  return {
    [`${INFO}/pod.name`]: metadata.name ?? '',
    [`${INFO}/pod.namespace`]: metadata.namespace ?? '',
    [`${INFO}/pod.uid`]: metadata.uid ?? '',
    [`${INFO}/serviceAccount.name`]: spec?.serviceAccountName ?? 'default',
    [`${INFO}/ephemeral`]: String(isEphemeral),
  };
}

/**
 * Whether fsGroup applies to a volume (KEP-1682). By default it does for a single-node access mode with a file system
 * type.
 */
function isForGroup(driver: CSIDriver | undefined, { spec }: PersistentVolume): boolean {
  const policy = driver?.spec.fsGroupPolicy ?? 'ReadWriteOnceWithFSType';
  if (policy !== 'ReadWriteOnceWithFSType') return policy === 'File';
  const isOne = (spec?.accessModes ?? []).some((mode) => mode === 'ReadWriteOnce' || mode === 'ReadWriteOncePod');
  return isOne && (spec?.csi?.fsType ?? '') !== '';
}

async function secretData(
  references: CsiObjectLookup,
  ref: SecretReference | undefined,
): Promise<Record<string, string>> {
  if (ref?.name === undefined) return {};
  const secret = await references.secretIn(ref.namespace ?? '', ref.name);
  if (secret === undefined)
    throw new KontikiError('KUBELET_VOLUME', `secret "${ref.namespace}/${ref.name}" of the volume not found`, 'later');
  const text = (value: string): string => new TextDecoder().decode(Uint8Array.fromBase64(value));
  return Object.fromEntries(Object.entries(secret.data ?? {}).map(([key, value]) => [key, text(value)]));
}
