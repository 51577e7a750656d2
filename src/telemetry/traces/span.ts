/** A span: one step of a traced request, as OpenTelemetry reports it. */

export interface TraceSpan {
  /** The id of the trace: 32 hexadecimal digits. The ids of spans have 16. */
  traceId: string;
  spanId: string;
  /** The id of the parent span, or '' for the root span. */
  parentId: string;
  name: string;
  service: string;
  /** The start and end of the span, in microseconds since 1970. */
  beganUs: number;
  endedUs: number;
  isError: boolean;
  /** The message of the span's status. */
  message: string;
  /** The attributes of the span and of its resource. */
  attributes: Record<string, unknown>;
}

/** A span in a search result, with its Pod. */
export interface StoredTraceSpan extends TraceSpan {
  namespace: string;
  pod: string;
}

export interface TraceSearchRequest {
  traceId: string;
  /** The namespaces to search. If absent, all are searched. */
  namespaces?: string[] | undefined;
}
