/** The status of scheduled backups, as the cluster records it (docs/operations.md). */
import { formatHumanDuration } from '#src/api/human-duration.ts';
import {
  CLUSTER_SETTINGS_NAME,
  CLUSTER_SETTINGS_NAMESPACE,
  CLUSTER_SETTINGS_RESOURCE,
  CLUSTER_SETTINGS_SECTIONS,
  type ClusterSettings,
  describeSettingsPrecedence,
  type SettingsSection,
} from '#src/client/cluster-settings.ts';
import { BACKUP_STATUS_CONFIG_MAP, type BackupStatusRecord } from '#src/backups/record.ts';
import { isInFuture } from '#src/base/stored-time.ts';
import { withUserInvocation } from '../self.ts';
import { readAdminCredentials, sendRequestToNode } from './admin.ts';
import type { ClusterFileLayout, ClusterTopology } from './layout.ts';

const ANSWER_MS_MAX = 3000;

export type ScheduledBackupStatus = Omit<BackupStatusRecord, 'settings' | 'bytes'> & { bytes?: number };

/**
 * Fetches the status of scheduled backups from `node`, which is the leader or another node that responds. Returns
 * undefined if there is no schedule or the node does not respond.
 */
export async function fetchBackupStatus(
  layout: ClusterFileLayout,
  shape: ClusterTopology,
  node: string,
): Promise<ScheduledBackupStatus | undefined> {
  const data = await fetchBackupStatusRecord(layout, shape, node);
  if (data === undefined || (data.triedAt ?? data.asked) === undefined) return undefined;
  const { settings: _, bytes, ...fields } = data;
  return { ...fields, ...(bytes === undefined ? {} : { bytes: Number(bytes) }) };
}

/**
 * Fetches the stored status of scheduled backups from `node`, which is the leader or another node that responds.
 * Returns undefined if there is no status or the node does not respond.
 */
export async function fetchBackupStatusRecord(
  layout: ClusterFileLayout,
  shape: ClusterTopology,
  node: string,
): Promise<BackupStatusRecord | undefined> {
  const asked = shape.nodes.find(({ name }) => name === node) ?? shape.nodes[0];
  if (asked === undefined) return undefined;
  const path = `/api/v1/namespaces/${CLUSTER_SETTINGS_NAMESPACE}/configmaps/${BACKUP_STATUS_CONFIG_MAP}`;
  const found = await sendRequestToNode(readAdminCredentials(layout), asked, {
    method: 'GET',
    path,
    timeoutMs: ANSWER_MS_MAX,
  });
  return (found as { data?: BackupStatusRecord } | undefined)?.data;
}

/**
 * Returns a line for each section of the cluster's settings that is set in two places, saying which one takes effect.
 * `node` is the node to query.
 */
export async function fetchDuplicateSettingsLines(
  layout: ClusterFileLayout,
  shape: ClusterTopology,
  node: string,
): Promise<string[]> {
  const asked = shape.nodes.find(({ name }) => name === node) ?? shape.nodes[0];
  if (asked === undefined) return [];
  const get = async (path: string): Promise<unknown> =>
    await sendRequestToNode(readAdminCredentials(layout), asked, { method: 'GET', path, timeoutMs: ANSWER_MS_MAX });
  const { group, version, resource } = CLUSTER_SETTINGS_RESOURCE;
  const own = (await get(`/apis/${group}/${version}/${resource}/${CLUSTER_SETTINGS_NAME}`)) as
    | ClusterSettings
    | undefined;
  // Check only the known settings sections. The Settings object also has other fields, and a later release may add
  // more.
  const sections = (Object.keys(CLUSTER_SETTINGS_SECTIONS) as SettingsSection[]).filter(
    (section) => own?.spec?.[section] !== undefined,
  );
  const lines = sections.map(async (section) => {
    const map = await get(
      `/api/v1/namespaces/${CLUSTER_SETTINGS_NAMESPACE}/configmaps/${CLUSTER_SETTINGS_SECTIONS[section].name}`,
    );
    return describeSettingsPrecedence(section, { own, map: map as { data?: Record<string, string> } | undefined });
  });
  return (await Promise.all(lines)).flat();
}

export function describeBackups(backups: ScheduledBackupStatus | undefined, nowMs: number): string[] {
  if (backups === undefined) return [];
  const { goodAt, place, bytes, error, trouble, triedAt, next, disk } = backups;
  const age = (time: string): string => formatHumanDuration(Math.max(0, nowMs - Date.parse(time)));
  const then = next === undefined ? '' : `; the next at ${next}`;
  return [
    goodAt === undefined
      ? `backup: none has succeeded yet${then}`
      : isInFuture(Date.parse(goodAt), nowMs)
        ? `BACKUP of unknown age: the last good one is dated ${goodAt}, in the future, ${place}; check the clocks`
        : `backup: the last good one is ${age(goodAt)} old, ${place} (${bytes} bytes)${then}`,
    // Always remind the user of the backup key, because nothing else mentions it before a backup is needed.
    ...(goodAt === undefined
      ? []
      : [
          withUserInvocation(
            "backup: a restore also needs the cluster's key; keep it elsewhere ('kontiki secrets key FILE')",
          ),
        ]),
    ...(goodAt !== undefined && disk === 'data'
      ? [
          'BACKUP is on the same disk as the data, and would be lost with it: mount another disk or a share there, or use S3',
        ]
      : []),
    ...(error === undefined ? [] : [`BACKUP FAILED ${age(triedAt ?? '')} ago: ${error}`]),
    ...volumesOf(backups),
    ...uncoveredOf(backups),
    ...rehearsalOf(backups, age),
    ...(trouble === undefined ? [] : [`BACKUP older ones were not removed: ${trouble}`]),
  ];
}

const mebibytes = (bytes = '0'): string => `${(Number(bytes) / 1024 ** 2).toFixed(1)} MiB`;

function volumesOf({ volumes, volumeBytes, newBytes, missing }: ScheduledBackupStatus): string[] {
  const written = `${volumes} ${volumes === '1' ? 'volume' : 'volumes'}, ${mebibytes(volumeBytes)}; ${mebibytes(newBytes)} of it was new`;
  return [
    ...(volumes === undefined || volumes === '0' ? [] : [`backup: it has ${written}`]),
    ...(missing === undefined ? [] : [`BACKUP lacks volumes, which will be retried: ${missing}`]),
  ];
}

function uncoveredOf({ uncovered, uncoveredClaims = '' }: ScheduledBackupStatus): string[] {
  if (uncovered === undefined) return [];
  const more = Number(uncovered) - uncoveredClaims.split(', ').length;
  return [
    `BACKUP does not cover the content of ${uncoveredClaims}${more > 0 ? ` and ${more} more claims` : ''}`,
    'backup: annotate a local-path claim with kontiki/backup=files to copy its files, or any claim with kontiki/backup=none if it needs no backup',
  ];
}

function rehearsalOf(
  { rehearsedAt, rehearsed, rehearsalSeconds, rehearsalError }: ScheduledBackupStatus,
  age: (time: string) => string,
): string[] {
  if (rehearsedAt === undefined) return [];
  const what = `the namespace ${rehearsed} was restored in a rehearsal ${age(rehearsedAt)} ago`;
  if (rehearsalError?.startsWith('not tried') === true) return [`backup: ${rehearsed} was ${rehearsalError}`];
  if (rehearsalError !== undefined)
    return [`BACKUP not proven: ${what}, but it did not become ready: ${rehearsalError}`];
  return rehearsed === undefined ? [] : [`backup: ${what}, and all its Pods were ready after ${rehearsalSeconds} s`];
}
