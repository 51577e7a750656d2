/**
 * The SQLite file of the series store: blocks of samples, the journal of samples that are not in a block yet, and the
 * labels of the series.
 * Owns: the tables; moving a damaged file aside.
 * Never: the block format (block.ts).
 */
import { existsSync, renameSync, rmSync, statfsSync } from 'node:fs';
import { dirname } from 'node:path';
import { DatabaseSync, type StatementSync } from 'node:sqlite';
import { errorMessageOf } from '#src/base/errors.ts';
import { encodeSeriesBlock, type SeriesSampleRange } from './block.ts';
import { encodeSeriesBlockSummary } from './outline.ts';

/** The schema version, incremented with every schema change. A file of another version is moved aside. */
const VERSION = 1;
/** The SQLite page size. Pages of 16 KB do not make any query faster. */
const PAGE_BYTES = 4096;
/** SQLite's write-ahead log is cut to this size after use. */
const LOG_BYTES_MAX = 8 << 20;

const TABLES = `
  CREATE TABLE IF NOT EXISTS series (id INTEGER PRIMARY KEY, key TEXT NOT NULL, since INTEGER NOT NULL, until INTEGER NOT NULL);
  CREATE TABLE IF NOT EXISTS metric (id INTEGER PRIMARY KEY, name TEXT NOT NULL UNIQUE);
  CREATE TABLE IF NOT EXISTS block (
    metric INTEGER NOT NULL, window INTEGER NOT NULL, level INTEGER NOT NULL, samples INTEGER NOT NULL, data BLOB NOT NULL,
    PRIMARY KEY (metric, window));
  CREATE INDEX IF NOT EXISTS block_by_age ON block (level, window);
  CREATE TABLE IF NOT EXISTS outline (
    metric INTEGER NOT NULL, window INTEGER NOT NULL, data BLOB NOT NULL, PRIMARY KEY (metric, window));
  CREATE TRIGGER IF NOT EXISTS block_removed AFTER DELETE ON block
    BEGIN DELETE FROM outline WHERE metric = OLD.metric AND window = OLD.window; END;
  CREATE TRIGGER IF NOT EXISTS block_replaced AFTER INSERT ON block
    BEGIN DELETE FROM outline WHERE metric = NEW.metric AND window = NEW.window; END;
  CREATE TABLE IF NOT EXISTS journal (id INTEGER PRIMARY KEY, until INTEGER NOT NULL, data BLOB NOT NULL);
`;

export interface SeriesRow {
  id: number;
  key: string;
  since: number;
  until: number;
}

export interface SeriesBlockRow {
  metric: number;
  window: number;
  level: number;
  samples: number;
  data: Uint8Array;
}

/**
 * A block's row without its samples. `data` is the block's outline (outline.ts), which blocks of earlier releases lack.
 */
export interface BlockSummaryRow {
  window: number;
  data: Uint8Array | null;
}

/** The results of the visits to sites. They are few, and a day of them says little, so they are kept for longer. */
export const LONG_KEPT_METRICS = ['kontiki_site_up', 'kontiki_site_visit_seconds'];
const IS_LONG_KEPT = `metric IN (SELECT id FROM metric WHERE name IN ('${LONG_KEPT_METRICS.join("', '")}'))`;

const STATEMENTS = {
  addSeries: 'INSERT OR REPLACE INTO series (id, key, since, until) VALUES (?, ?, ?, ?)',
  seenSeries: 'UPDATE series SET until = ? WHERE id = ?',
  removeSeries: 'DELETE FROM series WHERE id = ?',
  addMetric: 'INSERT INTO metric (name) VALUES (?) RETURNING id',
  putBlock: 'INSERT OR REPLACE INTO block (metric, window, level, samples, data) VALUES (?, ?, ?, ?, ?)',
  blocks:
    'SELECT metric, window, level, samples, data FROM block WHERE metric = ? AND window BETWEEN ? AND ? ORDER BY window',
  putOutline: 'INSERT INTO outline (metric, window, data) VALUES (?, ?, ?)',
  outlines: `SELECT block.window, outline.data FROM block LEFT JOIN outline USING (metric, window)
    WHERE block.metric = ? AND block.window BETWEEN ? AND ? ORDER BY block.window`,
  unthinned: 'SELECT metric, window FROM block WHERE level = 0 AND window <= ? ORDER BY window LIMIT 1',
  removeBlock: 'DELETE FROM block WHERE metric = ? AND window = ?',
  removeWindow: `DELETE FROM block WHERE level IN (0, 1) AND window = ? AND NOT ${IS_LONG_KEPT}`,
  removeLongKept: `DELETE FROM block WHERE ${IS_LONG_KEPT} AND window <= ?`,
  oldestLongKept: `SELECT window FROM block WHERE ${IS_LONG_KEPT} ORDER BY window LIMIT 1`,
  removeFrom: 'DELETE FROM block WHERE (level = 0 AND window >= ?) OR (level = 1 AND window >= ?)',
  newest: 'SELECT level, max(window) AS window FROM block GROUP BY level',
  oldest: `SELECT level, window FROM (SELECT level, window FROM block WHERE level = 0 AND NOT ${IS_LONG_KEPT} ORDER BY window LIMIT 1)
    UNION ALL SELECT level, window FROM (SELECT level, window FROM block WHERE level = 1 AND NOT ${IS_LONG_KEPT} ORDER BY window LIMIT 1)
    ORDER BY window LIMIT 1`,
  samples: 'SELECT coalesce(sum(samples), 0) AS samples FROM block',
  addJournal: 'INSERT INTO journal (until, data) VALUES (?, ?)',
  removeJournal: 'DELETE FROM journal WHERE until < ?',
  clearJournal: 'DELETE FROM journal',
  journal: 'SELECT data FROM journal ORDER BY id',
} as const;

export class SeriesDatabase {
  readonly #database: DatabaseSync;
  readonly #statements = new Map<string, StatementSync>();
  readonly #metrics = new Map<string, number>();

  /** Opens the database. @throws if the file is damaged or has another schema version */
  constructor(path: string) {
    this.#database = new DatabaseSync(path);
    try {
      this.#database
        .exec(`PRAGMA page_size = ${PAGE_BYTES}; PRAGMA auto_vacuum = INCREMENTAL; PRAGMA journal_mode = WAL;
        PRAGMA synchronous = NORMAL; PRAGMA journal_size_limit = ${LOG_BYTES_MAX}; PRAGMA cache_size = -4000;`);
      const version = this.#number('PRAGMA user_version');
      if (version !== 0 && version !== VERSION) throw new Error(`the file has version ${version}, not ${VERSION}`);
      this.#database.exec(`${TABLES} PRAGMA user_version = ${VERSION};`);
      for (const { id, name } of this.#database.prepare('SELECT id, name FROM metric').iterate())
        this.#metrics.set(String(name), Number(id));
    } catch (error) {
      this.#database.close();
      throw error;
    }
  }

  #number(sql: string): number {
    return Number(Object.values(this.#statement(sql).get() ?? {})[0] ?? 0);
  }

  #statement(sql: string): StatementSync {
    const known = this.#statements.get(sql);
    if (known !== undefined) return known;
    const statement = this.#database.prepare(sql);
    this.#statements.set(sql, statement);
    return statement;
  }

  run(name: keyof typeof STATEMENTS, ...values: (number | string | Uint8Array)[]): void {
    this.#statement(STATEMENTS[name]).run(...values);
  }

  /** Writes a block and its outline. Call it inside a transaction. */
  putBlock(
    { metric, window, level }: Pick<SeriesBlockRow, 'metric' | 'window' | 'level'>,
    parts: readonly SeriesSampleRange[],
  ): void {
    const samples = parts.reduce((sum, { from, to }) => sum + to - from, 0);
    this.run('putBlock', metric, window, level, samples, encodeSeriesBlock(parts));
    this.run('putOutline', metric, window, encodeSeriesBlockSummary(parts));
  }

  rows<T>(name: keyof typeof STATEMENTS, ...values: (number | string)[]): T[] {
    return this.#statement(STATEMENTS[name]).all(...values) as T[];
  }

  allSeries(): Iterable<SeriesRow> {
    return this.#database
      .prepare('SELECT id, key, since, until FROM series')
      .iterate() as Iterable<unknown> as Iterable<SeriesRow>;
  }

  /** Runs `work` as one transaction: all of its changes are kept, or none. */
  transaction(work: () => void): void {
    this.#database.exec('BEGIN IMMEDIATE');
    try {
      work();
      this.#database.exec('COMMIT');
    } catch (error) {
      // On a full disk, SQLite has already rolled the transaction back.
      if (this.#database.isTransaction) this.#database.exec('ROLLBACK');
      // Metric ids that were assigned in this transaction may have been rolled back.
      this.#metrics.clear();
      for (const { id, name } of this.#database.prepare('SELECT id, name FROM metric').all())
        this.#metrics.set(String(name), Number(id));
      throw error;
    }
  }

  metricId(name: string): number | undefined {
    return this.#metrics.get(name);
  }

  metricName(id: number): string {
    for (const [name, known] of this.#metrics) if (known === id) return name;
    return '';
  }

  /** Returns the id of a metric, which is added if it is new. Call it inside a transaction. */
  ensureMetric(name: string): number {
    const known = this.#metrics.get(name);
    if (known !== undefined) return known;
    const id = Number(this.rows<{ id: number }>('addMetric', name)[0]?.id);
    this.#metrics.set(name, id);
    return id;
  }

  /** The bytes in use. Free pages are not counted, since SQLite writes to them first. */
  bytes(): number {
    return (this.#number('PRAGMA page_count') - this.#number('PRAGMA freelist_count')) * PAGE_BYTES;
  }

  /** Returns up to `pages` free pages to the file system. */
  shrink(pages: number): void {
    if (this.#number('PRAGMA freelist_count') > 0) this.#database.exec(`PRAGMA incremental_vacuum(${pages})`);
  }

  close(): void {
    this.#database.close();
  }
}

const BESIDE = ['', '-wal', '-shm'];
const DAMAGED = '.damaged';

/** Renames a damaged file. It overwrites any earlier one, so the disk holds at most one damaged file. */
export function quarantineSeriesDatabase(path: string): string {
  for (const end of BESIDE) {
    rmSync(path + DAMAGED + end, { force: true });
    if (existsSync(path + end)) renameSync(path + end, path + DAMAGED + end);
  }
  return path + DAMAGED;
}

/** Returns the free space in MB on the disk that holds this file. */
export function freeDiskMb(path: string): number | 'an unknown number of' {
  try {
    const { bavail, bsize } = statfsSync(dirname(path));
    return Math.floor((bavail * bsize) / 2 ** 20);
  } catch {
    // The directory may no longer exist.
    return 'an unknown number of';
  }
}

/** Classifies a SQLite error as a damaged file, a lack of space or a bug. */
export function classifySeriesDbError(error: unknown): { kind: 'damaged' | 'no room' | 'mistake'; message: string } {
  const code = Number((error as { errcode?: number }).errcode ?? 0) & 255;
  const message = errorMessageOf(error);
  // SQLITE_CORRUPT, SQLITE_NOTADB
  if (code === 11 || code === 26) return { kind: 'damaged', message };
  // SQLITE_BUSY, SQLITE_READONLY, SQLITE_IOERR, SQLITE_FULL, SQLITE_CANTOPEN
  if ([5, 8, 10, 13, 14].includes(code)) return { kind: 'no room', message };
  return { kind: 'mistake', message };
}
