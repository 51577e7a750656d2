/**
 * Stores log events received over the network as lines of the history, as if a container of the sending Pod had written
 * them.
 */
import type { OtlpLogRecord } from '#src/telemetry/otlp/records.ts';
import type { TelemetryPodInfo } from '#src/telemetry/pod-facts.ts';
import { compileLogLineFilter } from './files/leave-out.ts';
import { type ContainerLogLine, LOG_LINE_CHARS_MAX, type ReceivedLogEvent, truncationMarker } from './line.ts';
import type { LogHistory } from './store/history.ts';

const TEXT_FIELDS = ['message', 'log', 'msg', 'MESSAGE'];

/** The maximum length of a sender's tag. Longer tags are truncated. */
const TAG_CHARS_MAX = 200;

/** How far a sender's clock may be ahead. */
const AHEAD_MS_MAX = 86_400_000;

export interface ReceivedLogContext {
  /** The protocol over which the events arrived. */
  protocol: 'forward' | 'otlp';
  pod: TelemetryPodInfo;
  leaveOut: string;
  nowMs: number;
}

/** Stores the events. @throws SQLite errors, after which the sender retries. */
export function storeReceivedLogs(
  history: LogHistory,
  events: readonly ReceivedLogEvent[],
  { protocol, pod, leaveOut, nowMs }: ReceivedLogContext,
): void {
  // Flush first. Lines that did not fit on a full disk are still in memory, and the sender's retries must not add the
  // same events again and again.
  history.flush();
  const sieve = compileLogLineFilter(leaveOut);
  for (const [tag, own] of Map.groupBy(events, (event) => event.tag.slice(0, TAG_CHARS_MAX))) {
    // The pseudo-container gets a name that no real container can have, which shows that the lines were received over
    // the network.
    const place = { namespace: pod.namespace, pod: pod.name, podUid: pod.uid };
    const run = { ...place, container: `${protocol}:${tag}`, attempt: 0 };
    const lines = own.map(({ atMs, record, isError = false }): ContainerLogLine => ({
      // A missing timestamp, or one in the wrong unit, is replaced by the current time. Some such values could not even
      // be read back from the history.
      atUs: Math.round((atMs > 0 && atMs <= nowMs + AHEAD_MS_MAX ? atMs : nowMs) * 1000),
      stream: isError ? 'stderr' : 'stdout',
      text: textOf(record),
    }));
    const source = history.sourceOf(run, pod);
    history.append(source, sieve.keep(lines).map(cut), '');
    source.isGone = true;
  }
  history.flush();
}

/** Converts an OpenTelemetry log record into an event that is tagged with its service. */
export function otlpRecordToLogEvent({
  service,
  atUs,
  severity,
  isError,
  body,
  attributes,
}: OtlpLogRecord): ReceivedLogEvent {
  const message = typeof body === 'string' ? body : JSON.stringify(body);
  const others = { ...(severity !== '' && { severity }), ...attributes };
  return { tag: service, atMs: atUs / 1000, isError, record: body === null ? others : { ...others, message } };
}

function cut(line: ContainerLogLine): ContainerLogLine {
  const rest = line.text.slice(LOG_LINE_CHARS_MAX);
  return rest === ''
    ? line
    : { ...line, text: line.text.slice(0, LOG_LINE_CHARS_MAX) + truncationMarker(Buffer.byteLength(rest)) };
}

/** Formats a record as a line: the message, followed by the other fields as JSON. */
function textOf(record: Record<string, unknown>): string {
  const field = TEXT_FIELDS.find((name) => typeof record[name] === 'string');
  const { [field ?? '']: message, ...rest } = record;
  const others = Object.keys(rest).length === 0 ? '' : JSON.stringify(rest);
  const text = field === undefined ? others : `${String(message).trimEnd()}${others === '' ? '' : ` ${others}`}`;
  // The history keeps one line for each event, so line feeds become separators that are shown as line breaks.
  return text.replaceAll(/\r?\n/g, '\u2028');
}
