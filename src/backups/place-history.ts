/**
 * What the status remembers of the place of backups, so that a server can recognize it (places/identity.ts). Servers may share a
 * folder, or each have their own at one path, so the last backup of each is kept. Pure.
 */
import type { BackupPlaceIdentity } from './places/identity.ts';
import { type BackupStatusRecord, isPlaceOf } from './record.ts';
import type { BackupSettings } from './settings.ts';

/** Servers that have left are forgotten in this way. One that is forgotten counts as new. */
const SERVERS_MAX = 16;

const lastBackupOf = ({ place = '' }: BackupStatusRecord): string => place.slice(place.lastIndexOf('kontiki-'));

/** Returns the last backup of each server, the latest writer's last. */
function backupsByServer(record: BackupStatusRecord): Map<string, string> {
  const others = (record.otherWriters ?? '').matchAll(/(\S+)=(\S+)/g);
  const byServer = new Map(others.map(([, node = '', name = '']) => [node, name] as const));
  return record.node === undefined ? byServer : byServer.set(record.node, lastBackupOf(record));
}

/** Returns what `node` must find before it writes; undefined if the place is new. */
export function expectedPlaceIdentity(
  record: BackupStatusRecord,
  settings: BackupSettings,
  node: string,
): BackupPlaceIdentity | undefined {
  if (!isPlaceOf(record, settings)) return undefined;
  const lastBackup = settings.s3 === undefined ? backupsByServer(record).get(node) : lastBackupOf(record);
  if (lastBackup !== undefined) return { lastBackup };
  // A server that has just become the leader may lack the share. Its empty folder is right only if the user has named this
  // server, or if the folder is known to be no share.
  if (settings.node !== undefined || record.disk === 'data') return undefined;
  return { lastBackup: lastBackupOf(record), isOfOtherServer: true };
}

/** Returns `otherWriters` for the status after `node` has written a backup. */
export function otherWritersAfter(
  record: BackupStatusRecord,
  settings: BackupSettings,
  node: string,
): string | undefined {
  if (settings.s3 !== undefined || !isPlaceOf(record, settings)) return undefined;
  const others = [...backupsByServer(record)].filter(([other]) => other !== node).slice(-SERVERS_MAX);
  return others.map((pair) => pair.join('=')).join(' ') || undefined;
}
