/** Searches all of this node's log files for the newest matching lines. Long searches yield to other work. */
import { createRealTimeSlicer } from '#src/telemetry/series/time-slices.ts';
import type { EpochMicros, StoredLogLine } from '../line.ts';
import { logBlockLines, unpackLogBlock } from './block.ts';
import type { LogHistory } from './history.ts';
import { type CompiledLogSearch, compileLogSearch } from './line-match.ts';
import type { LogSegment } from './segment.ts';
import { containerRunStartFromRow, type DescribedContainerRun } from './sources.ts';

/** How long to search before yielding to other work. */
const SLICE_MS = 15;
/** The time after which a search ends with the lines that it has found. */
const SEARCH_MS_MAX = 20_000;

export interface LogSearchCriteria {
  isSought: (run: DescribedContainerRun) => boolean;
  sinceUs: EpochMicros;
  untilUs: EpochMicros;
  search?: string;
  regexp?: string;
  /** The maximum number of lines in the result. The newest lines are kept. */
  linesMax: number;
}

export interface LogSearchResult {
  /** The lines that match, the oldest first. */
  lines: (StoredLogLine & { run: DescribedContainerRun })[];
  /** The container runs that were searched, whether or not they have matching lines. */
  runs: DescribedContainerRun[];
  /** True if there may be more, older matching lines. */
  isCut: boolean;
}

/** Searches all files. @throws LOGS_PATTERN; errors of SQLite when a file is damaged. */
export async function searchLogHistory(history: LogHistory, sought: LogSearchCriteria): Promise<LogSearchResult> {
  const match = compileLogSearch(sought, history.grams);
  const finder = new Finder(sought, match);
  try {
    history.flush();
  } catch {
    // On a full disk the newest lines stay in memory. The other lines can still be searched.
  }
  const begunMs = performance.now();
  const slices = createRealTimeSlicer(SLICE_MS);
  const searchSegment = async (segment: LogSegment): Promise<void> => {
    for (const _ of finder.searchSegment(segment)) {
      if (!slices.isOver(1)) continue;
      await slices.next();
      if (performance.now() - begunMs < SEARCH_MS_MAX) continue;
      finder.isCut = true;
      return;
    }
  };
  const release = history.hold();
  try {
    await searchSegment(history.current());
    for (const segment of history.earlier(sought.sinceUs)) {
      if (performance.now() - begunMs > SEARCH_MS_MAX) break;
      await searchSegment(segment);
    }
  } finally {
    release();
  }
  return finder.found();
}

class Finder {
  isCut = false;
  readonly #sought: LogSearchCriteria;
  readonly #match: CompiledLogSearch;
  readonly #runs = new Map<string, DescribedContainerRun>();
  #lines: LogSearchResult['lines'] = [];
  /** Lines older than this time are skipped, because enough newer ones have been found. */
  #floorUs: EpochMicros;

  constructor(sought: LogSearchCriteria, match: CompiledLogSearch) {
    this.#sought = sought;
    this.#match = match;
    this.#floorUs = sought.sinceUs;
  }

  *searchSegment(segment: LogSegment): Generator<void> {
    const runs = this.#runsOf(segment);
    if (runs.size === 0) return;
    yield* this.#searchRecent(segment, runs);
    const { query } = this.#match;
    const only = query === undefined ? '' : 'AND id IN (SELECT rowid FROM grams WHERE grams MATCH ?)';
    const blocks = segment
      .sql(`SELECT id, source, first, to_us FROM blocks WHERE to_us >= ? AND from_us <= ? ${only} ORDER BY to_us DESC`)
      .all(this.#sought.sinceUs, this.#sought.untilUs, ...(query === undefined ? [] : [query]));
    for (const row of blocks) {
      const run = runs.get(Number(row['source']));
      if (run === undefined) continue;
      if (Number(row['to_us']) < this.#floorUs) {
        this.isCut = true;
        return;
      }
      const { data } = segment.sql('SELECT data FROM blocks WHERE id = ?').get(row['id'] ?? null) ?? {};
      const block = unpackLogBlock(data as Uint8Array);
      const places = this.#match.find?.(block.texts);
      if (places?.length !== 0) {
        const lines = logBlockLines(block);
        const first = Number(row['first']);
        const source = Number(row['source']);
        for (const at of places ?? lines.keys()) {
          const line = lines[at];
          if (line !== undefined) this.#take({ ...line, number: first + at, source, run });
        }
      }
      yield;
    }
  }

  *#searchRecent(segment: LogSegment, runs: ReadonlyMap<number, DescribedContainerRun>): Generator<void> {
    const { sinceUs, untilUs } = this.#sought;
    for (const [source, run] of runs) {
      const rows = segment
        .sql('SELECT number, at_us, is_error, text FROM recent WHERE source = ? AND at_us BETWEEN ? AND ?')
        .all(source, sinceUs, untilUs);
      const places = this.#match.find?.(rows.map(({ text }) => text).join('\n'));
      for (const at of places ?? rows.keys()) {
        const { number, at_us: atUs, is_error: isError, text } = rows[at] ?? {};
        const stream = isError === 1 ? 'stderr' : 'stdout';
        this.#take({ atUs: Number(atUs), stream, text: String(text), number: Number(number), source, run });
      }
      yield;
    }
  }

  #runsOf(segment: LogSegment): Map<number, DescribedContainerRun> {
    const found = new Map<number, DescribedContainerRun>();
    const rows = segment
      .sql('SELECT sources.*, uid, namespace, name, labels FROM sources JOIN pods ON pods.id = pod')
      .all();
    for (const row of rows) {
      const run: DescribedContainerRun = {
        namespace: String(row['namespace']),
        pod: String(row['name']),
        podUid: String(row['uid']),
        container: String(row['container']),
        attempt: Number(row['attempt']),
        labels: JSON.parse(String(row['labels'])) as Record<string, string>,
        ...containerRunStartFromRow(row),
      };
      if (!this.#sought.isSought(run)) continue;
      const key = `${run.podUid}/${run.container}/${run.attempt}`;
      const known = this.#runs.get(key) ?? run;
      this.#runs.set(key, known);
      found.set(Number(row['id']), known);
    }
    return found;
  }

  #take(line: LogSearchResult['lines'][number]): void {
    const { untilUs, linesMax } = this.#sought;
    if (line.atUs < this.#floorUs || line.atUs > untilUs) {
      if (line.atUs >= this.#sought.sinceUs && line.atUs <= untilUs) this.isCut = true;
      return;
    }
    this.#lines.push(line);
    if (this.#lines.length >= 2 * linesMax + 100) this.#cut();
  }

  #cut(): void {
    const { linesMax } = this.#sought;
    this.#lines.sort((a, b) => a.atUs - b.atUs || a.source - b.source || a.number - b.number);
    if (this.#lines.length <= linesMax) return;
    this.isCut = true;
    this.#lines = this.#lines.slice(-linesMax);
    this.#floorUs = this.#lines[0]?.atUs ?? this.#floorUs;
  }

  found(): LogSearchResult {
    this.#cut();
    return { lines: this.#lines, runs: [...this.#runs.values()], isCut: this.isCut };
  }
}
