/**
 * The partial-success response for an exporter whose data was not all stored. The field numbers are the same for all
 * signals.
 */
import { ProtobufWriter } from '#src/base/protobuf.ts';

export interface RejectedDataPoints {
  /** The number of points that are lost. */
  points: number;
  message: string;
}

const isRejected = (kept: unknown): kept is RejectedDataPoints =>
  typeof kept === 'object' && kept !== null && 'points' in kept && Number(kept.points) > 0;

/** Encodes the protobuf response, which is empty if everything was stored. */
export function encodeOtlpPartialSuccess(kept: unknown): Uint8Array {
  if (!isRejected(kept)) return new Uint8Array();
  return new ProtobufWriter().message(1, (inner) => inner.varint(1, kept.points).text(2, kept.message)).done();
}

/** Encodes the JSON response. Only metrics report rejected points. */
export const encodeOtlpPartialSuccessJson = (kept: unknown): string =>
  JSON.stringify(
    isRejected(kept) ? { partialSuccess: { rejectedDataPoints: String(kept.points), errorMessage: kept.message } } : {},
  );
