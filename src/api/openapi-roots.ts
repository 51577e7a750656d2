/**
 * The OpenAPI documents for non-resource paths: the group lists, the version, and the token signing keys. Each has its
 * own document, as in Kubernetes.
 */
import type { ApiKind } from './kinds.ts';
import { type FieldDescriptionLookup, openApiSchemasOfTypes } from './openapi-schemas.ts';

type Json = Record<string, unknown>;

const META_SCHEMAS = 'io.k8s.apimachinery.pkg.apis.meta.v1';
const VERSION_INFO = 'io.k8s.apimachinery.pkg.version.Info';
const VERSION_FIELDS = [
  ...['buildDate', 'compiler', 'gitCommit', 'gitTreeState', 'gitVersion', 'goVersion', 'major', 'minor', 'platform'],
];

interface Root {
  tag: string;
  operationId: string;
  description: string;
  /** The type of the response; undefined for plain text. */
  typeName?: string;
}

const ROOTS: Record<string, Root> = {
  '.well-known/openid-configuration': {
    tag: 'WellKnown',
    operationId: 'getServiceAccountIssuerOpenIDConfiguration',
    description: 'Who issues the tokens of ServiceAccounts.',
  },
  api: {
    tag: 'core',
    operationId: 'getCoreAPIVersions',
    description: 'Versions of the core group.',
    typeName: `${META_SCHEMAS}.APIVersions`,
  },
  apis: {
    tag: 'apis',
    operationId: 'getAPIVersions',
    description: 'The other groups.',
    typeName: `${META_SCHEMAS}.APIGroupList`,
  },
  'openid/v1/jwks': {
    tag: 'openid',
    operationId: 'getServiceAccountIssuerOpenIDKeyset',
    description: 'Keys that the tokens of ServiceAccounts are signed with.',
  },
  version: {
    tag: 'version',
    operationId: 'getCodeVersion',
    description: 'The version of the server.',
    typeName: VERSION_INFO,
  },
};

/** Returns the names of the non-resource documents, such as `api`, `apis`, `apis/apps` and `version`. */
export function openApiRootPaths(kinds: readonly ApiKind[]): string[] {
  const groups = new Set(kinds.map(({ group }) => group).filter((group) => group !== ''));
  return [...Object.keys(ROOTS), ...[...groups].map((group) => `apis/${group}`)];
}

/** The paths and schemas of one document; undefined for other names. */
export function buildOpenApiRootDocument(
  path: string,
  kinds: readonly ApiKind[],
  describe: FieldDescriptionLookup,
): { paths: Json; schemas: Json } | undefined {
  const root = Object.hasOwn(ROOTS, path) ? ROOTS[path] : groupRoot(path, kinds);
  if (root === undefined) return undefined;
  const { tag, operationId, description, typeName } = root;
  const schema = typeName === undefined ? { type: 'string' } : { $ref: `#/components/schemas/${typeName}` };
  const ok = { description: 'OK', content: { 'application/json': { schema } } };
  const responses = { '200': ok, '401': { description: 'Unauthorized' } };
  return {
    paths: { [`/${path}/`]: { get: { tags: [tag], description, operationId, responses } } },
    schemas:
      typeName === undefined
        ? {}
        : typeName === VERSION_INFO
          ? { [VERSION_INFO]: versionSchema() }
          : openApiSchemasOfTypes([typeName], describe),
  };
}

function groupRoot(path: string, kinds: readonly ApiKind[]): Root | undefined {
  const group = path.startsWith('apis/') ? path.slice('apis/'.length) : '';
  if (group === '' || !kinds.some((kind) => kind.group === group)) return undefined;
  const words = group.replace(/\.k8s\.io$/, '').split('.');
  const name = words.map((word) => word.charAt(0).toUpperCase() + word.slice(1)).join('');
  const tag = name.charAt(0).toLowerCase() + name.slice(1);
  const description = `Versions of the group ${group}.`;
  return { tag, operationId: `get${name}APIGroup`, description, typeName: `${META_SCHEMAS}.APIGroup` };
}

function versionSchema(): Json {
  const properties = Object.fromEntries(VERSION_FIELDS.map((name) => [name, { type: 'string' }]));
  return { type: 'object', required: VERSION_FIELDS, properties };
}
