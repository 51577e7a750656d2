/**
 * Finds the newest term and vote among the readable records of a damaged log, and decides whether a newer one could be
 * hidden in the damage.
 *
 * Lost entries can be fetched from the leader again, but a lost vote cannot. A node that restarted with an older term
 * and vote could vote for a second candidate in the same term, and two leaders could be elected. The newest readable
 * hard state is not enough proof: a segment starts by repeating the previous hard state, even in a batch that ends with
 * a new one, and a disk can be damaged in several places. So it is trusted only if the crc chain is unbroken from it to
 * the end of the last batch known to be synced.
 */
import type { HardState } from '#src/consensus/raft/types.ts';
import type { RawWalRecord } from './format.ts';

type Link = Pick<RawWalRecord, 'crc' | 'epoch' | 'last'>;

export class NewestWalVoteFinder {
  /**
   * The records that follow each crc. There can be several, because a torn batch and the batch that replaced it follow
   * the same record.
   */
  readonly #successors = new Map<number, Link[]>();
  #newest: (Link & { value: HardState; isAmbiguous: boolean }) | undefined;
  #epochMax = 0;

  get hardState(): { epoch: number; value: HardState } | undefined {
    return this.#newest;
  }

  /** Adds a readable record. Records may be added in any order and repeatedly. */
  add({ crc, epoch, last, previous }: RawWalRecord, hardState: HardState | undefined): void {
    const known = this.#successors.get(previous) ?? [];
    if (known.some((one) => one.crc === crc)) return;
    this.#successors.set(previous, [...known, { crc, epoch, last }]);
    this.#epochMax = Math.max(this.#epochMax, epoch);
    if (hardState === undefined) return;
    const newest = this.#newest;
    if (newest === undefined || epoch > newest.epoch || (epoch === newest.epoch && last && !newest.last))
      this.#newest = { crc, epoch, last, value: hardState, isAmbiguous: false };
    else if (epoch === newest.epoch && last) newest.isAmbiguous ||= !isSameVote(hardState, newest.value);
  }

  /**
   * Returns true if the records are unbroken from the newest hard state to the end of the last batch known to be
   * synced. A batch is known to be synced from the end marker (`notedEpoch`), from a later batch, or because it starts
   * a segment.
   */
  isCertain(notedEpoch: number): boolean {
    const newest = this.#newest;
    if (newest === undefined || newest.isAmbiguous) return false;
    const syncedEpoch = Math.max(notedEpoch, this.#epochMax - 1, newest.epoch);
    const reached = new Set<Link>([newest]);
    for (const link of reached) {
      if (link.last && link.epoch >= syncedEpoch) return true;
      for (const next of this.#successors.get(link.crc) ?? []) reached.add(next);
    }
    return false;
  }
}

const isSameVote = (a: HardState, b: HardState): boolean =>
  a.currentTerm === b.currentTerm && a.votedFor === b.votedFor;
