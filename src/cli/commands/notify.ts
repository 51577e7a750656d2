/** `kontiki notify add|list|test|remove|silence|delay|name`: sets who is told about lasting problems. */
import { readFileSync } from 'node:fs';
import { sumDurationMs } from '#src/base/durations.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { NotificationsView, ReceiverView } from '#src/dashboard/answers.ts';
import { RECEIVER_TYPES } from '#src/telemetry/notify/services/receivers.ts';
import { formatTextTable } from '../help.ts';
import { requestIfSupported } from '#src/local/admin.ts';
import { chooseCluster } from '../local/chosen-cluster.ts';
import { readClusterTopology } from '#src/local/layout.ts';
import { withUserInvocation } from '#src/local/self.ts';
import { DATA_FLAG, JSON_FLAG, type ParsedFlags, readFlags, requireSubcommand, UsageError } from '../usage.ts';

const PATH = '/cluster/v1/notifications';
const ANSWER_MS = 60_000;
const NOBODY = "nobody is told about problems; 'kontiki notify add URL' adds a receiver";

const namespace = { type: 'string', short: 'n', value: 'NAME', meaning: 'only for this namespace' } as const;
const COMMON_FLAGS = { data: DATA_FLAG, json: JSON_FLAG };

export const NOTIFY_SUBCOMMANDS = {
  add: {
    names: 'add URL',
    summary: 'add a receiver: mail, Slack, Discord, Telegram, ntfy or a webhook',
    example: 'kontiki notify add https://example.com/alerts --type webhook',
    count: 1,
    flags: {
      type: {
        type: 'string',
        value: 'TYPE',
        choices: RECEIVER_TYPES,
        meaning: 'the service, if the URL does not tell',
      },
      name: { type: 'string', value: 'NAME', meaning: "the receiver's name; by default its type" },
      namespace,
      logs: { type: 'boolean', meaning: 'also send log lines, which can hold passwords' },
      authority: { type: 'string', value: 'FILE', meaning: 'PEM of the authority of your own server' },
      ...COMMON_FLAGS,
    },
  },
  list: { names: 'list', summary: 'list the receivers', example: 'kontiki notify list', count: 0, flags: COMMON_FLAGS },
  test: {
    names: 'test [NAME]',
    summary: 'send a test message',
    example: 'kontiki notify test',
    count: 'optional',
    flags: COMMON_FLAGS,
  },
  remove: {
    names: 'remove NAME',
    summary: 'remove a receiver',
    example: 'kontiki notify remove ntfy',
    count: 1,
    flags: COMMON_FLAGS,
  },
  silence: {
    names: 'silence DURATION|off',
    summary: 'send nothing for a while',
    example: 'kontiki notify silence 2h',
    count: 1,
    flags: { namespace, ...COMMON_FLAGS },
  },
  delay: {
    names: 'delay DURATION',
    summary: 'set how long a problem must last before it is sent',
    example: 'kontiki notify delay 5m',
    count: 1,
    flags: COMMON_FLAGS,
  },
  name: {
    names: 'name NAME',
    summary: "set the cluster's name in messages",
    example: 'kontiki notify name prod',
    count: 1,
    flags: {
      dashboard: {
        type: 'string',
        value: 'URL',
        meaning: 'where the links in messages lead; by default to the API port',
      },
      ...COMMON_FLAGS,
    },
  },
} as const;

export async function notifyCommand([given, ...rest]: string[]): Promise<number> {
  const task = requireSubcommand(given, ['add', 'list', 'test', 'remove', 'silence', 'delay', 'name']);
  const flags = readFlags(rest, NOTIFY_SUBCOMMANDS[task].flags, NOTIFY_SUBCOMMANDS[task].count);
  const body =
    task === 'add'
      ? receiverOf(flags)
      : task === 'silence' || task === 'delay'
        ? durationOf(flags)
        : { name: flags.positionals[0], dashboard: flags.values['dashboard'] };
  const layout = chooseCluster(flags);
  const place = task === 'list' ? { method: 'GET', path: PATH } : { method: 'POST', path: `${PATH}/${task}` };
  const answer = await requestIfSupported(layout, readClusterTopology(layout), {
    ...place,
    body,
    timeoutMs: ANSWER_MS,
  });
  const { receivers = [] } = answer as Partial<NotificationsView>;
  if (flags.values['json'] === true) console.log(JSON.stringify(answer, null, 2));
  else if (task === 'add') console.log(describeAdded(answer as ReceiverView));
  else if (receivers.length === 0) console.log(withUserInvocation(NOBODY));
  else console.log(task === 'test' ? receivers.map(describeTest).join('\n') : describeAll(answer as NotificationsView));
  return task === 'test' && (receivers.length === 0 || receivers.some(({ refusal }) => refusal !== undefined)) ? 1 : 0;
}

function receiverOf({ positionals: [url = ''], values }: ParsedFlags): object {
  const { type, name, logs, authority } = values;
  return {
    // From standard input, a token stays out of the shell's history and the list of processes.
    url: url === '-' ? readText(0, 'standard input').trim() : url,
    type,
    name,
    namespace: values['namespace'],
    logs,
    ca: typeof authority === 'string' ? readText(authority, `--authority ${authority}`) : undefined,
  };
}

function readText(file: string | number, what: string): string {
  try {
    return readFileSync(file, 'utf8');
  } catch (error) {
    throw new UsageError(`${what} cannot be read: ${errorMessageOf(error)}`);
  }
}

function durationOf({ positionals: [duration = ''], values }: ParsedFlags): object {
  if (!/^(?:off|(?:\d{1,6}[dhms])+)$/.test(duration))
    throw new UsageError(`the duration is '${duration}'; it must be one like 30m, 2h or 7d`);
  return { seconds: sumDurationMs(duration) / 1000, namespace: values['namespace'] };
}

const scopeOf = (name: string | undefined): string => (name === undefined ? 'the cluster' : `namespace ${name}`);

const describeAdded = ({ name, type, place, namespace: only }: ReceiverView): string =>
  type === 'heartbeat'
    ? `${name}: ${place} took a heartbeat, and gets one every minute`
    : `${name}: ${place} took a test message, and gets the lasting problems of ${scopeOf(only)}`;

const describeTest = ({ name, place, refusal }: ReceiverView): string =>
  refusal === undefined ? `${name}: ${place} took the test` : `${name}: FAILED at ${place}: ${refusal}`;

function describeAll({ receivers, silences, delaySeconds, clusterName }: NotificationsView): string {
  const rows = receivers.map((one) => [one.name, one.type, one.place, scopeOf(one.namespace), one.logs ? 'yes' : 'no']);
  return [
    formatTextTable([['NAME', 'TYPE', 'TO', 'FOR', 'LOG LINES'], ...rows]),
    ...(clusterName === undefined ? [] : [`messages call this cluster ${clusterName}`]),
    `a problem is sent when it has lasted ${delaySeconds} s`,
    ...silences.map((one) => `${scopeOf(one.namespace)} is silenced until ${one.until.slice(0, 19)}Z`),
  ].join('\n');
}
