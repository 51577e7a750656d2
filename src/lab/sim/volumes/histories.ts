/**
 * The checker for runs in which the volume record is rolled back, so that a volume has several histories. Each write
 * descends from the value that its Pod last saw in that cell, and a disk counts as having a write if the cell holds
 * that value or a descendant. Every flushed write must be in use or set aside, and every statement of `kontiki volume`
 * must be true of the disks.
 */
import { SIM_VOLUME_CELL_BYTES } from './disk.ts';
import { OPERATOR_SIM_VOLUME_ID, type OperatorSimVolume, type SimVolumeCopyFolder } from './operated.ts';

export class VolumeHistoryChecker {
  readonly #sim: OperatorSimVolume;
  readonly #writes = new Map<number, { cell: number; parent: number; isFlushed: boolean }>();
  /** The flushed writes of all histories that have no flushed descendant. */
  readonly #owed = new Set<number>();
  /** The last flushed write of the history in use, keyed by cell. */
  readonly #inUse = new Map<number, number>();
  #epoch: string | undefined;

  constructor(sim: OperatorSimVolume) {
    this.#sim = sim;
  }

  written(cell: number, value: number, parent: number): void {
    this.#writes.set(value, { cell, parent, isFlushed: false });
  }

  flushed(value: number, generation: number): void {
    const write = this.#writes.get(value)!;
    write.isFlushed = true;
    this.#owed.delete(this.#flushedIn(write.parent));
    this.#owed.add(value);
    if (generation > (this.#sim.record.lineage?.generation ?? 0)) this.#inUse.set(write.cell, value);
  }

  /** Checks a Pod's read of the whole volume. */
  read(cells: readonly number[], generation: number): void {
    if (generation !== this.#sim.record.generation || this.#sim.cluster !== this.#sim.record.cluster) return;
    for (const [cell, value] of this.#inUse)
      if (!this.#descends(cells[cell] ?? 0, value))
        this.#lost(`a Pod reads ${cells[cell]} in cell ${cell}, where ${value} was flushed`);
  }

  /**
   * Called when the volume's record has changed. In a new epoch, the history in use is that of the copy from which the
   * volume continues.
   */
  changed(): void {
    const { lineage, copies, cluster } = this.#sim.record;
    if (lineage?.epoch === this.#epoch || cluster !== this.#sim.cluster) return;
    this.#epoch = lineage?.epoch;
    const { node, from } = copies.find(({ state }) => state === 'whole')!;
    const { own, setAside } = this.#sim.holders.get(node)!;
    this.#inUse.clear();
    (setAside.get(from ?? '') ?? own).disk.cells.forEach((value, cell) => {
      if (this.#flushedIn(value) !== 0) this.#inUse.set(cell, this.#flushedIn(value));
    });
  }

  /** Returns true if these files hold a flushed write that no other files hold. */
  isLastWith(files: readonly SimVolumeCopyFolder[]): boolean {
    const others = this.#all().filter((stored) => !files.includes(stored));
    return [...this.#owed].some((value) => !others.some((stored) => this.#has(stored, value)));
  }

  /**
   * Records that the operator has discarded this copy, so that its writes that are not part of the history in use may
   * be lost.
   */
  discarded(stored: SimVolumeCopyFolder): void {
    const used = new Set(this.#inUse.values());
    for (const value of this.#owed) if (!used.has(value) && this.#has(stored, value)) this.#owed.delete(value);
  }

  /** Checks the invariants that hold at all times. */
  check(): void {
    const all = this.#all();
    for (const value of this.#owed)
      if (!all.some((stored) => this.#has(stored, value))) this.#lost(`the flushed write ${value} is on no disk`);
    const { view, holders } = this.#sim;
    const lacks = (node: string): number | undefined =>
      [...this.#inUse.values()].find((value) => !this.#has(holders.get(node)!.own, value));
    for (const { node, state, isThere, isUnconfirmed } of view.copies)
      if (state === 'whole' && isThere && isUnconfirmed !== true && lacks(node) !== undefined)
        this.#lost(`the copy on ${node} is called whole, and lacks the write ${lacks(node)}`);
    const promised = view.loss === 'any node may be lost' ? 2 : view.loss === 'any 2 nodes may be lost' ? 3 : 0;
    const complete = view.copies.filter(({ node }) => lacks(node) === undefined);
    if (complete.length < promised) this.#lost(`'${view.loss}', but only ${complete.length} copies have everything`);
    for (const { node, name } of view.setAside ?? [])
      if (!holders.get(node)!.setAside.has(name) && !this.#sim.record.copies.some((copy) => copy.from === name))
        this.#lost(`${name} is said to be set aside on ${node}, and is not there`);
  }

  /** Checks the invariants that hold once all nodes have been up for a while. */
  checkSettled(): void {
    const { view, holders, record } = this.#sim;
    const named = (view.setAside ?? []).map(({ node, name }) => holders.get(node)!.setAside.get(name)!);
    for (const value of this.#owed) {
      const isInside = this.#writes.get(value)!.cell * SIM_VOLUME_CELL_BYTES < view.bytes;
      const isInUse = isInside && view.copies.every(({ node }) => this.#has(holders.get(node)!.own, value));
      if (!isInUse && !named.some((stored) => this.#has(stored, value)))
        this.#lost(
          `the flushed write ${value} is neither in ${OPERATOR_SIM_VOLUME_ID} of ${view.bytes} bytes, nor in a copy that is named as set aside`,
        );
    }
    for (const { id } of record.snapshots) {
      const isThere = view.copies.some(({ node }) => holders.get(node)!.own.disk.cutNames.includes(id));
      if (isThere === (view.lostSnapshots ?? []).includes(id))
        this.#lost(
          `the snapshot ${id} is ${isThere ? 'called lost, and is there' : 'on no copy, and is not called lost'}`,
        );
    }
  }

  #all(): SimVolumeCopyFolder[] {
    return [...this.#sim.holders.values()].flatMap(({ own, setAside }) => [own, ...setAside.values()]);
  }

  #has({ disk }: SimVolumeCopyFolder, value: number): boolean {
    return this.#descends(disk.cells[this.#writes.get(value)!.cell]!, value);
  }

  /** Returns true if `found` is `value` or descends from it. Values increase with time. */
  #descends(found: number, value: number): boolean {
    let at = found;
    while (at > value) at = this.#writes.get(at)!.parent;
    return at === value;
  }

  /** Returns the value if it was flushed, or else its nearest flushed ancestor; 0 if there is none. */
  #flushedIn(value: number): number {
    let at = value;
    while (at !== 0 && !this.#writes.get(at)!.isFlushed) at = this.#writes.get(at)!.parent;
    return at;
  }

  #lost(message: string): void {
    this.#sim.report({ kind: 'lost', message });
  }
}
