/**
 * The objects that a cluster gets by joining a federation: the CRDs, a Cluster object for each member, and its own
 * cluster id.
 */
import { isApiError } from '#src/api/api-error.ts';
import { importedServiceName } from '#src/api/clusterset.ts';
import { buildRunNoPodsSpecPatch } from '#src/api/local-share.ts';
import { deepEqual, formatTime, type KubeObject } from '#src/api/object.ts';
import { CONFIG_MAPS, ENDPOINT_SLICES, SECRETS, SERVICES, type ResourceRef } from '#src/api/resources.ts';
import {
  FEDERATION_FIELD_MANAGER,
  FEDERATION_LOCAL_SHARE_ANNOTATION,
  OWNER_CLUSTER_LABEL,
  SERVICE_NAME_LABEL,
  FEDERATION_LOCAL_STATUS_ANNOTATION,
  MULTICLUSTER_SERVICE_LABEL,
} from '#src/api/well-known.ts';
import { isRecord } from '#src/base/is-record.ts';
import type { Federation } from '#src/federation/federation.ts';
import { type ClusterObjectTaints, SYNCED_CLUSTER_TAINTS_ANNOTATION } from './cluster-taints.ts';
import { type ClusterObjectLabels, SYNCED_CLUSTER_LABELS_ANNOTATION } from './cluster-labels.ts';
import type { LocalClusterWriter } from './default-access.ts';
import { performPropagatedCopyStep } from './local-writes.ts';
import { CLUSTER_PROVIDER_LABEL, CLUSTER_UNREACHABLE_AFTER_MS } from './members.ts';
import { apiVersionKindOf, type PropagatedObjectKey, propagatedObjectKeyOf } from './records.ts';
import type { ApiKind } from '#src/api/kinds.ts';
import { KNOWN_CLUSTERS_CONFIG_MAP } from './known-clusters.ts';
import { LEGACY_KEYS_SECRET } from './secret-keys.ts';
import type { FederatedClusterView } from '#src/federation/own-records.ts';

export const KARMADA_CLUSTERS: ResourceRef = { group: 'cluster.karmada.io', version: 'v1alpha1', resource: 'clusters' };
const PROPERTIES: ResourceRef = { group: 'about.k8s.io', version: 'v1beta1', resource: 'clusterproperties' };

interface Definition extends KubeObject {
  spec?: object;
}

/**
 * The field managers with which this and earlier releases created the CRDs. Earlier releases used the last part of the
 * user name.
 */
const MANAGERS = new Set(['federation', FEDERATION_FIELD_MANAGER]);
const isOurs = ({ metadata }: KubeObject): boolean =>
  (metadata?.managedFields ?? []).every(
    ({ subresource = '', manager = '' }) => subresource !== '' || MANAGERS.has(manager),
  );

/**
 * Installs the federation's CRDs. CRDs that others installed stay unchanged; those from an earlier release are updated.
 */
export async function installFederationCrds(
  { client, term }: LocalClusterWriter,
  objects: KubeObject[],
): Promise<void> {
  for (const object of objects) {
    const resource = client.kinds().find((kind) => apiVersionKindOf(kind) === apiVersionKindOf(object));
    if (resource === undefined) continue;
    try {
      const known = await client.get<Definition>(resource, object.metadata?.name ?? '');
      const { spec } = object as Definition;
      if (spec === undefined || !isOurs(known) || covers(known.spec, spec)) continue;
      await client.update(resource, { ...known, spec } as KubeObject, { term, fieldManager: FEDERATION_FIELD_MANAGER });
    } catch (error) {
      if (!isApiError(error, 'NotFound')) throw error;
      await client.create(resource, object, { term });
    }
  }
}

/** Whether the stored value contains everything that was sent. It may have more, because the server adds defaults. */
function covers(stored: unknown, sent: unknown): boolean {
  if (Array.isArray(sent)) {
    return Array.isArray(stored) && stored.length === sent.length && sent.every((one, i) => covers(stored[i], one));
  }
  if (!isRecord(sent)) return stored === sent;
  return isRecord(stored) && Object.entries(sent).every(([key, value]) => covers(stored[key], value));
}

/** Writes the ClusterProperties of KEP-2149: the id of this cluster and the name of its cluster set. */
export async function writeClusterProperties(
  { client, term }: LocalClusterWriter,
  { self, name }: Federation,
): Promise<void> {
  const values = { 'id.k8s.io': self, 'clusterset.k8s.io': name };
  for (const [property, value] of Object.entries(values)) {
    const body = {
      apiVersion: 'about.k8s.io/v1beta1',
      kind: 'ClusterProperty',
      metadata: { name: property },
      spec: { value },
    };
    await client.patch(
      PROPERTIES,
      property,
      { type: 'apply', body },
      { term, fieldManager: FEDERATION_FIELD_MANAGER, force: true },
    );
  }
}

interface ClusterObject extends KubeObject {
  spec?: object;
  status?: { kubernetesVersion?: string | undefined; conditions?: { lastTransitionTime: string; status: string }[] };
}

export interface ClusterObjectsInput {
  views: FederatedClusterView[];
  taints: ReadonlyMap<string, ClusterObjectTaints>;
  labels: ReadonlyMap<string, ClusterObjectLabels>;
  /**
   * The Cluster objects as this cluster has them, keyed by name, so that concurrent changes by users are not
   * overwritten.
   */
  objects: ReadonlyMap<string, KubeObject>;
  nowMs: number;
}

/**
 * Writes the Cluster objects that `kubectl get clusters` shows, skipping any that are unchanged since the last call
 * with the same `shown` cache. Returns false if an object could not be written yet.
 */
export async function syncClusterObjects(
  writer: LocalClusterWriter,
  { views, taints, labels, objects, nowMs }: ClusterObjectsInput,
  shown: Map<string, ClusterObject>,
): Promise<boolean> {
  let isWhole = true;
  const { client, term } = writer;
  const isFirst = shown.size === 0;
  for (const view of views.filter(({ isWitness }) => !isWitness)) {
    const before = shown.get(view.name);
    const object = clusterObject(view, { before, taints: taints.get(view.name), labels: labels.get(view.name), nowMs });
    // A Cluster object that a user deleted is recreated.
    if (deepEqual(object, before) && objects.has(view.name)) continue;
    try {
      await writeClusterObject(writer, object, objects.get(view.name)?.metadata?.resourceVersion);
      shown.set(view.name, object);
    } catch (error) {
      if (!isApiError(error, 'Conflict')) throw error;
      isWhole = false;
    }
  }
  // Nothing is deleted yet, because a member that has just started does not know all clusters.
  if (!views.some(({ isSelf }) => isSelf)) return isWhole;
  const isGone = (name: string): boolean => !views.some((view) => view.name === name);
  // An earlier leader may have created the object of a cluster that has left.
  const { items } = isFirst || [...shown.keys()].some(isGone) ? await client.list(KARMADA_CLUSTERS) : { items: [] };
  for (const { metadata = {} } of items) {
    const { name = '' } = metadata;
    if (!isGone(name)) continue;
    await client.delete(KARMADA_CLUSTERS, name, { term });
    shown.delete(name);
  }
  return isWhole;
}

async function writeClusterObject(
  { client, term }: LocalClusterWriter,
  { status, ...fields }: ClusterObject,
  resourceVersion: string | undefined,
): Promise<void> {
  const body = { ...fields, metadata: { ...fields.metadata, ...(resourceVersion && { resourceVersion }) } };
  const options = { term, fieldManager: FEDERATION_FIELD_MANAGER, force: true };
  const name = fields.metadata?.name ?? '';
  let stored = await client.patch<ClusterObject>(KARMADA_CLUSTERS, name, { type: 'apply', body }, options);
  // Surplus labels are removed explicitly, because an apply keeps labels that users set here even if they were removed
  // elsewhere.
  const over = Object.keys(stored.metadata?.labels ?? {}).filter((key) => fields.metadata?.labels?.[key] === undefined);
  if (over.length > 0) {
    const labels = Object.fromEntries(over.map((key) => [key, null]));
    const change = { metadata: { resourceVersion: stored.metadata?.resourceVersion, labels } };
    stored = await client.patch<ClusterObject>(
      KARMADA_CLUSTERS,
      name,
      { type: 'merge', body: change },
      { term, fieldManager: FEDERATION_FIELD_MANAGER },
    );
  }
  await client.update(KARMADA_CLUSTERS, { ...stored, ...(status && { status }) }, { subresource: 'status', term });
}

interface HomeStatus {
  before: ClusterObject | undefined;
  taints: ClusterObjectTaints | undefined;
  labels: ClusterObjectLabels | undefined;
  nowMs: number;
}

function clusterObject(
  view: FederatedClusterView,
  { before, taints, labels: given, nowMs }: HomeStatus,
): ClusterObject {
  const { labels = view.labels, noted = view.labels } = given ?? {};
  const { name, region, zone, capacity, release, isSelf, lastHeardMs } = view;
  const status = isSelf || lastHeardMs < CLUSTER_UNREACHABLE_AFTER_MS ? 'True' : 'Unknown';
  const old = before?.status?.conditions?.[0];
  const ready = {
    type: 'Ready',
    status,
    reason: status === 'True' ? 'ClusterReady' : 'ClusterNotReachable',
    message: status === 'True' ? 'the cluster answers' : 'the cluster has not been heard for a while',
    lastTransitionTime: old?.status === status ? old.lastTransitionTime : formatTime(nowMs),
  };
  return {
    apiVersion: 'cluster.karmada.io/v1alpha1',
    kind: 'Cluster',
    metadata: {
      name,
      labels,
      annotations: {
        [SYNCED_CLUSTER_LABELS_ANNOTATION]: JSON.stringify(noted),
        ...(taints !== undefined &&
          taints.shared.length > 0 && { [SYNCED_CLUSTER_TAINTS_ANNOTATION]: JSON.stringify(taints.shared) }),
      },
    },
    spec: {
      syncMode: 'Pull',
      ...(labels[CLUSTER_PROVIDER_LABEL] === undefined ? {} : { provider: labels[CLUSTER_PROVIDER_LABEL] }),
      ...(region === undefined ? {} : { region }),
      ...(zone === undefined ? {} : { zone, zones: [zone] }),
      ...(taints !== undefined && taints.taints.length > 0 && { taints: taints.taints }),
    },
    status: {
      kubernetesVersion: release,
      conditions: [ready],
      ...(capacity === undefined ? {} : { resourceSummary: summaryOf(capacity) }),
    },
  };
}

const summaryOf = ({ allocatable, requested }: NonNullable<FederatedClusterView['capacity']>): object => {
  const quantities = ({ cpuMillis, memoryBytes, pods }: typeof allocatable): object => ({
    cpu: `${cpuMillis}m`,
    memory: `${memoryBytes}`,
    pods: `${pods}`,
  });
  return { allocatable: quantities(allocatable), allocated: quantities(requested) };
};

const BINDINGS = ['resourcebindings', 'clusterresourcebindings'].map((resource): ResourceRef => ({
  group: 'work.karmada.io',
  version: 'v1alpha2',
  resource,
}));
const IMPORTS: ResourceRef = { group: 'multicluster.x-k8s.io', version: 'v1beta1', resource: 'serviceimports' };

interface Binding extends KubeObject {
  spec: { resource: { apiVersion: string; kind: string; namespace?: string; name: string } };
}

/**
 * Removes the federation's labels and annotations after the cluster has left it. Propagated objects keep running as
 * ordinary objects: originals as their spec says, and copies with their share of the replicas. Imported Services are
 * deleted. Idempotent.
 */
export async function cleanUpAfterLeavingFederation(writer: LocalClusterWriter): Promise<void> {
  await releaseCopies(writer);
  await unmarkObjects(writer);
  await removeImports(writer);
  for (const cluster of await allOf(writer, KARMADA_CLUSTERS)) await remove(writer, KARMADA_CLUSTERS, cluster);
  await remove(writer, SECRETS, { metadata: LEGACY_KEYS_SECRET });
  await remove(writer, CONFIG_MAPS, { metadata: KNOWN_CLUSTERS_CONFIG_MAP });
  await remove(writer, PROPERTIES, { metadata: { name: 'clusterset.k8s.io' } });
}

async function releaseCopies(writer: LocalClusterWriter): Promise<void> {
  const seen = new Set<string>();
  for (const kind of writer.client.kinds()) {
    if (seen.has(kind.storagePrefix) || !kind.verbs.includes('list') || !kind.verbs.includes('patch')) continue;
    seen.add(kind.storagePrefix);
    for (const copy of await allOf(writer, kind, OWNER_CLUSTER_LABEL))
      await unlessRefused(() => performPropagatedCopyStep(writer, kind, { type: 'release', key: '', copy }));
  }
}

/**
 * Removes the federation's annotations from the objects that this cluster propagated, which are found through their
 * bindings.
 */
async function unmarkObjects(writer: LocalClusterWriter): Promise<void> {
  const { client } = writer;
  for (const type of BINDINGS) {
    for (const binding of await allOf<Binding>(writer, type)) {
      const { apiVersion, kind, name, namespace } = binding.spec.resource;
      const found = client.kinds().find((one) => apiVersionKindOf(one) === `${apiVersion}/${kind}`);
      if (found !== undefined)
        await unlessRefused(() => unmark(writer, found, { name, ...(namespace && { namespace }) }));
      await remove(writer, type, binding);
    }
  }
  // Objects that were still waiting for a placement have no binding, and are found by their annotation.
  for (const kind of writer.client.kinds().filter((one) => Object.keys(buildRunNoPodsSpecPatch(one)).length > 0)) {
    for (const { metadata } of await allOf(writer, kind)) {
      if (metadata?.annotations?.[FEDERATION_LOCAL_SHARE_ANNOTATION] === undefined) continue;
      await unlessRefused(() =>
        performPropagatedCopyStep(writer, kind, { type: 'mark', key: '', object: { metadata }, here: undefined }),
      );
    }
  }
}

/** Deletes the bindings of objects that are no longer propagated, since they would still show the last placement. */
export async function removeStaleBindings(
  writer: LocalClusterWriter,
  propagated: ReadonlyMap<PropagatedObjectKey, unknown>,
): Promise<void> {
  for (const type of BINDINGS) {
    for (const binding of await allOf<Binding>(writer, type)) {
      const { apiVersion, kind, ...metadata } = binding.spec.resource;
      if (!propagated.has(propagatedObjectKeyOf({ apiVersion, kind, metadata })))
        await removeOwnBinding(writer, type, binding);
    }
  }
}

/** Another program, such as Karmada, may keep bindings of the same kind. Only the whole object has its field managers. */
async function removeOwnBinding(
  { client, term }: LocalClusterWriter,
  type: ResourceRef,
  binding: Binding,
): Promise<void> {
  const { name = '', namespace } = binding.metadata ?? {};
  const place = { ...(namespace && { namespace }) };
  try {
    const { metadata: { managedFields = [] } = {} } = await client.get<KubeObject>(type, name, place);
    if (managedFields.some(({ manager = '' }) => MANAGERS.has(manager)))
      await client.delete(type, name, { ...place, term });
  } catch (error) {
    if (!isApiError(error, 'NotFound')) throw error;
  }
}

async function unmark(
  writer: LocalClusterWriter,
  kind: ApiKind,
  metadata: { name: string; namespace?: string },
): Promise<void> {
  const { name, ...place } = metadata;
  const { metadata: { annotations = {} } = {} } = await writer.client.get<KubeObject>(kind, name, place);
  if (
    annotations[FEDERATION_LOCAL_SHARE_ANNOTATION] === undefined &&
    annotations[FEDERATION_LOCAL_STATUS_ANNOTATION] === undefined
  )
    return;
  await performPropagatedCopyStep(writer, kind, { type: 'mark', key: '', object: { metadata }, here: undefined });
}

async function removeImports(writer: LocalClusterWriter): Promise<void> {
  for (const service of await allOf(writer, SERVICES, MULTICLUSTER_SERVICE_LABEL)) {
    const { name = '', namespace = '', labels = {} } = service.metadata ?? {};
    const exported = labels[MULTICLUSTER_SERVICE_LABEL] ?? '';
    if (name !== importedServiceName(exported)) continue;
    await remove(writer, IMPORTS, { metadata: { name: exported, namespace } });
    for (const slice of await allOf(writer, ENDPOINT_SLICES, `${SERVICE_NAME_LABEL}=${name}`, namespace))
      await remove(writer, ENDPOINT_SLICES, slice);
    await remove(writer, SERVICES, service);
  }
}

/** Lists all objects of a kind; empty if the kind is not served. */
async function allOf<T extends KubeObject>(
  { client }: LocalClusterWriter,
  resource: ResourceRef,
  labelSelector?: string,
  namespace?: string,
): Promise<T[]> {
  const { group, resource: plural } = resource;
  if (!client.kinds().some((kind) => kind.group === group && kind.resource === plural)) return [];
  const options = { isLean: true, ...(labelSelector && { labelSelector }), ...(namespace && { namespace }) };
  return (await client.list<T>(resource, options)).items;
}

async function remove(
  { client, term }: LocalClusterWriter,
  resource: ResourceRef,
  { metadata }: KubeObject,
): Promise<void> {
  const { name = '', namespace } = metadata ?? {};
  await unlessRefused(() => client.delete(resource, name, { term, ...(namespace && { namespace }) }));
}

/** Ignores a rejected write, because one failing object must not stop the cleanup of the others. */
async function unlessRefused(work: () => Promise<unknown>): Promise<void> {
  try {
    await work();
  } catch (error) {
    if (!isApiError(error) || error.status > 500 || error.reason === 'Conflict') throw error;
  }
}
