/**
 * `kontiki changes --since 3h`: shows what changed in the whole cluster between two points in time within the last day.
 */
import type { ChangedObject, HistoryDiffResponse } from '#src/dashboard/answers.ts';
import { requestWithFailover } from '#src/local/admin.ts';
import { clusterFileLayoutOf, readClusterTopology } from '#src/local/layout.ts';
import { resolveUserAndNamespace } from '../../local/user-kubeconfig.ts';
import { readChoiceFlag, DATA_FLAG, readFlags, readTextFlag, type FlagTable } from '../../usage.ts';

const TIMEOUT_MS = 30_000;

export const CHANGES_COMMAND_FLAGS = {
  since: { type: 'string', value: 'TIME', default: '1h', meaning: 'start time: 30m, 3h or 2026-01-31T09:00:00Z' },
  until: { type: 'string', value: 'TIME', meaning: 'end time (default: now)' },
  namespace: { type: 'string', short: 'n', value: 'NAMESPACE', meaning: 'in this namespace only' },
  all: { type: 'boolean', meaning: 'include what controllers changed: Pods, statuses' },
  output: { type: 'string', short: 'o', value: 'json', meaning: 'print JSON' },
  kubeconfig: { type: 'string', value: 'FILE', meaning: 'use this kubeconfig and its permissions' },
  data: DATA_FLAG,
} as const satisfies FlagTable;

export async function changesCommand(args: string[]): Promise<number> {
  const flags = readFlags(args, CHANGES_COMMAND_FLAGS);
  const { values } = flags;
  const output = readChoiceFlag(flags, 'output', 'text', ['text', 'json']);
  const query = new URLSearchParams({ since: readTextFlag(flags, 'since', CHANGES_COMMAND_FLAGS.since.default) });
  for (const name of ['until', 'namespace'] as const)
    if (typeof values[name] === 'string') query.set(name, values[name]);
  const path = `/ui/api/changed?${query.toString()}`;
  const { user } = resolveUserAndNamespace(flags);
  const found = (
    user === undefined ? await queryCluster(readTextFlag(flags, 'data', '.kontiki'), path) : await user.get(path)
  ) as HistoryDiffResponse;
  console.log(output === 'json' ? JSON.stringify(found, null, 2) : formatClusterChanges(found, values['all'] === true));
  return 0;
}

async function queryCluster(directory: string, path: string): Promise<unknown> {
  const layout = clusterFileLayoutOf(directory);
  return await requestWithFailover(layout, readClusterTopology(layout), {
    method: 'GET',
    path,
    body: undefined,
    timeoutMs: TIMEOUT_MS,
  });
}

export function formatClusterChanges(
  { changed, isCut, fromMs, isShort }: HistoryDiffResponse,
  isWhole: boolean,
): string {
  const shown = isWhole ? changed : changed.filter(({ isOwned, isStatus }) => !isOwned && !isStatus);
  const left = changed.length - shown.length;
  return [
    ...(shown.length === 0 ? ['no changes by users'] : shown.flatMap(linesOf)),
    ...(left > 0
      ? [
          `${left} other ${left === 1 ? 'object' : 'objects'} changed through controllers or only in status; show them with --all`,
        ]
      : []),
    ...(isCut ? ['the list is truncated; choose a namespace or a shorter time'] : []),
    ...(isShort ? [`since ${clockOf(fromMs)}: the history starts there`] : []),
  ].join('\n');
}

const SAID = { made: ' is new', deleted: ' is gone', changed: '', 'made anew': ' was deleted and recreated' };

function linesOf(one: ChangedObject): string[] {
  const { kind, namespace, name, what, fields, more, lastMs, unkept } = one;
  const place = namespace === undefined ? name : `${namespace}/${name}`;
  const said = unkept === undefined ? SAID[what] : ` has changed; its content is not kept: ${unkept}`;
  const below = fields.map(({ path, from, to }) =>
    from === undefined && to === undefined
      ? `${path} has a new value`
      : `${path}: ${from ?? '(not set)'} → ${to ?? '(not set)'}`,
  );
  if (more > 0) below.push(`and ${more} more`);
  return [`${clockOf(lastMs)}  ${kind} ${place}${said}`, ...below.map((line) => `            ${line}`)];
}

/** Formats a time in this machine's time zone, with the date if it is not today. */
function clockOf(ms: number): string {
  const at = new Date(ms);
  const two = (value: number): string => String(value).padStart(2, '0');
  const clock = [at.getHours(), at.getMinutes(), at.getSeconds()].map(two).join(':');
  const isToday = at.toDateString() === new Date().toDateString();
  return isToday ? clock : `${at.getFullYear()}-${two(at.getMonth() + 1)}-${two(at.getDate())} ${clock}`;
}
