/**
 * Reports the volumes that an interrupted restore has left, until somebody repeats the restore or deletes them.
 *
 * They are never deleted by age. While their backup is kept, they save a repeated restore hours. Once retention has deleted
 * it, or its place is lost, a volume that was filled to its end is the last copy of the very state that somebody wanted back.
 */
import type { PersistentVolume } from '#src/api/objects/storage.ts';
import type { ProblemKind, Problems } from '#src/base/ports/problems.ts';
import { reportOrClearProblem } from '#src/base/problems.ts';
import type { Client } from '#src/client/client.ts';
import { RESTORE_REHEARSAL_NAMESPACE } from '../format/backup-names.ts';
import { recordedList } from '../record.ts';
import { readRestoreLeaseVersion } from './restore-lease.ts';
import { claimBeingFilledFor } from './set-aside.ts';

export const RESTORE_VOLUMES_LEFT: ProblemKind = {
  part: 'restore',
  effect: 'These volumes take space, and nothing deletes them by itself.',
  remedy:
    "Repeat the restore. To give it up, run 'kubectl delete pv NAME'; if its reclaim policy is Retain, set that to Delete first.",
  afterMs: 10 * 60_000,
};

/** Returns a check to call regularly. It sends no request while no volume is being filled. @throws those of the API. */
export function createUnusedVolumeCheck(
  client: Client,
  problems: Problems,
): (volumes: readonly PersistentVolume[]) => Promise<void> {
  /** The version of each namespace's restore Lease at the last check. A restore that has died leaves its Lease unchanged. */
  let before = new Map<string, string | undefined>();
  return async (volumes) => {
    const now = new Map<string, string | undefined>();
    const left: string[] = [];
    for (const volume of volumes) {
      const { namespace, claim } = claimBeingFilledFor(volume) ?? {};
      // The next rehearsal removes what the last one has left.
      if (namespace === undefined || namespace === RESTORE_REHEARSAL_NAMESPACE) continue;
      if (!now.has(namespace)) now.set(namespace, await readRestoreLeaseVersion(client, namespace));
      if (now.get(namespace) !== before.get(namespace)) continue;
      left.push(`${volume.metadata.name} (${volume.spec?.capacity?.['storage']}) for ${namespace}/${claim}`);
    }
    before = now;
    const names = recordedList(left, ', ');
    reportOrClearProblem(problems, RESTORE_VOLUMES_LEFT, names && `an interrupted restore has left ${names}`);
  };
}
