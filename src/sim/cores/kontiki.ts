/**
 * Kontiki's own Raft behind the interface for custom protocols: `core: kontiki`. This allows protocols to be compared
 * on their own, without the log, snapshots and retries that a complete replica adds around its core.
 */
import { Raft, RAFT_DEFAULTS, bootstrapState, type RaftRules } from '#src/consensus/raft/raft.ts';
import type { RaftEntry, HardState, NodeId, RaftMessage, RaftReady } from '#src/consensus/raft/types.ts';
import type { Core, CoreMaker, Start, Work } from './core.ts';

interface Written {
  hardState: HardState;
  entries: RaftEntry[];
}

export interface ConsensusCoreTiming {
  tickMs: number;
  electionMs: number;
  heartbeatMs: number;
}

export const createBuiltInRaftCoreFactory = (pace: ConsensusCoreTiming, rules?: Partial<RaftRules>): CoreMaker => ({
  isTrusted: true,
  make: (start) => new KontikiCore(start, pace, rules),
});

class KontikiCore implements Core {
  readonly #raft: Raft;
  readonly #tickMs: number;
  /** The Ready batches that have something to write, in order. */
  readonly #writes: number[] = [];
  #written = 0;
  #tickedMs: number;
  readonly #now: () => number;

  constructor({ self, members, now, recovered, random }: Start, pace: ConsensusCoreTiming, rules?: Partial<RaftRules>) {
    const { tickMs, electionMs, heartbeatMs } = pace;
    this.#tickMs = tickMs;
    this.#now = now;
    this.#tickedMs = now();
    const first = bootstrapState({ voters: [...members], votersOutgoing: [], learners: [], addresses: {} });
    this.#raft = new Raft({
      id: self,
      config: {
        ...RAFT_DEFAULTS,
        electionTimeoutTicks: Math.max(1, Math.round(electionMs / tickMs)),
        heartbeatTicks: Math.max(1, Math.round(heartbeatMs / tickMs)),
        rules,
      },
      randomBelow: (bound) => Math.floor(random() * bound),
      recovered: { ...foldedInto(first, recovered as Written[]), snapshot: undefined },
    });
  }

  get leader(): NodeId | undefined {
    return this.#raft.leader;
  }
  get wakeMs(): number {
    return this.#tickedMs + this.#raft.ticksUntilDue() * this.#tickMs;
  }
  get shown(): Record<string, string | number> {
    const { role, currentTerm: term, log, commitIndex } = this.#raft;
    return { role, term, log: log.lastIndex, committed: commitIndex };
  }

  tick(nowMs: number): void {
    const ticks = Math.floor((nowMs - this.#tickedMs) / this.#tickMs + 1e-6);
    this.#tickedMs += ticks * this.#tickMs;
    if (ticks > 0) this.#raft.tick(ticks);
  }
  receive(from: NodeId, message: unknown): void {
    // Count the ticks that have passed before the message resets the election timer. Counted after it, they would pass
    // as silence, and a follower would stand for election once in each timeout although it hears its leader. The tick
    // that is due belongs to `tick`.
    const passed = Math.floor((this.#now() - this.#tickedMs) / this.#tickMs + 1e-6);
    const ticks = Math.min(passed, this.#raft.ticksUntilDue() - 1);
    this.#tickedMs += passed * this.#tickMs;
    if (ticks > 0) this.#raft.tick(ticks);
    this.#raft.receive(from, message as RaftMessage);
  }
  propose(command: Uint8Array): boolean {
    return this.#raft.propose([command]).accepted;
  }
  read(id: number): boolean {
    return this.#raft.role === 'leader' && this.#raft.readIndex(id);
  }
  written(count: number): void {
    const ready = this.#writes[count - this.#written - 1];
    this.#writes.splice(0, count - this.#written);
    this.#written = count;
    if (ready !== undefined) this.#raft.persisted(ready);
  }

  next(): Work | undefined {
    const ready = this.#raft.ready();
    if (ready === undefined) return undefined;
    const { id, hardState, entries, messages, messagesAfterPersist, committed, reads } = ready;
    if (hardState !== undefined) this.#writes.push(id);
    const last = committed.at(-1);
    if (last !== undefined) this.#raft.applied(last.index);
    const write: Written | undefined = hardState && { hardState, entries };
    return {
      ...(write === undefined ? {} : { write }),
      sendNow: messages,
      send: messagesAfterPersist,
      decided: committed.filter(({ type }) => type === 'command').map(({ data }) => data),
      readable: this.#confirmed(reads, last?.index),
    };
  }

  /**
   * Returns the confirmed reads that can be answered. Each read waits until the entry at its read index has been passed
   * on as decided.
   */
  #confirmed(reads: RaftReady['reads'], handedIndex = 0): number[] {
    this.#reads.push(...reads);
    const index = Math.max(handedIndex, this.#raft.appliedIndex);
    const due = this.#reads.filter((read) => read.index <= index);
    if (due.length > 0) this.#reads = this.#reads.filter((read) => read.index > index);
    return due.map(({ id }) => id);
  }
  #reads: RaftReady['reads'] = [];
}

/**
 * Rebuilds the log from the recovered writes. Each write starts at the index of its first entry and truncates what
 * followed.
 */
function foldedInto(first: { hardState: HardState; entries: RaftEntry[] }, recovered: readonly Written[]): Written {
  let { hardState } = first;
  const log = [...first.entries];
  for (const { hardState: next, entries } of recovered) {
    hardState = next;
    const [head] = entries;
    if (head !== undefined) log.splice(head.index - 1, Infinity, ...entries);
  }
  return { hardState, entries: log };
}
