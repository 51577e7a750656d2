/**
 * The members of the group: who they are, changes of them, and which of them leads. Each change waits until it is applied here.
 * Read next: handover.ts, versions.ts (which commands all members understand), status.ts.
 */
import type { Peers } from '#src/base/ports/peers.ts';
import type { ConfigurationChange, Entry, NodeId } from '#src/consensus/raft/types.ts';
import { Fault } from '#src/base/fault.ts';
import type { Consensus, EntryPlace } from '../consensus/consensus.ts';
import type { Shared } from '../parts.ts';
import type { Reads } from '../reads/reads.ts';
import type { State } from '../state/state.ts';
import { Handover, LIVE_MS } from './handover.ts';
import { statusOf, type ReplicaStatus } from './status.ts';
import { Versions } from './versions.ts';
import { membersOf } from '#src/consensus/raft/configuration.ts';
import type { RaftLog } from '#src/consensus/raft/log.ts';
import { pause } from '#src/base/loop.ts';

/** A change that is not applied after this is reported as of unknown outcome. */
const CHANGE_TIMEOUT_MS = 10_000;
const POLL_LEARNER_MS = 50;
const POLL_CHANGE_MS = 5;

/** A change in the log, and the caller that waits until it is applied. */
type Awaited = EntryPlace & { settle: (fault: Fault | undefined) => void };

interface Parts extends Shared {
  readonly consensus: Consensus;
  readonly state: State;
  readonly reads: Reads;
  readonly members: Members;
}

/** The members of the consensus group and their changes, as `cluster` and the node see them. */
export interface Membership {
  status(): ReplicaStatus;
  /**
   * Leader only: other members answer with the fault REPLICA_NOT_LEADER, which names the leader. One change at a time:
   * REPLICA_CHANGE_IN_FLIGHT.
   */
  addLearner(id: NodeId, address: string, reason?: string): Promise<void>;
  /** Waits until the learner has caught up and is live, bounded by the deadline. */
  promote(id: NodeId, options: { deadlineMs: number; reason?: string }): Promise<void>;
  demote(id: NodeId, reason?: string): Promise<void>;
  /** Exactly these vote afterwards, in one joint change. */
  setVoters(voters: NodeId[], reason?: string): Promise<void>;
  remove(id: NodeId, reason?: string): Promise<void>;
  setAddress(id: NodeId, address: string): Promise<void>;
  /** Resolves with the new leader once it is known here. Faults: REPLICA_NO_SUCCESSOR, REPLICA_TRANSFER_FAILED. */
  transferLeadership(to?: NodeId): Promise<NodeId>;
  /**
   * Leader only: raise or lower the cluster's command version. It rises by itself; it is lowered to go back to an older program, and then
   * stays down until the nodes are restarted. Faults: REPLICA_NOT_LEADER, REPLICA_VERSION (which member cannot, or what prevents it),
   * REPLICA_OUTCOME_UNKNOWN.
   */
  changeCommandVersion(to: number): Promise<void>;
  /**
   * Calls `handle` with the term when the no-op of that term is applied here as leader, and with undefined when this member leads no more.
   * Returns a function that ends this.
   */
  onLeadership(handle: (term: number | undefined) => void): () => void;
}

export class Members implements Membership {
  readonly availability: Availability;
  readonly leadership: Leadership;
  readonly handover: Handover;
  readonly versions: Versions;
  readonly #addresses: Addresses;
  readonly #parts: Parts;
  #awaited: Awaited[] = [];
  #isStopped = false;

  constructor(parts: Parts) {
    this.#parts = parts;
    this.availability = new Availability(parts);
    this.leadership = new Leadership(parts);
    this.handover = new Handover(parts);
    this.versions = new Versions(parts);
    this.#addresses = new Addresses(parts.peers);
  }

  status(): ReplicaStatus {
    const { raft, store, settings, state, isRunning, consensus } = this.#parts;
    return statusOf({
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
        throw new Fault('REPLICA_NOT_A_LEARNER', `${id} is no learner of this group; add it first`, 'never');
      }
      const its = progress[id];
      if (its !== undefined && its.caughtUp && its.lastContactMs < LIVE_MS) break;
      if (clock.monotonicMs() >= deadlineAt) {
        const where =
          its === undefined
            ? 'was never heard of'
            : `is at ${its.matchIndex} of ${commitIndex}, silent for ${its.lastContactMs} ms`;
        throw new Fault('REPLICA_LEARNER_BEHIND', `learner ${id} ${where}; it is not promoted`, 'later');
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

  // ── what the other parts tell ───────────────────────────────────────────────────────────────

  /** Passes the members' addresses to the wire. */
  announceAddresses(): void {
    const { raft } = this.#parts;
    this.#addresses.announce(raft.log, raft.commitIndex);
  }

  /** Entries were applied here, up to `appliedIndex`. */
  applied(entries: readonly Entry[], appliedIndex: number): void {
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

  /** Returns true if the entry at the place of a change is that change: another leader may have put another one there. */
  isApplied(place: EntryPlace, entry: Entry): boolean {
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
   * Returns true if a joint configuration is in force, or the configuration after it is not committed: the change proceeds by
   * itself. Until then a removed member may be needed for a quorum, and the next change would be refused.
   */
  #isChanging(): boolean {
    const { configuration, log, commitIndex } = this.#parts.raft;
    return configuration.votersOutgoing.length > 0 || log.configurationIndex > commitIndex;
  }
}

function because(reason: string | undefined): { reason?: string } {
  return reason === undefined ? {} : { reason };
}

function lost(): Fault {
  return new Fault(
    'REPLICA_OUTCOME_UNKNOWN',
    "the change of members was not seen to be applied; see 'kontiki status'",
    'later',
  );
}

/**
 * Passes the members' addresses to the wire. While a change of members is not committed, the members before and after it count: the next
 * leader may never have heard of the change, and a member that leaves may be needed for the quorum that decides it.
 */
export class Addresses {
  readonly #peers: Pick<Peers, 'self' | 'setAddress'>;
  /** The addresses that were last passed to the wire. */
  #announced: Record<NodeId, string> = {};

  constructor(peers: Pick<Peers, 'self' | 'setAddress'>) {
    this.#peers = peers;
  }

  /** To be called after a start, and whenever a configuration was applied or came with a snapshot. */
  announce(log: Pick<RaftLog, 'configurationsSince'>, commitIndex: number): void {
    const inForce = log.configurationsSince(commitIndex).map((configuration) => configuration.addresses);
    const addresses: Record<NodeId, string> = Object.assign({}, ...inForce);
    for (const [id, address] of Object.entries(addresses)) {
      if (id !== this.#peers.self && this.#announced[id] !== address) this.#peers.setAddress(id, address);
    }
    // Without an address the wire refuses a member that was removed, and tells it why.
    for (const id of Object.keys(this.#announced))
      if (addresses[id] === undefined) this.#peers.setAddress(id, undefined);
    this.#announced = addresses;
  }
}

/**
 * Reports when this member gains and loses leadership. Duties of a leader begin when the no-op of its term is applied here: only
 * then does it know everything that the leaders before it have committed.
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

  applied(entry: Entry): void {
    if (entry.type === 'noop') this.#noopTerm = entry.term;
  }

  /** To be called when role, term or the last no-op may be another. */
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

/** On this channel a member says that it stops, without an answer. Members of earlier releases do not listen. */
const STOPPING_CHANNEL = 'replica.stops';

/**
 * Knows which members can take over leadership: those that neither stop nor are gone. A leader that stops hands over to one of them.
 * When a whole cluster is stopped there is none, and nobody waits for a successor; silence alone would show that a second late.
 */
class Availability {
  readonly #parts: Parts;
  /** Processes that have announced their shutdown, for as long as their link is open. */
  readonly #stopping = new Set<NodeId>();
  /** Members whose link has closed, and from which nothing was received since. */
  readonly #gone = new Set<NodeId>();
  #isStopAnnounced = false;

  constructor(parts: Parts) {
    this.#parts = parts;
    const { peers, raft } = parts;
    peers.onMessage(STOPPING_CHANNEL, (from) => {
      if (membersOf(raft.configuration).includes(from)) this.#stopping.add(from);
    });
    peers.onDisconnect((name) => {
      this.#stopping.delete(name);
      if (membersOf(raft.configuration).includes(name)) this.#gone.add(name);
    });
  }

  /** Tell the other members that this process stops. */
  announceStop(): void {
    if (this.#isStopAnnounced) return;
    this.#isStopAnnounced = true;
    for (const id of membersOf(this.#parts.raft.configuration)) if (id !== this.#parts.self) this.#notify(id);
  }

  /**
   * Returns true if this member refuses to lead, since it stops. A leader that asks did not know: its link was down, and it is
   * notified again.
   */
  refusesOffice(from: NodeId): boolean {
    if (this.#isStopAnnounced) this.#notify(from);
    return this.#isStopAnnounced;
  }

  heard(from: NodeId): void {
    this.#gone.delete(from);
  }

  /** Returns true if a member neither stops nor is gone, as far as this node knows. */
  stays(id: NodeId): boolean {
    return !this.#stopping.has(id) && (!this.#gone.has(id) || this.#isBack(id));
  }

  /** Returns true if no voter other than this one stays. */
  isAlone(): boolean {
    const { self, raft } = this.#parts;
    return !raft.configuration.voters.some((id) => id !== self && this.stays(id));
  }

  #notify(id: NodeId): void {
    this.#parts.peers.send(id, STOPPING_CHANNEL, null);
  }

  /** A member that is back may stay silent for long: followers have nothing to say to each other. */
  #isBack(id: NodeId): boolean {
    return this.#parts.peers.states().some(({ name, connected }) => name === id && connected);
  }
}
