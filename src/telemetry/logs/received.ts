/** Turns events from elsewhere into lines of the history, as if a container of that Pod had written them. */
import type { LogRecord } from '#src/telemetry/otlp/records.ts';
import type { PodFacts } from '#src/telemetry/pod-facts.ts';
import { sieveOf } from './files/leave-out.ts';
import { cutMark, type Line, LINE_CHARS_MAX, type ReceivedEvent } from './line.ts';
import type { History } from './store/history.ts';

const TEXT_FIELDS = ['message', 'log', 'msg', 'MESSAGE'];

/** The most characters of a sender's name; the rest is cut. */
const TAG_CHARS_MAX = 200;

/** The clocks of senders may differ by this. */
const AHEAD_MS_MAX = 86_400_000;

export interface Received {
  /** The protocol by which the events came. */
  protocol: 'forward' | 'otlp';
  pod: PodFacts;
  leaveOut: string;
  nowMs: number;
}

/** Keeps the events. Faults: errors of SQLite; then the sender tries again. */
export function keepReceived(
  history: History,
  events: readonly ReceivedEvent[],
  { protocol, pod, leaveOut, nowMs }: Received,
): void {
  // What a full disk did not take waits in memory: the same events, which the sender repeats, must not be added again and again.
  history.flush();
  const sieve = sieveOf(leaveOut);
  for (const [tag, own] of Map.groupBy(events, (event) => event.tag.slice(0, TAG_CHARS_MAX))) {
    // No container has such a name, so the name shows where the lines come from.
    const place = { namespace: pod.namespace, pod: pod.name, podUid: pod.uid };
    const run = { ...place, container: `${protocol}:${tag}`, attempt: 0 };
    const lines = own.map(({ atMs, record, isError = false }): Line => ({
      // A time in a wrong unit, or none at all, is no time. The history could not even read some of them again.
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

/** Turns a record of OpenTelemetry into an event of its service. */
export function eventOf({ service, atUs, severity, isError, body, attributes }: LogRecord): ReceivedEvent {
  const message = typeof body === 'string' ? body : JSON.stringify(body);
  const others = { ...(severity !== '' && { severity }), ...attributes };
  return { tag: service, atMs: atUs / 1000, isError, record: body === null ? others : { ...others, message } };
}

function cut(line: Line): Line {
  const rest = line.text.slice(LINE_CHARS_MAX);
  return rest === '' ? line : { ...line, text: line.text.slice(0, LINE_CHARS_MAX) + cutMark(Buffer.byteLength(rest)) };
}

/** The text of a line: the message, and the other fields as JSON behind it. */
function textOf(record: Record<string, unknown>): string {
  const field = TEXT_FIELDS.find((name) => typeof record[name] === 'string');
  const { [field ?? '']: message, ...rest } = record;
  const others = Object.keys(rest).length === 0 ? '' : JSON.stringify(rest);
  const text = field === undefined ? others : `${String(message).trimEnd()}${others === '' ? '' : ` ${others}`}`;
  // The history keeps one line for each event, so line feeds become separators that are shown as line breaks.
  return text.replaceAll(/\r?\n/g, '\u2028');
}
