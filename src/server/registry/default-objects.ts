/**
 * The objects that a release brings to every cluster (cluster-config/manifests): new clusters get it at once, older ones from the
 * first leader of the release. Roles and bindings that have less than the release gives them are completed, as Kubernetes does
 * (first-objects.ts). What its users may do without, a StorageClass, is given once; a record in the cluster says so.
 */
import { isApiError } from '#src/api/api-error.ts';
import type { Definition } from '#src/api/custom/definition.ts';
import type { JsonSchema } from '#src/api/custom/schema.ts';
import { isDefaultClass } from '#src/api/default-class.ts';
import { type Kind, kindOf } from '#src/api/kinds.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { ClusterRole, RoleBinding, Subject } from '#src/api/objects/access.ts';
import type { ConfigMap } from '#src/api/objects/namespace.ts';
import type { StorageClass } from '#src/api/objects/storage.ts';
import { CONFIG_MAPS, type ResourceRef, STORAGE_CLASSES } from '#src/api/resources.ts';
import { Fault } from '#src/base/fault.ts';
import { type Client, found, type WriteOptions } from '#src/client/client.ts';
import { readSettingsObject, SETTINGS } from '#src/client/cluster-settings.ts';
import { applyFirstObjects } from './first-objects.ts';
import { covers } from './rbac.ts';

const RECORD = { namespace: 'kube-system', name: 'kontiki-first-objects' };
/** Beside the names of what was given once. */
const RELEASE = 'manifests';

/** Releases without the record gave this class to new clusters, and this role to all: so the role's age gives the cluster's. */
const OLD_CLASS = 'StorageClass.local-path';
const OLD_ROLE = 'system:certificates.k8s.io:kube-apiserver-client-approver';
/** A new cluster has all of its first objects by then. */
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
/** The definitions of a release have this annotation. */
const GIVEN_ANNOTATION = 'kontiki/given';
/** A definition with this annotation was taken over by a chart. */
const HELM_RELEASE = 'meta.helm.sh/release-name';

export interface Manifests {
  /** Objects that exist, as `isThere` reports by type and name, may be left out. */
  read: (isThere?: (head: KubeObject) => Promise<boolean>) => Promise<KubeObject[]> | KubeObject[];
  /** Another release with other manifests says something else. */
  version: string;
}

/** An attempt to create it costs a hundred times as much, and a leader that has just taken over has other work. */
export async function isThere(client: Client, { apiVersion = '', kind = '', metadata }: KubeObject): Promise<boolean> {
  const resource = kindServed(client, { apiVersion, kind });
  const { name = '', namespace } = metadata ?? {};
  if (resource === undefined) return false;
  try {
    await client.get(resource, name, namespace === undefined ? {} : { namespace });
    return true;
  } catch {
    return false; // The attempt to create it reports the error.
  }
}

const isGivenOnce = (object: KubeObject): boolean => GIVEN_ONCE.has(object.kind ?? '') && !isOwnDefinition(object);
/** The kinds of the program itself: it cannot do without them, and each release brings its fields. */
const isOwnDefinition = (object: KubeObject): object is Definition =>
  object.kind === 'CustomResourceDefinition' && (object as Definition).spec.group === SETTINGS.group;
const isCustom = ({ apiVersion = '', kind = '' }: KubeObject): boolean => kindOf(apiVersion, kind) === undefined;
const kindServed = (client: Client, { apiVersion = '', kind = '' }: KubeObject): Kind | undefined =>
  kindOf(apiVersion, kind) ?? client.kinds().find((one) => one.apiVersion === apiVersion && one.kind === kind);
const keyOf = ({ kind, metadata }: KubeObject): string => `${kind}.${metadata?.name}`;

/** Returns how many objects were created. Faults: those of `applyFirstObjects`. */
export async function giveManifests(
  client: Client,
  { manifests, isNewCluster }: { manifests: Manifests; isNewCluster: boolean },
  options: WriteOptions = {},
): Promise<number> {
  // To compile the rules of definitions would cost a new cluster a good part of its start.
  const checked = { ...options, isChecked: true };
  const record = isNewCluster ? undefined : await readRecord(client);
  const isKnown = record?.data?.[RELEASE] === manifests.version;
  const omitted = isNewCluster ? [] : await omittedGroups(client);
  const all = await manifests.read(isKnown ? (head) => isThere(client, head) : undefined);
  const objects = all.filter((object) => !isDefinitionIn(omitted, object));
  const given = isNewCluster ? new Set<string>() : await givenBefore(client, record);
  const missing: KubeObject[] = [];
  for (const object of objects.toSorted((a, b) => Number(isCustom(a)) - Number(isCustom(b)))) {
    // A class went with the definition of its kind, and comes back with it.
    const group = object.apiVersion?.split('/')[0] ?? '';
    const wasGiven = given.has(keyOf(object)) && !missing.some((one) => isDefinitionIn([group], one));
    if (isGivenOnce(object) && (wasGiven || (await isReplaced(client, object)))) continue;
    if (isNewCluster || !(await isThere(client, object))) missing.push(object);
  }
  const fixed = await applyFirstObjects(
    client,
    missing.filter((object) => !isCustom(object)),
    checked,
  );
  // Their definitions have just been created, unless the user does without them or has others.
  const custom = missing.filter((object) => isCustom(object) && kindServed(client, object) !== undefined);
  const created = fixed + (await applyFirstObjects(client, custom, checked));
  if ((isKnown && custom.length === 0) || objects.length === 0) return created;
  const once = objects.filter((object) => isGivenOnce(object) && (!isCustom(object) || custom.includes(object)));
  if (!isNewCluster) {
    await completeRoles(client, objects, options);
    for (const one of objects) if (isOwnDefinition(one)) await completeDefinition(client, one, options);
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
  await (record === undefined ? client.create(CONFIG_MAPS, next, options) : client.update(CONFIG_MAPS, next, options));
  return created;
}

const omittedGroups = async (client: Client): Promise<string[]> =>
  (await readSettingsObject(client))?.spec?.omitDefinitions ?? [];

const isDefinitionIn = (groups: readonly string[], object: KubeObject): boolean =>
  object.kind === 'CustomResourceDefinition' && groups.includes((object as Definition).spec.group);

/**
 * Removes the built-in definitions of a group, and forgets that they and their classes were given: `giveManifests` then gives the class
 * again once a chart has brought its kind, and the definitions once the group is no longer omitted. Returns false while definitions of the
 * group are being deleted. Faults: MANIFEST_IN_USE if the group has objects of users, which would go with their definitions.
 */
export async function omitDefinitions(
  client: Client,
  { manifests, group }: { manifests: Manifests; group: string },
  options: WriteOptions = {},
): Promise<boolean> {
  const { items } = await client.list<Definition>(DEFINITIONS);
  const ofGroup = items.filter(({ spec }) => spec.group === group);
  const builtIn = ofGroup.filter(
    ({ metadata: { annotations = {}, deletionTimestamp } }) =>
      GIVEN_ANNOTATION in annotations && !(HELM_RELEASE in annotations) && deletionTimestamp === undefined,
  );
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
    throw new Fault('MANIFEST_IN_USE', `the definitions of ${group} stay: ${why}`, 'later');
  }
  const record = await readRecord(client);
  if (record !== undefined && !ownKeys.isDisjointFrom(new Set(Object.keys(record.data ?? {})))) {
    const data = Object.fromEntries(Object.entries(record.data ?? {}).filter(([key]) => !ownKeys.has(key)));
    await client.update<ConfigMap>(CONFIG_MAPS, { ...record, data }, options);
  }
  // The definition of the class goes last, so that users have one name to wait for (docs/settings.md).
  const isOfClass = ({ spec }: Definition): number => Number(GIVEN_ONCE.has(spec.names.kind));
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

/** An object that was given and is missing was removed by a user. */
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
  const resource = kindOf(apiVersion, kind);
  if (resource === undefined) return undefined;
  try {
    return Date.parse((await client.get(resource, name)).metadata?.creationTimestamp ?? '');
  } catch (error) {
    if (isApiError(error, 'NotFound')) return undefined;
    throw error;
  }
}

/**
 * If there are two default classes, the newer one counts, so a class that a user has chosen stays the default. A cluster that has
 * definitions of a group from elsewhere, in any release, gets no others, which would be in the way of their next release.
 */
async function isReplaced(client: Client, object: KubeObject): Promise<boolean> {
  if (object.kind === 'CustomResourceDefinition') {
    const { group } = (object as Definition).spec;
    const { items } = await client.list<Definition>(DEFINITIONS);
    return items.some(
      ({ metadata, spec }) => spec.group === group && metadata.annotations?.[GIVEN_ANNOTATION] === undefined,
    );
  }
  if (!isDefaultClass(object)) return false;
  const { items } = await client.list<StorageClass>(STORAGE_CLASSES);
  return items.some((one) => one.metadata.name !== object.metadata?.name && isDefaultClass(one));
}

/** Gives a definition the fields of this release, and takes none away: a leader of an earlier release may follow. */
async function completeDefinition(client: Client, wanted: Definition, options: WriteOptions): Promise<void> {
  const stored = await client.get<Definition>(DEFINITIONS, wanted.metadata.name ?? '');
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

/** Undefined if it has everything. */
function completed(stored: Access, wanted: Access): Access | undefined {
  if (stored.metadata?.annotations?.[AUTO_UPDATE] === 'false') return undefined;
  // The rules of an aggregated role are gathered from its parts.
  const rules =
    wanted.aggregationRule === undefined
      ? (wanted.rules ?? []).filter((rule) => !covers(stored.rules ?? [], rule))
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
 * Roles and bindings of a release, in clusters that have them already: missing permissions are added, and none is taken away. A
 * role with the annotation `rbac.authorization.kubernetes.io/autoupdate: "false"` is left to its owner. Source: Kubernetes 1.36
 * pkg/registry/rbac/reconciliation.
 */
async function completeRoles(client: Client, wanted: readonly KubeObject[], options: WriteOptions): Promise<void> {
  for (const one of wanted) {
    const { apiVersion = '', kind = '', metadata } = one;
    const resource = kindOf(apiVersion, kind);
    if (resource?.group !== 'rbac.authorization.k8s.io') continue;
    const { name = '', namespace } = metadata ?? {};
    try {
      const stored = await client.get<Access>(resource, name, namespace === undefined ? {} : { namespace });
      const next = completed(stored, one as Access);
      if (next !== undefined) await client.update(resource, next, options);
    } catch (error) {
      if (!isApiError(error, 'NotFound')) throw error; // Removed in this moment: the next leader makes it again.
    }
  }
}
