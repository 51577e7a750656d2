/** The outcome of scheduled backups: the ConfigMap `backups-status`, which `kontiki status` shows. */
import { isApiError } from '#src/api/api-error.ts';
import type { ConfigMap } from '#src/api/objects/namespace.ts';
import { CONFIG_MAPS } from '#src/api/resources.ts';
import type { Client } from '#src/client/client.ts';
import { SETTINGS_NAMESPACE } from '#src/client/cluster-settings.ts';

export const STATUS_NAME = 'backups-status';

/** Times are in ISO 8601. */
export interface BackupRecord {
  /** When the last backup was tried, and the text of the settings then. */
  triedAt?: string;
  settings?: string;
  /** The last backup that was written and read back. */
  goodAt?: string;
  place?: string;
  bytes?: string;
  /** `data`: on the disk of the data; `other`: on another one. Absent in a bucket, and from earlier releases. */
  disk?: string;
  /** Why the last attempt failed; absent after a success. */
  error?: string;
  /** Why older backups were not removed after a good one. */
  trouble?: string;
  /** The next time of the schedule, for display. What is due is derived from `triedAt`. */
  next?: string;
  /** The node that has written the last good one. */
  node?: string;
  /** The number of volumes in the last good backup, the bytes of their content, and how many were new. Absent if it has none. */
  volumes?: string;
  volumeBytes?: string;
  newBytes?: string;
  /** Volumes that are missing in it, with the reasons. They are tried again. */
  missing?: string;
  /** The claims that currently have no backup: their number, and the first names. */
  uncovered?: string;
  uncoveredClaims?: string;
  /**
   * Set while `kontiki backup now` waits for a backup, so that every leader sees it. Each request increments it until one is
   * written.
   */
  asked?: string;
  /** The last rehearsal: when, which namespace, and the seconds until its Pods were ready, or why they were not. */
  rehearsedAt?: string;
  rehearsed?: string;
  rehearsalSeconds?: string;
  rehearsalError?: string;
}

export async function readRecord(client: Client): Promise<BackupRecord> {
  try {
    const found = await client.get<ConfigMap>(CONFIG_MAPS, STATUS_NAME, { namespace: SETTINGS_NAMESPACE });
    return found.data ?? {};
  } catch (error) {
    if (isApiError(error, 'NotFound')) return {};
    throw error;
  }
}

/** Faults: Conflict if this node is no longer the leader. */
export async function writeRecord(client: Client, record: BackupRecord, term: number): Promise<void> {
  const given = Object.entries(record).filter(([, value]) => value !== undefined);
  const object: ConfigMap = {
    apiVersion: 'v1',
    kind: 'ConfigMap',
    metadata: { name: STATUS_NAME, namespace: SETTINGS_NAMESPACE },
    data: Object.fromEntries(given) as Record<string, string>,
  };
  try {
    await client.update(CONFIG_MAPS, object, { term });
  } catch (error) {
    if (!isApiError(error, 'NotFound')) throw error;
    await client.create(CONFIG_MAPS, object, { term });
  }
}
