/** Stores the last day's spans in a separate database. */
import { rmSync } from 'node:fs';
import { DatabaseSync } from 'node:sqlite';
import { fairShareSizeLimit } from '#src/telemetry/fair-share.ts';
import type { StoredTraceSpan, TraceSearchRequest, TraceSpan } from './span.ts';
import { expiryCutoffMs, type ClockReading } from '#src/base/stored-time.ts';

const KEPT_MS = 24 * 3_600_000;
const FOUND_MAX = 10_000;
/**
 * When the database is full, it is pruned to this fraction of its size limit. The largest namespaces lose their oldest
 * spans.
 */
const PART_KEPT = 0.9;
/**
 * The schema version. Increment it with every change. A file of an earlier release is removed, because it holds only
 * one day of spans.
 */
const FORMAT = 1;

interface SpanStore {
  add(spans: readonly TraceSpan[], of: { namespace: string; pod: string }): void;
  /** Finds the spans of a trace, sorted by start time. */
  find(question: TraceSearchRequest): StoredTraceSpan[];
  tidy(): void;
  close(): void;
}

/** Opens the database. A damaged file is removed. */
export function openSpanStore(
  path: string,
  { bytesMax, now }: { bytesMax: number; now: () => ClockReading },
): SpanStore {
  const database = opened(path);
  const numberOf = (sql: string): number => Number(Object.values(database.prepare(sql).get() ?? {})[0] ?? 0);
  const add = database.prepare('INSERT OR REPLACE INTO spans VALUES (?, ?, ?, ?, ?, ?)');
  return {
    add(spans, { namespace, pod }) {
      database.exec('BEGIN');
      try {
        for (const span of spans) add.run(span.traceId, span.spanId, namespace, pod, now().nowMs, JSON.stringify(span));
        database.exec('COMMIT');
      } catch (error) {
        // On a full disk, SQLite has already rolled the transaction back.
        if (database.isTransaction) database.exec('ROLLBACK');
        throw error;
      }
    },
    find({ traceId, namespaces }) {
      const rows = database
        .prepare('SELECT namespace, pod, span FROM spans WHERE trace = ? LIMIT ?')
        .all(traceId, FOUND_MAX);
      return rows
        .map((row) => ({
          ...(JSON.parse(String(row['span'])) as TraceSpan),
          namespace: String(row['namespace']),
          pod: String(row['pod']),
        }))
        .filter(({ namespace }) => namespaces?.includes(namespace) !== false)
        .toSorted((a, b) => a.beganUs - b.beganUs);
    },
    tidy() {
      database.prepare('DELETE FROM spans WHERE at_ms < ?').run(expiryCutoffMs(KEPT_MS, now()));
      const pages = numberOf('PRAGMA page_count') - numberOf('PRAGMA freelist_count');
      const usedBytes = pages * numberOf('PRAGMA page_size');
      if (usedBytes >= bytesMax) shrink(database, (bytesMax * PART_KEPT) / usedBytes);
    },
    close: () => database.close(),
  };
}

function shrink(database: DatabaseSync, partKept: number): void {
  const users = database
    .prepare('SELECT namespace, count(*) AS spans, sum(octet_length(span)) AS bytes FROM spans GROUP BY namespace')
    .all() as { namespace: string; spans: number; bytes: number }[];
  const sizes = users.map(({ bytes }) => bytes);
  const share = fairShareSizeLimit(sizes, sizes.reduce((sum, bytes) => sum + bytes, 0) * partKept);
  const removeOldest = database.prepare(
    'DELETE FROM spans WHERE (trace, id) IN (SELECT trace, id FROM spans WHERE namespace = ? ORDER BY at_ms LIMIT ?)',
  );
  for (const { namespace, spans, bytes } of users)
    if (bytes > share) removeOldest.run(namespace, Math.ceil(spans * (1 - share / bytes)));
}

function opened(path: string): DatabaseSync {
  try {
    return ready(path);
  } catch {
    for (const end of ['', '-wal', '-shm']) rmSync(path + end, { force: true });
    return ready(path);
  }
}

function ready(path: string): DatabaseSync {
  const database = new DatabaseSync(path);
  try {
    database.exec('PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL; PRAGMA cache_size = -1024');
    const { user_version: format } = database.prepare('PRAGMA user_version').get() as { user_version: number };
    if (format !== 0 && format !== FORMAT) throw new Error(`it has the format ${format}`);
    database.exec(`
      CREATE TABLE IF NOT EXISTS spans (
        trace TEXT, id TEXT, namespace TEXT, pod TEXT, at_ms INTEGER, span TEXT, PRIMARY KEY (trace, id)
      ) WITHOUT ROWID;
      CREATE INDEX IF NOT EXISTS spans_by_time ON spans (at_ms);
      PRAGMA user_version = ${FORMAT}`);
    return database;
  } catch (error) {
    database.close();
    throw error;
  }
}
