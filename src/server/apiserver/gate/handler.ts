/** The two kinds of handler behind the gate, a node's route and the Kubernetes API, and how a request reads for each. */
import type { HttpRequest, HttpUpgrade } from '#src/base/ports/http.ts';
import type { Identity } from '#src/client/client.ts';
import type { ApiExchange } from '../exchange.ts';
import { type RequestInfo, requestInfoOf } from '../request-info.ts';
import { type ApiRequestTarget, parseRequestTarget } from '../request-path.ts';
import type { RouteRequestLine, RoutePermission, NodeHttpRoute } from '../route.ts';

/**
 * The handler of the Kubernetes API. The gate authorizes its non-resource paths. Resource requests are authorized by
 * the registry's verbs, since only they know what a request amounts to: an apply may create an object.
 */
export interface KubernetesApi {
  answer(exchange: ApiExchange, target: ApiRequestTarget): Promise<void>;
  upgrade(
    upgrade: HttpUpgrade,
    target: ApiRequestTarget,
    caller: { identity: Identity; annotations: Record<string, string> },
  ): Promise<void>;
}

export type GateHandler = NodeHttpRoute | KubernetesApi;

export const isRoute = (handler: GateHandler): handler is NodeHttpRoute => 'needs' in handler;

/**
 * Parses the request's target. A route's path is never parsed as a Kubernetes path, because a port opened by the
 * dashboard serves the `/api/…` paths of the Pod behind it. @throws ApiError 400.
 */
export function parseHandlerTarget(handler: GateHandler, { url }: HttpRequest): ApiRequestTarget {
  if (!isRoute(handler)) return parseRequestTarget(url);
  const [path = '', ...query] = url.split('?');
  return { route: { type: 'path', path }, query: new URLSearchParams(query.join('?')) };
}

export function requestLineOf({ method, url }: HttpRequest, { query }: ApiRequestTarget): RouteRequestLine {
  return { method, path: url.split('?', 1)[0] ?? '', query };
}

export function permissionsOf({ needs }: NodeHttpRoute, line: RouteRequestLine): RoutePermission[] {
  if (typeof needs === 'string') return [];
  return (typeof needs === 'function' ? needs : needs[1])(line);
}

/**
 * Describes a request for audit and flow control. A route that needs permission on a resource is recorded as a request
 * for that resource.
 */
export function describeRequest(handler: GateHandler, request: HttpRequest, target: ApiRequestTarget): RequestInfo {
  const info = requestInfoOf(request, target);
  const [first] = isRoute(handler) ? permissionsOf(handler, requestLineOf(request, target)) : [];
  if (first === undefined || 'path' in first) return info;
  const { verb, resource, subresource = '', namespace = '', name = '' } = first;
  const { group, version } = resource;
  return { ...info, isResource: true, verb, group, version, resource: resource.resource, subresource, namespace, name };
}
