/**
 * The controller's part of CSI drivers. In Kubernetes, the driver's sidecars do it (csi-provisioner, csi-attacher,
 * csi-resizer, csi-snapshotter). For a driver without them (sidecars.ts), the leader has a node with the driver do it. docs/volumes.md.
 */
import { ATTACHMENT_FINALIZER } from '#actors/volume-attachment/plan.ts';
import {
  abilitiesOf,
  type ControllerAbility,
  isAttachmentName,
  capabilityForDriver,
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
import { isAllowed, reaches, REPLICATED } from '#src/api/volume-binding.ts';
import { SERVER_LABEL } from '#src/api/well-known.ts';
import { Fault, messageOf } from '#src/base/fault.ts';
import type { ControllerContext } from '../context.ts';
import type { Informers } from '../informers.ts';
import { followSidecars, isLeftToSidecar, type Sidecar } from './sidecars.ts';

/**
 * A node whose driver does this part; undefined: none, or a program in the cluster does it (`sidecar`; absent if it was begun here,
 * and no program would end it). `preferred` goes first, then one where the class has its volumes: many drivers make them where
 * they are asked.
 */
export function makerOf(
  informers: Informers,
  of: {
    driver: string;
    ability: ControllerAbility;
    sidecar?: Sidecar | undefined;
    preferred?: string | undefined;
    allowed?: readonly TopologySelectorTerm[] | undefined;
    /** The existing volume that the call is about. Only a node that reaches it is asked. */
    volume?: PersistentVolume | undefined;
  },
): string | undefined {
  const holders = of.driver === REPLICATED ? undefined : holdersOf(informers, of.volume);
  const able = informers
    .whole<CSINode>(CSI_NODES)
    .list()
    .filter((one) => abilitiesOf(one, of.driver).includes(of.ability) && isReady(informers, one.metadata.name ?? ''))
    .map(({ metadata }) => metadata.name ?? '')
    .filter((name) => holders?.has(name) ?? true)
    .toSorted();
  if (able.length === 0 || (of.sidecar !== undefined && isLeftToSidecar(informers, of.driver, of.sidecar)))
    return undefined;
  const isInPlace = (name: string): boolean => {
    const node = informers.nodes.get(undefined, name);
    return node !== undefined && isAllowed(of.allowed, node);
  };
  // The cluster's own volumes are made and deleted by servers: agents may do that only where no server can (src/volumes/records/records.ts).
  const isServer = (name: string): boolean =>
    informers.nodes.get(undefined, name)?.metadata.labels?.[SERVER_LABEL] !== undefined;
  const server = of.driver === REPLICATED ? able.find((name) => isServer(name)) : undefined;
  return server ?? able.find((name) => name === of.preferred) ?? able.find(isInPlace) ?? able[0];
}

/**
 * The nodes that reach a volume, ready or not; undefined: any node may be asked. A driver that keeps its volumes on their nodes reports
 * success when it is asked elsewhere to delete one, so the call has to wait for one of these. If none is left in the cluster, another
 * node can still delete what is not local, such as a disk in a zone.
 */
function holdersOf({ nodes }: Informers, volume: PersistentVolume | undefined): Set<string> | undefined {
  if (volume?.spec?.nodeAffinity === undefined) return undefined;
  const names = nodes.list().flatMap((node) => (reaches(volume, node) ? (node.metadata.name ?? '') : []));
  return names.length === 0 ? undefined : new Set(names);
}

/** Calls `changed` when `makerOf` may have another answer: a driver or its sidecars come or go, or a node is ready again or gone. */
export function followDrivers(informers: Informers, changed: () => void): void {
  informers.whole<CSINode>(CSI_NODES).onChange(changed);
  const isUp = (node: Node | undefined): boolean => isConditionTrue(node?.status?.conditions, 'Ready');
  informers.nodes.onChange((type, node, previous) => {
    if (type === 'DELETED' || (isUp(node) && !isUp(previous))) changed();
  });
  followSidecars(informers, changed);
}

const isReady = ({ nodes }: Informers, name: string): boolean =>
  isConditionTrue(nodes.get(undefined, name)?.status?.conditions, 'Ready');

/** A capability as the driver on this node knows it. */
export function capabilityOnNode(
  informers: Informers,
  { node, driver }: { node: string; driver: string },
  capability: VolumeCapability,
): VolumeCapability {
  const csiNode = informers.whole<CSINode>(CSI_NODES).get(undefined, node);
  return capabilityForDriver(capability, csiNode !== undefined && abilitiesOf(csiNode, driver).includes('onePod'));
}

export async function callDriver(
  context: ControllerContext,
  call: { node: string; driver: string; method: string; request: object },
): Promise<object> {
  if (context.callDriver === undefined) throw new Fault('CONTROLLER_CSI', 'no node can be asked for a driver', 'never');
  return await context.callDriver(call);
}

/** Attachments that another program made are left alone, and hold up no volume. */
export function isFromHere({ metadata: { name = '', finalizers = [] } }: VolumeAttachment): boolean {
  return isAttachmentName(name) || finalizers.includes(ATTACHMENT_FINALIZER);
}

/** Returns true if the driver has no capacity in the requested topology, by its gRPC status. */
export function isExhausted(error: unknown): boolean {
  return messageOf(error).includes('rpc error: code = RESOURCE_EXHAUSTED');
}

export async function secretOf(
  { client }: ControllerContext,
  ref: SecretReference | undefined,
): Promise<Record<string, string>> {
  if (!ref?.name) return {};
  const { data = {} } = await client.get<Secret>(SECRETS, ref.name, { namespace: ref.namespace ?? '' });
  const text = (value: string): string => new TextDecoder().decode(Uint8Array.fromBase64(value));
  return Object.fromEntries(Object.entries(data).map(([key, value]) => [key, text(value)]));
}
