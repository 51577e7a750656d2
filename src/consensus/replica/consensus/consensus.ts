/**
 * Drives the Raft core (src/consensus/raft). Ticks, messages, proposals and completed disk writes go into the core. Its
 * output goes to the disk, to the other members and, once committed, to the state machine. The output is processed once
 * per event-loop turn, so that everything from one turn shares a message and a disk sync.
 * Read next: log-writes.ts (the disk, and which messages must wait for it), ticker.ts (time).
 */
import { configurationMembers, hasQuorum } from '#src/consensus/raft/configuration.ts';
import type { Raft } from '#src/consensus/raft/raft.ts';
import type { ConfigurationChange, NodeId, RaftEntry, RaftMessage } from '#src/consensus/raft/types.ts';
import { KontikiError } from '#src/base/errors.ts';
import { isSetVersionCommand } from '#src/consensus/store/codec.ts';
import type { ReplicaContext } from '../parts.ts';
import { validateRaftMessage } from '../message-validation.ts';
import { CommitStallDetector } from './commit-stall.ts';
import { AdaptiveElectionTimeout } from './election-pace.ts';
import { RaftLeaderWaiter } from './leader-wait.ts';
import { RaftLogRepair, type StartupRaftLogDamage } from './log-repair.ts';
import { ReplicaLoadMeter } from './load-meter.ts';
import { RaftLogTail } from './log-tail.ts';
import { type LeaderLossEvent, LeaderLossHistory } from './lost-leaders.ts';
import type { RaftObserver } from './observer.ts';
import { RAFT_CHANNEL, RaftMessageSender } from './outgoing.ts';
import { StalledMembers } from './stalled-members.ts';
import { RaftTicker } from './ticker.ts';
import { ReadHeartbeatRouter } from './read-route.ts';
import { RaftLogWriter } from './log-writes.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import { READ_INDEX_TIMEOUT_MS } from '../settings.ts';

/** A lease read is retried if this process was paused for longer than this within one event-loop turn. */
const LEASE_PAUSE_MS_MAX = 20;

/**
 * A leader that stops responding is recorded as `busy` if load has multiplied the election timeout by at least this
 * factor. That corresponds to a thread that works at least half of the time (load-meter.ts).
 */
const BUSY_TIMEOUTS = 4;

/** The index and term of a proposed entry in the leader's log. The entry is not committed yet. */
export type ProposedEntryId = { index: number; term: number };

/** The other replica components that the Raft driver notifies and queries. */
interface Parts extends ReplicaContext {
  readonly consensus: RaftDriver;
  readonly state: {
    readonly applier: { enqueue(committed: readonly RaftEntry[], when: { mayWait: boolean }): void };
    giveSnapshot(to: NodeId): Promise<void>;
    refusesAppends(term: number): boolean;
  };
  readonly writes: { readonly busy: boolean; elected(): void; leaderChanged(): void };
  readonly reads: { readonly busy: boolean; leaderChanged(): void };
  readonly members: {
    readonly availability: { heard(from: NodeId): void; refusesOffice(from: NodeId): boolean };
    readonly leadership: { changed(): void };
    readonly versions: { allowed(): number };
  };
  /** Handles deadlines, retries and periodic work. Called after each wake-up of the ticker. */
  tick(): void;
}

export class RaftDriver {
  /** Decides how long calls wait for a leader. */
  readonly leaderWait: RaftLeaderWaiter;
  readonly logTail: RaftLogTail;
  readonly logRepair: RaftLogRepair;
  readonly commitStall: CommitStallDetector;
  readonly lostLeaders = new LeaderLossHistory();
  readonly ticker: RaftTicker;
  observer: RaftObserver | undefined;
  /** The bytes of all entries that leaders have sent to this process. */
  receivedEntryBytes = 0;
  readonly #parts: Parts;
  readonly #raft: Raft;
  readonly #logWrites: RaftLogWriter;
  readonly #outgoing: RaftMessageSender;
  readonly #readRoute: ReadHeartbeatRouter;
  readonly #readRounds: ReadRounds;
  readonly #pace: AdaptiveElectionTimeout;
  readonly #stalledMembers: StalledMembers;
  #isRoundDue = false;
  #isInRound = false;
  #isStopped = false;
  #isLeaderLinkLost = false;
  /** The time of the last message from the leader. */
  #leaderHeardMs = 0;
  /** True once this leader has told another member to take over. */
  #isHandingOver = false;
  /** When the core's time was last updated. */
  #reportedMs = -Infinity;
  /** The role, term and leader that were last reported to the other components. */
  #seen = { role: '', term: 0, leader: undefined as NodeId | undefined };

  constructor(parts: Parts, damage: StartupRaftLogDamage) {
    const { clock, peers, raft, settings } = parts;
    this.#parts = parts;
    this.#raft = raft;
    this.leaderWait = new RaftLeaderWaiter({
      clock,
      self: parts.self,
      leaderWaitMs: settings.leaderWaitMs,
      electionMsMax: () => raft.electionTicks * settings.tickMs * (1 + settings.electionSpread),
      isQuorum: (isThere) => hasQuorum(raft.configuration, isThere),
    });
    this.logTail = new RaftLogTail(parts);
    this.logRepair = new RaftLogRepair(parts, damage);
    this.commitStall = new CommitStallDetector(raft);
    this.#logWrites = new RaftLogWriter(parts);
    this.#stalledMembers = new StalledMembers(raft);
    const deliver = (to: NodeId, message: RaftMessage): void => {
      if (message.type === 'timeoutNow') this.#isHandingOver = true;
      const isStalled = message.type === 'heartbeatReply' && this.#logWrites.underWay && this.#diskHangs;
      peers.send(to, RAFT_CHANNEL, isStalled ? { ...message, stalled: true } : message);
    };
    this.#readRoute = new ReadHeartbeatRouter({
      clock,
      self: parts.self,
      configuration: () => raft.configuration,
      deliver,
    });
    this.#outgoing = new RaftMessageSender({ clock, deliver, heartbeats: (all) => this.#readRoute.send(all) });
    this.#readRounds = new ReadRounds(clock);
    this.#pace = new AdaptiveElectionTimeout(parts, new ReplicaLoadMeter(parts));
    this.ticker = new RaftTicker({
      clock,
      tickMs: settings.tickMs,
      untilDue: () => raft.ticksUntilDue(),
      busy: () => this.#readRounds.size > 0 || this.#logWrites.underWay || parts.writes.busy || parts.reads.busy,
      // A sole member may sleep longer only if the store has no leases, whose expiry must be checked more often.
      alone: () =>
        raft.role === 'leader' &&
        configurationMembers(raft.configuration).length === 1 &&
        parts.store.leases.size === 0,
      judges: () => raft.role !== 'leader',
      pass: (count) => this.#tick(count),
      woke: () => this.#woke(),
    });
    peers.onMessage(RAFT_CHANNEL, (from, message) => this.#receive(from, message));
    peers.onDisconnect((name) => {
      if (this.#isStopped) return;
      if (name === raft.leader) {
        // Deliver the elapsed ticks first, so that the random election wait starts now. Counted from the last
        // heartbeat, it may already have expired on all followers, which would split the vote.
        this.ticker.catchUp();
        this.#isLeaderLinkLost = true;
        this.#adaptElectionTimeout(false);
      }
      this.#guard(() => raft.unreachable(name));
      this.#roundLater();
    });
  }

  start(): void {
    this.ticker.start();
    this.#roundLater();
  }

  stop(): void {
    this.#isStopped = true;
    this.ticker.stop();
    this.#outgoing.stop();
    this.#readRoute.stop();
    this.#logWrites.stop();
    this.#readRounds.failAll('this replica stopped');
  }

  /** The leader, as far as this node knows. */
  get leader(): { id: NodeId; term: number } | undefined {
    const { leader, currentTerm } = this.#raft;
    return leader === undefined ? undefined : { id: leader, term: currentTerm };
  }

  /**
   * The reason why the log accepts no writes, if that has lasted longer than a slow disk would explain
   * (docs/developers/raft-traps.md A3.19).
   */
  get stalled(): string | undefined {
    return this.#diskHangs ? this.#logWrites.trouble() : undefined;
  }

  // ── proposals and reads ─────────────────────────────────────────────────────────────────────

  /**
   * Proposes a command. Returns undefined if this node is not the leader, or if the command's version is above the
   * cluster's.
   */
  propose(command: Uint8Array): ProposedEntryId | undefined {
    // The only command allowed above the cluster's command version is the command that raises the version.
    if (!isSetVersionCommand(command) && command[0]! > this.#parts.members.versions.allowed()) {
      this.#parts.mark('replica: proposal of too high a command version refused');
      return undefined;
    }
    const proposal = this.drive((raft) => raft.propose([command]));
    return proposal.accepted ? { index: proposal.firstIndex, term: proposal.term } : undefined;
  }

  /** Proposes a membership change. @throws REPLICA_NOT_LEADER, REPLICA_CHANGE_IN_FLIGHT */
  proposeChange(change: ConfigurationChange): ProposedEntryId {
    const proposal = this.drive((raft) => raft.proposeConfiguration(change));
    if (proposal.accepted) return { index: proposal.firstIndex, term: proposal.term };
    if (proposal.reason === 'notLeader') throw this.notLeader();
    const whom = change.type === 'setVoters' ? change.voters.join(', ') : change.id;
    const message = `cannot ${change.type} ${whom} now (${proposal.reason}); try again when it is done`;
    throw new KontikiError('REPLICA_CHANGE_IN_FLIGHT', message, 'later');
  }

  /** Creates the fault for a request that only the leader can handle. */
  notLeader(): KontikiError {
    const { id, leader, currentTerm, role } = this.#raft;
    const who = leader === undefined || leader === id ? 'no other leader is known' : `the leader is ${leader}`;
    return new KontikiError('REPLICA_NOT_LEADER', `${id} is ${role} in term ${currentTerm}; ${who}`, 'elsewhere');
  }

  /**
   * Records that a caller on the given member is waiting for the entry at `index`, so that the member is notified as
   * soon as it is committed.
   */
  awaits(member: NodeId, index: number): void {
    this.#outgoing.awaits(member, index);
  }

  /**
   * Returns a ReadIndex: an index that covers everything committed at the time of the call, confirmed by the leader,
   * which may be another node.
   * @throws REPLICA_NO_LEADER if there is no leader, the leader changes, or it does not respond in time.
   */
  readIndex(): Promise<number> {
    return this.#readRounds.begin((id) => {
      if (this.#isStopped || !this.#raft.readIndex(id)) this.#readRounds.fail(id, 'no leader is known');
      this.#roundLater();
    });
  }

  /** Runs `act` on the Raft core, and processes the resulting Ready at the end of this event-loop turn. */
  drive<T>(act: (raft: Raft) => T): T {
    try {
      return act(this.#raft);
    } finally {
      this.#roundLater();
    }
  }

  get slowestSyncMs(): number {
    return this.#pace.slowestSyncMs;
  }

  get usualSyncMs(): number | undefined {
    return this.#pace.usualSyncMs;
  }

  /** The round-trip time to the slowest member of the fastest majority of voters. */
  get roundTripMs(): number {
    return this.#pace.quorumRoundTripMs(this.#raft.configuration);
  }

  /**
   * Notifies the core that the writes of this Ready and all earlier ones are durable. `tookMs` is the time that the
   * disk needed.
   */
  durable(readyId: number, tookMs: number): void {
    this.#pace.synced(tookMs);
    this.#guard(() => this.#raft.persisted(readyId));
    this.#roundIfNeeded();
  }

  /** Called when entries have been applied and their callers answered, so that nothing may wait for the ticker now. */
  applied(): void {
    // A round ends by setting the timer. In its middle, the ticker's housekeeping would see half of a Ready.
    if (!this.#isInRound) this.#roundIfNeeded();
  }

  // ── processing Readies ──────────────────────────────────────────────────────────────────────

  /**
   * Asks for a round only if the core has work. With a single client, many inputs leave none: the leader's own sync, the
   * slower follower's reply, and an applied entry. A round for each would cost another pass of the event loop.
   */
  #roundIfNeeded(): void {
    if (this.#isRoundDue) return;
    if (this.#raft.mayHaveReady) this.#roundLater();
    else this.ticker.arm();
  }

  #roundLater(): void {
    if (this.#isRoundDue || this.#isStopped) return;
    this.#isRoundDue = true;
    this.#parts.clock.endOfTurn(() => {
      this.#isRoundDue = false;
      this.#isInRound = true;
      if (!this.#isStopped) this.#guard(() => this.#round());
      this.#isInRound = false;
      this.ticker.arm();
    });
  }

  #round(): void {
    const { state, writes, reads } = this.#parts;
    this.#advanceTime();
    const { role, currentTerm } = this.#raft;
    // Propose waiting writes before the new leader's first entry is sent, so that they go out with it.
    if (role === 'leader' && (this.#seen.role !== 'leader' || this.#seen.term !== currentTerm)) writes.elected();
    for (let ready = this.#raft.ready(); ready !== undefined && !this.#isStopped; ready = this.#raft.ready()) {
      // Send these messages without waiting for the leader's disk, so that the followers write in parallel with it.
      this.#outgoing.send(ready.messages);
      this.#logWrites.persist(ready);
      this.observer?.notice(ready);
      if (ready.reads.length > 0 && this.#pausedSinceAdvance()) {
        this.#parts.mark('replica: lease read refused after a pause');
        for (const { id } of ready.reads) this.#readRounds.fail(id, 'this process stood still');
      }
      for (const { id, index } of ready.reads) this.#readRounds.confirm(id, index);
      for (const to of ready.snapshotsFor) void state.giveSnapshot(to);
      this.#noticeChange();
      // Applying committed entries may be deferred while this member has new entries to acknowledge, unless a local
      // caller is waiting for them.
      const mayWait = ready.entries.length > 0 && !writes.busy && !reads.busy;
      if (ready.committed.length > 0) state.applier.enqueue(ready.committed, { mayWait });
    }
    this.#noticeChange();
  }

  /** Notifies the other components when this member's role, the term or the leader has changed. */
  #noticeChange(): void {
    const { role, currentTerm: term, leader } = this.#raft;
    const seen = this.#seen;
    if (seen.role === role && seen.term === term && seen.leader === leader) return;
    const { log, members, writes, reads } = this.#parts;
    if (seen.leader !== leader || seen.role !== role)
      log.info('Raft state changed', { role, term, leader, reason: this.#whyLeaderless() });
    // Fail the pending ReadIndex requests, since their leader is gone. The readers retry with fresh ids.
    if (leader !== seen.leader || term !== seen.term) this.#readRounds.failAll('the leader changed');
    if (leader !== seen.leader || term !== seen.term) this.#noteLoss();
    this.#seen = { role, term, leader };
    members.leadership.changed();
    this.leaderWait.changed(leader !== undefined);
    writes.leaderChanged();
    reads.leaderChanged();
  }

  /** Records the loss of the last known leader, after it has stopped leading or another leader became known. */
  #noteLoss(): void {
    const { leader, term } = this.#seen;
    const atMs = this.#parts.clock.monotonicMs();
    const cause = leader === undefined ? undefined : this.#causeOfLoss(leader, atMs);
    if (leader !== undefined && cause !== undefined) this.lostLeaders.lost({ atMs, leader, cause }, term);
    if (this.#raft.leader !== undefined) this.lostLeaders.found(this.#raft.currentTerm);
    this.#isHandingOver = false;
  }

  /**
   * Returns why the leader was lost, or undefined for a leadership transfer, in which the leader stays in contact to
   * the end.
   */
  #causeOfLoss(leader: NodeId, nowMs: number): LeaderLossEvent['cause'] | undefined {
    const { self, settings } = this.#parts;
    const silence = this.#pace.loadTimeouts >= BUSY_TIMEOUTS ? 'busy' : 'silent';
    if (leader === self) return this.#isHandingOver ? undefined : this.#diskHangs ? 'disk' : silence;
    if (this.#isLeaderLinkLost) return 'link';
    return nowMs - this.#leaderHeardMs >= settings.electionMs ? silence : undefined;
  }

  /** Returns why this member has just stopped following its leader and is requesting votes, for the log message. */
  #whyLeaderless(): string | undefined {
    const { leader } = this.#seen;
    if (leader === undefined || this.#raft.role !== 'preCandidate') return undefined;
    return this.#isLeaderLinkLost ? `the link to ${leader} has closed` : `${leader} was silent for an election timeout`;
  }

  #receive(from: NodeId, message: unknown): void {
    if (this.#isStopped) return;
    const { members, state } = this.#parts;
    const received = owned(validateRaftMessage(message));
    if (received.type === 'append') for (const { data } of received.entries) this.receivedEntryBytes += data.length;
    members.availability.heard(from);
    if (from === this.#raft.leader) this.#isLeaderLinkLost = false;
    this.leaderWait.heard(from);
    if (received.type === 'timeoutNow' && members.availability.refusesOffice(from)) return;
    if (this.writesToLog(received) && state.refusesAppends(received.term)) return;
    this.#advanceTime();
    this.ticker.catchUp();
    this.#guard(() => this.#raft.receive(from, received));
    if (from === this.#raft.leader && from === this.#seen.leader) this.#leaderHeardMs = this.#parts.clock.monotonicMs();
    if (received.type === 'heartbeatReply') this.#answered(from, received);
    this.#roundIfNeeded();
  }

  #answered(from: NodeId, reply: RaftMessage & { type: 'heartbeatReply' }): void {
    this.#readRoute.answered(from, reply);
    if (!this.#stalledMembers.isLeaderInTheWay(from, reply.stalled === true)) return;
    const why = `it reaches a majority only with ${from}, whose disk takes no writes`;
    this.#parts.log.error('this node is stepping down as leader', { term: this.#raft.currentTerm, reason: why });
    this.#guard(() => this.#raft.stepDown());
  }

  /**
   * Returns true if the core may write entries from this message. Such entries would not match a snapshot that is being
   * installed.
   */
  writesToLog(message: RaftMessage): boolean {
    return 'entries' in message;
  }

  // ── time ────────────────────────────────────────────────────────────────────────────────────

  #tick(count: number): void {
    if (this.pauseForDisk()) return;
    this.#advanceTime();
    this.#guard(() => this.#raft.tick(count));
  }

  #woke(): void {
    this.#logWrites.woke();
    this.#adaptElectionTimeout(this.#raft.hearsLeader);
    this.#readRounds.expire();
    this.#parts.tick();
    this.#roundLater();
  }

  #adaptElectionTimeout(hasLeader: boolean): void {
    const timeout = this.#pace.adapted(this.#raft.configuration, this.#parts.store.keyCount, hasLeader);
    if (timeout === undefined) return;
    this.#parts.mark('replica: election timeout adapted');
    this.#guard(() => this.#raft.setElectionTimeout(timeout.ticks, timeout.graceTicks));
  }

  /** Updates the core's time. Leases depend on it, so this runs right before anything that relies on a lease. */
  #advanceTime(): void {
    if (this.#parts.settings.reads !== 'lease') return;
    this.#reportedMs = this.#parts.clock.monotonicMs();
    this.#raft.passTime(this.#reportedMs);
  }

  /** Reads the clock again after a lease was checked: this process may have been paused in between (docs/developers/raft-traps.md A3.6). */
  #pausedSinceAdvance(): boolean {
    const { settings, clock } = this.#parts;
    return settings.reads === 'lease' && clock.monotonicMs() - this.#reportedMs > LEASE_PAUSE_MS_MAX;
  }

  /**
   * Whether the oldest write has waited too long. The limit grows with load, since a write then also waits for other
   * writes and snapshots, as it would on any other leader.
   */
  get #diskHangs(): boolean {
    return this.#logWrites.waitedMs() > this.#parts.settings.diskHangMs * this.#pace.loadTimeouts;
  }

  /**
   * Returns true while the disk hangs or is full. The core then gets no ticks, so this node sends no heartbeats and
   * does not campaign.
   */
  pauseForDisk(): boolean {
    if (!this.#diskHangs) return false;
    const { role, currentTerm: term } = this.#raft;
    if (role === 'leader') {
      this.#parts.mark('replica: leadership given up over a hung disk');
      this.#parts.log.error('this node is stepping down as leader', { term, reason: this.#logWrites.trouble() });
      this.#guard(() => this.#raft.stepDown());
      this.#roundLater();
    }
    return true;
  }

  #guard(act: () => void): void {
    try {
      act();
    } catch (error) {
      this.#parts.fail(error);
    }
  }
}

/** Copies the data of a message's entries, because the bytes of a received frame are valid only during the call. */
function owned(message: RaftMessage): RaftMessage {
  if ((message.type !== 'append' && message.type !== 'missing') || message.entries.length === 0) return message;
  return {
    ...message,
    entries: message.entries.map(({ index, term, type, data }) => ({ index, term, type, data: new Uint8Array(data) })),
  };
}

type ReadRound = { resolve: (index: number) => void; reject: (fault: KontikiError) => void; beganMs: number };

/** The ReadIndex requests that this node has sent to the leader and that are still unanswered (Raft §8). */
class ReadRounds {
  readonly #clock: Clock;
  readonly #rounds = new Map<number, ReadRound>();
  #lastId = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get size(): number {
    return this.#rounds.size;
  }

  /**
   * Starts a ReadIndex request; `ask` sends its id to the leader. Every attempt gets a fresh id, so that a late
   * response to another attempt is never mistaken for the response to this attempt (docs/developers/raft-traps.md
   * A3.5).
   */
  begin(ask: (id: number) => void): Promise<number> {
    const id = ++this.#lastId;
    return new Promise((resolve, reject) => {
      this.#rounds.set(id, { resolve, reject, beganMs: this.#clock.monotonicMs() });
      ask(id);
    });
  }

  confirm(id: number, index: number): void {
    this.#rounds.get(id)?.resolve(index);
    this.#rounds.delete(id);
  }

  fail(id: number, why: string): void {
    const fault = new KontikiError('REPLICA_NO_LEADER', `a read could not be confirmed: ${why}`, 'later');
    this.#rounds.get(id)?.reject(fault);
    this.#rounds.delete(id);
  }

  failAll(why: string): void {
    for (const id of [...this.#rounds.keys()]) this.fail(id, why);
  }

  /** Fails requests that have timed out, because the core does not retry those whose messages were lost. */
  expire(): void {
    const now = this.#clock.monotonicMs();
    for (const [id, { beganMs }] of this.#rounds) {
      if (now - beganMs < READ_INDEX_TIMEOUT_MS) return;
      this.fail(id, `the leader was silent for ${READ_INDEX_TIMEOUT_MS} ms`);
    }
  }
}
