/**
 * The consensus core (src/consensus/raft) at work. Ticks, messages, proposals and finished disk writes go into the core. The output of the
 * core goes to the disk, to the other members and, once committed, to the state. There is one round a turn of the event loop, so
 * that everything of a turn shares a message and a disk sync.
 * Read next: log-writes.ts (the disk, which messages may wait), ticker.ts (time).
 */
import { hasQuorum, membersOf } from '#src/consensus/raft/configuration.ts';
import type { Raft } from '#src/consensus/raft/raft.ts';
import type { ConfigurationChange, Entry, Message, NodeId } from '#src/consensus/raft/types.ts';
import { Fault } from '#src/base/fault.ts';
import { isSetVersion } from '#src/consensus/store/codec.ts';
import type { Shared } from '../parts.ts';
import { checkedRaft } from '../received.ts';
import { ElectionPace } from './election-pace.ts';
import { LeaderWait } from './leader-wait.ts';
import { type Damage, LogRepair } from './log-repair.ts';
import { LoadMeter } from './load-meter.ts';
import { LogTail } from './log-tail.ts';
import { type LostLeader, LostLeaders } from './lost-leaders.ts';
import { Outgoing, RAFT_CHANNEL } from './outgoing.ts';
import { StalledMembers } from './stalled-members.ts';
import { Ticker } from './ticker.ts';
import { ReadRoute } from './read-route.ts';
import { LogWrites } from './log-writes.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import { READ_INDEX_TIMEOUT_MS } from '../settings.ts';

/** A read under a lease is asked again when this process was paused longer than this within one turn. */
const LEASE_PAUSE_MS_MAX = 20;

/** A leader whose load stretches the election timeout this many times works half of the time or more (load-meter.ts). */
const BUSY_TIMEOUTS = 4;

/** The position of an entry in the log of this leader. It is not committed yet. */
export type EntryPlace = { index: number; term: number };

/** The parts that depend on this one: what it notifies them of, and what it asks them. */
interface Parts extends Shared {
  readonly consensus: Consensus;
  readonly state: {
    readonly applier: { enqueue(committed: readonly Entry[], when: { mayWait: boolean }): void };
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
  /** Deadlines, retries and duties: called after each wake-up of the ticker. */
  tick(): void;
}

export class Consensus {
  /** How long calls wait for a leader. */
  readonly leaderWait: LeaderWait;
  readonly logTail: LogTail;
  readonly logRepair: LogRepair;
  readonly lostLeaders = new LostLeaders();
  readonly ticker: Ticker;
  readonly #parts: Parts;
  readonly #raft: Raft;
  readonly #logWrites: LogWrites;
  readonly #outgoing: Outgoing;
  readonly #readRoute: ReadRoute;
  readonly #readRounds: ReadRounds;
  readonly #pace: ElectionPace;
  readonly #stalledMembers: StalledMembers;
  #isRoundDue = false;
  #isStopped = false;
  #isLeaderLinkLost = false;
  /** When the leader was last heard. */
  #leaderHeardMs = 0;
  /** This leader has told another member to take over. */
  #isHandingOver = false;
  /** When the core's time was last updated. */
  #reportedMs = -Infinity;
  /** The state that was last reported to the other parts. */
  #seen = { role: '', term: 0, leader: undefined as NodeId | undefined };

  constructor(parts: Parts, damage: Damage) {
    const { clock, peers, raft, settings } = parts;
    this.#parts = parts;
    this.#raft = raft;
    this.leaderWait = new LeaderWait({
      clock,
      self: parts.self,
      leaderWaitMs: settings.leaderWaitMs,
      electionMsMax: () => raft.electionTicks * settings.tickMs * (1 + settings.electionSpread),
      isQuorum: (isThere) => hasQuorum(raft.configuration, isThere),
    });
    this.logTail = new LogTail(parts);
    this.logRepair = new LogRepair(parts, damage);
    this.#logWrites = new LogWrites(parts);
    this.#stalledMembers = new StalledMembers(raft);
    const deliver = (to: NodeId, message: Message): void => {
      if (message.type === 'timeoutNow') this.#isHandingOver = true;
      const isStalled = message.type === 'heartbeatReply' && this.#logWrites.underWay && this.#diskHangs;
      peers.send(to, RAFT_CHANNEL, isStalled ? { ...message, stalled: true } : message);
    };
    this.#readRoute = new ReadRoute({ clock, self: parts.self, configuration: () => raft.configuration, deliver });
    this.#outgoing = new Outgoing({ clock, deliver, heartbeats: (all) => this.#readRoute.send(all) });
    this.#readRounds = new ReadRounds(clock);
    this.#pace = new ElectionPace(parts, new LoadMeter(parts));
    this.ticker = new Ticker({
      clock,
      tickMs: settings.tickMs,
      untilDue: () => raft.ticksUntilDue(),
      busy: () => this.#readRounds.size > 0 || this.#logWrites.underWay || parts.writes.busy || parts.reads.busy,
      // The time of the store's leases is looked at more often.
      alone: () =>
        raft.role === 'leader' && membersOf(raft.configuration).length === 1 && parts.store.leases.size === 0,
      judges: () => raft.role !== 'leader',
      pass: (count) => this.#tick(count),
      woke: () => this.#woke(),
    });
    peers.onMessage(RAFT_CHANNEL, (from, message) => this.#receive(from, message));
    peers.onDisconnect((name) => {
      if (this.#isStopped) return;
      if (name === raft.leader) {
        // The random wait begins now. Counted from the last heartbeat it may be over for all followers, and they would split the vote.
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

  /** Why this log takes nothing, when that lasts longer than a slow disk may (docs/developers/raft-traps.md A3.19). */
  get stalled(): string | undefined {
    return this.#diskHangs ? this.#logWrites.trouble() : undefined;
  }

  // ── what a leader puts into its log ─────────────────────────────────────────────────────────

  /** Undefined when this node does not lead, or when the command is of a version that is not in force. */
  propose(command: Uint8Array): EntryPlace | undefined {
    // The one command above the cluster's version is the one that raises it.
    if (!isSetVersion(command) && command[0]! > this.#parts.members.versions.allowed()) {
      this.#parts.mark('replica: proposal of too high a command version refused');
      return undefined;
    }
    const proposal = this.drive((raft) => raft.propose([command]));
    return proposal.accepted ? { index: proposal.firstIndex, term: proposal.term } : undefined;
  }

  /** @throws REPLICA_NOT_LEADER, REPLICA_CHANGE_IN_FLIGHT */
  proposeChange(change: ConfigurationChange): EntryPlace {
    const proposal = this.drive((raft) => raft.proposeConfiguration(change));
    if (proposal.accepted) return { index: proposal.firstIndex, term: proposal.term };
    if (proposal.reason === 'notLeader') throw this.notLeader();
    const whom = change.type === 'setVoters' ? change.voters.join(', ') : change.id;
    const message = `cannot ${change.type} ${whom} now (${proposal.reason}); try again when it is done`;
    throw new Fault('REPLICA_CHANGE_IN_FLIGHT', message, 'later');
  }

  /** Why this node refuses what only a leader can do. */
  notLeader(): Fault {
    const { id, leader, currentTerm, role } = this.#raft;
    const who = leader === undefined || leader === id ? 'no other leader is known' : `the leader is ${leader}`;
    return new Fault('REPLICA_NOT_LEADER', `${id} is ${role} in term ${currentTerm}; ${who}`, 'elsewhere');
  }

  /** A caller on this member waits for the entry at `index`: the member is notified at once when the entry is committed. */
  awaits(member: NodeId, index: number): void {
    this.#outgoing.awaits(member, index);
  }

  /**
   * An index that was committed when this was called, confirmed by the leader, wherever it is.
   * @throws REPLICA_NO_LEADER when there is no leader, or it changes, or it is silent for too long.
   */
  readIndex(): Promise<number> {
    return this.#readRounds.begin((id) => {
      if (this.#isStopped || !this.#raft.readIndex(id)) this.#readRounds.fail(id, 'no leader is known');
      this.#roundLater();
    });
  }

  /** Change the core, and carry out what follows from it at the end of this turn. */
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

  /** To the slowest member of the quickest majority of voters, and back. */
  get roundTripMs(): number {
    return this.#pace.quorumRoundTripMs(this.#raft.configuration);
  }

  /** The writes of this round of the core, and of all before it, are durable; the disk took `tookMs` for them. */
  durable(readyId: number, tookMs: number): void {
    this.#pace.synced(tookMs);
    this.#guard(() => this.#raft.persisted(readyId));
    this.#roundLater();
  }

  // ── the rounds ──────────────────────────────────────────────────────────────────────────────

  #roundLater(): void {
    if (this.#isRoundDue || this.#isStopped) return;
    this.#isRoundDue = true;
    this.#parts.clock.endOfTurn(() => {
      this.#isRoundDue = false;
      if (!this.#isStopped) this.#guard(() => this.#round());
      this.ticker.arm();
    });
  }

  #round(): void {
    const { state, writes, reads } = this.#parts;
    this.#advanceTime();
    const { role, currentTerm } = this.#raft;
    // Before the first entry of this leader has left: writes that wait here can go with it.
    if (role === 'leader' && (this.#seen.role !== 'leader' || this.#seen.term !== currentTerm)) writes.elected();
    for (let ready = this.#raft.ready(); ready !== undefined && !this.#isStopped; ready = this.#raft.ready()) {
      // The followers write at the same time as this leader: these messages do not wait for its disk.
      this.#outgoing.send(ready.messages);
      this.#logWrites.persist(ready);
      if (ready.reads.length > 0 && this.#pausedSinceAdvance()) {
        this.#parts.mark('replica: lease read refused after a pause');
        for (const { id } of ready.reads) this.#readRounds.fail(id, 'this process stood still');
      }
      for (const { id, index } of ready.reads) this.#readRounds.confirm(id, index);
      for (const to of ready.snapshotsFor) void state.giveSnapshot(to);
      this.#noticeChange();
      // Entries that this member has to acknowledge come first, unless a caller waits here for those that were committed before.
      const mayWait = ready.entries.length > 0 && !writes.busy && !reads.busy;
      if (ready.committed.length > 0) state.applier.enqueue(ready.committed, { mayWait });
    }
    this.#noticeChange();
  }

  /** Notifies the other parts when this member's role, the term or the leader has changed. */
  #noticeChange(): void {
    const { role, currentTerm: term, leader } = this.#raft;
    const seen = this.#seen;
    if (seen.role === role && seen.term === term && seen.leader === leader) return;
    const { log, members, writes, reads } = this.#parts;
    if (seen.leader !== leader || seen.role !== role)
      log.info('consensus', { role, term, leader, why: this.#whyLeaderless() });
    // The leader that was asked leads no more. The readers ask again, under fresh ids.
    if (leader !== seen.leader || term !== seen.term) this.#readRounds.failAll('the leader changed');
    if (leader !== seen.leader || term !== seen.term) this.#noteLoss();
    this.#seen = { role, term, leader };
    members.leadership.changed();
    this.leaderWait.changed(leader !== undefined);
    writes.leaderChanged();
    reads.leaderChanged();
  }

  /** The leader that was seen last leads no more, or another one is known. */
  #noteLoss(): void {
    const { leader, term } = this.#seen;
    const atMs = this.#parts.clock.monotonicMs();
    const cause = leader === undefined ? undefined : this.#causeOfLoss(leader, atMs);
    if (leader !== undefined && cause !== undefined) this.lostLeaders.lost({ atMs, leader, cause }, term);
    if (this.#raft.leader !== undefined) this.lostLeaders.found(this.#raft.currentTerm);
    this.#isHandingOver = false;
  }

  /** Undefined for a handover, in which the leader is heard until its end. */
  #causeOfLoss(leader: NodeId, nowMs: number): LostLeader['cause'] | undefined {
    const { self, settings } = this.#parts;
    const silence = this.#pace.loadTimeouts >= BUSY_TIMEOUTS ? 'busy' : 'silent';
    if (leader === self) return this.#isHandingOver ? undefined : this.#diskHangs ? 'disk' : silence;
    if (this.#isLeaderLinkLost) return 'link';
    return nowMs - this.#leaderHeardMs >= settings.electionMs ? silence : undefined;
  }

  /** For the log, when this member has just given up its leader and asks for votes. */
  #whyLeaderless(): string | undefined {
    const { leader } = this.#seen;
    if (leader === undefined || this.#raft.role !== 'preCandidate') return undefined;
    return this.#isLeaderLinkLost ? `the link to ${leader} has closed` : `${leader} was silent for an election timeout`;
  }

  #receive(from: NodeId, message: unknown): void {
    if (this.#isStopped) return;
    const { members, state } = this.#parts;
    const received = owned(checkedRaft(message));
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
    this.#roundLater();
  }

  #answered(from: NodeId, reply: Message & { type: 'heartbeatReply' }): void {
    this.#readRoute.answered(from, reply);
    if (!this.#stalledMembers.isLeaderInTheWay(from, reply.stalled === true)) return;
    const why = `it reaches a majority only with ${from}, whose disk takes no writes`;
    this.#parts.log.error('this replica gives up leadership', { term: this.#raft.currentTerm, why });
    this.#guard(() => this.#raft.stepDown());
  }

  /** Returns true if the core may write entries of this message. They would not fit to a snapshot that is being installed. */
  writesToLog(message: Message): boolean {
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
    const ticks = this.#pace.adapted(this.#raft.configuration, this.#parts.store.keyCount, hasLeader);
    if (ticks === undefined) return;
    this.#parts.mark('replica: election timeout adapted');
    this.#guard(() => this.#raft.setElectionTimeout(ticks));
  }

  /** Leases depend on the time. The core's time is updated right before anything that a lease may vouch for. */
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

  /** Under load a write also waits for other writes and for snapshots, and would do so on the next leader. */
  get #diskHangs(): boolean {
    return this.#logWrites.waitedMs() > this.#parts.settings.diskHangMs * this.#pace.loadTimeouts;
  }

  /** While the disk hangs, or is full, the core gets no ticks: this node sends no heartbeats and is no candidate. */
  pauseForDisk(): boolean {
    if (!this.#diskHangs) return false;
    const { role, currentTerm: term } = this.#raft;
    if (role === 'leader') {
      this.#parts.mark('replica: leadership given up over a hung disk');
      this.#parts.log.error('this replica gives up leadership', { term, why: this.#logWrites.trouble() });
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

/** Copies the bytes of the entries: those of a received frame are valid only during the call. */
function owned(message: Message): Message {
  if ((message.type !== 'append' && message.type !== 'missing') || message.entries.length === 0) return message;
  return { ...message, entries: message.entries.map((entry) => ({ ...entry, data: new Uint8Array(entry.data) })) };
}

type ReadRound = { resolve: (index: number) => void; reject: (fault: Fault) => void; beganMs: number };

/** The read indexes that this node has asked the leader for, and that are not answered yet (Raft §8). */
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
   * Begin a round; `ask` sends its id to the leader. The id is fresh for every attempt, so that a late answer to another attempt
   * is never taken for the answer to this one (docs/developers/raft-traps.md A3.5).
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
    const fault = new Fault('REPLICA_NO_LEADER', `a read could not be confirmed: ${why}`, 'later');
    this.#rounds.get(id)?.reject(fault);
    this.#rounds.delete(id);
  }

  failAll(why: string): void {
    for (const id of [...this.#rounds.keys()]) this.fail(id, why);
  }

  /** The core forgets rounds whose messages were lost. */
  expire(): void {
    const now = this.#clock.monotonicMs();
    for (const [id, { beganMs }] of this.#rounds) {
      if (now - beganMs < READ_INDEX_TIMEOUT_MS) return;
      this.fail(id, `the leader was silent for ${READ_INDEX_TIMEOUT_MS} ms`);
    }
  }
}
