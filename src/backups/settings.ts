/** The settings of scheduled backups (docs/backups.md). Without them, backups are made only manually. Pure. */
import { isTimeZone, nextCronTime } from '#src/api/cron-times.ts';
import { parseCron } from '#src/api/cron.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { isRecord } from '#src/base/is-record.ts';
import {
  boundedListCheck,
  boundedStringCheck,
  isBooleanValue,
  objectShapeCheck,
  type ValueCheck,
} from '#src/base/shape.ts';
import {
  booleanValidator,
  createValidator,
  type FieldValidators,
  integerRangeValidator,
  invalidFieldError,
  objectValidator,
  optionalValidator,
  textValidator,
  type Validator,
} from '#src/base/validators.ts';
import { isApiError } from '#src/api/api-error.ts';
import type { Secret } from '#src/api/objects/namespace.ts';
import { SECRETS } from '#src/api/resources.ts';
import type { Client } from '#src/client/client.ts';
import { CLUSTER_SETTINGS_NAMESPACE } from '#src/client/cluster-settings.ts';
import { type BackupPlace, DEFAULT_BUCKET_REGION, type Bucket, type BucketPlace } from './places/place.ts';
import type { S3Credentials } from './places/s3-signature.ts';

/** The number of backups that are retained when the settings give neither a number nor an age. */
const KEEP_DEFAULT = 14;
const KEEP_MAX = 10_000;
const KEEP_DAYS_MAX = 36_500;
const NAMESPACES_MAX = 1000;
/** Enough to read 2 TiB in each round of three weeks. */
const READ_BACK_GIB_DEFAULT = 100;

/** A reference to a value in a Secret of the namespace kube-system. */
export interface SecretValueRef {
  secret: string;
  key: string;
}

export interface S3Settings extends Bucket {
  accessKeyId: SecretValueRef;
  secretAccessKey: SecretValueRef;
  sessionToken?: SecretValueRef;
}

export interface BackupSettings {
  schedule: string;
  timeZone: string;
  /** The node that writes the backups; by default the leader. */
  node?: string;
  directory?: string;
  s3?: S3Settings;
  keep?: number;
  keepDays?: number;
  /** In addition to those, the last backup of this many days is retained. */
  keepDaily?: number;
  /** The most that backups read back from their place in a day, in GiB. With 0 they read nothing. */
  readBackGiB?: number;
  /** If false, loaded images are left out. */
  images?: boolean;
  /** If false, the content of replicated volumes is left out. */
  volumes?: boolean;
  /**
   * The setting for restore rehearsals (test restores). `false` disables them; a list limits them to these namespaces.
   */
  rehearse?: boolean | string[];
}

const TEXT = boundedStringCheck(4096);
const NAME: ValueCheck = (value) => typeof value === 'string' && value !== '' && value.length <= 253;
const isUrl = (text: string): boolean => /^https?:\/\/[^/?#]+\/?$/.test(text) && URL.canParse(text);
const isDirectory: ValueCheck = (value) => TEXT(value) && /^\/(?!.*(^|\/)\.\.(\/|$))./.test(String(value));
const isRehearsal: ValueCheck = (value) => isBooleanValue(value) || boundedListCheck(NAME, NAMESPACES_MAX)(value);

const SECRET_KEY = createValidator(
  objectShapeCheck({ secret: NAME, key: NAME }),
  '{secret: NAME, key: KEY}, a Secret in kube-system, so that nobody reads it here',
  'hidden',
);

const BUCKET: FieldValidators = {
  endpoint: textValidator(isUrl, 'https://HOST or https://HOST:PORT, without the bucket'),
  bucket: textValidator(/^[a-zA-Z0-9][\w.-]{1,253}$/, 'the name of a bucket'),
  prefix: optionalValidator(
    textValidator(/^(?!\/)[\w.\-/]{0,512}$/, "letters, digits and any of '_.-/', not '/' first"),
  ),
  region: optionalValidator(createValidator(NAME, 'the name of a region')),
  virtualHost: optionalValidator(booleanValidator),
  authority: optionalValidator(textValidator(/BEGIN CERTIFICATE/, 'a certificate in PEM')),
};

const validateBackupSettings = objectValidator({
  schedule: (value, field) => {
    const wrong = wrongSchedule(value);
    if (wrong !== undefined)
      throw invalidFieldError(field, value, `five fields of cron such as '0 3 * * *', or @daily (${wrong})`);
  },
  timeZone: optionalValidator(textValidator(isTimeZone, 'a time zone such as Europe/Berlin')),
  node: optionalValidator(createValidator(NAME, 'the name of a node')),
  directory: optionalValidator(createValidator(isDirectory, 'a directory as an absolute path without ..')),
  s3: optionalValidator(
    objectValidator({
      ...BUCKET,
      accessKeyId: SECRET_KEY,
      secretAccessKey: SECRET_KEY,
      sessionToken: optionalValidator(SECRET_KEY),
    }),
  ),
  keep: optionalValidator(integerRangeValidator(1, KEEP_MAX)),
  keepDays: optionalValidator(integerRangeValidator(1, KEEP_DAYS_MAX)),
  keepDaily: optionalValidator(integerRangeValidator(1, KEEP_MAX)),
  readBackGiB: optionalValidator(integerRangeValidator(0, 1_000_000)),
  images: optionalValidator(booleanValidator),
  volumes: optionalValidator(booleanValidator),
  rehearse: optionalValidator(createValidator(isRehearsal, 'true, false, or a list of namespaces')),
});

/** Checks the place in a restore request by the rules of the settings. @throws Error that names the field. */
export function checkBackupPlace(value: unknown): BackupPlace {
  if (!isRecord(value) || !('directory' in value || 's3' in value))
    throw new Error(`place is ${JSON.stringify(value)}; it must have directory or s3`);
  if ('directory' in value) return { directory: checkBackupSettings({ schedule: '@daily', ...value }).directory! };
  const credential = (want: string): Validator => createValidator(boundedStringCheck(16_384), want, 'hidden');
  objectValidator({
    s3: objectValidator(BUCKET),
    id: credential('the id of an access key'),
    secret: credential('a secret access key'),
    sessionToken: optionalValidator(credential('a session token')),
  })(value, 'place');
  const place = value as unknown as BucketPlace;
  return {
    ...place,
    s3: { ...place.s3, prefix: place.s3.prefix ?? '', region: place.s3.region ?? DEFAULT_BUCKET_REGION },
  };
}

/** Checks the settings and fills in defaults. @throws Error that names the field, its value and what it must be. */
export function checkBackupSettings(value: unknown): BackupSettings {
  validateBackupSettings(value, '');
  const given = value as Omit<BackupSettings, 's3'> & {
    s3?: Omit<S3Settings, 'prefix' | 'region'> & Partial<S3Settings>;
  };
  if ((given.directory === undefined) === (given.s3 === undefined))
    throw new Error("one of 'directory' and 's3' is needed, to say where backups go");
  const { s3, ...rest } = given;
  return {
    ...rest,
    timeZone: given.timeZone ?? 'UTC',
    ...(s3 && { s3: { ...s3, prefix: s3.prefix ?? '', region: s3.region ?? DEFAULT_BUCKET_REGION } }),
    ...(given.keep === undefined && given.keepDays === undefined ? { keep: KEEP_DEFAULT } : {}),
  };
}

export const readBackBytesPerDay = ({ readBackGiB = READ_BACK_GIB_DEFAULT }: BackupSettings): number =>
  readBackGiB * 1024 ** 3;

function wrongSchedule(value: unknown): string | undefined {
  if (typeof value !== 'string') return 'it is missing';
  try {
    const next = nextCronTime(parseCron(value), 0);
    return next === undefined ? 'that date never occurs' : undefined;
  } catch (error) {
    return errorMessageOf(error);
  }
}

async function valueOf(client: Client, { secret, key }: SecretValueRef): Promise<string> {
  const missing = `there is no Secret '${secret}' with the key '${key}' in ${CLUSTER_SETTINGS_NAMESPACE}`;
  const found = await client
    .get<Secret>(SECRETS, secret, { namespace: CLUSTER_SETTINGS_NAMESPACE })
    .catch((error: unknown) => {
      throw isApiError(error, 'NotFound') ? new Error(missing) : error;
    });
  const value = found.data?.[key];
  if (value === undefined) throw new Error(missing);
  return new TextDecoder().decode(Uint8Array.fromBase64(value)).trim();
}

/**
 * Reads the S3 credentials from their Secrets; undefined if the backups go to a directory. @throws Error that names a
 * missing Secret.
 */
export async function readS3Credentials(client: Client, { s3 }: BackupSettings): Promise<S3Credentials | undefined> {
  if (s3 === undefined) return undefined;
  const accessKeyId = await valueOf(client, s3.accessKeyId);
  const secretAccessKey = await valueOf(client, s3.secretAccessKey);
  const token = s3.sessionToken && { sessionToken: await valueOf(client, s3.sessionToken) };
  return { accessKeyId, secretAccessKey, ...token, region: s3.region };
}

/** Returns the place that the settings name. `credentials` are those from `readS3Credentials`. */
export function backupPlaceOf(
  { directory = '', s3 }: Pick<BackupSettings, 'directory' | 's3'>,
  credentials: S3Credentials | undefined,
): BackupPlace {
  if (s3 === undefined) return { directory };
  const { accessKeyId: _id, secretAccessKey: _secret, sessionToken: _token, ...bucket } = s3;
  const { accessKeyId: id = '', secretAccessKey: secret = '', sessionToken } = credentials ?? {};
  return { s3: bucket, id, secret, ...(sessionToken !== undefined && { sessionToken }) };
}

/** The peer method that asks the leader for a backup now. The backup starts at the schedule's next poll. */
export const BACKUP_NOW_RPC = 'backups.now';

/** Earlier releases send null. */
export type BackupNowRequest = { isNewPlace: boolean } | null;
