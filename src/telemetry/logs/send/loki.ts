/** Sends lines to Grafana Loki by `POST /loki/api/v1/push` as JSON. The labels are few, since each new combination costs Loki a stream. */
import { runLogPostAndClassify, type LogDestination, type LogHttpTarget, postLogBatch } from './outcome.ts';
import { outgoingLineNanos, outgoingLineText, type OutgoingLogLine } from './sent-line.ts';

/** The status for lines that Loki's operator has blocked. They were not accepted, and must not be sent again. */
const BLOCKED = 260;
const APP_LABELS = ['app.kubernetes.io/name', 'app'];

export function createLokiDestination(target: LogHttpTarget): LogDestination {
  return {
    send: (lines) =>
      runLogPostAndClassify(
        lines,
        () =>
          postLogBatch(target, '/loki/api/v1/push', {
            type: 'application/json',
            body: JSON.stringify({ streams: streamsOf(lines) }),
          }),
        ({ status, body }) =>
          status === BLOCKED
            ? { state: 'done', refused: { count: lines.length, why: body.trim() } }
            : { state: 'done' },
      ),
    close: () => undefined,
  };
}

interface Stream {
  stream: Record<string, string>;
  /** The lines: their times in nanoseconds, and their texts. */
  values: [string, string][];
}

function streamsOf(lines: readonly OutgoingLogLine[]): Stream[] {
  const streams = new Map<string, Stream>();
  for (const line of lines) {
    const { run, node, stream } = line;
    const app = APP_LABELS.map((name) => run.labels[name]).find((value) => value !== undefined && value !== '');
    const labels = {
      namespace: run.namespace,
      pod: run.pod,
      container: run.container,
      node,
      stream,
      ...(app === undefined ? {} : { app }),
    };
    const key = JSON.stringify(labels);
    const found: Stream = streams.get(key) ?? { stream: labels, values: [] };
    streams.set(key, found);
    found.values.push([outgoingLineNanos(line), outgoingLineText(line)]);
  }
  return [...streams.values()];
}
