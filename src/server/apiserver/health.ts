/** /healthz, /livez and /readyz with the texts of Kubernetes (k8s.io/apiserver/pkg/server/healthz, 1.36). */
import type { Metrics } from '#src/base/metrics.ts';
import { warningHeaders, type Exchange } from './exchange.ts';
import type { Clock, Timer } from '#src/base/ports/clock.ts';
import type { Verbs } from '#src/server/registry/verbs.ts';
import type { RawWatch } from '#src/server/registry/watch.ts';
import { Fault, assert } from '#src/base/fault.ts';
import { ApiError } from '#src/api/api-error.ts';
import { groupEntry } from '#src/api/discovery.ts';
import { findKind } from '#src/api/kinds.ts';
import type { RequirePermission } from '#src/server/registry/planners.ts';
import type { RemoteGroup } from './aggregated.ts';
import type { ResourceRoute, Route } from './request-info.ts';

/** A named check of readiness or liveness. It returns undefined, or the problem. */
export interface HealthCheck {
  name: string;
  check(): string | undefined;
  /** Something that is wrong and does not fail the check; `?verbose` shows it. */
  warning?(): string | undefined;
}

export interface HealthSettings {
  livenessChecks: HealthCheck[];
  readinessChecks: HealthCheck[];
  metrics?: Metrics | undefined;
}

export const HEALTH_ENDPOINTS = ['healthz', 'livez', 'readyz'] as const;
export type HealthEndpoint = (typeof HEALTH_ENDPOINTS)[number];

export function isHealthPath(path: string): boolean {
  return HEALTH_ENDPOINTS.some((endpoint) => path === `/${endpoint}` || path.startsWith(`/${endpoint}/`));
}

export function checksOf(settings: HealthSettings, endpoint: HealthEndpoint): HealthCheck[] {
  return [
    { name: 'ping', check: () => undefined },
    ...settings.livenessChecks,
    ...(endpoint === 'readyz' ? settings.readinessChecks : []),
  ];
}

/** False when there is no check of this name. */
export function sendHealth(exchange: Exchange, settings: HealthSettings, path: string): boolean {
  const [, endpoint = '', only, ...rest] = path.split('/');
  const checks = checksOf(settings, endpoint as HealthEndpoint);
  if (only !== undefined) {
    const check = checks.find(({ name }) => name === [only, ...rest].join('/'));
    if (check === undefined) return false;
    const wrong = run(settings, endpoint, check);
    // Only the log has the reason, since everybody can read this path.
    if (wrong === undefined) exchange.sendText(200, 'ok');
    else exchange.sendText(500, `internal server error: ${shown(exchange, wrong)}\n`);
    return true;
  }
  sendAll(exchange, settings, endpoint, checks);
  return true;
}

function sendAll(exchange: Exchange, settings: HealthSettings, endpoint: string, checks: HealthCheck[]): void {
  const excluded = new Set(exchange.query.getAll('exclude'));
  const lines: string[] = [];
  let failed = false;
  for (const check of checks) {
    if (excluded.delete(check.name)) {
      lines.push(`[+]${check.name} excluded: ok`);
      continue;
    }
    const wrong = run(settings, endpoint, check);
    failed ||= wrong !== undefined;
    lines.push(wrong === undefined ? `[+]${check.name} ok` : `[-]${check.name} failed: ${shown(exchange, wrong)}`);
    const warning = check.warning?.();
    if (warning !== undefined) lines.push(`warn: ${check.name}: ${shown(exchange, warning)}`);
  }
  if (excluded.size > 0) {
    const names = [...excluded].map((name) => JSON.stringify(name.slice(0, 64))).slice(0, 16);
    lines.push(`warn: some health checks cannot be excluded: no matches for ${names.join(',')}`);
  }
  if (failed) exchange.sendText(500, `${lines.join('\n')}\n${endpoint} check failed\n`);
  else if (exchange.query.has('verbose')) exchange.sendText(200, `${lines.join('\n')}\n${endpoint} check passed\n`);
  else exchange.sendText(200, 'ok');
}

function run(settings: HealthSettings, endpoint: string, health: HealthCheck): string | undefined {
  const wrong = health.check();
  const labels = { name: health.name, type: endpoint };
  settings.metrics
    ?.gauge('kubernetes_healthcheck', '1 while a check passes', ['name', 'type'])
    .set(labels, wrong === undefined ? 1 : 0);
  return wrong;
}

function shown(exchange: Exchange, wrong: string): string {
  return exchange.identity.groups.includes('system:masters') ? wrong : 'reason withheld';
}

// Reads at resourceVersion=0 come from the local state, even without a quorum. If the last confirmation of that state is older
// than a limit, the answer says so in a header and in a warning, which kubectl prints. A watch could not report this, and would
// look as if nothing happened: so it ends, and its client may find another node.

/** A healthy node hears from its leader many times a second, and an election takes less than a second. */
export const STATE_AGE_MS_MAX = 5_000;

/** Long enough for elections and short failures of the network, which then end no watch. */
export const WATCH_AGE_MS_MAX = 30_000;

/** Adds the header before the head of the answer is sent. */
export function markAge(exchange: Exchange, verbs: Verbs): void {
  if (exchange.query.get('resourceVersion') !== '0') return;
  const ageMs = verbs.stateAgeMs();
  if (ageMs !== undefined && ageMs <= STATE_AGE_MS_MAX) return;
  const when = ageMs === undefined ? 'never since this node started' : `${Math.round(ageMs / 1000)} s ago`;
  const warning = `this node has lost contact with the cluster: the answer is of a state last confirmed ${when}`;
  exchange.add({
    ...warningHeaders([warning]),
    'kontiki-state-age-ms': ageMs === undefined ? 'unknown' : String(Math.round(ageMs)),
  });
}

/** The watch, until its node is out of contact with the cluster; then `next` fails. @throws Fault REPLICA_NOT_READY. */
export function whileFresh(
  watch: RawWatch,
  { clock, verbs, exchange }: { clock: Clock; verbs: Verbs; exchange: Exchange },
): RawWatch {
  let lost: Fault | undefined;
  let timer: Timer | undefined;
  const look = (ageMs: number | undefined): void => {
    if (ageMs !== undefined && ageMs <= WATCH_AGE_MS_MAX)
      timer = clock.after(WATCH_AGE_MS_MAX, () => look(verbs.stateAgeMs()));
    else {
      const why = 'this node has lost contact with the cluster and hears of no changes; watch on another node';
      lost = new Fault('REPLICA_NOT_READY', why, 'elsewhere');
      watch.cancel();
    }
  };
  // A client that accepts any state gets the present one at once, and a node that has just started will soon be in contact.
  look(exchange.query.get('resourceVersion') === '0' ? 0 : (verbs.stateAgeMs() ?? 0));
  return {
    requestBookmark: () => watch.requestBookmark(),
    cancel() {
      timer?.cancel();
      watch.cancel();
    },
    async next() {
      const events = await watch.next();
      if (events === undefined && lost !== undefined) throw lost;
      return events;
    },
  };
}

// API groups whose answers the node computes, without stored objects: custom.metrics.k8s.io and external.metrics.k8s.io. They are only
// read. An APIService for such a group has precedence (aggregated.ts).

export interface ComputedGroup {
  name: string;
  /** The preferred one first. */
  versions: readonly string[];
  /** What discovery shows: the names of metrics are not known in advance. */
  resource: { name: string; kind: string };
}

export interface ComputedApis {
  /** Those that this node serves now. */
  groups(): ComputedGroup[];
  /** @throws ApiError. */
  read(route: ResourceRoute, query: URLSearchParams): Promise<object>;
}

/** The groups in the form of aggregated discovery. */
export function computedDiscovery(apis: ComputedApis | undefined): RemoteGroup[] {
  return (apis?.groups() ?? []).map(({ name: group, versions, resource }) => ({
    name: group,
    versions: versions.map((version) => ({
      version,
      freshness: 'Current',
      resources: [
        {
          resource: resource.name,
          responseKind: { group, version, kind: resource.kind },
          ...{ scope: 'Namespaced', singularResource: '', verbs: ['get'] },
        },
      ],
    })),
  }));
}

/** True when the request was for such a group, and is answered. @throws ApiError 403, 404, 405. */
export async function answerComputed(
  apis: ComputedApis,
  exchange: Exchange,
  { route, require }: { route: Route; require: RequirePermission },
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

/** Roles name the resources of these groups: `pods/http_requests`, or `queue_length` for an external metric. */
function requireRead(
  require: RequirePermission,
  { group, version, resource, namespace, name, subresource }: ResourceRoute,
): void {
  const pods = findKind({ group: '', version: 'v1', resource: 'pods' });
  assert(pods !== undefined, 'the kind of Pods is known');
  const kind = { ...pods, group, version, resource, namespaced: namespace !== undefined };
  require(kind, name === undefined ? 'list' : 'get', { namespace, name, subresource });
}

function documentOf({ name, versions, resource }: ComputedGroup, version: string): object {
  if (version === '') return { kind: 'APIGroup', apiVersion: 'v1', ...groupEntry(name, versions) };
  const resources = [{ name: resource.name, singularName: '', namespaced: true, kind: resource.kind, verbs: ['get'] }];
  return { kind: 'APIResourceList', apiVersion: 'v1', groupVersion: `${name}/${version}`, resources };
}
