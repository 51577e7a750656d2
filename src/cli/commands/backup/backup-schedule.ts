/** `kontiki backup schedule PLACE --key FILE`: sets up scheduled backups and saves the key that a restore will need. */
import { mkdirSync, statSync } from 'node:fs';
import { resolve, sep } from 'node:path';
import { readBackupKey } from '#src/backups/format/backup-key.ts';
import { type BucketPlace, formatBucketUrl, withFolderPrefix } from '#src/backups/places/place.ts';
import { type BackupSettings, checkBackupSettings, type S3Settings } from '#src/backups/settings.ts';
import { errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import { isRecord } from '#src/base/is-record.ts';
import { InvalidFieldError } from '#src/base/validators.ts';
import {
  CLUSTER_SETTINGS_NAME,
  CLUSTER_SETTINGS_NAMESPACE,
  CLUSTER_SETTINGS_RESOURCE,
} from '#src/client/cluster-settings.ts';
import { nodeNameOfMember } from '#src/cluster/member-names.ts';
import { pathExistsOrThrow } from '#src/host/cluster-files.ts';
import { writeOutputFile } from '#src/host/output-file.ts';
import { readTextFile } from '#src/host/user-files.ts';
import { type AdminApiClient, openAdminApiClient } from '../../check/api.ts';
import type { ScheduledBackupStatus } from '../../local/backups.ts';
import { abortOnInterrupt } from '../../local/interruption.ts';
import { type ClusterFileLayout, readClusterTopology } from '#src/local/layout.ts';
import { type ClusterStatusView, fetchClusterStatusView } from '#src/local/view.ts';
import { DATA_FLAG, readIntegerFlag, type ParsedFlags, readTextFlag, UsageError } from '../../usage.ts';
import {
  BUCKET_FLAGS,
  isBucketUrl,
  parseS3BackupSource,
  readBucketFlags,
  resolveBackupPath,
} from './restore-source.ts';
import { fetchBackupKey } from '../access/secrets.ts';

const SECRET = 'backups-s3';

type Undo = () => Promise<unknown>;

export const NEW_PLACE_FLAG = {
  type: 'boolean',
  meaning: 'write even if the folder or bucket has lost the earlier backups',
} as const;

export const BACKUP_SCHEDULE_FLAGS = {
  key: {
    type: 'string',
    value: 'FILE',
    meaning: "required: write the cluster's key, which a restore needs, to this file",
  },
  at: {
    type: 'string',
    value: 'CRON',
    meaning: "when, as five cron fields (default: as it is set, or '0 3 * * *' UTC)",
  },
  keep: { type: 'string', value: 'COUNT', meaning: 'how many backups to keep (default: as it is set, or 14)' },
  'keep-days': { type: 'string', value: 'DAYS', meaning: 'keep the backups of this many days' },
  'keep-daily': { type: 'string', value: 'DAYS', meaning: 'also keep the last backup of each of this many days' },
  ...BUCKET_FLAGS,
  node: {
    type: 'string',
    value: 'NAME',
    meaning: 'the server that writes (default: this one, or for a bucket the leader)',
  },
  'new-place': NEW_PLACE_FLAG,
  data: DATA_FLAG,
} as const;

/**
 * Saves the backup key and stores the backup schedule. Other backup settings are left unchanged.
 * The schedule is verified by running its first backup, whose outcome is returned.
 * @throws BACKUP_FAILED, after the earlier settings have been restored; Ctrl-C and SIGTERM restore them too.
 */
export async function scheduleBackups(
  layout: ClusterFileLayout,
  flags: ParsedFlags,
  backUpNow: (interrupted: AbortSignal, isNewPlace?: boolean) => Promise<ScheduledBackupStatus>,
): Promise<ScheduledBackupStatus> {
  const [place = ''] = flags.positionals;
  const keyFile = readTextFlag(flags, 'key', '');
  if (keyFile === '') throw new UsageError('--key FILE is required: without the key no backup can be restored');
  const bucketFlags = readBucketFlags(flags, place);
  const bucket = isBucketUrl(place) ? parseS3BackupSource(place, 'the place', bucketFlags) : undefined;
  const directory = bucket === undefined ? resolveBackupPath(place, 'the place') : '';
  if (bucket === undefined && resolve(keyFile).startsWith(directory + sep))
    throw new UsageError(
      `--key is ${keyFile}, beside the backups, where every reader could decrypt them; name another folder`,
    );
  const shape = readClusterTopology(layout);
  const key = await fetchBackupKey(layout);
  const api = await openAdminApiClient(layout, shape);
  const path = `/apis/${CLUSTER_SETTINGS_RESOURCE.group}/${CLUSTER_SETTINGS_RESOURCE.version}/${CLUSTER_SETTINGS_RESOURCE.resource}/${CLUSTER_SETTINGS_NAME}`;
  const present = (await api.get<{ spec?: { backups?: Partial<BackupSettings> } }>(path)).spec?.backups;
  const node = readTextFlag(flags, 'node', bucket === undefined ? (shape.nodes[0]?.name ?? '') : '');
  const backups = {
    schedule: readTextFlag(flags, 'at', present?.schedule ?? '0 3 * * *'),
    ...retentionPatch(flags),
    // In a merge patch, null removes a field.
    node: node === '' ? null : node,
    directory: bucket === undefined ? directory : null,
    s3: bucket ? bucketSettingsPatch(bucket.place, present?.s3) : null,
  };
  try {
    checkBackupSettings(JSON.parse(JSON.stringify(backups, (_name, value: unknown) => value ?? undefined)));
  } catch (error) {
    const isSchedule = error instanceof InvalidFieldError && error.field === 'schedule';
    throw new UsageError(isSchedule ? `--at ${error.detail}` : errorMessageOf(error));
  }
  if (node !== '') requireBackupServer(node, await fetchClusterStatusView(layout, shape));
  if (
    bucket === undefined &&
    node === shape.nodes[0]?.name &&
    pathExistsOrThrow(directory) &&
    !statSync(directory).isDirectory()
  )
    throw new UsageError(
      `${place} is a file; name a folder for the backups, or a bucket as https://HOST/BUCKET/PREFIX/`,
    );

  const isInContainer = bucket === undefined && pathExistsOrThrow(layout.containerFile);
  if (isInContainer) mkdirSync(directory, { recursive: true, mode: 0o700 });

  await saveKey(keyFile, key);
  const first = await withScheduleRollback(
    place,
    async (undoSteps, interrupted) => {
      if (bucket !== undefined) undoSteps.push(await storeCredentials(api, bucket.place));
      undoSteps.push(() =>
        api.text('PATCH', path, inversePatch({ spec: { backups } }, { spec: { backups: present } })),
      );
      await api.text('PATCH', path, { spec: { backups } });
      const outcome = await backUpNow(interrupted, flags.values['new-place'] === true);
      if (outcome.error !== undefined) throw new Error(outcome.error);
      if (isInContainer && !pathExistsOrThrow(outcome.place ?? ''))
        throw new Error(
          'the nodes run in a container, whose engine has another folder of this name than this computer',
        );
      return outcome;
    },
    present && backUpNow,
  );
  const writer = node === '' ? 'the leader' : node;
  console.log(`${writer} writes a backup to ${bucket === undefined ? directory : place} at '${backups.schedule}'`);
  console.log(`${keyFile} decrypts every backup of this cluster; copy it off these machines`);
  if (bucket?.place.sessionToken !== undefined)
    console.log('BACKUP uses a temporary key (AWS_SESSION_TOKEN): backups will fail when it expires');
  return first;
}

/**
 * Returns the merge patch for the retention. Of `keep` and `keepDays` the stricter one wins, so an earlier value of the
 * one would delete backups that the other is now asked to keep. A flag for either therefore replaces both.
 */
export function retentionPatch(flags: ParsedFlags): Record<string, number | null> {
  const given = Object.entries({ keep: 'keep', keepDays: 'keep-days', keepDaily: 'keep-daily' })
    .filter(([, flag]) => flags.values[flag] !== undefined)
    .map(([field, flag]) => [field, readIntegerFlag(flags, flag, 0, { min: 1, max: 10_000 })] as const);
  const hasLimit = given.some(([field]) => field !== 'keepDaily');
  return { ...(hasLimit && { keep: null, keepDays: null }), ...Object.fromEntries(given) };
}

/** Returns the merge patch for the settings of a bucket. The CA and the style of address stay for the same server. */
export function bucketSettingsPatch({ s3, sessionToken }: BucketPlace, present: S3Settings | undefined): object {
  const originsOf = (one: S3Settings): string[] =>
    [one.endpoint, formatBucketUrl(one)].map((url) => new URL(url).origin);
  const kept = present && originsOf(present).includes(new URL(formatBucketUrl(s3)).origin) ? present : undefined;
  const isSameBucket = kept !== undefined && new URL(kept.endpoint).origin === s3.endpoint && kept.bucket === s3.bucket;
  return {
    authority: kept?.authority ?? null,
    virtualHost: (isSameBucket && kept.virtualHost) || null,
    ...withFolderPrefix(s3),
    accessKeyId: { secret: SECRET, key: 'id' },
    secretAccessKey: { secret: SECRET, key: 'key' },
    sessionToken: sessionToken === undefined ? null : { secret: SECRET, key: 'token' },
  };
}

/**
 * Runs `change`. If `change` fails, runs the undo steps that it has registered. Ctrl-C and SIGTERM do not end the
 * process but abort `interrupted`, so that a write in progress finishes before it is undone. `backUpAsBefore` then runs
 * the earlier schedule, since the status would report the refused one as a problem until the next backup.
 * @throws BACKUP_FAILED.
 */
export async function withScheduleRollback<T>(
  place: string,
  change: (undoSteps: Undo[], interrupted: AbortSignal) => Promise<T>,
  backUpAsBefore?: (interrupted: AbortSignal) => Promise<ScheduledBackupStatus>,
): Promise<T> {
  const interrupted = abortOnInterrupt();
  const undoSteps: Undo[] = [];
  try {
    return await change(undoSteps, interrupted);
  } catch (error) {
    const why = interrupted.aborted
      ? `interrupted before the first backup to ${place} had finished`
      : `no backup was written to ${place}: ${errorMessageOf(error)}`;
    const confirm = interrupted.aborted ? undefined : backUpAsBefore?.bind(undefined, interrupted);
    throw new KontikiError('BACKUP_FAILED', `${why}; ${await undo(undoSteps, confirm)}`, 'later', error);
  }
}

/** Runs the steps that restore the earlier backup schedule, and returns a message that says whether that worked. */
async function undo(steps: readonly Undo[], backUp?: () => Promise<ScheduledBackupStatus>): Promise<string> {
  try {
    for (const step of steps) await step();
  } catch (error) {
    return `the earlier schedule could not be put back (${errorMessageOf(error)}); check 'kubectl get settings cluster -o yaml'`;
  }
  if (backUp === undefined) return 'the schedule is unchanged';
  console.error('the new schedule has failed; waiting for a backup by the earlier one');
  const { error } = await backUp().catch((cause: unknown) => ({ error: errorMessageOf(cause) }));
  return `the schedule is unchanged${error === undefined ? '' : `, but its backup is not confirmed: ${error}`}`;
}

/** Returns the merge patch (RFC 7386) that reverts `patch`. */
function inversePatch(patch: unknown, before: unknown): unknown {
  if (!isRecord(patch) || !isRecord(before)) return before ?? null;
  return Object.fromEntries(Object.entries(patch).map(([name, value]) => [name, inversePatch(value, before[name])]));
}

/** Checks that `node` is a server, since an agent has no copy of the state to back up. @throws UsageError. */
export function requireBackupServer(node: string, { voice }: Pick<ClusterStatusView, 'voice'>): void {
  // Skip the check if no node reports the members. A wrong name then makes the first backup fail.
  if (voice === undefined) return;
  const servers = [...voice.replica.voters, ...voice.replica.learners].map(nodeNameOfMember).toSorted();
  if (servers.includes(node)) return;
  const what = voice.agents?.some(({ name }) => name === node) === true ? ', an agent, which cannot write backups' : '';
  throw new UsageError(`--node is '${node}'${what}; it must be one of the servers: ${servers.join(', ')}`);
}

/**
 * Writes the key file. An existing file with the same key is accepted, so the command can be repeated; a different key
 * is never overwritten.
 * @throws CLI_FILE_EXISTS.
 */
async function saveKey(file: string, key: string): Promise<void> {
  if (!pathExistsOrThrow(file)) return await writeOutputFile(file, key, { isSecret: true });
  if (!holdsKey(file, key))
    throw new KontikiError(
      'CLI_FILE_EXISTS',
      `${file} exists, and does not hold this cluster's key; name another file`,
      'never',
    );
}

function holdsKey(file: string, key: string): boolean {
  try {
    return readBackupKey(readTextFile(file), file) === readBackupKey(key, file);
  } catch {
    return false; // The file is not a backup key.
  }
}

async function storeCredentials(api: AdminApiClient, { id, secret, sessionToken }: BucketPlace): Promise<Undo> {
  const secrets = `/api/v1/namespaces/${CLUSTER_SETTINGS_NAMESPACE}/secrets`;
  const path = `${secrets}/${SECRET}`;
  const base64 = (text: string): string => Buffer.from(text).toString('base64');
  const data = {
    id: base64(id),
    key: base64(secret),
    ...(sessionToken !== undefined && { token: base64(sessionToken) }),
  };
  const before = await api.get(path).catch((error: unknown) => {
    if (!isKontikiError(error, 'CLI_NOT_FOUND')) throw error;
  });
  if (before === undefined) {
    await api.text('POST', secrets, { metadata: { name: SECRET }, data });
    return () => api.text('DELETE', path);
  }
  await api.text('PATCH', path, { data });
  return () => api.text('PATCH', path, inversePatch({ data }, before));
}
