/** Names and rules for CSI drivers that controllers and kubelets share, and the description of a volume for a driver. */
import { sha256, toHex } from '#src/base/sha256.ts';
import type { CSINode, PersistentVolume } from './objects/storage.ts';

/** An annotation of a CSINode: the controller capabilities of the node's drivers, as JSON by driver. */
export const CSI_CONTROLLER_ANNOTATION = 'csi.kontiki/controller';
/** An annotation of a CSIDriver: the sidecars that the driver brings, separated by commas. Kontiki replaces the others. */
export const CSI_SIDECARS_ANNOTATION = 'csi.kontiki/sidecars';
/** This finalizer keeps a volume until its driver has deleted it. */
export const CSI_FINALIZER = 'csi.kontiki/volume';

export type CsiControllerCapability =
  | 'create'
  | 'attach'
  | 'expand'
  | 'topology'
  | 'snapshot'
  | 'listSnapshots'
  | 'clone'
  /** The driver distinguishes single-Pod access from access by all Pods of one node. */
  | 'onePod';

export function csiControllerCapabilities({ metadata }: CSINode, driver: string): readonly CsiControllerCapability[] {
  try {
    const all = JSON.parse(metadata.annotations?.[CSI_CONTROLLER_ANNOTATION] ?? '{}') as Record<
      string,
      CsiControllerCapability[]
    >;
    return Array.isArray(all[driver]) ? all[driver] : [];
  } catch {
    return []; // The annotation was overwritten; the node will write it again.
  }
}

/** The name of a volume in `status.volumesInUse` of its node. */
export const csiVolumeInUseName = (driver: string, handle: string): string => `kubernetes.io/csi/${driver}^${handle}`;

/** The name of the VolumeAttachment, computed as in Kubernetes. */
export function volumeAttachmentName(of: { driver: string; handle: string; node: string }): string {
  return `csi-${toHex(sha256(new TextEncoder().encode(`${of.handle}${of.driver}${of.node}`)))}`;
}

export const isVolumeAttachmentName = (name: string): boolean => /^csi-[0-9a-f]{64}$/.test(name);

/** csi.v1.VolumeCapability.AccessMode.Mode. */
const MODE = { oneNode: 1, readers: 3, oneWriterAndReaders: 4, writers: 5, onePod: 6, podsOfOneNode: 7 };
const MODES: Record<string, number> = {
  ReadWriteOnce: MODE.podsOfOneNode,
  ReadWriteOncePod: MODE.onePod,
  ReadOnlyMany: MODE.readers,
  ReadWriteMany: MODE.writers,
};

export interface VolumeCapability {
  block?: object;
  mount?: { fsType: string; mountFlags: string[]; volumeMountGroup?: string };
  accessMode: { mode: number };
}

/** Returns one CSI volume capability for each of the given access modes. */
export function volumeCapabilitiesFor(of: {
  accessModes?: string[] | undefined;
  volumeMode?: string | undefined;
  fsType?: string | undefined;
  mountOptions?: string[] | undefined;
}): VolumeCapability[] {
  const { accessModes = ['ReadWriteOnce'], volumeMode, fsType = '', mountOptions = [] } = of;
  const access = volumeMode === 'Block' ? { block: {} } : { mount: { fsType, mountFlags: mountOptions } };
  return accessModes.map((mode) => ({ ...access, accessMode: { mode: MODES[mode] ?? MODE.podsOfOneNode } }));
}

/**
 * Adapts a capability to a driver. A driver that does not distinguish single-Pod access from single-node access gets
 * the single-node mode.
 */
export function volumeCapabilityForDriver(capability: VolumeCapability, supportsSinglePod: boolean): VolumeCapability {
  const isForOneNode = [MODE.onePod, MODE.podsOfOneNode].includes(capability.accessMode.mode);
  return isForOneNode && !supportsSinglePod ? { ...capability, accessMode: { mode: MODE.oneNode } } : capability;
}

export const isSinglePodCapability = ({ accessMode }: VolumeCapability): boolean => accessMode.mode === MODE.onePod;

/**
 * Returns the capability with which a volume is mounted: the widest of its access modes, read-only only if no mode
 * allows writes.
 */
export function volumeMountCapability({ spec }: PersistentVolume): VolumeCapability {
  const all = volumeCapabilitiesFor({ ...spec, fsType: spec?.csi?.fsType });
  const found = [MODE.writers, MODE.podsOfOneNode, MODE.onePod, MODE.readers].flatMap((mode) =>
    all.filter(({ accessMode }) => accessMode.mode === mode),
  );
  const [widest] = found;
  return widest ?? { mount: { fsType: '', mountFlags: [] }, accessMode: { mode: MODE.podsOfOneNode } };
}

/**
 * Returns the capability with which a volume is attached. It equals the mount capability, except that a single-node
 * volume that also allows ReadOnlyMany gets the CSI mode for one writer and many readers.
 */
export function volumeAttachCapability(volume: PersistentVolume): VolumeCapability {
  const capability = volumeMountCapability(volume);
  const isRead = volume.spec?.accessModes?.includes('ReadOnlyMany') === true;
  const isShared = isRead && capability.accessMode.mode === MODE.podsOfOneNode;
  return isShared ? { ...capability, accessMode: { mode: MODE.oneWriterAndReaders } } : capability;
}
