/**
 * Receives samples by remote write 1.0, for example from agents outside the cluster, or by OpenTelemetry's protocol. A
 * rejected sample does not affect the others, and is reported to the sender. Source:
 * prometheus.io/docs/specs/prw/remote_write_spec.
 */
import snappy from 'snappyjs';
import { errorMessageOf } from '#src/base/errors.ts';
import type { RejectedDataPoints } from '../otlp/partial-success.ts';
import {
  decodeRemoteWriteRequest,
  type RemoteWriteRequest,
  RemoteWriteRequestProblem,
  type RemoteWriteSeries,
} from '../remote-write/read-request.ts';
import type { MetricMetadata } from '../scrape/exposition.ts';
import { SCRAPE_LIMITS } from '../scrape/target.ts';
import { DecodeBudgetError } from '#src/telemetry/decode-budget.ts';
import { type MetricSample, PUSHED_SAMPLE_AHEAD_MS_MAX, type SeriesStore } from '../series/series.ts';

/** The maximum number of distinct reasons in one response. */
const REASONS_MAX = 3;
/** The characters that separate names and values in the store (series/series.ts). */
const SEPARATOR = /[\u0000\u0001]/;

interface Receipt {
  /** The HTTP status. With 400, all samples are stored except those that the message counts. */
  status: 204 | 400 | 413;
  /** A description of what was rejected. */
  message: string;
}

interface Receiver {
  /** Handles a remote-write request. */
  receive(body: Uint8Array): Receipt;
  /** Stores samples that were received by another protocol. */
  keep(request: RemoteWriteRequest): RejectedDataPoints;
}

export function createSampleReceiver(options: {
  append: SeriesStore['appendSent'];
  metadata: (name: string, change: Partial<MetricMetadata>) => void;
  nowMs: () => number;
  /** The maximum age of the samples that are kept. */
  ageMsMax: number;
}): Receiver {
  const { append, metadata, nowMs, ageMsMax } = options;

  /** Stores the samples, and returns the number of rejected ones with the reasons. */
  function store({ series, metadata: told }: RemoteWriteRequest): { refused: number; reasons: Set<string> } {
    const reasons = new Set<string>();
    let refused = 0;
    const refuse = (count: number, why: string): void => {
      refused += count;
      if (reasons.size < REASONS_MAX) reasons.add(why);
    };
    const latestMs = nowMs() + PUSHED_SAMPLE_AHEAD_MS_MAX;
    const earliestMs = nowMs() - ageMsMax;
    const byTime = new Map<number, MetricSample[]>();
    for (const one of series) {
      const { labels, samples } = one;
      const problem = problemOf(one);
      if (problem !== undefined) {
        refuse(Math.max(1, samples.length), problem);
        continue;
      }
      for (const { timeMs, value } of samples) {
        if (timeMs > latestMs) refuse(1, `${labels['__name__']} has a sample ${AHEAD}`);
        else if (timeMs < earliestMs)
          refuse(1, `${labels['__name__']} has a sample older than the history, which keeps ${ageMsMax / 3_600_000} h`);
        else {
          const others = byTime.get(timeMs);
          if (others === undefined) byTime.set(timeMs, [{ labels, value }]);
          else others.push({ labels, value });
        }
      }
    }
    for (const { name, ...one } of told) metadata(name, one);
    for (const [timeMs, samples] of [...byTime].toSorted(([a], [b]) => a - b))
      append(timeMs, samples, ({ labels }, why) => refuse(1, `${labels['__name__']}: ${why}`));
    return { refused, reasons };
  }

  return {
    keep(request) {
      const { refused: points, reasons } = store(request);
      return { points, message: [...reasons].join('; ') };
    },
    receive(body) {
      try {
        const request = decodeRemoteWriteRequest(uncompressed(body));
        const count = request.series.reduce((sum, { samples }) => sum + samples.length, 0);
        const { samplesMax } = SCRAPE_LIMITS;
        if (count > samplesMax)
          throw new TooMuch(`a request has at most ${samplesMax} samples, and this one has ${count}`);
        const { refused, reasons } = store(request);
        if (refused === 0) return { status: 204, message: '' };
        return { status: 400, message: `${refused} of ${count} samples are not kept: ${[...reasons].join('; ')}` };
      } catch (error) {
        if (error instanceof TooMuch || error instanceof DecodeBudgetError)
          return { status: 413, message: error.message };
        if (error instanceof RemoteWriteRequestProblem) return { status: 400, message: error.message };
        throw error;
      }
    },
  };
}

const AHEAD = `more than ${PUSHED_SAMPLE_AHEAD_MS_MAX / 60_000} minutes ahead; compare the clock of the sender with that of this node`;

class TooMuch extends Error {}

function uncompressed(body: Uint8Array): Uint8Array {
  const { bodyBytesMax } = SCRAPE_LIMITS;
  if (lengthOf(body) > bodyBytesMax) throw new TooMuch(`a request has at most ${bodyBytesMax >> 20} MiB, uncompressed`);
  try {
    return snappy.uncompress(body);
  } catch (error) {
    throw new RemoteWriteRequestProblem(
      `the body must be compressed with Snappy, as a block: ${errorMessageOf(error)}`,
    );
  }
}

/** Reads the uncompressed length from the start of a Snappy block. */
function lengthOf(body: Uint8Array): number {
  let value = 0;
  let factor = 1;
  for (const byte of body.subarray(0, 5)) {
    value += (byte & 127) * factor;
    factor *= 128;
    if (byte < 128) return value;
  }
  return Infinity;
}

/**
 * Returns a user-facing description of what is wrong with a series. Names may contain any characters, as in Prometheus
 * 3.
 */
function problemOf({ labels, problem }: RemoteWriteSeries): string | undefined {
  const { labelsMax, labelNameLengthMax, labelValueLengthMax } = SCRAPE_LIMITS;
  const { __name__: metric = '' } = labels;
  const shown = metric.slice(0, 100);
  if (metric === '') return 'a series has no name (__name__)';
  if (problem !== undefined) return `${shown}: ${problem}`;
  const names = Object.keys(labels);
  if (names.length > labelsMax) return `${shown} has ${names.length} labels, more than ${labelsMax}`;
  for (const name of names) {
    const value = labels[name] ?? '';
    if (name === '') return `${shown} has a label without a name`;
    if (name.length > labelNameLengthMax)
      return `${shown} has a label whose name has more than ${labelNameLengthMax} characters`;
    if (value.length > labelValueLengthMax)
      return `the value of ${name} of ${shown} has more than ${labelValueLengthMax} characters`;
    if (SEPARATOR.test(name) || SEPARATOR.test(value))
      return `${shown} has a label with the character U+0000 or U+0001`;
  }
  return undefined;
}
