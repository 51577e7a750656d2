/**
 * The encryption key of a backup. A backup contains Secrets and private keys in encrypted form, as the store does. The
 * cluster key decrypts them, and is kept separately: in a file beside the backup, and in pki.json of each data
 * directory.
 */
import { allClusterKeys, clusterKeyIdOf } from '#src/cluster/own-key.ts';
import { KontikiError } from '#src/base/errors.ts';
import type { ClusterKeyring } from '#src/cluster/identity.ts';

export { clusterKeyIdOf as backupKeyId };

export function formatBackupKeyFile({ clusterId, clusterKey }: { clusterId: string; clusterKey: string }): string {
  const about = 'decrypts the backups of this cluster; store it separately';
  return `${JSON.stringify({ about, clusterId, clusterKey }, null, 2)}\n`;
}

/**
 * Reads a key file or a pki.json, which also has the cluster's earlier keys. `keyId` is that of the backup to decrypt.
 * @throws BACKUP_KEY; no message quotes the file's content.
 */
export function readBackupKey(text: string, name: string, keyId?: string): string {
  let keys: string[] = [];
  try {
    keys = allClusterKeys(JSON.parse(text) as ClusterKeyring).filter(isKey);
  } catch {
    // Discard the parser's error, because its message would quote the file.
  }
  const [first] = keys;
  if (first !== undefined) return keys.find((key) => clusterKeyIdOf(key) === keyId) ?? first;
  throw notAKeyFileError(name);
}

export function notAKeyFileError(name: string): KontikiError {
  const what =
    "the file of 'kontiki backup schedule --key' or 'kontiki secrets key', the one that 'kontiki snapshot save' wrote beside the backup, or pki.json of a node of that cluster";
  return new KontikiError('BACKUP_KEY', `${name} holds no key of a cluster; name ${what}`, 'never');
}

const isKey = (key: unknown): key is string => typeof key === 'string' && /^[0-9a-f]{64}$/.test(key);
