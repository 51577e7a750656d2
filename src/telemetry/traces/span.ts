/** One step of a request, as OpenTelemetry reports it. */

export interface Span {
  /** The id of the trace: 32 hexadecimal digits. The ids of spans have 16. */
  traceId: string;
  spanId: string;
  /** The id of the span above this one; '' at the root. */
  parentId: string;
  name: string;
  service: string;
  /** The times of the step, in microseconds since 1970. */
  beganUs: number;
  endedUs: number;
  isError: boolean;
  /** The message of the span's status. */
  message: string;
  /** The attributes of the span and of its resource. */
  attributes: Record<string, unknown>;
}

/** A span as a search finds it, with its Pod. */
export interface FoundSpan extends Span {
  namespace: string;
  pod: string;
}

export interface TraceQuestion {
  traceId: string;
  /** The namespaces to search; without it, all. */
  namespaces?: string[] | undefined;
}
