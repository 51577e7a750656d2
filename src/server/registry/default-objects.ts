/**
 * The default objects that a release provides to every cluster (cluster-config/manifests). New clusters get them at
 * once, and older ones from the first leader that runs the release. Roles and bindings that lack some of the release's
 * permissions are completed, as in Kubernetes (first-objects.ts). Optional objects, such as a StorageClass, are created
 * only once; a record in the cluster tracks that. Shipped definitions are upgraded (extensions/shipped-definitions.ts).
 */
import { isApiError } from '#src/api/api-error.ts';
import type { CustomResourceDefinition } from '#src/api/custom/definition.ts';
import type { JsonSchema } from '#src/api/custom/schema.ts';
import { isDefaultStorageClass } from '#src/api/default-class.ts';
import { type ApiKind, findKindByName } from '#src/api/kinds.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { ClusterRole, RoleBinding, Subject } from '#src/api/objects/access.ts';
import type { ConfigMap } from '#src/api/objects/namespace.ts';
import type { StorageClass } from '#src/api/objects/storage.ts';
import { CONFIG_MAPS, type ResourceRef, STORAGE_CLASSES } from '#src/api/resources.ts';
import { KontikiError } from '#src/base/errors.ts';
import { type Client, found, type WriteOptions } from '#src/client/client.ts';
import { CLUSTER_SETTINGS_RESOURCE, readSettingsObject } from '#src/client/cluster-settings.ts';
import { createMissingObjects } from './first-objects.ts';
import { rbacRulesCoverRule } from './auth/rbac.ts';
import { GIVEN_ANNOTATION, isBuiltInCrd, upgradeShippedDefinitions } from './extensions/shipped-definitions.ts';

export { isBuiltInCrd };

const RECORD = { namespace: 'kube-system', name: 'kontiki-first-objects' };
/**
 * The key under which the tracking ConfigMap holds the manifests' version, next to the names of the objects that were
 * created once.
 */
const RELEASE = 'manifests';

/**
 * The default StorageClass. Releases without the tracking ConfigMap created it only in new clusters, but created
 * `OLD_ROLE` in all clusters. So a cluster received this class if that role is as old as the cluster.
 */
const OLD_CLASS = 'StorageClass.local-path';
const OLD_ROLE = 'system:certificates.k8s.io:kube-apiserver-client-approver';
/** The time within which a new cluster has all its default objects. */
const FOUNDING_MS = 60_000;

const GIVEN_ONCE: ReadonlySet<string> = new Set([
  'StorageClass',
  'CustomResourceDefinition',
  'GatewayClass',
  'VolumeSnapshotClass',
]);
const DEFINITIONS: ResourceRef = {
  group: 'apiextensions.k8s.io',
  version: 'v1',
  resource: 'customresourcedefinitions',
};

export interface DefaultManifests {
  /** Returns the default objects. Those that already exist, as `defaultObjectExists` reports by type and name, may be left out. */
  read: (isThere?: (head: KubeObject) => Promise<boolean>) => Promise<KubeObject[]> | KubeObject[];
  /** A version string that differs between releases with different manifests. */
  version: string;
}

/**
 * Whether an object exists. Trying to create it would cost a hundred times as much, and a new leader has other work to
 * do.
 */
export async function defaultObjectExists(
  client: Client,
  { apiVersion = '', kind = '', metadata }: KubeObject,
): Promise<boolean> {
  const resource = kindServed(client, { apiVersion, kind });
  const { name = '', namespace } = metadata ?? {};
  if (resource === undefined) return false;
  try {
    await client.get(resource, name, namespace === undefined ? {} : { namespace });
    return true;
  } catch {
    return false; // The attempt to create the object will report the error.
  }
}

const isGivenOnce = (object: KubeObject): boolean => GIVEN_ONCE.has(object.kind ?? '') && !isOwnDefinition(object);
/**
 * Whether an object is one of Kontiki's own CRDs. Kontiki cannot work without them, and each release adds its fields.
 */
const isOwnDefinition = (object: KubeObject): object is CustomResourceDefinition =>
  object.kind === 'CustomResourceDefinition' &&
  (object as CustomResourceDefinition).spec.group === CLUSTER_SETTINGS_RESOURCE.group;
const isShippedDefinition = (object: KubeObject): object is CustomResourceDefinition =>
  object.kind === 'CustomResourceDefinition' && !isOwnDefinition(object);
const isCustom = ({ apiVersion = '', kind = '' }: KubeObject): boolean =>
  findKindByName(apiVersion, kind) === undefined;
const kindServed = (client: Client, { apiVersion = '', kind = '' }: KubeObject): ApiKind | undefined =>
  findKindByName(apiVersion, kind) ?? client.kinds().find((one) => one.apiVersion === apiVersion && one.kind === kind);
const keyOf = ({ kind, metadata }: KubeObject): string => `${kind}.${metadata?.name}`;

/** Creates the missing default objects, and returns how many were created. @throws those of `createMissingObjects`. */
export async function applyDefaultManifests(
  client: Client,
  { manifests, isNewCluster }: { manifests: DefaultManifests; isNewCluster: boolean },
  options: WriteOptions = {},
): Promise<number> {
  // Validation is skipped, because compiling the CRDs' rules would take a large part of a new cluster's startup time.
  const checked = { ...options, isChecked: true };
  const record = isNewCluster ? undefined : await readRecord(client);
  const isKnown = record?.data?.[RELEASE] === manifests.version;
  const omitted = isNewCluster ? [] : await omittedGroups(client);
  const all = await manifests.read(isKnown ? (head) => defaultObjectExists(client, head) : undefined);
  const objects = all.filter((object) => !isDefinitionIn(omitted, object));
  const given = isNewCluster ? new Set<string>() : await givenBefore(client, record);
  const missing: KubeObject[] = [];
  for (const object of objects.toSorted((a, b) => Number(isCustom(a)) - Number(isCustom(b)))) {
    // A class object that was deleted together with the CRD of its kind is recreated when that CRD returns.
    const group = object.apiVersion?.split('/')[0] ?? '';
    const wasGiven = given.has(keyOf(object)) && !missing.some((one) => isDefinitionIn([group], one));
    if (isGivenOnce(object) && (wasGiven || (await isReplaced(client, object)))) continue;
    if (isNewCluster || !(await defaultObjectExists(client, object))) missing.push(object);
  }
  const fixed = await createMissingObjects(
    client,
    missing.filter((object) => !isCustom(object)),
    checked,
  );
  // Custom resources are created last. Their CRDs have just been created, unless the user omits them or has installed
  // other CRDs for the group.
  const custom = missing.filter((object) => isCustom(object) && kindServed(client, object) !== undefined);
  const created = fixed + (await createMissingObjects(client, custom, checked));
  if ((isKnown && custom.length === 0) || objects.length === 0) return created;
  const once = objects.filter((object) => isGivenOnce(object) && (!isCustom(object) || custom.includes(object)));
  if (!isNewCluster) {
    await completeRoles(client, objects, options);
    for (const one of objects) if (isOwnDefinition(one)) await completeDefinition(client, one, options);
    await upgradeShippedDefinitions(client, objects.filter(isShippedDefinition), options);
  }
  const data: Record<string, string> = { ...record?.data, [RELEASE]: manifests.version };
  for (const key of [...given, ...once.map(keyOf)]) data[key] = 'given';
  const next: ConfigMap = {
    apiVersion: 'v1',
    kind: 'ConfigMap',
    ...record,
    metadata: record?.metadata ?? RECORD,
    data,
  };
  // A new cluster has the record already if its first start was interrupted after this write. An error here would repeat
  // with every attempt, and the node would never write its kubeconfig.
  await (record === undefined
    ? createMissingObjects(client, [next], options)
    : client.update(CONFIG_MAPS, next, options));
  return created;
}

const omittedGroups = async (client: Client): Promise<string[]> =>
  (await readSettingsObject(client))?.spec?.omitDefinitions ?? [];

const isDefinitionIn = (groups: readonly string[], object: KubeObject): boolean =>
  object.kind === 'CustomResourceDefinition' && groups.includes((object as CustomResourceDefinition).spec.group);

/**
 * Removes the built-in CRDs of a group, and removes them and their classes from the record of created objects.
 * `applyDefaultManifests` then creates the class again once a chart has installed its kind, and the CRDs once the group is no
 * longer omitted. Returns false while CRDs of the group are being deleted.
 * @throws MANIFEST_IN_USE if the group has user objects, which would be deleted with their CRDs.
 */
export async function removeBuiltInCrds(
  client: Client,
  { manifests, group }: { manifests: DefaultManifests; group: string },
  options: WriteOptions = {},
): Promise<boolean> {
  const { items } = await client.list<CustomResourceDefinition>(DEFINITIONS);
  const ofGroup = items.filter(({ spec }) => spec.group === group);
  const builtIn = ofGroup.filter(isBuiltInCrd);
  if (builtIn.length === 0 && ofGroup.length > 0)
    return ofGroup.every(({ metadata }) => metadata.deletionTimestamp === undefined);
  const own = (await manifests.read()).filter(
    (object) => isDefinitionIn([group], object) || object.apiVersion?.startsWith(`${group}/`),
  );
  const ownKeys = new Set(own.map(keyOf));
  for (const { spec } of builtIn) {
    const kind = client.kinds().find((one) => one.group === group && one.resource === spec.names.plural);
    if (kind === undefined) continue;
    const { items: some } = await client.list(kind, { limit: ownKeys.size + 1 });
    const used = some.find(({ metadata }) => !ownKeys.has(`${kind.kind}.${metadata?.name}`))?.metadata;
    if (used === undefined) continue;
    const name = [used.namespace, used.name].filter(Boolean).join('/');
    const why = `the ${kind.kind} ${name} would be deleted with them`;
    throw new KontikiError('MANIFEST_IN_USE', `the definitions of ${group} stay: ${why}`, 'later');
  }
  const record = await readRecord(client);
  if (record !== undefined && !ownKeys.isDisjointFrom(new Set(Object.keys(record.data ?? {})))) {
    const data = Object.fromEntries(Object.entries(record.data ?? {}).filter(([key]) => !ownKeys.has(key)));
    await client.update<ConfigMap>(CONFIG_MAPS, { ...record, data }, options);
  }
  // The CRD of the group's class kind is deleted last, so that users have a single name to wait for (docs/settings.md).
  const isOfClass = ({ spec }: CustomResourceDefinition): number => Number(GIVEN_ONCE.has(spec.names.kind));
  for (const { metadata } of builtIn.toSorted((a, b) => isOfClass(a) - isOfClass(b)))
    await found(client.delete(DEFINITIONS, metadata.name ?? '', options));
  return builtIn.length === 0;
}

async function readRecord(client: Client): Promise<ConfigMap | undefined> {
  try {
    return await client.get<ConfigMap>(CONFIG_MAPS, RECORD.name, { namespace: RECORD.namespace });
  } catch (error) {
    if (isApiError(error, 'NotFound')) return undefined;
    throw error;
  }
}

/** Returns the objects that were already created once. If one of them is missing now, a user removed it. */
async function givenBefore(client: Client, record: ConfigMap | undefined): Promise<Set<string>> {
  if (record !== undefined) return new Set(Object.keys(record.data ?? {}).filter((key) => key !== RELEASE));
  const role = await birthOf(client, {
    apiVersion: 'rbac.authorization.k8s.io/v1',
    kind: 'ClusterRole',
    name: OLD_ROLE,
  });
  const cluster = await birthOf(client, { apiVersion: 'v1', kind: 'Namespace', name: 'kube-system' });
  return new Set(role !== undefined && cluster !== undefined && role - cluster < FOUNDING_MS ? [OLD_CLASS] : []);
}

async function birthOf(
  client: Client,
  { apiVersion, kind, name }: { apiVersion: string; kind: string; name: string },
): Promise<number | undefined> {
  const resource = findKindByName(apiVersion, kind);
  if (resource === undefined) return undefined;
  try {
    return Date.parse((await client.get(resource, name)).metadata?.creationTimestamp ?? '');
  } catch (error) {
    if (isApiError(error, 'NotFound')) return undefined;
    throw error;
  }
}

/**
 * Whether the user has their own version of a default object. If the user has chosen a default class, none is added,
 * because the newer default would win. A cluster that has a group's CRDs from elsewhere, in any version, gets no
 * built-in CRDs for it, because they would conflict with the next upgrade.
 */
async function isReplaced(client: Client, object: KubeObject): Promise<boolean> {
  if (object.kind === 'CustomResourceDefinition') {
    const { group } = (object as CustomResourceDefinition).spec;
    const { items } = await client.list<CustomResourceDefinition>(DEFINITIONS);
    return items.some(
      ({ metadata, spec }) => spec.group === group && metadata.annotations?.[GIVEN_ANNOTATION] === undefined,
    );
  }
  if (!isDefaultStorageClass(object)) return false;
  const { items } = await client.list<StorageClass>(STORAGE_CLASSES);
  return items.some((one) => one.metadata.name !== object.metadata?.name && isDefaultStorageClass(one));
}

/** Adds this release's fields to a CRD. No field is removed, because the next leader may run an earlier release. */
async function completeDefinition(
  client: Client,
  wanted: CustomResourceDefinition,
  options: WriteOptions,
): Promise<void> {
  const stored = await client.get<CustomResourceDefinition>(DEFINITIONS, wanted.metadata.name ?? '');
  const versions = wanted.spec.versions.map((version) => {
    const held = stored.spec.versions.find(({ name }) => name === version.name)?.schema?.openAPIV3Schema;
    const schema = version.schema?.openAPIV3Schema;
    return schema === undefined ? version : { ...version, schema: { openAPIV3Schema: withFields(schema, held) } };
  });
  await client.update(DEFINITIONS, { ...stored, spec: { ...stored.spec, versions } }, options);
}

function withFields(wanted: JsonSchema, held: JsonSchema | undefined): JsonSchema {
  const { properties, items } = wanted;
  if (items !== undefined) return { ...wanted, items: withFields(items, held?.items) };
  if (properties === undefined) return wanted;
  const named = Object.entries(properties).map(([name, one]) => [name, withFields(one, held?.properties?.[name])]);
  return { ...wanted, properties: { ...held?.properties, ...Object.fromEntries(named) } };
}

const AUTO_UPDATE = 'rbac.authorization.kubernetes.io/autoupdate';

type Access = KubeObject & Pick<ClusterRole, 'rules' | 'aggregationRule'> & Pick<RoleBinding, 'subjects'>;

const isSame = (a: Subject, b: Subject): boolean =>
  a.kind === b.kind && a.name === b.name && (a.namespace ?? '') === (b.namespace ?? '');

/** Returns the role or binding with the missing rules and subjects added; undefined if none are missing. */
function completed(stored: Access, wanted: Access): Access | undefined {
  if (stored.metadata?.annotations?.[AUTO_UPDATE] === 'false') return undefined;
  // The rules of an aggregated role come from the roles that it aggregates, so they are not added here.
  const rules =
    wanted.aggregationRule === undefined
      ? (wanted.rules ?? []).filter((rule) => !rbacRulesCoverRule(stored.rules ?? [], rule))
      : [];
  const subjects = (wanted.subjects ?? []).filter((one) => !stored.subjects?.some((held) => isSame(held, one)));
  if (rules.length === 0 && subjects.length === 0) return undefined;
  return {
    ...stored,
    ...(rules.length === 0 ? {} : { rules: [...(stored.rules ?? []), ...rules] }),
    ...(subjects.length === 0 ? {} : { subjects: [...(stored.subjects ?? []), ...subjects] }),
  };
}

/**
 * Reconciles a release's roles and bindings in clusters that already have them: missing permissions are added, and none
 * are removed. A role with the annotation `rbac.authorization.kubernetes.io/autoupdate: "false"` is left to its owner.
 * Source: Kubernetes 1.36 pkg/registry/rbac/reconciliation.
 */
async function completeRoles(client: Client, wanted: readonly KubeObject[], options: WriteOptions): Promise<void> {
  for (const one of wanted) {
    const { apiVersion = '', kind = '', metadata } = one;
    const resource = findKindByName(apiVersion, kind);
    if (resource?.group !== 'rbac.authorization.k8s.io') continue;
    const { name = '', namespace } = metadata ?? {};
    try {
      const stored = await client.get<Access>(resource, name, namespace === undefined ? {} : { namespace });
      const next = completed(stored, one as Access);
      if (next !== undefined) await client.update(resource, next, options);
    } catch (error) {
      if (!isApiError(error, 'NotFound')) throw error; // The object was just deleted; the next leader recreates it.
    }
  }
}
