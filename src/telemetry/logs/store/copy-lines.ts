/**
 * Copies the lines of selected runs from one history file to another. The full-text index does not support deletion, so
 * lines are removed by copying the rest.
 */
import { unpackLogBlock } from './block.ts';
import type { TrigramIndexer } from './trigrams.ts';
import type { LogSegment } from './segment.ts';

const BLOCKS_PER_STEP = 8;

/**
 * Copies the lines of `sources`. `to` must be empty or hold the lines that precede those of `from`. Yields after each
 * short step.
 * @throws SQLite errors.
 */
export function* copyStoredLogLines(
  { from, to }: { from: LogSegment; to: LogSegment },
  sources: readonly number[],
  grams: TrigramIndexer,
): Generator<void> {
  to.transaction(() => copyRuns(from, to));
  for (const source of sources) {
    const rows = from.sql('SELECT * FROM recent WHERE source = ?').all(source);
    const add = to.sql('INSERT INTO recent VALUES (:source, :number, :at_us, :is_error, :text)');
    to.transaction(() => rows.forEach((row) => add.run(row)));
    yield;
    const blocks = from.sql('SELECT id FROM blocks WHERE source = ? ORDER BY first').all(source);
    while (blocks.length > 0) {
      const step = blocks.splice(0, BLOCKS_PER_STEP);
      to.transaction(() => step.forEach(({ id }) => copyBlock({ from, to }, Number(id), grams)));
      yield;
    }
  }
}

/**
 * Copies the rows of all container runs, even those without lines. If the next file gets damaged, reading resumes from
 * their saved positions.
 */
function copyRuns(from: LogSegment, to: LogSegment): void {
  // Container runs have the same ids in all history files, but each file assigns its own Pod ids.
  const addPod = to.sql(
    `INSERT INTO pods (uid, namespace, name, labels) VALUES (:uid, :namespace, :name, :labels)
    ON CONFLICT (uid) DO UPDATE SET labels = excluded.labels`,
  );
  for (const row of from.sql('SELECT uid, namespace, name, labels FROM pods').all()) addPod.run(row);
  const addRun = to.sql(
    `INSERT INTO sources
    VALUES (:id, (SELECT id FROM pods WHERE uid = :uid), :container, :attempt, :next, :position, :note, :began_us)
    ON CONFLICT (id) DO UPDATE SET next = excluded.next, position = excluded.position, note = excluded.note`,
  );
  const runs = from.sql(
    'SELECT sources.id, uid, container, attempt, next, position, note, began_us FROM sources JOIN pods ON pods.id = pod',
  );
  for (const row of runs.all()) addRun.run(row);
  const addSent = to.sql('INSERT OR REPLACE INTO sent VALUES (:destination, :source, :next)');
  for (const row of from.sql('SELECT * FROM sent').all()) addSent.run(row);
}

function copyBlock({ from, to }: { from: LogSegment; to: LogSegment }, id: number, grams: TrigramIndexer): void {
  const block = from.sql('SELECT source, first, lines, from_us, to_us, data FROM blocks WHERE id = ?').get(id)!;
  const { lastInsertRowid } = to
    .sql('INSERT INTO blocks VALUES (NULL, :source, :first, :lines, :from_us, :to_us, :data)')
    .run(block);
  const { texts } = unpackLogBlock(block['data'] as Uint8Array);
  to.sql('INSERT INTO grams (rowid, terms) VALUES (?, ?)').run(lastInsertRowid, grams.document(Buffer.from(texts)));
}
