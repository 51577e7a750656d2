/**
 * Describes a request for authorization, flow control, audit and metrics. Source:
 * k8s.io/apiserver/pkg/endpoints/request/requestinfo.go, 1.36.
 */
import type { HttpRequest } from '#src/base/ports/http.ts';
import { booleanQueryParam } from './query.ts';
import type { ApiRequestTarget } from './request-path.ts';

export interface RequestInfo {
  isResource: boolean;
  /** get, list, watch, create, update, patch, delete, deletecollection; for other paths the method in lower case. */
  verb: string;
  /** The path without the query. */
  path: string;
  group: string;
  version: string;
  resource: string;
  subresource: string;
  /** The namespace; '' for all namespaces, and for cluster-scoped resources. */
  namespace: string;
  name: string;
  /** True for a watch, a followed log or another stream, which stays open as long as the client wants. */
  longRunning: boolean;
}

const VERBS: Record<string, string> = {
  GET: 'get',
  HEAD: 'get',
  POST: 'create',
  PUT: 'update',
  PATCH: 'patch',
  DELETE: 'delete',
};
/** The subresources that are streams, whatever the HTTP method. */
const STREAMS = new Set(['attach', 'exec', 'portforward', 'proxy']);

export function requestInfoOf(request: Pick<HttpRequest, 'method' | 'url'>, target: ApiRequestTarget): RequestInfo {
  const { route, query } = target;
  const path = request.url.split('?', 1)[0] ?? '';
  if (route.type === 'path') {
    const none = { group: '', version: '', resource: '', subresource: '', namespace: '', name: '' };
    return { ...none, isResource: false, verb: request.method.toLowerCase(), path, longRunning: false };
  }
  const verb = verbOf(request.method, target);
  const { group, version, resource, subresource = '', namespace = '', name = '' } = route;
  const followed = subresource === 'log' && verb === 'get' && booleanQueryParam(query, 'follow') === true;
  return {
    isResource: true,
    verb,
    path,
    group,
    version,
    resource,
    subresource,
    // For authorization, a Namespace object is inside its own namespace.
    namespace: resource === 'namespaces' && namespace === '' ? name : namespace,
    name,
    longRunning: verb === 'watch' || followed || STREAMS.has(subresource),
  };
}

function verbOf(method: string, { route, query }: ApiRequestTarget): string {
  const verb = VERBS[method] ?? method.toLowerCase();
  if (route.type !== 'resource') return verb;
  if (verb === 'get' && route.legacyWatch) return 'watch';
  if (route.name !== undefined) return verb;
  if (verb === 'get') return booleanQueryParam(query, 'watch') === true ? 'watch' : 'list';
  return verb === 'delete' ? 'deletecollection' : verb;
}
