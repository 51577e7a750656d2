/**
 * Serves /ui on every node: the dashboard's static files, its sessions, and data that is not available as API objects.
 *   GET  /ui/…            the page and its assets; public, since they contain no cluster data
 *   POST /ui/login        issues a short-lived browser login to the owner of a client certificate (`kontiki ui`)
 *   POST /ui/session      exchanges a login for a session
 *   POST /ui/logout       ends a session on all nodes; with a client certificate, all sessions of its owner
 *   GET  /ui/openid…      single sign-on (openid.ts)
 *   …    /ui/clusters/…   requests to other clusters (clusters.ts)
 *   GET  /ui/api/overview problems, recent changes and free capacity, from the objects that the user may list
 *   GET  /ui/api/diagnoses each cause with the objects that it affects, for lists and `kontiki status` (health/why)
 *   GET  /ui/api/find     finds objects by a part of their name
 *   GET  /ui/api/namespaces lists the namespaces in which the user may read something
 *   POST /ui/api/open     opens a port of a Pod in the browser (port-forwards.ts)
 *   GET  /ui/api/along    counts the objects that are deleted together with an object
 *   GET  /ui/api/network  Services with their endpoints, external routes, and the traffic that policies allow
 *   GET  /ui/api/reach    whether a Pod may reach another Pod or a Service, and the rule that decides
 *   GET  /ui/api/storage  claims with the Pods that use them, volumes and classes
 *   GET  /ui/api/moments  the revisions of the last minutes, at which lists can still be read
 *   GET  /ui/api/changed  the differences between two times within the last day (past/past.ts)
 *   GET  /ui/api/then     the objects of a kind, or one object, as of a past time
 *   GET  /ui/api/charts   the versions of a chart in the configured Helm repositories (charts.ts)
 *   GET  /ui/api/chart    the archive of one chart version
 *   GET  /ui/api/members  the state of consensus, and the effect of losing a node; the user needs a role for this path
 *   GET  /ui/api/losses   which workloads would stay down if a voter failed now
 * Owns: the routes below /ui. The page itself is in page/, a separate program for browsers.
 * Imports: base, ports, api, client, registry, the apiserver's authentication.
 * Read next: sessions.ts, overview.ts.
 */
import { ApiError, isApiError } from '#src/api/api-error.ts';
import { PODS } from '#src/api/resources.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { Random } from '#src/base/ports/random.ts';
import type { HttpRequest, HttpResponse } from '#src/base/ports/http.ts';
import type { Identity } from '#src/client/client.ts';
import { isCrossSiteRequest } from '#src/server/apiserver/authenticate.ts';
import { withWebhookAuthorization } from '#src/server/apiserver/webhook-authorization.ts';
import {
  type HttpRouteCall,
  type NodeHttpRoute,
  requirePathPermission,
  type RouteAccessRequirement,
  type RoutePermissionsFor,
  type RouteReply,
  sendReply,
} from '#src/server/apiserver/route.ts';
import type { Registry } from '#src/server/registry/registry.ts';
import { countDependents, countNamespaceObjects } from './delete-preview.ts';
import type { DiagnosesResponse, NodeLossEffect } from '#src/health/answers/answers.ts';
import type { MembersResponse, ObjectSearchResult, OverviewResponse, ReadableRevisionsResponse } from './answers.ts';
import type { ChartFetcher } from './charts.ts';
import type { ClusterProxy } from './clusters.ts';
import type { BrowserPortForwards } from './port-forwards.ts';
import type { NetworkInspector } from './network/network.ts';
import type { OpenIdLogin } from './openid.ts';
import type { DashboardOverviewSource } from './overview.ts';
import type { ObjectHistory } from './past/past.ts';
import { type DashboardSessions, readBearerToken } from './sessions.ts';
import type { StorageSummarizer } from './storage/storage.ts';
import { DashboardRequestLimiter } from './request-limiter.ts';

export interface DashboardAsset {
  bytes: Uint8Array;
  /** Whether the bytes are compressed with Brotli. */
  isBrotli: boolean;
}

/** The files of the built page. After a change of the page's sources the first request may wait for the build. */
export interface DashboardAssets {
  /** Returns undefined if there is no such file. @throws DASHBOARD_UNBUILT. */
  read(name: string, options: { brotli: boolean }): Promise<DashboardAsset | undefined>;
}

export interface DashboardOptions {
  registry: Registry;
  random: Random;
  /** The files of the dashboard's web page; undefined on a node without the page, as in the simulator. */
  files: DashboardAssets | undefined;
  sessions: DashboardSessions;
  objects: DashboardOverviewSource;
  /** Diagnoses the objects of a namespace that the user may list; '' is the whole cluster. */
  diagnose: (identity: Identity, namespace: string, isRecorded?: boolean) => Promise<DiagnosesResponse>;
  applications?: (identity: Identity) => Promise<Pick<OverviewResponse, 'applications' | 'moreApplications'>>;
  /** @throws ApiError 403 unless the user may list all Pods, Nodes and volumes. */
  losses?: (identity: Identity) => Promise<NodeLossEffect[]>;
  find: (identity: Identity, query: string) => Promise<ObjectSearchResult[]>;
  namespaces: (identity: Identity, listed?: { group: string; resource: string }) => Promise<string[]>;
  members: () => Promise<MembersResponse>;
  network: NetworkInspector;
  storage: StorageSummarizer;
  moments: () => ReadableRevisionsResponse;
  doors: BrowserPortForwards;
  openid?: OpenIdLogin;
  clusters?: ClusterProxy;
  charts?: ChartFetcher;
  /** The history of past object versions; absent on a node that keeps no history. */
  past?: ObjectHistory | undefined;
}

const ROOT = '/ui';
const TYPES: Record<string, string> = {
  html: 'text/html; charset=utf-8',
  js: 'text/javascript; charset=utf-8',
  css: 'text/css; charset=utf-8',
  txt: 'text/plain; charset=utf-8',
  json: 'application/json',
  svg: 'image/svg+xml',
};
const TROUBLES_MAX = 100;
const PAGE = 'index.html';
/** A placeholder in the HTML page that is replaced by the CSP nonce, which styles created by scripts need. */
const NONCE_MARK = 'NONCE';
const NONCE_BYTES = 16;

/** Opening a port needs the same permission as `kubectl port-forward`, and is recorded as a port-forward. */
const toForward: RoutePermissionsFor = ({ query }) => [
  {
    verb: 'create',
    resource: PODS,
    subresource: 'portforward',
    namespace: query.get('namespace') ?? '',
    name: query.get('pod') ?? '',
  },
];

export function createDashboard(options: DashboardOptions): NodeHttpRoute[] {
  const { registry, random, files, sessions, openid, clusters } = options;
  const turns = new DashboardRequestLimiter();

  /**
   * Opens a port forward. Later requests to the port are checked against a dashboard session, so a session is created
   * for a user who authenticated with a certificate.
   */
  async function openPortForward({ request, identity, query }: HttpRouteCall): Promise<unknown> {
    const [namespace = '', name = ''] = valuesIn(query, 'namespace', 'pod');
    const port = Number(query.get('port'));
    if (!Number.isInteger(port) || port < 1 || port > 65_535)
      throw new ApiError(400, 'BadRequest', "'port' must be a number from 1 to 65535");
    const token = readBearerToken(request) || (await sessions.open((await sessions.login(request)).token)).token;
    return await options.doors.open(identity, { namespace, name, port, token });
  }

  async function overview(identity: Identity): Promise<OverviewResponse> {
    const [rest, { diagnoses, unobserved }, applications] = await Promise.all([
      options.objects.overview(identity),
      options.diagnose(identity, ''),
      options.applications?.(identity),
    ]);
    const troubles = diagnoses
      .slice(0, TROUBLES_MAX)
      .map((one) => ({ ...one, affects: one.affects.filter(({ kind }) => kind !== 'Pod') }));
    return { ...rest, ...applications, troubles, moreTroubles: diagnoses.length - troubles.length, unobserved };
  }

  /** With `kind`, only the causes that affect objects of that kind are returned, and only those objects. */
  async function diagnoses({ identity, query }: HttpRouteCall): Promise<DiagnosesResponse> {
    const [namespace = '', kind = ''] = valuesIn(query, 'namespace', 'kind');
    const isRecorded = query.has('observations') && identity.groups.includes('system:masters');
    const all = await options.diagnose(identity, kind === 'Node' ? '' : namespace, isRecorded);
    if (kind === '') return all;
    const narrowed = all.diagnoses.map((one) => ({ ...one, affects: one.affects.filter((its) => its.kind === kind) }));
    return { ...all, diagnoses: narrowed.filter(({ affects }) => affects.length > 0) };
  }

  /** Returns the object history. @throws ApiError 410 if this node keeps no history. */
  function pastOf(): ObjectHistory {
    if (options.past !== undefined) return options.past;
    throw new ApiError(410, 'Gone', 'this node keeps no history: its setting telemetry is false');
  }

  const data = (name: string, needs: RouteAccessRequirement, answer: NodeHttpRoute['answer']): NodeHttpRoute =>
    pageRoute(`GET /api/${name}`, needs, (call) =>
      turns.take(call.sender.user, () => withWebhookAuthorization(registry, () => answer(call))),
    );

  async function sendFile(request: HttpRequest, response: HttpResponse, name: string): Promise<void> {
    const brotli = name !== PAGE && (request.headers['accept-encoding'] ?? '').includes('br');
    const file = await files?.read(name, { brotli });
    if (file === undefined) {
      const message = files === undefined ? 'this node has no dashboard' : `there is no /ui/${name}`;
      sendReply(response, { status: 404, body: { message } });
      return;
    }
    const nonce = random.bytes(NONCE_BYTES).toHex();
    const type = TYPES[name.slice(name.lastIndexOf('.') + 1)] ?? 'application/octet-stream';
    response.head(200, {
      ...pageHeaders(nonce),
      'content-type': type,
      // Browsers may cache every file except the HTML page, because the names of those files change with their content.
      'cache-control': name === PAGE ? 'no-store' : 'public, max-age=31536000, immutable',
      ...(file.isBrotli ? { 'content-encoding': 'br', vary: 'accept-encoding' } : {}),
    });
    const marked = (): Uint8Array =>
      new TextEncoder().encode(new TextDecoder().decode(file.bytes).replace(NONCE_MARK, nonce));
    response.end(name === PAGE ? marked() : file.bytes);
  }

  async function answerPage({ request, response, method, path }: HttpRouteCall): Promise<void> {
    if (method !== 'GET' && method !== 'HEAD')
      throw new ApiError(405, 'MethodNotAllowed', `there is no ${method} ${path}`);
    if (path !== ROOT) return await sendFile(request, response, path.slice(ROOT.length + 1) || PAGE);
    response.head(308, { location: `${ROOT}/` });
    response.end();
  }

  return [
    pageRoute('* ', 'open', answerPage),
    pageRoute('* /*', 'open', answerPage),
    // These routes check a certificate, a login or a session themselves.
    pageRoute('POST /login', 'open', ({ request }) => sessions.login(request)),
    pageRoute('POST /session', 'open', ({ request }) => sessions.open(readBearerToken(request))),
    pageRoute('POST /logout', 'open', ({ request }) => sessions.close(request)),
    pageRoute('GET /openid', 'open', () => ({ issuer: openid?.issuer ?? null })),
    ...(openid === undefined
      ? []
      : [
          lasting(pageRoute('GET /openid/begin', 'open', ({ request, response }) => openid.begin(request, response))),
          lasting(pageRoute('GET /openid/back', 'open', ({ request, response }) => openid.back(request, response))),
        ]),
    ...(clusters === undefined
      ? []
      : [
          lasting(
            pageRoute('* /clusters/*', 'signed-in', ({ identity, request, response }) =>
              clusters.pass(identity, request, response),
            ),
          ),
        ]),
    pageRoute('POST /api/open', ['signed-in', toForward], openPortForward),
    data('members', ['signed-in', requirePathPermission], () => options.members()),
    data('overview', 'signed-in', ({ identity }) => overview(identity)),
    data('losses', 'signed-in', ({ identity }) => options.losses?.(identity) ?? []),
    data('diagnoses', 'signed-in', diagnoses),
    data('namespaces', 'signed-in', ({ identity, query }) => {
      const resource = query.get('resource');
      return options.namespaces(
        identity,
        resource === null ? undefined : { group: query.get('group') ?? '', resource },
      );
    }),
    data('find', 'signed-in', ({ identity, query }) => options.find(identity, query.get('q') ?? '')),
    data('network', 'signed-in', ({ identity, query }) =>
      options.network.now(identity, { namespace: query.get('namespace') ?? '', withTalks: query.has('talks') }),
    ),
    data('reach', 'signed-in', ({ identity, query }) => {
      const [from = '', to = '', port = ''] = valuesIn(query, 'from', 'to', 'port');
      return options.network.reach(identity, { from, to, port });
    }),
    data('storage', 'signed-in', ({ identity, query }) => options.storage(identity, query.get('namespace') ?? '')),
    data('moments', 'signed-in', () => options.moments()),
    data('clusters', 'signed-in', ({ identity }) => clusters?.list(identity) ?? []),
    lasting(data('charts', 'signed-in', ({ query }) => options.charts?.versions(query.get('chart') ?? '') ?? [])),
    lasting(
      data('chart', 'signed-in', ({ query }) => {
        const [repository = '', chart = '', version = ''] = valuesIn(query, 'repository', 'chart', 'version');
        return options.charts?.archive({ repository, chart, version });
      }),
    ),
    data('changed', 'signed-in', ({ identity, query }) => pastOf().changed(identity, query)),
    data('then', 'signed-in', ({ identity, query }) => pastOf().objects(identity, query)),
    data('along', 'signed-in', ({ identity, query }) => {
      const namespace = query.get('namespace');
      if (namespace !== null) return countNamespaceObjects(registry, identity, namespace);
      return countDependents(registry, identity, { uids: query.getAll('uid'), namespace: query.get('in') ?? '' });
    }),
  ];
}

const valuesIn = (query: URLSearchParams, ...names: string[]): string[] => names.map((name) => query.get(name) ?? '');

const lasting = (route: NodeHttpRoute): NodeHttpRoute => ({ ...route, lasts: true });

/** Builds a dashboard route. `what` is the HTTP method and the path below /ui. */
function pageRoute(
  what: `${string} ${string}`,
  needs: RouteAccessRequirement,
  answer: NodeHttpRoute['answer'],
): NodeHttpRoute {
  const [method = '', path = ''] = what.split(' ');
  return { method, path: ROOT + path, needs, credentials: ofOwnPage, refusal, answer };
}

/** Rejects cross-site requests. @throws ApiError 403. */
function ofOwnPage(request: HttpRequest): HttpRequest {
  if (isCrossSiteRequest(request)) throw new ApiError(403, 'Forbidden', 'the dashboard answers its own page only');
  return request;
}

const refusal = (error: unknown): RouteReply | undefined =>
  isApiError(error) ? undefined : { status: 503, body: { message: errorMessageOf(error) } };

/**
 * The security headers of the page: a browser may only run the page's own scripts and send requests to its own node.
 * Nothing else is loaded or sent, and no other page may embed it, so that text in an object can do no harm even if the
 * page has a bug.
 */
function pageHeaders(nonce: string): Record<string, string> {
  const policy = [
    "default-src 'none'",
    "script-src 'self'",
    // Allow styles with the nonce, because the web terminal creates styles at run time.
    `style-src 'self' 'nonce-${nonce}'`,
    "img-src 'self' data:",
    "font-src 'self'",
    "connect-src 'self'",
    "base-uri 'none'",
    "form-action 'none'",
    "frame-ancestors 'none'",
  ];
  return {
    'content-security-policy': policy.join('; '),
    'x-content-type-options': 'nosniff',
    'x-frame-options': 'DENY',
    'referrer-policy': 'no-referrer',
    'cross-origin-opener-policy': 'same-origin',
    'cross-origin-resource-policy': 'same-origin',
  };
}
