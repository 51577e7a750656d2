/**
 * The controller's part of CSI drivers. In Kubernetes, programs beside the driver do it (csi-provisioner, csi-attacher,
 * csi-resizer, csi-snapshotter). If none of them runs, the leader has a node with the driver do it. docs/volumes.md.
 */
import {
  ATTACHMENT_FINALIZER,
  planAttachment,
  attachmentMachine,
  type AttachmentFacts,
  type AttachmentIntent,
  type AttachmentPlan,
} from '#actors/volume-attachment/plan.ts';
import {
  abilitiesOf,
  isAttachmentName,
  toldTo,
  attachedFor,
  isAllowed,
  REPLICATED,
  type ControllerAbility,
  type VolumeCapability,
} from '#src/api/volume-binding.ts';
import { isConditionTrue } from '#src/api/object.ts';
import type {
  CSINode,
  SecretReference,
  TopologySelectorTerm,
  VolumeAttachment,
  PersistentVolume,
} from '#src/api/objects/storage.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { Secret } from '#src/api/objects/namespace.ts';
import { SERVER_LABEL } from '#src/api/well-known.ts';
import { Fault, messageOf } from '#src/base/fault.ts';
import type { ControllerContext } from '../context.ts';
import { CSI_SIDECAR, type Informers } from '../informers.ts';
import { CSI_NODES, SECRETS, CSI_DRIVERS, PERSISTENT_VOLUMES, VOLUME_ATTACHMENTS } from '#src/api/resources.ts';
import { defineController, type Act, type Wake } from '../define-controller.ts';

export type Sidecar =
  | 'csi-provisioner'
  | 'csi-attacher'
  | 'csi-resizer'
  | 'csi-snapshotter'
  /** Serves all drivers. */
  | 'snapshot-controller';

/**
 * A node whose driver does this part; undefined: none, or a program in the cluster does it (`sidecar`; absent: it was begun here,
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
  if (able.length === 0 || (of.sidecar !== undefined && hasSidecar(informers, of.sidecar))) return undefined;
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
export function toldThere(
  informers: Informers,
  { node, driver }: { node: string; driver: string },
  capability: VolumeCapability,
): VolumeCapability {
  const csiNode = informers.whole<CSINode>(CSI_NODES).get(undefined, node);
  return toldTo(capability, csiNode !== undefined && abilitiesOf(csiNode, driver).includes('onePod'));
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

/** Returns true if the driver has no room at the place that it was asked for, by its gRPC status. */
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

/**
 * The annotation of a VolumeAttachment with the driver's id of the node, as csi-attacher writes it. It is needed when the node
 * is gone.
 */
const NODE_ID = 'csi.alpha.kubernetes.io/node-id';

/** VolumeAttachments of drivers that have no csi-attacher. Decided in actors/volume-attachment/plan.ts. */
export const volumeAttachments = defineController<VolumeAttachment, AttachmentFacts, AttachmentPlan, AttachmentIntent>({
  kind: 'VolumeAttachment',
  apiVersion: 'storage.k8s.io/v1',
  resource: VOLUME_ATTACHMENTS,
  component: 'attachdetach-controller',
  reads: [CSI_NODES, CSI_DRIVERS, PERSISTENT_VOLUMES],
  wakes: [byCsiNodes()],
  observe(attachment, informers) {
    const { attacher, nodeName } = attachment.spec;
    const { drivers = [] } = informers.whole<CSINode>(CSI_NODES).get(undefined, nodeName)?.spec ?? {};
    return {
      attachment,
      by: attacherOf(informers, attachment),
      isRegistered: drivers.some(({ name }) => name === attacher),
    };
  },
  plan: planAttachment,
  life: attachmentMachine,
  perform: {
    async protect(_, { object, write, context }) {
      const metadata = {
        ...object.metadata,
        annotations: { ...object.metadata.annotations, [NODE_ID]: nodeIdOf(object, context.informers) },
        finalizers: [...(object.metadata.finalizers ?? []), ATTACHMENT_FINALIZER],
      };
      await write([{ verb: 'update', resource: VOLUME_ATTACHMENTS, object: { ...object, metadata } }]);
    },
    async attach({ node }, act) {
      const { volume, request, driver } = await requestOf(act);
      const more = {
        volumeCapability: toldThere(act.context.informers, { node, driver }, attachedFor(volume)),
        volumeContext: volume.spec?.csi?.volumeAttributes ?? {},
        readonly: false,
      };
      const method = 'ControllerPublishVolume';
      const answer = await callDriver(act.context, { node, driver, method, request: { ...request, ...more } });
      const { publishContext } = answer as { publishContext: Record<string, string> };
      const status = { attached: true, attachmentMetadata: publishContext };
      const object = { ...act.object, status };
      await act.write([{ verb: 'update', resource: VOLUME_ATTACHMENTS, subresource: 'status', object }]);
    },
    async detach({ node }, act) {
      if (volumeOf(act) === undefined) {
        const why = `persistentvolume "${act.object.spec.source.persistentVolumeName}" is gone, so its driver cannot be asked`;
        act.note({ type: 'Warning', reason: 'FailedDetachVolume', message: `${why} to detach it` });
      } else {
        const { request, driver } = await requestOf(act);
        await callDriver(act.context, { node, driver, method: 'ControllerUnpublishVolume', request });
      }
      const finalizers = (act.object.metadata.finalizers ?? []).filter((one) => one !== ATTACHMENT_FINALIZER);
      const object = { ...act.object, metadata: { ...act.object.metadata, finalizers } };
      await act.write([{ verb: 'update', resource: VOLUME_ATTACHMENTS, object }]);
    },
  },
});

function attacherOf(informers: Informers, { metadata, spec }: VolumeAttachment): AttachmentFacts['by'] {
  const { attacher: driver } = spec;
  const isOurs = metadata.finalizers?.includes(ATTACHMENT_FINALIZER) === true;
  const node = makerOf(informers, { driver, ability: 'attach', sidecar: isOurs ? undefined : 'csi-attacher' });
  if (node !== undefined) return { is: 'driver', node };
  const abilities = informers
    .whole<CSINode>(CSI_NODES)
    .list()
    .flatMap((one) => abilitiesOf(one, driver));
  // Only the controller part of a driver can say that its volumes need no attaching. Where no node reaches that part, it runs beside an
  // attacher, now or later. A driver that attaches volumes and is away for now is waited for, too.
  const needsNone = abilities.length > 0 && !abilities.includes('attach');
  return { is: needsNone && !hasSidecar(informers, 'csi-attacher') ? 'nobody' : 'cluster' };
}

function volumeOf({ object, context }: Act<VolumeAttachment>): PersistentVolume | undefined {
  const { persistentVolumeName = '' } = object.spec.source;
  return context.informers.whole<PersistentVolume>(PERSISTENT_VOLUMES).get(undefined, persistentVolumeName);
}

async function requestOf(act: Act<VolumeAttachment>) {
  const { object, context } = act;
  const { attacher: driver, source } = object.spec;
  const volume = volumeOf(act);
  if (volume?.spec?.csi === undefined) throw new Error(`persistentvolume "${source.persistentVolumeName}" not found`);
  const { volumeHandle, controllerPublishSecretRef } = volume.spec.csi;
  const nodeId = object.metadata.annotations?.[NODE_ID] ?? nodeIdOf(object, context.informers);
  const secrets = await secretOf(context, controllerPublishSecretRef);
  return { volume, driver, request: { volumeId: volumeHandle, nodeId, secrets } };
}

/** Never '': a driver that is asked to detach from no node detaches from all. */
function nodeIdOf({ spec: { attacher, nodeName } }: VolumeAttachment, informers: Informers): string {
  const { drivers = [] } = informers.whole<CSINode>(CSI_NODES).get(undefined, nodeName)?.spec ?? {};
  const id = drivers.find(({ name }) => name === attacher)?.nodeID;
  if (!id) throw new Error(`what the driver ${attacher} calls the node ${nodeName} is not known`);
  return id;
}

/** A driver that comes may do what was waited for. */
function byCsiNodes(): Wake {
  return (informers, wake) => {
    followDrivers(informers, () => {
      for (const { metadata } of informers.whole<VolumeAttachment>(VOLUME_ATTACHMENTS).list())
        wake(metadata.name ?? '');
    });
  };
}
