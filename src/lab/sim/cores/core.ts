/**
 * A protocol of one's own in the place of Raft (docs/developers/laboratory.md). A core decides in which order commands happen. The simulator has
 * everything else: disk, links, clock, clients, store and checks. A core knows neither what a command means nor how a message travels.
 * Read next: host.ts (what carries a core), kontiki.ts (Kontiki's own Raft behind this interface).
 */
import { Fault, messageOf } from '#src/base/fault.ts';
import { shown } from '#src/base/shape.ts';
import type { NodeId } from '#src/consensus/raft/types.ts';

/** One member's part of a protocol. After each call of another method the simulator calls `next` until it has nothing more. */
export interface Core {
  /** Called at `wakeMs` or later. */
  tick(nowMs: number): void;
  /** A message of another member has arrived. Messages may be late, lost or out of order. */
  receive(from: NodeId, message: unknown): void;
  /** A command is to be decided. False: not here, ask `leader`. */
  propose(command: Uint8Array): boolean;
  /** A client wants to read everything that was acknowledged before this call. False: not here, ask `leader`. */
  read(id: number): boolean;
  /** The first `count` writes of this process are on the disk. */
  written(count: number): void;
  next(): Work | undefined;
  /** The member that takes commands now. A protocol without a leader names the member itself. */
  readonly leader: NodeId | undefined;
  /** When `tick` is due next, in ms of this member's clock. */
  readonly wakeMs: number;
  /** The member's state in the words of the protocol, for traces: `{ role: 'follower', term: 3 }`. */
  readonly shown?: Record<string, string | number>;
  /** The process has ended. */
  close?(): void;
}

export interface Work {
  /** Kept on the disk, and given back after a restart. */
  write?: unknown;
  /** Messages that leave when this write, and all before it, are on the disk. */
  send?: Letter[];
  /** Messages that promise nothing: they leave at once. */
  sendNow?: Letter[];
  /** Commands that are decided, in order. A process that was started again begins with the very first. */
  decided?: Uint8Array[];
  /** Reads that can be answered with everything that was decided until now. */
  readable?: number[];
}

export interface Letter {
  to: NodeId;
  message: unknown;
}

/** What a process of a member begins with. */
export interface Start {
  self: NodeId;
  /** All members, `self` included. They stay the same. */
  members: readonly NodeId[];
  /** The time of this member's clock, in ms. It only grows. */
  now: () => number;
  /** Everything that reached the disk, the oldest first. */
  recovered: unknown[];
  /** From 0 up to 1, from the seed of the run. */
  random: () => number;
}

export interface CoreMaker {
  make: (start: Start) => Core;
  /** Its messages and writes are never changed after they were given away, so that nothing has to be copied. */
  isTrusted?: boolean;
  /** Every call of the core runs within this, so that Math.random and Date follow the seed, too. */
  within?: <T>(act: () => T) => T;
}

/** A core that has more to do in one turn than this is in an endless loop. */
const WORKS_MAX = 10_000;

/**
 * Calls a core, and checks what it gives. Every mistake is a Fault LAB_CORE that names the member and the call: what a core does wrong must
 * never look like a mistake of the simulator.
 */
export class CheckedCore {
  readonly #self: NodeId;
  readonly #members: ReadonlySet<NodeId>;
  readonly #core: Core;
  readonly #within: <T>(act: () => T) => T;

  constructor({ make, within = (act) => act() }: CoreMaker, start: Start) {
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
  propose(command: Uint8Array): boolean {
    return this.#flag('propose', () => this.#core.propose(command));
  }
  read(id: number): boolean {
    return this.#flag('read', () => this.#core.read(id));
  }
  written(count: number): void {
    this.#call('written', () => this.#core.written(count));
  }
  close(): void {
    this.#core.close?.();
  }

  /** Everything that the core has to do now. */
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
    if (leader !== undefined && !this.#members.has(leader)) this.#refuse(`names ${shown(leader)} as leader: no member`);
    return leader;
  }

  get wakeMs(): number {
    const wakeMs = this.#call('wakeMs', () => this.#core.wakeMs);
    if (typeof wakeMs !== 'number' || Number.isNaN(wakeMs)) this.#refuse(`has ${shown(wakeMs)} as wakeMs: no time`);
    return wakeMs;
  }

  get shown(): Record<string, string | number> {
    return this.#call('shown', () => this.#core.shown) ?? {};
  }

  #wrongIn({ send = [], sendNow = [], decided = [], readable = [] }: Work): string | undefined {
    const isLetter = (one: Letter): boolean => this.#members.has(one?.to) && one.to !== this.#self;
    for (const [name, letters] of Object.entries({ send, sendNow }))
      if (!Array.isArray(letters) || !letters.every(isLetter))
        return `'${name}' must be a list of { to, message } to other members, and is ${shown(letters)}`;
    if (!Array.isArray(decided) || !decided.every((one) => one instanceof Uint8Array))
      return `'decided' must be a list of commands as they were proposed, and is ${shown(decided)}`;
    if (!Array.isArray(readable) || !readable.every(Number.isInteger))
      return `'readable' must be a list of ids, and is ${shown(readable)}`;
    return undefined;
  }

  #flag(name: string, act: () => boolean): boolean {
    const given: unknown = this.#call(name, act);
    if (typeof given !== 'boolean') this.#refuse(`gave ${shown(given)} for '${name}'; it must give true or false`);
    return given as boolean;
  }

  #call<T>(name: string, act: () => T): T {
    try {
      return this.#within(act);
    } catch (error) {
      return this.#refuse(`failed in '${name}': ${messageOf(error)}`, error);
    }
  }

  #refuse(what: string, cause?: unknown): never {
    throw new Fault('LAB_CORE', `${this.#self}: the core ${what}`, 'never', cause);
  }
}
