/**
 * The log history: the lines of a node's containers on disk. They are written in batches, survive restarts, and are
 * deleted by age and size.
 * Owns: the files in its directory; the line numbers. A run's lines and the position in its log are written together,
 * so that a crash neither loses nor duplicates a line.
 * Read next: segment.ts (one file), search.ts, ranges.ts (all lines in order, for senders), shrink.ts (the size limit).
 */
import { statSync } from 'node:fs';
import { setImmediate as nextTurn } from 'node:timers/promises';
import type { Log } from '#src/base/ports/log.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';
import { expiryCutoffMs, isPeriodicWorkDue, type ClockReading } from '#src/base/stored-time.ts';
import type { ContainerLogLine, ContainerRun, EpochMicros } from '../line.ts';
import {
  completeLogSegment,
  createNextLogSegment,
  finishLogFileReplacement,
  listLogFiles,
  LOG_FILE_COUNT,
  logFilePath,
  type LogHistoryLimits,
  quarantineDamagedLogFile,
  removeLogFile,
} from './files.ts';
import { createTrigramIndexer, type TrigramIndexer } from './trigrams.ts';
import { classifySqliteError, type LogSegment, openLogSegment } from './segment.ts';
import { shrinkLogHistory } from './shrink.ts';
import {
  containerRunKey,
  type DescribedContainerRun,
  insertLogSource,
  type LogSource,
  readLogSources,
} from './sources.ts';
import { hasEnoughLinesForLogBlock, writePendingLogLines } from './writing.ts';

const SET_ASIDE: ExpiringProblemKind = {
  part: 'log-history',
  effect: 'Older log lines of this node cannot be searched.',
  remedy: 'Check the disk.',
  afterMs: 0,
  expiresMs: 3_600_000,
};

export type { DescribedContainerRun as Run, LogSource as Source };

/** The maximum number of finished runs that are copied into a new file, because senders may still need them. */
const GONE_MAX = 1000;

export interface LoggedPodInfo {
  uid: string;
  namespace: string;
  name: string;
  labels: Record<string, string>;
}

export interface LogHistory {
  readonly grams: TrigramIndexer;
  readonly sources: ReadonlyMap<number, LogSource>;
  /** Returns the source of a container run, creating it if needed. A new run starts at `begunMs`, or now. */
  sourceOf(run: ContainerRun, pod: LoggedPodInfo, begunMs?: number): LogSource;
  /** Records how the previous run ended. */
  note(source: LogSource, why: string): void;
  /** Updates the labels of a Pod, which may change while it runs. */
  describe(pod: LoggedPodInfo): void;
  /**
   * Adds lines. They are written with the next flush, or at once if many are pending.
   * @throws SQLite errors. The lines then stay in memory, and the caller must add no more until a flush succeeds.
   */
  append(source: LogSource, lines: readonly ContainerLogLine[], position: string): void;
  /** Writes the pending lines. @throws errors of SQLite. */
  flush(): void;
  /** Whether the current file has reached its share of the size limit, so that `tidy` is due. */
  isFileFull(): boolean;
  /** Rotates to a new file when due, and deletes lines beyond the age and size limits. Calls must not overlap. */
  tidy(): Promise<void>;
  /** Deletes all completed files to free disk space for other uses. */
  makeRoom(): void;
  /** Stops all writing. Call it when the newest file is damaged, and then open the log history again. */
  abandon(): void;
  current(): LogSegment;
  /** Prevents rotation while a caller reads in slices. Returns the function that releases the hold. */
  hold(): () => void;
  /**
   * Returns the completed files that have lines since the given time, newest first. They stay readable while `tidy`
   * replaces them.
   */
  earlier(sinceUs?: EpochMicros): Iterable<LogSegment>;
  close(): void;
}

export interface LogHistoryOptions {
  directory: string;
  limits: LogHistoryLimits;
  now: () => ClockReading;
  log: Log;
}

/** Opens the history. @throws errors of SQLite, when not even a new file can be written. */
export function openLogHistory(options: LogHistoryOptions): LogHistory {
  return new StoredHistory(options);
}

class StoredHistory implements LogHistory {
  readonly grams = createTrigramIndexer();
  readonly sources = new Map<number, LogSource>();
  readonly #options: LogHistoryOptions;
  readonly #ids = new Map<string, number>();
  #segment: LogSegment;
  #begunMs: number;
  #pendingChars = 0;
  #holders = 0;
  #isClosed = false;

  constructor(options: LogHistoryOptions) {
    this.#options = options;
    finishLogFileReplacement(options.directory);
    this.#segment = this.#openNewest();
    this.#begunMs = statSync(this.#segment.path).birthtimeMs || options.now().nowMs;
  }

  /** Opens the newest file. The lines of a damaged file are lost; reading continues from the positions in the file before it. */
  #openNewest(): LogSegment {
    const { directory, now, log } = this.#options;
    const files = listLogFiles(directory);
    for (const { path, isDamaged } of files.toReversed()) {
      if (isDamaged) continue;
      try {
        const found = openLogSegment(path, { isReadOnly: false });
        this.#use(readLogSources(found));
        return path === files.at(-1)?.path ? found : this.#successorOf(found);
      } catch (error) {
        if (classifySqliteError(error) !== 'damaged') throw error;
        log.warn(
          'moved a damaged file out of the container log store; its lines cannot be searched',
          { path },
          SET_ASIDE,
        );
        quarantineDamagedLogFile(path, now().nowMs);
      }
    }
    return openLogSegment(logFilePath(directory, (files.at(-1)?.number ?? 0) + 1), { isReadOnly: false });
  }

  #use(found: readonly LogSource[]): void {
    this.sources.clear();
    this.#ids.clear();
    for (const source of found) this.#know(source);
  }

  #know(source: LogSource): void {
    this.sources.set(source.id, source);
    this.#ids.set(containerRunKey(source), source.id);
  }

  /**
   * Starts the next log history file with the container runs that are still active, and completes the previous file.
   */
  #successorOf(before: LogSegment): LogSegment {
    // The run with the highest id is always kept, because the next id is derived from it and ids must not be reused.
    const last = Math.max(...this.sources.keys());
    const gone = [...this.sources.values()].filter(({ id, isGone }) => isGone && id !== last).slice(0, -GONE_MAX);
    const kept = new Set(this.sources.keys()).difference(new Set(gone.map(({ id }) => id)));
    const next = createNextLogSegment(before, this.#options.directory, kept);
    this.#use([...this.sources.values()].filter(({ id }) => kept.has(id)));
    for (const source of this.sources.values())
      Object.assign(source, { begun: source.next, loose: { lines: 0, chars: 0 } });
    completeLogSegment(before, { nowMs: () => this.#options.now().nowMs, log: this.#options.log });
    return next;
  }

  sourceOf(run: ContainerRun, pod: LoggedPodInfo, begunMs = this.#options.now().nowMs): LogSource {
    const known = this.sources.get(this.#ids.get(containerRunKey(run)) ?? -1);
    if (known !== undefined) {
      known.isGone = false;
      return known;
    }
    this.describe(pod);
    const { namespace, pod: name, podUid, container, attempt } = run;
    const source: LogSource = {
      id: Math.max(0, ...this.sources.keys()) + 1,
      namespace,
      pod: name,
      podUid,
      container,
      attempt,
      labels: pod.labels,
      begunUs: Math.round(begunMs * 1000),
      next: 0,
      begun: 0,
      position: undefined,
      isGone: false,
      pending: [],
      loose: { lines: 0, chars: 0 },
    };
    insertLogSource(this.#segment, source);
    this.#know(source);
    return source;
  }

  note(source: LogSource, why: string): void {
    source.note = why;
    this.#segment.sql('UPDATE sources SET note = ? WHERE id = ?').run(why, source.id);
  }

  describe({ uid, namespace, name, labels }: LoggedPodInfo): void {
    for (const source of this.sources.values()) if (source.podUid === uid) source.labels = labels;
    this.#segment
      .sql(
        `INSERT INTO pods (uid, namespace, name, labels) VALUES (?, ?, ?, ?)
        ON CONFLICT (uid) DO UPDATE SET labels = excluded.labels WHERE labels <> excluded.labels`,
      )
      .run(uid, namespace, name, JSON.stringify(labels));
  }

  append(source: LogSource, lines: readonly ContainerLogLine[], position: string): void {
    source.position = position;
    source.next += lines.length;
    for (const line of lines) {
      source.pending.push(line);
      source.loose.chars += line.text.length;
      this.#pendingChars += line.text.length;
    }
    source.loose.lines += lines.length;
    if (this.#pendingChars >= PENDING_CHARS_MAX) this.flush();
  }

  flush(): void {
    const waiting = [...this.sources.values()].filter(({ pending }) => pending.length > 0);
    if (waiting.length === 0) return;
    this.#segment.transaction(() =>
      waiting.forEach((source) => writePendingLogLines(this.#segment, this.grams, source)),
    );
    for (const source of waiting) {
      if (hasEnoughLinesForLogBlock(source.loose)) source.loose = { lines: 0, chars: 0 };
      source.pending = [];
    }
    this.#pendingChars = 0;
  }

  isFileFull(): boolean {
    return this.#holders === 0 && this.#segment.bytes() >= this.#options.limits.bytesMax / LOG_FILE_COUNT;
  }

  async tidy(): Promise<void> {
    this.flush();
    const { directory, limits, log } = this.#options;
    const now = this.#options.now();
    if (
      this.isFileFull() ||
      (this.#holders === 0 && isPeriodicWorkDue(this.#begunMs, limits.ageMsMax / LOG_FILE_COUNT, now.nowMs))
    ) {
      this.#segment = this.#successorOf(this.#segment);
      this.#begunMs = now.nowMs;
    }
    this.#removeFilesBefore(expiryCutoffMs(limits.ageMsMax, now));
    const steps = shrinkLogHistory({
      directory,
      limits,
      current: this.#segment,
      grams: this.grams,
      nowMs: now.nowMs,
      log,
    });
    for (const _ of steps) {
      await nextTurn();
      if (this.#isClosed) return;
    }
  }

  makeRoom(): void {
    this.#removeFilesBefore(Infinity);
  }

  #removeFilesBefore(expiredMs: number): void {
    for (const { path, atMs } of listLogFiles(this.#options.directory))
      if (path !== this.#segment.path && atMs < expiredMs) removeLogFile(path);
  }

  abandon(): void {
    this.#isClosed = true;
    const { path } = this.#segment;
    this.#segment.close();
    quarantineDamagedLogFile(path, this.#options.now().nowMs);
  }

  current(): LogSegment {
    return this.#segment;
  }

  hold(): () => void {
    this.#holders += 1;
    return () => {
      this.#holders -= 1;
    };
  }

  *earlier(sinceUs: EpochMicros = 0): Generator<LogSegment> {
    const open: LogSegment[] = [];
    try {
      for (const { path, atMs, isDamaged } of listLogFiles(this.#options.directory))
        if (!isDamaged && path !== this.#segment.path && atMs * 1000 >= sinceUs)
          open.push(openLogSegment(path, { isReadOnly: true }));
      for (let newest = open.at(-1); newest !== undefined; newest = open.at(-1)) {
        yield newest;
        open.pop()?.close();
      }
    } finally {
      for (const segment of open) segment.close();
    }
  }

  close(): void {
    this.#isClosed = true;
    try {
      this.flush();
    } finally {
      this.#segment.close();
    }
  }
}

/** The number of pending characters at which all are written at once, so that a container that writes a lot does not fill the memory. */
const PENDING_CHARS_MAX = 2 * 1024 * 1024;
