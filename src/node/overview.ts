/**
 * The cluster as its leader sees it, whichever node is asked: the leader asks every member at that moment, so that one that
 * has just gone is not counted. Without a leader the node that was asked does the same, and what it says is its own view.
 */
import type { Membership, ReplicaStatus } from '#src/consensus/replica/replica.ts';
import { survivalNow, troublesOf, type Statement, type Trouble } from '#src/cluster/survival.ts';
import { LIVE_MS } from '#src/cluster/voters.ts';
import { askEach } from '#src/base/loop.ts';
import { isFault, messageOf } from '#src/base/fault.ts';
import type { Peers } from '#src/base/ports/transport.ts';
import type { NodeStatus } from './status.ts';
import { clockFinding, type Finding, type Neighbour } from '#src/cluster/findings.ts';
import { nodeOf } from '#src/cluster/record-data.ts';
import { healthFindings } from './health/findings.ts';

export { leaderlessAt } from './status.ts';

const STATUS_METHOD = 'cluster.status';
const OVERVIEW_METHOD = 'cluster.overview';
/** The time limits for answers, far above a round trip. The command line waits a little longer than for both. */
const MEMBER_TIMEOUT_MS = 500;
const LEADER_TIMEOUT_MS = 900;
/** Error codes of the wire: the other side does not know the method, or it did not answer at all. */
const UNKNOWN = 'WIRE_NO_METHOD';
const SILENCE = ['WIRE_UNREACHABLE', 'WIRE_TIMEOUT', 'WIRE_LOST'];

export interface Overview {
  /** The member whose view this is. */
  by: string;
  /** The status of each member that answers. */
  nodes: NodeStatus[];
  /** The reasons why members have no status, by member. */
  silent: Record<string, string>;
  /** Nodes whose older program does not know the question. */
  older?: string[];
  /** The failures that the cluster survives at this moment; null: there is no leader. */
  survival: string | null;
  /** The same for the case that one more member is lost, by member; absent from leaders of earlier releases. */
  ifLost?: Record<string, string>;
}

/** Faults: those of the wire. */
export const askStatus = async (wire: Peers, member: string): Promise<NodeStatus> =>
  (await wire.request(member, STATUS_METHOD, null, { timeoutMs: MEMBER_TIMEOUT_MS })) as NodeStatus;

/** The troubles of voters, by the leader's status, the reports of all that answer, and the names of those that do not. */
export function troublesIn(
  leader: ReplicaStatus,
  nodes: readonly Pick<NodeStatus, 'replica' | 'peers'>[],
  silent: readonly string[],
): Map<string, Trouble> {
  const told = new Map<string, Statement>([
    ...silent.map((id) => [id, 'silent'] as const),
    ...nodes.map(({ replica }) => [replica.self, replica] as const),
  ]);
  // A machine that has gone stays connected for some seconds. Another release may lack the field.
  const linksOf = (peers: NodeStatus['peers']): Set<string> =>
    new Set(
      peers.filter(({ connected, heardAgoMs = 0 }) => connected && heardAgoMs <= LIVE_MS).map(({ name }) => name),
    );
  const links = nodes.flatMap(({ replica, peers }: Pick<NodeStatus, 'replica'> & Partial<Pick<NodeStatus, 'peers'>>) =>
    peers === undefined ? [] : [[replica.self, linksOf(peers)] as const],
  );
  return troublesOf(leader, told, new Map(links));
}

export function createOverview(options: {
  membership: Membership;
  wire: Peers;
  status: () => NodeStatus;
}): () => Promise<Overview> {
  const { membership, wire, status } = options;

  async function gather(): Promise<Overview> {
    const own = status();
    const { self, voters, votersOutgoing, learners } = own.replica;
    const others = [...new Set([...voters, ...votersOutgoing, ...learners])].filter((id) => id !== self);
    const { answers, away } = await askEach(others, (id) => askStatus(wire, id));
    const nodes = [own, ...answers.map(({ answer }) => answer)];
    const silent: Record<string, string> = {};
    const older: string[] = [];
    const lost: string[] = [];
    for (const { node: id, error } of away) {
      const isSilent = SILENCE.some((code) => isFault(error, code));
      if (isFault(error, UNKNOWN)) older.push(id);
      silent[id] = isSilent ? `${self} does not reach it` : messageOf(error);
      if (isSilent) lost.push(id);
    }
    // The leader may have lost its office meanwhile.
    const now = membership.status();
    if (now.role !== 'leader') return { by: self, nodes, silent, older, survival: null };
    const [troubles, held] = [troublesIn(now, nodes, lost), new Set(own.held)];
    const without = (id: string): string => survivalNow(now, new Map([...troubles, [id, 'silent']]), held);
    const ifLost = Object.fromEntries(now.voters.map((id) => [id, without(id)]));
    return { by: self, nodes, silent, older, survival: survivalNow(now, troubles, held), ifLost };
  }

  wire.onRequest(STATUS_METHOD, () => Promise.resolve(status()));
  wire.onRequest(OVERVIEW_METHOD, () => gather());

  return async () => {
    const { leader, self } = membership.status();
    if (leader === undefined || leader === self) return await gather();
    try {
      return (await wire.request(leader, OVERVIEW_METHOD, null, { timeoutMs: LEADER_TIMEOUT_MS })) as Overview;
    } catch {
      // The leader has just gone, or runs an older program: the view from this node is better than none.
      return await gather();
    }
  };
}

// What `kontiki doctor` asks: GET /cluster/v1/examination of any node, which asks all other members over their links. With `?own`
// the node answers for itself alone, for a member that the others do not reach.

const METHOD = 'cluster.examine';
/** A little more than the parts of an examination have. */
const EXAMINATION_TIMEOUT_MS = 8000;
const SELF_TEST_MS = 4000;

export interface Examination {
  /** By the name of the node. */
  nodes: Record<string, Finding[]>;
}

export interface Examiner {
  own: () => Promise<Examination>;
  all: () => Promise<Examination>;
}

export function createExamination(options: {
  wire: Peers;
  status: () => NodeStatus;
  /** Runs the self-tests, and waits for them no longer than this. */
  testNow: (waitMs: number) => Promise<void>;
  /** The examination of the machine; absent in a simulated one. */
  examine: ((neighbours: readonly Neighbour[]) => Promise<Finding[]>) | undefined;
}): Examiner {
  const { wire, status, examine } = options;

  async function findings(): Promise<Finding[]> {
    const [machine = []] = await Promise.all([examine?.(neighboursIn(status())), options.testNow(SELF_TEST_MS)]);
    const now = status();
    // That the programs for the network are there says nothing; the self-tests tell whether it works.
    const others = machine.filter(({ check, level }) => check !== 'pod-network' || level !== 'ok');
    return [...stateFindings(now), ...healthFindings(now), clockFinding(now.clockAheadMs), ...others];
  }

  const ask = async (member: string): Promise<Finding[]> =>
    (await wire.request(member, METHOD, null, { timeoutMs: EXAMINATION_TIMEOUT_MS })) as Finding[];

  function silenceOf(member: string, error: unknown): Finding {
    if (isFault(error, 'WIRE_NO_METHOD'))
      return { check: 'program', level: 'warning', measured: 'an older program, which does not examine its machine' };
    return {
      check: 'answers',
      level: 'error',
      measured: `${nodeOf(wire.self)} gets no answer from it: ${messageOf(error)}`,
      effect: 'it does not count as a voter, and its Pods are replaced',
      remedy: `start it, or see what 'kontiki doctor' says on that machine; if it runs and its ports can be reached, large packets are lost on the way: try 'ping -M do -s 1472 ${hostOf(member)}', and see 'packets to' in docs/operations.md`,
    };
  }

  const hostOf = (member: string): string =>
    (status().replica.addresses[member] ?? '').replace(/:\d+$/, '') || 'ADDRESS';

  wire.onRequest(METHOD, () => findings());

  const own = async (): Promise<Examination> => ({ nodes: { [status().name]: await findings() } });
  return {
    own,
    async all() {
      const { self } = status().replica;
      const others = membersIn(status()).filter((id) => id !== self);
      const [{ nodes }, { answers, away }] = await Promise.all([own(), askEach(others, ask)]);
      for (const { node, answer } of answers) nodes[nodeOf(node)] = answer;
      for (const { node, error } of away) nodes[nodeOf(node)] = [silenceOf(node, error)];
      return { nodes };
    },
  };
}

/** Voters first: on them hangs most. */
const membersIn = ({ replica }: NodeStatus): string[] => [
  ...new Set([...replica.voters, ...replica.votersOutgoing, ...replica.learners]),
];

function neighboursIn(status: NodeStatus): Neighbour[] {
  const { replica, apis } = status;
  return membersIn(status).flatMap((id) => {
    const [peer, api] = [replica.addresses[id], apis[nodeOf(id)]];
    if (id === replica.self || peer === undefined) return [];
    const link = status.peers.find(({ name }) => name === id);
    return [{ name: nodeOf(id), peer, ...(api === undefined ? {} : { api }), ...(link === undefined ? {} : { link }) }];
  });
}

/** What `kontiki status` says of the node, too. */
function stateFindings({ ready, unready, leaderless, replica }: NodeStatus): Finding[] {
  const alarms = replica.alarms.map((alarm): Finding => ({
    check: 'alarm',
    level: 'error',
    measured: alarm,
    remedy: 'docs/repair.md has a section for each alarm',
  }));
  if (ready) return [{ check: 'node', level: 'ok', measured: 'ready' }, ...alarms];
  const why = leaderless ?? unready ?? 'not ready';
  return [{ check: 'node', level: 'error', measured: why, effect: 'the node does not serve now' }, ...alarms];
}
