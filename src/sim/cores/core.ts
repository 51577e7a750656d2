/**
 * The interface for a custom protocol that replaces Raft (docs/own-protocol.md). A core decides the order of
 * commands. The simulator provides everything else: disk, links, clock, clients, store and checks. A core knows neither
 * what a command means nor how a message is transported.
 * Read next: host.ts (runs a core), kontiki.ts (Kontiki's own Raft behind this interface).
 */
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { formatUserValue } from '#src/base/shape.ts';
import type { NodeId } from '#src/consensus/raft/types.ts';
import { areQuorumsOf, type Quorums } from './quorums.ts';

/**
 * One member's instance of a protocol. After each call to another method, the simulator calls `next` until it returns
 * undefined.
 */
export interface Core {
  /** Advances the protocol's timers. Called at `wakeMs` or later. */
  tick(nowMs: number): void;
  /** Delivers a message from another member. Messages may be late, lost or out of order. */
  receive(from: NodeId, message: unknown): void;
  /**
   * Proposes a command. Returns false if this member cannot accept it and the caller should try `leader`. `keys` are
   * all keys that the command may change; undefined if it may change any.
   */
  propose(command: Uint8Array, keys?: readonly string[]): boolean;
  /**
   * Starts a read that must see everything acknowledged before this call. Returns false if this member cannot serve it
   * and the caller should try `leader`. With `key`, the read looks at that key alone, and need only see the writes to it.
   */
  read(id: number, key?: string): boolean;
  /** Notifies the core that the first `count` writes of this process are on disk. */
  written(count: number): void;
  next(): Work | undefined;
  /** The member that currently accepts commands. In a leaderless protocol, this is the member itself. */
  readonly leader: NodeId | undefined;
  /** When `tick` is due next, in ms of this member's clock. */
  readonly wakeMs: number;
  /** The member's state in the protocol's own terms, for traces: `{ role: 'follower', term: 3 }`. */
  readonly shown?: Record<string, string | number>;
  /** The protocol's quorums, if they are not majorities. They are read once, after the start. */
  readonly quorums?: Quorums | undefined;
  /** Called when the process has exited. */
  close?(): void;
}

export interface Work {
  /** A record to store on disk. It is passed back in `recovered` after a restart. */
  write?: unknown;
  /** Messages to send once this write and all earlier writes are on disk. */
  send?: Letter[];
  /** Messages to send immediately, because they do not depend on any write being durable. */
  sendNow?: Letter[];
  /** Newly decided commands, in order. A restarted process begins again with the very first command. */
  decided?: Uint8Array[];
  /** The ids of reads that can be answered from everything decided so far. */
  readable?: number[];
}

export interface Letter {
  to: NodeId;
  message: unknown;
}

/** The parameters with which a member's process starts its core. */
export interface Start {
  self: NodeId;
  /** All members, including `self`. Membership never changes. */
  members: readonly NodeId[];
  /** Returns the time of this member's monotonic clock, in ms. */
  now: () => number;
  /** Returns the time of this member's wall clock, as `Date.now()` does in the core. It may be skewed, and may jump. */
  wall: () => number;
  /** All records that reached the disk, oldest first. */
  recovered: unknown[];
  /** Returns a random number in [0, 1), derived from the run's seed. */
  random: () => number;
}

export interface CoreMaker {
  make: (start: Start) => Core;
  /** True if the core never mutates messages and writes after returning them, so that they need not be copied. */
  isTrusted?: boolean;
}

/** The maximum number of work items in one turn. A core that returns more is in an endless loop. */
const WORKS_MAX = 10_000;

/**
 * Calls a core and validates what it returns. Every error becomes a LAB_CORE error that names the member and the call,
 * so that a bug in a core never looks like a bug in the simulator.
 */
export class CheckedCore {
  readonly #self: NodeId;
  readonly #members: ReadonlySet<NodeId>;
  readonly #core: Core;
  readonly #within: <T>(act: () => T) => T;

  /** `within` wraps every call to the core, so that Math.random and Date also follow the seed. */
  constructor({ make }: CoreMaker, start: Start, within: <T>(act: () => T) => T) {
    this.#within = within;
    this.#self = start.self;
    this.#members = new Set(start.members);
    this.#core = this.#call('the start', () => make(start));
    const methods = ['tick', 'receive', 'propose', 'read', 'written', 'next'] as const;
    const missing = methods.find((name) => typeof this.#core?.[name] !== 'function');
    if (missing !== undefined) this.#refuse(`has no method '${missing}'`);
  }

  tick(nowMs: number): void {
    this.#call('tick', () => this.#core.tick(nowMs));
  }
  receive(from: NodeId, message: unknown): void {
    this.#call('receive', () => this.#core.receive(from, message));
  }
  propose(command: Uint8Array, keys: readonly string[] | undefined): boolean {
    return this.#flag('propose', () => this.#core.propose(command, keys));
  }
  read(id: number, key: string | undefined): boolean {
    return this.#flag('read', () => this.#core.read(id, key));
  }
  written(count: number): void {
    this.#call('written', () => this.#core.written(count));
  }
  close(): void {
    this.#core.close?.();
  }

  /** Yields all the work that the core has pending. */
  *works(): Generator<Work, void, void> {
    for (let count = 0; ; count += 1) {
      if (count === WORKS_MAX) this.#refuse(`gave ${WORKS_MAX} works in one turn: 'next' must end with undefined`);
      const work = this.#call('next', () => this.#core.next());
      if (work === undefined || work === null) return;
      const wrong = this.#wrongIn(work);
      if (wrong !== undefined) this.#refuse(`gave a work whose ${wrong}`);
      yield work;
    }
  }

  get leader(): NodeId | undefined {
    const leader = this.#call('leader', () => this.#core.leader) ?? undefined;
    if (leader !== undefined && !this.#members.has(leader))
      this.#refuse(`names ${formatUserValue(leader)} as leader: no member`);
    return leader;
  }

  get wakeMs(): number {
    const wakeMs = this.#call('wakeMs', () => this.#core.wakeMs);
    if (typeof wakeMs !== 'number' || Number.isNaN(wakeMs))
      this.#refuse(`has ${formatUserValue(wakeMs)} as wakeMs: no time`);
    return wakeMs;
  }

  get shown(): Record<string, string | number> {
    return this.#call('shown', () => this.#core.shown) ?? {};
  }

  get quorums(): Quorums | undefined {
    const given: unknown = this.#call('quorums', () => this.#core.quorums) ?? undefined;
    if (given === undefined || areQuorumsOf(this.#members, given)) return given;
    return this.#refuse(
      `has ${formatUserValue(given)} as quorums; 'decide' and 'elect' must each be a number from 1 to ${this.#members.size}, or a list of lists of members`,
    );
  }

  #wrongIn({ send = [], sendNow = [], decided = [], readable = [] }: Work): string | undefined {
    const isLetter = (one: Letter): boolean => this.#members.has(one?.to) && one.to !== this.#self;
    for (const [name, letters] of Object.entries({ send, sendNow }))
      if (!Array.isArray(letters) || !letters.every(isLetter))
        return `'${name}' must be a list of { to, message } to other members, and is ${formatUserValue(letters)}`;
    if (!Array.isArray(decided) || !decided.every((one) => one instanceof Uint8Array))
      return `'decided' must be a list of commands as they were proposed, and is ${formatUserValue(decided)}`;
    if (!Array.isArray(readable) || !readable.every(Number.isInteger))
      return `'readable' must be a list of ids, and is ${formatUserValue(readable)}`;
    return undefined;
  }

  #flag(name: string, act: () => boolean): boolean {
    const given: unknown = this.#call(name, act);
    if (typeof given !== 'boolean')
      this.#refuse(`gave ${formatUserValue(given)} for '${name}'; it must give true or false`);
    return given as boolean;
  }

  #call<T>(name: string, act: () => T): T {
    try {
      return this.#within(act);
    } catch (error) {
      return this.#refuse(`failed in '${name}': ${errorMessageOf(error)}`, error);
    }
  }

  #refuse(what: string, cause?: unknown): never {
    throw new KontikiError('LAB_CORE', `${this.#self}: the core ${what}`, 'never', cause);
  }
}

/**
 * The consensus implementation under test: `kontiki` (only its Raft), the path of a module, or a program with its
 * arguments.
 */
export type ConsensusCoreChoice = string | { run: string[] };
