/**
 * A recorded I/O trace at the level of files: the changes of the files in order, and the result of each disk state that
 * was tested. It is plain JSON.
 */

/** A change of a file, as it reached the disk. `extend` makes a file longer, and the new part reads as zeros. */
export interface FileChange {
  type: 'create' | 'append' | 'extend' | 'overwrite' | 'truncate' | 'rename' | 'delete' | 'attributes';
  disk: number;
  /** After a rename, the new path. */
  path: string;
  /** The bytes that it has changed; `to` is exclusive. */
  range?: { from: number; to: number };
  oldPath?: string;
}

export type RecordStep = (
  | FileChange
  | { type: 'flush' }
  | { type: 'attempt' | 'acknowledged' | 'failed'; n: number }
) & {
  /** The number of the first cut after this step. At that cut, a change of a file is still in flight. */
  cut: number;
  /** For example "rename db.new to db". */
  text: string;
};

export interface TriedCrashState {
  cut: number;
  outcome: 'good' | 'bad' | 'accepted' | 'unconfirmed';
  /** For a bad or an accepted state. */
  cause?: string;
}

export interface RecordTimeline {
  steps: RecordStep[];
  /** In the order of their cuts. A cut can have several states, or none that differs from those of a later cut. */
  states: TriedCrashState[];
}

/**
 * Counts the writes up to the last that has changed files in a new way, as a checkpoint does. The first write is no
 * precedent, since it sets up the store. Files that differ only in a number or a hash count as one.
 */
export function countWritesToLastNovelty(steps: readonly RecordStep[]): number {
  const seen = new Set<string>();
  let acknowledged = 0;
  let count = 0;
  for (const step of steps) {
    if (step.type === 'acknowledged') acknowledged += 1;
    if (!('path' in step) || acknowledged === 0) continue;
    const way = `${step.type} ${step.disk} ${withoutNumbers(step.path)}`;
    if (!seen.has(way)) count = acknowledged + 1;
    seen.add(way);
  }
  return Math.min(count, acknowledged);
}

export const withoutNumbers = (path: string): string => path.replaceAll(/[a-f]*\d[\da-f]*/g, '0');
