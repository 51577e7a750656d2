/** `kontiki access`: creates, lists and revokes kubeconfigs for administrators and for users with a role. */
import type { ClientCertificateView } from '#src/cluster/access.ts';
import { DEFAULT_CLUSTER_NAME, formatKubeconfigText } from '#src/cluster/kubeconfig.ts';
import { type KubeconfigAdminCredentials, listKubeconfigServers } from '#src/host/kubeconfig-file.ts';
import { formatTextTable } from '../../help.ts';
import { clusterFileLayoutOf, readClusterTopology } from '#src/local/layout.ts';
import { requestIfSupported } from '#src/local/admin.ts';
import {
  DATA_FLAG,
  JSON_FLAG,
  type ParsedFlags,
  readFlags,
  requireSubcommand,
  readTextFlag,
  UsageError,
} from '../../usage.ts';
import { parseValiditySeconds } from './token.ts';
import { gitExcludeStdoutFile } from '#src/host/git-ignore.ts';
import { usesProcessRuntime } from '#src/api/isolation.ts';
import type { Node } from '#src/api/objects/node.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { readKubeconfigText } from '#src/host/locked-kubeconfig.ts';

const TIMEOUT_MS = 15_000;
const PATH = '/cluster/v1/access';

export const ACCESS_COMMAND_FLAGS = { data: DATA_FLAG, json: JSON_FLAG };
export const ACCESS_CREATE_FLAGS = {
  data: DATA_FLAG,
  for: { type: 'string', value: 'TIME', default: '365d', meaning: 'validity, such as 8h or 90d' },
  role: {
    type: 'string',
    value: 'ROLE',
    meaning: 'view, edit, admin or another role (default: full access to the cluster)',
  },
  namespace: { type: 'string', value: 'NAME', meaning: 'with --role: limit it to this namespace' },
} as const;

export async function accessCommand(args: string[]): Promise<number> {
  const [given, ...rest] = args;
  const task = requireSubcommand(given, ['create', 'list', 'withdraw']);
  const flags = readFlags(
    rest,
    task === 'create' ? ACCESS_CREATE_FLAGS : ACCESS_COMMAND_FLAGS,
    task === 'list' ? 0 : 1,
  );
  const lifeSeconds =
    task === 'create' ? parseValiditySeconds(readTextFlag(flags, 'for', ACCESS_CREATE_FLAGS.for.default)) : 0;
  if (task === 'create' && lifeSeconds === 0)
    throw new UsageError("--for is '0'; a kubeconfig must expire, after at most 3650d");
  const layout = clusterFileLayoutOf(readTextFlag(flags, 'data', DATA_FLAG.default));
  const shape = readClusterTopology(layout);
  const ask = (method: string, path: string, body: unknown = {}): Promise<unknown> =>
    requestIfSupported(layout, shape, { method, path, body, timeoutMs: TIMEOUT_MS });
  const isJson = flags.values['json'] === true;
  const [name = ''] = flags.positionals;

  if (task === 'create') {
    const scope = scopeIn(flags);
    const made = (await ask('POST', PATH, { name, lifeSeconds, ...scope })) as KubeconfigAdminCredentials & {
      id: string;
    };
    const servers = listKubeconfigServers(readKubeconfigText(layout.kubeconfig), shape.clusterName);
    gitExcludeStdoutFile();
    // Only the kubeconfig goes to standard output, for `> FILE`.
    process.stdout.write(
      formatKubeconfigText({
        ...made,
        clusterName: shape.clusterName ?? DEFAULT_CLUSTER_NAME,
        ...(scope.namespace === undefined ? {} : { namespace: scope.namespace }),
        defaultServer: `https://${servers[0]?.address ?? 'HOST:PORT'}`,
        nodes: servers
          .filter((server) => server.name !== server.address)
          .map((server) => ({ name: server.name, server: `https://${server.address}` })),
      }),
    );
    console.error(`'kontiki access withdraw ${made.id}' revokes it`);
    if (scope.role !== undefined) await warnOfProcesses(ask);
  } else if (task === 'list') {
    const { access } = (await ask('GET', PATH)) as { access: ClientCertificateView[] };
    if (isJson) console.log(JSON.stringify(access, null, 2));
    else
      console.log(
        formatTextTable([['ID', 'NAME', 'NODE', 'CREATED', 'EXPIRES', 'LAST USED', 'ACCESS'], ...access.map(cellsOf)]),
      );
  } else {
    const { withdrawn } = (await ask('DELETE', `${PATH}/${encodeURIComponent(name)}`)) as {
      withdrawn: ClientCertificateView[];
    };
    if (isJson) console.log(JSON.stringify(withdrawn, null, 2));
    else for (const one of withdrawn) console.log(`${one.id} (${one.name}) is revoked`);
    if (!isJson && withdrawn.some(({ node }) => node !== undefined))
      console.error('a node that used it as its own kubeconfig creates a new one within seconds');
  }
  return 0;
}

/**
 * Warns if nodes run Pods as host processes, because a role restricts its user only where Pods are containers. The
 * kubeconfig has already been printed, so a failure of this check is also just a warning.
 */
async function warnOfProcesses(ask: (method: string, path: string) => Promise<unknown>): Promise<void> {
  try {
    const { items } = (await ask('GET', '/api/v1/nodes')) as { items: Node[] };
    const names = items.filter(usesProcessRuntime).map(({ metadata }) => metadata.name);
    if (names.length === 0) return;
    console.error(
      `warning: Pods on ${names.join(', ')} are processes of the machine (the process runtime), so whoever may create Pods there ` +
        "can read the cluster's keys. Use Docker or containerd, and enforce the Pod Security level 'baseline' in the namespace",
    );
  } catch (error) {
    console.error(`warning: cannot check whether the nodes isolate their Pods: ${errorMessageOf(error)}`);
  }
}

/** Reads the role and namespace from the flags. @throws UsageError. */
function scopeIn(flags: ParsedFlags): { role?: string; namespace?: string } {
  const [role, namespace] = ['role', 'namespace'].map((name) => readTextFlag(flags, name, ''));
  if (namespace && !role)
    throw new UsageError(`--role is missing: give the role for ${namespace}, such as view, edit or admin`);
  return { ...(role ? { role } : {}), ...(namespace ? { namespace } : {}) };
}

function cellsOf({
  id,
  name,
  scope,
  node,
  madeMs,
  expiresMs,
  usedMs,
  withdrawnMs,
  replacedMs,
}: ClientCertificateView): string[] {
  const day = (ms: number | undefined): string => (ms === undefined ? '-' : new Date(ms).toISOString().slice(0, 10));
  return [
    id,
    name,
    replacedMs === undefined ? (node ?? '-') : `${node} until ${day(replacedMs)}`,
    day(madeMs),
    withdrawnMs === undefined ? day(expiresMs) : `withdrawn ${day(withdrawnMs)}`,
    day(usedMs),
    scope === undefined
      ? 'everything'
      : `${scope.role}${scope.namespace === undefined ? '' : ` in ${scope.namespace}`}`,
  ];
}
