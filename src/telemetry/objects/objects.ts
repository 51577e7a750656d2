/**
 * Stores the last day's history of the cluster's objects. A server's node sends the previous version of each changed
 * object (src/dashboard/past/recorder.ts), so a past state is the present state with the later changes undone. An idle
 * cluster therefore takes no space, and the oldest changes can be deleted at any time.
 *
 * The file is a SQLite database. Its table `changes` has a row for each change, at the revision of the object's first
 * write within a few seconds. `was` is zstd-compressed JSON. It is NULL if the object did not exist, or if `note`
 * (JSON) gives the reason why it is not stored.
 */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { constants, zstdCompressSync, zstdDecompressSync } from 'node:zlib';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { createLoop } from '#src/base/loop.ts';
import type {
  ChangesBetweenRequest,
  ChangesBetweenResponse,
  ObjectChangeInPeriod,
  ObjectChangesRequest,
  ObjectHistoryRange,
  ObjectsAtTimeRequest,
  ObjectsAtTimeResponse,
  PreviousObjectVersion,
} from '#src/telemetry/object-requests.ts';
import { OBJECT_HISTORY_MB_DEFAULT } from '#src/telemetry/settings.ts';
import type { TelemetrySubsystem, TelemetrySubsystemOptions } from '#src/telemetry/telemetry.ts';
import { expiryCutoffMs, isInFuture, watchClockJumps, type ClockReading } from '#src/base/stored-time.ts';

/** The schema version. Increment it with every schema change, and keep reading the earlier versions. */
const FORMAT = 1;
const SCHEMA = `
  CREATE TABLE changes (revision INTEGER PRIMARY KEY, at_ms INTEGER, key TEXT, was BLOB, note TEXT);
  CREATE INDEX changes_by_key ON changes (key, revision);
  CREATE INDEX changes_by_time ON changes (at_ms, revision);
  -- One row: objects are known since this time, and all changes up to this revision are kept.
  CREATE TABLE reach (since_ms INTEGER, revision INTEGER);
  PRAGMA user_version = ${FORMAT};
`;
const TIDY_MS = 60_000;
/** The fraction of the changes that is deleted, oldest first, when they take too much space. */
const PART_REMOVED = 0.1;
/**
 * The interval at which the covered revision is saved. Node Leases advance it even in an idle cluster. The store
 * retains five minutes of changes, from which a restarted node resumes.
 */
const NOTE_REVISION_MS = 120_000;
/** The maximum amount of object text in one response. */
const TEXT_CHARS_MAX = 24 * 1024 * 1024;
const ASK_NODE_MS = 5_000;

export function createObjectHistorySubsystem({
  directory,
  settings,
  clock,
  log,
  askNode,
}: TelemetrySubsystemOptions): TelemetrySubsystem {
  const { maxObjectsMb = OBJECT_HISTORY_MB_DEFAULT } = settings;
  const path = join(directory, 'objects.db');
  if (maxObjectsMb === 0) {
    remove(path);
    return { questions: {}, close: () => undefined };
  }
  const history = openObjectHistory(path, {
    bytesMax: maxObjectsMb * 1024 * 1024,
    ageMsMax: settings.maxAgeHours * 3_600_000,
    now: watchClockJumps(clock),
  });
  const tidying = createLoop({
    clock,
    run: () => history.tidy(),
    pauseMs: TIDY_MS,
    failed: (error) =>
      log.warn('failed to remove expired entries from the object history', { error: errorMessageOf(error) }),
    log,
    problem: {
      part: 'object-history',
      effect: 'The history of objects grows past its limit.',
      remedy: 'Check the free space and the permissions of the data directory.',
    },
  });

  /**
   * Asks the node for its latest changes, so that the next response includes them. Otherwise the response would be a
   * few seconds out of date.
   */
  const catchUp = async (): Promise<void> => {
    await askNode('objects.record', null, { timeoutMs: ASK_NODE_MS }).catch((error: unknown) =>
      log.debug('failed to refresh the history of API objects; the dashboard may lack the latest changes', {
        error: errorMessageOf(error),
      }),
    );
  };

  tidying.start();
  return {
    questions: {
      'objects.reach': () => history.reach(),
      'objects.begin': (body) => history.begin(body as ObjectHistoryRange),
      'objects.add': (body) => history.add(body as ObjectChangesRequest),
      async 'objects.then'(body) {
        await catchUp();
        return history.at(body as ObjectsAtTimeRequest);
      },
      async 'objects.between'(body) {
        await catchUp();
        return history.between(body as ChangesBetweenRequest);
      },
    },
    close() {
      tidying.stop();
      history.close();
    },
  };
}

interface ObjectHistory {
  reach(): ObjectHistoryRange | null;
  /** Clears the history and restarts it at this revision, because the earlier changes are unknown. */
  begin(at: ObjectHistoryRange): void;
  add(added: ObjectChangesRequest): void;
  at(question: ObjectsAtTimeRequest): ObjectsAtTimeResponse;
  between(question: ChangesBetweenRequest): ChangesBetweenResponse;
  tidy(): void;
  close(): void;
}

/** Opens the database. A file that is damaged or from a newer release is removed. */
export function openObjectHistory(
  path: string,
  { bytesMax, ageMsMax, now }: { bytesMax: number; ageMsMax: number; now: () => ClockReading },
): ObjectHistory {
  const nowMs = (): number => now().nowMs;
  const database = opened(path);
  const numberOf = (sql: string, ...given: (number | string)[]): number =>
    Number(Object.values(database.prepare(sql).get(...given) ?? {})[0] ?? 0);
  const add = database.prepare('INSERT OR REPLACE INTO changes VALUES (?, ?, ?, ?, ?)');
  const next = database.prepare(
    'SELECT was, note FROM changes WHERE key = ? AND revision > ? ORDER BY revision LIMIT 1',
  );
  const noted = database.prepare('SELECT note FROM changes WHERE key = ? AND revision > ? AND revision <= ?');
  let reach = reachIn(database);
  let notedMs = nowMs();

  function store(): void {
    if (reach !== null)
      database.prepare('UPDATE reach SET since_ms = ?, revision = ?').run(reach.sinceMs, reach.revision);
    notedMs = nowMs();
  }

  function together(act: () => void): void {
    database.exec('BEGIN');
    try {
      act();
      database.exec('COMMIT');
    } catch (error) {
      // On a full disk, SQLite has already rolled the transaction back.
      if (database.isTransaction) database.exec('ROLLBACK');
      throw error;
    }
  }

  /** Returns the revision of the last recorded change at or before this time. */
  function revisionAt(atMs: number): number {
    if (reach === null || atMs < reach.sinceMs)
      throw new KontikiError('OBJECTS_FORGOTTEN', 'the objects of that time are not kept here', 'elsewhere');
    return numberOf('SELECT revision FROM changes WHERE at_ms <= ? ORDER BY at_ms DESC, revision DESC LIMIT 1', atMs);
  }

  return {
    reach: () => reach,
    begin(at) {
      together(() => {
        database.exec('DELETE FROM changes; DELETE FROM reach');
        database.prepare('INSERT INTO reach VALUES (?, ?)').run(at.sinceMs, at.revision);
      });
      reach = { ...at };
    },
    add({ changes, through }) {
      if (reach === null) throw new KontikiError('OBJECTS_FORGOTTEN', 'nothing was begun', 'later');
      if (changes.length > 0)
        together(() => {
          for (const { revision, atMs, key, was } of changes) {
            const { text, ...note } = was;
            const has = Object.keys(note).length > 0;
            add.run(revision, atMs, key, text === null ? null : packed(text), has ? JSON.stringify(note) : null);
          }
        });
      if (through === undefined) return;
      reach.revision = through.revision;
      if (changes.length > 0 || nowMs() - notedMs >= NOTE_REVISION_MS) store();
    },
    at({ atMs, from, to }) {
      const rows = database
        .prepare(
          `SELECT key, was, note, min(revision) FROM changes WHERE revision > ? AND key >= ? AND key < ?
          GROUP BY key ORDER BY key`,
        )
        .iterate(revisionAt(atMs), from, to);
      const changed: ObjectsAtTimeResponse['changed'] = [];
      let chars = 0;
      for (const row of rows) {
        const was = wasOf(row);
        chars += was.text?.length ?? 0;
        if (chars > TEXT_CHARS_MAX) return { changed, isCut: true };
        changed.push({ key: String(row['key']), was });
      }
      return { changed, isCut: false };
    },
    between({ fromMs, untilMs, ranges, max }) {
      const from = revisionAt(fromMs);
      const until = revisionAt(Math.max(fromMs, untilMs));
      const where = ranges.map(() => '(key >= ? AND key < ?)').join(' OR ') || '0';
      const rows = database
        .prepare(
          `SELECT key, min(at_ms) AS first_ms, max(at_ms) AS last_ms FROM changes
          WHERE revision > ? AND revision <= ? AND (${where}) GROUP BY key ORDER BY last_ms DESC LIMIT ?`,
        )
        .all(from, until, ...ranges.flatMap((range) => [range.from, range.to]), max + 1);
      const changed: ObjectChangeInPeriod[] = [];
      let chars = 0;
      for (const row of rows.slice(0, max)) {
        const key = String(row['key']);
        const before = next.get(key, from);
        const after = next.get(key, until);
        const one: ObjectChangeInPeriod = {
          key,
          firstMs: Number(row['first_ms']),
          lastMs: Number(row['last_ms']),
          before: wasOf(before ?? {}),
          ...(after !== undefined && { after: wasOf(after) }),
          entries: [...new Set(noted.all(key, from, until).flatMap((other) => noteOf(other).entries ?? []))],
        };
        chars += (one.before.text?.length ?? 0) + (one.after?.text?.length ?? 0);
        if (chars > TEXT_CHARS_MAX) return { changed, isCut: true };
        changed.push(one);
      }
      return { changed, isCut: rows.length > max };
    },
    tidy() {
      if (reach === null) return;
      // The history was started while the clock was too far ahead. Unless its start time is reset, every change
      // recorded since the clock was corrected would appear to precede the start.
      if (isInFuture(reach.sinceMs, nowMs())) {
        reach.sinceMs = Math.min(nowMs(), numberOf('SELECT min(at_ms) - 1 FROM changes') || Infinity);
        store();
      }
      let sinceMs = Math.max(reach.sinceMs, expiryCutoffMs(ageMsMax, now()));
      const pages = numberOf('PRAGMA page_count') - numberOf('PRAGMA freelist_count');
      if (pages * numberOf('PRAGMA page_size') > bytesMax) {
        const count = Math.ceil(numberOf('SELECT count(*) FROM changes') * PART_REMOVED);
        const at = numberOf('SELECT at_ms FROM changes ORDER BY at_ms LIMIT 1 OFFSET ?', Math.max(0, count - 1));
        sinceMs = Math.max(sinceMs, at);
      }
      // A change at exactly `sinceMs` can be deleted too, because the state from that time on does not depend on it.
      const { changes } = database.prepare('DELETE FROM changes WHERE at_ms <= ?').run(sinceMs);
      if (sinceMs === reach.sinceMs) return;
      reach.sinceMs = sinceMs;
      if (Number(changes) > 0) store();
    },
    close() {
      try {
        store();
      } finally {
        database.close();
      }
    },
  };
}

/** Each call allocates a chunk for its output, by default of 16 KiB. Most objects need a twentieth of that. */
const packed = (text: string): Uint8Array =>
  zstdCompressSync(text, { chunkSize: 1024, params: { [constants.ZSTD_c_compressionLevel]: 3 } });

type Row = Record<string, unknown>;

const noteOf = ({ note }: Row): Omit<PreviousObjectVersion, 'text'> =>
  typeof note === 'string' ? (JSON.parse(note) as Omit<PreviousObjectVersion, 'text'>) : {};

const wasOf = (row: Row): PreviousObjectVersion => ({
  text: row['was'] instanceof Uint8Array ? zstdDecompressSync(row['was']).toString('utf8') : null,
  ...noteOf(row),
});

function reachIn(database: DatabaseSync): ObjectHistoryRange | null {
  const row = database.prepare('SELECT since_ms, revision FROM reach').get();
  return row === undefined ? null : { sinceMs: Number(row['since_ms']), revision: Number(row['revision']) };
}

function opened(path: string): DatabaseSync {
  try {
    return ready(path);
  } catch {
    remove(path);
    return ready(path);
  }
}

function remove(path: string): void {
  for (const end of ['', '-wal', '-shm']) rmSync(path + end, { force: true });
}

function ready(path: string): DatabaseSync {
  const database = new DatabaseSync(path);
  try {
    database.exec('PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL; PRAGMA cache_size = -1024');
    const { user_version: format } = database.prepare('PRAGMA user_version').get() as { user_version: number };
    if (format > FORMAT) throw new Error(`it has the format ${format}`);
    if (format === 0) database.exec(`BEGIN; ${SCHEMA} COMMIT`);
    return database;
  } catch (error) {
    database.close();
    throw error;
  }
}
