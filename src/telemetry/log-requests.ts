/**
 * The log requests that nodes send to the telemetry processes, and their responses. They are plain JSON, because they
 * travel between nodes.
 */
import { parseLabelSelector } from '#src/api/selectors.ts';

export interface LogFilter {
  /** The namespaces to search. If absent, all are searched. */
  namespaces?: string[];
  pod?: string;
  container?: string;
  /** A label selector in kubectl's syntax, such as `app=web,tier in (a,b)`. */
  labelSelector?: string;
  /** The time range of the search, in microseconds since 1970. */
  sinceUs: number;
  untilUs: number;
  /** Text that matching lines must contain, compared case-insensitively. */
  search?: string;
  /** A JavaScript regular expression that lines must match. */
  regexp?: string;
}

/** The body of a `logs.search` request. */
export interface LogSearchRequest extends LogFilter {
  /** The maximum number of lines in the response. The newest lines are kept. */
  linesMax: number;
}

/** The body of a `logs.follow` request. */
export interface LogFollowRequest extends LogFilter {
  /**
   * The cursor from each node's last response, keyed by node. A container run that is missing from a cursor is read
   * from its first line. A node without a cursor starts with the lines that arrive next.
   */
  cursors: Record<string, LogCursor>;
}

/** The number of the next line to read, keyed by the node-local id of the container run. */
export type LogCursor = Record<string, number>;

export interface LoggedContainerRun {
  namespace: string;
  pod: string;
  podUid: string;
  container: string;
  attempt: number;
  /** For a restarted container, the start time of this run. `why` describes how the previous run ended. */
  begunUs?: number;
  why?: string;
}

export interface LogResponse {
  runs: LoggedContainerRun[];
  /** The lines in the order of time. `run` is an index into `runs`. */
  lines: { run: number; atUs: number; isError?: true; text: string }[];
  /** True if there are more lines than were requested. */
  isCut: boolean;
  cursor: LogCursor;
}

/** Returns a predicate for the container runs that match the filter. @throws ApiError for an invalid selector. */
export function createContainerRunFilter({
  namespaces,
  pod,
  container,
  labelSelector,
}: LogFilter): (run: { namespace: string; pod: string; container: string; labels: Record<string, string> }) => boolean {
  const labels = parseLabelSelector(labelSelector);
  const allowed = namespaces && new Set(namespaces);
  return (run) =>
    allowed?.has(run.namespace) !== false &&
    (pod === undefined || run.pod === pod) &&
    (container === undefined || run.container === container) &&
    labels.matches(run.labels);
}
