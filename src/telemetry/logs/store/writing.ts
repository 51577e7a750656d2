/** Writes lines as rows and blocks. */
import type { ContainerLogLine } from '../line.ts';
import { packLogBlock } from './block.ts';
import type { LogSegment } from './segment.ts';
import type { TrigramIndexer } from './trigrams.ts';
import type { LogSource } from './sources.ts';

/** The number of new lines at which a container run's lines are compressed into a block. */
const BLOCK_LINES = 500;
const BLOCK_CHARS = 48 * 1024;

export const hasEnoughLinesForLogBlock = ({ lines, chars }: LogSource['loose']): boolean =>
  lines >= BLOCK_LINES || chars >= BLOCK_CHARS;

/** Writes the pending lines of a run as rows or, if there are enough, as blocks together with the earlier rows. */
export function writePendingLogLines(segment: LogSegment, grams: TrigramIndexer, source: LogSource): void {
  const { id, pending, loose } = source;
  if (!hasEnoughLinesForLogBlock(loose)) {
    const add = segment.sql('INSERT INTO recent VALUES (?, ?, ?, ?, ?)');
    const first = source.next - pending.length;
    for (const [at, { atUs, stream, text }] of pending.entries())
      add.run(id, first + at, atUs, stream === 'stderr' ? 1 : 0, text);
  } else {
    const rows = segment.sql('SELECT at_us, is_error, text FROM recent WHERE source = ? ORDER BY number').all(id);
    const before = rows.map((row): ContainerLogLine => ({
      atUs: Number(row['at_us']),
      stream: row['is_error'] === 1 ? 'stderr' : 'stdout',
      text: String(row['text']),
    }));
    segment.sql('DELETE FROM recent WHERE source = ?').run(id);
    const lines = [...before, ...pending];
    let first = source.next - lines.length;
    for (const part of partsOf(lines)) {
      writeBlock(segment, grams, { source: id, first }, part);
      first += part.length;
    }
  }
  segment.sql('UPDATE sources SET next = ?, position = ? WHERE id = ?').run(source.next, source.position ?? null, id);
}

function writeBlock(
  segment: LogSegment,
  grams: TrigramIndexer,
  { source, first }: { source: number; first: number },
  lines: readonly ContainerLogLine[],
): void {
  const { data, texts } = packLogBlock(lines);
  let fromUs = Infinity;
  let toUs = 0;
  for (const { atUs } of lines) {
    fromUs = Math.min(fromUs, atUs);
    toUs = Math.max(toUs, atUs);
  }
  const { lastInsertRowid } = segment
    .sql('INSERT INTO blocks (source, first, lines, from_us, to_us, data) VALUES (?, ?, ?, ?, ?, ?)')
    .run(source, first, lines.length, fromUs, toUs, data);
  segment.sql('INSERT INTO grams (rowid, terms) VALUES (?, ?)').run(lastInsertRowid, grams.document(texts));
}

/** Divides lines into blocks of about the usual size. */
function partsOf(lines: readonly ContainerLogLine[]): ContainerLogLine[][] {
  const parts: ContainerLogLine[][] = [];
  let part: ContainerLogLine[] = [];
  let chars = 0;
  for (const line of lines) {
    part.push(line);
    chars += line.text.length;
    if (part.length < BLOCK_LINES && chars < BLOCK_CHARS) continue;
    parts.push(part);
    part = [];
    chars = 0;
  }
  if (part.length > 0) parts.push(part);
  return parts;
}
