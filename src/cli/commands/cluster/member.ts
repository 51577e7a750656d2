/**
 * `kontiki member`, `transfer-leader` and `cluster-version`: show and change the Raft voters, the leader, and the
 * version of the commands in the Raft log.
 */
import { nodeNameOfMember } from '#src/cluster/member-names.ts';
import type { MembershipAction } from '#src/cluster/operations.ts';
import { MEMBER_LIVENESS_MS } from '#src/cluster/voters.ts';
import { formatTextTable } from '../../help.ts';
import {
  nodesByReachability,
  noNodeRespondsError,
  readAdminCredentials,
  requestWithFailover,
  sendRequestToNode,
} from '#src/local/admin.ts';
import {
  clusterFileLayoutOf,
  readClusterTopology,
  type ClusterFileLayout,
  type ClusterTopology,
} from '#src/local/layout.ts';
import { type ClusterStatusView, fetchClusterStatusView } from '#src/local/view.ts';
import { withUserInvocation } from '#src/local/self.ts';
import { withAccessOutlasting } from '../../members/removal-access.ts';
import {
  DATA_FLAG,
  JSON_FLAG,
  type ParsedFlags,
  readFlags,
  requireSubcommand,
  readTextFlag,
  UsageError,
} from '../../usage.ts';

const CHANGE_TIMEOUT_MS = 20_000;
export const MEMBER_FLAGS = { data: DATA_FLAG, json: JSON_FLAG };
const force = { type: 'boolean', meaning: 'remove the member even if it is running' } as const;
const leave = { type: 'boolean', meaning: 'remove it even if it has the last replica of a volume' } as const;
export const MEMBER_REMOVE_FLAGS = {
  ...MEMBER_FLAGS,
  force,
  'leave-volumes': leave,
  stolen: { type: 'boolean', meaning: 'also replace all keys, which ends every kubeconfig and token' },
  'dry-run': { type: 'boolean', meaning: 'with --stolen: only show what would end' },
  yes: { type: 'boolean', meaning: 'with --stolen: do not ask for confirmation' },
} as const;

const GOING_BACK =
  "Before a downgrade, set the highest version that the older release supports: see its 'kontiki version', " +
  "or this command's output before the upgrade; see 'Downgrade' in docs/upgrade.md";

interface MemberRow {
  name: string;
  role: string;
  zone: string;
  address: string;
  state: string;
  /** The number of log entries by which the member lags behind the leader's commit index. */
  lag: number | null;
  lastContactMs: number | null;
}

export async function memberCommand(args: string[]): Promise<number> {
  const [given, ...rest] = args;
  const action = requireSubcommand(given, ['list', 'promote', 'demote', 'remove']);
  if (action === 'list') return await list(rest);
  const flags = readFlags(rest, action === 'remove' ? MEMBER_REMOVE_FLAGS : MEMBER_FLAGS, 1);
  const [name = ''] = flags.positionals;
  return action === 'remove' ? await remove(flags, name) : await change(flags, action, name);
}

async function remove(flags: ParsedFlags, name: string): Promise<number> {
  const isSet = (flag: keyof typeof MEMBER_REMOVE_FLAGS): boolean => flags.values[flag] === true;
  const layout = clusterFileLayoutOf(readTextFlag(flags, 'data', '.kontiki'));
  const node = nodeNameOfMember(name);
  const body = {
    action: 'remove',
    name,
    ...((isSet('force') || isSet('stolen')) && { force: true }),
    ...(isSet('leave-volumes') && { leaveVolumes: true }),
  };
  if (isSet('stolen')) {
    if (isSet('json')) throw new UsageError('--stolen reports its steps as text; leave out --json');
    const { removeStolenNode } = await import('../../members/stolen-node.ts');
    return await removeStolenNode({
      layout,
      node,
      // The cluster's answer tells how the node can rejoin, which is no advice for a stolen one.
      removeMember: (access) => requestChange(access, body, () => `${node} was removed`),
      isDryRun: isSet('dry-run'),
      isConfirmed: isSet('yes'),
    });
  }
  const stray = (['dry-run', 'yes'] as const).find(isSet);
  if (stray !== undefined) throw new UsageError(`--${stray} needs --stolen`);
  await withAccessOutlasting(layout, node, async (access) => {
    await requestChange(access, body, answerFormatOf(flags));
    const left = await podsOn(access, readClusterTopology(layout), node);
    if (left !== 0) console.error(leftBehind(node, left));
  });
  return 0;
}

export async function transferLeaderCommand(args: string[]): Promise<number> {
  const flags = readFlags(args, MEMBER_FLAGS, 'optional');
  return await change(flags, 'transfer', flags.positionals[0] ?? '');
}

/**
 * Sets the cluster's command version. Without an argument, shows the current version and the versions that each node
 * supports.
 */
export async function clusterVersionCommand(args: string[]): Promise<number> {
  const flags = readFlags(args, MEMBER_FLAGS, 'optional');
  const [wanted] = flags.positionals;
  if (wanted !== undefined) return await change(flags, 'command-version', wanted);
  const layout = clusterFileLayoutOf(readTextFlag(flags, 'data', '.kontiki'));
  const shape = readClusterTopology(layout);
  const { answers, troubles } = await fetchClusterStatusView(layout, shape);
  if (answers.size === 0) throw noNodeRespondsError(layout, shape, whyOf(troubles));
  const rows = [...answers].map(([name, { replica }]) => ({
    name,
    commandVersion: replica.commandVersion,
    ...replica.commands,
  }));
  if (flags.values['json']) console.log(JSON.stringify(rows, null, 2));
  else {
    const cells = rows.map(({ name, commandVersion, min, max }) => [name, String(commandVersion), `${min} to ${max}`]);
    console.log(formatTextTable([['NAME', 'COMMAND VERSION', 'SUPPORTED'], ...cells]));
    console.log(withUserInvocation(`\n${GOING_BACK}`));
  }
  return 0;
}

const whyOf = (troubles: Map<string, string>): string[] => [...troubles].map(([name, why]) => `${name}: ${why}`);

async function change(flags: ParsedFlags, action: MembershipAction, name: string): Promise<number> {
  const layout = clusterFileLayoutOf(readTextFlag(flags, 'data', '.kontiki'));
  await requestChange(layout, { action, name }, answerFormatOf(flags));
  return 0;
}

const answerFormatOf = (flags: ParsedFlags): ((message: string) => string) =>
  flags.values['json'] === true ? (message) => JSON.stringify({ message }) : (message) => withUserInvocation(message);

/** Sends a membership request, and prints the cluster's answer. */
async function requestChange(
  layout: ClusterFileLayout,
  body: { action: string; name: string },
  format: (message: string) => string,
): Promise<void> {
  const request = { method: 'POST', path: '/cluster/v1/members', body, timeoutMs: CHANGE_TIMEOUT_MS };
  const answer = await requestWithFailover(layout, readClusterTopology(layout), request);
  const { message, volumesLeft = [] } = answer as { message: string; volumesLeft?: string[] };
  console.log(format(message));
  if (volumesLeft.length > 0)
    console.error(`keep the disk of ${nodeNameOfMember(body.name)}: it has ${volumesLeft.join(', ')}`);
}

/** Counts the Pods on a lost node that have not terminated; undefined if no node answers. */
async function podsOn(layout: ClusterFileLayout, shape: ClusterTopology, node: string): Promise<number | undefined> {
  const ended = 'status.phase!=Succeeded,status.phase!=Failed';
  const path = `/api/v1/pods?fieldSelector=${encodeURIComponent(`spec.nodeName=${node},${ended}`)}`;
  const [first] = await nodesByReachability(layout, shape);
  const list = first && (await sendRequestToNode(readAdminCredentials(layout), first, { method: 'GET', path }));
  return (list as { items?: unknown[] } | undefined)?.items?.length;
}

function leftBehind(node: string, count: number | undefined): string {
  const pods = count === undefined ? 'Pods may belong' : count === 1 ? '1 Pod belongs' : `${count} Pods belong`;
  return (
    `${pods} to ${node}, which is now disconnected from the cluster. If it rejoins ('kontiki join --anew'), it keeps them. ` +
    `Otherwise stop it and its containers, then run 'kubectl delete node ${node}' to replace them elsewhere; ` +
    `to avoid this, run 'kubectl drain ${node}' before a removal`
  );
}

async function list(args: string[]): Promise<number> {
  const flags = readFlags(args, MEMBER_FLAGS);
  const layout = clusterFileLayoutOf(readTextFlag(flags, 'data', '.kontiki'));
  const shape = readClusterTopology(layout);
  const view = await fetchClusterStatusView(layout, shape);
  const rows = membersOf(layout, shape, view);
  if (flags.values['json']) console.log(JSON.stringify(rows, null, 2));
  else {
    const text = (value: number | null, unit: string): string => (value === null ? '-' : `${value}${unit}`);
    console.log(
      formatTextTable([
        ['NAME', 'ROLE', 'STATE', 'ZONE', 'ADDRESS', 'LAG', 'LAST CONTACT'],
        ...rows.map((row) => [
          row.name,
          row.role,
          row.state,
          row.zone,
          row.address,
          text(row.lag, ''),
          text(row.lastContactMs, ' ms'),
        ]),
      ]),
    );
    const { leader, voice } = view;
    if (leader === undefined && voice?.leaderless !== undefined)
      console.log(`\nas ${voice.name} sees it: ${voice.leaderless}`);
  }
  return 0;
}

/**
 * Lists the members as the leader sees them. Without a leader, the list shows which members respond to the node that
 * was queried.
 */
function membersOf(
  layout: ClusterFileLayout,
  shape: ClusterTopology,
  { leader, voice, answers, silent, older, troubles }: ClusterStatusView,
): MemberRow[] {
  if (voice === undefined) throw noNodeRespondsError(layout, shape, whyOf(troubles));
  const { voters, learners, addresses, progress, commitIndex } = voice.replica;
  return [...voters, ...learners].map((name) => {
    const its = progress[name];
    const isOlder = older.includes(name);
    const isLeader = name === leader?.replica.self || (isOlder && name === voice.replica.leader);
    const isHeard = isOlder || [...answers.values()].some(({ replica }) => replica.self === name);
    // A new leader learns the length of a member's log only from that member's first response.
    const isKnown = its !== undefined && (its.matchIndex > 0 || isHeard);
    return {
      name,
      role: isLeader
        ? 'leader'
        : voters.includes(name)
          ? 'voter'
          : voice.held.includes(name)
            ? 'standby (held)'
            : 'standby',
      zone: voice.zones[name] ?? '',
      address: addresses[name] ?? '',
      state: stateOf({ isLeader, isHeard, isSilent: name in silent, heardMs: its?.lastContactMs }),
      lag: isLeader ? 0 : isKnown ? Math.max(0, commitIndex - its.matchIndex) : null,
      lastContactMs: isLeader ? 0 : (its?.lastContactMs ?? null),
    };
  });
}

/**
 * Returns the state of a member. The leader's view takes precedence, but the leader may not have noticed yet that an
 * unresponsive member has died.
 */
function stateOf(seen: {
  isLeader: boolean;
  isHeard: boolean;
  isSilent: boolean;
  heardMs: number | undefined;
}): string {
  if (seen.isLeader) return 'alive';
  if (seen.heardMs !== undefined)
    return seen.heardMs <= MEMBER_LIVENESS_MS && !(seen.isSilent && !seen.isHeard) ? 'alive' : 'silent';
  return seen.isHeard ? 'alive' : seen.isSilent ? 'silent' : 'unknown';
}
