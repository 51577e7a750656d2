/** The types of a line that a container wrote, and of the container's run. */

/** A time in microseconds since 1970, which a JavaScript number represents exactly. */
export type EpochMicros = number;

export type LogStreamName = 'stdout' | 'stderr';

export interface ContainerLogLine {
  atUs: EpochMicros;
  stream: LogStreamName;
  text: string;
}

/** One run of a container. Each restart begins a new run with a different `attempt`. */
export interface ContainerRun {
  namespace: string;
  pod: string;
  podUid: string;
  container: string;
  attempt: number;
}

/** A stored log line, as searches and senders receive it. */
export interface StoredLogLine extends ContainerLogLine {
  /** The number of the line in its run, counted from 0 without gaps. */
  number: number;
  /** The node-local id of the container run that wrote the line. */
  source: number;
}

/** The maximum number of characters in a line. Longer lines are truncated and marked. */
export const LOG_LINE_CHARS_MAX = 256 * 1024;

/** Returns the marker that replaces truncated text. */
export const truncationMarker = (leftOut: number): string => ` … (${leftOut} more bytes were left out)`;

export interface ReceivedLogEvent {
  /** The Fluentd tag: the name that the sender gives to its lines. */
  tag: string;
  /** The time of the event; 0 when it is unknown. */
  atMs: number;
  record: Record<string, unknown>;
  isError?: boolean;
}
