/**
 * Writes a WriteRequest of remote write 1.0 as protobuf.
 * Source: Prometheus 3, prompb/remote.proto and types.proto.
 */
import { ProtobufWriter } from '#src/base/protobuf.ts';
import { type SeriesLabels, STALE_MARKER, STALE_NAN_BITS } from '../series/series.ts';

export interface OutgoingSeries {
  labels: SeriesLabels;
  samples: readonly { timeMs: number; value: number }[];
}

/** Writes a request. Labels are in the order of their names, without empty ones. */
export function encodeRemoteWriteRequest(series: readonly OutgoingSeries[]): Uint8Array {
  const writer = new ProtobufWriter(16_384);
  for (const { labels, samples } of series)
    writer.message(1, () => {
      for (const name of Object.keys(labels).toSorted()) {
        const value = labels[name] ?? '';
        if (value !== '') writer.message(1, () => writer.text(1, name).text(2, value));
      }
      for (const { timeMs, value } of samples)
        writer.message(2, () => {
          if (value === STALE_MARKER) writer.fixed64(1, STALE_NAN_BITS);
          else writer.double(1, value);
          writer.varint(2, Math.max(0, Math.round(timeMs)));
        });
    });
  return writer.done();
}
