/**
 * Snapshots of a copy: the content of the volume at one moment, under a name. Pure: which regions have to be kept before they change, and where
 * the content of a snapshot lies.
 *
 * A snapshot begins a new mark, so it costs no copying: a region with an older mark is still as it was. Before the first write to a region after
 * the newest snapshot, its old content is kept beside that snapshot. Other writes are as fast as without a snapshot, and so are all reads. A chain of files
 * would spare the copying, but each read would look through the chain, and each write of less than a region would have to say so on the
 * disk.
 */
import { SAFEGUARDS, type Safeguards } from './safeguards.ts';

export interface Snapshot {
  name: string;
  /** All writes with an older mark are in it, and no others. */
  mark: number;
  /** Of each region when the snapshot was made; 0: never written. */
  marks: Float64Array;
  /** Nobody asks for it any more, but older snapshots need what it keeps. */
  isDropped: boolean;
}

/** A large volume has megabytes of marks: they are copied once for a new size, and not for each new region. */
export function grown(marks: Float64Array, regions: number): Float64Array {
  if (regions <= marks.length) return marks;
  const longer = new Float64Array(regions);
  longer.set(marks);
  return longer;
}

export class SnapshotChain<C extends Snapshot = Snapshot> {
  /** The oldest first. */
  #snapshots: C[] = [];
  /** The marks that regions have now. */
  #marks: Float64Array;
  readonly #safe: Safeguards;

  constructor(marks: Float64Array, snapshots: readonly C[] = [], safeguards = SAFEGUARDS) {
    this.#marks = marks;
    this.#snapshots = snapshots.toSorted((a, b) => a.mark - b.mark);
    this.#safe = safeguards;
  }

  get all(): readonly C[] {
    return this.#snapshots;
  }
  get marks(): Float64Array {
    return this.#marks;
  }

  find(name: string): C | undefined {
    return this.#snapshots.find((snapshot) => snapshot.name === name && !snapshot.isDropped);
  }

  add(snapshot: C): void {
    this.#snapshots.push(snapshot);
  }

  /** Of the regions that get these marks, those whose content must be kept beside the newest snapshot first. */
  toKeep(marks: readonly (readonly [region: number, mark: number])[]): number[] {
    const newest = this.#snapshots.at(-1);
    if (newest === undefined) return [];
    const isOld = (region: number): boolean => {
      const mark = this.#marks[region] ?? 0;
      return mark > 0 && mark < newest.mark;
    };
    return this.#safe.toKeep(marks.map(([region]) => region).filter(isOld));
  }

  /** The regions have these marks from now on. */
  noted(marks: readonly (readonly [region: number, mark: number])[]): void {
    for (const [region, mark] of marks) {
      this.grow(region + 1);
      this.#marks[region] = mark;
    }
  }

  grow(regions: number): void {
    this.#marks = grown(this.#marks, regions);
  }

  /** Where a region of a snapshot lies: beside this or a newer snapshot, or still in the volume itself. Undefined: it is all zeros. */
  placeOf(snapshot: C, region: number): C | 'volume' | undefined {
    if (!((snapshot.marks[region] ?? 0) > 0)) return undefined;
    for (let at = this.#snapshots.indexOf(snapshot); at < this.#snapshots.length; at += 1) {
      const { mark } = this.#snapshots[at]!;
      const later = this.#snapshots[at + 1]?.marks ?? this.#marks;
      if (later[region]! >= mark) return this.#snapshots[at]!;
    }
    return 'volume';
  }

  /** The content of a region could not be kept: the snapshots that need it are lost. Returns them. */
  lose(region: number): C[] {
    const lost = this.#snapshots.filter(
      (snapshot) => !snapshot.isDropped && this.placeOf(snapshot, region) === 'volume',
    );
    for (const snapshot of lost) snapshot.isDropped = true;
    return lost;
  }

  /**
   * A dropped snapshot that can go, and the older one that first has to get the regions which only the dropped one keeps. The newest snapshot stays
   * while there are older ones, since it still gets more.
   */
  nextToGo(): { snapshot: C; into?: C; regions: number[] } | undefined {
    for (const [at, snapshot] of this.#snapshots.entries()) {
      if (!snapshot.isDropped) continue;
      const [into, later] = [this.#snapshots[at - 1], this.#snapshots[at + 1]];
      if (into === undefined) return { snapshot, regions: [] };
      if (later === undefined) continue;
      const regions: number[] = [];
      snapshot.marks.forEach((mark, region) => {
        if (mark > 0 && mark < into.mark && later.marks[region]! >= snapshot.mark) regions.push(region);
      });
      return { snapshot, into, regions };
    }
    return undefined;
  }

  delete(snapshot: C): void {
    this.#snapshots = this.#snapshots.filter((other) => other !== snapshot);
  }
}
