/**
 * Finds the targets that one node scrapes: its own Pods that are annotated or selected by monitors and, on one node of
 * the cluster, all targets that are not Pods. Pure.
 * As with Prometheus, anyone who may create monitors chooses the addresses that are scraped. The telemetry process
 * rejects the node's own addresses (base/local-addresses.ts).
 * Read next: monitor-candidates.ts, scrape-configs.ts, probes.ts.
 */
import type { Pod } from '#src/api/objects/pod.ts';
import { errorMessageOf } from '#src/base/fault.ts';
import { wantedAccess } from './access-fields.ts';
import { annotated } from './annotated.ts';
import { addTargets, type Found, type Ground, type Place } from './found-targets.ts';
import { podPlaces, servicePlaces } from './monitor-places.ts';
import { limitsOf, type Monitor, type MonitorEndpoint, relabelingsOf, timesOf } from './monitors.ts';
import { addProbe, type Probe } from './probes.ts';
import { addScrapeConfig, type ReadTargets, type ScrapeConfig } from './scrape-configs.ts';

/** The maximum number of targets on one node. */
const TARGETS_MAX = 2000;

/** The jobs whose series Kontiki collects in every cluster without a monitor (docs/metrics.md). */
const OWN_JOBS: ReadonlySet<string> = new Set(['node-exporter', 'kube-state-metrics']);

const countedTwice = (job: string | undefined): string =>
  `Kontiki collects the metrics of the job '${job}' by itself, so sums count them twice: remove this monitor, or give its targets another job`;

export interface Surroundings extends Ground {
  /** The Pods of this node. */
  pods: readonly Pod[];
  serviceMonitors: readonly Monitor[];
  podMonitors: readonly Monitor[];
  scrapeConfigs: readonly ScrapeConfig[];
  probes: readonly Probe[];
  /** Reads the files that ScrapeConfigs name. */
  readTargets: ReadTargets;
}

/** The targets of one node. */
export function targetsOf(around: Surroundings): Found {
  const found: Found = { targets: [], discoveries: [], dropped: [] };
  const pods = around.pods.filter(({ status }) => status?.podIP !== undefined && status.podIP !== '');
  const ground: Ground = { ...around, pods };
  for (const pod of pods) found.targets.push(...annotated(pod));
  for (const monitor of around.podMonitors)
    addMonitor(found, monitor, { kind: 'podMonitor', placesOf: (endpoint) => podPlaces(ground, monitor, endpoint) });
  for (const monitor of around.serviceMonitors)
    addMonitor(found, monitor, {
      kind: 'serviceMonitor',
      placesOf: (endpoint) => servicePlaces(ground, monitor, endpoint),
    });
  for (const config of around.scrapeConfigs) addScrapeConfig(found, ground, config, around.readTargets);
  for (const probe of around.probes) addProbe(found, ground, probe);
  const tooMany = found.targets.splice(TARGETS_MAX);
  if (tooMany.length > 0)
    found.dropped.push({ pool: 'all', why: `${tooMany.length} targets more than ${TARGETS_MAX} on one node` });
  return found;
}

function addMonitor(
  found: Found,
  monitor: Monitor,
  { kind, placesOf }: { kind: string; placesOf: (endpoint: MonitorEndpoint) => readonly Place[] },
): void {
  const { metadata, spec = {} } = monitor;
  for (const [i, endpoint] of (spec.podMetricsEndpoints ?? spec.endpoints ?? []).entries()) {
    const pool = `${kind}/${metadata.namespace}/${metadata.name}/${i}`;
    try {
      const places = placesOf(endpoint);
      const wants = wantedAccess(endpoint, metadata.namespace ?? '');
      const { honorLabels = false, honorTimestamps = true, tlsConfig, params } = endpoint;
      const job = {
        pool,
        ...(params && { params }),
        common: {
          __scheme__: endpoint.scheme?.toLowerCase() ?? 'http',
          __metrics_path__: endpoint.path || '/metrics',
        },
        ...(tlsConfig?.serverName && { serverName: tlsConfig.serverName }),
        ...timesOf(endpoint),
        honorLabels,
        honorTimestamps,
        limits: limitsOf(spec),
        targetsMax: spec.targetLimit ?? 0,
        targetRelabelings: relabelingsOf(endpoint.relabelings),
        relabelings: relabelingsOf(endpoint.metricRelabelings, 'metricRelabelings'),
      };
      const before = found.targets.length;
      addTargets(found, { job, wants }, places);
      const twice = found.targets.slice(before).find(({ labels }) => OWN_JOBS.has(labels['job'] ?? ''));
      if (twice !== undefined) found.dropped.push({ pool, why: countedTwice(twice.labels['job']), mistake: 'twice' });
    } catch (error) {
      found.dropped.push({ pool, why: errorMessageOf(error), mistake: 'endpoint' });
    }
  }
}
