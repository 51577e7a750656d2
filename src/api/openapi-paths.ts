/** Paths and operations of an OpenAPI v3 document. */
import { jsonFieldsOfType } from './facts/facts.ts';
import type { ApiKind, ApiVerb, Subresource } from './kind.ts';

type Json = Record<string, unknown>;

const META = 'io.k8s.apimachinery.pkg.apis.meta.v1';
const JSON_TYPE = 'application/json';
const PATCH_TYPES = [
  'application/apply-patch+yaml',
  'application/json-patch+json',
  'application/merge-patch+json',
  'application/strategic-merge-patch+json',
];
/** kubectl chooses the type of its patch from this list: custom resources have no strategic merge. */
const CUSTOM_PATCH_TYPES = PATCH_TYPES.filter((type) => !type.includes('strategic'));
const WATCH_TYPES = [JSON_TYPE, `${JSON_TYPE};stream=watch`];

/** Returns the OpenAPI paths of the kinds. `root` is a prefix such as `/api/v1` or `/apis/apps/v1`. */
export function buildOpenApiPaths(kinds: readonly ApiKind[], root: string): Json {
  return Object.fromEntries(openApiPathItems(kinds, root));
}

/** Yields the OpenAPI paths of the kinds one at a time, building each on demand. */
export function* openApiPathItems(kinds: readonly ApiKind[], root: string): Generator<[path: string, item: Json]> {
  const [first] = kinds;
  if (first !== undefined) yield [`${root}/`, resourceListItem(first)];
  for (const kind of kinds) {
    const base = kind.namespaced ? `${root}/namespaces/{namespace}/${kind.resource}` : `${root}/${kind.resource}`;
    if (kind.namespaced && kind.verbs.includes('list')) {
      const operationId = `list${tagId(kind)}${kind.kind}ForAllNamespaces`;
      yield [`${root}/${kind.resource}`, { get: { ...operation(kind, 'list'), operationId } }];
    }
    yield [base, collectionOperations(kind)];
    // Reviews have no path by name, since they are answered at once and never stored.
    if (kind.verbs.includes('get')) yield [`${base}/{name}`, objectOperations(kind, undefined)];
    for (const subresource of kind.subresources) {
      const path = `${base}/{name}/${subresource.name}`;
      yield [path, objectOperations(kind, subresource)];
      if (subresource.name === 'proxy') yield [`${path}/{path}`, withPath(objectOperations(kind, subresource))];
    }
  }
  for (const kind of kinds) if (kind.verbs.includes('watch')) yield* watchItems(kind, root);
}

/** Builds the path item for the group version's resource list, which discovery clients request. */
function resourceListItem(kind: ApiKind): Json {
  const operationId = `get${tagId(kind)}APIResources`;
  return {
    get: { tags: [tagOf(kind)], operationId, parameters: [], responses: responses('get', `${META}.APIResourceList`) },
  };
}

/** Yields the deprecated `/watch/` paths, which generated clients use. */
function* watchItems(kind: ApiKind, root: string): Generator<[path: string, item: Json]> {
  const item = (suffix: string, isNamed: boolean, hasNamespace = kind.namespaced): Json => {
    const what = `${hasNamespace ? 'Namespaced' : ''}${kind.kind}`;
    const get = {
      ...operation(kind, 'watch'),
      operationId: `watch${tagId(kind)}${what}${suffix}`,
      deprecated: true,
      description: "Use the parameter 'watch' of a list instead.",
      'x-kubernetes-action': isNamed ? 'watch' : 'watchlist',
    };
    return { get, parameters: pathParameters({ ...kind, namespaced: hasNamespace }, isNamed) };
  };
  const base = kind.namespaced
    ? `${root}/watch/namespaces/{namespace}/${kind.resource}`
    : `${root}/watch/${kind.resource}`;
  if (kind.namespaced) yield [`${root}/watch/${kind.resource}`, item('ListForAllNamespaces', false, false)];
  yield [base, item('List', false)];
  yield [`${base}/{name}`, item('', true)];
}

/**
 * Derives the `/proxy/{path}` variant of a proxy path item, which has an extra parameter for the path on the proxied
 * server.
 */
function withPath(item: Json): Json {
  const result: Json = { ...item };
  for (const [method, operation] of Object.entries(item)) {
    const { operationId } = operation as { operationId?: string };
    if (operationId !== undefined) result[method] = { ...(operation as Json), operationId: `${operationId}WithPath` };
  }
  result['parameters'] = [
    ...(item['parameters'] as Json[]),
    pathParameter('path', 'Path on the server behind the proxy.'),
  ];
  return result;
}

function collectionOperations(kind: ApiKind): Json {
  const item: Json = {};
  if (kind.verbs.includes('list')) item['get'] = operation(kind, 'list');
  if (kind.verbs.includes('create')) item['post'] = operation(kind, 'create');
  if (kind.verbs.includes('deletecollection')) item['delete'] = operation(kind, 'deletecollection');
  item['parameters'] = pathParameters(kind, false);
  return item;
}

const METHODS: readonly (readonly [ApiVerb, string])[] = [
  ['get', 'get'],
  ['update', 'put'],
  ['create', 'post'],
  ['delete', 'delete'],
  ['patch', 'patch'],
];

function objectOperations(kind: ApiKind, subresource: Subresource | undefined): Json {
  const item: Json = {};
  const verbs = subresource?.verbs ?? kind.verbs.filter((verb) => verb !== 'create');
  for (const [verb, method] of METHODS) if (verbs.includes(verb)) item[method] = operation(kind, verb, subresource);
  if (subresource?.name === 'proxy') {
    for (const method of ['head', 'options'])
      item[method] = { ...operation(kind, 'get', subresource), operationId: connectionId(kind, method, subresource) };
  }
  item['parameters'] = pathParameters(kind, true);
  return item;
}

/** The x-kubernetes-action of each verb. kubectl and client generators depend on it. */
const ACTIONS: Record<ApiVerb, string> = {
  create: 'post',
  get: 'get',
  list: 'list',
  watch: 'watchlist',
  update: 'put',
  patch: 'patch',
  delete: 'delete',
  deletecollection: 'deletecollection',
};

function operation(kind: ApiKind, verb: ApiVerb, subresource?: Subresource): Json {
  if (subresource !== undefined && (CONNECTIONS.has(subresource.name) || subresource.name === 'log'))
    return streamOperation(kind, verb, subresource);
  const typeName = subresource?.typeName ?? kind.typeName;
  const isDelete = verb === 'delete' || verb === 'deletecollection';
  const answers: Partial<Record<ApiVerb, string>> = { list: `${kind.typeName}List`, watch: `${META}.WatchEvent` };
  const answer = answers[verb] ?? (isDelete ? `${META}.Status` : typeName);
  const result: Json = {
    tags: [tagOf(kind)],
    operationId: operationIdOf(kind, verb, subresource),
    parameters: queryParameters(verb),
    responses: responses(verb, answer),
    'x-kubernetes-action': ACTIONS[verb],
    'x-kubernetes-group-version-kind': {
      group: subresource?.group ?? kind.group,
      kind: subresource?.kind ?? kind.kind,
      version: subresource?.version ?? kind.version,
    },
  };
  const body = requestBody(verb, typeName, kind.custom === undefined ? PATCH_TYPES : CUSTOM_PATCH_TYPES);
  if (body !== undefined) result['requestBody'] = body;
  return result;
}

/**
 * Builds the operation for logs or a connection. The options are query parameters, and the response is the remote
 * side's output.
 */
function streamOperation(kind: ApiKind, verb: ApiVerb, subresource: Subresource): Json {
  const isLog = subresource.name === 'log';
  const options = subresource.typeName ?? 'io.k8s.api.core.v1.PodLogOptions';
  return {
    tags: [tagOf(kind)],
    operationId: operationIdOf(kind, verb, subresource),
    parameters: jsonFieldsOfType(options).flatMap(({ name, type, shape }) => {
      const known = shape === 'mapOfLists' ? undefined : QUERY_TYPES[type];
      return known === undefined || name === 'kind' || name === 'apiVersion' ? [] : [query(name, known)];
    }),
    responses: responses('get', undefined),
    'x-kubernetes-action': isLog ? 'get' : 'connect',
    'x-kubernetes-group-version-kind': {
      group: kind.group,
      kind: subresource.kind ?? kind.kind,
      version: kind.version,
    },
  };
}

const QUERY_TYPES: Record<string, 'string' | 'integer' | 'boolean'> = {
  string: 'string',
  Time: 'string',
  int32: 'integer',
  int64: 'integer',
  boolean: 'boolean',
};

/**
 * The verbs that have another name in operation ids, such as `read` for `get`. Client generators name their functions
 * after these ids, so the ids must match those of the official clients.
 */
const ID_VERBS: Partial<Record<ApiVerb, string>> = { get: 'read', update: 'replace', deletecollection: 'delete' };
const CONNECTIONS: ReadonlySet<string> = new Set(['attach', 'exec', 'portforward', 'proxy']);

/** Builds an operation id such as `readAppsV1NamespacedDeploymentScale`. */
function operationIdOf(kind: ApiKind, verb: ApiVerb, subresource: Subresource | undefined): string {
  const what = `${kind.namespaced ? 'Namespaced' : ''}${kind.kind}${capital(subresource?.name ?? '')}`;
  if (subresource !== undefined && CONNECTIONS.has(subresource.name))
    return connectionId(kind, METHODS.find(([known]) => known === verb)?.[1] ?? '', subresource);
  return `${ID_VERBS[verb] ?? verb}${tagId(kind)}${verb === 'deletecollection' ? 'Collection' : ''}${what}`;
}

/** Builds the operation id of a connection, such as `connectCoreV1PostNamespacedPodExec`. */
function connectionId(kind: ApiKind, method: string, { name }: Subresource): string {
  return `connect${tagId(kind)}${capital(method)}${kind.namespaced ? 'Namespaced' : ''}${kind.kind}${capital(name)}`;
}

/** Builds the OpenAPI tag of a group version, such as `rbacAuthorization_v1`. */
function tagOf({ group, version }: ApiKind): string {
  const [first = '', ...rest] = group.replace(/\.k8s\.io$/, '').split('.');
  return `${group === '' ? 'core' : first}${rest.map(capital).join('')}_${version}`;
}

/** Returns the part of an operation id that makes it unique per group version, such as `CoreV1`. */
function tagId(kind: ApiKind): string {
  return tagOf(kind).split('_').map(capital).join('');
}

function capital(text: string): string {
  return text.charAt(0).toUpperCase() + text.slice(1);
}

function reference(typeName: string): Json {
  return { schema: { $ref: `#/components/schemas/${typeName}` } };
}

function requestBody(verb: ApiVerb, typeName: string | undefined, patchTypes: readonly string[]): Json | undefined {
  if (verb === 'patch') {
    const content = Object.fromEntries(patchTypes.map((type) => [type, reference(`${META}.Patch`)]));
    return { content, required: true };
  }
  if (verb === 'delete' || verb === 'deletecollection')
    return { content: { '*/*': reference(`${META}.DeleteOptions`) } };
  if ((verb === 'create' || verb === 'update') && typeName !== undefined) {
    return { content: { '*/*': reference(typeName) }, required: true };
  }
  return undefined;
}

function responses(verb: ApiVerb, typeName: string | undefined): Json {
  const schema = typeName === undefined ? { schema: { type: 'string' } } : reference(typeName);
  const types = verb === 'list' || verb === 'watch' ? WATCH_TYPES : [JSON_TYPE];
  const ok = { description: 'OK', content: Object.fromEntries(types.map((type) => [type, schema])) };
  const unauthorized = { description: 'Unauthorized' };
  if (verb === 'create')
    return {
      '200': ok,
      '201': { ...ok, description: 'Created' },
      '202': { ...ok, description: 'Accepted' },
      '401': unauthorized,
    };
  if (verb === 'update' || verb === 'patch')
    return { '200': ok, '201': { ...ok, description: 'Created' }, '401': unauthorized };
  if (verb === 'delete') return { '200': ok, '202': { ...ok, description: 'Accepted' }, '401': unauthorized };
  return { '200': ok, '401': unauthorized };
}

function query(name: string, type: 'string' | 'integer' | 'boolean', description?: string): Json {
  const text = description === undefined ? {} : { description };
  return { name, in: 'query', ...text, schema: { type, uniqueItems: true } };
}

const PRETTY = query('pretty', 'string', 'Indent the answer.');
const WRITES = [
  query('dryRun', 'string', 'All: do everything but store the change.'),
  query('fieldManager', 'string', 'Name of who makes the change.'),
  query('fieldValidation', 'string', 'Ignore, Warn or Strict: what happens with unknown and repeated fields.'),
];
const LISTS = [
  query('allowWatchBookmarks', 'boolean', 'Send bookmarks in a watch.'),
  query('continue', 'string', 'Where the last page of the list ended.'),
  query('fieldSelector', 'string', 'Only objects whose fields match.'),
  query('labelSelector', 'string', 'Only objects whose labels match.'),
  query('limit', 'integer', 'Objects in a page.'),
  query('resourceVersion', 'string', 'How new the answer must be.'),
  query('resourceVersionMatch', 'string', 'Exact or NotOlderThan.'),
  query('sendInitialEvents', 'boolean', 'Start a watch with all objects that exist.'),
  query('timeoutSeconds', 'integer', 'How long a list may take or a watch lasts.'),
  query('watch', 'boolean', 'Stream the changes.'),
];
const DELETES = [
  query('dryRun', 'string', 'All: do everything but store the change.'),
  query('gracePeriodSeconds', 'integer', 'Seconds the object has to end by itself.'),
  query('propagationPolicy', 'string', 'Background, Foreground or Orphan: what happens with what it owns.'),
];

function queryParameters(verb: ApiVerb): Json[] {
  if (verb === 'list' || verb === 'watch') return LISTS;
  if (verb === 'create' || verb === 'update') return WRITES;
  if (verb === 'patch') return [...WRITES, query('force', 'boolean', 'Take fields over from other managers.')];
  if (verb === 'delete') return DELETES;
  return verb === 'deletecollection' ? [...DELETES, ...LISTS] : [];
}

function pathParameters(kind: ApiKind, named: boolean): Json[] {
  const list = [PRETTY];
  if (kind.namespaced) list.unshift(pathParameter('namespace', 'Namespace of the object.'));
  if (named) list.unshift(pathParameter('name', `Name of the ${kind.kind}.`));
  return list;
}

function pathParameter(name: string, description: string): Json {
  return { name, in: 'path', description, required: true, schema: { type: 'string', uniqueItems: true } };
}
