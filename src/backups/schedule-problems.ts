/** The problems of scheduled backups, which health views and alerts show. */
import type { Log } from '#src/base/ports/log.ts';
import type { ExpiringProblemKind, ProblemKind } from '#src/base/ports/problems.ts';
import { reportOrClearProblem } from '#src/base/problems.ts';
import { isInFuture } from '#src/base/stored-time.ts';
import { CLUSTER_RESTORE_RETRY_ADVICE } from './cluster-restore-record.ts';
import type { BackupStatusRecord } from './record.ts';

const NOT_PRUNED: ProblemKind = {
  part: 'backups',
  effect: 'Old backups or unused snapshots take more and more space.',
  afterMs: 0,
};

const NOT_WRITTEN: ProblemKind = {
  part: 'backups',
  effect: 'Changes since the last good backup would be lost with the cluster.',
  remedy: "After the repair, run 'kontiki backup now'.",
  afterMs: 0,
};

export const BACKUPS_NOT_SCHEDULED: ExpiringProblemKind = {
  part: 'backups',
  effect: 'Scheduled backups are not written.',
  afterMs: 30_000,
  expiresMs: 60_000,
  needsLeader: true,
};

export const BACKUPS_HELD: ProblemKind = {
  part: 'restore',
  effect: 'Volumes may lack their data, and no backup is written or pruned.',
  remedy: CLUSTER_RESTORE_RETRY_ADVICE,
  afterMs: 0,
};

const DATED_AHEAD: ProblemKind = {
  part: 'backups',
  effect: 'Its age is unknown.',
  remedy: "Correct the clocks of the nodes, then run 'kontiki backup now'.",
  afterMs: 0,
};

const GONE: ProblemKind = {
  part: 'backups',
  effect: 'The cluster could not be restored from its last backup.',
  remedy: "Find out what deletes backups, then run 'kontiki backup now'.",
  afterMs: 0,
};

const ENDANGERED: ProblemKind = {
  part: 'backups',
  effect: 'Backups may lose data that they need.',
  remedy: "Correct the bucket's settings, then run 'kontiki backup now'.",
  afterMs: 0,
};

/** Reports the problems that the status has, and clears the others. */
export function reportBackupProblems(problems: Log['problems'], record: BackupStatusRecord, nowMs: number): void {
  const { error, trouble, goodAt, gone, warnings } = record;
  const isAhead = goodAt !== undefined && isInFuture(Date.parse(goodAt), nowMs);
  reportOrClearProblem(
    problems,
    DATED_AHEAD,
    isAhead ? `the last backup is dated ${goodAt}, in the future` : undefined,
  );
  reportOrClearProblem(problems, NOT_WRITTEN, error);
  reportOrClearProblem(problems, NOT_PRUNED, trouble);
  reportOrClearProblem(problems, GONE, gone);
  reportOrClearProblem(problems, ENDANGERED, warnings);
}
