/**
 * The entry point of the API's object model: its kinds, the meaning of their fields, defaults and validation. This file
 * has the served kinds. To add a kind, add a row to kind-rows.ts.
 * Owns: the table of type schemas and everything derived from it (decoding, protobuf, OpenAPI, discovery, patches,
 * tables).
 * Imports: base. Never: HTTP, the store, clocks, randomness; times and random bytes are arguments.
 * Read next: facts/facts.ts (the table), kind-rows.ts (the rows), objects/ (the shapes in TypeScript), decode.ts.
 */
import { findTypeSchema } from './facts/facts.ts';
import { BUILT_IN_KIND_DEFINITIONS } from './kind-rows.ts';
import type { ApiKind, ApiKindDefinition, ApiVerb } from './kind.ts';

export type { ApiKind, ApiVerb, CustomResourceType, Subresource } from './kind.ts';

export const ALL_VERBS: readonly ApiVerb[] = [
  'create',
  'delete',
  'deletecollection',
  'get',
  'list',
  'patch',
  'update',
  'watch',
];

/** The package prefix of each API group's type names. */
const PACKAGES: Record<string, string> = {
  '': 'io.k8s.api.core',
  apps: 'io.k8s.api.apps',
  batch: 'io.k8s.api.batch',
  autoscaling: 'io.k8s.api.autoscaling',
  policy: 'io.k8s.api.policy',
  'networking.k8s.io': 'io.k8s.api.networking',
  'discovery.k8s.io': 'io.k8s.api.discovery',
  'events.k8s.io': 'io.k8s.api.events',
  'coordination.k8s.io': 'io.k8s.api.coordination',
  'rbac.authorization.k8s.io': 'io.k8s.api.rbac',
  'authentication.k8s.io': 'io.k8s.api.authentication',
  'authorization.k8s.io': 'io.k8s.api.authorization',
  'certificates.k8s.io': 'io.k8s.api.certificates',
  'storage.k8s.io': 'io.k8s.api.storage',
  'storagemigration.k8s.io': 'io.k8s.api.storagemigration',
  'scheduling.k8s.io': 'io.k8s.api.scheduling',
  'node.k8s.io': 'io.k8s.api.node',
  'flowcontrol.apiserver.k8s.io': 'io.k8s.api.flowcontrol',
  'admissionregistration.k8s.io': 'io.k8s.api.admissionregistration',
  'admission.k8s.io': 'io.k8s.api.admission',
  'resource.k8s.io': 'io.k8s.api.resource',
  'apiregistration.k8s.io': 'io.k8s.kube-aggregator.pkg.apis.apiregistration',
  'apiextensions.k8s.io': 'io.k8s.apiextensions-apiserver.pkg.apis.apiextensions',
  'metrics.k8s.io': 'io.k8s.metrics.pkg.apis.metrics',
};
const META = 'io.k8s.apimachinery.pkg.apis.meta.v1';
const TYPE_META = `${META}.TypeMeta`;
/** Kinds that exist in every group. */
const META_KINDS: ReadonlySet<string> = new Set([
  'DeleteOptions',
  'CreateOptions',
  'UpdateOptions',
  'PatchOptions',
  'ListOptions',
  'GetOptions',
  'Status',
]);

/**
 * Returns the full type name for an apiVersion and kind, whether the kind is served or not: `apps/v1`, `Deployment` →
 * `io.k8s.api.apps.v1.Deployment`.
 */
export function typeNameOf(apiVersion: string, kind: string): string | undefined {
  if (META_KINDS.has(kind)) return `${META}.${kind}`;
  const { group, version } = splitApiVersion(apiVersion);
  if (!Object.hasOwn(PACKAGES, group)) return undefined;
  const name = `${PACKAGES[group]}.${version}.${kind}`;
  // Require an inlined TypeMeta, because references and subjects also have fields called kind and apiVersion.
  return findTypeSchema(name)?.declared.some((field) => field.inline && field.type === TYPE_META) === true
    ? name
    : undefined;
}

export function splitApiVersion(apiVersion: string): { group: string; version: string } {
  const slash = apiVersion.indexOf('/');
  if (slash < 0) return { group: '', version: apiVersion };
  return { group: apiVersion.slice(0, slash), version: apiVersion.slice(slash + 1) };
}

export function joinApiVersion(group: string, version: string): string {
  return group === '' ? version : `${group}/${version}`;
}

function complete(row: ApiKindDefinition): ApiKind {
  const apiVersion = joinApiVersion(row.group, row.version);
  const prefix = row.group === '' ? '' : `${row.group}/`;
  return {
    listKind: `${row.kind}List`,
    singular: row.kind.toLowerCase(),
    shortNames: [],
    categories: [],
    verbs: ALL_VERBS,
    subresources: [],
    storagePrefix: `${prefix}${row.resource}/`,
    storedAs: { apiVersion, kind: row.kind },
    selectableFields: [],
    generationFields: [],
    allowUnconditionalUpdate: true,
    allowCreateOnUpdate: false,
    ...row,
    apiVersion,
    typeName: `${PACKAGES[row.group]}.${row.version}.${row.kind}`,
    hasStatus: row.subresources?.some((subresource) => subresource.name === 'status') ?? false,
  };
}

/** The kinds in the order of discovery. */
export const BUILT_IN_KINDS: readonly ApiKind[] = BUILT_IN_KIND_DEFINITIONS.map(complete);

const BY_RESOURCE: ReadonlyMap<string, readonly ApiKind[]> = Map.groupBy(BUILT_IN_KINDS, ({ resource }) => resource);
const BY_KIND: ReadonlyMap<string, ApiKind> = new Map(
  BUILT_IN_KINDS.map((kind) => [`${kind.apiVersion} ${kind.kind}`, kind]),
);

/**
 * Finds a kind by the group, version and resource in a URL. It runs several times per request, so it avoids building a
 * key string.
 */
export function findKindByResource(ref: { group: string; version: string; resource: string }): ApiKind | undefined {
  return BY_RESOURCE.get(ref.resource)?.find(({ group, version }) => group === ref.group && version === ref.version);
}

/** Finds a kind by apiVersion (`apps/v1`) and kind. */
export function findKindByName(apiVersion: string, kind: string): ApiKind | undefined {
  return BY_KIND.get(`${apiVersion} ${kind}`);
}

/**
 * The resources that have no controller in Kontiki, keyed by `resource.group`. Each value describes the effect that is
 * therefore missing.
 */
export const KINDS_WITHOUT_CONTROLLER: Readonly<Record<string, string>> = {
  'servicecidrs.networking.k8s.io': 'Services get no addresses of it',
  'podcertificaterequests.certificates.k8s.io': 'no Pod gets its certificate, and its signature is not verified',
};

/**
 * Returns the warnings for a request that creates or changes an object of a kind that is stored but has no controller
 * here. Without them the user would wait forever. When a kind gets a controller, its entry must be removed;
 * test/actors/controllers/unattended.test.ts fails until it is.
 */
export function missingControllerWarnings({
  group,
  resource,
  kind,
}: Pick<ApiKind, 'group' | 'resource' | 'kind'>): string[] {
  const effect = KINDS_WITHOUT_CONTROLLER[group === '' ? resource : `${resource}.${group}`];
  return effect === undefined ? [] : [`this cluster stores a ${kind}, but does not act on it yet: ${effect}`];
}
