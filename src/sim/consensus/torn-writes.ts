/**
 * Checks the wait of a member whose last write was torn, as docs/reference/failures.md describes it: the member continues without a
 * silent voter only after a majority has been running for `doubtMs`. Only then may a leader lack an entry of that write.
 */
import { hasQuorum } from '#src/consensus/raft/configuration.ts';
import { logEndsBefore } from '#src/consensus/raft/doubt.ts';
import type { Raft } from '#src/consensus/raft/raft.ts';
import type { NodeId } from '#src/consensus/raft/types.ts';
import { DEFAULT_REPLICA_SETTINGS } from '#src/consensus/replica/settings.ts';
import type { RaftGroupState } from './group-state.ts';

type EntryId = { index: number; term: number };

/** The wait of one process. */
interface Wait {
  /** The last entry of the torn write. */
  torn: EntryId;
  majorityMs: number;
  hasMajority: boolean;
  seenMs: number;
}

/** The fault `drift` makes a clock run up to a tenth too fast. */
const CLOCK_RATE_MAX = 1.1;

export class TornWriteChecks {
  readonly #group: RaftGroupState;
  readonly #waits = new WeakMap<Raft, Wait>();
  /** The writes that were given up after the whole wait: their last entries, and where their members' logs ended. */
  readonly #givenUp: { torn: EntryId; lastLogIndex: number; lastLogTerm: number }[] = [];

  constructor(group: RaftGroupState) {
    this.#group = group;
  }

  /** Updates the wait of a running member after an event. Returns true if it has just given up its torn write. */
  observe(raft: Raft): boolean {
    const { doubt, doubtGivenUp, log, id } = raft;
    if (doubt === undefined && !doubtGivenUp) return false;
    const nowMs = this.#group.world.nowMs();
    if (doubt !== undefined && !this.#waits.has(raft))
      this.#waits.set(raft, { torn: { ...doubt }, majorityMs: 0, hasMajority: false, seenMs: nowMs });
    const wait = this.#waits.get(raft);
    if (wait === undefined) return false;
    const { tickMs, doubtMs, electionSpread } = { ...DEFAULT_REPLICA_SETTINGS, ...this.#group.knobs.replica };
    const hasMajority = this.#isMajorityRunning();
    if (wait.hasMajority) wait.majorityMs += nowMs - wait.seenMs;
    // A member counts whole election timeouts, also the two in which the majority appears and disappears.
    else if (hasMajority) wait.majorityMs += 2 * raft.electionTicks * tickMs * (1 + electionSpread);
    Object.assign(wait, { hasMajority, seenMs: nowMs });
    if (!doubtGivenUp) return false;
    this.#waits.delete(raft);
    if (wait.majorityMs * CLOCK_RATE_MAX < doubtMs) {
      const message = `${id} gave up its torn write when a majority had been running for ${wait.majorityMs.toFixed(0)} of ${doubtMs} ms`;
      this.#group.report({ kind: 'consensus', message });
    }
    this.#givenUp.push({ torn: wait.torn, lastLogIndex: log.lastIndex, lastLogTerm: log.lastTerm });
    return true;
  }

  /** Returns true if a new leader lacks a committed entry of a write that was given up. */
  isGivenUpEntryMissing({ log }: Raft, committed: ReadonlyMap<number, number>, commitIndex: number): boolean {
    return this.#givenUp.some(({ torn, ...end }) => {
      const index = Math.min(torn.index, commitIndex);
      const term = committed.get(index);
      if (term === undefined || term > torn.term || !logEndsBefore({ index, term }, end)) return false;
      return index >= log.firstIndex && !log.matches(index, term);
    });
  }

  #isMajorityRunning(): boolean {
    const rafts = [...this.#group.running()].map(({ process }) => process.replica.raft);
    const isRunning = (id: NodeId): boolean => rafts.some((raft) => raft.id === id);
    return rafts.some(({ configuration }) => configuration.voters.length > 0 && hasQuorum(configuration, isRunning));
  }
}
