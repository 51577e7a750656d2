/**
 * Writes the newest sample of each series in the text exposition format, for another Prometheus that scrapes this one
 * through federation.
 * Source: Prometheus 3, web/federate.go.
 */
import type { MetricMetadata } from '../scrape/exposition.ts';
import { STALE_MARKER, type TimeSeries } from '../series/series.ts';

const escaped = (text: string): string => text.replaceAll('\\', '\\\\').replaceAll('"', '\\"').replaceAll('\n', '\\n');

/** Replaces characters that old scrapers reject in names with underscores, as Prometheus does in this text format. */
const plain = (name: string): string => name.replaceAll(/[^\w:]/gu, '_').replace(/^\d/, '_');

/** Creates a cached name sanitizer, because many series share a few names. */
function createPlain(): (name: string) => string {
  const known = new Map<string, string>();
  return (name) => {
    const found = known.get(name) ?? plain(name);
    known.set(name, found);
    return found;
  };
}

export function formatPrometheusFederatePage(
  found: readonly TimeSeries[],
  metadata: (name: string) => MetricMetadata | undefined,
): string {
  const byName = new Map<string, string[]>();
  const plainName = createPlain();
  for (const { labels, times, values: all } of found) {
    const at = times.length - 1;
    const value = all[at];
    if (value === undefined || value === STALE_MARKER) continue;
    const { __name__: name = '', ...others } = labels;
    const pairs = Object.keys(others)
      .toSorted()
      .map((label) => `${plainName(label)}="${escaped(others[label] ?? '')}"`);
    const shown = Number.isFinite(value) ? String(value) : Number.isNaN(value) ? 'NaN' : value > 0 ? '+Inf' : '-Inf';
    const shownName = plainName(name);
    const lines = byName.get(shownName) ?? [];
    // An empty `instance` label is added, because the scraper would otherwise add its own.
    if (others['instance'] === undefined) pairs.push('instance=""');
    lines.push(`${shownName}{${pairs.join(',')}} ${shown} ${times[at]}\n`);
    byName.set(shownName, lines);
  }
  return [...byName.keys()]
    .toSorted()
    .map((name) => `# TYPE ${name} ${typeOf(metadata(name))}\n${byName.get(name)?.join('')}`)
    .join('');
}

/** Only counters and gauges are reported with their type, because the series of a histogram are written separately. */
const typeOf = (metadata: MetricMetadata | undefined): string =>
  ['counter', 'gauge'].includes(metadata?.type ?? '') ? (metadata?.type ?? '') : 'untyped';
