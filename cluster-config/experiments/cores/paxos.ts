/**
 * Multi-Paxos (Lamport 1998, 2001), written to be read beside raft.ts. The difference: whoever wants to lead is told by a majority what each
 * has accepted, and goes on with that. So any member can lead that reaches a majority, however short its own log is.
 *   kontiki sim --tier consensus --core cluster-config/experiments/cores/paxos.ts --profile hostile --seeds 50
 */
import type { Core, Letter, Start, Work } from '#src/sim/cores/core.ts';

/** What a member has accepted in a place, and under which ballot. Without a command the place stays empty. */
type Accepted = { ballot: number; command?: Uint8Array };
type Written = { promised: number; from: number; accepted: Accepted[] };
type Message = { ballot: number } & (
  | { type: 'ask' }
  | { type: 'here' }
  | { type: 'prepare'; from: number }
  | { type: 'promise'; from: number; accepted: Accepted[] }
  | { type: 'accept'; from: number; accepted: Accepted[]; decided: number; round: number }
  /** `have`: all places below it are decided, or accepted under this ballot. `hasGap`: the message began behind that. */
  | { type: 'accepted'; have: number; hasGap: boolean; round: number }
  | { type: 'refused' }
);

const SILENCE_MS = 250;
const HEARTBEAT_MS = 50;
/** A leader gives up when no majority has answered for this long. */
const QUORUM_MS = 1000;
const PLACES_MAX = 100;

export class Paxos implements Core {
  /** On disk: no lower ballot is listened to. A ballot is a round of tries, and the member whose it is. */
  promised = 0;
  log: Accepted[] = [];

  /** `asks`: who is there? `prepares`: it asks a majority what was accepted. */
  role: 'follows' | 'asks' | 'prepares' | 'leads' = 'follows';
  leader: string | undefined;
  /** All places below this are decided. */
  decided = 0;
  /** All places below this were accepted under the leader's ballot, or are decided. */
  have = 0;
  /** Places that were accepted when this member began to lead: what is read has to see them. */
  inherited = 0;
  promises = new Map<string, { from: number; accepted: Accepted[] }>();
  /** `backRound` is the round in which `sent` last went back. */
  peers = new Map<string, { have: number; sent: number; round: number; backRound: number }>();
  /** When each other member last answered this leader. */
  answeredMs = new Map<string, number>();
  /** Members that have answered, and hear no leader either. */
  here = new Set<string>();
  heardMs = -Infinity;
  round = 0;
  reads: { id: number; round: number }[] = [];
  works: Work[] = [];
  /** The length of the log at each write on its way to the disk. */
  writing: number[] = [];
  onDisk = 0;
  done = 0;
  wakeMs = 0;
  readonly start: Start;

  constructor(start: Start) {
    this.start = start;
    for (const { promised, from, accepted } of start.recovered as Written[]) {
      this.promised = promised;
      this.log.splice(from, accepted.length, ...accepted);
    }
    this.waitForLeader();
  }

  get others(): string[] {
    return this.start.members.filter((id) => id !== this.start.self);
  }
  get shown(): Record<string, string | number> {
    return { role: this.role, ballot: this.promised, log: this.log.length, decided: this.decided };
  }

  next(): Work | undefined {
    return this.works.shift();
  }

  isMajority(count: number): boolean {
    return 2 * count > this.start.members.length;
  }

  waitForLeader(): void {
    this.wakeMs = this.start.now() + SILENCE_MS * (1 + this.start.random());
  }

  write(from: number, accepted: Accepted[], send: Letter[]): void {
    this.writing.push(this.log.length);
    const write: Written = { promised: this.promised, from, accepted };
    this.works.push({ write, send });
  }

  written(count: number): void {
    this.onDisk = this.writing.splice(0, count - this.done).at(-1) ?? this.onDisk;
    this.done = count;
    if (this.role === 'prepares') this.lead();
    if (this.role === 'leads') this.decide();
  }

  // ── who leads ───────────────────────────────────────────────────────────────────────────────

  tick(): void {
    // A leader that is heard and hears nobody would keep the others from choosing another one.
    const answering = [...this.answeredMs.values()].filter((ms) => this.start.now() - ms < QUORUM_MS);
    if (this.role === 'leads' && this.isMajority(answering.length + 1)) return this.sendAll();
    // Who reaches no majority would only take the ballot from those that do.
    this.role = 'asks';
    this.leader = undefined;
    this.here.clear();
    this.waitForLeader();
    const message: Message = { type: 'ask', ballot: this.promised };
    this.works.push({ sendNow: this.others.map((to) => ({ to, message })) });
    this.prepare();
  }

  prepare(): void {
    if (!this.isMajority(this.here.size + 1)) return;
    const { members, self } = this.start;
    this.role = 'prepares';
    this.promises.clear();
    this.promised = (Math.floor(this.promised / members.length) + 1) * members.length + members.indexOf(self);
    this.waitForLeader();
    const message: Message = { type: 'prepare', ballot: this.promised, from: this.decided };
    this.write(
      0,
      [],
      this.others.map((to) => ({ to, message })),
    );
  }

  receive(from: string, message: Message): void {
    const { ballot } = message;
    if (message.type === 'ask' || message.type === 'here') return this.onPresence(from, message.type);
    if (ballot < this.promised) {
      if (message.type === 'prepare' || message.type === 'accept')
        this.works.push({ send: [{ to: from, message: { type: 'refused', ballot: this.promised } }] });
      return;
    }
    if (ballot > this.promised) {
      this.promised = ballot;
      this.role = 'follows';
      this.leader = undefined;
      this.have = this.decided;
      this.write(0, [], []);
      this.waitForLeader();
    }
    if (message.type === 'prepare') {
      const promise: Message = { type: 'promise', ballot, from: message.from, accepted: this.log.slice(message.from) };
      this.works.push({ send: [{ to: from, message: promise }] });
    } else if (message.type === 'promise' && this.role === 'prepares') {
      this.promises.set(from, message);
      this.lead();
    } else if (message.type === 'accept') this.onAccept(from, message);
    else if (message.type === 'accepted' && this.role === 'leads') this.onAccepted(from, message);
  }

  onPresence(from: string, type: 'ask' | 'here'): void {
    const hearsLeader = this.role === 'leads' || this.start.now() - this.heardMs < SILENCE_MS;
    if (type === 'ask' && !hearsLeader)
      this.works.push({ sendNow: [{ to: from, message: { type: 'here', ballot: this.promised } }] });
    if (type === 'ask' || this.role !== 'asks') return;
    this.here.add(from);
    this.prepare();
  }

  /** With the promises of a majority: in each place goes on what was accepted under the highest ballot. It may be decided already. */
  lead(): void {
    if (this.writing.length > 0 || !this.isMajority(this.promises.size + 1)) return;
    for (const { from, accepted } of this.promises.values())
      for (const [i, one] of accepted.entries())
        if (one.ballot > (this.log[from + i]?.ballot ?? -1)) this.log[from + i] = one;
    const ballot = this.promised;
    for (let at = this.decided; at < this.log.length; at += 1) this.log[at] = { ...this.log[at], ballot };
    this.role = 'leads';
    this.leader = this.start.self;
    this.inherited = this.log.length;
    this.reads = [];
    this.onDisk = this.decided;
    this.peers = new Map(this.others.map((id) => [id, { have: 0, sent: this.decided, round: 0, backRound: 0 }]));
    this.answeredMs = new Map(this.others.map((id) => [id, this.start.now()]));
    this.write(this.decided, this.log.slice(this.decided), []);
    this.sendAll();
  }

  // ── what is decided ─────────────────────────────────────────────────────────────────────────

  sendAll(): void {
    this.wakeMs = this.start.now() + HEARTBEAT_MS;
    this.sendNews();
  }

  /** The leader does not wait for answers. If a message is lost, the next one leaves a gap, which the member reports. */
  sendNews(): void {
    this.round += 1;
    for (const to of this.others) this.sendTo(to);
  }

  sendTo(to: string): void {
    const peer = this.peers.get(to)!;
    const { sent: from } = peer;
    const accepted = this.log.slice(from, from + PLACES_MAX);
    peer.sent += accepted.length;
    const { promised: ballot, decided, round } = this;
    const message: Message = { type: 'accept', ballot, from, accepted, decided, round };
    this.works.push({ sendNow: [{ to, message }] });
  }

  onAccept(from: string, { ballot, from: first, accepted, decided, round }: Message & { type: 'accept' }): void {
    this.leader = from;
    this.heardMs = this.start.now();
    this.waitForLeader();
    const hasGap = first > this.have;
    if (!hasGap) {
      const fresh = accepted.slice(this.have - first);
      this.log.splice(this.have, fresh.length, ...fresh);
      if (fresh.length > 0) this.write(this.have, fresh, []);
      this.have += fresh.length;
      this.decideTo(Math.min(decided, this.have));
    }
    this.works.push({ send: [{ to: from, message: { type: 'accepted', ballot, have: this.have, hasGap, round } }] });
  }

  onAccepted(from: string, { have, hasGap, round }: Message & { type: 'accepted' }): void {
    const peer = this.peers.get(from)!;
    this.answeredMs.set(from, this.start.now());
    peer.round = Math.max(peer.round, round);
    peer.have = Math.max(peer.have, have);
    // A member that has restarted counts from the first place again. What it has accepted stays accepted.
    // All messages behind a lost one leave a gap, and only the first report is news.
    const goesBack = hasGap && round >= peer.backRound;
    if (goesBack) peer.backRound = this.round += 1;
    peer.sent = goesBack ? have : Math.max(peer.sent, have);
    if (goesBack || (!hasGap && peer.sent < this.log.length)) this.sendTo(from);
    this.decide();
  }

  /** What a majority has accepted under one ballot is decided for ever. */
  decide(): void {
    const have = [this.onDisk, ...[...this.peers.values()].map((peer) => peer.have)].sort((a, b) => b - a);
    this.decideTo(have[Math.floor(have.length / 2)]!);
    if (this.decided < this.inherited) return;
    const heard = (round: number): number => [...this.peers.values()].filter((peer) => peer.round >= round).length;
    const readable = this.reads.filter(({ round }) => this.isMajority(1 + heard(round))).map(({ id }) => id);
    this.reads = this.reads.filter(({ id }) => !readable.includes(id));
    if (readable.length > 0) this.works.push({ readable });
  }

  decideTo(end: number): void {
    const decided = this.log.slice(this.decided, end).flatMap(({ command }) => command ?? []);
    this.decided = Math.max(this.decided, end);
    if (decided.length > 0) this.works.push({ decided });
  }

  // ── clients ─────────────────────────────────────────────────────────────────────────────────

  propose(command: Uint8Array): boolean {
    if (this.role !== 'leads') return false;
    this.log.push({ ballot: this.promised, command });
    this.write(this.log.length - 1, this.log.slice(-1), []);
    this.sendNews();
    return true;
  }

  read(id: number): boolean {
    if (this.role !== 'leads') return false;
    this.sendNews();
    this.reads.push({ id, round: this.round });
    this.decide();
    return true;
  }
}

export default (start: Start): Core => new Paxos(start);
