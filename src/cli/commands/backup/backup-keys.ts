/** The key file of a backup. It is stored next to the backup, under the backup's name plus `.key`. */
import { statSync } from 'node:fs';
import { resolve } from 'node:path';
import { KontikiError, isKontikiError } from '#src/base/errors.ts';
import { pathExistsOrThrow } from '#src/host/cluster-files.ts';
import { writeOutputFile } from '#src/host/output-file.ts';
import { readBackupKey } from '#src/backups/format/backup-key.ts';
import { clusterKeyIdOf } from '#src/cluster/own-key.ts';
import type { BackupHeader } from '#src/backups/format/backup.ts';
import { readKeyFileText } from './restore-source.ts';

const SUFFIX = '.key';

/**
 * Writes the key file of a backup and returns its path.
 * @throws CLI_FILE_EXISTS if the file exists with a different key.
 */
export async function saveBackupKey(backup: string, key: string): Promise<string> {
  const path = `${backup}${SUFFIX}`;
  if (!pathExistsOrThrow(path)) await writeOutputFile(path, key, { isSecret: true });
  // An existing key file is accepted if it has the same key. That is the case for an earlier backup of this cluster, or
  // of the cluster from which this cluster was restored.
  else if (statSync(path).isDirectory() || !isSameKey(path, key)) {
    const next = "move it away, then 'kontiki secrets key FILE' writes the key of this backup";
    throw new KontikiError(
      'CLI_FILE_EXISTS',
      `the backup is saved, but ${path} already exists and holds another key; ${next}`,
      'never',
    );
  }
  return path;
}

/** Reads a backup key from a file. @throws BACKUP_KEY, KEY_FILE. */
const keyIn = (path: string, keyId?: string): string => readBackupKey(readKeyFileText(path), path, keyId);

function isSameKey(path: string, key: string): boolean {
  try {
    return keyIn(path) === readBackupKey(key, path);
  } catch (error) {
    if (isKontikiError(error)) return false; // The file is not a backup key.
    throw error;
  }
}

/**
 * Reads the key for a backup from `given`, the file named by the operator, or from the default key file if `given` is
 * ''.
 * @throws BACKUP_KEY, KEY_FILE.
 */
export function readKeyForBackup(backup: string, { clusterId, keyId }: BackupHeader, given: string): string {
  const path = given === '' ? `${backup}${SUFFIX}` : resolve(given);
  const where =
    `name it with --key FILE: 'snapshot save' wrote it to a file that ends with ${SUFFIX}, 'kontiki secrets key FILE' writes it ` +
    `while the cluster runs, and pki.json in the data directory of each member of cluster ${clusterId} has it, too`;
  if (!pathExistsOrThrow(path) || statSync(path).isDirectory())
    throw new KontikiError('BACKUP_KEY', `the backup is encrypted, and its key is not in ${path}; ${where}`, 'never');
  const key = keyIn(path, keyId);
  if (clusterKeyIdOf(key) !== keyId) {
    const why = "does not hold this backup's key; it is from another cluster, or from before or after a key rotation";
    throw new KontikiError('BACKUP_KEY', `${path} ${why}; ${where}`, 'never');
  }
  return key;
}
