/**
 * Records on disk that the log's last batch was torn and may have been acknowledged, because a disk can lose a write
 * that it reported as durable. The next write overwrites the torn batch, which is the only evidence of how far the log
 * went. After another restart, the node would then treat its shortened log as complete, and could vote for a candidate
 * that lacks a committed entry. So the batch's last index and term are first saved in a marker file, the "doubt
 * marker". The marker survives any number of restarts, until the other members have shown that the batch contained no
 * acknowledged entry (raft/doubt.ts).
 */
import { errorMessageOf, isKontikiError } from '#src/base/errors.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Disk } from '#src/base/ports/disk.ts';
import type { HardState, RaftEntry, SnapshotMeta } from '#src/consensus/raft/types.ts';
import { readWalMarker, removeWalMarker, walMarkerPath, writeWalMarker } from './marker-files.ts';

const NOTE = 'doubt';

interface LogEnd {
  index: number;
  term: number;
}

/** The log contents that recovery has read. */
interface Read {
  hardState: HardState;
  snapshot: { meta: SnapshotMeta } | undefined;
  entries: readonly RaftEntry[];
  /** The last entry that the final batch was meant to contain, if that batch was torn. */
  cutOff: LogEnd | undefined;
}

/**
 * Saves the torn-write marker file if the last batch was torn. Returns the last entry of a torn batch from this start
 * or an earlier start, or undefined if there is none.
 */
export async function saveTornWriteMarker(
  place: { disk: Disk; directory: string; log: Log },
  { cutOff, entries, snapshot, hardState }: Read,
): Promise<LogEnd | undefined> {
  const path = walMarkerPath(place.directory, NOTE);
  const note = await readWalMarker<LogEnd>(place.disk, path);
  // A damaged marker file does not say how far the torn batch went, but the batch's term was not newer than the current
  // term.
  const unknown = { index: Number.MAX_SAFE_INTEGER, term: hardState.currentTerm };
  const earlier = note === undefined ? undefined : 'says' in note ? note.says : unknown;
  const last = entries.at(-1) ?? snapshot?.meta ?? { index: 0, term: 0 };
  if (cutOff === undefined || !isBefore(last, cutOff) || (earlier !== undefined && !isBefore(earlier, cutOff)))
    return earlier;
  const { index, term } = cutOff;
  place.log.info(
    'the last Raft log write is incomplete; its entries may have been committed, so for now this node votes only for members that have them',
    { index, term },
  );
  try {
    await writeWalMarker(place.disk, path, { index, term });
  } catch (error) {
    if (!isKontikiError(error, 'DISK_FULL')) throw error;
    place.log.warn('no disk space to record the index of an incomplete Raft log write', {
      error: errorMessageOf(error),
    });
  }
  return { index, term };
}

/**
 * Removes the torn-write marker file, once the other members have shown that the torn batch contained no acknowledged
 * entry.
 */
export async function removeTornWriteMarker({ disk, directory }: { disk: Disk; directory: string }): Promise<void> {
  await removeWalMarker(disk, walMarkerPath(directory, NOTE));
}

/** Compares the ends of two logs by term, and then by index (Raft §5.4.1). */
function isBefore(one: LogEnd, other: LogEnd): boolean {
  return one.term < other.term || (one.term === other.term && one.index < other.index);
}
