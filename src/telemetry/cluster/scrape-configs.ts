/**
 * Finds the targets of ScrapeConfigs. Static targets, targets in files and objects of this cluster are resolved here.
 * HTTP and DNS discovery is left to the telemetry process, which can use the network. Pure.
 * Source: prometheus-operator 0.93, api reference (ScrapeConfigSpec).
 */
import type { KubeObject, ObjectMeta } from '#src/api/object.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { ScrapeTargetGroup } from '#src/telemetry/scrape/target-groups.ts';
import type { Relabeling } from '#src/telemetry/scrape/target.ts';
import type { ScrapeJob } from '#src/telemetry/scrape/job.ts';
import { parsePrometheusDuration } from '../durations.ts';
import { parseScrapeAccessRefs, type ScrapeAuthFields, type ScrapeAccessRefs } from './access-fields.ts';
import {
  addScrapeJobTargets,
  type DiscoveredScrapeTargets,
  type ScrapeTargetCandidate,
  type TargetDiscoveryContext,
} from './found-targets.ts';
import { parseScrapeLimits, parseRelabelings, parseScrapeTiming, type ScrapeLimitFields } from './monitors.ts';
import { kubernetesSdCandidates, type KubernetesSdConfig } from './roles.ts';

interface HttpDiscovery extends ScrapeAuthFields {
  url?: string;
  refreshInterval?: string;
}

interface DnsDiscovery {
  names?: string[];
  type?: string;
  port?: number;
  refreshInterval?: string;
}

export interface ScrapeConfigSpec extends ScrapeAuthFields, ScrapeLimitFields {
  jobName?: string;
  staticConfigs?: ScrapeTargetGroup[];
  kubernetesSDConfigs?: KubernetesSdConfig[];
  httpSDConfigs?: HttpDiscovery[];
  dnsSDConfigs?: DnsDiscovery[];
  fileSDConfigs?: { files?: string[] }[];
  relabelings?: Partial<Relabeling>[];
  metricRelabelings?: Partial<Relabeling>[];
  metricsPath?: string;
  scheme?: string;
  params?: Record<string, string[]>;
  scrapeInterval?: string;
  scrapeTimeout?: string;
  honorLabels?: boolean;
  honorTimestamps?: boolean;
}

export interface ScrapeConfig extends KubeObject {
  metadata: ObjectMeta;
  spec?: ScrapeConfigSpec;
}

/** Returns the target groups in a file. @throws Error that explains why they cannot be read. */
export type ReadScrapeTargetFile = (namespace: string, path: string) => readonly ScrapeTargetGroup[];

export const scrapeConfigPoolName = ({ metadata }: ScrapeConfig): string =>
  `scrapeConfig/${metadata.namespace}/${metadata.name}`;

/** Adds the targets of one ScrapeConfig. An invalid or unsupported field drops only the targets that depend on it. */
export function addScrapeConfigTargets(
  found: DiscoveredScrapeTargets,
  ground: TargetDiscoveryContext,
  config: ScrapeConfig,
  readTargets: ReadScrapeTargetFile,
): void {
  const { metadata, spec = {} } = config;
  const { namespace = '' } = metadata;
  const pool = scrapeConfigPoolName(config);
  const wrong = (why: string): void => {
    // Every node detects the same errors, so only one node reports them.
    if (ground.beyond !== undefined) found.dropped.push({ pool, why, mistake: 'endpoint' });
  };
  const attempt = <T>(field: string, work: () => T): T | undefined => {
    try {
      return work();
    } catch (error) {
      wrong(`${field}${errorMessageOf(error)}`);
      return undefined;
    }
  };
  const asked = attempt('', () => ({ job: jobOf(pool, spec), wants: parseScrapeAccessRefs(spec, namespace) }));
  if (asked === undefined) return;
  const places: ScrapeTargetCandidate[] = [];
  const collect = <T>(
    field: string,
    items: readonly T[] | undefined,
    placesOf: (item: T) => readonly ScrapeTargetCandidate[],
  ): void => {
    for (const [i, item] of (items ?? []).entries())
      places.push(...(attempt(`${field}[${i}]: `, () => placesOf(item)) ?? []));
  };
  collect('kubernetesSDConfigs', spec.kubernetesSDConfigs, (one) => kubernetesSdCandidates(ground, one, namespace));
  if (ground.beyond !== undefined) {
    collect('staticConfigs', spec.staticConfigs, (one) => groupPlaces(one));
    collect('fileSDConfigs', spec.fileSDConfigs, ({ files = [] }) =>
      files.flatMap((path) =>
        readTargets(namespace, path).flatMap((one) => groupPlaces(one, { __meta_filepath: path })),
      ),
    );
    for (const [i, one] of (spec.httpSDConfigs ?? []).entries())
      attempt(`httpSDConfigs[${i}]: `, () => found.discoveries.push(httpDiscovery(one, asked, namespace)));
    for (const [i, one] of (spec.dnsSDConfigs ?? []).entries())
      attempt(`dnsSDConfigs[${i}]: `, () => found.discoveries.push(dnsDiscovery(one, asked)));
  }
  attempt('', () => addScrapeJobTargets(found, asked, places));
  for (const name of unsupported(spec))
    wrong(`${name} is not supported; use ${KNOWN.join(', ')}, or an HTTP server that lists the targets`);
}

const KNOWN = ['staticConfigs', 'kubernetesSDConfigs', 'httpSDConfigs', 'dnsSDConfigs', 'fileSDConfigs'] as const;

const unsupported = (spec: ScrapeConfigSpec): string[] =>
  Object.entries(spec).flatMap(([name, value]) =>
    name.endsWith('SDConfigs') && !KNOWN.includes(name as 'staticConfigs') && Array.isArray(value) && value.length > 0
      ? name
      : [],
  );

function jobOf(pool: string, spec: ScrapeConfigSpec): ScrapeJob {
  const { honorLabels = false, honorTimestamps = true, scrapeInterval: interval, scrapeTimeout } = spec;
  return {
    pool,
    common: {
      job: spec.jobName || pool,
      __scheme__: spec.scheme?.toLowerCase() ?? 'http',
      __metrics_path__: spec.metricsPath || '/metrics',
    },
    ...(spec.params && { params: spec.params }),
    ...(spec.tlsConfig?.serverName && { serverName: spec.tlsConfig.serverName }),
    ...parseScrapeTiming({ ...(interval && { interval }), ...(scrapeTimeout && { scrapeTimeout }) }),
    honorLabels,
    honorTimestamps,
    limits: parseScrapeLimits(spec),
    targetsMax: spec.targetLimit ?? 0,
    targetRelabelings: parseRelabelings(spec.relabelings),
    relabelings: parseRelabelings(spec.metricRelabelings, 'metricRelabelings'),
  };
}

const groupPlaces = (
  { targets = [], labels = {} }: ScrapeTargetGroup,
  meta: Record<string, string> = {},
): ScrapeTargetCandidate[] =>
  targets.map((target) => ({ labels: { ...meta, ...labels, __address__: target }, name: target }));

interface Asked {
  job: ScrapeJob;
  wants: ScrapeAccessRefs | undefined;
}

const HTTP_REFRESH_MS = 60_000;
const DNS_REFRESH_MS = 30_000;
const REFRESH_MS_MIN = 5000;

const refreshMsOf = (text: string | undefined, otherwise: number): number =>
  Math.max(REFRESH_MS_MIN, parsePrometheusDuration(text ?? '') || otherwise);

function httpDiscovery(
  given: HttpDiscovery,
  { job, wants }: Asked,
  namespace: string,
): DiscoveredScrapeTargets['discoveries'][number] {
  const url = URL.parse(given.url ?? '');
  if (url === null || !['http:', 'https:'].includes(url.protocol))
    throw new Error('url must be an address that begins with http:// or https://');
  const own = parseScrapeAccessRefs(given, namespace);
  return {
    type: 'http',
    url: url.toString(),
    refreshMs: refreshMsOf(given.refreshInterval, HTTP_REFRESH_MS),
    job,
    ...(given.tlsConfig?.serverName && { serverName: given.tlsConfig.serverName }),
    ...(own && { wants: own }),
    ...(wants && { targetsWant: wants }),
  };
}

const RECORDS = ['A', 'AAAA', 'MX', 'NS', 'SRV'] as const;

function dnsDiscovery(given: DnsDiscovery, { job, wants }: Asked): DiscoveredScrapeTargets['discoveries'][number] {
  const { names = [], type = 'SRV', port } = given;
  const record = RECORDS.find((one) => one === type);
  if (record === undefined) throw new Error(`type is '${type}'; it must be one of ${RECORDS.join(', ')}`);
  if (record !== 'SRV' && !port) throw new Error(`port is missing; only records of the type SRV have one, not ${type}`);
  const refreshMs = refreshMsOf(given.refreshInterval, DNS_REFRESH_MS);
  return { type: 'dns', names, record, port: port ?? 0, refreshMs, job, ...(wants && { targetsWant: wants }) };
}
