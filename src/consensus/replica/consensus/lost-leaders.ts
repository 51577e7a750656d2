/**
 * The elections that this member has seen, each with the reason why the leader before it was lost. A handover is no loss, and neither
 * is a leader that this member hears again in the same term.
 */
import type { NodeId } from '#src/consensus/raft/types.ts';

/** The newest ones are kept. */
const LOSSES_MAX = 100;

export interface LostLeader {
  /** Monotonic time of this member. */
  atMs: number;
  leader: NodeId;
  /**
   * `link`: its link closed, as when its process ends. `disk`: it gave up over a disk that hung. `busy`: it fell silent under load.
   * `silent`: it fell silent without load.
   */
  cause: 'link' | 'disk' | 'busy' | 'silent';
}

export class LostLeaders {
  readonly #losses: LostLeader[] = [];
  /** A loss that no election has followed yet. */
  #open: { loss: LostLeader; term: number } | undefined;

  get all(): readonly LostLeader[] {
    return this.#losses;
  }

  lost(loss: LostLeader, term: number): void {
    this.#open = { loss, term };
  }

  /** A leader of this term is known. */
  found(term: number): void {
    if (this.#open !== undefined && term > this.#open.term) this.#losses.push(this.#open.loss);
    if (this.#losses.length > LOSSES_MAX) this.#losses.shift();
    this.#open = undefined;
  }
}
