/**
 * Reads the index of a Helm chart repository. This file runs on the node, unlike chart.ts and render.ts, which run in
 * the browser. Source: helm.sh/helm/v4, pkg/repo/v1/index.go.
 */
import { parse } from 'yaml';

/** The maximum number of versions read for a chart. Helm lists the newest first. */
const VERSIONS_MAX = 200;
export const CHART_NAME_PATTERN = /^[A-Za-z0-9][\w.-]{0,249}$/;
/** A version may not contain shell metacharacters, because the page shows it in a command. */
const VERSION = /^\w[\w.+-]{0,99}$/;

/** One version of a chart in a repository index. */
interface Entry {
  version: string;
  /** The URL of the archive, which may be relative to the repository. */
  url: string;
  appVersion?: string | undefined;
  digest?: string | undefined;
}

const FIELDS = /^(?:version|appVersion|digest|urls):/;

/**
 * Reads the versions of one chart from a repository index. Only the needed fields of that chart are parsed as YAML,
 * because parsing a whole index would block the node for seconds. @throws Error if the text is not an index.
 */
export function parseChartVersions(index: string, chart: string): Entry[] {
  if (!CHART_NAME_PATTERN.test(chart)) return [];
  if (/^\s*\{/.test(index)) {
    const { entries } = JSON.parse(index) as { entries?: Record<string, unknown> | null };
    const found = entries != null && Object.hasOwn(entries, chart) ? entries[chart] : [];
    return Array.isArray(found) ? found.slice(0, VERSIONS_MAX).flatMap(entryOf) : [];
  }
  const start = /^entries:[ \t]*(?:\{\}|null)?[ \t]*\r?$/m.exec(index);
  if (start === null) throw new Error('its index.yaml has no entries, as `helm repo index` writes them');
  const [, indent = ''] = /^( +)[^\s#]/m.exec(index.slice(start.index)) ?? [];
  const name = new RegExp(`^${indent}(["']?)${chart.replaceAll('.', String.raw`\.`)}\\1:[ \\t]*\\r?\\n`, 'gm');
  name.lastIndex = start.index;
  if (indent === '' || name.exec(index) === null) return [];
  const items: string[] = [];
  let dash: string | undefined;
  let isKept = false;
  for (let at = name.lastIndex, end = at; at < index.length; at = end + 1) {
    end = index.indexOf('\n', at);
    if (end < 0) end = index.length;
    const line = index.slice(at, end);
    if (line.trim() === '') continue;
    dash ??= /^ *- /.exec(line)?.[0];
    if (dash === undefined || !(line.startsWith(`${indent} `) || line.startsWith(`${indent}-`))) break;
    const isNext = line.startsWith(dash);
    if (isNext && items.length === VERSIONS_MAX) break;
    if (isNext) items.push('');
    const field = line.slice(dash.length);
    if (isNext || /^[^\s-]/.test(field)) isKept = FIELDS.test(field);
    if (isKept) items.push(`${items.pop() ?? ''}${field}\n`);
  }
  // The failsafe schema reads all scalars as strings, so that a version such as 1.10 does not become a number.
  return items.flatMap((text) => entryOf(parse(text, { schema: 'failsafe', logLevel: 'error' })));
}

function entryOf(value: unknown): Entry[] {
  const { version, appVersion, digest, urls } = (value ?? {}) as Record<string, unknown>;
  const [url] = Array.isArray(urls) ? (urls as unknown[]) : [];
  const textIn = (one: unknown): string | undefined => (typeof one === 'string' && one !== '' ? one : undefined);
  if (typeof version !== 'string' || !VERSION.test(version) || typeof url !== 'string') return [];
  return [{ version, url, appVersion: textIn(appVersion), digest: textIn(digest) }];
}
