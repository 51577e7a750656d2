/**
 * Chooses the server that reads the cluster's own backups for a listing or a restore. A recovery must not need the node that
 * has failed, and a folder is often a share that all servers mount. But it may also be a folder on each server's own disk,
 * with that server's older backups. So another server stands in only if it has the last backup.
 */
import { errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';

export interface ReaderChoice {
  /** The node that the settings name, or else the one that wrote the last backup. */
  preferred: string;
  /** The servers that answer, this one first. */
  reachable: readonly string[];
  directory: string;
  /** The name of the backup that is needed; undefined if none has been written. */
  backup: string | undefined;
  hasBackup: (node: string, backup: string) => Promise<boolean>;
}

/** @throws RESTORE_NO_PLACE. */
export async function chooseBackupReader(choice: ReaderChoice): Promise<string> {
  const { preferred, reachable, directory, backup, hasBackup } = choice;
  if (reachable.includes(preferred) || backup === undefined) return preferred;
  // A server whose folder fails, or that runs an earlier release, cannot stand in. The backup may well be there.
  const failures: string[] = [];
  for (const node of reachable) {
    try {
      if (await hasBackup(node, backup)) return node;
    } catch (error) {
      if (!isKontikiError(error, 'BACKUP_NO_PLACE')) failures.push(`${node}: ${errorMessageOf(error)}`);
    }
  }
  if (failures.length > 0) {
    const unknown = `it is unknown whether another server has ${backup} in ${directory} (${failures.join('; ')})`;
    const remedy = 'repeat the command when that is repaired, or name a copy with --from';
    // With 'later' the command would ask each other server, and wait for the same folders again.
    throw new KontikiError('RESTORE_NO_PLACE', `${preferred} does not answer, and ${unknown}: ${remedy}`, 'never');
  }
  const message = `${preferred} does not answer, and no other server finds ${backup} in ${directory}`;
  throw new KontikiError(
    'RESTORE_NO_PLACE',
    `${message}: mount that folder on another server, or name a copy with --from`,
    'never',
  );
}
