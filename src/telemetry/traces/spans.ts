/** Reads the requests of OpenTelemetry's exporters to /v1/traces: ExportTraceServiceRequest as protobuf or JSON. */
import { type ProtobufField, protobufFields } from '#src/base/protobuf.ts';
import {
  type Attributes,
  attributesOf,
  attributesOfJson,
  inside,
  type JsonPair,
  microsOf,
  serviceOf,
} from '#src/telemetry/otlp/values.ts';
import type { Span } from './span.ts';

const ERROR = 2;

/** Reads a request in protobuf. @throws Error when the body is no such request. */
export function spansOfProtobuf(body: Uint8Array): Span[] {
  return inside(body, 1).flatMap((resourceSpans) => {
    const resource = inside(resourceSpans, 1).flatMap((one) => inside(one, 1));
    const common = attributesOf(resource);
    return inside(resourceSpans, 2).flatMap((scope) => inside(scope, 2).map((span) => spanOf(span, common)));
  });
}

function spanOf(message: Uint8Array, common: Attributes): Span {
  const fields = new Map<number, ProtobufField>();
  for (const field of protobufFields(message)) fields.set(field.number, field);
  const hex = (field: number): string => fields.get(field)?.bytes.toString('hex') ?? '';
  const micros = (field: number): number => microsOf(fields.get(field)?.value);
  const status = [...protobufFields(fields.get(15)?.bytes ?? Buffer.alloc(0))];
  return checked({
    traceId: hex(1),
    spanId: hex(2),
    parentId: hex(4),
    name: fields.get(5)?.bytes.toString('utf8') ?? '',
    service: serviceOf(common),
    beganUs: micros(7),
    endedUs: micros(8),
    isError: status.some(({ number, value }) => number === 3 && Number(value) === ERROR),
    message: status.find(({ number }) => number === 2)?.bytes.toString('utf8') ?? '',
    attributes: { ...common, ...attributesOf(inside(message, 9)) },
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
  attributes?: JsonPair[];
}
interface JsonRequest {
  resourceSpans?: { resource?: { attributes?: JsonPair[] }; scopeSpans?: { spans?: JsonSpan[] }[] }[];
}

/** Reads a request in JSON. @throws Error when the text is no such request. */
export function spansOfJson(text: string): Span[] {
  const { resourceSpans = [] } = JSON.parse(text) as JsonRequest;
  return resourceSpans.flatMap(({ resource, scopeSpans = [] }) => {
    const common = attributesOfJson(resource?.attributes);
    return scopeSpans.flatMap(({ spans = [] }) =>
      spans.map((span) =>
        checked({
          traceId: (span.traceId ?? '').toLowerCase(),
          spanId: (span.spanId ?? '').toLowerCase(),
          parentId: (span.parentSpanId ?? '').toLowerCase(),
          name: span.name ?? '',
          service: serviceOf(common),
          beganUs: microsOf(span.startTimeUnixNano),
          endedUs: microsOf(span.endTimeUnixNano),
          isError: span.status?.code === ERROR,
          message: span.status?.message ?? '',
          attributes: { ...common, ...attributesOfJson(span.attributes) },
        }),
      ),
    );
  });
}

function checked(span: Span): Span {
  if (!/^[0-9a-f]{32}$/.test(span.traceId))
    throw new Error(`'${span.traceId}' is no id of a trace: 32 hexadecimal digits`);
  if (!/^[0-9a-f]{16}$/.test(span.spanId))
    throw new Error(`'${span.spanId}' is no id of a span: 16 hexadecimal digits`);
  return span;
}
