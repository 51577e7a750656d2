/**
 * Answers load balancer health checks on `healthCheckNodePort`, reporting whether this machine has endpoints of a
 * Service. The responses match kubernetes/pkg/proxy/healthcheck/service_health.go, 1.36.
 */
import { createServer, type Server } from 'node:http';
import type { Log } from '#src/base/ports/log.ts';
import type { LoadBalancerHealthCheck } from '#src/base/ports/dataplane.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';

const NO_HEALTH_CHECK: ExpiringProblemKind = {
  part: 'load-balancers',
  effect: 'The load balancer of that Service gets no answer to its health check here.',
  remedy: 'Free the port.',
  afterMs: 0,
  expiresMs: 45_000,
};

export interface HealthCheckServers {
  apply: (checks: readonly LoadBalancerHealthCheck[]) => void;
  close: () => void;
}

export function createHealthCheckServers(log: Log): HealthCheckServers {
  const servers = new Map<number, { server: Server; check: LoadBalancerHealthCheck }>();

  function open(check: LoadBalancerHealthCheck): void {
    const entry = { server: createServer(), check };
    servers.set(check.port, entry);
    entry.server.on('request', (_, response) => {
      const { namespace, name, endpoints } = entry.check;
      const body = { service: { namespace, name }, localEndpoints: endpoints, serviceProxyHealthy: true };
      response.writeHead(endpoints > 0 ? 200 : 503, {
        'content-type': 'application/json',
        'x-content-type-options': 'nosniff',
        'x-load-balancing-endpoint-weight': String(endpoints),
      });
      response.end(JSON.stringify(body));
    });
    entry.server.on('error', (error) => {
      log.warn(
        'failed to listen on the healthCheckNodePort of a Service',
        { port: check.port, error: error.message },
        NO_HEALTH_CHECK,
      );
      servers.delete(check.port);
    });
    entry.server.listen(check.port).unref();
  }

  function closeOne(port: number): void {
    const entry = servers.get(port);
    servers.delete(port);
    entry?.server.close();
    entry?.server.closeAllConnections();
  }

  return {
    apply(checks) {
      const wanted = new Set(checks.map(({ port }) => port));
      for (const port of servers.keys()) if (!wanted.has(port)) closeOne(port);
      for (const check of checks) {
        const known = servers.get(check.port);
        if (known) known.check = check;
        else open(check);
      }
    },
    close() {
      for (const port of servers.keys()) closeOne(port);
    },
  };
}
