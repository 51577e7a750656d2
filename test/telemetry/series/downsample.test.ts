/** Tests of which old samples survive downsampling. */
import test from 'ava';
import { selectDownsampledIndices } from '#src/telemetry/series/downsample.ts';

const SCRAPE_MS = 15_000;

function keptOf(name: string, valueAt: (at: number) => number): number {
  const at = Array.from({ length: 240 }, (_, index) => index);
  const times = Float64Array.from(at, (index) => (index + 1) * SCRAPE_MS);
  return selectDownsampledIndices({ name, times, values: Float64Array.from(at, valueAt) }, 2 * SCRAPE_MS).length;
}

for (const [what, name, valueAt, want] of [
  ['a counter that only rises', 'x_total', (at) => at, 120],
  ['a counter that begins again: the last sample before and the first after stay', 'x_total', (at) => at % 51, 124],
  ['a counter that resets, under a name without a counter suffix', 'x', (at) => at % 51, 124],
  ['values that fall all the time, whatever the name says', 'x_total', (at) => at % 2, 120],
  ['a gauge', 'x', (at) => (at * 7) % 10, 120],
] as const satisfies [string, string, (at: number) => number, number][])
  test(`downsampling keeps ${want} of 240 samples: ${what}`, (t) => {
    t.is(keptOf(name, valueAt), want);
  });
