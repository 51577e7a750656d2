/**
 * The call handlers of the CSI driver `replicated.kontiki` (github.com/container-storage-interface/spec, 1.x). csi.ts
 * serves them.
 */
import { errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import { VOLUME_FILE_SYSTEMS } from '../devices/device.ts';
import { XFS_BYTES_MIN } from '../devices/formats.ts';
import {
  cloneSourceSnapshotName,
  isBackupSnapshot,
  type VolumeRecord,
  type VolumeSnapshotRecord,
} from '#src/volumes/record.ts';
import { checkVolumeSize } from '#src/volumes/records/space.ts';
import { VOLUME_REGION_BYTES } from '#src/volumes/replication/messages.ts';
import { SHARED_MOUNT_OPTIONS } from '#src/volumes/shared/shares.ts';
import { dropVolumeSnapshot, fillVolumeFromSource, takeVolumeSnapshot } from '../content.ts';
import { lostVolumeSnapshotError } from '../snapshots/take-snapshots.ts';
import type { VolumesProcess } from '../process.ts';

export const REPLICATED_CSI_DRIVER_NAME = 'replicated.kontiki';
/**
 * The topology key that names the preferred node for the first copy, which is the Pod's node. Volumes can be used on
 * all nodes.
 */
export const REPLICATED_TOPOLOGY_KEY = `topology.${REPLICATED_CSI_DRIVER_NAME}/node`;
export const REPLICATED_CSI_VERSION = '1.0.0';
/** The StorageClass parameter for the number of copies. */
const COPIES = 'copies';
const COPIES_DEFAULT = 2;
const COPIES_MAX = 3;
/** The minimum volume size, enough for a file system and its journal. */
const BYTES_MIN = 16 * VOLUME_REGION_BYTES;
const BYTES_DEFAULT = 1024 * VOLUME_REGION_BYTES;
const PUBLISH_READONLY = 'ro';

/** The values of csi.v1.VolumeCapability.AccessMode.Mode that allow use on several nodes at once. */
const MULTI_NODE = [3, 4, 5];

interface Capability {
  block: object | null;
  mount: { fsType: string; mountFlags: string[] } | null;
  accessMode: { mode: number } | null;
}

export interface CsiRequest {
  name: string;
  volumeId: string;
  nodeId: string;
  stagingTargetPath: string;
  targetPath: string;
  volumePath: string;
  readonly: boolean;
  parameters: Record<string, string>;
  capacityRange: { requiredBytes: number; limitBytes: number } | null;
  volumeCapability: Capability | null;
  volumeCapabilities: Capability[];
  accessibilityRequirements: { preferred: { segments: Record<string, string> }[] } | null;
  volumeContentSource: { snapshot: { snapshotId: string } | null; volume: { volumeId: string } | null } | null;
  sourceVolumeId: string;
  snapshotId: string;
  startingToken: string;
  maxEntries: number;
}

const refuse = (message: string): never => {
  throw new KontikiError('VOLUME_ARGUMENT', message, 'never');
};

const isMultiNode = (capability: Capability | null): boolean => MULTI_NODE.includes(capability?.accessMode?.mode ?? 0);

/** Returns the file system type that a capability requests, or '' for a block device. */
function typeOf(capability: Capability | null): string {
  const isShared = isMultiNode(capability);
  if (capability?.block) {
    if (isShared) refuse('a volume for several nodes has files: volumeMode Filesystem, not Block');
    return '';
  }
  const type = capability?.mount?.fsType || 'ext4';
  if (isShared && type !== 'ext4') refuse(`fsType is '${type}'; a volume for several nodes has ext4`);
  if (!VOLUME_FILE_SYSTEMS.includes(type))
    refuse(`fsType is '${type}'; it must be one of ${VOLUME_FILE_SYSTEMS.join(', ')}`);
  return type;
}

/**
 * Rejects unsupported mount options for new volumes only. Existing volumes keep the options that their StorageClass
 * once had.
 */
function checkOptions(capability: Capability): void {
  const unknown = capability.mount?.mountFlags.find((option) => !SHARED_MOUNT_OPTIONS.includes(option));
  if (unknown !== undefined && isMultiNode(capability))
    refuse(
      `the mount option '${unknown}' of the class is not one of those for several nodes: ${SHARED_MOUNT_OPTIONS.join(', ')}`,
    );
}

function copiesOf(parameters: Record<string, string>): number {
  for (const name of Object.keys(parameters))
    if (name !== COPIES) refuse(`the parameter '${name}' of the class is not known; there is '${COPIES}'`);
  const copies = Number(parameters[COPIES] ?? COPIES_DEFAULT);
  if (!Number.isInteger(copies) || copies < 1 || copies > COPIES_MAX)
    refuse(`the parameter ${COPIES} is '${parameters[COPIES]}'; it must be a number from 1 to ${COPIES_MAX}`);
  return copies;
}

/** Returns the size for a new volume. `least` is the size of the volume's source. */
function bytesOf(range: CsiRequest['capacityRange'], least = 0): number {
  if (range?.requiredBytes && range.requiredBytes < least)
    refuse(`a volume of ${range.requiredBytes} bytes cannot begin with the content of one that has ${least}`);
  const wanted = Math.max(range?.requiredBytes || least || BYTES_DEFAULT, BYTES_MIN);
  const bytes = Math.ceil(wanted / VOLUME_REGION_BYTES) * VOLUME_REGION_BYTES;
  if (bytes > least) checkVolumeSize(bytes);
  const limit = range?.limitBytes ?? 0;
  if (limit > 0 && bytes > limit)
    refuse(`a volume of ${wanted} bytes takes ${bytes}, and at most ${limit} are allowed`);
  return bytes;
}

/** A separator that no volume name contains. */
const AT = '@';
const snapshotId = (volume: string, { id }: VolumeSnapshotRecord): string => volume + AT + id;

/** Splits a CSI snapshot id into the volume id and the snapshot name. */
const partsOf = (id: string): [volume: string, name: string] => {
  const at = id.indexOf(AT);
  return at < 0 ? ['', ''] : [id.slice(0, at), id.slice(at + 1)];
};

function shown(volume: string, one: VolumeSnapshotRecord): object {
  const atMs = Date.parse(one.at);
  return {
    snapshotId: snapshotId(volume, one),
    sourceVolumeId: volume,
    sizeBytes: one.bytes,
    creationTime: { seconds: Math.floor(atMs / 1000), nanos: (atMs % 1000) * 1_000_000 },
    readyToUse: (one.nodes?.length ?? 0) > 0,
  };
}

const found = async (volumes: VolumesProcess, id: string): Promise<VolumeRecord | undefined> =>
  await volumes.records.newest(id).catch((error: unknown) => {
    if (isKontikiError(error, 'VOLUME_UNKNOWN')) return undefined;
    throw error;
  });

/** Returns the snapshot or volume from which a new volume is to be filled, and the size of that source. */
async function sourceOf(
  volumes: VolumesProcess,
  { volumeContentSource: source }: CsiRequest,
): Promise<{ from: NonNullable<VolumeRecord['source']>; bytes: number } | undefined> {
  if (!source) return undefined;
  const [volume, name] = source.snapshot ? partsOf(source.snapshot.snapshotId) : [source.volume?.volumeId ?? '', ''];
  const record = await found(volumes, volume);
  const taken = record?.snapshots.find(({ id }) => id === name);
  if (record === undefined || (source.snapshot && taken === undefined))
    throw new KontikiError(
      'VOLUME_UNKNOWN',
      `there is no ${source.snapshot?.snapshotId ?? `volume ${volume}`}`,
      'never',
    );
  if (taken?.nodes?.length === 0) throw lostVolumeSnapshotError(volume, name);
  return taken === undefined
    ? { from: { volume }, bytes: record.bytes }
    : { from: { volume, snapshot: name }, bytes: taken.bytes };
}

/** The running fill operations, keyed by volume. A repeated call waits for the same operation. */
type Filling = Map<string, Promise<object>>;

async function filled(volumes: VolumesProcess, filling: Filling, id: string): Promise<void> {
  const work = filling.get(id) ?? fillVolumeFromSource(volumes, id).finally(() => filling.delete(id));
  filling.set(id, work);
  await work;
}

/** The CSI call handlers, keyed by service and method. */
export type CsiCallHandlers = Record<
  string,
  Record<string, (request: CsiRequest, signal?: AbortSignal) => Promise<object>>
>;

export const createCsiCallHandlers = (volumes: VolumesProcess, filling: Filling = new Map()): CsiCallHandlers => ({
  'csi.v1.Identity': {
    GetPluginInfo: async () => ({ name: REPLICATED_CSI_DRIVER_NAME, vendorVersion: REPLICATED_CSI_VERSION }),
    Probe: async () => ({}),
    GetPluginCapabilities: async () => ({
      capabilities: [{ service: { type: 1 } }, { service: { type: 2 } }, { volumeExpansion: { type: 1 } }],
    }),
  },
  'csi.v1.Controller': {
    ControllerGetCapabilities: async () => ({ capabilities: [1, 2, 5, 6, 7, 9].map((type) => ({ rpc: { type } })) }),
    async CreateVolume(request) {
      const { name, capacityRange, parameters, volumeCapabilities, accessibilityRequirements } = request;
      for (const capability of volumeCapabilities) {
        typeOf(capability);
        checkOptions(capability);
      }
      const node = accessibilityRequirements?.preferred[0]?.segments[REPLICATED_TOPOLOGY_KEY];
      const copies = copiesOf(parameters);
      const shared = volumeCapabilities.some(isMultiNode);
      const source = await sourceOf(volumes, request);
      const bytes = bytesOf(capacityRange, source?.bytes);
      if (bytes < XFS_BYTES_MIN && source === undefined && volumeCapabilities.some((one) => typeOf(one) === 'xfs'))
        refuse(
          `the claim asks for ${bytes / VOLUME_REGION_BYTES}Mi; XFS needs at least ${XFS_BYTES_MIN / VOLUME_REGION_BYTES}Mi: ask for that, or use ext4`,
        );
      const wanted = { id: name, bytes, copies, ...(node && { node }), ...(shared && { shared }) };
      const made = await volumes.records.ask({ create: { ...wanted, ...(source && { source: source.from }) } });
      const { requiredBytes = 0, limitBytes = 0 } = capacityRange ?? {};
      if (made !== undefined && (made.bytes < requiredBytes || (limitBytes > 0 && made.bytes > limitBytes)))
        throw new KontikiError('VOLUME_EXISTS', `there is a volume ${name} already, with ${made.bytes} bytes`, 'never');
      if (source !== undefined) await filled(volumes, filling, name);
      const contentSource = request.volumeContentSource;
      return {
        volume: { volumeId: name, capacityBytes: made?.bytes ?? bytes, ...(contentSource && { contentSource }) },
      };
    },
    async ValidateVolumeCapabilities({ volumeId, volumeCapabilities }) {
      const { shared } = await volumes.records.newest(volumeId);
      if (shared !== true && volumeCapabilities.some(isMultiNode))
        return { message: `the volume ${volumeId} was created for one node at a time` };
      try {
        for (const capability of volumeCapabilities) typeOf(capability);
      } catch (error) {
        return { message: errorMessageOf(error) };
      }
      return { confirmed: { volumeCapabilities } };
    },
    async DeleteVolume({ volumeId }) {
      const record = await found(volumes, volumeId);
      if (record === undefined) return {};
      // The volume is an unfinished clone, so its temporary snapshot on the source is no longer needed.
      if (record.source?.volume !== undefined)
        await dropVolumeSnapshot(volumes, record.source.volume, cloneSourceSnapshotName(volumeId));
      // Users' snapshots stay until they are deleted. A backup's snapshot is needed only for the next backup.
      const kept = ({ snapshots }: VolumeRecord): VolumeSnapshotRecord[] =>
        snapshots.filter(({ id }) => !isBackupSnapshot(id));
      await volumes.records.change(volumeId, (now) => ({ ...now, isDeleted: true, snapshots: kept(now) }));
      return {};
    },
    async CreateSnapshot({ sourceVolumeId, name, parameters }) {
      for (const parameter of Object.keys(parameters))
        refuse(`the parameter '${parameter}' of the snapshot class is not known; there are none`);
      return { snapshot: shown(sourceVolumeId, await takeVolumeSnapshot(volumes, { volume: sourceVolumeId, name })) };
    },
    async DeleteSnapshot({ snapshotId: id }) {
      await dropVolumeSnapshot(volumes, ...partsOf(id));
      return {};
    },
    async ListSnapshots({ snapshotId: id, sourceVolumeId, startingToken, maxEntries }) {
      if (id === '' && sourceVolumeId === '')
        refuse('snapshots are listed for one volume at a time: set source_volume_id or snapshot_id');
      const [volume, name] = id === '' ? [sourceVolumeId, undefined] : partsOf(id);
      const record = volume === '' ? undefined : await found(volumes, volume);
      const all = (record?.snapshots ?? []).filter((one) => name === undefined || one.id === name);
      const from = Number(startingToken || 0);
      const to = maxEntries > 0 ? Math.min(from + maxEntries, all.length) : all.length;
      return {
        entries: all.slice(from, to).map((one) => ({ snapshot: shown(volume, one) })),
        nextToken: to < all.length ? String(to) : '',
      };
    },
    async ControllerPublishVolume({ volumeId, nodeId }) {
      const { writer, isLent, shared } = await volumes.records.record(volumeId);
      if (shared === true) return {};
      if (writer !== undefined && writer !== nodeId && isLent !== true)
        throw new KontikiError('VOLUME_IN_USE', `the volume ${volumeId} is written by the node ${writer}`, 'later');
      return {};
    },
    async ControllerUnpublishVolume({ volumeId, nodeId }) {
      await volumes.takeFrom(volumeId, nodeId);
      return {};
    },
    async ControllerExpandVolume({ volumeId, capacityRange }) {
      const bytes = bytesOf(capacityRange);
      const grown = await volumes.records.change(volumeId, (record) =>
        record.bytes >= bytes ? undefined : { ...record, bytes },
      );
      return { capacityBytes: grown.bytes, nodeExpansionRequired: true };
    },
  },
  'csi.v1.Node': {
    NodeGetInfo: async () => ({
      nodeId: volumes.node,
      accessibleTopology: { segments: { [REPLICATED_TOPOLOGY_KEY]: volumes.node } },
    }),
    NodeGetCapabilities: async () => ({ capabilities: [1, 3].map((type) => ({ rpc: { type } })) }),
    async NodeStageVolume({ volumeId, stagingTargetPath, volumeCapability }, signal) {
      const flags = volumeCapability?.mount?.mountFlags ?? [];
      const wanted = { id: volumeId, path: stagingTargetPath, type: typeOf(volumeCapability), flags };
      await volumes.mountCalls.stage(wanted, signal);
      return {};
    },
    async NodeUnstageVolume({ volumeId, stagingTargetPath }) {
      await volumes.mountCalls.unstage(volumeId, stagingTargetPath);
      return {};
    },
    async NodePublishVolume({ volumeId, targetPath, readonly, volumeCapability }) {
      const isReadOnly = readonly || volumeCapability?.mount?.mountFlags.includes(PUBLISH_READONLY) === true;
      await volumes.mountCalls.publish(volumeId, targetPath, isReadOnly);
      return {};
    },
    async NodeUnpublishVolume({ volumeId, targetPath }) {
      await volumes.mountCalls.unpublish(volumeId, targetPath);
      return {};
    },
    async NodeExpandVolume({ volumeId, capacityRange }) {
      // This refuses an unknown volume at once, where `expand` would wait for its record.
      await volumes.records.record(volumeId);
      return { capacityBytes: await volumes.mountCalls.expand(volumeId, capacityRange?.requiredBytes ?? 0) };
    },
  },
});
