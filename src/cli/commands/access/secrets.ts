/**
 * `kontiki secrets`: shows and changes how Secrets are encrypted at rest. It rotates the key, adds other resources, and
 * purges data left in older forms.
 */
import { formatBackupKeyFile } from '#src/backups/format/backup-key.ts';
import type { EncryptionReport } from '#src/server/registry/encryption/orders.ts';
import { prepareOutputFile } from '#src/host/output-file.ts';
import { pathExistsOrThrow } from '#src/host/cluster-files.ts';
import { KontikiError } from '#src/base/errors.ts';
import { formatTextTable } from '../../help.ts';
import { isUnknownRoute, requestWithFailover } from '#src/local/admin.ts';
import { clusterFileLayoutOf, readClusterTopology, type ClusterFileLayout } from '#src/local/layout.ts';
import { withUserInvocation } from '#src/local/self.ts';
import { DATA_FLAG, JSON_FLAG, readFlags, requireSubcommand, readTextFlag } from '../../usage.ts';

const TIMEOUT_MS = 20_000;
const PATH = '/cluster/v1/secrets';
const TASKS = ['status', 'rotate', 'purge', 'include', 'exclude', 'on', 'off', 'remove', 'key'] as const;
/** The subcommands that take a name: a resource, an object or a file. */
const NAMING: readonly string[] = ['include', 'exclude', 'remove', 'key'];

export const SECRETS_FLAGS = { data: DATA_FLAG, json: JSON_FLAG };
export const SECRETS_KEY_FLAGS = { data: DATA_FLAG };

export async function secretsCommand(args: string[]): Promise<number> {
  const [given, ...rest] = args;
  const task = requireSubcommand(given, TASKS);
  const flags = readFlags(rest, task === 'key' ? SECRETS_KEY_FLAGS : SECRETS_FLAGS, NAMING.includes(task) ? 1 : 0);
  const [name = ''] = flags.positionals;
  const layout = clusterFileLayoutOf(readTextFlag(flags, 'data', DATA_FLAG.default));
  const isJson = flags.values['json'] === true;
  if (task === 'key') return await writeKey(layout, name);
  if (task === 'status') {
    const report = (await requestCluster(layout, 'GET', PATH)) as EncryptionReport;
    console.log(isJson ? JSON.stringify(report, null, 2) : withUserInvocation(textOf(report)));
    return 0;
  }
  const { message } = (await requestCluster(layout, 'POST', PATH, { action: task, name })) as { message: string };
  console.log(isJson ? JSON.stringify({ message }) : withUserInvocation(message));
  return 0;
}

async function requestCluster(
  layout: ClusterFileLayout,
  method: string,
  path: string,
  body: unknown = {},
): Promise<unknown> {
  try {
    return await requestWithFailover(layout, readClusterTopology(layout), {
      method,
      path,
      body,
      timeoutMs: TIMEOUT_MS,
    });
  } catch (error) {
    if (!isUnknownRoute(error, method)) throw error;
    const message =
      'the node that answered runs an earlier release, which cannot encrypt Secrets; upgrade all nodes first';
    throw new KontikiError('CLI_REFUSED', message, 'never', error);
  }
}

/** The text of the key file for backups of the running cluster. */
export async function fetchBackupKey(layout: ClusterFileLayout): Promise<string> {
  return formatBackupKeyFile(
    (await requestCluster(layout, 'GET', `${PATH}/key`)) as { clusterId: string; clusterKey: string },
  );
}

async function writeKey(layout: ClusterFileLayout, file: string): Promise<number> {
  if (pathExistsOrThrow(file))
    throw new KontikiError('CLI_FILE_EXISTS', `${file} already exists; name another file`, 'never');
  // Check that the file is writable before the key is fetched from the cluster.
  const output = await prepareOutputFile(file, { isSecret: true });
  await output.write(await fetchBackupKey(layout));
  console.log(`${file} decrypts every backup of this cluster; store it separately`);
  return 0;
}

const STATES: Record<EncryptionReport['state'], string> = {
  'waiting for upgrade': "not encrypted: some members run an older release ('kontiki cluster-version' shows them)",
  rewriting: 'objects are being rewritten',
  'waiting for history':
    "all objects are up to date; history, logs and snapshots keep old versions for a few minutes ('kontiki secrets purge' removes them now)",
  done: 'all objects are up to date',
  off: "not encrypted ('kontiki secrets on' changes that)",
};

function textOf({ state, key, oldKeys, resources, unreadable }: EncryptionReport): string {
  const date = (ms: number): string => new Date(ms).toISOString().slice(0, 10);
  const keys = [
    ...(key === undefined ? [] : [`key ${key.id}, made ${date(key.madeMs)}`]),
    ...oldKeys.map(({ id, madeMs }) => `key ${id}, made ${date(madeMs)}, is only used to decrypt and will be dropped`),
  ];
  const rows = resources.map(({ resource, isEncrypted, right, other }) => [
    resource,
    isEncrypted ? 'yes' : 'no',
    String(right + other),
    String(other),
  ]);
  return [
    STATES[state],
    ...keys,
    ...(rows.length === 0 ? [] : ['', formatTextTable([['RESOURCE', 'ENCRYPTED', 'OBJECTS', 'TO REWRITE'], ...rows])]),
    ...(unreadable.length === 0
      ? []
      : [
          '',
          "cannot be read (see the nodes' logs):",
          ...unreadable.map((name) => `  ${name}`),
          "'kontiki secrets remove NAME' deletes one, so that it can be created again",
        ]),
  ].join('\n');
}
