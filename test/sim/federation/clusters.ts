/**
 * A federation of simulated clusters. Each cluster is a Raft group in one shared world, and its leader runs the
 * cluster's member of the federation's own Raft group. That group is verified by the same checks as the clusters.
 * Read next: run.ts (a run of a seed).
 */
import type { Peers } from '#src/base/ports/peers.ts';
import { ClusterHostedFederationMember } from '#src/federation/cluster-member.ts';
import type { Federation } from '#src/federation/federation.ts';
import { type FederationMember, placeholderMemberAddress } from '#src/federation/member.ts';
import type { FederationMembership } from '#src/federation/own-records.ts';
import { RaftGroupChecks } from '#src/sim/consensus/checks.ts';
import type { RaftGroupNode, RaftGroupState, RunningRaftGroupNode } from '#src/sim/consensus/group-state.ts';
import { SimRaftGroup } from '#src/sim/consensus/group.ts';
import { type ConsensusSimParams, randomConsensusSimParams } from '#src/sim/consensus/knobs.ts';
import { calmPeerNetworkQuality, SimPeerNetwork, type PeerMessageDelivery } from '#src/sim/consensus/network.ts';
import { createSimWorld, type SimWorld, type SimNodeClock } from '#src/sim/clock.ts';
import { type SimHost, SynchronousSimRunner } from '#src/sim/engine.ts';
import type { SimViolation } from '#src/sim/history.ts';
import { createPrng, createSimRandom, type Prng } from '#src/sim/random.ts';
import { createEventTraceHash, type EventTraceHash } from '#src/sim/state-checks.ts';
import { FEDERATION_TIMES, federationReplicaSettings } from '#src/federation/settings.ts';

const NODES = 3;
/** The links between clusters are slow. */
const WIDE = { ...calmPeerNetworkQuality, minMs: 15, jitterMs: 20, chunkMs: 15 };

export interface SimFederatedCluster {
  name: string;
  group: SimRaftGroup;
}

/** The federation member that belongs to a node's process. */
interface Attached {
  process: RunningRaftGroupNode['process'];
  member: ClusterHostedFederationMember;
  federation: Federation | undefined;
}

export class SimFederation extends SynchronousSimRunner implements RaftGroupState {
  readonly world: SimWorld = createSimWorld();
  readonly prng: Prng;
  readonly trace: EventTraceHash = createEventTraceHash();
  /** The messages between clusters, addressed by cluster name. */
  readonly network: SimPeerNetwork;
  readonly wide: WideLinks;
  readonly knobs: ConsensusSimParams;
  readonly nodes = new Map<string, RaftGroupNode>();
  readonly isForeign = false;
  readonly favoursAsEver = true;
  readonly clusters: SimFederatedCluster[];
  readonly checks: RaftGroupChecks;
  /** The number of times that a federation member was opened. */
  opened = 0;
  readonly #attached = new Map<string, Attached>();

  constructor({ seed, names, host }: { seed: number; names: string[]; host: SimHost }) {
    super(host);
    this.prng = createPrng(seed, 'federation');
    const network = (label: string): SimPeerNetwork =>
      new SimPeerNetwork({ world: this.world, prng: this.prng.fork(label), trace: this.trace });
    this.network = network('seen');
    this.wide = new WideLinks(network('wide'), this.network);
    this.wide.network.quality = WIDE;
    const knobs = randomConsensusSimParams({ seed, profile: 'calm', nodes: NODES });
    this.knobs = { ...knobs, liar: undefined, replica: federationReplicaSettings(FEDERATION_TIMES) };
    this.checks = new RaftGroupChecks(this, () => undefined);
    this.clusters = names.map((name, at) => {
      const group = new SimRaftGroup({ seed: seed * 10 + at, knobs, host, world: this.world, powerCuts: false });
      this.nodes.set(name, {
        id: name,
        founder: at === 0,
        medium: undefined,
        incarnations: 0,
        process: undefined,
        raft: undefined,
        retired: false,
        born: false,
        fatals: [],
        commands: undefined,
      });
      return { name, group };
    });
  }

  *running(): Generator<RunningRaftGroupNode> {
    for (const node of this.nodes.values()) if (node.process?.replica !== undefined) yield node as RunningRaftGroupNode;
  }

  suspect(): void {
    // No power-cut check is needed here, because each cluster's own Raft group checks what survives a power cut.
  }

  /** All violations, also those inside clusters. */
  allViolations(): SimViolation[] {
    return [...this.violations, ...this.clusters.flatMap(({ group }) => group.violations)];
  }

  /** Returns the Federation held by this cluster's newest leader. */
  federationOf(cluster: string): Federation | undefined {
    const { group } = this.clusters.find(({ name }) => name === cluster)!;
    const leader = group.leader();
    return leader && this.#attached.get(qualifiedNodeName(cluster, leader.id))?.federation;
  }

  /** Every federation that a node holds, those of deposed leaders included. */
  *federations(): Generator<Federation> {
    for (const { federation, process } of this.#attached.values())
      if (federation !== undefined && !process.dead) yield federation;
  }

  start(cluster: SimFederatedCluster, node: string): void {
    cluster.group.start(node);
  }

  crash(cluster: SimFederatedCluster, node: string, kind: 'power' | 'process'): void {
    const place = qualifiedNodeName(cluster.name, node);
    const own = this.nodes.get(cluster.name)!;
    if (own.process?.replica === this.#attached.get(place)?.member.member?.replica) own.process = undefined;
    cluster.group.crash(node, kind);
    this.wide.lost(place, kind);
  }

  protected check(): void {
    for (const cluster of this.clusters) {
      cluster.group.checks.afterEvent();
      for (const node of cluster.group.running()) this.#attach(cluster, node);
    }
    this.checks.afterEvent();
  }

  /** Makes a newly started replica run the cluster's federation member whenever it is leader. */
  #attach({ name }: SimFederatedCluster, { id, process }: RunningRaftGroupNode): void {
    const place = qualifiedNodeName(name, id);
    if (this.#attached.get(place)?.process === process) return;
    const { replica, clock, log } = process;
    const attached: Attached = {
      process,
      federation: undefined,
      member: new ClusterHostedFederationMember({
        ports: { clock, log, random: createSimRandom(this.prng.fork(`${place}/${this.world.nowMs()}`)) },
        proposer: replica.writes,
        reader: replica.reads,
        times: FEDERATION_TIMES,
        membership: () => this.#bondOf(name),
        connect: (_bond, term) => {
          const { peers, leave } = this.wide.enter(place, clock, term);
          return Promise.resolve({ peers, close: () => Promise.resolve(leave()) });
        },
        onMember: (member) => this.#opened(name, member, attached),
      }),
    };
    this.#attached.set(place, attached);
    replica.members.onLeadership((term) => attached.member.lead(term));
  }

  #bondOf(cluster: string): FederationMembership {
    const isFounder = this.clusters[0]?.name === cluster;
    return { federationId: 'sim', federationName: 'sim', cluster, member: cluster, isFounder };
  }

  #opened(cluster: string, member: FederationMember, attached: Attached): () => void {
    const node = this.nodes.get(cluster)!;
    const { replica, federation } = member;
    this.opened += 1;
    attached.federation = federation;
    this.checks.recovered(node, replica.raft);
    node.raft = replica.raft;
    const { process } = attached;
    const own = { ...process, replica };
    node.process = own;
    return () => {
      if (attached.federation === federation) attached.federation = undefined;
      if (node.process === own) node.process = undefined;
    };
  }

  /** Adds a cluster to the federation's group, which the first cluster has founded. */
  async join(cluster: string): Promise<void> {
    const founder = [...this.running()].find(({ process }) => process.replica.raft.role === 'leader');
    const { members } = founder!.process.replica;
    await members.addLearner(cluster, placeholderMemberAddress(cluster));
    await members.promote(cluster, { deadlineMs: 60_000 });
  }
}

interface Process {
  place: string;
  term: number;
}

export const qualifiedNodeName = (cluster: string, node: string): string => `${cluster}/${node}`;
const isPreVote = ({ channel, message }: PeerMessageDelivery): boolean =>
  channel === 'raft' && (message as { preVote?: boolean }).preVote === true;
const clusterOf = (place: string): string => place.split('/', 1)[0]!;

/**
 * The links between simulated clusters. Each process that runs a cluster's member is a separate node in the simulated
 * network. A message addressed to a cluster goes to the newest process that the sender has a link to. So a deposed
 * leader that some clusters can still reach keeps participating for them, as on real machines.
 */
class WideLinks {
  readonly network: SimPeerNetwork;
  /** The processes of each cluster's member, the newest first. */
  readonly #processes = new Map<string, Process[]>();

  /**
   * Creates the links between simulated clusters. `seen` receives the messages of all processes, labelled with the
   * names of their clusters.
   */
  constructor(network: SimPeerNetwork, seen: Pick<SimPeerNetwork, 'observe' | 'arriving'>) {
    this.network = network;
    const named = (delivery: PeerMessageDelivery): PeerMessageDelivery => ({
      ...delivery,
      from: clusterOf(delivery.from),
      to: clusterOf(delivery.to),
    });
    // The checks track only the newest process of a federation member. Messages to an older process affect only its
    // pre-votes, which are not binding.
    network.observe = (delivery) => {
      if (!isPreVote(delivery) || this.#isNewest(delivery.from)) seen.observe?.(named(delivery));
    };
    network.arriving = (delivery) => {
      if (!isPreVote(delivery) || this.#isNewest(delivery.to)) seen.arriving?.(named(delivery));
    };
  }

  #isNewest(place: string): boolean {
    return this.#processes.get(clusterOf(place))?.[0]?.place === place;
  }

  enter(place: string, clock: SimNodeClock, term: number): { peers: Peers; leave: () => void } {
    const cluster = clusterOf(place);
    const process = { place, term };
    const others = (this.#processes.get(cluster) ?? []).filter((one) => one.place !== place);
    this.#processes.set(
      cluster,
      [process, ...others].toSorted((a, b) => b.term - a.term),
    );
    const plain = this.network.enter(place, clock);
    const to = (name: string): string => this.#reached(place, name);
    const peers: Peers = {
      self: cluster,
      send: (name, channel, message) => plain.send(to(name), channel, message),
      onMessage: (channel, handle) => plain.onMessage(channel, (from, message) => handle(clusterOf(from), message)),
      request: (name, method, payload, how) => plain.request(to(name), method, payload, how),
      onRequest: (method, handle) => plain.onRequest(method, (from, payload) => handle(clusterOf(from), payload)),
      openStream: (name, method, header) => plain.openStream(to(name), method, header),
      onStream: (method, handle) =>
        plain.onStream(method, (from, header, stream) => handle(clusterOf(from), header, stream)),
      setAddress: (name, address) => plain.setAddress(name, address),
      states: () => plain.states(),
      onDisconnect: (handle) => plain.onDisconnect((name, reason) => handle(clusterOf(name), reason)),
    };
    return {
      peers,
      leave: () => {
        const left = this.#processes.get(cluster) ?? [];
        // The node may have restarted in a later term.
        if (!left.includes(process)) return;
        this.#processes.set(
          cluster,
          left.filter((one) => one !== process),
        );
        this.network.leave(place, 'process');
      },
    };
  }

  /** Removes the processes of a node that has crashed. */
  lost(place: string, kind: 'power' | 'process'): void {
    const cluster = clusterOf(place);
    const left = this.#processes.get(cluster) ?? [];
    if (!left.some((one) => one.place === place)) return;
    this.#processes.set(
      cluster,
      left.filter((one) => one.place !== place),
    );
    this.network.leave(place, kind);
  }

  #reached(from: string, cluster: string): string {
    if (cluster === clusterOf(from)) return from;
    const all = this.#processes.get(cluster) ?? [];
    const open = all.find(({ place }) => !this.network.isCut(from, place) && !this.network.isCut(place, from));
    return (open ?? all[0])?.place ?? qualifiedNodeName(cluster, 'nobody');
  }
}
