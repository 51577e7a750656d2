/** Reads the requests of OpenTelemetry's exporters to /v1/traces: ExportTraceServiceRequest as protobuf or JSON. */
import { type ProtobufField, protobufFields } from '#src/base/protobuf.ts';
import {
  decodeOtlpAttributes,
  type OtlpAttributes,
  type OtlpJsonKeyValue,
  otlpNanosToMicros,
  otlpServiceName,
  parseOtlpJsonAttributes,
  protobufFieldContents,
} from '#src/telemetry/otlp/values.ts';
import type { TraceSpan } from './span.ts';

const ERROR = 2;

/** Parses an OTLP trace request in protobuf. @throws Error if the body is not a valid request. */
export function parseOtlpSpansProtobuf(body: Uint8Array): TraceSpan[] {
  return protobufFieldContents(body, 1).flatMap((resourceSpans) => {
    const resource = protobufFieldContents(resourceSpans, 1).flatMap((one) => protobufFieldContents(one, 1));
    const common = decodeOtlpAttributes(resource);
    return protobufFieldContents(resourceSpans, 2).flatMap((scope) =>
      protobufFieldContents(scope, 2).map((span) => spanOf(span, common)),
    );
  });
}

function spanOf(message: Uint8Array, common: OtlpAttributes): TraceSpan {
  const fields = new Map<number, ProtobufField>();
  for (const field of protobufFields(message)) fields.set(field.number, field);
  const hex = (field: number): string => fields.get(field)?.bytes.toString('hex') ?? '';
  const micros = (field: number): number => otlpNanosToMicros(fields.get(field)?.value);
  const status = [...protobufFields(fields.get(15)?.bytes ?? Buffer.alloc(0))];
  return checked({
    traceId: hex(1),
    spanId: hex(2),
    parentId: hex(4),
    name: fields.get(5)?.bytes.toString('utf8') ?? '',
    service: otlpServiceName(common),
    beganUs: micros(7),
    endedUs: micros(8),
    isError: status.some(({ number, value }) => number === 3 && Number(value) === ERROR),
    message: status.find(({ number }) => number === 2)?.bytes.toString('utf8') ?? '',
    attributes: { ...common, ...decodeOtlpAttributes(protobufFieldContents(message, 9)) },
  });
}

interface JsonSpan {
  traceId?: string;
  spanId?: string;
  parentSpanId?: string;
  name?: string;
  startTimeUnixNano?: string | number;
  endTimeUnixNano?: string | number;
  status?: { code?: number; message?: string };
  attributes?: OtlpJsonKeyValue[];
}
interface JsonRequest {
  resourceSpans?: { resource?: { attributes?: OtlpJsonKeyValue[] }; scopeSpans?: { spans?: JsonSpan[] }[] }[];
}

/** Parses an OTLP trace request in JSON. @throws Error if the text is not a valid request. */
export function parseOtlpSpansJson(text: string): TraceSpan[] {
  const { resourceSpans = [] } = JSON.parse(text) as JsonRequest;
  return resourceSpans.flatMap(({ resource, scopeSpans = [] }) => {
    const common = parseOtlpJsonAttributes(resource?.attributes);
    return scopeSpans.flatMap(({ spans = [] }) =>
      spans.map((span) =>
        checked({
          traceId: (span.traceId ?? '').toLowerCase(),
          spanId: (span.spanId ?? '').toLowerCase(),
          parentId: (span.parentSpanId ?? '').toLowerCase(),
          name: span.name ?? '',
          service: otlpServiceName(common),
          beganUs: otlpNanosToMicros(span.startTimeUnixNano),
          endedUs: otlpNanosToMicros(span.endTimeUnixNano),
          isError: span.status?.code === ERROR,
          message: span.status?.message ?? '',
          attributes: { ...common, ...parseOtlpJsonAttributes(span.attributes) },
        }),
      ),
    );
  });
}

function checked(span: TraceSpan): TraceSpan {
  if (!/^[0-9a-f]{32}$/.test(span.traceId))
    throw new Error(`'${span.traceId}' is no id of a trace: 32 hexadecimal digits`);
  if (!/^[0-9a-f]{16}$/.test(span.spanId))
    throw new Error(`'${span.spanId}' is no id of a span: 16 hexadecimal digits`);
  return span;
}
