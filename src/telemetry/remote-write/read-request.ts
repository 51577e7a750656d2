/** Reads a WriteRequest of remote write 1.0. Source: Prometheus 3, prompb/remote.proto and types.proto. */
import { isUtf8 } from 'node:buffer';
import { isKontikiError } from '#src/base/errors.ts';
import { protobufFields, ProtobufReader } from '#src/base/protobuf.ts';
import { DECODED_BYTES, DecodeBudget } from '#src/telemetry/decode-budget.ts';
import { STALE_MARKER, STALE_NAN_BITS } from '../series/series.ts';

/** An error in the sender's request. */
export class RemoteWriteRequestProblem extends Error {}

export interface RemoteWriteSeries {
  labels: Record<string, string>;
  samples: { timeMs: number; value: number }[];
  /** A user-facing description of what is wrong with the series. If set, the series is not stored. */
  problem?: string;
}

export interface RemoteWriteMetadata {
  name: string;
  type: string;
  help: string;
  unit: string;
}

export interface RemoteWriteRequest {
  series: RemoteWriteSeries[];
  metadata: RemoteWriteMetadata[];
}

/** The metric types, indexed by their protobuf enum value. */
const TYPES = ['unknown', 'counter', 'gauge', 'histogram', 'gaugehistogram', 'summary', 'info', 'stateset'];

/** Decodes a remote-write request. @throws RemoteWriteRequestProblem if it is not valid; DecodeBudgetError. */
export function decodeRemoteWriteRequest(bytes: Uint8Array): RemoteWriteRequest {
  const found: RemoteWriteRequest = { series: [], metadata: [] };
  const reader = new ProtobufReader(bytes);
  const budget = new DecodeBudget();
  try {
    while (reader.next()) {
      budget.spend(DECODED_BYTES.item);
      if (reader.field === 1) found.series.push(seriesOf(reader.bytes(), budget));
      else if (reader.field === 3) found.metadata.push(metadataOf(reader.bytes()));
      else reader.skip();
    }
  } catch (error) {
    if (isKontikiError(error, 'PROTOBUF'))
      throw new RemoteWriteRequestProblem(`the request is no proper protobuf: ${error.message}`);
    throw error;
  }
  return found;
}

const HISTOGRAMS = 4;

function seriesOf(bytes: Uint8Array, budget: DecodeBudget): RemoteWriteSeries {
  const series: RemoteWriteSeries = { labels: {}, samples: [] };
  const reader = new ProtobufReader(bytes);
  while (reader.next()) {
    budget.spend(DECODED_BYTES.value);
    if (reader.field === 1) labelOf(reader.bytes(), series);
    else if (reader.field === 2) series.samples.push(sampleOf(reader.bytes()));
    else {
      if (reader.field === HISTOGRAMS)
        series.problem = 'native histograms are not kept; let the sender use classic ones';
      reader.skip();
    }
  }
  return series;
}

function labelOf(bytes: Uint8Array, series: RemoteWriteSeries): void {
  let name = '';
  let value = '';
  const reader = new ProtobufReader(bytes);
  while (reader.next()) {
    if (reader.field === 1) name = reader.text();
    else if (reader.field === 2) value = reader.text();
    else reader.skip();
  }
  // Invalid UTF-8 decodes to U+FFFD, but that character may also occur legitimately.
  const isWrong = `${name}${value}`.includes('\uFFFD') && protobufFields(bytes).some((one) => !isUtf8(one.bytes));
  if (isWrong) series.problem = 'its labels are not all UTF-8';
  if (Object.hasOwn(series.labels, name)) series.problem = `the label '${name.slice(0, 100)}' occurs twice`;
  // An empty label is the same as a missing one.
  if (value !== '') series.labels[name] = value;
}

function isStale(sample: Uint8Array): boolean {
  return protobufFields(sample).some(({ number, value }) => number === 1 && value === STALE_NAN_BITS);
}

function sampleOf(bytes: Uint8Array): RemoteWriteSeries['samples'][number] {
  const sample: RemoteWriteSeries['samples'][number] = { timeMs: 0, value: 0 };
  const reader = new ProtobufReader(bytes);
  while (reader.next()) {
    if (reader.field === 1) sample.value = reader.double();
    else if (reader.field === 2) sample.timeMs = reader.number();
    else reader.skip();
  }
  if (Number.isNaN(sample.value) && isStale(bytes)) sample.value = STALE_MARKER;
  return sample;
}

function metadataOf(bytes: Uint8Array): RemoteWriteMetadata {
  const found = { name: '', type: 'unknown', help: '', unit: '' };
  const reader = new ProtobufReader(bytes);
  while (reader.next()) {
    if (reader.field === 1) found.type = TYPES[reader.number()] ?? 'unknown';
    else if (reader.field === 2) found.name = reader.text();
    else if (reader.field === 4) found.help = reader.text();
    else if (reader.field === 5) found.unit = reader.text();
    else reader.skip();
  }
  return found;
}
