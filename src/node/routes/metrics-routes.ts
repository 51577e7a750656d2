/**
 * The Prometheus HTTP API below /prometheus, as Grafana uses it (docs/metrics.md):
 * - /prometheus/api/v1/…: the whole cluster, for users who may read this path (nonResourceURLs)
 * - /prometheus/namespaces/NS/api/v1/…: the series of one namespace, for users who may `get` pods.metrics.k8s.io there
 * - …/federate: the newest samples as text, in place of api/v1/…
 * - …/-/ready, …/-/healthy: whether this node's metrics history responds
 * - /prometheus/api/v1/write: accepts samples from users who may `create` at this path; `post` would not do, as
 *   readers already have it for their queries
 */
import { ApiError, isApiError } from '#src/api/api-error.ts';
import { errorMessageOf, isKontikiError } from '#src/base/errors.ts';
import { withWebhookAuthorization } from '#src/server/apiserver/webhook-authorization.ts';
import {
  requirePathPermission,
  type HttpRouteCall,
  type RoutePermissionsFor,
  type RouteReply,
  type NodeHttpRoute,
} from '#src/server/apiserver/route.ts';
import type { Telemetry } from '#src/telemetry/telemetry.ts';
import type { Identity } from '#src/client/client.ts';
import type { Registry } from '#src/server/registry/registry.ts';

const PATH =
  /^\/prometheus\/(?:namespaces\/([a-z0-9][-a-z0-9]{0,62})\/)?(?:api\/v1\/([\w/.%:-]+)|(federate|-\/(?:ready|healthy)))$/;
/** The response timeout: slightly longer than a query may take. */
const ANSWER_MS_MAX = 130_000;
const BODY = { bytesMax: 1024 * 1024, timeoutMs: 10_000 };
const WRITE = '/prometheus/api/v1/write';
const WRITTEN = { bytesMax: 16 * 1024 * 1024, timeoutMs: 30_000 };
/** The maximum number of concurrent requests, across all users. The telemetry process has its own queue. */
const ASKED_MAX = 300;

interface Answer {
  status: number;
  /** The content type of the body, if it is not JSON. */
  type?: string;
  body: Uint8Array;
}

const POD_METRICS = { group: 'metrics.k8s.io', version: 'v1beta1', resource: 'pods' };

const toRead: RoutePermissionsFor = (asked) => {
  const [, namespace] = PATH.exec(asked.path) ?? [];
  return namespace === undefined ? requirePathPermission(asked) : [{ verb: 'get', resource: POD_METRICS, namespace }];
};
const toWrite: RoutePermissionsFor = () => [{ verb: 'create', path: WRITE }];

export function createMetricsRoutes({
  registry,
  telemetry,
}: {
  registry: Registry;
  telemetry: Pick<Telemetry, 'ask'>;
}): NodeHttpRoute[] {
  let asked = 0;

  /**
   * Returns the namespace and the earliest time that a namespace query may read. A user without cluster-wide permission
   * must not see the samples of an earlier namespace with the same name.
   */
  async function confinedTo(identity: Identity, namespace: string): Promise<{ namespace: string; sinceMs?: number }> {
    const question = { identity, verb: 'get', resource: POD_METRICS, namespace: undefined, name: undefined };
    return await withWebhookAuthorization(registry, () => registry.requireAllowed(question)).then(
      () => ({ namespace }),
      () => ({ namespace, sinceMs: registry.incarnationOf(namespace).ownSinceMs }),
    );
  }

  /** Runs `work` under the limit on concurrent requests. @throws ApiError if there are too many. */
  async function seated<T>(work: () => Promise<T>): Promise<T> {
    if (asked >= ASKED_MAX)
      throw new ApiError(429, 'TooManyRequests', 'too many metrics queries at the moment; try again');
    asked += 1;
    try {
      return await work();
    } finally {
      asked -= 1;
    }
  }

  /** Accepts samples via Prometheus remote write 1.0. @throws ApiError. */
  async function written({ request }: HttpRouteCall): Promise<Answer> {
    if (request.method !== 'POST') throw new ApiError(405, 'MethodNotAllowed', 'samples must be sent with POST');
    // Senders of newer protocol versions fall back to 1.0 after a 415.
    if ((request.headers['content-type'] ?? '').includes('io.prometheus.write.v2'))
      throw new ApiError(
        415,
        'UnsupportedMediaType',
        'samples must be sent as remote write 1.0: application/x-protobuf',
      );
    return await seated(async () => {
      const body = await request.body(WRITTEN);
      const { status, message } = (await telemetry.ask('metrics.write', body, { timeoutMs: WRITTEN.timeoutMs })) as {
        status: number;
        message: string;
      };
      return { status, type: 'text/plain; charset=utf-8', body: new TextEncoder().encode(message) };
    });
  }

  /** Serves a query. @throws ApiError. */
  async function read({ request, method, path, query, identity }: HttpRouteCall): Promise<Answer> {
    const [, namespace, asksFor, page] = PATH.exec(path) ?? [];
    const rest = asksFor ?? page;
    if (rest === undefined)
      throw new ApiError(404, 'NotFound', `there is nothing at ${path}; see /prometheus/api/v1/query`);
    if (method !== 'GET' && method !== 'POST')
      throw new ApiError(405, 'MethodNotAllowed', 'Prometheus’ API accepts only GET and POST');
    return await seated(async () => {
      const form = method === 'POST' ? new TextDecoder().decode(await request.body(BODY)) : '';
      const params = [...query, ...new URLSearchParams(form)];
      const question = { path: rest, params, ...(namespace !== undefined && (await confinedTo(identity, namespace))) };
      return (await telemetry.ask('metrics.api', question, { timeoutMs: ANSWER_MS_MAX })) as Answer;
    });
  }

  const route = (
    path: string,
    needs: RoutePermissionsFor,
    find: (call: HttpRouteCall) => Promise<Answer>,
  ): NodeHttpRoute => ({
    method: '*',
    path,
    needs,
    refusal,
    lasts: true,
    async answer(call) {
      const { status, type = 'application/json', body } = await find(call);
      if (call.response.closed) return;
      call.response.head(status, { 'content-type': type }, { compress: true });
      call.response.end(body);
    },
  });
  return [route('/prometheus/*', toRead, read), route(WRITE, toWrite, written)];
}

/** Formats an error in the form that Prometheus clients display. */
function refusal(error: unknown): RouteReply | undefined {
  if (isApiError(error)) return undefined;
  return {
    status: isKontikiError(error) ? 503 : 500,
    body: { status: 'error', errorType: 'unavailable', error: errorMessageOf(error) },
  };
}
