/**
 * Records the elections that this member has seen, each with the reason why the previous leader was lost. A leadership
 * transfer is not recorded as a loss, and neither is a leader that makes contact again in the same term.
 */
import type { NodeId } from '#src/consensus/raft/types.ts';

/** The number of most recent losses that are kept. */
const LOSSES_MAX = 100;

export interface LeaderLossEvent {
  /** The time of the loss, on this member's monotonic clock. */
  atMs: number;
  leader: NodeId;
  /**
   * Why the leader was lost. `link`: its link closed, as when its process exits. `disk`: it stepped down because its
   * disk hung. `busy`: it stopped responding under load. `silent`: it stopped responding without load.
   */
  cause: 'link' | 'disk' | 'busy' | 'silent';
}

export class LeaderLossHistory {
  readonly #losses: LeaderLossEvent[] = [];
  /** A loss of the leader that has not been followed by an election yet. */
  #open: { loss: LeaderLossEvent; term: number } | undefined;

  get all(): readonly LeaderLossEvent[] {
    return this.#losses;
  }

  lost(loss: LeaderLossEvent, term: number): void {
    this.#open = { loss, term };
  }

  /**
   * Records that a leader of this term is known. If the term is newer, this confirms the pending loss of the previous
   * leader.
   */
  found(term: number): void {
    if (this.#open !== undefined && term > this.#open.term) this.#losses.push(this.#open.loss);
    if (this.#losses.length > LOSSES_MAX) this.#losses.shift();
    this.#open = undefined;
  }
}
