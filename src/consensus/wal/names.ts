/** The names of the files in the log's directory. */

export const walEndMarkerFile = 'synced';
export const walSpaceReserveFile = 'reserve';
export const walTemporaryFileSuffix = '.tmp';

const digits = 16;

/** Returns a segment's file name. The id is zero-padded, so sorting by name sorts by id. */
export function walSegmentFileName(id: number): string {
  return `segment-${String(id).padStart(digits, '0')}`;
}

export function walSegmentIdOf(name: string): number | undefined {
  const id = /^segment-(\d{16})$/.exec(name)?.[1];
  return id === undefined ? undefined : Number(id);
}

/** Returns the name of a spare: a preallocated file without valid content that will become a segment. */
export function spareSegmentFileName(id: number): string {
  return `spare-${String(id).padStart(digits, '0')}`;
}

export function isSpareSegmentFileName(name: string): boolean {
  return name.startsWith('spare-');
}

/**
 * The suffix of a spare left by a clean shutdown, which guarantees that nothing was ever written to it for a future
 * segment.
 */
export const unusedSpareSegmentSuffix = '.unused';

export function raftSnapshotFileName(meta: { index: number; term: number }): string {
  return `snapshot-${String(meta.index).padStart(digits, '0')}-${meta.term}`;
}

/** Parses the index and term of a snapshot's last entry from its file name. */
export function parseRaftSnapshotFileName(name: string): { index: number; term: number } | undefined {
  const [, index, term] = /^snapshot-(\d{16})-(\d+)$/.exec(name) ?? [];
  return index === undefined ? undefined : { index: Number(index), term: Number(term) };
}

export function isSnapshotFileName(name: string): boolean {
  return name.startsWith('snapshot-') && !name.endsWith(walTemporaryFileSuffix);
}

/** Returns the name of the file for a partly received snapshot, derived from the hash of the whole snapshot. */
export function partialSnapshotName(sha256: string): string {
  return `partial-${sha256.slice(0, 32)}`;
}

export function isPartialSnapshotName(name: string): boolean {
  return name.startsWith('partial-');
}

/**
 * The subdirectories used by a repair (repair.ts): one for the damaged files, and one for the log that replaces them.
 */
export const damagedWalDirectory = 'damaged';
export const repairedWalDirectory = 'repaired';

/**
 * Returns true if a file with this name belongs to the log. A directory that is its own file system also contains other
 * entries.
 */
export function isWalFileName(name: string): boolean {
  return /^(?:(?:segment|spare|snapshot|partial)-|(?:synced|reserve|repair|diverged|doubt)(?:\.|$))/.test(name);
}
