/**
 * The journal holds samples that are not in a block yet. They are written every minute as one block of all series, so
 * that a crash does not lose them.
 */
import { decodeSeriesValues, type EncodedSeries, type SeriesSampleRange } from './block.ts';
import type { CatalogSeries, SeriesCatalog } from './catalog.ts';
import { ScrapeAppender } from './open-samples.ts';

/** Returns the samples that arrived after the last journal entry. */
export function unjournaledSamples(catalog: SeriesCatalog): { parts: SeriesSampleRange[]; untilMs: number } {
  const parts: SeriesSampleRange[] = [];
  let untilMs = 0;
  for (const { id, open } of catalog.all()) {
    if (open === undefined || open.count === open.written) continue;
    parts.push({ id, times: open.column.times, values: open.values, from: open.written, to: open.count });
    untilMs = Math.max(untilMs, open.lastMs);
  }
  return { parts, untilMs };
}

interface Member {
  series: CatalogSeries;
  values: Float64Array;
}

/** Loads the samples of a journal block back into memory, one scrape at a time. */
export function replaySampleJournal(
  block: readonly EncodedSeries[],
  byId: ReadonlyMap<number, CatalogSeries>,
  fromMs: number,
): void {
  const columns = new Map<Float64Array, Member[]>();
  for (const stored of block) {
    const series = byId.get(stored.id);
    if (series === undefined) continue;
    const column = columns.get(stored.times) ?? [];
    column.push({ series, values: decodeSeriesValues(stored) });
    columns.set(stored.times, column);
  }
  for (const [times, members] of columns)
    for (const [at, time] of times.entries()) if (time >= fromMs) replayScrape(new ScrapeAppender(time), members, at);
}

/** This is a separate function because, as a nested loop, it would make V8 recompile all the loops for each scrape. */
function replayScrape(scrape: ScrapeAppender, members: readonly Member[], at: number): void {
  for (const { series, values } of members) {
    series.open ??= scrape.begin();
    scrape.add(series.open, values[at] ?? 0);
  }
}
