/**
 * Finds the targets of Probes. For each address, a prober such as the blackbox exporter is scraped. Pure.
 * Source: prometheus-operator 0.93, api reference (PrometheusProbeSpec).
 */
import type { KubeObject, ObjectMeta } from '#src/api/object.ts';
import type { LabelSelector } from '#src/api/objects/reference.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { ScrapeJob } from '#src/telemetry/scrape/job.ts';
import type { Relabeling } from '#src/telemetry/scrape/target.ts';
import { parseScrapeAccessRefs, type ScrapeAuthFields } from './access-fields.ts';
import {
  addScrapeJobTargets,
  type DiscoveredScrapeTargets,
  type ScrapeTargetCandidate,
  type TargetDiscoveryContext,
} from './found-targets.ts';
import { isSelectedByMonitor } from './monitor-candidates.ts';
import {
  parseScrapeLimits,
  parseRelabelings,
  parseScrapeTiming,
  type ScrapeLimitFields,
  type NamespaceSelector,
} from './monitors.ts';
import { ingressTargetCandidates } from './roles.ts';

interface Prober extends Pick<
  ScrapeAuthFields,
  'proxyUrl' | 'noProxy' | 'proxyFromEnvironment' | 'proxyConnectHeader'
> {
  url?: string;
  scheme?: string;
  path?: string;
}

export interface PrometheusProbeSpec extends ScrapeAuthFields, ScrapeLimitFields {
  jobName?: string;
  prober?: Prober;
  module?: string;
  params?: { name?: string; values?: string[] }[];
  targets?: {
    staticConfig?: { static?: string[]; labels?: Record<string, string>; relabelingConfigs?: Partial<Relabeling>[] };
    ingress?: {
      selector?: LabelSelector;
      namespaceSelector?: NamespaceSelector;
      relabelingConfigs?: Partial<Relabeling>[];
    };
  };
  interval?: string;
  scrapeTimeout?: string;
  metricRelabelings?: Partial<Relabeling>[];
}

export interface PrometheusProbe extends KubeObject {
  metadata: ObjectMeta;
  spec?: PrometheusProbeSpec;
}

/** Adds the targets of one Probe. A single node scrapes the prober for the whole cluster. */
export function addPrometheusProbeTargets(
  found: DiscoveredScrapeTargets,
  { beyond }: TargetDiscoveryContext,
  probe: PrometheusProbe,
): void {
  if (beyond === undefined) return;
  const { metadata, spec = {} } = probe;
  const pool = `probe/${metadata.namespace}/${metadata.name}`;
  try {
    const { staticConfig, ingress } = spec.targets ?? {};
    if (staticConfig === undefined && ingress === undefined)
      throw new Error('targets is empty; it needs staticConfig or ingress');
    const places =
      staticConfig === undefined
        ? beyond.ingresses
            .filter((one) => isSelectedByMonitor({ metadata, spec: ingress ?? {} }, one))
            .flatMap(placesOfIngress)
        : (staticConfig.static ?? []).map((address) =>
            placeOf(address, { namespace: metadata.namespace ?? '', ...staticConfig.labels }),
          );
    const { relabelingConfigs } = staticConfig ?? ingress ?? {};
    const job = { ...jobOf(pool, spec), targetRelabelings: parseRelabelings(relabelingConfigs, 'relabelingConfigs') };
    const prober = proberOf(spec);
    const wants = parseScrapeAccessRefs({ ...spec, ...accessOf(spec.prober) }, metadata.namespace ?? '');
    addScrapeJobTargets(
      found,
      { job, wants },
      places.map(({ labels, name }) => ({ labels: { ...labels, __address__: prober }, name })),
    );
  } catch (error) {
    found.dropped.push({ pool, why: errorMessageOf(error), mistake: 'endpoint' });
  }
}

/** The probed address is a parameter of the request to the prober, and relabelings may change it. */
const placeOf = (probed: string, labels: ScrapeTargetCandidate['labels']): ScrapeTargetCandidate => ({
  labels: { ...labels, __param_target: probed, instance: probed },
  name: probed,
});

const placesOfIngress = (ingress: Parameters<typeof ingressTargetCandidates>[0]): ScrapeTargetCandidate[] =>
  ingressTargetCandidates(ingress).flatMap(({ labels }) => {
    const {
      __address__: host = '',
      __meta_kubernetes_ingress_scheme: scheme,
      __meta_kubernetes_ingress_path: path,
    } = labels;
    // A rule that matches all hosts has no host name to probe.
    if (host === '') return [];
    return placeOf(`${scheme}://${host}${path}`, {
      ...labels,
      __tmp_ingress_address: host,
      __tmp_prometheus_ingress_address: host,
      namespace: ingress.metadata.namespace ?? '',
      ingress: ingress.metadata.name ?? '',
    });
  });

function proberOf({ prober }: PrometheusProbeSpec): string {
  const url = prober?.url ?? '';
  if (url === '' || url.includes('/'))
    throw new Error(
      `prober.url is '${url}'; it must be HOST:PORT, with the scheme and the path in fields of their own`,
    );
  return url;
}

const accessOf = ({ proxyUrl, noProxy, proxyFromEnvironment, proxyConnectHeader }: Prober = {}): ScrapeAuthFields => ({
  ...(proxyUrl && { proxyUrl }),
  ...(noProxy && { noProxy }),
  ...(proxyFromEnvironment && { proxyFromEnvironment }),
  ...(proxyConnectHeader && { proxyConnectHeader }),
});

function jobOf(pool: string, spec: PrometheusProbeSpec): Omit<ScrapeJob, 'targetRelabelings'> {
  const params = Object.fromEntries((spec.params ?? []).map(({ name = '', values = [] }) => [name, values]));
  return {
    pool,
    common: {
      job: spec.jobName || pool,
      __scheme__: spec.prober?.scheme?.toLowerCase() || 'http',
      __metrics_path__: spec.prober?.path || '/probe',
    },
    params: { ...params, ...(spec.module && { module: [spec.module] }) },
    ...(spec.tlsConfig?.serverName && { serverName: spec.tlsConfig.serverName }),
    ...parseScrapeTiming(spec),
    honorLabels: false,
    honorTimestamps: true,
    limits: parseScrapeLimits(spec),
    targetsMax: spec.targetLimit ?? 0,
    relabelings: parseRelabelings(spec.metricRelabelings, 'metricRelabelings'),
  };
}
