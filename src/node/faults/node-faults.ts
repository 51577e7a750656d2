/**
 * Faults of nodes. Any server begins, lists and ends them for all, and none of that needs a quorum: it asks the others
 * over the side channel, and reads only its own copy of the store. A victim keeps the faults of its links and disk
 * (node-leases.ts). Those of its process have a keeper outside it (src/drivers/node-faults/keepers.ts).
 */
import { isSparedFromFaults } from '#src/api/fault-target-pods.ts';
import { NODES } from '#src/api/resources.ts';
import { type ClusterFaultKind, type FaultRequest, namesPods } from '#src/base/fault-request.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { pause } from '#src/base/loop.ts';
import type { NodeFaultRecord, PodFaultEffect } from '#src/base/pod-faults.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { NodeFaultTools, NodeProcessFault, NodeProcessFaults } from '#src/base/ports/node-fault-tools.ts';
import type { Client } from '#src/client/client.ts';
import { findCurrentMember, nodeNameOfMember } from '#src/cluster/member-names.ts';
import type { Replica } from '#src/consensus/replica/replica.ts';
import type { BegunFault } from './begun-fault.ts';
import { findNodeFaultPlan, nodeFaultPlanOf } from './node-fault-plans.ts';
import { NodeFaultLeases, type NodeLeaseOrder } from './node-leases.ts';
import { type NodeRoles, resolveNodeVictims } from './node-victims.ts';
import { doomAllPods, type PodFaultHost } from './pod-fault.ts';
import type { SideChannel } from './side-channel.ts';
import { findVictimPods, podFaultRefusal } from './targets.ts';

const STATE = 'faults.node.state';
const LEASE = 'faults.node.lease';
const END = 'faults.node.end';
const DOOM = 'faults.node.doom';
const ANSWER = { timeoutMs: 10_000 };
const POLL_MS = 250;
/** How long a fault of `leader` waits for an election. */
const ELECTION_MS = 5000;
/** How long after its time a fault may take to end, which includes the start of a node. */
const END_MS = 120_000;
/** The time for the answer to leave, before this node is killed or frozen. The client waits for longer than that. */
const FAREWELL_MS = 50;

const stopsProcess = (kind: ClusterFaultKind): boolean => (nodeFaultPlanOf(kind).process ?? 'watch') !== 'watch';

/** Whether the victim counts for no quorum while the fault lasts. */
function takesVote({ kind, peers }: Pick<NodeFaultRecord, 'kind' | 'peers'>): boolean {
  const when = findNodeFaultPlan(kind)?.takesVote;
  return when === 'always' || (when === 'on all links' && peers === undefined);
}

interface NodeFaultHost {
  self: string;
  clock: Clock;
  log: Log;
  client: Client;
  peers: SideChannel;
  members: Replica['members'];
  tools: NodeFaultTools;
  podHost: PodFaultHost;
}

interface NodeState {
  /** 0 unless it believes that it leads. */
  leadsTerm: number;
  faults: NodeFaultRecord[];
}

type Keeper = Awaited<ReturnType<NodeProcessFaults['prepare']>>;

export class NodeFaults {
  readonly #host: NodeFaultHost;

  constructor(host: NodeFaultHost) {
    this.#host = host;
    const { peers, members, podHost } = host;
    const leases = new NodeFaultLeases(host);
    peers.onRequest(
      LEASE,
      async (_from, order) => await Promise.resolve(leases.begin(order as NodeLeaseOrder) ?? null),
    );
    peers.onRequest(END, (_from, id) => Promise.resolve(leases.end(String(id)) ?? null));
    peers.onRequest(DOOM, () => doomAllPods(podHost));
    peers.onRequest(STATE, (): Promise<NodeState> => {
      const { role, term } = members.status();
      return Promise.resolve({ leadsTerm: role === 'leader' ? term : 0, faults: leases.list() });
    });
  }

  /** Returns the answers by node. A node that a fault has frozen is not waited for. */
  async askAll<T>(method: string, payload: unknown, nodes = this.#servers()): Promise<Map<string, T>> {
    const awake = nodes.filter((node) => !this.#isFrozen(node));
    const answers = await Promise.allSettled(
      awake.map((node) => this.#host.peers.request(node, method, payload, ANSWER)),
    );
    return new Map(answers.flatMap((one, at) => (one.status === 'fulfilled' ? [[awake[at]!, one.value as T]] : [])));
  }

  async list(nodes = this.#servers()): Promise<NodeFaultRecord[]> {
    // The keepers are read first. If one has ended, so has the lease of the same fault.
    const kept = nodes.flatMap((node) => this.#kept(node));
    const states = await this.askAll<NodeState>(STATE, null, nodes);
    const keyOf = ({ id, node }: NodeFaultRecord): string => `${id} ${node}`;
    const records = new Map(
      [...states.values()].flatMap(({ faults }) => faults.map((one) => [keyOf(one), one] as const)),
    );
    // Only a node that has survived the fault of its disk knows more than its keeper.
    for (const one of kept) if (one.ended?.acted !== false || !records.has(keyOf(one))) records.set(keyOf(one), one);
    return [...records.values()].toSorted((a, b) => a.beganAtMs - b.beganAtMs);
  }

  async end(id: string): Promise<void> {
    const { tools, peers } = this.#host;
    for (const node of this.#servers()) tools.processes?.end(node, id);
    // A node that cannot be reached ends the fault at its time.
    await Promise.allSettled(this.#servers().map((node) => peers.request(node, END, id, ANSWER)));
  }

  async findVictims(request: FaultRequest): Promise<{ victims: string[]; roles: NodeRoles }> {
    const { client, clock, members, self } = this.#host;
    const pods = namesPods(request) ? await findVictimPods(client, request) : undefined;
    const target = pods?.map(({ spec }) => spec?.nodeName).join() ?? request.target;
    for (const endMs = clock.monotonicMs() + ELECTION_MS; ; await pause(clock, POLL_MS)) {
      const roles = await this.#roles();
      const { leader, spared } = roles;
      const mustWait = target.split(',').includes('leader') && (leader === undefined || spared.includes(leader));
      if (!mustWait || clock.monotonicMs() > endMs)
        return { roles, victims: resolveNodeVictims(target, roles, request.draw ?? 0) };
      // An experiment talks to the node of its clients, which may have won the last election.
      if (leader === self) await members.transferLeadership();
    }
  }

  /** @throws POD_FAULT_REFUSED. */
  async begin(id: string, request: FaultRequest): Promise<BegunFault> {
    const { clock, log, self, tools } = this.#host;
    const { kind, forMs } = request;
    if (stopsProcess(kind) && tools.processes === undefined)
      throw podFaultRefusal(
        `${kind} of a node is only for a local cluster; on a machine, use systemctl or its power switch`,
      );
    const { victims, roles } = await this.findVictims(request);
    const silent = victims.find((node) => !roles.running.includes(node) && !(kind === 'kill' && this.#isFrozen(node)));
    if (silent !== undefined) throw podFaultRefusal(`${silent} is down or paused, or runs an earlier release`);
    const records = victims.map((node): NodeFaultRecord => {
      const peers = farEndsOf(request, { victims, roles })?.filter((other) => other !== node);
      if (peers?.length === 0) throw podFaultRefusal(`${kind} of ${node} has no node at the other end of a link`);
      return { id, kind, node, beganAtMs: clock.wallMs(), forMs, ...(peers && { peers }) };
    });
    const out = [...(await this.list()), ...records]
      .filter((one) => !one.ended && takesVote(one))
      .map(({ node }) => node);
    const left = roles.voters.filter((node) => roles.running.includes(node) && !out.includes(node));
    const isQuorum = (some: readonly string[]): boolean => 2 * some.length > roles.voters.length;
    const isOutvoted =
      (kind === 'split' || takesVote(records[0]!)) && isQuorum(left.filter((node) => !victims.includes(node)));
    const termBefore = this.#host.members.status().term;
    const keepers = await this.#impose(records, { request, leavesSharedPort: isOutvoted || kind === 'pause' });
    log.info('injected a fault', { kind, nodes: victims.join(' '), forMs });
    const own = stopsProcess(kind) ? keepers.get(self) : undefined;
    await Promise.all([...keepers.values()].filter((one) => one !== own).map((one) => one.begin())).catch(
      async (error: unknown) => {
        await this.end(id);
        throw error;
      },
    );
    return {
      pods: [],
      nodes: victims,
      hitsSelf: own !== undefined,
      warning: isQuorum(left)
        ? undefined
        : `no quorum: with ${left.length} of ${roles.voters.length} voters, the cluster takes no changes`,
      endEarly: () => void this.end(id),
      run: async (note) => {
        if (own !== undefined) await pause(clock, FAREWELL_MS).then(() => own.begin());
        return await this.#awaitEnd(records, { note, termBefore });
      },
    };
  }

  /** Gives the victims their leases, and returns their keepers, which have not acted yet. It does so for all or for none. */
  async #impose(
    records: readonly NodeFaultRecord[],
    order: Omit<NodeLeaseOrder, 'record'>,
  ): Promise<Map<string, Keeper>> {
    const { peers, tools, members } = this.#host;
    const keepers = new Map<string, Keeper>();
    for (const record of records) {
      const { id, kind, node } = record;
      const action = nodeFaultPlanOf(kind).process;
      const far = record.peers?.flatMap((other) => findCurrentMember(members.status(), other) ?? []);
      try {
        // A machine that is to be lost falls silent first, so that it cannot report the end of its Pods.
        if (!this.#isFrozen(node))
          await peers.request(node, LEASE, { ...order, record, ...(far && { members: far }) }, ANSWER);
        const lost = kind === 'lose' || kind === 'power' ? await peers.request(node, DOOM, null, ANSWER) : undefined;
        if (action !== undefined && tools.processes !== undefined)
          keepers.set(node, await tools.processes.prepare({ record, action, lost: lost as NodeProcessFault['lost'] }));
      } catch (error) {
        for (const keeper of keepers.values()) keeper.cancel();
        await this.end(id);
        throw podFaultRefusal(`${kind} cannot act on node ${node}: ${errorMessageOf(error)}`);
      }
    }
    return keepers;
  }

  async #awaitEnd(
    records: readonly NodeFaultRecord[],
    { note, termBefore }: { note: (text: string) => void; termBefore: number },
  ): Promise<PodFaultEffect[]> {
    const { clock, members } = this.#host;
    const { id, kind, forMs } = records[0]!;
    const victims = records.map(({ node }) => node);
    const dueMs = clock.monotonicMs() + forMs;
    for (let notedTerm = termBefore; clock.monotonicMs() < dueMs + END_MS; await pause(clock, POLL_MS)) {
      const { leader, term } = members.status();
      if (leader !== undefined && term > notedTerm) {
        note(`${nodeNameOfMember(leader)} leads term ${term}`);
        notedTerm = term;
      }
      const all = stopsProcess(kind) ? victims.flatMap((node) => this.#kept(node)) : await this.list(victims);
      const found = victims.map((node) => all.find((one) => one.id === id && one.node === node));
      const isFrozen = all.some((one) => one.kind === 'pause' && !one.ended);
      if (found.some((one) => (one === undefined ? isFrozen || clock.monotonicMs() < dueMs : !one.ended))) continue;
      return victims.map((node, at) => {
        const { acted = false, did = 'its process has ended, and the fault with it' } = found[at]?.ended ?? {};
        return { pod: '', node, acted, did, notReached: [] };
      });
    }
    throw podFaultRefusal(`${kind} of ${victims.join(', ')} has not ended ${END_MS / 1000} s after its time`);
  }

  async #roles(): Promise<NodeRoles> {
    const { client, members } = this.#host;
    const states = await this.askAll<NodeState>(STATE, null);
    const { items } = await client.list(NODES, { resourceVersion: '0' });
    // A leader that is cut off may not know of its successor.
    const [leader] = [...states]
      .filter(([, one]) => one.leadsTerm > 0)
      .toSorted(([, a], [, b]) => b.leadsTerm - a.leadsTerm);
    return {
      nodes: this.#servers(),
      voters: members.status().voters.map(nodeNameOfMember),
      running: [...states.keys()],
      spared: items.filter(isSparedFromFaults).map(({ metadata }) => metadata?.name ?? ''),
      leader: leader?.[0],
    };
  }

  #servers(): string[] {
    const { voters, learners } = this.#host.members.status();
    return [...voters, ...learners].map(nodeNameOfMember).toSorted();
  }

  #isFrozen(node: string): boolean {
    return this.#kept(node).some(({ kind, ended }) => kind === 'pause' && !ended);
  }

  #kept(node: string): NodeFaultRecord[] {
    return this.#host.tools.processes?.list(node) ?? [];
  }
}

/** The nodes at the other end of the links that a fault hits, unless it hits all. */
function farEndsOf(
  { kind, from, draw = 0 }: FaultRequest,
  { victims, roles }: { victims: string[]; roles: NodeRoles },
): string[] | undefined {
  const others = (nodes: readonly string[]): string[] => nodes.filter((node) => !victims.includes(node));
  if (kind === 'cut') return victims;
  if (kind === 'split') return others(roles.nodes);
  return from === undefined
    ? undefined
    : resolveNodeVictims(from, { ...roles, running: others(roles.running), spared: [] }, draw);
}
