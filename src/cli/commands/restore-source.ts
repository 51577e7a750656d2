/** Code shared by namespace and cluster restores: the --from and --key flags, and the confirmation prompt. */
import { statSync } from 'node:fs';
import { basename, dirname, resolve } from 'node:path';
import { createInterface } from 'node:readline/promises';
import { readBackupKey } from '#src/backups/backup-key.ts';
import type { ClusterKeyring } from '#src/cluster/identity.ts';
import { allClusterKeys } from '#src/cluster/own-key.ts';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { pathExistsOrThrow } from '#src/host/cluster-files.ts';
import { readDecryptedKeyFile } from '#src/host/locked-keys.ts';
import type { RestoreRequest } from '#src/backups/restores.ts';
import { Fault } from '#src/base/fault.ts';
import { UsageError } from '../usage.ts';

const MEBIBYTE = 1024 ** 2;

export interface RestoreSource {
  place: NonNullable<RestoreRequest['place']>;
  /** The name of the backup. If absent, the newest backup is used. */
  backup?: string;
}

export const isBucketUrl = (place: string): boolean => /^https?:\/\//i.test(place);

/** Matches `s3://bucket`, `s3:bucket`, `sftp:/path` and `s3:https://host`, but no file name with a time of day. */
const URL_SCHEME = /^(s3:|([a-z][a-z\d+.-]+:)+\/)/i;
const FOLDER_OR_BUCKET = 'a local path, or an S3 bucket as https://HOST/BUCKET/PREFIX/';

/**
 * Resolves the local path of a backup or of a folder of backups. `name` is the argument's name in the error message,
 * and `wanted` describes its valid values. @throws UsageError for a URL, which would otherwise be mistaken for a
 * relative path.
 */
export function resolveBackupPath(place: string, name: string, wanted = FOLDER_OR_BUCKET): string {
  if (URL_SCHEME.test(place)) throw new UsageError(`${name} is '${place}'; it must be ${wanted}`);
  return resolve(place);
}

/** Parses --from and --backup into a backup source. Faults: CLI_NO_FILE, UsageError. */
export function parseBackupSource(from: string, backup: string): RestoreSource {
  const source = isBucketUrl(from) ? parseS3BackupSource(from) : pathOf(from);
  if (backup === '') return source;
  if (source.backup !== undefined) throw new UsageError('--from already names a file; leave out --backup');
  return { ...source, backup };
}

function pathOf(from: string): RestoreSource {
  const path = resolveBackupPath(from, '--from');
  const facts = pathExistsOrThrow(path) ? statSync(path) : undefined;
  if (facts === undefined) throw new Fault('CLI_NO_FILE', `${path} does not exist`, 'never');
  return facts.isDirectory()
    ? { place: { directory: path } }
    : { place: { directory: dirname(path) }, backup: basename(path) };
}

/** Parses an S3 URL into a backup source. `name` is what error messages call the argument. Faults: UsageError. */
export function parseS3BackupSource(
  from: string,
  name = '--from',
): RestoreSource & { place: Extract<RestoreSource['place'], { s3: unknown }> } {
  if (!URL.canParse(from)) throw new UsageError(`${name} is '${from}'; it must be https://HOST/BUCKET/PREFIX/`);
  const { origin, pathname } = new URL(from);
  const [, bucket = '', ...rest] = decodeURIComponent(pathname).split('/');
  const last = rest.at(-1) ?? '';
  const isFile = last.endsWith('.backup');
  const folders = (isFile ? rest.slice(0, -1) : rest).filter((part) => part !== '');
  if (bucket === '')
    throw new UsageError(`${name} is '${from}'; it must be https://HOST/BUCKET/ or https://HOST/BUCKET/PREFIX/`);
  const { AWS_ACCESS_KEY_ID: id, AWS_SECRET_ACCESS_KEY: secret, AWS_REGION: region = 'us-east-1' } = process.env;
  if (!id || !secret)
    throw new UsageError(`${name} names a bucket: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY (and AWS_REGION)`);
  const prefix = folders.map((part) => `${part}/`).join('');
  return {
    place: { s3: { endpoint: origin, bucket, prefix, region }, id, secret },
    ...(isFile && { backup: last }),
  };
}

/**
 * Reads the backup key from the --key file, or else from the key file that `snapshot save` wrote next to the backup.
 * Faults: BACKUP_KEY, KEY_FILE.
 */
export function readRestoreKeys(given: string, from: string): { keys?: string[] } {
  const beside = `${from}.key`;
  const path = given === '' ? beside : resolve(given);
  if (given === '' && (from === '' || isBucketUrl(from) || !pathExistsOrThrow(beside))) return {};
  if (!pathExistsOrThrow(path)) throw new Fault('BACKUP_KEY', `${path} does not exist`, 'never');
  const text = new TextDecoder().decode(readDecryptedKeyFile(path, createCrypto()));
  const first = readBackupKey(text, path);
  return {
    keys: [...new Set([first, ...allClusterKeys(JSON.parse(text) as ClusterKeyring)])].filter(
      (key) => typeof key === 'string',
    ),
  };
}

export const formatMebibytes = (bytes = 0): string => `${(bytes / MEBIBYTE).toFixed(1)} MiB`;

/** Asks the user a yes/no question. Returns false if stdin is not a terminal. */
export async function promptForConfirmation(question: string): Promise<boolean> {
  if (!process.stdin.isTTY) return false;
  const terminal = createInterface({ input: process.stdin, output: process.stdout });
  try {
    return /^y(es)?$/i.test((await terminal.question(`\n${question} [y/N] `)).trim());
  } finally {
    terminal.close();
  }
}
