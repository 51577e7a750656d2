/**
 * The scrape settings of ServiceMonitors and PodMonitors, with their defaults.
 * Source: prometheus-operator 0.93, api reference.
 */
import type { KubeObject, ObjectMeta } from '#src/api/object.ts';
import type { LabelSelector } from '#src/api/objects/reference.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { compileRegexp } from '#src/base/re2.ts';
import { SCRAPE_LIMITS, type Relabeling, type ScrapeLimits } from '#src/telemetry/scrape/target.ts';
import { parsePrometheusDuration } from '../durations.ts';
import type { ScrapeAuthFields } from './access-fields.ts';

export interface PrometheusMonitorEndpoint extends ScrapeAuthFields {
  port?: string;
  portNumber?: number;
  targetPort?: string | number;
  path?: string;
  scheme?: string;
  params?: Record<string, string[]>;
  interval?: string;
  scrapeTimeout?: string;
  honorLabels?: boolean;
  honorTimestamps?: boolean;
  filterRunning?: boolean;
  relabelings?: Partial<Relabeling>[];
  metricRelabelings?: Partial<Relabeling>[];
}

/** The limits on each scrape and on the number of targets. 0 means no limit. */
export interface ScrapeLimitFields {
  sampleLimit?: number;
  targetLimit?: number;
  labelLimit?: number;
  labelNameLengthLimit?: number;
  labelValueLengthLimit?: number;
  bodySizeLimit?: string;
}

export interface NamespaceSelector {
  any?: boolean;
  matchNames?: string[];
}

export interface PrometheusMonitorSpec extends ScrapeLimitFields {
  selector?: LabelSelector;
  namespaceSelector?: NamespaceSelector;
  attachMetadata?: { node?: boolean };
  jobLabel?: string;
  targetLabels?: string[];
  podTargetLabels?: string[];
  endpoints?: PrometheusMonitorEndpoint[];
  podMetricsEndpoints?: PrometheusMonitorEndpoint[];
}

/** A ServiceMonitor or a PodMonitor. */
export interface PrometheusMonitor extends KubeObject {
  metadata: ObjectMeta;
  spec?: PrometheusMonitorSpec;
}

export const SCRAPE_INTERVAL_MS_DEFAULT = 30_000;
/** The shortest scrape interval. More frequent scrapes would cost a node more than the metrics are worth. */
export const SCRAPE_INTERVAL_MS_MIN = 5000;
const TIMEOUT_MS = 10_000;
const DAY_MS = 86_400_000;

export function parseScrapeTiming({
  interval,
  scrapeTimeout,
}: Pick<PrometheusMonitorEndpoint, 'interval' | 'scrapeTimeout'>): {
  intervalMs: number;
  timeoutMs: number;
} {
  const asked = parsePrometheusDuration(interval ?? '') || SCRAPE_INTERVAL_MS_DEFAULT;
  const intervalMs = Math.min(DAY_MS, Math.max(SCRAPE_INTERVAL_MS_MIN, asked));
  return { intervalMs, timeoutMs: Math.min(intervalMs, parsePrometheusDuration(scrapeTimeout ?? '') || TIMEOUT_MS) };
}

/** Returns the scrape limits of a monitor, capped by the built-in limits. 0 means that the monitor sets no limit. */
export function parseScrapeLimits(spec: ScrapeLimitFields): ScrapeLimits {
  const least = (own: number | undefined, most: number): number => (own ? Math.min(own, most) : most);
  return {
    bodyBytesMax: least(bytesOf(spec.bodySizeLimit), SCRAPE_LIMITS.bodyBytesMax),
    samplesMax: least(spec.sampleLimit, SCRAPE_LIMITS.samplesMax),
    labelsMax: least(spec.labelLimit, SCRAPE_LIMITS.labelsMax),
    labelNameLengthMax: least(spec.labelNameLengthLimit, SCRAPE_LIMITS.labelNameLengthMax),
    labelValueLengthMax: least(spec.labelValueLengthLimit, SCRAPE_LIMITS.labelValueLengthMax),
  };
}

/** Reads a size, such as `10MB` or `1.5GiB`; Prometheus counts both in powers of two. */
function bytesOf(text = ''): number | undefined {
  const [, amount, unit = ''] = /^([\d.]+)([KMGTE]?)i?B$/.exec(text) ?? [];
  return amount === undefined ? undefined : Number(amount) * 1024 ** ' KMGTE'.indexOf(unit || ' ');
}

/** The relabeling actions that require `targetLabel`, because they write that label or compare with it. */
const NEED_TARGET = new Set(['replace', 'hashmod', 'lowercase', 'uppercase', 'keepequal', 'dropequal']);

/**
 * Fills in the defaults of relabeling rules. `field` is the name of the list. @throws Error naming the field of an
 * invalid rule, because a single invalid rule would stop all scrapes.
 */
export function parseRelabelings(given: readonly Partial<Relabeling>[] = [], field = 'relabelings'): Relabeling[] {
  return given.map((one, i) => {
    const { action = 'replace', regex = '(.*)', targetLabel = '' } = one;
    const at = `${field}[${i}]`;
    if (targetLabel === '' && NEED_TARGET.has(action.toLowerCase()))
      throw new Error(`${at}.targetLabel is missing; the action ${action} needs it`);
    if (action.toLowerCase() === 'hashmod' && !one.modulus)
      throw new Error(`${at}.modulus is ${one.modulus ?? 'missing'}; the action ${action} needs a number above 0`);
    try {
      compileRegexp(regex);
    } catch (error) {
      throw new Error(`${at}.regex is '${regex.slice(0, 200)}': ${errorMessageOf(error)}`);
    }
    return {
      action,
      regex,
      targetLabel,
      sourceLabels: one.sourceLabels ?? [],
      separator: one.separator ?? ';',
      modulus: one.modulus || 1,
      replacement: one.replacement ?? '$1',
    };
  });
}
