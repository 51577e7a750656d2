/**
 * Decides whether a server with an empty data directory and no `join` setting may create a new cluster. A new cluster
 * at an old member's address looks to its operator like the loss of all data. So an installed node creates one only
 * when `kontiki up` has requested it, and no node does in a directory that is about to rejoin, whichever supervisor
 * starts it.
 */
import { KontikiError } from '#src/base/errors.ts';
import type { Disk } from '#src/base/ports/disk.ts';

/** A file that `kontiki up` puts into the data directory. It is removed when the cluster exists. */
export const MAY_BOOTSTRAP_FILE = 'may-found';
/** A file that exists from the moment a command empties the directory until its node has joined again. */
export const AWAITS_JOIN_FILE = 'awaits-join';

/** Throws unless this node may create a new cluster. @throws CLUSTER_EMPTY_DIRECTORY. */
export async function requireBootstrapAllowed(disk: Pick<Disk, 'exists'>, isInstalled: boolean): Promise<void> {
  if (await disk.exists(MAY_BOOTSTRAP_FILE)) return;
  if (await disk.exists(AWAITS_JOIN_FILE))
    throw new KontikiError(
      'CLUSTER_EMPTY_DIRECTORY',
      "this data directory is waiting to rejoin its cluster, and the setting 'join' is missing; run 'kontiki join TOKEN@HOST:PORT'",
      'later',
    );
  if (isInstalled)
    throw new KontikiError(
      'CLUSTER_EMPTY_DIRECTORY',
      "the data directory is empty, and only 'kontiki up' creates a cluster. If its disk is not mounted, mount it; " +
        "if the disk is lost, run 'kontiki join TOKEN@HOST:PORT' (see 'A lost disk' in docs/repair.md); " +
        "for a new cluster, run 'kontiki up --host ADDRESS --fresh'",
      'later',
    );
}
