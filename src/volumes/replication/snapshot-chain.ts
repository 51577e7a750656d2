/**
 * Snapshots of a copy: the volume's content at one moment, under a name. Pure: decides which regions must be saved before
 * they change, and where a snapshot's content is.
 *
 * A snapshot starts a new mark, so it copies nothing: a region with an older mark is unchanged. Before the first write to a
 * region after the newest snapshot, its old content is saved beside that snapshot (copy-on-write). Other writes, and all
 * reads, are as fast as without a snapshot. A chain of overlay files would avoid the copying, but each read would search the
 * chain, and each partial write of a region would need metadata on disk.
 */
import { SAFEGUARDS, type Safeguards } from './safeguards.ts';

export interface Snapshot {
  name: string;
  /** All writes with an older mark are in it, and no others. */
  mark: number;
  /** Of each region when the snapshot was made; 0: never written. */
  marks: Float64Array;
  /** It was deleted, but older snapshots need the regions it holds. */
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

  /** Of the regions that get these marks, those whose content must first be saved beside the newest snapshot. */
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

  /** Where a region of a snapshot lies: beside this or a newer snapshot, or still in the volume itself. Undefined if it is all zeros. */
  placeOf(snapshot: C, region: number): C | 'volume' | undefined {
    if (!((snapshot.marks[region] ?? 0) > 0)) return undefined;
    for (let at = this.#snapshots.indexOf(snapshot); at < this.#snapshots.length; at += 1) {
      const { mark } = this.#snapshots[at]!;
      const later = this.#snapshots[at + 1]?.marks ?? this.#marks;
      if (later[region]! >= mark) return this.#snapshots[at]!;
    }
    return 'volume';
  }

  /** A region's content could not be saved, so the snapshots that need it are lost. Returns them. */
  lose(region: number): C[] {
    const lost = this.#snapshots.filter(
      (snapshot) => !snapshot.isDropped && this.placeOf(snapshot, region) === 'volume',
    );
    for (const snapshot of lost) snapshot.isDropped = true;
    return lost;
  }

  /**
   * A dropped snapshot that can be deleted, and the older one that must first get the regions that only it holds. The newest
   * snapshot stays while there are older ones, since it still receives regions.
   */
  nextToGo(): { snapshot: C; into?: C; regions: number[] } | undefined {
    for (const [at, snapshot] of this.#snapshots.entries()) {
      if (!snapshot.isDropped) continue;
      const into = this.#snapshots[at - 1];
      const later = this.#snapshots[at + 1];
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
