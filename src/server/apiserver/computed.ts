/**
 * API groups whose responses the node computes, without stored objects: custom.metrics.k8s.io and
 * external.metrics.k8s.io. They are read-only. An APIService for such a group takes precedence (aggregated.ts).
 */
import { ApiError } from '#src/api/api-error.ts';
import { buildApiGroupEntry } from '#src/api/discovery.ts';
import { findKindByResource } from '#src/api/kinds.ts';
import { assert } from '#src/base/errors.ts';
import type { RequirePermission } from '#src/server/registry/writes/planners.ts';
import type { AggregatedApiGroup } from './aggregated.ts';
import type { ApiExchange } from './exchange.ts';
import type { ParsedApiPath, ResourceRoute } from './request-path.ts';

export interface ComputedApiGroup {
  name: string;
  /** The group's versions, the preferred one first. */
  versions: readonly string[];
  /** The placeholder resource shown in discovery, since metric names are not known in advance. */
  resource: { name: string; kind: string };
}

export interface ComputedApis {
  /** Returns the groups that this node currently serves. */
  groups(): ComputedApiGroup[];
  /** Computes the response for a resource. @throws ApiError. */
  read(route: ResourceRoute, query: URLSearchParams): Promise<object>;
}

/** The groups in the form of aggregated discovery. */
export function computedApiDiscovery(apis: ComputedApis | undefined): AggregatedApiGroup[] {
  return (apis?.groups() ?? []).map(({ name: group, versions, resource }) => ({
    name: group,
    versions: versions.map((version) => ({
      version,
      freshness: 'Current',
      resources: [
        {
          resource: resource.name,
          responseKind: { group, version, kind: resource.kind },
          scope: 'Namespaced',
          singularResource: '',
          verbs: ['get'],
        },
      ],
    })),
  }));
}

/** Serves the request if it is for a computed group, and returns whether it did. @throws ApiError 403, 404, 405. */
export async function serveComputedApi(
  apis: ComputedApis,
  exchange: ApiExchange,
  { route, require }: { route: ParsedApiPath; require: RequirePermission },
): Promise<boolean> {
  const [, root, name, version, ...rest] = route.type === 'path' ? route.path.split('/') : [];
  const asked = route.type === 'resource' ? route : { group: root === 'apis' ? name : '', version: version ?? '' };
  const group = apis.groups().find((one) => one.name === asked.group);
  if (group === undefined || (asked.version !== '' && !group.versions.includes(asked.version))) return false;
  const { method } = exchange.request;
  if (method !== 'GET' && method !== 'HEAD')
    throw new ApiError(405, 'MethodNotAllowed', 'the server does not allow this method on the requested resource');
  if (route.type === 'resource') {
    requireRead(require, route);
    exchange.sendJson(200, await apis.read(route, exchange.query));
    return true;
  }
  if (rest.join('') !== '') return false;
  exchange.sendJson(200, documentOf(group, asked.version));
  return true;
}

/**
 * Checks read permission. RBAC roles name the resources of these groups as `pods/http_requests`, or as `queue_length`
 * for an external metric.
 */
function requireRead(
  require: RequirePermission,
  { group, version, resource, namespace, name, subresource }: ResourceRoute,
): void {
  const pods = findKindByResource({ group: '', version: 'v1', resource: 'pods' });
  assert(pods !== undefined, 'the kind of Pods is known');
  const kind = { ...pods, group, version, resource, namespaced: namespace !== undefined };
  require(kind, name === undefined ? 'list' : 'get', { namespace, name, subresource });
}

function documentOf({ name, versions, resource }: ComputedApiGroup, version: string): object {
  if (version === '') return { kind: 'APIGroup', apiVersion: 'v1', ...buildApiGroupEntry(name, versions) };
  const resources = [{ name: resource.name, singularName: '', namespaced: true, kind: resource.kind, verbs: ['get'] }];
  return { kind: 'APIResourceList', apiVersion: 'v1', groupVersion: `${name}/${version}`, resources };
}
