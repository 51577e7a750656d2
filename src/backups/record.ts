/** The outcome of scheduled backups: the ConfigMap `backups-status`, which `kontiki status` shows. */
import { isApiError } from '#src/api/api-error.ts';
import type { ConfigMap } from '#src/api/objects/namespace.ts';
import { CONFIG_MAPS } from '#src/api/resources.ts';
import type { Client } from '#src/client/client.ts';
import { CLUSTER_SETTINGS_NAMESPACE } from '#src/client/cluster-settings.ts';

export const BACKUP_STATUS_CONFIG_MAP = 'backups-status';

/** The stored status of scheduled backups. Times are in ISO 8601. */
export interface BackupStatusRecord {
  /** The time of the last backup attempt, and the text of the settings at that time. */
  triedAt?: string;
  settings?: string;
  /** The time of the last backup that was written and read back successfully. */
  goodAt?: string;
  place?: string;
  bytes?: string;
  /**
   * Where the backup is: `data` for the same disk as the data, `other` for another disk. Absent for a bucket, and in
   * records of earlier releases.
   */
  disk?: string;
  /** The error of the last attempt; absent after a success. */
  error?: string;
  /** The error that prevented the removal of older backups after a successful backup. */
  trouble?: string;
  /** The next scheduled time, for display only. Whether a backup is due is derived from `triedAt`. */
  next?: string;
  /** The node that wrote the last successful backup. */
  node?: string;
  /**
   * The number of volumes in the last successful backup, the bytes of their content, and how many of those bytes were
   * new. Absent if it has no volumes.
   */
  volumes?: string;
  volumeBytes?: string;
  newBytes?: string;
  /** The volumes that are missing from the last backup, with the reasons. They are retried. */
  missing?: string;
  /** The claims that currently have no backup: their number, and the first names. */
  uncovered?: string;
  uncoveredClaims?: string;
  /**
   * A counter that is set while `kontiki backup now` waits for a backup, so that every leader sees the request. Each
   * request increments it until a backup is written.
   */
  asked?: string;
  /**
   * The last restore rehearsal (a test restore): its time, its namespace, and the seconds until its Pods were ready or
   * the reason why they were not.
   */
  rehearsedAt?: string;
  rehearsed?: string;
  rehearsalSeconds?: string;
  rehearsalError?: string;
}

export async function readBackupStatusRecord(client: Client): Promise<BackupStatusRecord> {
  try {
    const found = await client.get<ConfigMap>(CONFIG_MAPS, BACKUP_STATUS_CONFIG_MAP, {
      namespace: CLUSTER_SETTINGS_NAMESPACE,
    });
    return found.data ?? {};
  } catch (error) {
    if (isApiError(error, 'NotFound')) return {};
    throw error;
  }
}

/** Writes the backup status. Faults: Conflict if this node is no longer the leader. */
export async function writeBackupStatusRecord(client: Client, record: BackupStatusRecord, term: number): Promise<void> {
  const given = Object.entries(record).filter(([, value]) => value !== undefined);
  const object: ConfigMap = {
    apiVersion: 'v1',
    kind: 'ConfigMap',
    metadata: { name: BACKUP_STATUS_CONFIG_MAP, namespace: CLUSTER_SETTINGS_NAMESPACE },
    data: Object.fromEntries(given) as Record<string, string>,
  };
  try {
    await client.update(CONFIG_MAPS, object, { term });
  } catch (error) {
    if (!isApiError(error, 'NotFound')) throw error;
    await client.create(CONFIG_MAPS, object, { term });
  }
}
