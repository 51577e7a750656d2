/**
 * Notes beside the log that have to outlive the process: what is wrong with the data on this disk. A note is one line of JSON with its
 * checksum, written whole or not at all. A repair of the log leaves the notes where they are.
 * Imports: ports, std.
 */
import { crc32c } from '#src/base/crc32c.ts';
import type { Disk, DiskFile } from '#src/base/ports/disk.ts';
import { writeWhole } from '#src/base/ports/whole-file.ts';
import { isFault, messageOf } from '#src/base/fault.ts';
import type { Log } from '#src/base/ports/clock.ts';
import type { Entry, HardState, SnapshotMeta } from '#src/consensus/raft/types.ts';

const NOTE_BYTES_MAX = 64 * 1024;
const suffix = '.json';

/** Notes lie in the directory of the log. */
export const notePath = (directory: string, name: string): string => `${directory}/${name}${suffix}`;
export const isNote = (name: string): boolean => name.endsWith(suffix);

/** `broken`: there is a note, and it cannot be read. */
export type Note<T> = { says: T } | { broken: true };

export async function readNote<T>(disk: Disk, path: string): Promise<Note<T> | undefined> {
  if (!(await disk.exists(path))) return undefined;
  const file = await openWorn(disk, path);
  try {
    const [text = '', checksum] = new TextDecoder().decode(await file.read(0, NOTE_BYTES_MAX)).split('\n');
    // The checksum is needed: with a wrong digit the text would still be JSON.
    return checksum === checksumOf(text) ? { says: JSON.parse(text) as T } : { broken: true };
  } finally {
    await file.close();
  }
}

/** The note is durable when this resolves. */
export async function writeNote(disk: Disk, path: string, says: object): Promise<void> {
  const text = JSON.stringify(says);
  await writeWhole(disk, path, `${text}\n${checksumOf(text)}\n`);
}

export async function removeNote(disk: Disk, path: string): Promise<void> {
  await disk.remove(path);
  await disk.syncDirectory(path.slice(0, path.lastIndexOf('/')));
}

function checksumOf(text: string): string {
  return crc32c(new TextEncoder().encode(text)).toString(16).padStart(8, '0');
}

// Reads a file that may have bad places. A disk answers for those with an error, and not with wrong bytes. Here zeros stand for them, so
// that the checksums find them like any other damage, and the data around them still counts.
// Imports: ports, std.

/** The least that the kernel reads at once: one bad sector costs as much. */
const pageBytes = 4096;
/** At most this many in one file (1 MiB). With more the disk does not work, and each may take it seconds. */
const holesMax = 256;

/** A page that cannot be read; `to` is not included, and may lie behind the end of the file. */
export interface Hole {
  from: number;
  to: number;
}

export interface WornFile extends Pick<DiskFile, 'read' | 'size' | 'close'> {
  /** The bad places found so far. */
  readonly holes: readonly Hole[];
}

/** Open a file only to read it. Faults: those of the disk. */
export async function openWorn(disk: Disk, path: string): Promise<WornFile> {
  const file = await disk.open(path);
  const holes: Hole[] = [];
  return {
    holes,
    size: () => file.size(),
    close: () => file.close(),
    read: async (offset, length) => {
      try {
        return await file.read(offset, length);
      } catch (error) {
        if (!isFault(error, 'DISK_IO')) throw error;
        return await readAround(file, holes, { from: offset, to: Math.min(offset + length, await file.size()) });
      }
    },
  };
}

/** Read the whole file, or its beginning. */
export async function readWorn(
  disk: Disk,
  path: string,
  length?: number,
): Promise<{ bytes: Uint8Array; holes: readonly Hole[] }> {
  const file = await openWorn(disk, path);
  try {
    return { bytes: await file.read(0, length ?? (await file.size())), holes: file.holes };
  } finally {
    await file.close();
  }
}

async function readAround(file: DiskFile, holes: Hole[], part: Hole): Promise<Uint8Array> {
  const bytes = new Uint8Array(Math.max(0, part.to - part.from));
  const firstPage = Math.floor(part.from / pageBytes) * pageBytes;
  for (let page = firstPage; page < part.to; page += pageBytes) {
    // The disk would try for seconds each time.
    if (holes.some((hole) => hole.from === page)) continue;
    const from = Math.max(part.from, page);
    try {
      bytes.set(await file.read(from, Math.min(part.to, page + pageBytes) - from), from - part.from);
    } catch (error) {
      if (!isFault(error, 'DISK_IO') || holes.length >= holesMax) throw error;
      holes.push({ from: page, to: page + pageBytes });
    }
  }
  return bytes;
}

const NOTE = 'doubt';

interface LogEnd {
  index: number;
  term: number;
}

/** What a start has read of the log. */
interface Read {
  hardState: HardState;
  snapshot: { meta: SnapshotMeta } | undefined;
  entries: readonly Entry[];
  /** The last batch was cut off, and was to go up to this entry. */
  cutOff: LogEnd | undefined;
}

/** The end of the batch that was cut off, before this start or an earlier one; undefined when there is none. */
export async function noteDoubt(
  place: { disk: Disk; directory: string; log: Log },
  { cutOff, entries, snapshot, hardState }: Read,
): Promise<LogEnd | undefined> {
  const path = notePath(place.directory, NOTE);
  const note = await readNote<LogEnd>(place.disk, path);
  // A damaged note does not say how far the batch went, but it was of no newer term than this.
  const unknown = { index: Number.MAX_SAFE_INTEGER, term: hardState.currentTerm };
  const earlier = note === undefined ? undefined : 'says' in note ? note.says : unknown;
  const last = entries.at(-1) ?? snapshot?.meta ?? { index: 0, term: 0 };
  if (cutOff === undefined || !isBefore(last, cutOff) || (earlier !== undefined && !isBefore(earlier, cutOff)))
    return earlier;
  const { index, term } = cutOff;
  place.log.info(
    'the last write was cut off; until others have shown that nothing of it was acknowledged, this node votes for nobody who lacks it',
    { index, term },
  );
  try {
    await writeNote(place.disk, path, { index, term });
  } catch (error) {
    if (!isFault(error, 'DISK_FULL')) throw error;
    place.log.warn('no space to note how far the last write went', { reason: messageOf(error) });
  }
  return { index, term };
}

/**
 * When the last batch was cut off, it may have been acknowledged: a disk may lose a write that it had called safe. The next write takes its
 * place, so how far it went is noted before. The note stays, through any number of starts, until the other members have shown that no
 * acknowledged entry was in it (raft's notes.ts).
 */
export async function endDoubt({ disk, directory }: { disk: Disk; directory: string }): Promise<void> {
  await removeNote(disk, notePath(directory, NOTE));
}

/** Compares the ends of two logs by term, and then by index (Raft §5.4.1). */
function isBefore(one: LogEnd, other: LogEnd): boolean {
  return one.term < other.term || (one.term === other.term && one.index < other.index);
}
