/** Searches all of this node's log files for the newest matching lines. Long searches yield to other work. */
import { realTimeSlices } from '#src/telemetry/series/time-slices.ts';
import type { FoundLine, Micros } from '../line.ts';
import { linesOf, unpackBlock } from './block.ts';
import type { History } from './history.ts';
import { type Match, matchOf } from './line-match.ts';
import type { Segment } from './segment.ts';
import { begunOf, type Run } from './sources.ts';

/** How long to search before yielding to other work. */
const SLICE_MS = 15;
/** The time after which a search ends with the lines that it has found. */
const SEARCH_MS_MAX = 20_000;

export interface Sought {
  isSought: (run: Run) => boolean;
  sinceUs: Micros;
  untilUs: Micros;
  search?: string;
  regexp?: string;
  /** The maximum number of lines in the result. The newest lines are kept. */
  linesMax: number;
}

export interface Found {
  /** The lines that match, the oldest first. */
  lines: (FoundLine & { run: Run })[];
  /** The runs that were searched, whether or not they have matching lines. */
  runs: Run[];
  /** True if there may be more, older matching lines. */
  isCut: boolean;
}

/** Searches all files. Faults: LOGS_PATTERN; errors of SQLite when a file is damaged. */
export async function searchHistory(history: History, sought: Sought): Promise<Found> {
  const match = matchOf(sought, history.grams);
  const finder = new Finder(sought, match);
  try {
    history.flush();
  } catch {
    // On a full disk the newest lines stay in memory. The other lines can still be searched.
  }
  const begunMs = performance.now();
  const slices = realTimeSlices(SLICE_MS);
  const look = async (segment: Segment): Promise<void> => {
    for (const _ of finder.lookIn(segment)) {
      if (!slices.isOver(1)) continue;
      await slices.next();
      if (performance.now() - begunMs < SEARCH_MS_MAX) continue;
      finder.isCut = true;
      return;
    }
  };
  const release = history.hold();
  try {
    await look(history.current());
    for (const segment of history.earlier(sought.sinceUs)) {
      if (performance.now() - begunMs > SEARCH_MS_MAX) break;
      await look(segment);
    }
  } finally {
    release();
  }
  return finder.found();
}

class Finder {
  isCut = false;
  readonly #sought: Sought;
  readonly #match: Match;
  readonly #runs = new Map<string, Run>();
  #lines: Found['lines'] = [];
  /** Lines older than this time are skipped, because enough newer ones have been found. */
  #floorUs: Micros;

  constructor(sought: Sought, match: Match) {
    this.#sought = sought;
    this.#match = match;
    this.#floorUs = sought.sinceUs;
  }

  *lookIn(segment: Segment): Generator<void> {
    const runs = this.#runsOf(segment);
    if (runs.size === 0) return;
    yield* this.#lookAtRecent(segment, runs);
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
      const block = unpackBlock(data as Uint8Array);
      const places = this.#match.find?.(block.texts);
      if (places?.length !== 0) {
        const lines = linesOf(block);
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

  *#lookAtRecent(segment: Segment, runs: ReadonlyMap<number, Run>): Generator<void> {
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

  #runsOf(segment: Segment): Map<number, Run> {
    const found = new Map<number, Run>();
    const rows = segment
      .sql('SELECT sources.*, uid, namespace, name, labels FROM sources JOIN pods ON pods.id = pod')
      .all();
    for (const row of rows) {
      const run: Run = {
        namespace: String(row['namespace']),
        pod: String(row['name']),
        podUid: String(row['uid']),
        container: String(row['container']),
        attempt: Number(row['attempt']),
        labels: JSON.parse(String(row['labels'])) as Record<string, string>,
        ...begunOf(row),
      };
      if (!this.#sought.isSought(run)) continue;
      const key = `${run.podUid}/${run.container}/${run.attempt}`;
      const known = this.#runs.get(key) ?? run;
      this.#runs.set(key, known);
      found.set(Number(row['id']), known);
    }
    return found;
  }

  #take(line: Found['lines'][number]): void {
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

  found(): Found {
    this.#cut();
    return { lines: this.#lines, runs: [...this.#runs.values()], isCut: this.isCut };
  }
}
