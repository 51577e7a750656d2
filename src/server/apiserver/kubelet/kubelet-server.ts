/**
 * The HTTP server of this node's kubelet, on port 10250 if that is free. It serves Prometheus, metrics-server and any
 * client that finds a kubelet through its Node's status. Callers authenticate with a client certificate or a token of
 * the cluster, and are authorized by roles with `nodes/metrics`, `nodes/stats`, `nodes/proxy` and so on (access.ts).
 */
import { ApiError } from '#src/api/api-error.ts';
import { NODES } from '#src/api/resources.ts';
import { errorMessageOf, isKontikiError } from '#src/base/errors.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Http, HttpServeOptions, HttpServer } from '#src/base/ports/http.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';
import type { Registry } from '#src/server/registry/registry.ts';
import { ApiExchange } from '../exchange.ts';
import type { ApiRequestGate } from '../gate.ts';
import type { NodeHttpRoute, RoutePermission, RoutePermissionsFor } from '../route.ts';
import { kubeletPermissionsFor } from './access.ts';
import { serveKubeletPath, serveKubeletUpgrade } from './paths.ts';

const NO_SERVER: ExpiringProblemKind = {
  part: 'kubelet-server',
  effect: "Programs that call the kubelet's port directly get no answer; nodes/NAME/proxy works.",
  remedy: 'Free the port and restart the node.',
  afterMs: 0,
  expiresMs: Infinity,
};

export const KUBELET_PORT = 10_250;
const ALL_ADDRESSES = '0.0.0.0';
const STOP_GRACE_MS = 1000;
/** The maximum number of concurrent requests and streams. */
const OPEN_MAX = 1000;

export interface KubeletServer {
  /** Starts the server and returns its port; undefined if it could not listen, with the reason in the log. */
  start(
    options: Pick<HttpServeOptions, 'certificatePem' | 'privateKeyPem' | 'clientAuthorityPem'> & {
      host: string;
      port: number;
    },
  ): Promise<number | undefined>;
  stop(): Promise<void>;
}

export function createKubeletServer(options: {
  http: Http;
  clock: Clock;
  log: Log;
  registry: Registry;
  gate: ApiRequestGate;
  streams: Peers;
  node: string;
}): KubeletServer {
  const { http, gate } = options;
  const log = options.log.scope('kubelet-server');
  const handlers = gate.port(kubeletRoutes(options));
  let server: HttpServer | undefined;

  return {
    async start({ host, port, ...identity }) {
      try {
        server = await serveNear({ host, port }, (place) => http.serve({ ...identity, ...handlers, listen: [place] }));
      } catch (error) {
        log.warn(
          "failed to start the kubelet's HTTP server; its API is still available through nodes/NAME/proxy",
          {
            host,
            error: errorMessageOf(error),
          },
          NO_SERVER,
        );
        return undefined;
      }
      const [got] = server.ports;
      log.info('the kubelet is listening', { host, port: got });
      return got;
    },
    async stop() {
      await server?.close(STOP_GRACE_MS);
      server = undefined;
    },
  };
}

interface Place {
  host: string;
  port: number;
}

/** Listens on the given host and port, falling back to another port or to all addresses if necessary. */
async function serveNear({ host, port }: Place, serveAt: (place: Place) => Promise<HttpServer>): Promise<HttpServer> {
  // Another node on this machine, or a kubelet of another cluster, may be using the port; then any free port is used.
  const serve = (at: string): Promise<HttpServer> =>
    serveAt({ host: at, port }).catch((error: unknown) => {
      if (isKontikiError(error, 'HTTP_ADDRESS_IN_USE')) return serveAt({ host: at, port: 0 });
      throw error;
    });
  return await serve(host).catch((error: unknown) => {
    // The node's address may be a NAT address that the machine itself does not have.
    if (isKontikiError(error, 'HTTP_ADDRESS_UNAVAILABLE')) return serve(ALL_ADDRESSES);
    throw error;
  });
}

export function kubeletRoutes(of: { registry: Registry; clock: Clock; streams: Peers; node: string }): NodeHttpRoute[] {
  const { registry, clock, streams, node } = of;
  const kubelet = {
    node,
    streams,
    clock,
    own: registry.verbsFor({ user: 'system:apiserver', groups: ['system:masters'] }),
  };
  let open = 0;

  /** Runs `work` under the limit on concurrent requests. @throws ApiError 429. */
  async function counted(work: () => Promise<void>): Promise<void> {
    if (open >= OPEN_MAX)
      throw new ApiError(429, 'TooManyRequests', `this kubelet answers ${OPEN_MAX} requests at once`);
    open += 1;
    try {
      await work();
    } finally {
      open -= 1;
    }
  }

  const permissions: RoutePermissionsFor = ({ method, path }) => {
    const { verb, subresources } = kubeletPermissionsFor(method, path);
    const [first, ...others] = subresources;
    const on = (subresource = 'proxy'): RoutePermission => ({ verb, resource: NODES, name: node, subresource });
    return [on(first), ...others.map(on)];
  };
  return [
    {
      method: '*',
      path: '*',
      needs: ['signed-in', permissions],
      lasts: true,
      // Impersonation is not supported here.
      credentials: (request) => ({
        ...request,
        headers: Object.fromEntries(
          Object.entries(request.headers).filter(([name]) => !name.startsWith('impersonate-')),
        ),
      }),
      answer: ({ request, response, query, identity, path }) =>
        counted(() => serveKubeletPath(new ApiExchange({ request, response, query, identity }), { ...kubelet, path })),
      upgrade: (upgrade, { path, query }) => counted(() => serveKubeletUpgrade(upgrade, { ...kubelet, path, query })),
    },
  ];
}
