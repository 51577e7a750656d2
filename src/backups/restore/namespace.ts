/**
 * Decides what a namespace restore brings back: which objects, in which form and order, and how they differ from the
 * live objects. Objects that a controller derives from other objects are not restored, and neither are fields that
 * belong to one instance of an object: uid, addresses, a claim's volume. Velero does the same. Pure.
 * Read next: restore-plan.ts.
 */
import type { ApiKind } from '#src/api/kinds.ts';
import {
  controllerOf,
  deepCopy,
  deepEqual,
  equalBut,
  isConditionTrue,
  type ConditionLike,
  type KubeObject,
  type ObjectMeta,
  type OwnerReference,
} from '#src/api/object.ts';
import type { Secret } from '#src/api/objects/namespace.ts';
import type { PersistentVolumeClaim } from '#src/api/objects/storage.ts';
import type { Service } from '#src/api/objects/service.ts';
import {
  JOB_UID_LABEL,
  LAST_APPLIED_ANNOTATION,
  MIRROR_POD_ANNOTATION,
  OWNER_CLUSTER_LABEL,
  SERVICE_ACCOUNT_TOKEN_TYPE,
  SERVICE_NAME_LABEL,
} from '#src/api/well-known.ts';
import { VOLUME_SNAPSHOT_API_GROUP } from '#src/api/snapshots.ts';
import { unpauseWorkload } from './paused.ts';

/** An object as it is stored, with its kind. */
export interface ObjectWithKind {
  kind: ApiKind;
  object: KubeObject;
}

/** An object of a restore, in the form in which it is created or compared. */
export interface RestorableObject {
  kind: ApiKind;
  /** The display name, such as `Deployment web` or `Certificate.cert-manager.io web`. */
  title: string;
  object: KubeObject & { metadata: ObjectMeta };
  /** The object's uid in the backup. */
  uid: string;
  /** The object's owners, with their uids from the backup. A restore finds owners by kind and name. */
  owners: readonly OwnerReference[];
  /** For a claim, the name of its PersistentVolume. */
  volumeName?: string;
}

export interface RestoreChange {
  type: 'added' | 'changed' | 'removed';
  title: string;
  /** Descriptions of the differing fields, such as `spec.replicas: 3 → 2`. */
  fields?: string[];
  /** True if the object cannot be changed in place, and is deleted and recreated. */
  isRecreated?: boolean;
}

/** Resources that are not restored, because their writers constantly rewrite them. */
const TRANSIENT = new Set(['events', 'leases', 'controllerrevisions', 'resourceclaims', 'pods.metrics.k8s.io']);
/** Resources that built-in controllers generate from other objects. */
const CONTROLLED = new Set(['pods', 'replicasets', 'jobs', 'endpoints', 'endpointslices']);
const OWN_SLICES = /^endpointslice(mirroring)?-controller\.k8s\.io$/;
const AUTHORITY = 'kube-root-ca.crt';
/** Matches the annotations that belong to one instance of an object, and do not carry over to the restored object. */
const INSTANCE_ANNOTATIONS =
  /^(pv\.kubernetes\.io\/|deployment\.kubernetes\.io\/revision$|volume\.(beta\.)?kubernetes\.io\/(storage-provisioner|selected-node)$|endpoints\.kubernetes\.io\/)/;
const ACCOUNT_UID = 'kubernetes.io/service-account.uid';
const ACCOUNT_VOLUME = /^kube-api-access-/;

/**
 * The order in which resources are restored. Dependencies come first, and custom resources come before the workloads
 * that their operators create.
 */
const ORDER = [
  'serviceaccounts',
  'limitranges',
  'secrets',
  'configmaps',
  'roles',
  'rolebindings',
  'networkpolicies',
  'persistentvolumeclaims',
  'services',
  'endpoints',
  'endpointslices',
  'poddisruptionbudgets',
  'OTHERS',
  'replicasets',
  'deployments',
  'statefulsets',
  'daemonsets',
  'pods',
  'replicationcontrollers',
  'jobs',
  'cronjobs',
  'horizontalpodautoscalers',
  'ingresses',
  // ResourceQuotas come last, because they would otherwise count the objects that are being restored.
  'resourcequotas',
];
const placeOf = ({ kind, owners }: RestorableObject): number => {
  const place = ORDER.indexOf(kind.custom === undefined ? kind.resource : 'OTHERS');
  // Dependents come after their owners.
  return (place < 0 ? ORDER.indexOf('OTHERS') : place) + (owners.length > 0 ? 0.5 : 0);
};

export const sortInRestoreOrder = (items: readonly RestorableObject[]): RestorableObject[] =>
  items.toSorted((a, b) => placeOf(a) - placeOf(b) || (a.title < b.title ? -1 : 1));

export const isVolumeClaimItem = ({ kind }: { kind: ApiKind }): boolean =>
  kind.group === '' && kind.resource === 'persistentvolumeclaims';
export const isPodItem = ({ kind }: { kind: ApiKind }): boolean => kind.group === '' && kind.resource === 'pods';
export const isVolumeSnapshotItem = ({ kind }: { kind: ApiKind }): boolean =>
  kind.group === VOLUME_SNAPSHOT_API_GROUP && kind.resource === 'volumesnapshots';

/** Returns a key that identifies an owner across instances of the object and versions of its kind. */
export const ownerIdentityKey = ({
  apiVersion,
  kind,
  name,
}: Pick<OwnerReference, 'apiVersion' | 'kind' | 'name'>): string =>
  `${apiVersion.includes('/') ? apiVersion.split('/')[0] : ''}/${kind}/${name}`;
export const restoreObjectKey = ({ kind, object }: ObjectWithKind): string =>
  `${kind.group}/${kind.kind}/${object.metadata?.name}`;

/**
 * Returns an object's display name. It includes the group of a custom kind, which may have the same name as another
 * kind.
 */
export const formatObjectTitle = ({ kind, group, custom }: ApiKind, name = ''): string =>
  `${kind}${custom === undefined ? '' : `.${group}`} ${name}`;

export const formatStoredObjectTitle = ({ kind, object }: ObjectWithKind): string =>
  formatObjectTitle(kind, object.metadata?.name);

/**
 * Returns the objects that a restore may write or delete. VolumeSnapshots are excluded: a recreated snapshot would have
 * different content, and a deletion could not be undone. `to` is the target namespace.
 */
export function restorableObjectsOf(stored: readonly ObjectWithKind[], to: string): RestorableObject[] {
  const withSelector = new Set(
    stored.flatMap(({ kind, object }) =>
      kind.resource === 'services' && (object as Service).spec?.selector !== undefined
        ? [object.metadata?.name ?? '']
        : [],
    ),
  );
  const items: RestorableObject[] = [];
  for (const one of stored) {
    const { kind, object } = one;
    const { metadata: { name = '', uid = '', ownerReferences = [] } = {} } = object;
    if (isMadeByOthers(one, withSelector) || hasEnded(one) || isVolumeSnapshotItem(one)) continue;
    const { volumeName = '' } = (isVolumeClaimItem(one) && (object as PersistentVolumeClaim).spec) || {};
    items.push({
      kind,
      title: formatObjectTitle(kind, name),
      object: cleaned(one, to),
      uid,
      owners: ownerReferences,
      ...(volumeName !== '' && { volumeName }),
    });
  }
  return sortInRestoreOrder(items);
}

/** One version of each stored, namespaced kind: the storage version, if it is served. */
export function restorableKinds(kinds: readonly ApiKind[]): ApiKind[] {
  const chosen = new Map<string, ApiKind>();
  for (const kind of kinds) {
    if (!kind.namespaced || !kind.verbs.includes('create') || !kind.verbs.includes('list')) continue;
    const isStored = kind.storedAs.apiVersion === kind.apiVersion && kind.storedAs.kind === kind.kind;
    if (!chosen.has(kind.storagePrefix) || (isStored && kind.custom === undefined))
      chosen.set(kind.storagePrefix, kind);
  }
  return [...chosen.values()];
}

/** Returns true for the ServiceAccount `default` as its controller creates it, which a policy may allow to nobody else. */
export function isUntouchedDefaultAccount({ title, object }: RestorableObject): boolean {
  const {
    apiVersion: _version,
    kind: _kind,
    metadata: { labels, annotations },
    ...fields
  } = object;
  return title === 'ServiceAccount default' && Object.keys({ ...fields, ...labels, ...annotations }).length === 0;
}

function isMadeByOthers({ kind, object }: ObjectWithKind, withSelector: ReadonlySet<string>): boolean {
  const { name = '', labels = {}, annotations = {} } = object.metadata ?? {};
  if (TRANSIENT.has(kind.resource) || TRANSIENT.has(`${kind.resource}.${kind.group}`)) return true;
  if (kind.resource === 'configmaps' && name === AUTHORITY) return true;
  if (kind.resource === 'endpoints' && withSelector.has(name)) return true;
  if (leadsToApi({ kind, object })) return true;
  if (OWN_SLICES.test(labels['endpointslice.kubernetes.io/managed-by'] ?? '')) return true;
  // Skip objects propagated by a federation, and mirror Pods. The federation and the kubelet recreate them.
  if (labels[OWNER_CLUSTER_LABEL] !== undefined || annotations[MIRROR_POD_ANNOTATION] !== undefined) return true;
  const owner = controllerOf(object);
  if (owner === undefined) return false;
  // An object of a kind outside `CONTROLLED` is restored even if it has an owner, unless that owner is a Pod. A
  // built-in controller would recreate a StatefulSet's claim without its data, and would not recreate a Secret whose
  // ownerReference a user pointed at a Deployment.
  if (kind.custom !== undefined || !CONTROLLED.has(kind.resource)) return owner.kind === 'Pod';
  return /^(v1|apps\/.*|batch\/.*)$/.test(owner.apiVersion);
}

/** The leader maintains the Service `kubernetes` and its endpoints. Those of a backup may name servers that are gone. */
function leadsToApi({ kind, object: { metadata } }: ObjectWithKind): boolean {
  if (kind.custom !== undefined || metadata?.namespace !== 'default') return false;
  if (kind.resource === 'endpointslices') return metadata.labels?.[SERVICE_NAME_LABEL] === 'kubernetes';
  return ['services', 'endpoints'].includes(kind.resource) && metadata.name === 'kubernetes';
}

/** Returns true if the object is being deleted, or has finished. */
function hasEnded({ kind, object }: ObjectWithKind): boolean {
  if (object.metadata?.deletionTimestamp !== undefined) return true;
  const { status = {} } = object as { status?: { phase?: string; conditions?: ConditionLike[] } };
  if (kind.resource === 'pods') return status.phase === 'Succeeded' || status.phase === 'Failed';
  return kind.resource === 'jobs' && ['Complete', 'Failed'].some((type) => isConditionTrue(status.conditions, type));
}

export type UntypedFields = Record<string, unknown>;
export interface UntypedObjectBody extends UntypedFields {
  spec?: UntypedFields & { template?: { metadata?: ObjectMeta; spec?: UntypedFields } };
}

/** Removes the fields that the cluster filled in for one instance of the object, such as its uid. */
function cleaned({ kind, object }: ObjectWithKind, to: string): RestorableObject['object'] {
  const {
    metadata = {},
    status: _status,
    ...rest
  } = deepCopy(unpauseWorkload(object)) as KubeObject & UntypedObjectBody;
  const { name, labels = {}, annotations = {}, namespace: from } = metadata;
  const kept = Object.fromEntries(
    Object.entries(annotations).filter(([key]) => !INSTANCE_ANNOTATIONS.test(key) && key !== ACCOUNT_UID),
  );
  const { spec = {} } = rest;
  if (kind.group === '' && kind.resource === 'persistentvolumeclaims') delete spec['volumeName'];
  if (kind.group === '' && kind.resource === 'services') cleanService(spec, metadata);
  if (kind.group === '' && kind.resource === 'pods') cleanPod(spec);
  if (kind.resource === 'jobs') cleanJob(spec, labels);
  if (kind.resource === 'serviceaccounts') delete rest['secrets'];
  if (kind.resource === 'rolebindings')
    for (const subject of (rest['subjects'] ?? []) as { kind: string; namespace?: string }[])
      if (subject.kind === 'ServiceAccount' && subject.namespace === from) subject.namespace = to;
  // Drop a ServiceAccount token, since the cluster issues a new one.
  if (kind.resource === 'secrets' && (object as Secret).type === SERVICE_ACCOUNT_TOKEN_TYPE) delete rest['data'];
  return {
    ...rest,
    apiVersion: kind.apiVersion,
    kind: kind.kind,
    metadata: {
      name: name ?? '',
      namespace: to,
      ...(Object.keys(labels).length === 0 ? {} : { labels }),
      ...(Object.keys(kept).length === 0 ? {} : { annotations: kept }),
    },
  };
}

function cleanService(spec: UntypedFields, { annotations = {}, managedFields = [] }: ObjectMeta): void {
  if (spec['clusterIP'] !== 'None') for (const field of ['clusterIP', 'clusterIPs']) delete spec[field];
  delete spec['healthCheckNodePort'];
  // An explicitly chosen port is part of the application; others are allocated by the cluster.
  const isChosen =
    annotations[LAST_APPLIED_ANNOTATION]?.includes('"nodePort"') === true ||
    JSON.stringify(managedFields).includes('"f:nodePort"');
  if (!isChosen) for (const port of (spec['ports'] ?? []) as UntypedFields[]) delete port['nodePort'];
}

function cleanPod(spec: UntypedFields): void {
  delete spec['nodeName'];
  const isToken = ({ name = '' }: { name?: string }): boolean => ACCOUNT_VOLUME.test(name);
  spec['volumes'] = ((spec['volumes'] ?? []) as { name?: string }[]).filter((volume) => !isToken(volume));
  for (const list of ['containers', 'initContainers'])
    for (const container of (spec[list] ?? []) as { volumeMounts?: { name?: string }[] }[])
      if (container.volumeMounts !== undefined)
        container.volumeMounts = container.volumeMounts.filter((mount) => !isToken(mount));
}

/** Removes a Job's generated selector and labels, which contain its uid. A manual selector is kept. */
function cleanJob(spec: NonNullable<UntypedObjectBody['spec']>, own: Record<string, string>): void {
  if (spec['manualSelector'] === true) return;
  delete spec['selector'];
  for (const labels of [own, spec.template?.metadata?.labels ?? {}])
    for (const label of [JOB_UID_LABEL, 'controller-uid']) delete labels[label];
}

const WORDS_MAX = 60;
const FIELDS_MAX = 5;

/** Describes the first fields that differ between two objects. Values of Secrets are not shown. */
export function describeRestoreDifferences(
  { kind, object: before, owners: had }: RestorableObject,
  { object: after, owners }: RestorableObject,
): string[] {
  const found: string[] = [];
  const isSecret = kind.resource === 'secrets';
  const shown = (value: unknown): string => {
    const text = value === undefined ? 'nothing' : typeof value === 'string' ? value : JSON.stringify(value);
    return text.length > WORDS_MAX ? `${text.slice(0, WORDS_MAX)}…` : text;
  };
  const visit = (path: string, a: unknown, b: unknown): void => {
    if (deepEqual(a, b) || path === `metadata.annotations.${LAST_APPLIED_ANNOTATION}`) return;
    const members = membersOf(a, b);
    if (members === undefined) {
      const isHidden = isSecret && /^(data|stringData)/.test(path);
      found.push(isHidden ? `${path} is another` : `${path}: ${shown(a)} → ${shown(b)}`);
    } else
      for (const [name, x, y] of members)
        visit(path === '' ? name : `${path}${name[0] === '[' ? '' : '.'}${name}`, x, y);
  };
  visit('', before, after);
  const named = (all: RestorableObject['owners']): string | undefined =>
    all
      .map((one) => `${one.kind} ${one.name}`)
      .toSorted()
      .join(', ') || undefined;
  visit('metadata.ownerReferences', named(had), named(owners));
  return found.length <= FIELDS_MAX
    ? found
    : [...found.slice(0, FIELDS_MAX), `and ${found.length - FIELDS_MAX} more fields`];
}

/** Pairs the members of two objects or lists; undefined if the values are compared as a whole. */
function membersOf(a: unknown, b: unknown): [name: string, a: unknown, b: unknown][] | undefined {
  const isList = Array.isArray(a ?? b);
  // Treat an absent value as empty, so that its members are compared one by one. Showing the entire value could reveal
  // too much of an annotation.
  const left = a ?? (isList ? [] : {});
  const right = b ?? (isList ? [] : {});
  if (typeof left !== 'object' || typeof right !== 'object' || Array.isArray(left) !== Array.isArray(right))
    return undefined;
  if (!Array.isArray(left) || !Array.isArray(right)) {
    const before = left as UntypedFields;
    const after = right as UntypedFields;
    const names = new Set([...Object.keys(before), ...Object.keys(after)]);
    return [...names].map((name) => [name, before[name], after[name]]);
  }
  // Containers, volumes and ports are matched by name.
  const nameOf = (one: unknown): string | undefined => (one as { name?: string } | null)?.name;
  const names = [...new Set([...left, ...right].map(nameOf))];
  if (names.includes(undefined)) return undefined;
  const find = (list: unknown[], name?: string): unknown => list.find((one) => nameOf(one) === name);
  return names.map((name) => [`[${name}]`, find(left, name), find(right, name)]);
}

const METADATA = new Set(['metadata']);

type Port = { name?: string; port: number; nodePort?: number };

/** Applies the desired content to the live object. Its owners stay unchanged, and so does the spec of a claim. */
export function restoreOntoLiveObject(kind: ApiKind, wanted: RestorableObject['object'], live: KubeObject): KubeObject {
  const { labels, annotations, namespace = '' } = wanted.metadata;
  const { labels: _labels, annotations: before = {}, ...life } = live.metadata ?? {};
  const kept = Object.entries(before).filter(([key]) => /^(pv|volume(\.beta)?|deployment)\.kubernetes\.io\//.test(key));
  const metadata = {
    ...life,
    ...(labels && { labels }),
    annotations: { ...annotations, ...Object.fromEntries(kept) },
  };
  // Keep the live spec if it is equivalent, because a Pod's or Job's spec has generated fields that may not be changed.
  const isSame = equalBut(cleaned({ kind, object: live }, namespace), wanted, METADATA);
  if (isSame || isVolumeClaimItem({ kind })) return { ...unpauseWorkload(live), metadata };
  const next = { ...wanted, metadata } as KubeObject & { spec?: Record<string, unknown>; status?: unknown };
  const { spec: own = {}, status } = live as { spec?: Record<string, unknown>; status?: unknown };
  if (status !== undefined) next.status = status;
  if (kind.group !== '') return next;
  if (kind.resource === 'services') {
    const ports = (own['ports'] ?? []) as Port[];
    const withPort = (port: Port): Port => {
      const nodePort = port.nodePort ?? ports.find((one) => one.name === port.name && one.port === port.port)?.nodePort;
      return nodePort === undefined || next.spec?.['type'] === 'ClusterIP' ? port : { ...port, nodePort };
    };
    const generated = Object.fromEntries(
      ['clusterIP', 'clusterIPs', 'healthCheckNodePort'].flatMap((field) =>
        own[field] === undefined || next.spec?.[field] !== undefined ? [] : [[field, own[field]]],
      ),
    );
    next.spec = { ...next.spec, ...generated, ports: ((next.spec?.['ports'] ?? []) as Port[]).map(withPort) };
  }
  return next;
}
