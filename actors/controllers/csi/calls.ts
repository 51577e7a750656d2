/**
 * The controller's part of CSI drivers. In Kubernetes, the driver's sidecars do it (csi-provisioner, csi-attacher,
 * csi-resizer, csi-snapshotter). If none of them runs, the leader has a node with the driver do it. docs/volumes.md.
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
import type { CSINode, SecretReference, TopologySelectorTerm, VolumeAttachment } from '#src/api/objects/storage.ts';
import { CSI_NODES, SECRETS } from '#src/api/resources.ts';
import { isAllowed, REPLICATED } from '#src/api/volume-binding.ts';
import { SERVER_LABEL } from '#src/api/well-known.ts';
import { Fault, messageOf } from '#src/base/fault.ts';
import type { ControllerContext } from '../context.ts';
import { CSI_SIDECAR, type Informers } from '../informers.ts';

export type Sidecar =
  | 'csi-provisioner'
  | 'csi-attacher'
  | 'csi-resizer'
  | 'csi-snapshotter'
  /** Serves all drivers. */
  | 'snapshot-controller';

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
  },
): string | undefined {
  const able = informers
    .whole<CSINode>(CSI_NODES)
    .list()
    .filter((one) => abilitiesOf(one, of.driver).includes(of.ability) && isReady(informers, one.metadata.name ?? ''))
    .map(({ metadata }) => metadata.name ?? '')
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

/** Returns true if a sidecar does this part for the driver. The built-in driver has no sidecars: one that runs is another driver's. */
export function isLeftToSidecar(informers: Pick<Informers, 'pods'>, driver: string, sidecar: Sidecar): boolean {
  return driver !== REPLICATED && hasSidecar(informers, sidecar);
}

/** Returns true if a Pod runs this sidecar, by its image. The driver that it serves is not visible from here. */
export function hasSidecar({ pods }: Pick<Informers, 'pods'>, sidecar: Sidecar): boolean {
  return pods.byIndex(CSI_SIDECAR, sidecar).length > 0;
}

/** Calls `changed` when another node may be able to ask a driver: the driver comes or goes, or its node is ready again. */
export function followDrivers(informers: Informers, changed: () => void): void {
  informers.whole<CSINode>(CSI_NODES).onChange(changed);
  const isUp = (node: Node | undefined): boolean => isConditionTrue(node?.status?.conditions, 'Ready');
  informers.nodes.onChange((_type, node, previous) => {
    if (isUp(node) && !isUp(previous)) changed();
  });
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
