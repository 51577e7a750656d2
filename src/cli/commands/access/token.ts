/** `kontiki token`: creates, lists and revokes the tokens with which other machines join the cluster. */
import { KontikiError } from '#src/base/errors.ts';
import { sumDurationMs } from '#src/base/durations.ts';
import { formatTextTable } from '../../help.ts';
import { nodesByReachability, requestWithFailover } from '#src/local/admin.ts';
import { clusterFileLayoutOf, nodeApiUrl, readClusterTopology } from '#src/local/layout.ts';
import {
  readChoiceFlag,
  DATA_FLAG,
  JSON_FLAG,
  readFlags,
  requireSubcommand,
  readTextFlag,
  UsageError,
} from '../../usage.ts';
import type { JoinTokenView } from '#src/cluster/tokens.ts';
import { gitExcludeStdoutFile } from '#src/host/git-ignore.ts';

const TIMEOUT_MS = 15_000;
const PATH = '/cluster/v1/join-tokens';
const ROLES = ['server', 'agent'] as const;

export const TOKEN_COMMAND_FLAGS = { data: DATA_FLAG, json: JSON_FLAG };
export const TOKEN_CREATE_FLAGS = {
  ...TOKEN_COMMAND_FLAGS,
  for: {
    type: 'string',
    value: 'TIME',
    default: '24h',
    meaning: 'validity, such as 30m, 24h or 7d; 0 never expires',
  },
  role: {
    type: 'string',
    value: 'ROLE',
    default: 'server',
    choices: ROLES,
    meaning: 'agent: admits only agents; server: also admits servers, which get all cluster keys',
  },
  once: { type: 'boolean', meaning: 'only one machine may join with it' },
} as const;

export async function tokenCommand(args: string[]): Promise<number> {
  const [given, ...rest] = args;
  const task = requireSubcommand(given, ['create', 'list', 'withdraw']);
  const flags = readFlags(
    rest,
    task === 'create' ? TOKEN_CREATE_FLAGS : TOKEN_COMMAND_FLAGS,
    task === 'withdraw' ? 1 : 0,
  );
  const layout = clusterFileLayoutOf(readTextFlag(flags, 'data', DATA_FLAG.default));
  const shape = readClusterTopology(layout);
  const requestCluster = (method: string, path: string, body: unknown = {}): Promise<unknown> =>
    requestWithFailover(layout, shape, { method, path, body, timeoutMs: TIMEOUT_MS });
  const isJson = flags.values['json'] === true;

  if (task === 'withdraw') {
    const [id = ''] = flags.positionals;
    await requestCluster('DELETE', `${PATH}/${encodeURIComponent(id)}`);
    console.log(isJson ? JSON.stringify({ id }) : `${id} is withdrawn; existing members stay`);
  } else if (task === 'list') {
    const { tokens } = (await requestCluster('GET', PATH)) as { tokens: JoinTokenView[] };
    if (isJson) console.log(JSON.stringify(tokens, null, 2));
    else console.log(formatTextTable([['ID', 'CREATED', 'EXPIRES', 'FOR', 'ROLE'], ...tokens.map(cellsOf)]));
  } else {
    const lifeSeconds = parseValiditySeconds(readTextFlag(flags, 'for', TOKEN_CREATE_FLAGS.for.default));
    const role = readChoiceFlag(flags, 'role', TOKEN_CREATE_FLAGS.role.default, ROLES);
    const made = (await requestCluster('POST', PATH, {
      lifeSeconds,
      once: flags.values['once'] === true,
      role,
    })) as JoinTokenView & {
      token: string;
    };
    if (role === 'agent' && made.role !== role) {
      await requestCluster('DELETE', `${PATH}/${made.id}`);
      const message =
        'the responding node runs an earlier release, whose tokens admit servers, too; upgrade all servers first';
      throw new KontikiError('CLI_OLDER_NODE', message, 'later');
    }
    const [node] = await nodesByReachability(layout, shape);
    const server = node === undefined ? 'HOST:PORT' : nodeApiUrl(node).replace('https://', '');
    // Only the token goes to standard output, for `> FILE`.
    gitExcludeStdoutFile();
    console.log(isJson ? JSON.stringify({ ...made, server }, null, 2) : made.token);
    if (!isJson)
      console.error(`on the other machine: kontiki join TOKEN@${server}${role === 'agent' ? ' --agent' : ''}`);
  }
  return 0;
}

/** Parses the duration of the --for flag into seconds. @throws UsageError. */
export function parseValiditySeconds(text: string): number {
  const [, count = '', unit = ''] = /^(\d{1,6})([smhd])$/.exec(text) ?? [];
  if (text === '0') return 0;
  if (count === '' || Number(count) === 0)
    throw new UsageError(
      `--for is '${text}'; it must be a duration such as 30m, 24h or 7d, or 0 for a token that never expires`,
    );
  return sumDurationMs(count + unit) / 1000;
}

function cellsOf({ id, createdMs, expiresMs, isOnce, usedBy, role }: JoinTokenView): string[] {
  const time = (ms: number | undefined, none: string): string =>
    ms === undefined ? none : new Date(ms).toISOString().replace(/\.\d+Z$/, 'Z');
  const whom = isOnce === true ? (usedBy === undefined ? 'one node' : `one node: ${usedBy}`) : 'any number of nodes';
  return [id, time(createdMs, '-'), time(expiresMs, 'never'), whom, role ?? 'server or agent'];
}
