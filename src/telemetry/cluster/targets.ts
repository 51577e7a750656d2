/**
 * Finds the targets that one node scrapes: its own Pods that are annotated or selected by monitors and, on one node of
 * the cluster, all targets that are not Pods. Pure.
 * As with Prometheus, anyone who may create monitors chooses the addresses that are scraped. The telemetry process
 * rejects the node's own addresses (base/local-addresses.ts).
 * Read next: monitor-candidates.ts, scrape-configs.ts, probes.ts.
 */
import type { Pod } from '#src/api/objects/pod.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { parseScrapeAccessRefs } from './access-fields.ts';
import { annotatedPodScrapeTargets } from './annotated.ts';
import {
  addScrapeJobTargets,
  type DiscoveredScrapeTargets,
  type ScrapeTargetCandidate,
  type TargetDiscoveryContext,
} from './found-targets.ts';
import { podMonitorCandidates, serviceMonitorCandidates } from './monitor-candidates.ts';
import {
  parseRelabelings,
  parseScrapeLimits,
  parseScrapeTiming,
  type PrometheusMonitor,
  type PrometheusMonitorEndpoint,
} from './monitors.ts';
import { addPrometheusProbeTargets, type PrometheusProbe } from './probes.ts';
import { addScrapeConfigTargets, type ReadScrapeTargetFile, type ScrapeConfig } from './scrape-configs.ts';

/** The maximum number of targets on one node. */
const TARGETS_MAX = 2000;

/** The jobs whose series Kontiki collects in every cluster without a monitor (docs/metrics.md). */
const OWN_JOBS: ReadonlySet<string> = new Set(['node-exporter', 'kube-state-metrics']);

const countedTwice = (job: string | undefined): string =>
  `Kontiki collects the metrics of the job '${job}' by itself, so sums count them twice: remove this monitor, or give its targets another job`;

export interface TargetDiscoveryInputs extends TargetDiscoveryContext {
  /** The Pods of this node. */
  pods: readonly Pod[];
  serviceMonitors: readonly PrometheusMonitor[];
  podMonitors: readonly PrometheusMonitor[];
  scrapeConfigs: readonly ScrapeConfig[];
  probes: readonly PrometheusProbe[];
  /** Reads the files that ScrapeConfigs name. */
  readTargets: ReadScrapeTargetFile;
}

/** The targets of one node. */
export function discoverScrapeTargets(around: TargetDiscoveryInputs): DiscoveredScrapeTargets {
  const found: DiscoveredScrapeTargets = { targets: [], discoveries: [], dropped: [] };
  const pods = around.pods.filter(({ status }) => status?.podIP !== undefined && status.podIP !== '');
  const ground: TargetDiscoveryContext = { ...around, pods };
  for (const pod of pods) found.targets.push(...annotatedPodScrapeTargets(pod));
  for (const monitor of around.podMonitors)
    addMonitor(found, monitor, {
      kind: 'podMonitor',
      placesOf: (endpoint) => podMonitorCandidates(ground, monitor, endpoint),
    });
  for (const monitor of around.serviceMonitors)
    addMonitor(found, monitor, {
      kind: 'serviceMonitor',
      placesOf: (endpoint) => serviceMonitorCandidates(ground, monitor, endpoint),
    });
  for (const config of around.scrapeConfigs) addScrapeConfigTargets(found, ground, config, around.readTargets);
  for (const probe of around.probes) addPrometheusProbeTargets(found, ground, probe);
  const tooMany = found.targets.splice(TARGETS_MAX);
  if (tooMany.length > 0)
    found.dropped.push({ pool: 'all', why: `${tooMany.length} targets more than ${TARGETS_MAX} on one node` });
  return found;
}

function addMonitor(
  found: DiscoveredScrapeTargets,
  monitor: PrometheusMonitor,
  {
    kind,
    placesOf,
  }: { kind: string; placesOf: (endpoint: PrometheusMonitorEndpoint) => readonly ScrapeTargetCandidate[] },
): void {
  const { metadata, spec = {} } = monitor;
  for (const [i, endpoint] of (spec.podMetricsEndpoints ?? spec.endpoints ?? []).entries()) {
    const pool = `${kind}/${metadata.namespace}/${metadata.name}/${i}`;
    try {
      const places = placesOf(endpoint);
      const wants = parseScrapeAccessRefs(endpoint, metadata.namespace ?? '');
      const { honorLabels = false, honorTimestamps = true, tlsConfig, params } = endpoint;
      const job = {
        pool,
        ...(params && { params }),
        common: {
          __scheme__: endpoint.scheme?.toLowerCase() ?? 'http',
          __metrics_path__: endpoint.path || '/metrics',
        },
        ...(tlsConfig?.serverName && { serverName: tlsConfig.serverName }),
        ...parseScrapeTiming(endpoint),
        honorLabels,
        honorTimestamps,
        limits: parseScrapeLimits(spec),
        targetsMax: spec.targetLimit ?? 0,
        targetRelabelings: parseRelabelings(endpoint.relabelings),
        relabelings: parseRelabelings(endpoint.metricRelabelings, 'metricRelabelings'),
      };
      const before = found.targets.length;
      addScrapeJobTargets(found, { job, wants }, places);
      const twice = found.targets.slice(before).find(({ labels }) => OWN_JOBS.has(labels['job'] ?? ''));
      if (twice !== undefined) found.dropped.push({ pool, why: countedTwice(twice.labels['job']), mistake: 'twice' });
    } catch (error) {
      found.dropped.push({ pool, why: errorMessageOf(error), mistake: 'endpoint' });
    }
  }
}
