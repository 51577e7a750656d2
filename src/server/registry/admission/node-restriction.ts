/**
 * NodeRestriction: which objects of each kind a node may write, and an allowlist of the fields that it may change in
 * them. A node may not change any unlisted field, such as one from a later release. Source: Kubernetes 1.36
 * plugin/pkg/admission/noderestriction.
 */
import type { ApiKind } from '#src/api/kinds.ts';
import { deepCopy, deepEqual } from '#src/api/object.ts';
import type { CertificateSigningRequest } from '#src/api/objects/access.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { PersistentVolume } from '#src/api/objects/storage.ts';
import type { ResourceRef } from '#src/api/resources.ts';
import type { TokenRequestObject } from '#src/api/token-request.ts';
import { localPathOf } from '#src/api/local-path.ts';
import { LOCAL_PATH_EXISTED_MARKER, LOCAL_PATH_FINALIZER } from '#src/api/volume-binding.ts';
import {
  API_ADDRESS_ANNOTATION,
  isKubeletSettableLabel,
  MIRROR_POD_ANNOTATION,
  SERVER_NODE_LABEL,
} from '#src/api/well-known.ts';
import { isRecord } from '#src/base/is-record.ts';
import { readSigningRequest } from '#src/base/signing-request.ts';
import type { StoreView } from '#src/base/store/view.ts';
import type { Identity } from '#src/client/client.ts';
import { nodeNameOfIdentity, restrictedNodeOf } from '../auth/authorize.ts';
import type { RegistryCoreSubset } from '../core.ts';
import { findReferencedObjects, RESOURCES_USED_BY_PODS } from '../auth/node-relations.ts';
import type { NamedObject } from '../reads/raw.ts';
import { forbiddenError, notFoundError } from '../refusals.ts';
import { lookUpCoreObject, uidMismatchMessage } from '../tokens/bound-objects.ts';
import { API_AUDIENCES } from '../tokens/tokens.ts';
import { isPodKind, type AdmissionPlugin, type AdmissionAttributes } from './attributes.ts';

/**
 * Returns what the node may not do, as the end of a sentence that starts with the node's name; undefined if the write
 * is allowed.
 */
type Check = (node: string, write: AdmissionAttributes) => string | undefined;

/** The writes that were already checked. Plugins run again after a webhook, whose changes are not the node's. */
const checked = new WeakSet<AdmissionAttributes>();

export const nodeRestrictionPlugin: AdmissionPlugin = {
  name: 'NodeRestriction',
  mutate(write) {
    const { identity, kind } = write;
    if (
      nodeNameOfIdentity(identity) === undefined ||
      write.body !== undefined ||
      write.operation === 'CONNECT' ||
      checked.has(write)
    )
      return;
    checked.add(write);
    if (isPodKind(kind)) keepMetadata(write);
    const node = restrictedNodeOf(identity);
    const why = node === undefined ? undefined : CHECKS[`${kind.group}/${kind.resource}`]?.(node, write);
    if (why !== undefined) throw forbiddenError(kind, write.name, `node "${node}" ${why}`);
  },
};

/** The NodeRestriction checks, keyed by resource. Nodes may write other kinds only if a role grants that. */
const CHECKS: Record<string, Check> = {
  '/nodes': (node, write) => otherName(node, write) ?? checkNode(node, write),
  '/pods': checkPod,
  '/persistentvolumes': checkVolume,
  '/persistentvolumeclaims': (_node, write) => otherFields(write, CLAIM_FIELDS),
  'coordination.k8s.io/leases': (node, write) =>
    write.namespace === 'kube-node-lease' ? otherName(node, write) : undefined,
  'storage.k8s.io/csinodes': otherName,
  'resource.k8s.io/resourceslices': (node, { object, old }) =>
    ((old ?? object) as { spec?: { nodeName?: string } }).spec?.nodeName === node
      ? undefined
      : 'can only write slices with spec.nodeName set to itself',
  'certificates.k8s.io/certificatesigningrequests': checkSigningRequest,
};

const fields = (...paths: string[]): ReadonlySet<string> =>
  new Set(['metadata.managedFields', 'metadata.resourceVersion', ...paths]);
const inStatus = (...names: string[]): string[] => names.map((name) => `status.${name}`);

const NODE_FIELDS = fields(
  'metadata.labels',
  'metadata.annotations',
  'spec.podCIDR',
  'spec.podCIDRs',
  'spec.providerID',
  'status',
);
/**
 * The Pod fields that a node may change. The statuses of ResourceClaims are excluded, because they determine which
 * claims the node may read.
 */
const POD_FIELDS = fields(
  ...inStatus('observedGeneration', 'phase', 'conditions', 'message', 'reason', 'nominatedNodeName', 'startTime'),
  ...inStatus('hostIP', 'hostIPs', 'podIP', 'podIPs', 'qosClass', 'resize', 'allocatedResources', 'resources'),
  ...inStatus('initContainerStatuses', 'containerStatuses', 'ephemeralContainerStatuses'),
);
const CLAIM_FIELDS = fields(...inStatus('capacity', 'conditions', 'allocatedResources', 'allocatedResourceStatuses'));
const VOLUME_FIELDS = fields(`metadata.annotations.${LOCAL_PATH_EXISTED_MARKER}`, 'metadata.finalizers');

function otherName(node: string, { kind, object, name }: AdmissionAttributes): string | undefined {
  const written = object?.metadata.name ?? name;
  return written === node ? undefined : `is not allowed to write ${kind.resource} "${written}"`;
}

function checkNode(node: string, write: AdmissionAttributes): string | undefined {
  const { core, view } = write;
  const object = write.object as Node | undefined;
  const old = write.old as Node | undefined;
  if (object === undefined) return undefined;
  const [before = {}, after = {}] = [old?.metadata.labels, object.metadata.labels];
  const labels = Object.keys({ ...before, ...after })
    .filter((label) => before[label] !== after[label] && !isKubeletSettableLabel(label))
    // A server that has become an agent may remove its server label.
    .filter((label) => label !== SERVER_NODE_LABEL || after[label] !== undefined)
    .toSorted();
  if (labels.length > 0)
    return `is not allowed to ${old === undefined ? 'set' : 'modify'} labels: ${labels.join(', ')}`;
  // This annotation is protected because the Service `kubernetes` routes to these addresses.
  const api = object.metadata.annotations?.[API_ADDRESS_ANNOTATION] ?? '';
  if (api !== '' && api !== old?.metadata.annotations?.[API_ADDRESS_ANNOTATION])
    return `is not allowed to set the annotation ${API_ADDRESS_ANNOTATION}: only servers serve the API`;
  // The Pod range is protected because other nodes route its packets to this node.
  const range = object.spec?.podCIDR ?? '';
  const own = range === '' || range === old?.spec?.podCIDR ? undefined : core.podCidrOf?.(view, node);
  if (own !== undefined && own !== range) return `has the Pod range ${own}, and can not set spec.podCIDR to ${range}`;
  if (old !== undefined) return otherFields(write, NODE_FIELDS);
  return (object.metadata.ownerReferences ?? []).length === 0
    ? undefined
    : 'is not allowed to set metadata.ownerReferences';
}

/**
 * Checks a Pod write. For updates and deletes, `requirePodBoundToCallingNode` has already checked that the Pod is bound to this
 * node.
 */
function checkPod(node: string, write: AdmissionAttributes): string | undefined {
  if (write.operation !== 'CREATE') return otherFields(write, POD_FIELDS);
  const pod = write.object as Pod;
  if (pod.metadata.annotations?.[MIRROR_POD_ANNOTATION] === undefined)
    return `can only create mirror pods, which have the annotation "${MIRROR_POD_ANNOTATION}"`;
  if (pod.spec?.nodeName !== node) return 'can only create pods with spec.nodeName set to itself';
  const isOwn = ({ apiVersion, kind, name }: { apiVersion: string; kind: string; name: string }): boolean =>
    apiVersion === 'v1' && kind === 'Node' && name === node;
  if (pod.metadata.ownerReferences?.every(isOwn) === false)
    return 'can only create pods with an owner reference set to itself';
  const used = RESOURCES_USED_BY_PODS.find((resource) => findReferencedObjects(pod, resource).length > 0);
  if (used !== undefined) return `can not create pods that reference ${used}`;
  return (pod.spec.resourceClaims ?? []).length === 0 ? undefined : 'can not create pods that reference resourceclaims';
}

/**
 * Keeps the stored metadata in a status update. A kubelet replaces the status without a resourceVersion and sends the
 * metadata that it saw last, so labels and finalizers changed since then must be preserved.
 */
function keepMetadata({ subresource, options, object, old }: AdmissionAttributes): void {
  if (subresource !== 'status' || options['kind'] !== 'UpdateOptions' || object === undefined || old === undefined)
    return;
  for (const part of ['labels', 'annotations', 'finalizers', 'ownerReferences'] as const) {
    const stored = old.metadata[part];
    if (stored === undefined) delete object.metadata[part];
    else if (!deepEqual(stored, object.metadata[part])) Object.assign(object.metadata, { [part]: deepCopy(stored) });
  }
}

function checkVolume(node: string, write: AdmissionAttributes): string | undefined {
  const { object, old } = write;
  if (object === undefined || old === undefined) return undefined;
  const isHeld = localPathOf(old as PersistentVolume)?.node === node;
  const [before = [], after = []] = [old.metadata.finalizers, object.metadata.finalizers];
  const isKept =
    deepEqual(after, before) ||
    deepEqual(
      after,
      before.filter((one) => one !== LOCAL_PATH_FINALIZER),
    );
  if (isHeld && isKept && otherFields(write, VOLUME_FIELDS) === undefined) return undefined;
  return `can only set the annotation ${LOCAL_PATH_EXISTED_MARKER} of volumes that it holds, and remove their finalizer ${LOCAL_PATH_FINALIZER}`;
}

const KUBELET_SIGNERS = ['kubernetes.io/kube-apiserver-client-kubelet', 'kubernetes.io/kubelet-serving'];

function checkSigningRequest(node: string, { operation, object }: AdmissionAttributes): string | undefined {
  const { signerName = '', request = '' } = (object as CertificateSigningRequest | undefined)?.spec ?? {};
  if (operation !== 'CREATE' || !KUBELET_SIGNERS.includes(signerName)) return undefined;
  // A request that cannot be parsed is left to validation, which rejects it.
  const names = readSigningRequest(new TextDecoder().decode(Uint8Array.fromBase64(request)));
  const own = `system:node:${node}`;
  return names === undefined || names.commonName === own ? undefined : `can only create a node CSR with CN=${own}`;
}

function otherFields({ object, old }: AdmissionAttributes, allowed: ReadonlySet<string>): string | undefined {
  const field = object === undefined || old === undefined ? undefined : firstChange(old, object, allowed, '');
  return field === undefined ? undefined : `is not allowed to modify ${field}`;
}

const isEmpty = (value: unknown): boolean =>
  value === undefined || value === null || value === '' || (Array.isArray(value) && value.length === 0);
/**
 * Matches the paths of labels and annotations. Elsewhere an empty field equals an absent one, but a label with an empty
 * value is still a label.
 */
const MAP_ENTRY = /^metadata\.(?:labels|annotations)\./;

/** The path of the first field that differs and is not allowed to. */
function firstChange(before: unknown, after: unknown, allowed: ReadonlySet<string>, path: string): string | undefined {
  if (before === after || allowed.has(path)) return undefined;
  const left = before ?? {};
  const right = after ?? {};
  if (!isRecord(left) || !isRecord(right)) {
    const isSame = deepEqual(before, after) || (isEmpty(before) && isEmpty(after) && !MAP_ENTRY.test(path));
    return isSame ? undefined : path;
  }
  for (const key of Object.keys({ ...left, ...right })) {
    const changed = firstChange(left[key], right[key], allowed, path === '' ? key : `${path}.${key}`);
    if (changed !== undefined) return changed;
  }
  return undefined;
}

/** A node may change or delete only Pods that are bound to it. @throws ApiError 403. */
export function requirePodBoundToCallingNode(kind: ApiKind, identity: Identity, object: NamedObject): void {
  const node = nodeNameOfIdentity(identity);
  if (node === undefined || !isPodKind(kind)) return;
  const bound = (object as Pod).spec?.nodeName;
  if (bound === node) return;
  throw forbiddenError(
    kind,
    object.metadata.name ?? '',
    `node "${node}" can only change pods bound to it, this one is bound to "${bound ?? ''}"`,
  );
}

/**
 * A node may request tokens only for Pods that are bound to it, and only for audiences that those Pods name. @throws
 * ApiError 403.
 */
export function requireNodeMayRequestToken(
  core: RegistryCoreSubset<'decoded'>,
  view: StoreView,
  asked: { kind: ResourceRef; namespace: string; name: string; identity: Identity; request: TokenRequestObject },
): void {
  const node = nodeNameOfIdentity(asked.identity);
  if (node === undefined) return;
  const { spec } = asked.request;
  const ref = spec?.boundObjectRef;
  const refuse = (why: string): never => {
    throw forbiddenError(asked.kind, asked.name, why);
  };
  if (ref?.apiVersion !== 'v1' || ref.kind !== 'Pod' || (ref.name ?? '') === '')
    return refuse('node requested token not bound to a pod');
  const { name = '', uid = '' } = ref;
  if (uid === '') return refuse('node requested token with a pod binding without a uid');
  const pod = lookUpCoreObject(core, view, 'pods', asked.namespace, name) as Pod | undefined;
  if (pod === undefined) throw notFoundError({ group: '', version: 'v1', resource: 'pods' }, name);
  if (pod.metadata.uid !== uid) return refuse(uidMismatchMessage(uid));
  if (pod.spec?.nodeName !== node) return refuse('node requested token bound to a pod scheduled on a different node');
  const named = audiencesOf(pod);
  const stranger = spec?.audiences?.find((one) => !named.includes(one));
  if (stranger === undefined) return undefined;
  return refuse(
    `audience ${JSON.stringify(stranger)} not found in pod spec volume, ${node} is not authorized to request tokens for this audience`,
  );
}

function audiencesOf({ spec }: Pod): string[] {
  return (spec?.volumes ?? []).flatMap(({ projected }) =>
    (projected?.sources ?? []).flatMap(({ serviceAccountToken: token }) => {
      if (token === undefined) return [];
      return (token.audience ?? '') === '' ? API_AUDIENCES : [token.audience ?? ''];
    }),
  );
}
