/**
 * Raft, written to be read: one file, and the names of the paper's figure 2 (Ongaro and Ousterhout 2014). Run it under random faults:
 *   kontiki sim --tier consensus --core cluster-config/experiments/cores/raft.ts --profile hostile --seeds 50
 * The interface is described in docs/reference/experiments.md. Left out are pre-vote, snapshots and changes of members.
 */
import type { Core, Letter, Start, Work } from '#src/sim/cores/core.ts';

export type Entry = { term: number; command?: Uint8Array };
type Written = { term: number; votedFor?: string | undefined; from: number; entries: Entry[] };
type Message = { term: number } & (
  | { type: 'vote'; lastIndex: number; lastTerm: number }
  | { type: 'voted'; granted: boolean }
  | { type: 'append'; prevIndex: number; prevTerm: number; entries: Entry[]; commit: number; round: number }
  | { type: 'appended'; ok: boolean; index: number; round: number }
);

const ELECTION_MS = 250;
const HEARTBEAT_MS = 50;
/** A leader gives up when no majority has answered for this long. */
const QUORUM_MS = 1000;
const ENTRIES_MAX = 100;

export class Raft implements Core {
  // On disk, before any answer that depends on it.
  term = 0;
  votedFor: string | undefined;
  /** Entry 1 stands at [1]; the entry at [0] is before all others. */
  log: Entry[] = [{ term: 0 }];

  role: 'follower' | 'candidate' | 'leader' = 'follower';
  leader: string | undefined;
  commit = 0;
  applied = 0;
  wakeMs = 0;
  votes = new Set<string>();
  /** As leader, for each other member: the next entry to send, the last one that it surely has, the last round that it has answered, and the round in which `next` last went back. */
  peers = new Map<string, { next: number; match: number; round: number; backRound: number }>();
  /** When each other member last answered. */
  answeredMs = new Map<string, number>();
  /** Each round of messages has a number. Whoever answers it still followed this leader when the round began. */
  round = 0;
  reads: { id: number; round: number; index: number }[] = [];
  works: Work[] = [];
  /** The end of the log at each write that is on its way to the disk. */
  writing: { lastIndex: number; term: number }[] = [];
  persisted = 0;
  done = 0;
  readonly start: Start;

  constructor(start: Start) {
    this.start = start;
    for (const { term, votedFor, from, entries } of start.recovered as Written[]) {
      this.term = term;
      this.votedFor = votedFor;
      this.log.splice(from, Infinity, ...entries);
    }
    this.persisted = this.lastIndex;
    this.waitForLeader();
  }

  get lastIndex(): number {
    return this.log.length - 1;
  }
  get others(): string[] {
    return this.start.members.filter((id) => id !== this.start.self);
  }
  get shown(): Record<string, string | number> {
    return { role: this.role, term: this.term, log: this.lastIndex, committed: this.commit };
  }

  next(): Work | undefined {
    return this.works.shift();
  }

  isMajority(count: number): boolean {
    return 2 * count > this.start.members.length;
  }

  /** A random wait makes it likely that one member stands before the others (§5.2). */
  waitForLeader(): void {
    this.wakeMs = this.start.now() + ELECTION_MS * (1 + this.start.random());
  }

  /** Term, vote and the log from `from` on go to the disk. The messages leave after that. */
  write(from: number, send: Letter[]): void {
    this.writing.push({ lastIndex: this.lastIndex, term: this.term });
    const write: Written = { term: this.term, votedFor: this.votedFor, from, entries: this.log.slice(from) };
    this.works.push({ write, send });
  }

  written(count: number): void {
    for (const { lastIndex, term } of this.writing.splice(0, count - this.done))
      // The log may have been cut since.
      if (term === this.term) this.persisted = Math.min(lastIndex, this.lastIndex);
    this.done = count;
    if (this.role === 'candidate') this.countVotes();
    if (this.role === 'leader') this.advance();
  }

  // ── elections (§5.2, §5.4.1) ────────────────────────────────────────────────────────────────

  tick(): void {
    // A leader that is heard and hears nobody would keep the others from electing another one (Ongaro's thesis, §6.2).
    const answering = [...this.answeredMs.values()].filter((ms) => this.start.now() - ms < QUORUM_MS);
    if (this.role === 'leader' && this.isMajority(answering.length + 1)) return this.sendAll();
    this.role = 'candidate';
    this.leader = undefined;
    this.term += 1;
    this.votedFor = this.start.self;
    this.votes.clear();
    this.waitForLeader();
    const ask = { type: 'vote', term: this.term, lastIndex: this.lastIndex, lastTerm: this.log.at(-1)!.term };
    this.write(
      this.log.length,
      this.others.map((to) => ({ to, message: ask })),
    );
  }

  /** This member's own vote counts when it is on the disk. */
  countVotes(): void {
    if (this.writing.length > 0 || !this.isMajority(this.votes.size + 1)) return;
    this.role = 'leader';
    this.leader = this.start.self;
    this.persisted = this.lastIndex;
    this.reads = [];
    this.peers = new Map(this.others.map((id) => [id, { next: this.log.length, match: 0, round: 0, backRound: 0 }]));
    this.answeredMs = new Map(this.others.map((id) => [id, this.start.now()]));
    // Only with an entry of its own term a leader learns what is committed (§8).
    this.log.push({ term: this.term });
    this.write(this.lastIndex, []);
    this.sendAll();
  }

  receive(from: string, message: Message): void {
    if (message.term > this.term) {
      const wasLeader = this.role === 'leader';
      Object.assign(this, { term: message.term, votedFor: undefined, role: 'follower', leader: undefined });
      if (wasLeader) this.waitForLeader();
      this.write(this.log.length, []);
    }
    if (message.type === 'vote') this.onVote(from, message);
    else if (message.type === 'append') this.onAppend(from, message);
    else if (message.term < this.term) return;
    else if (message.type === 'voted' && this.role === 'candidate' && message.granted) {
      this.votes.add(from);
      this.countVotes();
    } else if (message.type === 'appended' && this.role === 'leader') this.onAppended(from, message);
  }

  onVote(from: string, { term, lastIndex, lastTerm }: Message & { type: 'vote' }): void {
    const own = this.log.at(-1)!.term;
    const isUpToDate = lastTerm > own || (lastTerm === own && lastIndex >= this.lastIndex);
    const granted = term === this.term && isUpToDate && (this.votedFor ?? from) === from;
    if (granted) {
      this.votedFor = from;
      this.waitForLeader();
    }
    this.write(this.log.length, [{ to: from, message: { type: 'voted', term: this.term, granted } }]);
  }

  // ── the log (§5.3) ──────────────────────────────────────────────────────────────────────────

  onAppend(from: string, { term, prevIndex, prevTerm, entries, commit, round }: Message & { type: 'append' }): void {
    const answer = (ok: boolean, index: number): Letter[] => [
      { to: from, message: { type: 'appended', term: this.term, ok, index, round } },
    ];
    if (term < this.term) return void this.works.push({ send: answer(false, 0) });
    this.role = 'follower';
    this.leader = from;
    this.waitForLeader();
    if (this.log[prevIndex]?.term !== prevTerm)
      return void this.works.push({ send: answer(false, Math.min(prevIndex, this.log.length)) });
    // A late, shorter message cuts nothing: the log ends only where terms differ.
    const fresh = entries.findIndex((entry, i) => this.log[prevIndex + 1 + i]?.term !== entry.term);
    const index = prevIndex + entries.length;
    if (fresh >= 0) this.log.splice(prevIndex + 1 + fresh, Infinity, ...entries.slice(fresh));
    if (fresh >= 0) this.write(prevIndex + 1 + fresh, answer(true, index));
    else this.works.push({ send: answer(true, index) });
    this.commitTo(Math.min(commit, index));
  }

  sendAll(): void {
    this.wakeMs = this.start.now() + HEARTBEAT_MS;
    this.sendNews();
  }

  /** The leader does not wait for answers. If a message is lost, the next one does not fit, and is refused (Ongaro's thesis, §10.2.2). */
  sendNews(): void {
    this.round += 1;
    for (const to of this.others) this.sendTo(to);
  }

  sendTo(to: string): void {
    const peer = this.peers.get(to)!;
    const prevIndex = peer.next - 1;
    const entries = this.log.slice(prevIndex + 1, prevIndex + 1 + ENTRIES_MAX);
    peer.next += entries.length;
    const { term, commit, round } = this;
    const message = { type: 'append', term, prevIndex, prevTerm: this.log[prevIndex]!.term, entries, commit, round };
    this.works.push({ sendNow: [{ to, message }] });
  }

  onAppended(from: string, { ok, index, round }: Message & { type: 'appended' }): void {
    const peer = this.peers.get(from)!;
    this.answeredMs.set(from, this.start.now());
    peer.round = Math.max(peer.round, round);
    if (ok) peer.match = Math.max(peer.match, index);
    // All messages behind a lost one are refused, and only the first refusal is news.
    const goesBack = !ok && round >= peer.backRound;
    if (goesBack) peer.backRound = this.round += 1;
    peer.next = Math.max(peer.match + 1, goesBack ? index : peer.next);
    if (goesBack || (ok && peer.next <= this.lastIndex)) this.sendTo(from);
    this.advance();
  }

  /** The newest entry that a majority has, if it is of this term (§5.4.2). Then reads whose round a majority has answered. */
  advance(): void {
    const matches = [this.persisted, ...[...this.peers.values()].map(({ match }) => match)].sort((a, b) => b - a);
    const index = matches[Math.floor(matches.length / 2)]!;
    if (this.log[index]!.term === this.term) this.commitTo(index);
    const isConfirmed = ({ round, index: needed }: { round: number; index: number }): boolean =>
      needed <= this.commit &&
      this.isMajority(1 + [...this.peers.values()].filter((peer) => peer.round >= round).length);
    const readable = this.reads.filter(isConfirmed).map(({ id }) => id);
    this.reads = this.reads.filter((read) => !readable.includes(read.id));
    if (readable.length > 0) this.works.push({ readable });
  }

  commitTo(index: number): void {
    this.commit = Math.max(this.commit, index);
    const decided = this.log.slice(this.applied + 1, this.commit + 1).flatMap(({ command }) => command ?? []);
    this.applied = this.commit;
    if (decided.length > 0) this.works.push({ decided });
  }

  // ── clients ─────────────────────────────────────────────────────────────────────────────────

  propose(command: Uint8Array): boolean {
    if (this.role !== 'leader') return false;
    this.log.push({ term: this.term, command });
    this.write(this.lastIndex, []);
    this.sendNews();
    return true;
  }

  /** Whoever leads may have been replaced: a majority has to answer a new round (§8). */
  read(id: number): boolean {
    if (this.role !== 'leader') return false;
    const ownTerm = this.log.findIndex(({ term }) => term === this.term);
    this.sendNews();
    this.reads.push({ id, round: this.round, index: Math.max(this.commit, ownTerm) });
    this.advance();
    return true;
  }
}

export default (start: Start): Core => new Raft(start);
