/** Handles requests for stored logs: a search, and following the lines that arrive after it. */
import {
  createContainerRunFilter,
  type LogCursor,
  type LogFollowRequest,
  type LoggedContainerRun,
  type LogResponse,
  type LogSearchRequest,
} from '#src/telemetry/log-requests.ts';
import type { StoredLogLine } from './line.ts';
import type { LogHistory } from './store/history.ts';
import type { DescribedContainerRun } from './store/sources.ts';
import { compileLogSearch } from './store/line-match.ts';
import { readContainerRunLogLines } from './store/ranges.ts';
import { searchLogHistory } from './store/search.ts';

/**
 * The maximum number of lines in one response to a client that follows the logs. The client requests the rest at once.
 */
const FOLLOWED_MAX = 5000;

/** Handles a log search. @throws LOGS_PATTERN, SQLite errors. */
export async function handleLogSearch(history: LogHistory, question: LogSearchRequest): Promise<LogResponse> {
  const cursor: LogCursor = {};
  for (const { id, next } of history.sources.values()) cursor[id] = next;
  const found = await searchLogHistory(history, { ...question, isSought: createContainerRunFilter(question) });
  // Lines that arrived during the search are omitted, because following from the cursor will deliver them.
  const lines = found.lines.filter(({ source, number }) => number < (cursor[source] ?? Infinity));
  return { ...answerOf(lines, found.runs), isCut: found.isCut, cursor };
}

/** Returns the lines after a cursor. @throws those of `handleLogSearch`. */
export function handleLogFollow(history: LogHistory, nodeName: string, question: LogFollowRequest): LogResponse {
  const before = question.cursors[nodeName];
  const isSought = createContainerRunFilter(question);
  const match = compileLogSearch(question, history.grams);
  const cursor: LogCursor = {};
  const lines: (StoredLogLine & { run: DescribedContainerRun })[] = [];
  const runs: DescribedContainerRun[] = [];
  for (const source of history.sources.values()) {
    const from = before === undefined ? source.next : (before[source.id] ?? 0);
    cursor[source.id] = Math.max(from, source.next);
    if (from >= source.next) continue;
    if (!isSought(source)) continue;
    if (lines.length >= FOLLOWED_MAX) {
      cursor[source.id] = from;
      continue;
    }
    const next = readContainerRunLogLines(history, source, from, FOLLOWED_MAX);
    cursor[source.id] = (next.at(-1)?.number ?? source.next - 1) + 1;
    const places = match.find?.(next.map(({ text }) => text).join('\n'));
    const matching = places === undefined ? next : next.filter((_, at) => places.includes(at));
    // The start time of a container run is reported only once, with the run's first lines.
    runs.push(from === 0 ? source : { ...source, begunUs: undefined });
    for (const line of matching) lines.push({ ...line, run: runs.at(-1) ?? source });
  }
  lines.sort((a, b) => a.atUs - b.atUs || a.source - b.source || a.number - b.number);
  return { ...answerOf(lines, runs), isCut: lines.length >= FOLLOWED_MAX, cursor };
}

function answerOf(
  lines: readonly (StoredLogLine & { run: DescribedContainerRun })[],
  runs: readonly DescribedContainerRun[],
): Pick<LogResponse, 'runs' | 'lines'> {
  const places = new Map(runs.map((run, at) => [run, at]));
  return {
    runs: runs.map(({ namespace, pod, podUid, container, attempt, begunUs, note }): LoggedContainerRun => ({
      namespace,
      pod,
      podUid,
      container,
      attempt,
      ...(begunUs === undefined || attempt === 0 ? {} : { begunUs }),
      ...(note === undefined ? {} : { why: note }),
    })),
    lines: lines.map(({ run, atUs, stream, text }) => ({
      run: places.get(run) ?? 0,
      atUs,
      ...(stream === 'stderr' ? { isError: true as const } : {}),
      text,
    })),
  };
}
