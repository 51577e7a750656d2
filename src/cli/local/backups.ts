/** The status of scheduled backups, as the cluster records it (docs/backups.md). */
import { formatHumanDuration } from '#src/api/human-duration.ts';
import { FIXED_TEXTS } from '#src/base/fixed-texts.ts';
import {
  CLUSTER_SETTINGS_NAME,
  CLUSTER_SETTINGS_NAMESPACE,
  CLUSTER_SETTINGS_RESOURCE,
  CLUSTER_SETTINGS_SECTIONS,
  type ClusterSettings,
  describeSettingsPrecedence,
  type SettingsSection,
} from '#src/client/cluster-settings.ts';
import { type InventoryItem, inventoryOfLastBackup } from '#src/backups/inventory.ts';
import {
  BACKUP_STATUS_CONFIG_MAP,
  type BackupStatusRecord,
  lacksContent,
  normalizeBackupStatus,
} from '#src/backups/record.ts';
import { readBackLagDays } from '#src/backups/schedule-problems.ts';
import { volumeStatesOf } from '#src/backups/volume-status.ts';
import { isInFuture } from '#src/base/stored-time.ts';
import { nodeContainerName } from '#src/drivers/system/node-container.ts';
import { pathExistsOrThrow } from '#src/host/cluster-files.ts';
import { KONTIKI_INVOCATION, withUserInvocation } from '#src/local/self.ts';
import { quoteShellWord } from '../usage.ts';
import { readRequestCredentials, sendRequestToNode } from '#src/local/admin.ts';
import type { ClusterFileLayout, ClusterTopology } from '#src/local/layout.ts';

export const BACKUP_STATUS_PATH = `/api/v1/namespaces/${CLUSTER_SETTINGS_NAMESPACE}/configmaps/${BACKUP_STATUS_CONFIG_MAP}`;
const ANSWER_MS_MAX = 3000;
const NAMED_MAX = 5;
const UNCHECKED = 'backup: it is unknown whether it is still there';
const UNPLANNED = 'backup: it is unknown whether this cluster could restore it';
const COVERAGE_ADVICE =
  'backup: move a database to a claim of the class replicated; annotate another local-path claim with kontiki/backup=files to copy its files, or any claim with kontiki/backup=none if it needs no backup';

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
  const { settings: _, bytes, ...fields } = normalizeBackupStatus(data);
  return { ...fields, ...(bytes === undefined ? {} : { bytes: Number(bytes) }) };
}

/**
 * Fetches the stored status of scheduled backups from `node`, which is the leader or another node that responds.
 * Returns undefined if there is no status or the node does not respond.
 */
async function fetchBackupStatusRecord(
  layout: ClusterFileLayout,
  shape: ClusterTopology,
  node: string,
): Promise<BackupStatusRecord | undefined> {
  const asked = shape.nodes.find(({ name }) => name === node) ?? shape.nodes[0];
  if (asked === undefined) return undefined;
  const found = await sendRequestToNode(readRequestCredentials(layout), asked, {
    method: 'GET',
    path: BACKUP_STATUS_PATH,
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
    await sendRequestToNode(readRequestCredentials(layout), asked, { method: 'GET', path, timeoutMs: ANSWER_MS_MAX });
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

/** What the printed restore command needs beyond the backup's address. A file that is not known is a placeholder. */
export interface RestoreHints {
  keyFile?: string;
  authorityFile?: string;
  /** The flags that say where the restored cluster runs. */
  site?: string[];
}

/** Returns the flags with which a restored cluster runs as this one does. */
export function restoreSiteFlags(layout: ClusterFileLayout, { nodes: [own] }: ClusterTopology): string[] {
  if (nodeContainerName() !== undefined || pathExistsOrThrow(layout.containerFile)) return ['--nodes-in', 'container'];
  return ['--host', own?.host ?? '127.0.0.1'];
}

export function formatRestoreCommand(
  { from = '', region, authority }: Pick<BackupStatusRecord, 'from' | 'region' | 'authority'>,
  { keyFile = 'KEYFILE', authorityFile = 'CAFILE', site = [] }: RestoreHints,
): string {
  const words = [
    '--from',
    from,
    ...(region === undefined ? [] : ['--region', region]),
    ...(authority === undefined ? [] : ['--authority', authorityFile]),
    '--key',
    keyFile,
    ...site,
  ];
  return `${KONTIKI_INVOCATION} restore --cluster ${words.map(quoteShellWord).join(' ')}`;
}

/**
 * Returns true if the last backup was not written, lacks something, or would not restore. A restore that could not be
 * planned is no evidence against the backup, and is reported as unknown.
 */
export const hasLastBackupFailed = (status: ScheduledBackupStatus): boolean =>
  status.error !== undefined || lacksContent(status) || status.obstacles !== undefined;

export function describeBackups(
  status: ScheduledBackupStatus | undefined,
  nowMs: number,
  hints: RestoreHints = {},
): string[] {
  if (status === undefined) return [];
  const backups = normalizeBackupStatus(status);
  const { writtenAt, error, trouble, triedAt, disk, from, unchecked, warnings, notes, retention } = backups;
  const age = (time: string): string => formatHumanDuration(Math.max(0, nowMs - Date.parse(time)));
  const lines = [
    describeLastBackup(backups, nowMs, age),
    unchecked && `${UNCHECKED}: ${unchecked}`,
    ...(backups.obstacles?.split('\n') ?? []).map((obstacle) => `BACKUP cannot restore ${obstacle}`),
    backups.unplanned && `${UNPLANNED}: ${backups.unplanned}`,
    from && `backup: to restore it: ${formatRestoreCommand(backups, hints)}`,
    retention && `backup: the schedule keeps ${retention}`,
    ...describeInventory(inventoryOfLastBackup(backups, hints)),
    ...describeVolumes(backups, age),
    ...describeReadBack(backups),
    writtenAt &&
      disk === 'data' &&
      'BACKUP is on the same disk as the data, and would be lost with it: mount another disk or a share there, or use S3',
    error && `BACKUP FAILED ${age(triedAt ?? '')} ago: ${error}`,
    ...rehearsalOf(backups, age),
    trouble && `BACKUP older ones were not removed: ${trouble}`,
    ...(warnings?.split('\n') ?? []).map((warning) => `BACKUP in danger: ${warning}`),
    ...(notes?.split('\n') ?? []).map((note) => `backup: ${note}`),
  ];
  return lines.flatMap((line) => line || []);
}

/** The lines for `kontiki status`: one about the last backup, and those that need attention. `backup list` has all. */
export function summarizeBackups(backups: ScheduledBackupStatus | undefined, nowMs: number): string[] {
  const [last, ...details] = describeBackups(backups, nowMs);
  const needsAttention = (line: string): boolean =>
    ['BACKUP', UNCHECKED, UNPLANNED].some((start) => line.startsWith(start)) || line === COVERAGE_ADVICE;
  return last === undefined ? [] : [last, ...details.filter(needsAttention)];
}

function describeLastBackup(backups: ScheduledBackupStatus, nowMs: number, age: (time: string) => string): string {
  const { goodAt, writtenAt, place, bytes, next, gone } = backups;
  const then = next === undefined ? '' : `; the next at ${next}`;
  if (writtenAt === undefined) return `backup: none has succeeded yet${then}`;
  if (gone !== undefined) return `BACKUP GONE: the one of ${writtenAt} cannot be restored any more: ${gone}`;
  if (goodAt !== writtenAt || lacksContent(backups)) {
    const good = goodAt === undefined ? 'none is known to lack nothing' : `the last good one is ${age(goodAt)} old`;
    return `BACKUP INCOMPLETE: the last one is ${age(writtenAt)} old, ${place}; ${good}${then}`;
  }
  if (backups.obstacles !== undefined)
    return `BACKUP NOT RESTORABLE here: the last one is complete and ${age(goodAt)} old, ${place}${then}`;
  if (isInFuture(Date.parse(goodAt), nowMs))
    return `BACKUP of unknown age: the last good one is dated ${goodAt}, in the future, ${place}; check the clocks`;
  return `backup: the last good one is ${age(goodAt)} old, ${place} (${bytes} bytes)${then}`;
}

const firstOf = (items: readonly string[], count = items.length): string =>
  items.slice(0, NAMED_MAX).join(', ') + (count > NAMED_MAX ? ` and ${count - NAMED_MAX} more` : '');

function describeVolumes(backups: ScheduledBackupStatus, age: (time: string) => string): string[] {
  const { lostBlocks, overdue, differing } = backups;
  const ages = volumeStatesOf(backups).map(
    ({ claim, goodAt }) => `${claim} ${goodAt ? `${age(goodAt)} old` : 'none yet'}`,
  );
  return [
    ages.length > 0 && `backup: the last good one of each volume: ${firstOf(ages)}`,
    differing && `BACKUP differed from its volume and was mended; these may restore wrong blocks: ${differing}`,
    overdue && `BACKUP OVERDUE for ${overdue}`,
    lostBlocks && `BACKUP lacks blocks that are lost on every replica: ${lostBlocks}`,
  ].flatMap((line) => line || []);
}

function describeReadBack(backups: ScheduledBackupStatus): string[] {
  const { readBackAt, damaged, affected = '', affectedCount } = backups;
  const lagDays = readBackLagDays(backups);
  const names = firstOf(affected.split(', ').toReversed(), Number(affectedCount));
  return [
    damaged &&
      `BACKUP DAMAGED: ${damaged} ${damaged === '1' ? 'file is' : 'files are'} missing or unreadable, and these backups may not restore whole: ${names}`,
    lagDays === undefined
      ? readBackAt && 'backup: older files are read back in turn, each within three weeks'
      : `BACKUP reading back is ${lagDays} days behind: raise 'readBackGiB' in the settings`,
  ].flatMap((line) => line || []);
}

function describeInventory(items: readonly InventoryItem[]): string[] {
  const own = items.filter(({ state }) => state === 'keep it yourself').map(({ what }) => what);
  const others = items.flatMap(({ kind, state, what }) => {
    if (state === 'in the backup') return [`backup: it has ${what}`];
    if (state === 'retried') return [`BACKUP lacks ${kind}, which will be retried: ${what}`];
    return state === 'lost' ? [`BACKUP does not cover ${what}`, ...(kind === 'volumes' ? [COVERAGE_ADVICE] : [])] : [];
  });
  const reminder = withUserInvocation(`backup: a restore also needs ${own.join(', ')}; keep that off these machines`);
  return own.length === 0 ? others : [reminder, ...others];
}

function rehearsalOf(
  { rehearsedAt, rehearsed, rehearsalSeconds, rehearsalError }: ScheduledBackupStatus,
  age: (time: string) => string,
): string[] {
  if (rehearsedAt === undefined) return [];
  const what = `the namespace ${rehearsed} was restored in a rehearsal ${age(rehearsedAt)} ago`;
  if (rehearsalError?.startsWith(FIXED_TEXTS.rehearsalSkipped) === true)
    return [`backup: a test restore of the namespace ${rehearsed} was ${rehearsalError}`];
  if (rehearsalError !== undefined)
    return [`BACKUP not proven: ${what}, but it did not become ready: ${rehearsalError}`];
  return rehearsed === undefined ? [] : [`backup: ${what}, and all its Pods were ready after ${rehearsalSeconds} s`];
}
