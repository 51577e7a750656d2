/**
 * The OpenAPI v3 documents of every served group and version, from the type table. `kubectl explain` and client-side checks use
 * them, and they tell kubectl that the server validates fields (the parameter fieldValidation of every write).
 * Read next: openapi-schemas.ts (the types), openapi-paths.ts (the operations).
 */
import { KUBERNETES_VERSION } from '#src/base/kubernetes-version.ts';
import { type ApiKind, BUILT_IN_KINDS } from './kinds.ts';
import { buildOpenApiPaths, openApiPathItems } from './openapi-paths.ts';
import { buildOpenApiRootDocument, openApiRootPaths } from './openapi-roots.ts';
import { type FieldDescriptionLookup, openApiSchemaItems, openApiSchemasOfKinds } from './openapi-schemas.ts';

export type { FieldDescriptionLookup } from './openapi-schemas.ts';

/** The paths that `/openapi/v3` lists. */
export function openApiDocumentPaths(kinds: readonly ApiKind[]): string[] {
  return [...openApiRootPaths(kinds), ...openApiV3Paths(kinds)];
}

/** The paths of groups with resources: `api/v1`, `apis/apps/v1`. */
export function openApiV3Paths(kinds: readonly ApiKind[] = BUILT_IN_KINDS): string[] {
  return [...new Set(kinds.map(({ group, version }) => groupVersionPath(group, version)))];
}

export function groupVersionPath(group: string, version: string): string {
  return group === '' ? `api/${version}` : `apis/${group}/${version}`;
}

const INFO = { title: 'Kubernetes', version: `v${KUBERNETES_VERSION}.0` };
const SECURITY_SCHEMES = {
  BearerToken: { type: 'apiKey', description: 'Bearer token', name: 'authorization', in: 'header' },
};

/**
 * Returns the text of one document in lazily generated chunks of a few KB; undefined for an unknown path. The core
 * group's document is slow to generate the first time, and must not block the event loop.
 */
export function openApiV3Parts(
  path: string,
  describe: FieldDescriptionLookup = () => undefined,
  served: readonly ApiKind[] = BUILT_IN_KINDS,
): Iterable<string> | undefined {
  const kinds = served.filter(({ group, version }) => groupVersionPath(group, version) === path);
  if (kinds.length > 0) return partsOf(path, describe, kinds);
  const document = buildOpenApiV3Document(path, describe, served);
  return document && [JSON.stringify(document)];
}

function* partsOf(path: string, describe: FieldDescriptionLookup, kinds: readonly ApiKind[]): Generator<string> {
  yield `{"openapi":"3.0.0","info":${JSON.stringify(INFO)},"paths":{`;
  yield* membersOf(openApiPathItems(kinds, `/${path}`));
  yield '},"components":{"schemas":{';
  yield* membersOf(openApiSchemaItems(kinds, describe));
  yield `},"securitySchemes":${JSON.stringify(SECURITY_SCHEMES)}}}`;
}

function* membersOf(items: Iterable<[string, unknown]>): Generator<string> {
  let separator = '';
  for (const [name, item] of items) {
    yield `${separator}${JSON.stringify(name)}:${JSON.stringify(item)}`;
    separator = ',';
  }
}

/** Returns the OpenAPI v3 document for a path; undefined for an unknown path. */
export function buildOpenApiV3Document(
  path: string,
  describe: FieldDescriptionLookup = () => undefined,
  served: readonly ApiKind[] = BUILT_IN_KINDS,
): Record<string, unknown> | undefined {
  const kinds = served.filter(({ group, version }) => groupVersionPath(group, version) === path);
  const found =
    kinds.length === 0
      ? buildOpenApiRootDocument(path, served, describe)
      : { paths: buildOpenApiPaths(kinds, `/${path}`), schemas: openApiSchemasOfKinds(kinds, describe) };
  if (found === undefined) return undefined;
  const components = { schemas: found.schemas, securitySchemes: SECURITY_SCHEMES };
  return { openapi: '3.0.0', info: INFO, paths: found.paths, components };
}
