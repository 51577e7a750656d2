/** The answer to an exporter of which not everything was kept. The fields have the same numbers for all signals. */
import { ProtobufWriter } from '#src/base/protobuf.ts';

export interface Rejected {
  /** The number of points that are lost. */
  points: number;
  message: string;
}

const isRejected = (kept: unknown): kept is Rejected =>
  typeof kept === 'object' && kept !== null && 'points' in kept && Number(kept.points) > 0;

/** Empty when all was kept. */
export function partialSuccess(kept: unknown): Uint8Array {
  if (!isRejected(kept)) return new Uint8Array();
  return new ProtobufWriter().message(1, (inner) => inner.varint(1, kept.points).text(2, kept.message)).done();
}

/** The same in JSON. Only metrics have points. */
export const partialSuccessJson = (kept: unknown): string =>
  JSON.stringify(
    isRejected(kept) ? { partialSuccess: { rejectedDataPoints: String(kept.points), errorMessage: kept.message } } : {},
  );
