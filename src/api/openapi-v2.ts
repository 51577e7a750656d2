/**
 * Builds the OpenAPI v2 document (Swagger 2.0) of all groups from the v3 documents. kubectl before 1.29 and client
 * generators read it.
 */
import { KUBERNETES_VERSION } from '#src/base/kubernetes-version.ts';

export type SwaggerJson = Record<string, unknown>;

export interface SwaggerDocument {
  swagger: '2.0';
  info: { title: string; version: string };
  paths: Record<string, SwaggerJson>;
  definitions: Record<string, SwaggerJson>;
  securityDefinitions: SwaggerJson;
}

const JSON_TYPES = ['application/json', 'application/yaml', 'application/vnd.kubernetes.protobuf'];
const METHODS = ['get', 'put', 'post', 'delete', 'options', 'head', 'patch'];

export function emptySwagger(): SwaggerDocument {
  return {
    swagger: '2.0',
    info: { title: 'Kubernetes', version: `v${KUBERNETES_VERSION}.0` },
    paths: {},
    definitions: {},
    securityDefinitions: {
      BearerToken: { description: 'Bearer Token authentication', type: 'apiKey', name: 'authorization', in: 'header' },
    },
  };
}

/**
 * Merges a v3 document into the v2 document. Types that several groups use are the same in each. It yields after each
 * path and type, since the whole core group would block the event loop too long.
 */
export function* mergeIntoSwagger(swagger: SwaggerDocument, v3: SwaggerJson): Generator<void> {
  for (const [path, item] of Object.entries(v3['paths'] as Record<string, SwaggerJson>)) {
    swagger.paths[path] = pathItemOf(item);
    yield;
  }
  const { schemas } = v3['components'] as { schemas: Record<string, SwaggerJson> };
  for (const [name, schema] of Object.entries(schemas)) {
    if (swagger.definitions[name] !== undefined) continue;
    swagger.definitions[name] = toSwaggerSchema(schema);
    yield;
  }
}

function pathItemOf(item: SwaggerJson): SwaggerJson {
  const result: SwaggerJson = {};
  for (const [key, value] of Object.entries(item)) {
    if (key === 'parameters') result[key] = (value as SwaggerJson[]).map(parameterOf);
    else if (METHODS.includes(key)) result[key] = operationOf(value as SwaggerJson);
    else result[key] = value;
  }
  return result;
}

/** Converts a parameter. In v2 its schema keywords are inlined next to its name. */
function parameterOf(parameter: SwaggerJson): SwaggerJson {
  const { schema, ...rest } = parameter;
  return { ...(schema as SwaggerJson), ...rest };
}

function operationOf(operation: SwaggerJson): SwaggerJson {
  const { requestBody, parameters, responses, ...rest } = operation;
  const body = requestBody as { content: Record<string, { schema: SwaggerJson }>; required?: boolean } | undefined;
  const types = Object.keys(body?.content ?? {});
  const [first] = Object.values(body?.content ?? {});
  const all = (parameters as SwaggerJson[] | undefined)?.map(parameterOf) ?? [];
  if (first !== undefined) {
    const required = body?.required === true ? { required: true } : {};
    all.unshift({ name: 'body', in: 'body', ...required, schema: toSwaggerSchema(first.schema) });
  }
  return {
    ...rest,
    consumes: types.length === 0 || types.includes('*/*') ? ['*/*'] : types,
    produces: JSON_TYPES,
    schemes: ['https'],
    ...(all.length === 0 ? {} : { parameters: all }),
    responses: Object.fromEntries(
      Object.entries(responses as Record<string, SwaggerJson>).map(([code, response]) => [code, responseOf(response)]),
    ),
  };
}

function responseOf(response: SwaggerJson): SwaggerJson {
  const content = response['content'] as Record<string, { schema: SwaggerJson }> | undefined;
  const [first] = Object.values(content ?? {});
  return {
    description: response['description'],
    ...(first === undefined ? {} : { schema: toSwaggerSchema(first.schema) }),
  };
}

/**
 * The extension that marks the root schema of a kind. If such a root preserves unknown fields, its other keywords are
 * dropped, since they would make kubectl reject all undeclared fields. Source: apiextensions openapi/builder, 1.36.
 */
const GVK = 'x-kubernetes-group-version-kind';
const KEEPS_UNKNOWN = 'x-kubernetes-preserve-unknown-fields';

/**
 * Converts a v3 schema to v2. In v2 a reference has no sibling keywords, and int-or-string is a string. v2 has no
 * oneOf, anyOf or null; kubectl accepts any value where the type is missing, unless there are properties or items
 * (apiextensions openapi/v2, 1.36).
 */
export function toSwaggerSchema(schema: SwaggerJson): SwaggerJson {
  const { allOf, anyOf: _any, oneOf, not: _not, nullable, ...rest } = schema;
  const reference = (allOf as { $ref?: string }[] | undefined)?.[0]?.$ref;
  if (reference !== undefined) {
    const { default: _default, ...described } = rest;
    return { ...described, $ref: definitionOf(reference) };
  }
  const keepsUnknown = rest[KEEPS_UNKNOWN] === true;
  if (keepsUnknown && rest[GVK] !== undefined) return { type: 'object', [GVK]: rest[GVK] };
  const result: SwaggerJson = isNumberOrText(oneOf) ? { ...rest, type: 'string' } : { ...rest };
  if (nullable === true) delete result['type'];
  if (nullable === true || keepsUnknown) {
    delete result['items'];
    delete result['properties'];
  }
  if (result['type'] === 'array' && result['items'] === undefined) delete result['type'];
  for (const key of ['items', 'additionalProperties'] as const) {
    const inner = result[key];
    if (typeof inner === 'object' && inner !== null) result[key] = toSwaggerSchema(inner as SwaggerJson);
  }
  const properties = result['properties'] as Record<string, SwaggerJson> | undefined;
  if (properties !== undefined) {
    const required = (result['required'] as string[] | undefined)?.filter(
      (name) => properties[name]?.['nullable'] !== true,
    );
    if (required?.length === 0) delete result['required'];
    else if (required !== undefined) result['required'] = required;
    result['properties'] = Object.fromEntries(
      Object.entries(properties).map(([name, property]) => [name, toSwaggerSchema(property)]),
    );
  }
  if (typeof result['$ref'] === 'string') result['$ref'] = definitionOf(result['$ref']);
  return result;
}

/**
 * Returns true if a oneOf represents a quantity or a port. Other uses of oneOf are validation rules of a custom
 * resource.
 */
function isNumberOrText(oneOf: unknown): boolean {
  if (!Array.isArray(oneOf) || oneOf.length === 0) return false;
  return (oneOf as SwaggerJson[]).every(({ type }) => type === 'integer' || type === 'number' || type === 'string');
}

function definitionOf(reference: string): string {
  return reference.replace('#/components/schemas/', '#/definitions/');
}
