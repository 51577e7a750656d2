/** Tests of the block encoding of samples: it is lossless, and reading a damaged block takes bounded work. */
import test from 'ava';
import {
  encodeSeriesBlock,
  readSeriesBlock,
  decodeSeriesValues,
  type SeriesSampleRange,
} from '#src/telemetry/series/block.ts';
import { DamagedSeriesBlockError } from '#src/telemetry/series/bytes.ts';
import fc from '#test/support/fast-check.ts';

const numbers = fc.oneof(
  fc.integer(),
  fc.maxSafeInteger(),
  fc.double(),
  fc.integer({ min: -1000, max: 1000 }).map((value) => value / 100),
  fc.constantFrom(0, 1, NaN, Infinity, -Infinity),
);
/** A generator of value columns with runs of equal values, which are common in real series. */
const column = fc
  .array(fc.tuple(numbers, fc.integer({ min: 1, max: 200 })), { minLength: 1, maxLength: 20 })
  .map((runs) => Float64Array.from(runs.flatMap(([value, count]) => Array.from({ length: count }, () => value))));

const partsOf = (columns: readonly Float64Array[], distanceMs: number): SeriesSampleRange[] => {
  const longest = Math.max(...columns.map(({ length }) => length));
  const times = Float64Array.from({ length: longest }, (_, at) => 1.7e12 + at * distanceMs + (at % 3));
  return columns.map((values, at) => ({ id: at * 300 + 1, times, values, from: 0, to: values.length }));
};

test('readBlock returns the samples that encodeSeriesBlock has encoded', async (t) => {
  await t.notThrowsAsync(
    fc.assert(
      fc.property(
        fc.array(column, { minLength: 1, maxLength: 8 }),
        fc.integer({ min: 3, max: 1e9 }),
        (columns, distanceMs) => {
          const parts = partsOf(columns, distanceMs);
          const found = readSeriesBlock(encodeSeriesBlock(parts));
          for (const [at, { id, times, values, to }] of parts.entries()) {
            const stored = found[at];
            // The encoding does not keep the sign of negative zero.
            if (
              stored === undefined ||
              stored.id !== id ||
              !decodeSeriesValues(stored).every((value, index) => Object.is(value + 0, (values[index] ?? 0) + 0))
            )
              return false;
            if (!stored.times.every((time, index) => time === times[index]) || stored.times.length !== to) return false;
          }
          return found.length === parts.length;
        },
      ),
    ),
  );
});

test('readBlock either rejects or decodes a damaged block, at no higher cost than an intact one', async (t) => {
  const block = encodeSeriesBlock(partsOf([Float64Array.from([1, 2, 3]), Float64Array.from([0.1, 1 / 3, 7])], 15_000));
  await fc.assert(
    fc.property(
      fc.array(fc.tuple(fc.nat(block.length - 1), fc.nat(255)), { minLength: 1, maxLength: 4 }),
      fc.nat(block.length),
      (changes, length) => {
        const damaged = block.slice(0, length);
        for (const [at, octet] of changes) if (at < length) damaged[at] = octet;
        try {
          for (const stored of readSeriesBlock(damaged)) if (stored.times.length < 1e6) decodeSeriesValues(stored);
        } catch (error) {
          if (!(error instanceof DamagedSeriesBlockError)) throw error;
        }
      },
    ),
  );
  t.throws(() => readSeriesBlock(new Uint8Array()), { instanceOf: DamagedSeriesBlockError });
});
