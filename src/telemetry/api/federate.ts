/**
 * Writes the newest sample of each series as a page of text, for another Prometheus that scrapes the history of this one.
 * Source: Prometheus 3, web/federate.go.
 */
import type { Metadata } from '../scrape/exposition.ts';
import { type Series, STALE } from '../series/series.ts';

const escaped = (text: string): string => text.replaceAll('\\', '\\\\').replaceAll('"', '\\"').replaceAll('\n', '\\n');

/** Old readers fail on names with other characters: this form of the text has an underscore in their place, as Prometheus writes it. */
const plain = (name: string): string => name.replaceAll(/[^\w:]/gu, '_').replace(/^\d/, '_');

/** Many series have few names. */
function createPlain(): (name: string) => string {
  const known = new Map<string, string>();
  return (name) => {
    const found = known.get(name) ?? plain(name);
    known.set(name, found);
    return found;
  };
}

export function federationPage(found: readonly Series[], metadata: (name: string) => Metadata | undefined): string {
  const byName = new Map<string, string[]>();
  const plainName = createPlain();
  for (const { labels, times, values: all } of found) {
    const at = times.length - 1;
    const value = all[at];
    if (value === undefined || value === STALE) continue;
    const { __name__: name = '', ...others } = labels;
    const pairs = Object.keys(others)
      .toSorted()
      .map((label) => `${plainName(label)}="${escaped(others[label] ?? '')}"`);
    const shown = Number.isFinite(value) ? String(value) : Number.isNaN(value) ? 'NaN' : value > 0 ? '+Inf' : '-Inf';
    const shownName = plainName(name);
    const lines = byName.get(shownName) ?? [];
    // Without the label `instance` the reader would add its own.
    if (others['instance'] === undefined) pairs.push('instance=""');
    lines.push(`${shownName}{${pairs.join(',')}} ${shown} ${times[at]}\n`);
    byName.set(shownName, lines);
  }
  return [...byName.keys()]
    .toSorted()
    .map((name) => `# TYPE ${name} ${typeOf(metadata(name))}\n${byName.get(name)?.join('')}`)
    .join('');
}

/** Only counters and gauges have their type here, since the parts of a histogram stand alone. */
const typeOf = (metadata: Metadata | undefined): string =>
  ['counter', 'gauge'].includes(metadata?.type ?? '') ? (metadata?.type ?? '') : 'untyped';
