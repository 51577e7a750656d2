/**
 * Finds the newest term and vote among the readable records of a damaged log, and decides whether a newer one can be hidden in the
 * damage. The newest readable one is not enough: a segment begins by repeating the previous hard state, also in a batch that ends with a
 * new one, and a disk can be damaged in several places.
 */
import type { HardState } from '#src/consensus/raft/types.ts';
import type { FoundRecord } from './format.ts';

type Link = Pick<FoundRecord, 'crc' | 'epoch' | 'last'>;

export class NewestVote {
  /** By the crc of the record before. A torn batch and the one that replaced it follow the same record. */
  readonly #successors = new Map<number, Link[]>();
  #newest: (Link & { value: HardState; isAmbiguous: boolean }) | undefined;
  #epochMax = 0;

  get hardState(): { epoch: number; value: HardState } | undefined {
    return this.#newest;
  }

  /** Takes every readable record, in any order and any number of times. */
  add({ crc, epoch, last, previous }: FoundRecord, hardState: HardState | undefined): void {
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
   * True if the records are unbroken from the newest hard state to the end of the last batch that is known to have been synced: by the
   * log's note (`notedEpoch`), by a batch behind it, or because it begins a segment.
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
