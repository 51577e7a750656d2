/**
 * Stores the list of container runs in the log history files. Each new file starts with a copy of the runs that are
 * still active.
 */
import type { ContainerLogLine, ContainerRun, EpochMicros } from '../line.ts';
import type { LogSegment } from './segment.ts';

/** A container run with its metadata. */
export interface DescribedContainerRun extends ContainerRun {
  /** The labels of the Pod. */
  labels: Record<string, string>;
  begunUs?: EpochMicros;
  /** A description of how the previous run ended. */
  note?: string;
}

/** A container run whose lines are stored and numbered in the log history. */
export interface LogSource extends DescribedContainerRun {
  readonly id: number;
  /** The number of the next line. */
  next: number;
  /** The number of the run's first line in the current file. */
  begun: number;
  /** The position at which reading of the log resumes, in the format of its follower. */
  position: string | undefined;
  /** True when no more lines are expected. */
  isGone: boolean;
  pending: ContainerLogLine[];
  /** The number of lines and characters that are not yet compressed into a block, including unwritten lines. */
  loose: { lines: number; chars: number };
}

/** Reads all runs of a file. Each is marked `isGone` until its log is discovered again. */
export function readLogSources(segment: LogSegment): LogSource[] {
  const rows = segment
    .sql(
      `SELECT sources.*, uid, namespace, name, labels,
        (SELECT count(*) FROM recent WHERE source = sources.id) AS lines,
        (SELECT coalesce(sum(length(text)), 0) FROM recent WHERE source = sources.id) AS chars,
        coalesce((SELECT min(first) FROM blocks WHERE source = sources.id),
          (SELECT min(number) FROM recent WHERE source = sources.id), next) AS begun
      FROM sources JOIN pods ON pods.id = pod`,
    )
    .all();
  return rows.map((row) => ({
    id: Number(row['id']),
    podUid: String(row['uid']),
    namespace: String(row['namespace']),
    pod: String(row['name']),
    container: String(row['container']),
    attempt: Number(row['attempt']),
    next: Number(row['next']),
    begun: Number(row['begun']),
    isGone: true,
    pending: [],
    position: row['position'] === null ? undefined : String(row['position']),
    labels: JSON.parse(String(row['labels'])) as Record<string, string>,
    ...containerRunStartFromRow(row),
    loose: { lines: Number(row['lines']), chars: Number(row['chars']) },
  }));
}

/** Inserts the row of a new container run. The row of its Pod must already exist. */
export function insertLogSource(segment: LogSegment, { id, container, attempt, begunUs, podUid }: LogSource): void {
  segment
    .sql(
      `INSERT INTO sources (id, pod, container, attempt, next, began_us)
      SELECT ?, id, ?, ?, 0, ? FROM pods WHERE uid = ?`,
    )
    .run(id, container, attempt, begunUs ?? null, podUid);
}

/** Copies to the next history file the rows of the given container runs and the senders' positions in them. */
export function copyLogSources(from: LogSegment, to: LogSegment, ids: ReadonlySet<number>): void {
  const sources = from
    .sql('SELECT * FROM sources')
    .all()
    .filter(({ id }) => ids.has(Number(id)));
  const pods = new Set(sources.map(({ pod }) => pod));
  to.transaction(() => {
    for (const row of from.sql('SELECT * FROM pods').all()) if (pods.has(row['id'] ?? null)) insert(to, 'pods', row);
    for (const row of sources) insert(to, 'sources', row);
    for (const row of from.sql('SELECT * FROM sent').all())
      // The row with source 0 is always copied, because it records that the log destination has been used before.
      if (row['source'] === 0 || ids.has(Number(row['source']))) insert(to, 'sent', row);
  });
}

function insert(into: LogSegment, table: string, row: Record<string, unknown>): void {
  const names = Object.keys(row);
  into
    .sql(`INSERT INTO ${table} (${names.join(', ')}) VALUES (${names.map(() => '?').join(', ')})`)
    .run(...(Object.values(row) as (string | number | null)[]));
}

/** Reads from a row of `sources` the start time of a container run and the note on how the previous run ended. */
export const containerRunStartFromRow = (
  row: Record<string, unknown>,
): Pick<DescribedContainerRun, 'begunUs' | 'note'> => ({
  ...(row['began_us'] === null ? {} : { begunUs: Number(row['began_us']) }),
  ...(typeof row['note'] === 'string' ? { note: row['note'] } : {}),
});

export const containerRunKey = ({ podUid, container, attempt }: ContainerRun): string =>
  `${podUid}/${container}/${attempt}`;
