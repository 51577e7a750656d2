/**
 * Keeps the log history within its size limit. The largest consumers lose their oldest lines, so that one noisy Pod
 * cannot erase the history of others. A completed file is never modified. A copy without those lines replaces it.
 */
import { copyFileSync } from 'node:fs';
import { errorMessageOf } from '#src/base/errors.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';
import { EXCLUDE_LOG_LINES_ANNOTATION } from '#src/telemetry/pod-facts.ts';
import { copyStoredLogLines } from './copy-lines.ts';
import {
  listLogFiles,
  LOG_FILE_COUNT,
  type LogHistoryFile,
  type LogHistoryLimits,
  removeLogFile,
  replaceLogFiles,
} from './files.ts';
import type { TrigramIndexer } from './trigrams.ts';
import { classifySqliteError, type LogSegment, openLogSegment } from './segment.ts';
import {
  type ContainerRunLogUsage,
  findHeavyLogConsumers,
  type HeavyLogConsumer,
  logSegmentUsage,
  logUsageBelongsToConsumer,
} from './usage.ts';

const FULL: ExpiringProblemKind = {
  part: 'log-history',
  effect: 'The largest users of the log history lose their lines early.',
  remedy: `Log less, leave lines out with the Pod annotation ${EXCLUDE_LOG_LINES_ANNOTATION}, or raise the node setting telemetry.maxSizeMb.`,
  afterMs: 0,
  expiresMs: 15 * 60_000,
};
/** Deleting lines is reported as a problem if they are younger than this fraction of the age limit. */
const EARLY_PART = 1 / 4;
const MB = 1024 * 1024;

interface ShrinkOptions {
  directory: string;
  limits: LogHistoryLimits;
  current: LogSegment;
  grams: TrigramIndexer;
  nowMs: number;
  log: Log;
}

/**
 * Deletes lines until the history fits its size limit. Yields after each short step.
 * @throws SQLite errors on a full disk.
 */
export function* shrinkLogHistory(options: ShrinkOptions): Generator<void> {
  const { directory, limits, current, nowMs, log } = options;
  const usage = new Map<string, ContainerRunLogUsage[]>();
  for (;;) {
    const files = listLogFiles(directory).filter(({ path }) => path !== current.path);
    if (files.reduce((sum, { bytes }) => sum + bytes, current.bytes()) <= limits.bytesMax) return;
    if (!usage.has(current.path)) usage.set(current.path, logSegmentUsage(current));
    for (const file of files) {
      if (usage.has(file.path)) continue;
      usage.set(file.path, usageOfFile(file));
      yield;
    }
    const runsIn = ({ path }: { path: string }): ContainerRunLogUsage[] => usage.get(path) ?? [];
    // The budget reserves space for one more file. Otherwise each new line would force a file to be rewritten.
    const users = findHeavyLogConsumers(
      [...files, current].flatMap(runsIn),
      limits.bytesMax * (1 - 1 / LOG_FILE_COUNT),
    );
    const isLost = (run: ContainerRunLogUsage): boolean => users.some((user) => logUsageBelongsToConsumer(run, user));
    const index = files.findIndex((file) => runsIn(file).length === 0 || runsIn(file).some(isLost));
    const file = files[index];
    // The excess lines are in the current file, which cannot be rotated while a log search is running.
    if (file === undefined) return;
    const loser = users.find((user) => runsIn(file).some((run) => logUsageBelongsToConsumer(run, user)));
    if (loser !== undefined && nowMs - file.atMs < limits.ageMsMax * EARLY_PART)
      log.problems.failed(FULL, causeOf(loser, limits));
    const kept = runsIn(file).flatMap((run) => (isLost(run) ? [] : run.source));
    usage.delete(file.path);
    if (kept.length === 0) removeLogFile(file.path);
    else yield* keepOnly(kept, { file, before: files[index - 1] }, options);
  }
}

/** Returns the space that each run uses in a file. An unreadable file counts as having no lines. */
function usageOfFile({ path, isDamaged }: LogHistoryFile): ContainerRunLogUsage[] {
  if (isDamaged) return [];
  let segment: LogSegment | undefined;
  try {
    segment = openLogSegment(path, { isReadOnly: true });
    return logSegmentUsage(segment);
  } catch (error) {
    if (classifySqliteError(error) === 'damaged') return [];
    throw error;
  } finally {
    segment?.close();
  }
}

/**
 * Rewrites a file with only the given runs. If the previous file is small, the two are merged, because a noisy Pod may
 * fill a thousand files a day and a search opens each one.
 */
function* keepOnly(
  sources: readonly number[],
  { file, before }: { file: LogHistoryFile; before: LogHistoryFile | undefined },
  { limits, grams, log }: ShrinkOptions,
): Generator<void> {
  // A file expires with its last line, so only files of the same period are merged.
  const periodOf = ({ atMs }: LogHistoryFile): number => Math.floor(atMs / (limits.ageMsMax / LOG_FILE_COUNT));
  const isSmall = before !== undefined && before.bytes < limits.bytesMax / LOG_FILE_COUNT / 2;
  const joined = isSmall && periodOf(before) === periodOf(file) ? before : undefined;
  const copy = `${file.path}.new`;
  const open: LogSegment[] = [];
  try {
    removeLogFile(copy);
    if (joined !== undefined) copyFileSync(joined.path, copy);
    const from = openLogSegment(file.path, { isReadOnly: true });
    open.push(from);
    const to = openLogSegment(copy, { isReadOnly: false });
    open.push(to);
    yield* copyStoredLogLines({ from, to }, sources, grams);
    to.complete();
    for (const segment of open.splice(0)) segment.close();
    replaceLogFiles(copy, file, joined);
  } catch (error) {
    if (classifySqliteError(error) === 'full') throw error;
    log.warn('failed to compact a file of the container log store; deleting it', {
      path: file.path,
      error: errorMessageOf(error),
    });
    removeLogFile(file.path);
  } finally {
    for (const segment of open) segment.close();
    removeLogFile(copy);
  }
}

function causeOf({ namespace, pod, bytes }: HeavyLogConsumer, { bytesMax }: LogHistoryLimits): string {
  const user = pod === undefined ? `namespace ${namespace}` : `Pod ${pod} in namespace ${namespace}`;
  const command = pod === undefined ? `kontiki logs -n ${namespace}` : `kontiki logs -n ${namespace} ${pod} --limit 20`;
  const size = `${Math.round(Math.min(bytes, bytesMax) / MB)} of its ${Math.round(bytesMax / MB)} MB`;
  return `the log history is full, and ${user} takes ${size}; '${command}' shows the lines`;
}
