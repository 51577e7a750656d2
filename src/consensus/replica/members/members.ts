/**
 * The members of the Raft group: who they are, membership changes, and which of them is leader. Each change waits until
 * it is applied on this node.
 * Read next: handover.ts, versions.ts (which commands all members understand), status.ts.
 */
import type { Peers } from '#src/base/ports/peers.ts';
import type { ConfigurationChange, NodeId, RaftEntry } from '#src/consensus/raft/types.ts';
import { KontikiError } from '#src/base/errors.ts';
import type { ProposedEntryId, RaftDriver } from '../consensus/consensus.ts';
import type { ReplicaContext } from '../parts.ts';
import type { ReplicaReader } from '../reads/reads.ts';
import type { ReplicaStateMachine } from '../state/state.ts';
import { LeadershipHandover, TRANSFEREE_LIVENESS_MS } from './handover.ts';
import { buildReplicaStatus, type ReplicaStatus } from './status.ts';
import { CommandVersionManager } from './versions.ts';
import { configurationMembers } from '#src/consensus/raft/configuration.ts';
import type { RaftLog } from '#src/consensus/raft/log.ts';
import { pause } from '#src/base/loop.ts';

/** A membership change that is not applied within this time is reported as having an unknown outcome. */
const CHANGE_TIMEOUT_MS = 10_000;
const POLL_LEARNER_MS = 50;
const POLL_CHANGE_MS = 5;

/** A proposed membership change, and the caller that waits for it to be applied. */
type Awaited = ProposedEntryId & { settle: (fault: KontikiError | undefined) => void };

interface Parts extends ReplicaContext {
  readonly consensus: RaftDriver;
  readonly state: ReplicaStateMachine;
  readonly reads: ReplicaReader;
  readonly members: MembershipManager;
}

/** The interface through which `cluster` and the node inspect and change the members of the Raft group. */
export interface RaftMembership {
  status(): ReplicaStatus;
  /**
   * Adds a learner. Like all membership changes it works only on the leader; other members throw REPLICA_NOT_LEADER,
   * which names the leader. A change while another is in progress throws REPLICA_CHANGE_IN_FLIGHT.
   */
  addLearner(id: NodeId, address: string, reason?: string): Promise<void>;
  /** Promotes a learner to voter, first waiting until the deadline for it to be live and caught up. */
  promote(id: NodeId, options: { deadlineMs: number; reason?: string }): Promise<void>;
  demote(id: NodeId, reason?: string): Promise<void>;
  /** Makes exactly these members the voters, in one joint change. */
  setVoters(voters: NodeId[], reason?: string): Promise<void>;
  remove(id: NodeId, reason?: string): Promise<void>;
  setAddress(id: NodeId, address: string): Promise<void>;
  /**
   * Transfers leadership, and resolves with the new leader once this node knows it.
   * @throws REPLICA_NO_SUCCESSOR, REPLICA_TRANSFER_FAILED.
   */
  transferLeadership(to?: NodeId): Promise<NodeId>;
  /**
   * Raises or lowers the cluster's command version; leader only. The version rises automatically. It is lowered before
   * a downgrade to an older release, and then stays low until the nodes are restarted.
   * @throws REPLICA_NOT_LEADER, REPLICA_VERSION (which says what prevents the change), REPLICA_OUTCOME_UNKNOWN.
   */
  changeCommandVersion(to: number): Promise<void>;
  /**
   * Calls `handle` with the term once this member is leader and has applied that term's no-op, and with undefined when
   * it stops leading. Returns a function that unsubscribes.
   */
  onLeadership(handle: (term: number | undefined) => void): () => void;
}

export class MembershipManager implements RaftMembership {
  readonly availability: Availability;
  readonly leadership: Leadership;
  readonly handover: LeadershipHandover;
  readonly versions: CommandVersionManager;
  readonly #addresses: PeerAddressAnnouncer;
  readonly #parts: Parts;
  #awaited: Awaited[] = [];
  #isStopped = false;

  constructor(parts: Parts) {
    this.#parts = parts;
    this.availability = new Availability(parts);
    this.leadership = new Leadership(parts);
    this.handover = new LeadershipHandover(parts);
    this.versions = new CommandVersionManager(parts);
    this.#addresses = new PeerAddressAnnouncer(parts.peers);
  }

  status(): ReplicaStatus {
    const { raft, store, settings, state, isRunning, consensus } = this.#parts;
    return buildReplicaStatus({
      raft,
      store,
      appliedIndex: state.applier.appliedIndex,
      tickMs: settings.tickMs,
      slowestSyncMs: consensus.slowestSyncMs,
      usualSyncMs: consensus.usualSyncMs,
      roundTripMs: consensus.roundTripMs,
      stopped: !isRunning,
      stalled: state.stalled,
      ownAlarm: state.alarm,
      withholds: state.withholds,
      commitStall: consensus.commitStall.alarm,
      alarm: state.checks.alarm,
    });
  }

  addLearner(id: NodeId, address: string, reason?: string): Promise<void> {
    return this.#change({ type: 'addLearner', id, address, ...because(reason) });
  }

  async promote(id: NodeId, options: { deadlineMs: number; reason?: string }): Promise<void> {
    const { clock, consensus } = this.#parts;
    const deadlineAt = clock.monotonicMs() + options.deadlineMs;
    for (;;) {
      const { role, learners, voters, progress, commitIndex } = this.status();
      if (role !== 'leader') throw consensus.notLeader();
      if (voters.includes(id)) return;
      if (!learners.includes(id)) {
        throw new KontikiError('REPLICA_NOT_A_LEARNER', `${id} is no learner of this group; add it first`, 'never');
      }
      const its = progress[id];
      if (its !== undefined && its.caughtUp && its.lastContactMs < TRANSFEREE_LIVENESS_MS) break;
      if (clock.monotonicMs() >= deadlineAt) {
        const where =
          its === undefined
            ? 'was never heard of'
            : `is at ${its.matchIndex} of ${commitIndex}, silent for ${its.lastContactMs} ms`;
        throw new KontikiError('REPLICA_LEARNER_BEHIND', `learner ${id} ${where}; it is not promoted`, 'later');
      }
      await pause(this.#parts.clock, POLL_LEARNER_MS);
    }
    await this.#change({ type: 'promote', id, ...because(options.reason) });
  }

  demote(id: NodeId, reason?: string): Promise<void> {
    return this.#change({ type: 'demote', id, ...because(reason) });
  }

  setVoters(voters: NodeId[], reason?: string): Promise<void> {
    return this.#change({ type: 'setVoters', voters, ...because(reason) });
  }

  remove(id: NodeId, reason?: string): Promise<void> {
    return this.#change({ type: 'remove', id, ...because(reason) });
  }

  setAddress(id: NodeId, address: string): Promise<void> {
    return this.#change({ type: 'setAddress', id, address });
  }

  transferLeadership(to?: NodeId): Promise<NodeId> {
    return this.handover.transfer(to);
  }

  changeCommandVersion(to: number): Promise<void> {
    return this.versions.change(to);
  }

  onLeadership(handle: (term: number | undefined) => void): () => void {
    return this.leadership.onChange(handle);
  }

  // ── notifications from other components ─────────────────────────────────────────────────────

  /** Passes the members' addresses to the peer links. */
  announceAddresses(): void {
    const { raft } = this.#parts;
    this.#addresses.announce(raft.log, raft.commitIndex);
  }

  /** Called after entries up to `appliedIndex` were applied on this node. */
  applied(entries: readonly RaftEntry[], appliedIndex: number): void {
    this.versions.applied();
    for (const entry of entries) {
      this.leadership.applied(entry);
      for (const one of this.#awaited) {
        if (one.index === entry.index) one.settle(this.isApplied(one, entry) ? undefined : lost());
      }
    }
    this.#awaited = this.#awaited.filter(({ index }) => index > appliedIndex);
    this.leadership.changed();
    if (entries.some(({ type }) => type === 'configuration')) this.announceAddresses();
  }

  /**
   * Returns true if the applied entry is the proposed change. The term must match too, because another leader may have
   * put a different entry at that index.
   */
  isApplied(place: ProposedEntryId, entry: RaftEntry): boolean {
    return place.index === entry.index && place.term === entry.term;
  }

  stop(): void {
    this.#isStopped = true;
    this.leadership.stop();
    for (const { settle } of this.#awaited) settle(lost());
    this.#awaited = [];
  }

  async #change(change: ConfigurationChange): Promise<void> {
    const { clock, consensus } = this.#parts;
    const place = consensus.proposeChange(change);
    await new Promise<void>((resolve, reject) => {
      const timer = clock.after(CHANGE_TIMEOUT_MS, () => awaited.settle(lost()));
      const awaited: Awaited = {
        ...place,
        settle: (fault) => {
          timer.cancel();
          if (fault === undefined) resolve();
          else reject(fault);
        },
      };
      this.#awaited.push(awaited);
    });
    const deadlineAt = clock.monotonicMs() + CHANGE_TIMEOUT_MS;
    while (this.#isChanging()) {
      if (this.#isStopped || clock.monotonicMs() >= deadlineAt) throw lost();
      await pause(this.#parts.clock, POLL_CHANGE_MS);
    }
  }

  /**
   * Returns true while a joint configuration is in force or the configuration after it is uncommitted. The change
   * completes by itself, but until then a removed member may be needed for a quorum, and the next change would be
   * rejected.
   */
  #isChanging(): boolean {
    const { configuration, log, commitIndex } = this.#parts.raft;
    return configuration.votersOutgoing.length > 0 || log.configurationIndex > commitIndex;
  }
}

function because(reason: string | undefined): { reason?: string } {
  return reason === undefined ? {} : { reason };
}

function lost(): KontikiError {
  return new KontikiError(
    'REPLICA_OUTCOME_UNKNOWN',
    "the change of members was not seen to be applied; see 'kontiki status'",
    'later',
  );
}

/**
 * Passes the members' addresses to the peer links. While a membership change is uncommitted, the members from both
 * before and after it are included: the next leader may not have the change, and a leaving member may be needed for the
 * quorum that commits it.
 */
export class PeerAddressAnnouncer {
  readonly #peers: Pick<Peers, 'self' | 'setAddress'>;
  /** The addresses that were last passed to the peer links. */
  #announced: Record<NodeId, string> = {};

  constructor(peers: Pick<Peers, 'self' | 'setAddress'>) {
    this.#peers = peers;
  }

  /**
   * Updates the peer addresses. Call it after startup, and whenever a configuration was applied or arrived in a
   * snapshot.
   */
  announce(log: Pick<RaftLog, 'configurationsSince'>, commitIndex: number): void {
    const inForce = log.configurationsSince(commitIndex).map((configuration) => configuration.addresses);
    const addresses: Record<NodeId, string> = Object.assign({}, ...inForce);
    for (const [id, address] of Object.entries(addresses)) {
      if (id !== this.#peers.self && this.#announced[id] !== address) this.#peers.setAddress(id, address);
    }
    // Clear the addresses of removed members, so that the peer links reject them and tell them why.
    for (const id of Object.keys(this.#announced))
      if (addresses[id] === undefined) this.#peers.setAddress(id, undefined);
    this.#announced = addresses;
  }
}

/**
 * Reports when this member gains and loses leadership. Work that only the leader does starts once the no-op of its term
 * is applied here, because only then does its state contain everything that earlier leaders committed.
 */
class Leadership {
  readonly #parts: Parts;
  readonly #handlers = new Set<(term: number | undefined) => void>();
  /** The term of the last no-op that was applied. */
  #noopTerm = 0;
  /** The term in which this member leads, as last reported. */
  #term: number | undefined;
  #isStopped = false;

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  onChange(handle: (term: number | undefined) => void): () => void {
    this.#handlers.add(handle);
    if (this.#term !== undefined) handle(this.#term);
    return () => {
      this.#handlers.delete(handle);
    };
  }

  applied(entry: RaftEntry): void {
    if (entry.type === 'noop') this.#noopTerm = entry.term;
  }

  /** Must be called whenever the role, the term or the last applied no-op may have changed. */
  changed(): void {
    const { raft, members, state } = this.#parts;
    const leads = !this.#isStopped && raft.role === 'leader' && this.#noopTerm === raft.currentTerm;
    const term = leads ? raft.currentTerm : undefined;
    if (term === this.#term) return;
    this.#term = term;
    members.versions.leads(term);
    state.leads(term);
    for (const handle of this.#handlers) handle(term);
  }

  stop(): void {
    this.#isStopped = true;
    this.changed();
  }
}

/**
 * The channel on which a member announces that it is shutting down. There is no response, and members of earlier
 * releases ignore it.
 */
const STOPPING_CHANNEL = 'replica.stops';

/**
 * Tracks which members could take over leadership: members that are neither shutting down nor disconnected. A leader
 * that shuts down transfers leadership to such a member. When a whole cluster is stopped there is no such member, so
 * the leader does not wait for a successor. With timeouts alone it would learn that only a second later.
 */
class Availability {
  readonly #parts: Parts;
  /** The members that have announced their shutdown, for as long as their link is open. */
  readonly #stopping = new Set<NodeId>();
  /** Members whose link has closed, and from which nothing was received since. */
  readonly #gone = new Set<NodeId>();
  #isStopAnnounced = false;

  constructor(parts: Parts) {
    this.#parts = parts;
    const { peers, raft } = parts;
    peers.onMessage(STOPPING_CHANNEL, (from) => {
      // An announcement that arrives after the link has closed would never be cleared, and would count against the
      // member's next process. One that is ignored wrongly is repeated when the member refuses a transfer.
      if (configurationMembers(raft.configuration).includes(from) && !this.#gone.has(from)) this.#stopping.add(from);
    });
    peers.onDisconnect((name) => {
      this.#stopping.delete(name);
      if (configurationMembers(raft.configuration).includes(name)) this.#gone.add(name);
    });
  }

  /** Tells the other members that this process is shutting down. */
  announceStop(): void {
    if (this.#isStopAnnounced) return;
    this.#isStopAnnounced = true;
    for (const id of configurationMembers(this.#parts.raft.configuration))
      if (id !== this.#parts.self) this.#notify(id);
  }

  /**
   * Returns true if this member refuses a leadership transfer because it is shutting down. The requesting leader must
   * have missed the announcement while its link was down, so it is notified again.
   */
  refusesOffice(from: NodeId): boolean {
    if (this.#isStopAnnounced) this.#notify(from);
    return this.#isStopAnnounced;
  }

  heard(from: NodeId): void {
    this.#gone.delete(from);
  }

  /** Returns true if, as far as this node knows, a member is neither shutting down nor disconnected. */
  stays(id: NodeId): boolean {
    return !this.#stopping.has(id) && (!this.#gone.has(id) || this.#isBack(id));
  }

  /** Returns true if all other voters are shutting down or disconnected. */
  isAlone(): boolean {
    const { self, raft } = this.#parts;
    return !raft.configuration.voters.some((id) => id !== self && this.stays(id));
  }

  #notify(id: NodeId): void {
    this.#parts.peers.send(id, STOPPING_CHANNEL, null);
  }

  /**
   * Checks whether a member's link is connected again. A reconnected member may send nothing for a long time, since
   * followers exchange no messages.
   */
  #isBack(id: NodeId): boolean {
    return this.#parts.peers.states().some(({ name, connected }) => name === id && connected);
  }
}
