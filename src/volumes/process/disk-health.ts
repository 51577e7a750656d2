/** Turns the damage and the stalls of a node's copies into its problems. */
import type { VolumeProcessProblems } from '#src/volumes/records/process-problems.ts';
import type { LocalVolumeCopy } from './copies/local-copy.ts';

/** A disk counts as failing after this many repairs within a week. A repair covers the damage in one region. */
const FAILING_REPAIRS = 3;
const WEEK_MS = 7 * 24 * 60 * 60 * 1000;
const STALLED_MS = 15_000;

/** Replaces the problems of the disk. `copies` are keyed by volume. */
export function reportDiskHealth(
  problems: VolumeProcessProblems,
  copies: ReadonlyMap<string, Pick<LocalVolumeCopy, 'damage' | 'stalledMs'>>,
  wallMs: number,
): void {
  const damaged = new Map<string, string>();
  let repairs = 0;
  let isStalled = false;
  for (const [id, { damage, stalledMs }] of copies) {
    const { damagedBlocks = 0, repairedAtMs = [] } = damage.report ?? {};
    if (damagedBlocks > 0)
      damaged.set(
        id,
        `the replica on this node, with its snapshots, has ${damagedBlocks} damaged ${damagedBlocks === 1 ? 'block' : 'blocks'}`,
      );
    repairs += repairedAtMs.filter((atMs) => atMs <= wallMs && wallMs - atMs < WEEK_MS).length;
    isStalled ||= stalledMs >= STALLED_MS;
  }
  const ofDisk = (isSo: boolean, cause: string): Map<string, string> =>
    new Map(isSo ? [['volumes/copies', cause]] : []);
  problems.replace('damagedBlocks', damaged);
  problems.replace(
    'failingDisk',
    ofDisk(repairs >= FAILING_REPAIRS, `the disk keeps damaging volume data: ${repairs} repairs in the last week`),
  );
  problems.replace('stalledDisk', ofDisk(isStalled, `the disk has not responded for more than ${STALLED_MS / 1000} s`));
}
