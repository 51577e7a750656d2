/**
 * Builds the consensus replica of each simulated server in a measurement, and intercepts its I/O: it shows the
 * protocol's messages to the meters, charges the work of writes, and can replace Kontiki's Raft with a plug-in protocol
 * (a "core").
 */
import { assert, errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import type { Transaction } from '#src/base/store/command.ts';
import type { NodeId } from '#src/consensus/raft/types.ts';
import { createReplica, type Replica, type ReplicaOptions } from '#src/consensus/replica/replica.ts';
import { encodeWireFrame } from '#src/consensus/wire/frames.ts';
import type { SimNodeClock } from '#src/sim/clock.ts';
import type { SimCluster } from '#src/sim/cluster.ts';
import type { TimedPeerMessage } from '#src/sim/consensus/network.ts';
import type { CoreMaker } from '#src/sim/cores/core.ts';
import { DecisionChecks } from '#src/sim/cores/decisions.ts';
import { CONSENSUS_CORE_CHANNEL, type StoreEntry } from '#src/sim/cores/host.ts';
import { peerMessageBytes } from '#src/sim/message-bytes.ts';
import type { DeterministicRunner } from '#src/sim/deterministic-code.ts';
import { countRunCheck } from '#src/sim/run-checks.ts';
import type { ObservedGroup } from '../observed-group.ts';
import { createCoreReplica } from './core-replica.ts';
import { withStoredFences } from './fences.ts';

/** What all members of a core share. */
interface CoreGroup {
  maker: CoreMaker;
  firstEntries: readonly StoreEntry[];
  addresses: Record<NodeId, string>;
  holdsTimers: (id: NodeId) => boolean;
}

export class ExperimentReplicas implements ObservedGroup {
  readonly #cluster: SimCluster;
  readonly #ownCode: DeterministicRunner;
  readonly #onCoreFault: (why: string) => void;
  readonly #handlers: ((passage: TimedPeerMessage) => void)[] = [];
  /** The messages that have not arrived yet, by link, if an instrument needs arrivals. */
  #underWay: Map<string, { passage: TimedPeerMessage; text: string }[]> | undefined;
  #core: CoreGroup | undefined;
  readonly #decisions: DecisionChecks;
  readonly #records = new Map<NodeId, unknown[]>();
  /** The messages of cores that are under way, by their tickets. */
  readonly #letters = new Map<number, unknown>();
  #tickets = 0;
  readonly #coreReplicas: Replica[] = [];

  constructor(cluster: SimCluster, code: { ownCode: DeterministicRunner; onCoreFault: (why: string) => void }) {
    this.#cluster = cluster;
    this.#ownCode = code.ownCode;
    this.#onCoreFault = code.onCoreFault;
    this.#decisions = new DecisionChecks((message) => cluster.report({ kind: 'consensus', message }));
  }

  get world(): SimCluster['world'] {
    return this.#cluster.world;
  }
  get marks(): SimCluster['marks'] {
    return this.#cluster.marks;
  }
  get isForeign(): boolean {
    return this.#core !== undefined;
  }

  members(): NodeId[] {
    return this.#cluster.nodes.map(({ name }) => name);
  }

  processOf(id: NodeId): ReturnType<ObservedGroup['processOf']> {
    const process = this.#cluster.nodes.find(({ name }) => name === id)?.process;
    return process && { clock: process.clock, replica: process.node.inspect() };
  }

  isCut(from: NodeId, to: NodeId): boolean {
    return this.#cluster.network.fabric.isCut(from, to);
  }

  cutChanges(): number {
    return this.#cluster.network.fabric.changes;
  }

  onMessage(handle: (passage: TimedPeerMessage) => void, { needsArrival } = { needsArrival: false }): void {
    this.#handlers.push(handle);
    if (needsArrival) this.#underWay ??= new Map();
  }

  /** Returns the member that calls itself the leader in the highest term. */
  leader(): { id: NodeId; replica: Replica } | undefined {
    const leaders = this.members().flatMap((id) => {
      const replica = this.processOf(id)?.replica;
      return replica?.raft.role === 'leader' ? [{ id, replica }] : [];
    });
    return leaders.toSorted((a, b) => b.replica.raft.currentTerm - a.replica.raft.currentTerm)[0];
  }

  /**
   * Restarts all servers with a core in the place of their replicas. A cluster cannot be founded with a core: a node joins
   * through a write, and a core decides nothing until a majority of its fixed members runs. So Kontiki's Raft founds the
   * cluster, and every member's store then begins with what that has committed.
   */
  switchToCore(maker: CoreMaker, holdsTimers: CoreGroup['holdsTimers']): void {
    const { raft } = this.leader()?.replica ?? {};
    assert(raft?.log.firstIndex === 1, 'the founding leader is gone, or has compacted its log');
    const entries = Array.from({ length: raft.commitIndex }, (_, i) => raft.log.entryAt(i + 1)!);
    const firstEntries = entries.filter(({ type }) => type === 'command');
    for (const id of this.members()) this.#cluster.crash(id, 'process');
    this.#core = { maker, firstEntries, addresses: { ...raft.configuration.addresses }, holdsTimers };
    for (const id of this.members()) this.#cluster.start(id);
  }

  /** Closes the cores, which may be programs of their own. */
  async close(): Promise<void> {
    await Promise.all(this.#coreReplicas.map((replica) => replica.stop({ transfer: false })));
  }

  async create(options: ReplicaOptions, clock: SimNodeClock): Promise<Replica> {
    const core = this.#core;
    const replica = await (core === undefined
      ? createReplica({ ...options, peers: { ...options.peers, ...this.#observed(options.self, options.peers) } })
      : this.#createCore(core, options, clock));
    const propose = replica.writes.propose.bind(replica.writes);
    replica.writes.propose = (transactions, how) => {
      const { work } = this.#cluster.network.fabric;
      if (work === undefined) return propose(withStoredFences(transactions), how);
      if (work.isFull(options.self))
        return Promise.reject(new KontikiError('REPLICA_OVERLOADED', "the queue of 'work' is full", 'later'));
      const size = { count: transactions.length, bytes: valueBytesOf(transactions) };
      const turn = new Promise<void>((resolve) => work.request(options.self, size, () => clock.run(resolve)));
      return turn.then(() => propose(withStoredFences(transactions), how));
    };
    return replica;
  }

  async #createCore(
    { maker, addresses, ...core }: CoreGroup,
    options: ReplicaOptions,
    clock: SimNodeClock,
  ): Promise<Replica> {
    const { self, peers: wire, ports } = options;
    const { incarnations: incarnation } = this.#cluster.node(self);
    const prng = this.#cluster.prng.fork(`${self}/${incarnation}/core`);
    const records = this.#records.get(self) ?? [];
    this.#records.set(self, records);
    const onFatal = (error: unknown): void => {
      if (isKontikiError(error, 'LAB_CORE')) this.#onCoreFault(error.message);
      else if (!isKontikiError(error))
        this.#cluster.report({ kind: 'consensus', message: `${self}: ${errorMessageOf(error)}` });
      options.onFatal(new KontikiError('REPLICA_FAILED', errorMessageOf(error), 'elsewhere', error));
    };
    const host = {
      maker,
      self,
      incarnation,
      clock,
      records,
      onFatal,
      firstEntries: core.firstEntries,
      members: this.members(),
      disk: ports.disk,
      peers: this.#observed(self, this.#carried(wire)),
      random: () => prng.uint32() / 2 ** 32,
      ownCode: this.#ownCode,
      holdsTimers: () => core.holdsTimers(self),
      onProposed: (command: Uint8Array) => this.#decisions.proposed(command),
      onDecided: (slot: number, command: Uint8Array) => {
        countRunCheck(this.#cluster.applied, 'decisions');
        this.#decisions.decided(self, slot, command);
      },
    };
    try {
      const replica = await createCoreReplica({ host, wire, addresses });
      this.#coreReplicas.push(replica);
      return replica;
    } catch (error) {
      if (isKontikiError(error, 'LAB_CORE')) this.#onCoreFault(error.message);
      throw error;
    }
  }

  /**
   * Carries a core's messages over the node's links. A message may have any shape, such as a Map, which the links'
   * encoding would change. So a link carries a ticket with as many bytes as the message has, and the message stays here.
   */
  #carried(wire: Peers): Pick<Peers, 'send' | 'onMessage'> {
    return {
      send: (to, channel, message) => {
        if (wire.states().find(({ name }) => name === to)?.connected !== true) return;
        this.#tickets += 1;
        this.#letters.set(this.#tickets, message);
        wire.send(to, channel, [this.#tickets, new Uint8Array(peerMessageBytes(message))]);
      },
      onMessage: (channel, handle) =>
        wire.onMessage(channel, (from, carried) => {
          // Kontiki's replicas may have left a message on this channel when they were replaced.
          const ticket: unknown = Array.isArray(carried) ? carried[0] : undefined;
          const message = this.#letters.get(ticket as number);
          if (this.#letters.delete(ticket as number)) handle(from, message);
        }),
    };
  }

  #observed(self: NodeId, peers: Pick<Peers, 'send' | 'onMessage'>): Pick<Peers, 'send' | 'onMessage'> {
    return {
      send: (to, channel, message) => {
        if (channel === CONSENSUS_CORE_CHANNEL) this.#sent({ from: self, to, channel, message, arrivesMs: undefined });
        peers.send(to, channel, message);
      },
      onMessage: (channel, handle) =>
        peers.onMessage(channel, (from, message) => {
          if (channel === CONSENSUS_CORE_CHANNEL) this.#arrived(`${from} ${self}`, message);
          handle(from, message);
        }),
    };
  }

  #sent(passage: TimedPeerMessage): void {
    for (const handle of this.#handlers) handle(passage);
    if (this.#underWay === undefined) return;
    const link = `${passage.from} ${passage.to}`;
    const queue = this.#underWay.get(link) ?? [];
    queue.push({ passage, text: likenessOf(passage.message) });
    this.#underWay.set(link, queue);
  }

  /** A link keeps the order, so the messages before the one that has arrived were lost with an earlier connection. */
  #arrived(link: string, message: unknown): void {
    const queue = this.#underWay?.get(link);
    if (queue === undefined) return;
    const text = likenessOf(message);
    const arrived = queue.splice(0, queue.findIndex((one) => one.text === text) + 1).at(-1);
    if (arrived !== undefined) arrived.passage.arrivesMs = this.world.nowMs();
  }
}

/** Returns a text that is the same before and after a link's encoding. */
const likenessOf = (message: unknown): string => encodeWireFrame([['m', '', message]]).toBase64();

const valueBytesOf = (transactions: readonly Transaction[]): number =>
  transactions
    .flatMap(({ operations }) => operations)
    .reduce((sum, one) => sum + (one.type === 'put' ? one.head.length + one.tail.length : 0), 0);
