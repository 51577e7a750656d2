/**
 * `kontiki logs --search timeout -l app=web --since 2h`: searches container logs on all nodes, and shows the lines
 * together with the events of their Pods.
 */
import type { HttpStreamingResponse } from '#src/base/ports/http.ts';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import type { LogSearchEntry } from '#src/telemetry/log-entries.ts';
import { LOG_QUERY_LINES_DEFAULT } from '#src/telemetry/log-query.ts';
import { openStreamWithFailover, requestWithFailover } from '#src/local/admin.ts';
import { clusterFileLayoutOf, readClusterTopology } from '#src/local/layout.ts';
import { resolveUserAndNamespace } from '../../local/user-kubeconfig.ts';
import {
  DATA_FLAG,
  JSON_FLAG,
  readFlags,
  readTextFlag,
  UsageError,
  type ParsedFlags,
  type FlagTable,
} from '../../usage.ts';

const TIMEOUT_MS = 35_000;

export const LOGS_FLAGS = {
  search: { type: 'string', value: 'TEXT', meaning: 'lines that contain this text, ignoring case' },
  regexp: { type: 'string', value: 'PATTERN', meaning: "lines that match; '(?i)' before it ignores case" },
  trace: { type: 'string', value: 'ID', meaning: "a trace's spans, and the lines that contain its id" },
  selector: { type: 'string', short: 'l', value: 'LABELS', meaning: 'only Pods with these labels: app=web' },
  namespace: { type: 'string', short: 'n', value: 'NAMESPACE', meaning: 'the namespace (default: default)' },
  'all-namespaces': { type: 'boolean', short: 'A', meaning: 'all namespaces that you may read' },
  container: { type: 'string', short: 'c', value: 'NAME', meaning: 'only containers with this name' },
  cluster: { type: 'string', value: 'NAME', meaning: 'search this cluster of the federation' },
  'all-clusters': { type: 'boolean', meaning: 'search all clusters of the federation' },
  node: { type: 'string', value: 'NAME', meaning: 'only this node' },
  since: { type: 'string', value: 'TIME', meaning: 'start time: 30m, 2h, 1d or 2026-01-31T09:00:00Z' },
  until: { type: 'string', value: 'TIME', meaning: 'end time' },
  limit: {
    type: 'string',
    value: 'LINES',
    default: String(LOG_QUERY_LINES_DEFAULT),
    meaning: 'show at most this many of the newest lines',
  },
  follow: { type: 'boolean', short: 'f', meaning: 'follow new lines until Ctrl-C' },
  json: JSON_FLAG,
  kubeconfig: { type: 'string', value: 'FILE', meaning: 'use this kubeconfig and its permissions' },
  data: DATA_FLAG,
} as const satisfies FlagTable;

interface Found {
  entries: LogSearchEntry[];
  isCut: boolean;
  away: Away[];
}

interface Away {
  node: string;
  why: string;
}

export async function logsCommand(args: string[]): Promise<number> {
  const flags = readFlags(args, LOGS_FLAGS, 'optional');
  const { user, namespace } = resolveUserAndNamespace(flags);
  const own = `/telemetry/v1/logs?${queryOf(flags, namespace).toString()}`;
  const { cluster } = flags.values;
  const path = typeof cluster === 'string' ? throughCluster(cluster, own) : own;
  const isJson = flags.values['json'] === true;
  const print = isJson ? (entry: object) => console.log(JSON.stringify(entry)) : printerOf(flags);
  const layout = (): ReturnType<typeof clusterFileLayoutOf> =>
    clusterFileLayoutOf(readTextFlag(flags, 'data', '.kontiki'));
  if (flags.values['follow'] === true) {
    if (flags.values['all-clusters'] === true)
      throw new UsageError('--follow works on one cluster only: use --cluster instead of --all-clusters');
    const answer = user
      ? await user.open(path)
      : await openStreamWithFailover(layout(), readClusterTopology(layout()), path, TIMEOUT_MS);
    await follow(answer, print);
    return 0;
  }
  if (flags.values['all-clusters'] === true && cluster !== undefined)
    throw new UsageError('--cluster and --all-clusters cannot be combined');
  const request = { method: 'GET', path, body: undefined, timeoutMs: TIMEOUT_MS };
  const get = async (asked: string): Promise<unknown> =>
    user
      ? await user.get(asked)
      : await requestWithFailover(layout(), readClusterTopology(layout()), { ...request, path: asked });
  const said = flags.values['all-clusters'] === true ? await ofAllClusters(get, own) : ((await get(path)) as Found);
  const { entries, isCut, away } = said;
  if (isJson) {
    console.log(JSON.stringify(said, null, 2));
    return 0;
  }
  entries.forEach(print);
  away.forEach(warnMissing);
  if (entries.length === 0) console.error('no matching lines');
  if (isCut) console.error("there are older lines; raise '--limit', or set '--until'");
  return 0;
}

const CLUSTERS = '/apis/cluster.karmada.io/v1alpha1/clusters';
const throughCluster = (name: string, path: string): string => `${CLUSTERS}/${encodeURIComponent(name)}/proxy${path}`;

/**
 * Merges the logs of all clusters in the federation in time order. Each Pod name is prefixed with its cluster's name.
 */
async function ofAllClusters(get: (path: string) => Promise<unknown>, path: string): Promise<Found> {
  const { items } = (await get(CLUSTERS)) as { items: { metadata: { name: string } }[] };
  const found = await Promise.all(
    items.map(async ({ metadata: { name } }): Promise<Found> => {
      try {
        const { entries, isCut, away } = (await get(throughCluster(name, path))) as Found;
        return {
          entries: entries.map((entry) => ({ ...entry, pod: `${name}:${entry.pod}` })),
          isCut,
          away: away.map(({ node, why }) => ({ node: `${name}:${node}`, why })),
        };
      } catch (error) {
        return { entries: [], isCut: false, away: [{ node: `cluster ${name}`, why: errorMessageOf(error) }] };
      }
    }),
  );
  return {
    entries: found.flatMap(({ entries }) => entries).toSorted((a, b) => (a.time < b.time ? -1 : 1)),
    isCut: found.some(({ isCut }) => isCut),
    away: found.flatMap(({ away }) => away),
  };
}

function queryOf(flags: ParsedFlags, namespace: string): URLSearchParams {
  const { values, positionals } = flags;
  const isAll = values['all-namespaces'] === true;
  if (isAll && values['namespace'] !== undefined)
    throw new UsageError('--namespace and --all-namespaces cannot be combined');
  const given: Record<string, string | boolean | undefined> = {
    search: values['search'],
    regexp: values['regexp'],
    trace: values['trace'],
    labelSelector: values['selector'],
    container: values['container'],
    node: values['node'],
    since: values['since'],
    until: values['until'],
    limit: values['limit'],
    follow: values['follow'],
    pod: positionals[0],
    namespace: isAll ? undefined : namespace,
  };
  const pairs = Object.entries(given).flatMap(([name, value]) => (value === undefined ? [] : [[name, String(value)]]));
  return new URLSearchParams(pairs);
}

function printerOf({ values }: ParsedFlags): (entry: LogSearchEntry | (Away & { kind: 'away' })) => void {
  const isAll = values['all-namespaces'] === true;
  return (entry) => {
    if (entry.kind === 'away') {
      warnMissing(entry);
      return;
    }
    const pod = isAll ? `${entry.namespace}/${entry.pod}` : entry.pod;
    const begin = `${entry.time.slice(0, 23)}Z  `;
    if (entry.kind === 'line') {
      // An entry that a program sent directly, rather than one read from a file, may span several lines.
      const text = entry.text.replaceAll('\u2028', `\n${' '.repeat(begin.length)}`);
      console.log(`${begin}${pod}/${entry.container}  ${text}`);
    } else if (entry.kind === 'span') {
      const { depth, service, name, durationMs, isError } = entry;
      console.log(
        `${begin}${pod}  ${'  '.repeat(depth)}▸ ${service}: ${name}  ${durationMs} ms${isError ? '  failed' : ''}`,
      );
    } else if (entry.kind === 'restart') console.log(`${begin}${pod}  ── ${entry.text}`);
    else console.log(`${begin}${pod}  ── ${entry.type} ${entry.reason}: ${entry.text}`);
  };
}

const warnMissing = ({ node, why }: Away): void => console.error(`the lines of ${node} are missing: ${why}`);

/** Prints log entries as they are streamed. @throws CLI_REFUSED; HTTP_UNREACHABLE if the node becomes unreachable. */
async function follow(answer: HttpStreamingResponse, print: (entry: LogSearchEntry) => void): Promise<void> {
  const decoder = new TextDecoder();
  let rest = '';
  for (let part = await answer.read(); part !== undefined; part = await answer.read()) {
    const lines = (rest + decoder.decode(part, { stream: true })).split('\n');
    rest = lines.pop() ?? '';
    if (answer.status === 200) for (const line of lines) print(JSON.parse(line) as LogSearchEntry);
    else rest = [...lines, rest].join('\n');
  }
  if (answer.status === 200)
    throw new KontikiError('CLI_NO_ANSWER', 'the node closed the stream; run the command again', 'later');
  const { message } = JSON.parse(rest) as { message?: string };
  throw new KontikiError('CLI_REFUSED', message ?? `status ${answer.status}`, 'never');
}
