/** The questions about logs that nodes ask the telemetry processes, and the answers. They are plain JSON, since they go to other nodes. */
import { parseLabelSelector } from '#src/api/selectors.ts';

export interface LogFilter {
  /** The namespaces to search; without it, all. */
  namespaces?: string[];
  pod?: string;
  container?: string;
  /** A selector as kubectl takes it: app=web,tier in (a,b). */
  labelSelector?: string;
  /** The times of the search, in microseconds since 1970. */
  sinceUs: number;
  untilUs: number;
  /** Only lines with this text are found; case does not matter. */
  search?: string;
  /** Only lines that match this regular expression of JavaScript are found. */
  regexp?: string;
}

/** The question `logs.search`. */
export interface SearchQuestion extends LogFilter {
  /** The most lines of the answer; the newest are kept. */
  linesMax: number;
}

/** The question `logs.follow`. */
export interface FollowQuestion extends LogFilter {
  /**
   * The cursor from each node's last answer, by node. Runs that are missing in a cursor are read from their first line. A node without a
   * cursor begins with the lines that come next.
   */
  cursors: Record<string, Cursor>;
}

/** The number of the next line, by the id of the run on its node. */
export type Cursor = Record<string, number>;

export interface LoggedRun {
  namespace: string;
  pod: string;
  podUid: string;
  container: string;
  attempt: number;
  /** The start of a run that followed another one, and how the other had ended. */
  begunUs?: number;
  why?: string;
}

export interface LogAnswer {
  runs: LoggedRun[];
  /** The lines in the order of time. `run` is an index into `runs`. */
  lines: { run: number; atUs: number; isError?: true; text: string }[];
  /** True when there are more lines than were asked for. */
  isCut: boolean;
  cursor: Cursor;
}

/** Returns a test for the runs that the filter lets through. Faults: ApiError for an invalid selector. */
export function runFilter({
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
