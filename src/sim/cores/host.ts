/**
 * Runs a custom core (core.ts) in the process of a simulated member, and provides its disk, links, timer, store and
 * client requests. To clients, faults and checks it looks like a replica. A command is a store batch with a session and
 * a sequence number, so that a command that is proposed twice is applied once.
 */
import { KontikiError } from '#src/base/errors.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Disk } from '#src/base/ports/disk.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import type { Transaction, TransactionResult } from '#src/base/store/command.ts';
import type { ReadFreshness, StoreView } from '#src/base/store/view.ts';
import type { NodeId } from '#src/consensus/raft/types.ts';
import type { Replica } from '#src/consensus/replica/replica.ts';
import { decodeStoreCommand, encodeStoreCommand } from '#src/consensus/store/codec.ts';
import { createStore, type KeyValueStore } from '#src/consensus/store/store.ts';
import type { DeterministicRunner } from '../deterministic-code.ts';
import { CheckedCore, type CoreMaker, type Letter } from './core.ts';
import { CoreJournal } from './journal.ts';
import type { Quorums } from './quorums.ts';

/** The channel for the core's own messages. Traces and counts show this channel. */
export const CONSENSUS_CORE_CHANNEL = 'raft';
const PROPOSE = 'core/propose';
const READ = 'core/read';
const READABLE = 'core/readable';
/**
 * A request that is not answered within this time is made again, possibly at another member. The time doubles with each
 * attempt at one leader. Otherwise the host's repetitions would fill a thin link, and count as the cost of the core.
 */
const AGAIN_MS = 250;
const POLL_MS = 25;
/**
 * A process whose disk hangs for this long exits, so that it does not lead without deciding anything
 * (docs/developers/raft-traps.md A3.19).
 */
const HUNG_MS = 2000;
const VERSION = 2;

export interface StoreEntry {
  index: number;
  term: number;
  data: Uint8Array;
}

const EMPTY_STORE: readonly StoreEntry[] = [
  { index: 1, term: 0, data: encodeStoreCommand({ version: VERSION, type: 'setVersion', to: VERSION }) },
];

/** Returns the options of a read that looks only at `key`. A core is told the key; Kontiki's replicas ignore it. */
export const keyedReadOptions = (deadlineMs: number, key: string | undefined): ReadOptions => ({ deadlineMs, key });
type ReadOptions = { deadlineMs: number; key?: string | undefined };

export interface ConsensusCoreHostOptions {
  maker: CoreMaker;
  self: NodeId;
  members: readonly NodeId[];
  /** A number that differs for each process of the member. */
  incarnation: number;
  clock: Clock;
  disk: Disk;
  peers: Pick<Peers, 'send' | 'onMessage'>;
  random: () => number;
  ownCode: DeterministicRunner;
  /** While this returns true, the core gets no tick. That lets the member that an experiment names be elected first. */
  holdsTimers: () => boolean;
  /** The commands that the store has applied before the core's first one. By default the store begins empty. */
  firstEntries?: readonly StoreEntry[];
  /** Called after each turn in which the core has worked. */
  afterWork?: () => void;
  /** All records that this member's processes have written. The disk determines how many of them survived. */
  records: unknown[];
  /** Called when a command is decided at position `slot` of the order. */
  onDecided: (slot: number, command: Uint8Array) => void;
  onProposed: (command: Uint8Array) => void;
  onFatal: (fault: unknown) => void;
}

const CHANGES = [
  ...['addLearner', 'promote', 'remove', 'setAddress', 'setVoters', 'changeCommandVersion', 'transferLeadership'],
];

interface PendingRequest<T> {
  untilMs: number;
  askedMs: number;
  /** The number of attempts since the leader has changed. */
  tries: number;
  /** True if the request may have reached a core, so that without a response its outcome is unknown. */
  isOut: boolean;
  done: (value: T) => void;
  failed: (fault: KontikiError) => void;
}
const NOT_ASKED = { askedMs: -Infinity, tries: 0 };
type Proposal = PendingRequest<TransactionResult[]> & { command: Uint8Array };
type Reading = PendingRequest<StoreView> & { ids: number[]; key: string | undefined; slot: number | undefined };

export async function createConsensusCoreHost(options: ConsensusCoreHostOptions): Promise<Replica> {
  const host = new CoreHost(options, await CoreJournal.open(options));
  // The cast is safe, because clients, faults and checks use only the parts of a replica that the host implements.
  return host as unknown as Replica;
}

export class CoreHost {
  readonly store: KeyValueStore = createStore();
  readonly raft: ReturnType<typeof seenAsRaft>;
  readonly writes = {
    propose: (transactions: Transaction[], { deadlineMs }: { deadlineMs: number }) =>
      this.#propose(transactions, deadlineMs),
  };
  readonly reads = {
    confirm: (freshness: ReadFreshness, options: ReadOptions) => this.#confirm(freshness, options),
    local: () => this.store,
  };
  readonly members = {
    status: () => ({ alarms: [] }),
    // Membership and leadership changes are rejected: in such a run the members are fixed and leadership cannot be
    // transferred.
    ...Object.fromEntries(
      CHANGES.map((name) => [name, () => Promise.reject(new KontikiError('LAB_CORE', name, 'never'))]),
    ),
  };
  readonly #options: ConsensusCoreHostOptions;
  readonly #journal: CoreJournal;
  readonly #core: CheckedCore;
  readonly #session: string;
  /** The index of the store's last entry before the core's first command. */
  readonly #baseIndex: number;
  readonly #proposals = new Map<number, Proposal>();
  /** The reads that wait, by the id of their first attempt. */
  readonly #readings = new Map<number, Reading>();
  /** The same by the id of each attempt, since a core is never given an id twice. */
  readonly #attempts = new Map<number, Reading>();
  /** The reads that this consensus core confirms for other members, each with the requesting member and its read id. */
  readonly #guests = new Map<number, { from: NodeId; id: number }>();
  #sequence = 0;
  #lastRead = 0;
  #timer: { cancel(): void } | undefined;
  #isDue = false;
  #isStopped = false;
  #wokeMs = -Infinity;
  /** The number of decided commands. */
  slot = 0;
  /** The leader that the core last reported. */
  leader: NodeId | undefined;
  shown: Record<string, string | number> = {};

  constructor(options: ConsensusCoreHostOptions, journal: CoreJournal) {
    const { maker, self, members, clock, random, peers, ownCode, firstEntries = EMPTY_STORE } = options;
    this.#options = options;
    this.#journal = journal;
    this.#session = `${self}.${options.incarnation}`;
    for (const entry of firstEntries) this.store.apply(entry);
    this.#baseIndex = this.store.appliedIndex;
    const recovered = structuredClone(journal.found);
    const start = { self, members, now: () => this.#nowMs(), wall: () => clock.wallMs(), recovered, random };
    this.#core = new CheckedCore(maker, start, (act) => ownCode(act, clock));
    this.raft = seenAsRaft(this, options, this.#core.quorums);
    const on = (channel: string, act: (from: NodeId, message: never) => void): void =>
      peers.onMessage(channel, (from, message) => this.#do(() => act(from, message as never)));
    on(CONSENSUS_CORE_CHANNEL, (from, message) => this.#core.receive(from, this.#own(message)));
    on(PROPOSE, (_from, command: Uint8Array) => void this.#core.propose(command, keysOf(command)));
    on(READ, (from, { id, key }: { id: number; key: string | undefined }) => {
      this.#lastRead += 1;
      const own = this.#lastRead;
      if (this.#core.read(own, key)) this.#guests.set(own, { from, id });
    });
    on(READABLE, (_from, { id, slot }: { id: number; slot: number }) => this.#onReadable(id, slot));
  }

  start(): void {
    this.#do(() => undefined);
    this.#poll();
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#timer?.cancel();
    this.#core.close();
    await Promise.resolve();
  }

  // ── the core's work ─────────────────────────────────────────────────────────────────────────

  /** Calls the core, and performs the resulting work at the end of the event-loop turn. */
  #do(act: () => void): void {
    if (this.#isStopped) return;
    try {
      act();
    } catch (error) {
      return this.#fail(error);
    }
    if (this.#isDue) return;
    this.#isDue = true;
    this.#options.clock.endOfTurn(() => {
      this.#isDue = false;
      if (this.#isStopped) return;
      try {
        this.#work();
      } catch (error) {
        this.#fail(error);
      }
    });
  }

  #fail(error: unknown): void {
    this.#isStopped = true;
    this.#core.close();
    this.#options.onFatal(error);
  }

  #work(): void {
    for (const { write, send = [], sendNow = [], decided = [], readable = [] } of this.#core.works()) {
      this.#post(sendNow);
      // Messages without a write of their own still wait for the earlier writes that the journal has pending.
      if (write !== undefined || (send.length > 0 && this.#journal.isBusy))
        this.#journal.add(write === undefined ? undefined : this.#own(write), () => this.#post(send));
      else this.#post(send);
      for (const command of decided) this.#apply(command);
      for (const id of readable) this.#answer(id);
    }
    void this.#journal.flush((count) => this.#do(() => this.#core.written(count))).catch((error) => this.#fail(error));
    for (const [id, reading] of this.#readings) this.#finish(id, reading);
    const { leader, shown } = this.#core;
    this.shown = shown;
    if (leader !== this.leader) {
      this.leader = leader;
      for (const asked of [...this.#proposals.values(), ...this.#readings.values()]) Object.assign(asked, NOT_ASKED);
      this.#askAgain();
    }
    this.#wake();
    this.#options.afterWork?.();
  }

  /** The clock may be slightly before the time for which a timer was set, and the core must not see that. */
  #nowMs(): number {
    return Math.max(this.#options.clock.monotonicMs(), this.#wokeMs);
  }

  #wake(): void {
    const { clock } = this.#options;
    this.#timer?.cancel();
    const waitMs = this.#core.wakeMs - clock.monotonicMs();
    if (waitMs === Infinity) return;
    if (this.#options.holdsTimers()) {
      this.#timer = clock.after(POLL_MS, () => this.#do(() => undefined));
      return;
    }
    this.#timer = clock.after(Math.max(0, waitMs), () =>
      this.#do(() => {
        this.#wokeMs = Math.max(this.#wokeMs, this.#core.wakeMs);
        const nowMs = this.#nowMs();
        this.#core.tick(nowMs);
        if (this.#core.wakeMs <= nowMs)
          throw new KontikiError(
            'LAB_CORE',
            `${this.#options.self}: the core has ${this.#core.wakeMs} as wakeMs after tick(${nowMs}); it must be later`,
            'never',
          );
      }),
    );
  }

  /** Copies a value, so that one member's mutations cannot affect another member. */
  #own<T>(value: T): T {
    return this.#options.maker.isTrusted === true ? value : structuredClone(value);
  }

  #post(letters: readonly Letter[]): void {
    if (this.#isStopped) return;
    for (const { to, message } of letters) this.#options.peers.send(to, CONSENSUS_CORE_CHANNEL, this.#own(message));
  }

  #apply(command: Uint8Array): void {
    this.slot += 1;
    this.#options.onDecided(this.slot, command);
    const [session, sequence] = ownerOf(command);
    // A proposer's session is opened by its first command. Every member does this identically.
    const opening = encodeStoreCommand({ version: 1, type: 'openSession', session });
    const index = this.#baseIndex + 2 * this.slot;
    this.store.apply({ index: index - 1, term: 0, data: opening });
    const items = this.store.apply({ index, term: 0, data: contentOf(command) });
    if (session !== this.#session) return;
    const proposal = this.#proposals.get(sequence);
    const [item] = items;
    if (proposal === undefined || item === undefined) return;
    this.#proposals.delete(sequence);
    if (item.outcome.type === 'done') proposal.done(item.outcome.results);
    else proposal.failed(new KontikiError('REPLICA_OUTCOME_UNKNOWN', 'the outcome was forgotten', 'never'));
  }

  // ── clients ─────────────────────────────────────────────────────────────────────────────────

  #propose(transactions: Transaction[], deadlineMs: number): Promise<TransactionResult[]> {
    this.#sequence += 1;
    const sequence = this.#sequence;
    const item = { session: this.#session, sequence, transactions };
    const command = withOwner(item, encodeStoreCommand({ version: VERSION, type: 'batch', items: [item] }));
    this.#options.onProposed(command);
    return new Promise((done, failed) => {
      const untilMs = this.#options.clock.monotonicMs() + deadlineMs;
      this.#proposals.set(sequence, { command, untilMs, ...NOT_ASKED, isOut: false, done, failed });
      this.#do(() => this.#askAgain());
    });
  }

  #confirm({ type }: ReadFreshness, { deadlineMs, key }: ReadOptions): Promise<StoreView> {
    if (type === 'any') return Promise.resolve(this.store);
    return new Promise((done, failed) => {
      const untilMs = this.#options.clock.monotonicMs() + deadlineMs;
      this.#lastRead += 1;
      const request = { untilMs, ...NOT_ASKED, isOut: false, done, failed };
      this.#readings.set(this.#lastRead, { ...request, ids: [], key, slot: undefined });
      this.#do(() => this.#askAgain());
    });
  }

  #askAgain(): void {
    const { clock, self, peers } = this.#options;
    const nowMs = clock.monotonicMs();
    const leader = this.#core.leader;
    const isDue = ({ askedMs, tries }: typeof NOT_ASKED): boolean => nowMs - askedMs >= AGAIN_MS * 2 ** (tries - 1);
    for (const proposal of this.#proposals.values()) {
      if (!isDue(proposal)) continue;
      const isHere = leader === self || leader === undefined;
      if (!isHere) peers.send(leader, PROPOSE, proposal.command);
      if (isHere && !this.#core.propose(proposal.command, keysOf(proposal.command))) continue;
      proposal.isOut = true;
      proposal.askedMs = nowMs;
      proposal.tries += 1;
    }
    for (const reading of this.#readings.values()) {
      if (reading.slot !== undefined || !isDue(reading)) continue;
      this.#lastRead += 1;
      const id = this.#lastRead;
      if (leader !== undefined && leader !== self) peers.send(leader, READ, { id, key: reading.key });
      else if (!this.#core.read(id, reading.key)) continue;
      reading.ids.push(id);
      this.#attempts.set(id, reading);
      reading.askedMs = nowMs;
      reading.tries += 1;
    }
  }

  /** Completes a read that the core has confirmed as up to date. */
  #answer(id: number): void {
    const guest = this.#guests.get(id);
    this.#guests.delete(id);
    if (guest !== undefined) this.#options.peers.send(guest.from, READABLE, { id: guest.id, slot: this.slot });
    this.#onReadable(id, this.slot);
  }

  /**
   * The answer to any attempt confirms a read, since each began after the read did. If only the last one counted, no read
   * would end where a round trip takes longer than AGAIN_MS.
   */
  #onReadable(id: number, slot: number): void {
    const reading = this.#attempts.get(id);
    if (reading !== undefined) reading.slot ??= slot;
  }

  #finish(id: number, reading: Reading): void {
    if (reading.slot === undefined || reading.slot > this.slot) return;
    this.#forget(id, reading);
    reading.done(this.store);
  }

  #forget(id: number, { ids }: Reading): void {
    this.#readings.delete(id);
    for (const attempt of ids) this.#attempts.delete(attempt);
  }

  /** Periodically checks for a hung disk and for unanswered requests. */
  #poll(): void {
    if (this.#isStopped) return;
    const nowMs = this.#options.clock.monotonicMs();
    if (nowMs - this.#journal.sinceMs > HUNG_MS)
      return this.#fail(new KontikiError('REPLICA_FAILED', `the disk has not answered for ${HUNG_MS} ms`, 'elsewhere'));
    for (const [id, proposal] of this.#proposals) if (failIfLate(proposal, nowMs)) this.#proposals.delete(id);
    for (const [id, reading] of this.#readings) if (failIfLate(reading, nowMs)) this.#forget(id, reading);
    if (this.#proposals.size + this.#readings.size > 0) this.#do(() => this.#askAgain());
    this.#options.clock.after(POLL_MS, () => this.#poll());
  }
}

/** Returns true if the request has failed. */
function failIfLate({ untilMs, isOut, failed }: PendingRequest<never>, nowMs: number): boolean {
  if (untilMs > nowMs) return false;
  const code = isOut ? 'REPLICA_OUTCOME_UNKNOWN' : 'REPLICA_NO_LEADER';
  failed(new KontikiError(code, 'no core has decided it in time', 'later'));
  return true;
}

// ── commands ────────────────────────────────────────────────────────────────────────────────────

const encoder = new TextEncoder();
const decoder = new TextDecoder();

/** Prefixes the store's bytes with the proposer's session name and sequence number. */
function withOwner({ session, sequence }: { session: string; sequence: number }, content: Uint8Array): Uint8Array {
  const owner = encoder.encode(`${session} ${sequence}\n`);
  const command = new Uint8Array(owner.length + content.length);
  command.set(owner);
  command.set(content, owner.length);
  return command;
}

const ownerOf = (command: Uint8Array): [string, number] => {
  const [session = '', sequence] = decoder.decode(command.subarray(0, command.indexOf(10))).split(' ');
  return [session, Number(sequence)];
};
const contentOf = (command: Uint8Array): Uint8Array => command.subarray(command.indexOf(10) + 1);

/** Returns the keys that a command may change; undefined if one of its operations does not name them. */
function keysOf(command: Uint8Array): string[] | undefined {
  const decoded = decodeStoreCommand(contentOf(command));
  if (decoded.type !== 'batch') return undefined;
  const operations = decoded.items.flatMap(({ transactions }) => transactions.flatMap((one) => one.operations));
  const keys = operations.flatMap((one) => ('key' in one ? one.key : []));
  return keys.length === operations.length ? keys : undefined;
}

// ── the member as the simulator sees it ─────────────────────────────────────────────────────────

/** Presents the member with the fields of a Raft core that faults, phases and traces expect. */
function seenAsRaft(
  host: Pick<CoreHost, 'slot' | 'leader' | 'shown'>,
  { self, members }: ConsensusCoreHostOptions,
  quorums: Quorums | undefined,
) {
  const log = {
    firstIndex: 1,
    configurationIndex: 0,
    get lastIndex() {
      return host.slot;
    },
    get persistedIndex() {
      return host.slot;
    },
  };
  return {
    id: self,
    log,
    quorums,
    impaired: false,
    configuration: { voters: [...members], votersOutgoing: [], learners: [], addresses: {} },
    get role() {
      return host.leader === self ? 'leader' : 'follower';
    },
    get leader() {
      return host.leader;
    },
    get currentTerm() {
      const { term, ballot = term } = host.shown;
      return typeof ballot === 'number' ? ballot : 1;
    },
    get commitIndex() {
      return host.slot;
    },
    get appliedIndex() {
      return host.slot;
    },
    get shown() {
      return host.shown;
    },
  };
}
