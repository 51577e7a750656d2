/**
 * Turns discovered labels into targets, as Prometheus does: relabelings are applied, and then the labels that start
 * with `__` control the scrape. The node does this for the cluster's objects, and the telemetry process for the results
 * of HTTP and DNS discovery. Pure.
 */
import { compileRelabelings } from '#src/telemetry/relabel.ts';
import type { Relabeling, ScrapeTarget } from './target.ts';

type Labels = Record<string, string>;

/** The settings that all targets of one job share. */
export interface ScrapeJob extends Omit<ScrapeTarget, 'url' | 'labels' | 'outside'> {
  /** The default labels of all targets. A target's own label of the same name takes precedence. */
  common: Readonly<Labels>;
  targetRelabelings: readonly Relabeling[];
  /** The parameters of each URL. Relabelings see and change the first value of each, as `__param_NAME`. */
  params?: Readonly<Record<string, readonly string[]>>;
  /** The maximum number of targets. 0 means no limit. */
  targetsMax?: number;
}

/** Thrown for a target that is not scraped. The message tells users why. */
export class TargetDroppedError extends Error {}
/** An invalid address in a configuration. */
export class InvalidTargetAddressError extends TargetDroppedError {}

/**
 * Builds a target from discovered labels. `podIp` is the address of the discovered Pod, if any. @throws `TargetDroppedError`.
 */
export type BuildScrapeTarget = (found: Labels, podIp?: string) => ScrapeTarget;

/**
 * Compiles a job into a function that builds its targets. @throws RegexpError for a relabeling with an invalid
 * pattern.
 */
export function createScrapeTargetBuilder({
  common,
  targetRelabelings,
  params = {},
  targetsMax: _max,
  ...settings
}: ScrapeJob): BuildScrapeTarget {
  const relabel = compileRelabelings(targetRelabelings);
  const first = Object.entries(params).map(([name, [value = '']]) => [PARAM + name, value]);
  const before: Labels = { __tmp_prometheus_job_name: settings.pool, ...common, ...Object.fromEntries(first) };
  return (found, podIp) => {
    const now = relabel({ ...before, ...found });
    if (now === undefined) throw new TargetDroppedError('a relabeling drops it');
    const { __address__: address = '', __scheme__: scheme = 'http', __metrics_path__: path = '/metrics' } = now;
    checkAddress(address);
    const query = queryOf(now, params);
    const own = Object.entries(now).filter(([name, value]) => !name.startsWith('__') && value !== '');
    return {
      ...settings,
      url: `${scheme === 'https' ? 'https' : 'http'}://${address}${path.startsWith('/') ? '' : '/'}${path}${query}`,
      labels: { instance: address, ...Object.fromEntries(own) },
      ...(!isOf(podIp, address) && { outside: {} }),
    };
  };
}

const PARAM = '__param_';

function queryOf(labels: Labels, params: NonNullable<ScrapeJob['params']>): string {
  const given = Object.entries(labels).flatMap(([name, value]) => {
    if (!name.startsWith(PARAM)) return [];
    const param = name.slice(PARAM.length);
    return [value, ...(params[param] ?? []).slice(1)].map((one) => [param, one]);
  });
  return given.length === 0 ? '' : `?${new URLSearchParams(given).toString()}`;
}

function checkAddress(address: string): void {
  if (address === '') throw new TargetDroppedError('it has no address (__address__)');
  const url = URL.parse(`http://${address}`);
  if (url === null || /[/?#@\s\\]/.test(address))
    throw new InvalidTargetAddressError(
      `'${address.slice(0, 200)}' is no address; it must be HOST:PORT, without http:// and path`,
    );
}

/** Whether an address has the Pod's IP address as its host, with any port. */
function isOf(podIp: string | undefined, address: string): boolean {
  if (podIp === undefined || podIp === '') return false;
  const host = podIp.includes(':') ? `[${podIp}]` : podIp;
  return address === host || (address.startsWith(`${host}:`) && /^\d+$/.test(address.slice(host.length + 1)));
}
