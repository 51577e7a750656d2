/**
 * The place of backups: a folder or a bucket. A schedule and a restore describe it with the same type, and it converts
 * to and from the `--from` of a restore, so that a restore can name every place that a schedule can. Pure.
 * Read next: locate.ts (how a restore finds the backups there).
 */
import { KontikiError } from '#src/base/errors.ts';

export const DEFAULT_BUCKET_REGION = 'us-east-1';

export interface Bucket {
  /** The server's http:// or https:// URL, without the bucket. */
  endpoint: string;
  bucket: string;
  /** The beginning of all object names. It is a folder only if it ends with a slash. */
  prefix: string;
  region: string;
  /** True if the bucket is the first part of the host name rather than of the path. */
  virtualHost?: boolean;
  /** The PEM of the only trusted CA; by default the machine's CAs are trusted. */
  authority?: string;
}

export interface BucketPlace {
  s3: Bucket;
  /** The access key. Temporary keys, as from a single sign-on, also have a session token. */
  id: string;
  secret: string;
  sessionToken?: string;
}

export type BackupPlace = { directory: string } | BucketPlace;

/** A place without its credentials, as a restore's flags name it. It is stored in the backup status. */
export interface BackupAddress {
  /** The value of `--from`: a path or a URL. */
  from: string;
  /** The value of `--region`; only for a bucket. */
  region?: string;
  /** Present if the bucket has its own CA, which `--authority` must name. */
  authority?: 'own';
}

const SCHEDULED_NAME = /kontiki-\w+-\d{8}T\d{6}Z\.backup$/;

/** Returns the URL to which an object's name is appended. */
export function formatBucketUrl({ endpoint, bucket, prefix, virtualHost }: Bucket): string {
  const server = endpoint.replace(/\/$/, '');
  return virtualHost === true ? `${server.replace('://', `://${bucket}.`)}/${prefix}` : `${server}/${bucket}/${prefix}`;
}

/**
 * Parses the URL of a bucket, or of a backup in it. If the URL has a path, its first part is taken for the bucket. That
 * gives the right object URLs in both styles of address, and s3-client.ts finds out which style listings need.
 * @throws BACKUP_URL, whose message says what the URL must be.
 */
export function parseBucketUrl(text: string): Omit<Bucket, 'region'> & { backup?: string } {
  const wrong = new KontikiError('BACKUP_URL', 'https://HOST/BUCKET/PREFIX/ or https://BUCKET.HOST/PREFIX/', 'never');
  const url = URL.parse(text);
  const path = url && decodedPathOf(url);
  if (url === null || path === null) throw wrong;
  if (/[?#]/.test(text)) throw new KontikiError('BACKUP_URL', `${wrong.message}, without '?' or '#'`, 'never');
  const backup = (SCHEDULED_NAME.exec(path) ?? /[^/]+\.backup$/.exec(path))?.[0];
  const folder = path.slice(0, path.length - (backup?.length ?? 0));
  const [, bucket, prefix = ''] = /^([a-zA-Z\d][\w.-]+)(?:\/(.*))?$/s.exec(folder) ?? [];
  const found = bucket === undefined ? bucketInHost(url.origin, folder) : { endpoint: url.origin, bucket, prefix };
  if (found === undefined) throw wrong;
  return { ...found, ...(backup !== undefined && { backup }) };
}

function decodedPathOf({ pathname }: URL): string | null {
  try {
    return decodeURIComponent(pathname).replaceAll(/\/+/g, '/').slice(1);
  } catch {
    return null;
  }
}

/** Takes the first part of the host name for the bucket; undefined for an IP address or a name of one part. */
export function bucketInHost(origin: string, prefix: string): Omit<Bucket, 'region'> | undefined {
  const [, scheme, bucket, server] = /^(https?:\/\/)([a-z\d][\w-]+)\.(.*[a-z].*?)\/?$/.exec(origin) ?? [];
  return bucket === undefined ? undefined : { endpoint: `${scheme}${server}`, bucket, prefix, virtualHost: true };
}

/** Returns the bucket with a prefix that is a folder. */
export const withFolderPrefix = (s3: Bucket): Bucket => ({ ...s3, prefix: s3.prefix.replace(/[^/]$/, '$&/') });

export function backupAddressOf(place: { directory: string } | { s3: Bucket }): BackupAddress {
  if ('directory' in place) return { from: place.directory };
  const { region, authority } = place.s3;
  return { from: formatBucketUrl(place.s3), region, ...(authority !== undefined && { authority: 'own' }) };
}

/** Returns the place that a restore makes of the printed address of `place`, with the same credentials and CA. */
export function placeAsRestoreSeesIt(place: BackupPlace): BackupPlace {
  if ('directory' in place) return place;
  const { region, authority } = place.s3;
  const s3 = { ...parseBucketUrl(backupAddressOf(place).from), region, ...(authority !== undefined && { authority }) };
  return { ...place, s3 };
}
