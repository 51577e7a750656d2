/** /healthz, /livez and /readyz with the texts of Kubernetes (k8s.io/apiserver/pkg/server/healthz, 1.36). */
import type { Metrics } from '#src/base/metrics.ts';
import type { ApiExchange } from './exchange.ts';

/** A named check of readiness or liveness. It returns undefined, or the problem. */
export interface ApiHealthCheck {
  name: string;
  check(): string | undefined;
  /** Returns a problem that does not fail the check; `?verbose` shows it. */
  warning?(): string | undefined;
}

export interface HealthSettings {
  livenessChecks: ApiHealthCheck[];
  readinessChecks: ApiHealthCheck[];
  metrics?: Metrics | undefined;
}

export const HEALTH_ENDPOINTS = ['healthz', 'livez', 'readyz'] as const;
export type HealthEndpoint = (typeof HEALTH_ENDPOINTS)[number];

export function isHealthPath(path: string): boolean {
  return HEALTH_ENDPOINTS.some((endpoint) => path === `/${endpoint}` || path.startsWith(`/${endpoint}/`));
}

export function healthChecksFor(settings: HealthSettings, endpoint: HealthEndpoint): ApiHealthCheck[] {
  return [
    { name: 'ping', check: () => undefined },
    ...settings.livenessChecks,
    ...(endpoint === 'readyz' ? settings.readinessChecks : []),
  ];
}

/** Serves a health endpoint. Returns false if there is no check with the requested name. */
export function sendHealth(exchange: ApiExchange, settings: HealthSettings, path: string): boolean {
  const [, endpoint = '', only, ...rest] = path.split('/');
  const checks = healthChecksFor(settings, endpoint as HealthEndpoint);
  if (only !== undefined) {
    const check = checks.find(({ name }) => name === [only, ...rest].join('/'));
    if (check === undefined) return false;
    const wrong = run(settings, endpoint, check);
    // The reason for a failed health check is only logged, since anyone can read this path.
    if (wrong === undefined) exchange.sendText(200, 'ok');
    else exchange.sendText(500, `internal server error: ${shown(exchange, wrong)}\n`);
    return true;
  }
  sendAll(exchange, settings, endpoint, checks);
  return true;
}

function sendAll(exchange: ApiExchange, settings: HealthSettings, endpoint: string, checks: ApiHealthCheck[]): void {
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

function run(settings: HealthSettings, endpoint: string, health: ApiHealthCheck): string | undefined {
  const wrong = health.check();
  const labels = { name: health.name, type: endpoint };
  settings.metrics
    ?.gauge('kubernetes_healthcheck', '1 while a check passes', ['name', 'type'])
    .set(labels, wrong === undefined ? 1 : 0);
  return wrong;
}

function shown(exchange: ApiExchange, wrong: string): string {
  return exchange.identity.groups.includes('system:masters') ? wrong : 'reason withheld';
}
