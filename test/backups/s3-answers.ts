/** Parts for tests that put answers of their own between the S3 client and a server. */
import type { Clock } from '#src/base/ports/clock.ts';
import type { HttpFetchResult } from '#src/base/ports/http.ts';
import { createClock } from '#src/drivers/clock.ts';

/** The real time, with timers that fire at once. */
export const hurriedClock: Clock = {
  ...createClock(),
  after: (_ms: number, fire: () => void) => ({ cancel: clearImmediate.bind(undefined, setImmediate(fire)) }),
};

export const refusal = (status: number, code: string, message = ''): HttpFetchResult => ({
  status,
  headers: {},
  body: new TextEncoder().encode(
    `<?xml version="1.0"?>\n<Error><Code>${code}</Code><Message>${message}</Message></Error>`,
  ),
});
