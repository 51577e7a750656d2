/**
 * Calls the controller service of CSI drivers. In Kubernetes the driver's sidecars do this (csi-provisioner,
 * csi-attacher, csi-resizer, csi-snapshotter). For a driver without them (sidecars.ts), the leader makes the calls
 * through a node that runs the driver. See docs/reference/plug-ins.md.
 */
import { VOLUME_ATTACHMENT_FINALIZER } from '#actors/volume-attachment/plan.ts';
import {
  csiControllerCapabilities,
  type CsiControllerCapability,
  isVolumeAttachmentName,
  volumeCapabilityForDriver,
  type VolumeCapability,
} from '#src/api/csi-volumes.ts';
import { isConditionTrue } from '#src/api/object.ts';
import type { Secret } from '#src/api/objects/namespace.ts';
import type { Node } from '#src/api/objects/node.ts';
import type {
  CSINode,
  PersistentVolume,
  SecretReference,
  TopologySelectorTerm,
  VolumeAttachment,
} from '#src/api/objects/storage.ts';
import { CSI_NODES, SECRETS } from '#src/api/resources.ts';
import {
  isNodeInAllowedTopologies,
  isVolumeAccessibleFrom,
  REPLICATED_VOLUME_DRIVER,
} from '#src/api/volume-binding.ts';
import { SERVER_NODE_LABEL } from '#src/api/well-known.ts';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { grpcStatusIn } from '#src/base/fixed-texts.ts';
import type { ControllerContext } from '../context.ts';
import type { Informers } from '../informers.ts';
import { type CsiSidecar, isHandledByCsiSidecar, watchCsiSidecars } from './sidecars.ts';

/**
 * Chooses the node through which to call the driver. Returns undefined if no ready node runs the driver with the
 * required capability, or if the given `sidecar` runs in the cluster and does the work. Omit `sidecar` for an operation
 * that this controller began, because no sidecar would finish it. The `preferred` node is chosen first, then a node in
 * the StorageClass's allowed topologies, because many drivers create a volume on the node that receives the call.
 */
export function chooseCsiDriverNode(
  informers: Informers,
  of: {
    driver: string;
    ability: CsiControllerCapability;
    sidecar?: CsiSidecar | undefined;
    preferred?: string | undefined;
    allowed?: readonly TopologySelectorTerm[] | undefined;
    /** The existing volume that the call is about. Only a node that can access it is chosen. */
    volume?: PersistentVolume | undefined;
  },
): string | undefined {
  const holders = of.driver === REPLICATED_VOLUME_DRIVER ? undefined : holdersOf(informers, of.volume);
  const able = informers
    .whole<CSINode>(CSI_NODES)
    .list()
    .filter(
      (one) =>
        csiControllerCapabilities(one, of.driver).includes(of.ability) && isReady(informers, one.metadata.name ?? ''),
    )
    .map(({ metadata }) => metadata.name ?? '')
    .filter((name) => holders?.has(name) ?? true)
    .toSorted();
  if (able.length === 0 || (of.sidecar !== undefined && isHandledByCsiSidecar(informers, of.driver, of.sidecar)))
    return undefined;
  const isInPlace = (name: string): boolean => {
    const node = informers.nodes.get(undefined, name);
    return node !== undefined && isNodeInAllowedTopologies(of.allowed, node);
  };
  // For replicated volumes, prefer a server node: agent nodes may create and delete such volumes only if no server node
  // can (src/volumes/records/records.ts).
  const isServer = (name: string): boolean =>
    informers.nodes.get(undefined, name)?.metadata.labels?.[SERVER_NODE_LABEL] !== undefined;
  const server = of.driver === REPLICATED_VOLUME_DRIVER ? able.find((name) => isServer(name)) : undefined;
  return server ?? able.find((name) => name === of.preferred) ?? able.find(isInPlace) ?? able[0];
}

/**
 * Returns the nodes, ready or not, that can access a volume; undefined if any node will do. A driver with node-local
 * volumes reports success when asked on another node to delete one, so the call must wait for one of these nodes. If
 * none is left in the cluster, another node can still delete a volume that is not local, such as a zonal disk.
 */
function holdersOf({ nodes }: Informers, volume: PersistentVolume | undefined): Set<string> | undefined {
  if (volume?.spec?.nodeAffinity === undefined) return undefined;
  const names = nodes
    .list()
    .flatMap((node) => (isVolumeAccessibleFrom(volume, node) ? (node.metadata.name ?? '') : []));
  return names.length === 0 ? undefined : new Set(names);
}

/**
 * Calls `changed` when the result of `chooseCsiDriverNode` may have changed: a driver or its sidecars appeared or disappeared, or a
 * node became ready or unavailable.
 */
export function watchCsiDrivers(informers: Informers, changed: () => void): void {
  informers.whole<CSINode>(CSI_NODES).onChange(changed);
  const isUp = (node: Node | undefined): boolean => isConditionTrue(node?.status?.conditions, 'Ready');
  informers.nodes.onChange((type, node, previous) => {
    if (type === 'DELETED' || (isUp(node) && !isUp(previous))) changed();
  });
  watchCsiSidecars(informers, changed);
}

const isReady = ({ nodes }: Informers, name: string): boolean =>
  isConditionTrue(nodes.get(undefined, name)?.status?.conditions, 'Ready');

/** Adapts a volume capability to what the driver on this node supports. */
export function volumeCapabilityOnNode(
  informers: Informers,
  { node, driver }: { node: string; driver: string },
  capability: VolumeCapability,
): VolumeCapability {
  const csiNode = informers.whole<CSINode>(CSI_NODES).get(undefined, node);
  return volumeCapabilityForDriver(
    capability,
    csiNode !== undefined && csiControllerCapabilities(csiNode, driver).includes('onePod'),
  );
}

/** The prefix of the class parameters that are meant for the sidecars, and of those that the sidecars add. */
export const CSI_PARAMETER_PREFIX = 'csi.storage.k8s.io/';

/**
 * Returns the parameters of CreateVolume or CreateSnapshot: those of the class, and the `names` of the objects, which the
 * sidecars add with `--extra-create-metadata`. The NFS and SMB drivers name a volume's folder after its claim. The
 * built-in driver needs no names, and refuses parameters that it does not know.
 */
export function csiCreateParameters(
  driver: string,
  ofClass: Record<string, string>,
  names: Record<string, string>,
): Record<string, string> {
  const added = driver === REPLICATED_VOLUME_DRIVER ? [] : Object.entries(names);
  return Object.fromEntries([
    ...Object.entries(ofClass).filter(([key]) => !key.startsWith(CSI_PARAMETER_PREFIX)),
    ...added.map(([key, name]) => [CSI_PARAMETER_PREFIX + key, name] as const),
  ]);
}

export async function callCsiController(
  context: ControllerContext,
  call: { node: string; driver: string; method: string; request: object },
): Promise<object> {
  if (context.callDriver === undefined)
    throw new KontikiError('CONTROLLER_CSI', 'no node can be asked for a driver', 'never');
  return await context.callDriver(call);
}

/**
 * Returns true if this controller created the VolumeAttachment. Attachments of other programs are left alone and block
 * no volume.
 */
export function isOwnVolumeAttachment({ metadata: { name = '', finalizers = [] } }: VolumeAttachment): boolean {
  return isVolumeAttachmentName(name) || finalizers.includes(VOLUME_ATTACHMENT_FINALIZER);
}

/** Returns true if the driver has no capacity in the requested topology, by its gRPC status. */
export function isResourceExhausted(error: unknown): boolean {
  return grpcStatusIn(errorMessageOf(error)) === 'RESOURCE_EXHAUSTED';
}

export async function readCsiSecret(
  { client }: ControllerContext,
  ref: SecretReference | undefined,
): Promise<Record<string, string>> {
  if (!ref?.name) return {};
  const { data = {} } = await client.get<Secret>(SECRETS, ref.name, { namespace: ref.namespace ?? '' });
  const text = (value: string): string => new TextDecoder().decode(Uint8Array.fromBase64(value));
  return Object.fromEntries(Object.entries(data).map(([key, value]) => [key, text(value)]));
}
