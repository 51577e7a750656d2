/**
 * When the last batch was cut off, it may have been acknowledged: a disk may lose a write that it had called safe. The next write takes its
 * place, so how far it went is noted before. The note stays, through any number of starts, until the other members have shown that no
 * acknowledged entry was in it (raft's doubt.ts).
 */
import { isFault, messageOf } from '#src/base/fault.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Disk } from '#src/base/ports/disk.ts';
import type { Entry, HardState, SnapshotMeta } from '#src/consensus/raft/types.ts';
import { notePath, readNote, removeNote, writeNote } from './notes.ts';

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
    'the last write was cut off; until others have shown that nothing of it was acknowledged, this node votes only for members that have it',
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
