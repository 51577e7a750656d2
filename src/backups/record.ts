/** What became of scheduled backups: the ConfigMap `backups-status`, which `kontiki status` shows. */
import { isApiError } from '#src/api/api-error.ts';
import type { ConfigMap } from '#src/api/objects/namespace.ts';
import { CONFIG_MAPS } from '#src/api/resources.ts';
import type { Client } from '#src/client/client.ts';
import { SETTINGS_NAMESPACE } from '#src/client/cluster-settings.ts';

export const STATUS_NAME = 'backups-status';

/** Times are those of ISO 8601. */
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
  /** Why the last try failed; absent after a good one. */
  error?: string;
  /** Why older backups were not removed after a good one. */
  trouble?: string;
  /** The next time of the schedule. */
  next?: string;
  /** The node that has written the last good one. */
  node?: string;
  /** The number of volumes in the last good backup, the bytes of their content, and what of that was new. Absent: it has none. */
  volumes?: string;
  volumeBytes?: string;
  newBytes?: string;
  /** Volumes that are missing in it, with the reasons. They are tried again. */
  missing?: string;
  /** The claims whose content no backup has, as they are now: their number, and the first names. */
  uncovered?: string;
  uncoveredClaims?: string;
  /** `kontiki backup now` waits for a backup. Every leader sees this; the number rises with each request until one is written. */
  asked?: string;
  /** The last backup that was tried out: when, which namespace, the seconds until its Pods were ready, or why they were not. */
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

/** Faults: Conflict when this node leads no more. */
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
