/**
 * Manages the files of the log history and their rotation: `lines-000001.db` and so on, with the newest last. A damaged
 * file is renamed.
 */
import { readdirSync, renameSync, rmSync, statSync, utimesSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { errorMessageOf } from '#src/base/errors.ts';
import type { Log } from '#src/base/ports/log.ts';
import { type LogSegment, openLogSegment } from './segment.ts';
import { copyLogSources } from './sources.ts';

/** The usual number of log history files if lines arrive at a steady rate. Lines expire one file at a time. */
export const LOG_FILE_COUNT = 8;

export interface LogHistoryLimits {
  bytesMax: number;
  ageMsMax: number;
}

/**
 * Creates the next log history file, and copies into it the rows of the container runs that are still active.
 * @throws SQLite errors.
 */
export function createNextLogSegment(before: LogSegment, directory: string, kept: ReadonlySet<number>): LogSegment {
  // The file gets its final name only once the rows of the container runs are copied. Without their positions, all logs
  // would be read again.
  const path = logFilePath(directory, (listLogFiles(directory).at(-1)?.number ?? 0) + 1);
  const begun = `${path}.new`;
  removeLogFile(begun);
  const made = openLogSegment(begun, { isReadOnly: false });
  try {
    copyLogSources(before, made, kept);
    made.complete();
  } finally {
    made.close();
  }
  renameSync(begun, path);
  return openLogSegment(path, { isReadOnly: false });
}

/** Closes a file that will receive no more lines. */
export function completeLogSegment(segment: LogSegment, { nowMs, log }: { nowMs: () => number; log: Log }): void {
  try {
    segment.complete();
  } catch (error) {
    log.warn('failed to merge files of the container log store', { path: segment.path, error: errorMessageOf(error) });
  }
  segment.close();
  // Set the file's modification time, which stands for the time of its last line.
  utimesSync(segment.path, nowMs() / 1000, nowMs() / 1000);
}

const FILE = /^lines-(\d{6,})\.db$/;
const DAMAGED = /^lines-(\d{6,})\.db\.damaged$/;
/** The suffixes of the auxiliary files that SQLite keeps next to a database that is being written. */
const BESIDE = ['-wal', '-shm', '-journal'];

export interface LogHistoryFile {
  path: string;
  number: number;
  bytes: number;
  /** The time when the file was last written. */
  atMs: number;
  isDamaged: boolean;
}

/** Lists the files, the oldest first. */
export function listLogFiles(directory: string): LogHistoryFile[] {
  return readdirSync(directory)
    .flatMap((name) => {
      const [, number] = FILE.exec(name) ?? DAMAGED.exec(name) ?? [];
      if (number === undefined) return [];
      const path = join(directory, name);
      const facts = statSync(path, { throwIfNoEntry: false });
      if (facts === undefined) return [];
      const { size: bytes, mtimeMs: atMs } = facts;
      return [{ path, number: Number(number), bytes, atMs, isDamaged: DAMAGED.test(name) }];
    })
    .toSorted((a, b) => a.number - b.number);
}

export const logFilePath = (directory: string, number: number): string =>
  join(directory, `lines-${String(number).padStart(6, '0')}.db`);

export function removeLogFile(path: string): void {
  for (const end of ['', ...BESIDE]) rmSync(path + end, { force: true });
}

const REPLACEMENT = /^lines-(\d{6,})\.db\.replaces-(\d+)$/;
const UNFINISHED = /^lines-\d{6,}\.db\.new$/;

/**
 * Replaces `file` with `copy`, preserving its modification time. If the copy also contains the lines of `joined`, that
 * file is removed.
 */
export function replaceLogFiles(copy: string, file: LogHistoryFile, joined: LogHistoryFile | undefined): void {
  utimesSync(copy, file.atMs / 1000, file.atMs / 1000);
  // This rename commits the replacement. After a crash, `finishLogFileReplacement` completes it, so no line is lost or
  // duplicated.
  renameSync(copy, `${file.path}.replaces-${(joined ?? file).number}`);
  finishLogFileReplacement(dirname(file.path));
}

/** Completes a committed replacement, and removes copies that were not finished. */
export function finishLogFileReplacement(directory: string): void {
  for (const name of readdirSync(directory)) {
    if (UNFINISHED.test(name)) removeLogFile(join(directory, name));
    const [, number, joined] = REPLACEMENT.exec(name) ?? [];
    if (number === undefined) continue;
    for (const replaced of [joined, number]) removeLogFile(logFilePath(directory, Number(replaced)));
    renameSync(join(directory, name), logFilePath(directory, Number(number)));
  }
}

/** Renames a damaged file. It is kept until it reaches the age limit, in case a user can repair it. */
export function quarantineDamagedLogFile(path: string, nowMs: number): void {
  for (const end of BESIDE) rmSync(path + end, { force: true });
  renameSync(path, `${path}.damaged`);
  utimesSync(`${path}.damaged`, nowMs / 1000, nowMs / 1000);
}
