/**
 * Provisions a volume for a claim through a CSI driver, with the same request and the same PersistentVolume as
 * external-provisioner.
 */
import { CSI_FINALIZER, csiControllerCapabilities, volumeCapabilitiesFor } from '#src/api/csi-volumes.ts';
import type {
  CSINode,
  PersistentVolume,
  PersistentVolumeClaim,
  SecretReference,
  StorageClass,
  TopologySelectorTerm,
} from '#src/api/objects/storage.ts';
import { formatQuantity, parseQuantity, quantityWholeValue } from '#src/api/quantity.ts';
import { CSI_NODES } from '#src/api/resources.ts';
import {
  PV_PROTECTION_FINALIZER,
  REPLICATED_VOLUME_DRIVER,
  SCRATCH_VOLUME_ANNOTATION,
  SELECTED_NODE_ANNOTATION,
} from '#src/api/volume-binding.ts';
import { PROVISIONED_BY_ANNOTATION } from '#src/api/well-known.ts';
import { SCRATCH_VOLUME_PREFIX } from '#src/base/ports/volumes.ts';
import type { ControllerContext } from '../context.ts';
import {
  callCsiController,
  CSI_PARAMETER_PREFIX,
  csiCreateParameters,
  readCsiSecret,
  volumeCapabilityOnNode,
} from './calls.ts';
import { resolveVolumeContentSource } from './content-source.ts';

export const DELETION_SECRET_ANNOTATION = 'volume.kubernetes.io/provisioner-deletion-secret';
/**
 * The maximum number of topologies. Each term of a StorageClass's allowedTopologies expands to every combination of its
 * values.
 */
const PLACES_MAX = 1000;

interface Made {
  volume: {
    volumeId: string;
    capacityBytes: number;
    volumeContext: Record<string, string>;
    contentSource: object | null;
    accessibleTopology: { segments: Record<string, string> }[];
  } | null;
}

export async function provisionCsiVolume(
  context: ControllerContext,
  { claim, storageClass, node }: { claim: PersistentVolumeClaim; storageClass: StorageClass; node: string },
): Promise<PersistentVolume> {
  const { namespace = '', name = '', uid = '', resourceVersion = '', annotations } = claim.metadata;
  const chosen = annotations?.[SELECTED_NODE_ANNOTATION];
  const driver = storageClass.provisioner;
  // The volume's name is derived from the claim's uid, so that the driver recognises a retry.
  const isScratch = driver === REPLICATED_VOLUME_DRIVER && annotations?.[SCRATCH_VOLUME_ANNOTATION] === 'true';
  const volumeName = `${isScratch ? SCRATCH_VOLUME_PREFIX : 'pvc-'}${uid}`;
  const parameters = storageClass.parameters ?? {};
  const given = (key: string): string | undefined => parameters[`${CSI_PARAMETER_PREFIX}${key}`];
  const secretRef = (purpose: string): SecretReference | undefined => {
    const secret = given(`${purpose}-secret-name`);
    if (secret === undefined) return undefined;
    return {
      name: filled(secret, claim, volumeName),
      namespace: filled(given(`${purpose}-secret-namespace`) ?? namespace, claim, volumeName),
    };
  };
  const { mountOptions = [], reclaimPolicy = 'Delete', metadata } = storageClass;
  const { accessModes, volumeMode = 'Filesystem', resources } = claim.spec ?? {};
  const fsType = given('fstype') ?? '';
  const wanted = resources?.requests?.['storage'] ?? '0';
  const provisioner = secretRef('provisioner');
  const secrets = await readCsiSecret(context, provisioner);
  const source = await resolveVolumeContentSource(context, { claim, driver, node });
  const answer = (await callCsiController(context, {
    node,
    driver,
    method: 'CreateVolume',
    request: {
      name: volumeName,
      capacityRange: { requiredBytes: quantityWholeValue(parseQuantity(wanted)) },
      volumeCapabilities: volumeCapabilitiesFor({ accessModes, volumeMode, fsType, mountOptions }).map((one) =>
        volumeCapabilityOnNode(context.informers, { node, driver }, one),
      ),
      parameters: csiCreateParameters(driver, parameters, {
        'pvc/name': name,
        'pvc/namespace': namespace,
        'pv/name': volumeName,
      }),
      secrets,
      ...(source === undefined ? {} : { volumeContentSource: source }),
      // The node that receives the call need not be the node chosen for the Pod.
      ...(chosen === undefined
        ? allowedTopologyRequirements(context, storageClass, node)
        : nodeTopologyRequirements(context, driver, chosen)),
    },
  })) as Made;
  if (!answer.volume?.volumeId) throw new Error(`the driver ${driver} gave no id of the volume that it made`);
  const { volumeId, capacityBytes, volumeContext, contentSource, accessibleTopology } = answer.volume;
  if (source !== undefined && !contentSource) {
    // Delete the new volume: a claim with a data source must never get an empty volume in place of its data.
    await callCsiController(context, { node, driver, method: 'DeleteVolume', request: { volumeId, secrets } });
    throw new Error(`the driver ${driver} has made an empty volume, and not one with the content of its dataSource`);
  }
  const refs = {
    controllerPublishSecretRef: secretRef('controller-publish'),
    nodeStageSecretRef: secretRef('node-stage'),
    nodePublishSecretRef: secretRef('node-publish'),
    controllerExpandSecretRef: secretRef('controller-expand'),
    nodeExpandSecretRef: secretRef('node-expand'),
  };
  return {
    apiVersion: 'v1',
    kind: 'PersistentVolume',
    metadata: {
      name: volumeName,
      annotations: {
        [PROVISIONED_BY_ANNOTATION]: driver,
        ...(provisioner === undefined
          ? {}
          : {
              [`${DELETION_SECRET_ANNOTATION}-name`]: provisioner.name ?? '',
              [`${DELETION_SECRET_ANNOTATION}-namespace`]: provisioner.namespace ?? '',
            }),
      },
      finalizers: [PV_PROTECTION_FINALIZER, CSI_FINALIZER],
    },
    spec: {
      capacity: { storage: capacityBytes > 0 ? binaryText(capacityBytes) : wanted },
      accessModes: accessModes ?? [],
      volumeMode,
      storageClassName: metadata.name ?? '',
      persistentVolumeReclaimPolicy: reclaimPolicy,
      ...(mountOptions.length === 0 ? {} : { mountOptions }),
      claimRef: { apiVersion: 'v1', kind: 'PersistentVolumeClaim', namespace, name, uid, resourceVersion },
      csi: {
        driver,
        volumeHandle: volumeId,
        ...(fsType === '' ? {} : { fsType }),
        ...(Object.keys(volumeContext).length > 0 && { volumeAttributes: volumeContext }),
        ...Object.fromEntries(Object.entries(refs).filter(([, ref]) => ref !== undefined)),
      },
      ...affinityOf(accessibleTopology.map(({ segments }) => segments)),
    },
  };
}

/** Formats bytes as a binary quantity such as `1Gi`. */
const binaryText = (bytes: number): string => formatQuantity({ ...parseQuantity(bytes), format: 'BinarySI' });

/**
 * Returns the accessibility requirements for the Pod's node, if the driver has topology constraints; {} if any location
 * will do.
 */
export function nodeTopologyRequirements({ informers }: ControllerContext, driver: string, node: string): object {
  const csiNode = informers.whole<CSINode>(CSI_NODES).get(undefined, node);
  if (csiNode === undefined || !csiControllerCapabilities(csiNode, driver).includes('topology')) return {};
  const keys = csiNode.spec.drivers.find(({ name }) => name === driver)?.topologyKeys ?? [];
  const labels = informers.nodes.get(undefined, node)?.metadata.labels ?? {};
  const segments = Object.fromEntries(keys.map((key) => [key, labels[key] ?? '']));
  return keys.length === 0
    ? {}
    : { accessibilityRequirements: { requisite: [{ segments }], preferred: [{ segments }] } };
}

/**
 * Returns the topologies that the StorageClass allows, for a claim that does not wait for a Pod. The topologies of the
 * node that receives the call are preferred.
 */
function allowedTopologyRequirements(context: ControllerContext, storageClass: StorageClass, node: string): object {
  const { informers } = context;
  const { provisioner: driver, allowedTopologies = [] } = storageClass;
  const places = combinationsOf(allowedTopologies);
  if (places.length === 0) return nodeTopologyRequirements(context, driver, node);
  const csiNode = informers.whole<CSINode>(CSI_NODES).get(undefined, node);
  if (csiNode === undefined || !csiControllerCapabilities(csiNode, driver).includes('topology')) return {};
  const labels = informers.nodes.get(undefined, node)?.metadata.labels ?? {};
  const isHere = (place: Record<string, string>): boolean =>
    Object.entries(place).every(([key, value]) => labels[key] === value);
  const requisite = places.map((segments) => ({ segments }));
  const preferred = [...places.filter(isHere), ...places.filter((place) => !isHere(place))];
  return { accessibilityRequirements: { requisite, preferred: preferred.map((segments) => ({ segments })) } };
}

function combinationsOf(terms: readonly TopologySelectorTerm[]): Record<string, string>[] {
  const wanted = terms.flatMap(({ matchLabelExpressions: all = [] }) => (all.length === 0 ? [] : [all]));
  let count = 0;
  for (const all of wanted) count += all.reduce((product, { values }) => product * values.length, 1);
  if (count > PLACES_MAX)
    throw new Error(`its allowedTopologies stand for ${count} places; name at most ${PLACES_MAX}`);
  return wanted.flatMap((all) => {
    let places: Record<string, string>[] = [{}];
    for (const { key, values } of all)
      places = places.flatMap((place) => values.map((value) => ({ ...place, [key]: value })));
    return places;
  });
}

function affinityOf(
  topology: readonly Record<string, string>[],
): Pick<NonNullable<PersistentVolume['spec']>, 'nodeAffinity'> {
  if (topology.length === 0) return {};
  const nodeSelectorTerms = topology.map((segments) => ({
    matchExpressions: Object.entries(segments).map(([key, value]) => ({ key, operator: 'In', values: [value] })),
  }));
  return { nodeAffinity: { required: { nodeSelectorTerms } } };
}

function filled(template: string, { metadata }: PersistentVolumeClaim, volume: string): string {
  return template
    .replaceAll('${pvc.name}', metadata.name ?? '')
    .replaceAll('${pvc.namespace}', metadata.namespace ?? '')
    .replaceAll('${pv.name}', volume)
    .replaceAll(/\$\{pvc\.annotations\['([^']+)'\]\}/g, (token, key: string) => metadata.annotations?.[key] ?? token);
}
