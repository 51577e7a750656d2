/** Reads the requests of OpenTelemetry's exporters to /v1/metrics: ExportMetricsServiceRequest as protobuf or JSON. */
import { type ProtobufField, protobufFields } from '#src/base/protobuf.ts';
import {
  decodeOtlpAttributes,
  type OtlpAttributes,
  type OtlpJsonKeyValue,
  parseOtlpJsonAttributes,
  protobufFieldContents,
} from './values.ts';

export interface OtlpPoint {
  attributes: OtlpAttributes;
  /** The time of the point in milliseconds since 1970, or 0 if it is unknown. */
  timeMs: number;
  /** True if the exporter recorded no value for this data point. */
  isGap: boolean;
  /** The value of a gauge or a sum. */
  value?: number;
  count?: number;
  sum?: number | undefined;
  /**
   * The upper bounds of a histogram's buckets. `buckets` holds the count of each bucket, and has one more entry than
   * `bounds`.
   */
  bounds?: number[];
  buckets?: number[];
  quantiles?: { quantile: number; value: number }[];
}

export type OtlpMetricKind = 'gauge' | 'sum' | 'histogram' | 'exponentialHistogram' | 'summary';

export interface OtlpMetric {
  name: string;
  description: string;
  unit: string;
  kind: OtlpMetricKind;
  /** True if the values never decrease, as with a counter. */
  isMonotonic: boolean;
  /** True if each point holds only the change since the previous point. */
  isDelta: boolean;
  points: OtlpPoint[];
}

export interface ResourceMetrics {
  resource: OtlpAttributes;
  metrics: OtlpMetric[];
}

const DELTA = 1;
/** Maps the protobuf field number of a metric's data to its kind. */
const KINDS: Readonly<Record<number, OtlpMetricKind>> = {
  5: 'gauge',
  7: 'sum',
  9: 'histogram',
  10: 'exponentialHistogram',
  11: 'summary',
};

/** Parses an OTLP metrics request in protobuf. @throws Error if the body is not a valid request. */
export const parseOtlpMetricsProtobuf = (body: Uint8Array): ResourceMetrics[] =>
  protobufFieldContents(body, 1).map((resourceMetrics) => ({
    resource: decodeOtlpAttributes(
      protobufFieldContents(resourceMetrics, 1).flatMap((one) => protobufFieldContents(one, 1)),
    ),
    metrics: protobufFieldContents(resourceMetrics, 2).flatMap((scope) =>
      protobufFieldContents(scope, 2).map((one) => metricOf(one)),
    ),
  }));

function metricOf(message: Uint8Array): OtlpMetric {
  const metric: OtlpMetric = {
    name: '',
    description: '',
    unit: '',
    kind: 'gauge',
    isMonotonic: false,
    isDelta: false,
    points: [],
  };
  for (const { number, bytes } of protobufFields(message)) {
    const kind = KINDS[number];
    if (number === 1) metric.name = bytes.toString('utf8');
    else if (number === 2) metric.description = bytes.toString('utf8');
    else if (number === 3) metric.unit = bytes.toString('utf8');
    else if (kind !== undefined) {
      metric.kind = kind;
      for (const field of protobufFields(bytes))
        if (field.number === 1) metric.points.push(pointOf(field.bytes, kind));
        else if (field.number === 2) metric.isDelta = Number(field.value) === DELTA;
        else if (field.number === 3) metric.isMonotonic = field.value === 1n;
    }
  }
  return metric;
}

const doubleOf = (bits: bigint): number => new Float64Array(new BigUint64Array([bits]).buffer)[0] ?? 0;
const msOf = (nanos: bigint): number => Number(nanos / 1_000_000n);

/** Decodes a repeated number, which is either packed into one bytes field or sent as one field per value. */
const numbersIn = ({ bytes, value }: ProtobufField): bigint[] => {
  if (bytes.length === 0) return [value];
  return Array.from({ length: bytes.length / 8 }, (_, i) => bytes.readBigUInt64LE(i * 8));
};

/**
 * Decodes a data point. The field numbers differ by kind: a histogram has its attributes in field 9, other points in
 * field 7.
 */
function pointOf(message: Uint8Array, kind: OtlpMetricKind): OtlpPoint {
  const isNumber = kind === 'gauge' || kind === 'sum';
  const isHistogram = kind === 'histogram';
  const fields = [...protobufFields(message)];
  const last = (number: number): bigint | undefined => fields.findLast((one) => one.number === number)?.value;
  const all = (number: number): ProtobufField[] => fields.filter((one) => one.number === number);
  const common = {
    attributes: decodeOtlpAttributes(
      protobufFieldContents(message, isHistogram ? 9 : kind === 'exponentialHistogram' ? 1 : 7),
    ),
    timeMs: msOf(last(3) ?? 0n),
    isGap: ((last(isHistogram || kind === 'exponentialHistogram' ? 10 : 8) ?? 0n) & 1n) === 1n,
  };
  if (isNumber) {
    const integer = last(6);
    return { ...common, value: integer === undefined ? doubleOf(last(4) ?? 0n) : Number(BigInt.asIntN(64, integer)) };
  }
  const sum = last(5);
  const counted = { ...common, count: Number(last(4) ?? 0n), sum: sum === undefined ? undefined : doubleOf(sum) };
  if (isHistogram)
    return {
      ...counted,
      bounds: all(7).flatMap(numbersIn).map(doubleOf),
      buckets: all(6)
        .flatMap(numbersIn)
        .map((one) => Number(one)),
    };
  if (kind !== 'summary') return counted;
  const quantiles = all(6).map(({ bytes }) => {
    const parts = new Map([...protobufFields(bytes)].map(({ number, value }) => [number, doubleOf(value)]));
    return { quantile: parts.get(1) ?? 0, value: parts.get(2) ?? 0 };
  });
  return { ...counted, sum: counted.sum ?? 0, quantiles };
}

type Whole = string | number;

interface JsonPoint {
  attributes?: OtlpJsonKeyValue[];
  timeUnixNano?: Whole;
  flags?: number;
  asDouble?: number | string;
  asInt?: Whole;
  count?: Whole;
  sum?: number;
  bucketCounts?: Whole[];
  explicitBounds?: number[];
  quantileValues?: { quantile?: number; value?: number }[];
}

interface JsonData {
  dataPoints?: JsonPoint[];
  aggregationTemporality?: number;
  isMonotonic?: boolean;
}

type JsonMetric = { name?: string; description?: string; unit?: string } & { [kind in OtlpMetricKind]?: JsonData };

interface JsonRequest {
  resourceMetrics?: { resource?: { attributes?: OtlpJsonKeyValue[] }; scopeMetrics?: { metrics?: JsonMetric[] }[] }[];
}

/** Parses an OTLP metrics request in JSON. @throws Error if the text is not a valid request. */
export function parseOtlpMetricsJson(text: string): ResourceMetrics[] {
  const { resourceMetrics = [] } = JSON.parse(text) as JsonRequest;
  return resourceMetrics.map(({ resource, scopeMetrics = [] }) => ({
    resource: parseOtlpJsonAttributes(resource?.attributes),
    metrics: scopeMetrics.flatMap(({ metrics = [] }) => metrics.map((one) => metricOfJson(one))),
  }));
}

function metricOfJson(given: JsonMetric): OtlpMetric {
  const kind = Object.values(KINDS).find((one) => given[one] !== undefined) ?? 'gauge';
  const { dataPoints = [], aggregationTemporality, isMonotonic = false } = given[kind] ?? {};
  return {
    name: given.name ?? '',
    description: given.description ?? '',
    unit: given.unit ?? '',
    kind,
    isMonotonic,
    isDelta: aggregationTemporality === DELTA,
    points: dataPoints.map((one) => ({
      attributes: parseOtlpJsonAttributes(one.attributes),
      timeMs: msOf(BigInt(one.timeUnixNano ?? 0)),
      isGap: ((one.flags ?? 0) & 1) === 1,
      value: Number(one.asInt ?? one.asDouble ?? 0),
      count: Number(one.count ?? 0),
      sum: one.sum ?? (kind === 'summary' ? 0 : undefined),
      bounds: one.explicitBounds ?? [],
      buckets: (one.bucketCounts ?? []).map(Number),
      quantiles: (one.quantileValues ?? []).map(({ quantile = 0, value = 0 }) => ({ quantile, value })),
    })),
  };
}
