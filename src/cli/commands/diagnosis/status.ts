/** `kontiki status`: shows what the nodes report about the cluster. For an administrator, the exit code is 0 only when they agree on a leader. */
import { hasHttpStatus } from '#src/base/http-errors.ts';
import { findCurrentMember, lastRemovedMember, nodeNameOfMember } from '#src/cluster/member-names.ts';
import { describePoorLinks } from '#src/cluster/poor-links.ts';
import { describeSlowMemberDisks } from '#src/cluster/slow-leader.ts';
import { NO_LEADER_MESSAGE } from '#src/cluster/survival.ts';
import { formatMemberList, MEMBER_LIVENESS_MS } from '#src/cluster/voters.ts';
import type { ReplicaStatus } from '#src/consensus/replica/replica.ts';
import type { DiagnosesResponse } from '#src/health/answers/answers.ts';
import { dataDirectoryHolderPid } from '#src/drivers/disk/lock.ts';
import type { AgentView } from '#src/health/status.ts';
import { readProblemsFile } from '#src/host/problems-file.ts';
import { ALERTS_SOURCE } from '#src/health/why/observations.ts';
import type { KontikiNodeStatus } from '#src/node/node.ts';
import { formatTextTable } from '../../help.ts';
import { FIXED_TEXTS } from '#src/base/fixed-texts.ts';
import { isDegradedMachineIssue } from '#src/health/why/machine-causes.ts';
import {
  noNodeRespondsError,
  readRequestCredentials,
  requestWithFailover,
  sendRequestToNode,
} from '#src/local/admin.ts';
import { printAgentStatus, readAgentStatusFile } from '../../local/agent-status.ts';
import { fetchDuplicateSettingsLines, fetchBackupStatus, summarizeBackups } from '../../local/backups.ts';
import { chooseCluster } from '../../local/chosen-cluster.ts';
import type { NamedHealthReport } from '../../local/health-lines.ts';
import { type ClusterFileLayout, type ClusterTopology, nodeApiUrl, readClusterTopology } from '#src/local/layout.ts';
import { runningNodePid } from '#src/local/processes.ts';
import { type ClusterStatusView, fetchClusterStatusView } from '#src/local/view.ts';
import { nodeStartAdvice } from '../../machine/machine.ts';
import { withUserInvocation } from '#src/local/self.ts';
import { DATA_FLAG, JSON_FLAG, readFlags } from '../../usage.ts';
import {
  describeDiagnoses,
  DIAGNOSES_PATH,
  fetchDiagnoses,
  isBeyondClusterLines,
  withoutEffectsOfBadLink,
  withoutJudgedMachines,
} from './status-diagnoses.ts';
import { fetchEvictionStatusLines } from './status-evictions.ts';
import { fetchFailoverLines } from './status-failovers.ts';
import { fetchNetworkStatusLines } from './status-network.ts';
import { describeFurtherProblems, describeNodeProblems } from './status-problems.ts';
import { fetchWaitingWorkloadLines } from './status-workloads.ts';
import { fetchDegradedVolumeLines } from '../volume/volume.ts';

export const STATUS_FLAGS = { data: DATA_FLAG, json: JSON_FLAG };

export interface NodeStatusRow {
  name: string;
  role: string;
  pid: number | null;
  address: string;
  commitIndex: number | null;
  appliedIndex: number | null;
  /** The number of log entries by which the node lags behind the leader's commit index. */
  lag: number | null;
  /** Whether the node is ready. Null if it runs an older release, which does not report readiness to other nodes. */
  ready: boolean | null;
  /** Why a running node is not ready. */
  unready: string | null;
  /** The version of the node's program, as `kontiki version` prints it; null if the node does not respond. */
  version: string | null;
  /** The node was removed from the cluster, and can never join again with this data directory. */
  removed: boolean;
}

export interface ClusterStatus {
  leader: string | null;
  term: number;
  /** The node names of the voters. */
  voters: string[];
  /** The reason why the cluster has no leader, with a remedy. */
  outage: string | null;
  /** A description of the failures that the cluster can currently tolerate. */
  survival: string | null;
  /** A needed change of Raft voters that cannot be made now, with the reason. */
  waiting: string | null;
  /** Members that have not answered for a long time. */
  absent: string[];
  /** The last changes of members, oldest first. */
  decisions: { atMs: number; reason: string }[];
  /**
   * Alarms about individual nodes: STATE_DIVERGED, DISK_FULL, CLOCK_APART, or a damaged Raft log that is being rebuilt
   * from other nodes.
   */
  alarms: string[];
  /** The problems and self-test results of each node that reports them. */
  health: NamedHealthReport[];
  /** Nodes with a slow disk. The cluster still works, but every write may have to wait for these nodes. */
  slowDisks: string[];
  /** Nodes whose links lose packets. */
  poorLinks: string[];
  /** The version of the commands in the Raft log. Every member supports this version. */
  commandVersion: number | null;
  /** For a local cluster, the nodes that `kontiki up` created; for other clusters, all members. */
  nodes: NodeStatusRow[];
  /** Members of a local cluster that `kontiki up` did not create. */
  others: NodeStatusRow[];
}

const DECISIONS_SHOWN = 5;
/** Older changes of members are shown only with --json. */
const DECISIONS_MS = 86_400_000;

/**
 * Collects the cluster's status. The leader is the node that is reported for the newest term and that confirms its
 * leadership. The leader's view of the cluster is shown, whichever node was queried.
 */
export async function fetchClusterStatus(layout: ClusterFileLayout, shape: ClusterTopology): Promise<ClusterStatus> {
  const view = await fetchClusterStatusView(layout, shape);
  const { answers, leader, voice } = view;
  const own = shape.nodes.map(({ name }) => name);
  const members = [...(voice?.replica.voters ?? []), ...(voice?.replica.learners ?? [])].map(nodeNameOfMember);
  const others = members.filter((name) => !own.includes(name)).map((name) => lineOf(name, view));
  const isAll = shape.partial && voice !== undefined;
  const agents = agentsIn(view).map(agentLine);
  // In a cluster of several machines the leader may be unreachable from here, or run an older release.
  const named = shape.partial && voice?.replica.leader !== undefined ? nodeNameOfMember(voice.replica.leader) : null;
  const name = leader?.name ?? named;
  const lines = isAll
    ? [...[...new Set([...members, ...answers.keys()])].toSorted().map((name) => lineOf(name, view)), ...agents]
    : shape.nodes.map((node) => localLine(layout, shape, node, view));
  return {
    leader: name,
    term: Math.max(0, ...[...answers.values()].map(({ replica }) => replica.term)),
    voters: (voice?.replica.voters ?? []).map(nodeNameOfMember),
    outage: name === null ? (voice?.leaderless ?? outageOf(layout, shape, view)) : null,
    survival: view.survival ?? (name === null ? null : survivalFrom(view, name)),
    waiting: leader?.waiting ?? null,
    // Older releases do not report `absent`.
    absent: leader?.absent ?? [],
    decisions: voice?.decisions ?? [],
    alarms: [...answers.values()].flatMap(alarmsOf),
    health: healthIn(layout, shape, view),
    slowDisks: describeSlowMemberDisks(
      [...answers.values()].flatMap(({ replica }) => (replica.stalled === undefined ? replica : [])),
    ),
    poorLinks: describePoorLinks([...answers.values()]),
    commandVersion: voice?.replica.commandVersion ?? null,
    nodes: shape.partial ? await withStoppedNode(lines, layout, own[0]) : lines,
    others: isAll ? [] : [...others, ...agents],
  };
}

/**
 * Adds to the status whether this machine's node is stopped. The other nodes see only that it is unresponsive, but this
 * machine can check whether its process runs.
 */
async function withStoppedNode(
  lines: NodeStatusRow[],
  { directory }: ClusterFileLayout,
  own: string | undefined,
): Promise<NodeStatusRow[]> {
  const line = lines.find(({ name }) => name === own);
  if (line?.role !== 'unreachable' || line.removed || (await dataDirectoryHolderPid(directory)) !== undefined)
    return lines;
  return lines.with(lines.indexOf(line), { ...line, unready: `it is not running; ${nodeStartAdvice(directory)}` });
}

/**
 * Computes the cluster's fault tolerance from the responding members, for a leader of an older release that does not
 * report it.
 */
function survivalFrom({ voice, silent, older }: ClusterStatusView, leader: string): string | null {
  const voters = voice?.replica.voters ?? [];
  if (!older.some((id) => nodeNameOfMember(id) === leader)) return null;
  const gone = voters.filter((id) => id in silent && !older.includes(id));
  const seen =
    gone.length === 0
      ? `all ${voters.length} voters answer`
      : `${formatMemberList(gone)} of ${voters.length} voters: no answer`;
  return `${leader} leads with an older release, which does not report fault tolerance; ${seen}`;
}

function outageOf(layout: ClusterFileLayout, shape: ClusterTopology, { answers, troubles }: ClusterStatusView): string {
  if (answers.size > 0) return 'no leader is known at the moment; ask again in a few seconds';
  return noNodeRespondsError(
    layout,
    shape,
    [...troubles].map(([name, why]) => `${name}: ${why}`),
  ).message;
}

/**
 * Collects each node's health. For a local node that is running but unresponsive, the problems are read from the file
 * that it wrote.
 */
function healthIn(layout: ClusterFileLayout, shape: ClusterTopology, view: ClusterStatusView): NamedHealthReport[] {
  const silent = shape.nodes.filter(
    ({ name }) => !shape.partial && !view.answers.has(name) && runningNodePid(layout, name) !== undefined,
  );
  return [
    ...[...view.answers.values()].map(({ name, problems = [], selfTests = [] }) => ({ name, problems, selfTests })),
    ...agentsIn(view).map(({ name, problems = [] }) => ({ name, problems })),
    ...silent.map(({ name }) => ({ name, problems: readProblemsFile(layout.data(name)) })),
  ].toSorted((a, b) => a.name.localeCompare(b.name));
}

/** Lists the agents. Each agent reports to one server, so that server's view of it is preferred. */
function agentsIn({ answers, leader, voice }: ClusterStatusView): AgentView[] {
  const reported = new Map(
    [...answers.values()].flatMap(({ agents = [] }) =>
      agents.filter(({ isReported }) => isReported === true).map((agent) => [agent.name, agent] as const),
    ),
  );
  return ((leader ?? voice)?.agents ?? []).map((agent) => reported.get(agent.name) ?? agent);
}

/** Builds the status line of an agent, which has no Raft log and therefore no indexes. */
const agentLine = ({ name, address, ready, unready, version }: AgentView): NodeStatusRow => ({
  name,
  role: 'agent',
  pid: null,
  address: `https://${address}`,
  ready,
  unready: unready ?? null,
  commitIndex: null,
  appliedIndex: null,
  lag: null,
  version: version ?? null,
  removed: false,
});

/** The line of a member on any machine, from its own report or from the leader's view. */
function lineOf(name: string, view: ClusterStatusView): NodeStatusRow {
  const { answers, leader, voice, silent, older, odd } = view;
  const answer = answers.get(name);
  const address = answer?.apis?.[name] ?? voice?.apis?.[name];
  const member = voice && findCurrentMember(voice.replica, name);
  const removed = leader !== undefined && isRemoved(leader.replica, name);
  const heardMs = member === undefined ? undefined : leader?.replica.progress[member]?.lastContactMs;
  const unheard =
    heardMs === undefined
      ? (silent[member ?? ''] ?? 'it does not answer')
      : heardMs < MEMBER_LIVENESS_MS
        ? `${leader?.name} heard from it a moment ago, but it does not answer requests: it has just stopped or started, or its machine is busy`
        : `${leader?.name} has not heard from it for ${Math.round(heardMs / 1000)} s`;
  const isOlder = answer === undefined && member !== undefined && older.includes(member);
  const olderRole = member === voice?.replica.leader ? 'leader' : 'unknown';
  return {
    name,
    role: roleOf(answer) ?? (isOlder ? olderRole : 'unreachable'),
    pid: answer?.pid ?? null,
    address: address === undefined ? '-' : `https://${address}`,
    ...indexesOf(answer, leader),
    // A removed node may still report itself as ready, because it may not learn of its removal.
    ready: isOlder ? null : !removed && (answer?.ready ?? false),
    unready: removed
      ? "it was removed from the cluster; 'kontiki join TOKEN@HOST:PORT --anew' on its machine rejoins it with its volumes"
      : answer === undefined
        ? (odd.get(name) ?? unheard)
        : unreadyOf(answer),
    version: answer?.version ?? null,
    removed,
  };
}

/** Builds the status line of a node that `kontiki up` created, including its local process id. */
function localLine(
  layout: ClusterFileLayout,
  shape: ClusterTopology,
  node: ClusterTopology['nodes'][number],
  view: ClusterStatusView,
): NodeStatusRow {
  const { answers, troubles, leader } = view;
  const answer = answers.get(node.name);
  const pid = runningNodePid(layout, node.name) ?? answer?.pid ?? null;
  const removed = leader !== undefined && isRemoved(leader.replica, node.name);
  const said = answer === undefined ? undefined : unreadyOf(answer);
  return {
    name: node.name,
    // This machine cannot see whether the process of a node on another machine is running.
    role: roleOf(answer) ?? (pid === null && !shape.partial ? 'down' : 'unreachable'),
    pid,
    address: nodeApiUrl(node),
    ...indexesOf(answer, leader),
    ready: !removed && (answer?.ready ?? false),
    unready: removed ? removedNodeMessage(node.name) : (said ?? troubles.get(node.name) ?? null),
    version: answer?.version ?? null,
    removed,
  };
}

const unreadyOf = ({ leaderless, unready }: KontikiNodeStatus): string | null => leaderless ?? unready ?? null;

function indexesOf(
  answer: KontikiNodeStatus | undefined,
  leader: KontikiNodeStatus | undefined,
): Pick<NodeStatusRow, 'commitIndex' | 'appliedIndex' | 'lag'> {
  if (answer === undefined) return { commitIndex: null, appliedIndex: null, lag: null };
  const { commitIndex, appliedIndex } = answer.replica;
  const lag = leader === undefined ? null : Math.max(0, leader.replica.commitIndex - appliedIndex);
  return { commitIndex, appliedIndex, lag };
}

function isRemoved(replica: ReplicaStatus, name: string): boolean {
  return findCurrentMember(replica, name) === undefined && lastRemovedMember(replica, name) !== undefined;
}

export function removedNodeMessage(name: string): string {
  return `it was removed from the cluster; to rejoin it with its volumes: 'kontiki start ${name} --anew'`;
}

function alarmsOf({ name, replica, clockAlarm }: KontikiNodeStatus): string[] {
  const own = [...replica.alarms, clockAlarm ?? []].flat().map((alarm) => `${name}: ${alarm}`);
  if (replica.impaired) own.push(`${name}: its log was damaged; it does not lead until the leader has refilled it`);
  return own;
}

/** Returns a node's Raft role for display, where a learner is called `standby`. */
function roleOf(answer: KontikiNodeStatus | undefined): string | undefined {
  const role = answer?.replica.role;
  return role === 'learner' ? 'standby' : role;
}

export async function statusCommand(args: string[]): Promise<number> {
  const flags = readFlags(args, STATUS_FLAGS);
  const layout = chooseCluster(flags);
  const agent = layout.remote === undefined ? readAgentStatusFile(layout.directory) : undefined;
  if (agent !== undefined) return printAgentStatus(agent, layout.directory, flags.values['json'] === true);
  const shape = readClusterTopology(layout);
  if (layout.remote !== undefined && !(await mayReadStatus(layout, shape)))
    return await printApplicationStatus(layout, shape, flags.values['json'] === true);
  const status = await fetchClusterStatus(layout, shape);
  const asked = informantOf(status);
  const [judged, alerts, backups, volumes = [], settings = [], evictions = [], failovers = []] =
    asked === undefined
      ? []
      : await Promise.all([
          fetchDiagnoses(layout, shape, asked),
          firingAlerts(layout, shape, asked),
          fetchBackupStatus(layout, shape, asked),
          fetchDegradedVolumeLines(layout, shape, asked),
          fetchDuplicateSettingsLines(layout, shape, asked),
          fetchEvictionStatusLines(layout, shape, asked),
          fetchFailoverLines(layout, shape, asked),
        ]);
  const { tunnels, sites } = await fetchNetworkStatusLines(layout, shape, {
    node: asked ?? status.nodes.find(({ commitIndex }) => commitIndex !== null)?.name,
    hasLeader: status.leader !== null,
    voters: status.voters,
    unreachable: status.nodes.flatMap(({ name, role }) => (role === 'unreachable' ? name : [])),
  });
  if (flags.values['json']) {
    console.log(
      JSON.stringify(
        {
          ...status,
          diagnoses: judged?.diagnoses ?? null,
          unobserved: judged?.unobserved ?? null,
          alerts: alerts ?? null,
          backups: backups ?? null,
          volumes,
          settings,
          evictions,
          failovers,
          tunnels,
          sites,
        },
        null,
        2,
      ),
    );
  } else {
    const printLine = (sentence: string): void => console.log(withUserInvocation(sentence));
    printLine(status.leader === null ? `${status.outage}\n` : `leader ${status.leader}, term ${status.term}`);
    const lines = [...status.nodes, ...status.others];
    console.log(formatNodeTable(lines));
    if (status.survival !== null) printLine(`\n${status.survival}`);
    for (const alarm of status.alarms) printLine(`ALARM ${alarm}`);
    const degraded = judged?.diagnoses.find(isDegradedMachineIssue)?.name;
    const problemsOf = (node: string | undefined) =>
      status.health.flatMap(({ name, problems = [] }) =>
        name === node ? withoutEffectsOfBadLink(name, problems, judged?.diagnoses) : [],
      );
    for (const { name } of status.health.filter((one) => one.name !== degraded))
      for (const line of describeNodeProblems(name, problemsOf(name), status.alarms)) printLine(line);
    for (const sentence of withoutJudgedMachines([...status.slowDisks, ...status.poorLinks], judged?.diagnoses))
      printLine(sentence);
    if (asked !== undefined) for (const line of applicationLines(judged, alerts, lines)) printLine(line);
    for (const line of describeFurtherProblems(degraded ?? '', problemsOf(degraded))) printLine(line);
    const waiting = await fetchWaitingWorkloadLines(layout, shape, asked, judged?.diagnoses);
    const isExplained = (name: string, why: string): boolean =>
      problemsOf(name).some(({ cause }) => cause.includes(FIXED_TEXTS.containerRuntimeDown)) ||
      (status.outage !== null && why.startsWith(NO_LEADER_MESSAGE)) ||
      status.alarms.some((alarm) => alarm.endsWith(why));
    for (const { name, ready, unready } of lines) {
      if (ready === null) printLine(`${name} runs an older release: run this command on its machine`);
      else if (unready !== null && !isExplained(name, unready))
        printLine(`${name} is not ready: ${unready.replace(NO_LEADER_MESSAGE, 'it reaches no leader')}`);
      if (waiting.has(name)) printLine(waiting.get(name)!);
    }
    for (const line of [...evictions, ...tunnels]) printLine(line);
    for (const line of sites) printLine(`sites: ${line}`);
    for (const line of volumes) console.log(line);
    for (const line of summarizeBackups(backups, Date.now())) console.log(line);
    for (const line of settings) console.log(`settings: ${line}`);
    if (status.waiting !== null) printLine(`waiting: ${status.waiting}`);
    for (const sentence of status.absent) printLine(sentence);
    const detour = detourOf(shape, status);
    if (detour !== undefined) console.log(detour);
    for (const line of failovers) console.log(line);
    for (const { atMs, reason } of status.decisions.slice(-DECISIONS_SHOWN))
      if (Date.now() - atMs < DECISIONS_MS) console.log(`${new Date(atMs).toISOString().slice(0, 19)}Z  ${reason}`);
  }
  return status.leader === null ? 1 : 0;
}

function formatNodeTable(lines: readonly NodeStatusRow[]): string {
  const text = (value: number | null): string => (value === null ? '-' : String(value));
  return formatTextTable([
    ['NAME', 'ROLE', 'READY', 'PID', 'ADDRESS', 'COMMIT', 'APPLIED', 'LAG', 'VERSION'],
    ...lines.map((node) => [
      node.name,
      node.role === 'preCandidate' ? 'pre-candidate' : node.role,
      node.ready === null ? '-' : node.ready ? 'yes' : 'no',
      text(node.pid),
      node.address,
      text(node.commitIndex),
      text(node.appliedIndex),
      text(node.lag),
      node.version ?? '-',
    ]),
  ]);
}

/** The alerts are printed by themselves if the diagnoses lack them, as those of an earlier release do. */
function applicationLines(
  judged: DiagnosesResponse | undefined,
  alerts: readonly string[] | undefined,
  nodes: readonly NodeStatusRow[],
): string[] {
  const alertLines = (alerts ?? []).map((alert) => `ALERT ${alert}`);
  if (judged === undefined)
    return [...alertLines, 'unknown: the node that was asked sent no diagnoses of applications'];
  // A node that is not ready has its own line.
  const isAway = (who: string): boolean => nodes.some(({ name, ready }) => ready !== true && who.endsWith(` ${name}`));
  const unobserved = judged.unobserved.filter((who) => !isAway(who));
  const late = unobserved.includes(ALERTS_SOURCE) ? alertLines : [];
  return [...late, ...describeDiagnoses({ diagnoses: judged.diagnoses.filter(isBeyondClusterLines), unobserved })];
}

const get = (layout: ClusterFileLayout, shape: ClusterTopology, path: string): Promise<unknown> =>
  requestWithFailover(layout, shape, { method: 'GET', path, body: undefined, timeoutMs: 10_000 });

async function mayReadStatus(layout: ClusterFileLayout, shape: ClusterTopology): Promise<boolean> {
  try {
    await get(layout, shape, '/cluster/v1/status');
    return true;
  } catch (error) {
    if (hasHttpStatus(error, 403)) return false;
    throw error;
  }
}

/** The status for a user who is no administrator: the problems of what they may list. */
async function printApplicationStatus(
  layout: ClusterFileLayout,
  shape: ClusterTopology,
  isJson: boolean,
): Promise<number> {
  const judged = (await get(layout, shape, DIAGNOSES_PATH)) as DiagnosesResponse;
  const calm = judged.diagnoses.length === 0 ? ['no problems found in what you may list'] : [];
  const lines = [...calm, ...describeDiagnoses(judged), 'only administrators see the members and the backups'];
  console.log(isJson ? JSON.stringify(judged, null, 2) : withUserInvocation(lines.join('\n')));
  return 0;
}

/**
 * Chooses the node to query for alerts and backups: the leader, or another server that responds. Returns undefined if
 * there is no leader.
 */
function informantOf({ leader, nodes }: ClusterStatus): string | undefined {
  if (leader === null) return undefined;
  const there = nodes.filter(({ commitIndex }) => commitIndex !== null);
  return there.some(({ name }) => name === leader) ? leader : (there[0]?.name ?? leader);
}

/**
 * Returns a hint if the kubeconfig's own node is down and another is running, because kubectl contacts only the node
 * whose directory contains the kubeconfig.
 */
function detourOf(shape: ClusterTopology, { nodes }: ClusterStatus): string | undefined {
  const [own] = shape.nodes;
  const isOff = nodes.some(({ name, pid }) => name === own?.name && pid === null);
  const other = nodes.find(({ name, pid }) => pid !== null && shape.nodes.some((node) => node.name === name));
  if (!shape.partial || !isOff || other === undefined) return undefined;
  return `${own?.name}, which this kubeconfig asks by default, does not answer: use kubectl --context kontiki-${other.name}`;
}

const ANSWER_MS_MAX = 3000;

interface AlertsAnswer {
  data?: { alerts?: { state: string; labels: Record<string, string>; annotations: Record<string, string> }[] };
}

/**
 * Fetches the firing alerts (docs/metrics.md) from `node`, which is the leader or another node that responds. Returns
 * undefined if that node stores no metrics or does not respond.
 */
async function firingAlerts(
  layout: ClusterFileLayout,
  shape: ClusterTopology,
  node: string,
): Promise<string[] | undefined> {
  const asked = shape.nodes.find(({ name }) => name === node) ?? shape.nodes[0];
  if (asked === undefined) return undefined;
  const request = { method: 'GET', path: '/prometheus/api/v1/alerts', timeoutMs: ANSWER_MS_MAX };
  const answer = (await sendRequestToNode(readRequestCredentials(layout), asked, request)) as AlertsAnswer | undefined;
  const firing = answer?.data?.alerts?.filter(({ state }) => state === 'firing');
  return firing?.map(({ labels, annotations }) => {
    const { alertname = '', ...others } = labels;
    const places = Object.entries(others).map(([name, value]) => `${name}=${value}`);
    return `${alertname}: ${annotations['summary'] ?? annotations['message'] ?? places.join(' ')}`;
  });
}
