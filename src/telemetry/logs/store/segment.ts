/**
 * A segment is one file of the log history: a SQLite database with a few hours of lines. Only the newest file is
 * written. The others are complete, and are deleted as a whole when they are too old or the disk space is used up.
 *
 * New lines are rows of `recent`. When a run has enough of them, they become a block (block.ts) with its terms in
 * `grams` (trigrams.ts). `sources` holds what is needed to resume reading after a restart, and each file starts with a
 * copy of those rows from the previous file.
 */
import { DatabaseSync, type StatementSync } from 'node:sqlite';
import { KontikiError } from '#src/base/errors.ts';

/** The schema version. Increment it with every schema change, and keep reading the earlier versions. */
const FORMAT = 1;
const SCHEMA = `
  CREATE TABLE pods (id INTEGER PRIMARY KEY, uid TEXT UNIQUE, namespace TEXT, name TEXT, labels TEXT);
  CREATE TABLE sources (
    id INTEGER PRIMARY KEY, pod INTEGER, container TEXT, attempt INTEGER,
    next INTEGER,   -- the number of the line that comes next
    position TEXT,  -- where to read on
    note TEXT,      -- why this run began: how the one before ended
    began_us INTEGER,
    UNIQUE (pod, container, attempt)
  );
  CREATE TABLE recent (
    source INTEGER, number INTEGER, at_us INTEGER, is_error INTEGER, text TEXT, PRIMARY KEY (source, number)
  ) WITHOUT ROWID;
  CREATE TABLE blocks (
    id INTEGER PRIMARY KEY, source INTEGER, first INTEGER, lines INTEGER, from_us INTEGER, to_us INTEGER, data BLOB
  );
  CREATE INDEX blocks_by_time ON blocks (to_us, from_us, source, first);
  CREATE INDEX blocks_by_source ON blocks (source, first, lines);
  CREATE VIRTUAL TABLE grams USING fts5(terms, content='', detail=none, columnsize=0, tokenize='ascii');
  CREATE TABLE sent (destination TEXT, source INTEGER, next INTEGER, PRIMARY KEY (destination, source)) WITHOUT ROWID;
  PRAGMA user_version = ${FORMAT};
`;
/** The time to wait for a lock: a reader in the same process may hold the file for a moment. */
const BUSY_MS = 5000;
const CACHE_KB = 2048;

export interface LogSegment {
  readonly path: string;
  /** Returns a statement, which is prepared once. */
  sql(text: string): StatementSync;
  /** Runs `act` as one transaction: all of its changes are kept, or none. */
  transaction(act: () => void): void;
  bytes(): number;
  /** Merges SQLite's auxiliary files into the database. Call it when no more lines will be added. */
  complete(): void;
  close(): void;
}

/** Opens a file. @throws LOGS_FORMAT when a newer release wrote it; errors of SQLite when it is damaged. */
export function openLogSegment(path: string, { isReadOnly }: { isReadOnly: boolean }): LogSegment {
  const database = new DatabaseSync(path, { readOnly: isReadOnly, timeout: BUSY_MS });
  try {
    database.exec(`PRAGMA cache_size = -${CACHE_KB}`);
    if (!isReadOnly) database.exec('PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL');
    const { user_version: format } = database.prepare('PRAGMA user_version').get() as { user_version: number };
    if (format > FORMAT)
      throw new KontikiError('LOGS_FORMAT', `${path} has the format ${format}; this release knows ${FORMAT}`, 'never');
    if (format === 0) database.exec(`BEGIN; ${SCHEMA} COMMIT`);
  } catch (error) {
    database.close();
    throw error;
  }
  const statements = new Map<string, StatementSync>();
  return {
    path,
    sql(text) {
      const known = statements.get(text);
      if (known !== undefined) return known;
      const made = database.prepare(text);
      statements.set(text, made);
      return made;
    },
    transaction(act) {
      database.exec('BEGIN IMMEDIATE');
      try {
        act();
        database.exec('COMMIT');
      } catch (error) {
        // After some errors, a full disk among them, SQLite has rolled back already.
        if (database.isTransaction) database.exec('ROLLBACK');
        throw error;
      }
    },
    bytes() {
      const { bytes } = database
        .prepare('SELECT page_count * page_size AS bytes FROM pragma_page_count, pragma_page_size')
        .get() as { bytes: number };
      return bytes;
    },
    complete() {
      statements.clear();
      database.exec('PRAGMA journal_mode = DELETE');
    },
    close: () => database.close(),
  };
}

const FULL = 13;
const DAMAGED = [11, 26];

/** Classifies a SQLite error as a full disk, a damaged file or something else. */
export function classifySqliteError(error: unknown): 'full' | 'damaged' | 'other' {
  const { errcode, code } = error as { errcode?: number; code?: string };
  // The lowest byte is SQLite's primary result code. The higher bytes hold the extended code.
  const kind = (errcode ?? 0) & 0xff;
  if (kind === FULL || code === 'ENOSPC') return 'full';
  return DAMAGED.includes(kind) ? 'damaged' : 'other';
}
