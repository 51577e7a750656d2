/** The limit on the snapshots of one volume. Pure. */
import { KontikiError } from '#src/base/errors.ts';
import { isBackupSnapshot, type VolumeRecord } from './record.ts';

export const VOLUME_SNAPSHOTS_MAX = 256;

/**
 * Checks that a volume may get the snapshot `name`. Those of backups and those of users are counted apart, so that neither
 * takes the other's place.
 * @throws VOLUME_CUTS.
 */
export function requireRoomForSnapshot(
  { id, snapshots }: Pick<VolumeRecord, 'id' | 'snapshots'>,
  name: string,
  limit = VOLUME_SNAPSHOTS_MAX,
): void {
  const isForBackup = isBackupSnapshot(name);
  if (snapshots.filter((one) => isBackupSnapshot(one.id) === isForBackup).length < limit) return;
  const message = isForBackup
    ? `the volume ${id} has ${limit} snapshots of earlier backups, which is the limit`
    : `the volume ${id} has ${limit} snapshots, which is the limit: delete some`;
  throw new KontikiError('VOLUME_CUTS', message, 'never');
}
