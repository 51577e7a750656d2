/**
 * Merges the logs of several containers in time order. Each stream resumes automatically after a restart or a lost
 * connection.
 */
import { FIXED_TEXTS } from '#src/base/fixed-texts.ts';
import { apiPathForKind, discoveredKindOf } from '../cluster/kinds.ts';
import { waitForDelayOrReconnection } from '../cluster/live-table.ts';
import { ApiRejectionError, fetchFromCluster, readResponseLines, requestErrorMessage } from '../cluster/request.ts';
import { detectLineLevel, stripTerminalCodes, type DetectedLogLevel } from './log-text.ts';

/** The maximum number of lines kept; older ones are dropped. */
const LINES_MAX = 5_000;
/** The number of existing lines loaded at the start, divided among all containers. */
const FIRST_LINES = 1_000;
const FIRST_LINES_MIN = 50;
const LINE_CHARACTERS_MAX = 10_000;
const DRAW_MS = 100;
const RETRY_MS = 2_000;
const RETRY_MS_MAX = 30_000;

export interface LogFeedSource {
  namespace: string;
  pod: string;
  container: string;
}

export interface LogFeedLine {
  id: number;
  /** The line's timestamp with nanoseconds, as the kubelet records it. */
  time: string;
  source: LogFeedSource;
  /** The index of the line's source, which determines its color. */
  number: number;
  text: string;
  /**
   * The log level. A line without one inherits the previous line's level, so that a stack trace stays with its error.
   */
  level: DetectedLogLevel | undefined;
}

export interface LogFeedState {
  lines: readonly LogFeedLine[];
  problems: readonly string[];
  /** Whether all output of these containers has been read, and no more is coming for now. */
  isEnd: boolean;
}

export interface LogFeedHandle {
  /** Adds sources to read. The lines of sources that no longer exist are kept. */
  want(sources: readonly LogFeedSource[]): void;
  close(): void;
}

/** Opens a merged log feed. `share` is the number of containers among which the initial lines are divided. */
export function openLogFeed(
  of: { isPrevious: boolean; share: number },
  onChange: (feed: LogFeedState) => void,
): LogFeedHandle {
  const { isPrevious, share } = of;
  const work = new AbortController();
  const { signal } = work;
  const open = new Map<string, LogFeedSource>();
  const problems = new Map<LogFeedSource, string>();
  const ended = new Set<LogFeedSource>();
  /** The time of each source's last line, from which its log resumes after a lost connection. */
  const reached = new Map<LogFeedSource, string>();
  let lines: LogFeedLine[] = [];
  let lastId = 0;
  let isInOrder = true;
  let timer: ReturnType<typeof setTimeout> | undefined;
  const draw = (): void => {
    timer = undefined;
    if (!isInOrder) lines.sort((a, b) => (a.time < b.time ? -1 : a.time > b.time ? 1 : a.id - b.id));
    isInOrder = true;
    if (lines.length > LINES_MAX) lines = lines.slice(-LINES_MAX);
    onChange({ lines: lines.slice(), problems: [...new Set(problems.values())], isEnd: ended.size === open.size });
  };
  const changed = (): void => void (timer ??= setTimeout(draw, DRAW_MS));

  async function read(source: LogFeedSource, number: number): Promise<void> {
    const after = reached.get(source) ?? '';
    const { namespace, pod, container } = source;
    const pods = discoveredKindOf('', 'pods');
    if (pods === undefined) return;
    const first = Math.max(FIRST_LINES_MIN, Math.ceil(FIRST_LINES / share));
    const query = new URLSearchParams({
      timestamps: 'true',
      [isPrevious ? 'previous' : 'follow']: 'true',
      ...(container === '' ? {} : { container }),
      // `sinceTime` has whole seconds only, so the lines of the last second are sent again.
      ...(after === '' ? { tailLines: String(first) } : { sinceTime: `${after.slice(0, 19)}Z` }),
    });
    const answer = await fetchFromCluster(`${apiPathForKind(pods, namespace, pod)}/log?${query.toString()}`, {
      accept: '*/*',
      signal,
    });
    let level: DetectedLogLevel | undefined;
    problems.delete(source);
    changed();
    for await (const some of readResponseLines(answer)) {
      for (const whole of some) {
        const [time, line] = timed(whole);
        if (time <= after) continue;
        ended.delete(source);
        const text = stripTerminalCodes(line.slice(0, LINE_CHARACTERS_MAX));
        level = detectLineLevel(text) ?? (/^\s|^$/.test(text) ? level : undefined);
        lastId += 1;
        isInOrder &&= time >= (lines.at(-1)?.time ?? '');
        lines.push({ id: lastId, time, source, number, text, level });
        reached.set(source, time);
      }
      changed();
    }
  }

  async function follow(source: LogFeedSource, number: number): Promise<void> {
    let waitMs = RETRY_MS;
    while (!signal.aborted) {
      const before = reached.get(source);
      try {
        await read(source, number);
        ended.add(source);
        changed();
        if (isPrevious) return;
      } catch (error) {
        if (signal.aborted) return;
        const status = error instanceof ApiRejectionError ? error.status : 0;
        // A deleted Pod logs nothing more; its lines are kept.
        if (status === 404 && reached.has(source)) ended.add(source);
        else problems.set(source, sentenceOf(error, { isPrevious, hasBegun: reached.has(source) }));
        changed();
        if (status === 403 || status === 404) return;
      }
      // A container that has not started yet, or is restarting, will have a log soon, so the request is retried.
      waitMs = reached.get(source) === before ? Math.min(waitMs * 1.5, RETRY_MS_MAX) : RETRY_MS;
      await waitForDelayOrReconnection(waitMs, signal);
    }
  }

  return {
    want(sources) {
      for (const source of sources) {
        const key = `${source.pod}/${source.container}`;
        if (open.has(key)) continue;
        open.set(key, source);
        void follow(source, open.size - 1);
      }
    },
    close() {
      work.abort();
      clearTimeout(timer);
    },
  };
}

/**
 * Splits a line into its time and text. The fraction is padded, because runtimes omit trailing zeros and times are
 * compared as strings.
 */
function timed(line: string): [time: string, text: string] {
  const [whole = '', second = '', fraction = ''] = /^(\d{4}-\S+T[\d:]+)(?:\.(\d+))?Z ?/.exec(line) ?? [];
  return [`${second}.${fraction.padEnd(9, '0')}Z`, line.slice(whole.length)];
}

function sentenceOf(error: unknown, { isPrevious, hasBegun }: { isPrevious: boolean; hasBegun: boolean }): string {
  const words = requestErrorMessage(error);
  if (isPrevious && words.includes(FIXED_TEXTS.noPreviousContainer))
    return 'The container has not restarted, so there is no previous log.';
  return hasBegun ? `The log stream was interrupted: ${words}` : `No log yet: ${words}`;
}

/** The maximum size of a log download, across all containers. */
const FILE_BYTES_MAX = 256 * 1024 * 1024;

/**
 * Returns the complete logs as a file. With several containers, each line starts with its time and the names of its Pod
 * and container.
 */
export async function downloadLogsAsBlob(
  sources: readonly LogFeedSource[],
  of: { isPrevious: boolean; hasTimes: boolean },
): Promise<Blob> {
  const pods = discoveredKindOf('', 'pods');
  if (pods === undefined) return new Blob([]);
  const isOne = sources.length === 1;
  const found: { time: string; text: string }[] = [];
  let bytes = 0;
  for (const { namespace, pod, container } of sources) {
    const query = new URLSearchParams({
      ...(isOne && !of.hasTimes ? {} : { timestamps: 'true' }),
      ...(container === '' ? {} : { container }),
      ...(of.isPrevious ? { previous: 'true' } : {}),
    });
    const answer = await fetchFromCluster(`${apiPathForKind(pods, namespace, pod)}/log?${query.toString()}`, {
      accept: '*/*',
    });
    const text = await answer.text();
    bytes += text.length;
    if (bytes > FILE_BYTES_MAX) throw new Error('the logs are larger than 256 MB; select one Pod, or use kubectl logs');
    if (isOne) return new Blob([text]);
    for (const whole of text.split('\n')) {
      const [time, line] = timed(whole);
      if (whole !== '') found.push({ time, text: `${time} ${pod}/${container} ${line}\n` });
    }
  }
  found.sort((a, b) => (a.time < b.time ? -1 : a.time > b.time ? 1 : 0));
  return new Blob(found.map(({ text }) => text));
}
