/** The flags that name a place of backups and their key, for schedules and restores, and the confirmation prompt. */
import { statSync } from 'node:fs';
import { basename, dirname, resolve } from 'node:path';
import { notAKeyFileError, readBackupKey } from '#src/backups/format/backup-key.ts';
import type { ClusterKeyring } from '#src/cluster/identity.ts';
import { allClusterKeys } from '#src/cluster/own-key.ts';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { pathExistsOrThrow } from '#src/host/cluster-files.ts';
import { readDecryptedKeyFile } from '#src/host/locked-keys.ts';
import { readTextFile } from '#src/host/user-files.ts';
import {
  type BackupPlace,
  type Bucket,
  type BucketPlace,
  DEFAULT_BUCKET_REGION,
  parseBucketUrl,
  withFolderPrefix,
} from '#src/backups/places/place.ts';
import { decodeText } from '#src/base/text.ts';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { type ParsedFlags, readTextFlag, UsageError } from '../../usage.ts';

export const BUCKET_FLAGS = {
  region: { type: 'string', value: 'NAME', meaning: "the bucket's region (default: AWS_REGION, or us-east-1)" },
  authority: { type: 'string', value: 'FILE', meaning: "the CA of a bucket's own certificate, in PEM" },
} as const;

export const PARTIAL_FLAG = {
  type: 'boolean',
  meaning:
    "restore a volume although blocks of it are lost or damaged, or its Pod's other claims are from another moment",
} as const;

type BucketFlags = Partial<Pick<Bucket, 'region' | 'authority'>>;

export interface RestoreSource {
  place: BackupPlace;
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

/** Parses --from and --backup into a backup source. @throws CLI_NO_FILE, UsageError. */
export function parseBackupSource(from: string, backup: string, bucket: BucketFlags = {}): RestoreSource {
  const source = isBucketUrl(from) ? parseS3BackupSource(from, '--from', bucket) : pathOf(from);
  // A node of an earlier release does not add the slash itself.
  if ('s3' in source.place && source.backup === undefined) source.place.s3 = withFolderPrefix(source.place.s3);
  if (backup === '') return source;
  if (source.backup !== undefined) throw new UsageError('--from already names a file; leave out --backup');
  return { ...source, backup };
}

function pathOf(from: string): RestoreSource {
  const path = resolveBackupPath(from, '--from');
  const facts = pathExistsOrThrow(path) ? statSync(path) : undefined;
  if (facts === undefined) throw new KontikiError('CLI_NO_FILE', `${path} does not exist`, 'never');
  return facts.isDirectory()
    ? { place: { directory: path } }
    : { place: { directory: dirname(path) }, backup: basename(path) };
}

/**
 * Parses an S3 URL into a backup source, with the login from the variables of AWS's tools. `name` is what error messages
 * call the argument.
 * @throws UsageError.
 */
export function parseS3BackupSource(
  from: string,
  name = '--from',
  { region = process.env['AWS_REGION'] || DEFAULT_BUCKET_REGION, authority }: BucketFlags = {},
): RestoreSource & { place: BucketPlace } {
  let parsed: ReturnType<typeof parseBucketUrl>;
  try {
    parsed = parseBucketUrl(from);
  } catch (error) {
    throw new UsageError(`${name} is '${from}'; it must be ${errorMessageOf(error)}`);
  }
  const { backup, ...bucket } = parsed;
  const { AWS_ACCESS_KEY_ID: id, AWS_SECRET_ACCESS_KEY: secret, AWS_SESSION_TOKEN: sessionToken } = process.env;
  if (!id || !secret) throw new UsageError(`${name} names a bucket: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY`);
  const s3 = { ...bucket, region, ...(authority !== undefined && { authority }) };
  return { place: { s3, id, secret, ...(sessionToken && { sessionToken }) }, ...(backup !== undefined && { backup }) };
}

/** Reads BUCKET_FLAGS for the place that the user has named. @throws UsageError. */
export function readBucketFlags(flags: ParsedFlags, place: string): BucketFlags {
  const region = readTextFlag(flags, 'region', '');
  const file = readTextFlag(flags, 'authority', '');
  if (region + file !== '' && !isBucketUrl(place))
    throw new UsageError(`--${region === '' ? 'authority' : 'region'} is for a bucket, given as a URL`);
  return { ...(region !== '' && { region }), ...(file !== '' && { authority: readAuthority(file) }) };
}

function readAuthority(file: string): string {
  try {
    const text = readTextFile(file);
    // Only the certificates are taken, so that a private key in the same file is not stored in the settings.
    const certificates = text.match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g);
    if (certificates === null) throw new Error('it has no certificate in PEM');
    return `${certificates.join('\n')}\n`;
  } catch (error) {
    throw new UsageError(`--authority is ${file}, which cannot be used: ${errorMessageOf(error)}`);
  }
}

/** Reads a key file that may be locked with the operator's key, or saved in another encoding. @throws BACKUP_KEY, KEY_FILE. */
export function readKeyFileText(path: string): string {
  if (statSync(path, { throwIfNoEntry: false })?.isDirectory()) throw notAKeyFileError(path);
  const bytes = readDecryptedKeyFile(path, createCrypto());
  try {
    return decodeText(bytes);
  } catch {
    throw notAKeyFileError(path); // A key file is plain ASCII, so advice about code pages would mislead.
  }
}

/**
 * Reads the backup key from the --key file, or else from the key file that `snapshot save` wrote next to the backup.
 * @throws BACKUP_KEY, KEY_FILE.
 */
export function readRestoreKeys(given: string, from: string): { keys?: string[] } {
  const beside = `${from}.key`;
  const path = given === '' ? beside : resolve(given);
  if (given === '' && (from === '' || isBucketUrl(from) || !pathExistsOrThrow(beside))) return {};
  if (!pathExistsOrThrow(path)) throw new KontikiError('BACKUP_KEY', `${path} does not exist`, 'never');
  const text = readKeyFileText(path);
  const first = readBackupKey(text, path);
  return {
    keys: [...new Set([first, ...allClusterKeys(JSON.parse(text) as ClusterKeyring)])].filter(
      (key) => typeof key === 'string',
    ),
  };
}
