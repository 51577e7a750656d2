/**
 * Reads the log lines of one container run in order, across all history files, for senders and other readers that need
 * every line.
 */
import type { StoredLogLine } from '../line.ts';
import { logBlockLines, unpackLogBlock } from './block.ts';
import type { LogSegment } from './segment.ts';
import type { LogHistory } from './history.ts';
import type { LogSource } from './sources.ts';

/**
 * Reads about `linesMax` lines, starting at line number `from`. Lines that are no longer stored are skipped, which
 * shows as a gap in the numbers.
 */
export function readContainerRunLogLines(
  history: LogHistory,
  source: LogSource,
  from: number,
  linesMax: number,
): StoredLogLine[] {
  if (from >= source.next) return [];
  if (from >= source.begun) return newestLines(history, source, from, linesMax);
  /** The lines from the oldest file that has any of the requested lines. */
  let oldest: StoredLogLine[] = [];
  for (const segment of history.earlier()) {
    const found = linesIn(segment, source.id, from, linesMax);
    // A container may have written nothing during the period that a history file covers.
    if (found.length === 0) continue;
    oldest = found;
    if (found[0]?.number === from) break;
  }
  return oldest.length > 0 ? oldest : newestLines(history, source, source.begun, linesMax);
}

/** Reads lines of the newest file, and those that are not written yet. */
function newestLines(history: LogHistory, source: LogSource, from: number, linesMax: number): StoredLogLine[] {
  const { id, next, pending } = source;
  const written = next - pending.length;
  const found = from < written ? linesIn(history.current(), id, from, linesMax) : [];
  if (found.length >= linesMax) return found;
  const waiting = pending.map((line, at) => ({ ...line, number: written + at, source: id }));
  return [...found, ...waiting.slice(Math.max(0, from - written))];
}

function linesIn(segment: LogSegment, source: number, from: number, linesMax: number): StoredLogLine[] {
  const found: StoredLogLine[] = [];
  const blocks = segment
    .sql('SELECT first, data FROM blocks WHERE source = ? AND first + lines > ? ORDER BY first')
    .iterate(source, from);
  for (const row of blocks) {
    const first = Number(row['first']);
    for (const [at, line] of logBlockLines(unpackLogBlock(row['data'] as Uint8Array)).entries())
      if (first + at >= from) found.push({ ...line, number: first + at, source });
    if (found.length >= linesMax) return found;
  }
  const rows = segment
    .sql('SELECT number, at_us, is_error, text FROM recent WHERE source = ? AND number >= ? ORDER BY number LIMIT ?')
    .all(source, from, linesMax);
  for (const row of rows)
    found.push({
      atUs: Number(row['at_us']),
      stream: row['is_error'] === 1 ? 'stderr' : 'stdout',
      text: String(row['text']),
      number: Number(row['number']),
      source,
    });
  return found;
}
