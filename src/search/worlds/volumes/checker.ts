/**
 * Checks, cell by cell, what the user of a volume may see. Every later read must see an acknowledged write. The only
 * exception is that a new writer may drop unflushed writes if the previous writer was not closed cleanly; dropped
 * writes must never reappear.
 */
import type { VolumeWriter, VolumeWriterResponse } from '#src/volumes/replication/writer.ts';
import { RecurringAction } from '#src/sim/engine.ts';
import type { SimViolation } from '#src/sim/history.ts';
import type { Prng } from '#src/sim/random.ts';
import type { SimVolume, SimVolumeCopyProcess, SimVolumeNode } from './world.ts';

export interface SimVolumeCellWrite {
  cell: number;
  value: number;
  generation: number;
  startMs: number;
  /** The time at which the write was acknowledged, or at which a newer writer started. */
  endMs: number;
  isAcknowledged: boolean;
  isFlushed: boolean;
  goneMs: number;
}

export interface SimVolumeCellRead {
  generation: number;
  startMs: number;
  endMs: number;
}

export class VolumeConsistencyChecker {
  readonly #report: (violation: SimViolation) => void;
  readonly #cells = new Map<number, SimVolumeCellWrite[]>();
  readonly #writes = new Map<number, SimVolumeCellWrite>();
  readonly #unflushed = new Set<SimVolumeCellWrite>();
  #newest = 0;
  #newestSinceMs = 0;
  /** Writes of this generation and older ones may be lost or reappear, because all in-sync copies were rolled back. */
  #rolledBack = 0;

  constructor(report: (violation: SimViolation) => void) {
    this.#report = report;
  }

  #lost(message: string): void {
    this.#report({ kind: 'lost', message });
  }

  begin(cells: number[], value: number, { generation, startMs }: { generation: number; startMs: number }): void {
    const write = {
      value,
      generation,
      startMs,
      endMs: Infinity,
      isAcknowledged: false,
      isFlushed: false,
      // A write by a replaced writer must have no effect.
      goneMs: generation < this.#newest ? startMs : Infinity,
    };
    // A write is tracked separately for each 64 KiB cell, because it may be torn.
    for (const cell of cells) {
      const own = { ...write, cell };
      this.#writes.set(cell * 2 ** 32 + value, own);
      this.#unflushed.add(own);
      const list = this.#cells.get(cell);
      if (list === undefined) this.#cells.set(cell, [own]);
      else list.push(own);
    }
  }

  acknowledged(cells: number[], value: number, nowMs: number): void {
    for (const cell of cells) {
      const write = this.#writes.get(cell * 2 ** 32 + value)!;
      // The write's end time is capped even for a writer that was replaced without knowing it, because none of its
      // flushes is acknowledged.
      write.endMs = Math.min(write.endMs, nowMs);
      write.isAcknowledged = true;
    }
  }

  /**
   * Records that a writer has started serving. Writes of older writers that are still unacknowledged must never take
   * effect.
   */
  serves(generation: number, nowMs: number): void {
    if (generation <= this.#newest) return;
    this.#newest = generation;
    this.#newestSinceMs = nowMs;
    for (const write of this.#writes.values())
      if (write.generation < generation) write.endMs = Math.min(write.endMs, nowMs);
  }

  /** Records that no in-sync copy has everything that was acknowledged up to this generation. */
  rolledBack(generation: number): void {
    this.#rolledBack = generation;
  }

  /** Records that a writer was closed cleanly, so that everything it acknowledged is on disk. */
  closed(generation: number): void {
    for (const write of this.#unflushed) {
      if (write.generation !== generation || !write.isAcknowledged) continue;
      this.#unflushed.delete(write);
      write.isFlushed = true;
    }
  }

  /**
   * Records that a flush which began at `startMs` was acknowledged. Its writes must now be durable on each of `sources`,
   * the copies from which the next writer may start. A read would show such a loss only after several more faults.
   */
  flushed(generation: number, startMs: number, sources: readonly SimVolumeNode[] = []): void {
    if (generation <= this.#rolledBack) return;
    for (const write of this.#unflushed) {
      // A write that ended at the same instant is excluded, because the flush may have come first.
      if (write.generation > generation || !write.isAcknowledged || write.endMs >= startMs) continue;
      this.#unflushed.delete(write);
      if (write.generation === generation && write.goneMs < Infinity)
        this.#lost(`write ${write.value} was flushed by ${startMs} ms, and gone at ${write.goneMs} ms`);
      // A flush guarantees only the writer's own writes, because the writer cannot know whether earlier writers' writes
      // still exist.
      if (write.generation !== generation) continue;
      write.isFlushed = true;
      for (const { name, disk } of sources)
        if (this.#isOlder(disk.durableValueOf(write.cell), write))
          this.#lost(
            `write ${write.value} in cell ${write.cell} was flushed, and the in-sync copy on ${name} lacks it`,
          );
    }
  }

  #isOlder(value: number, { cell, startMs }: SimVolumeCellWrite): boolean {
    return (this.#writes.get(cell * 2 ** 32 + value)?.endMs ?? -1) < startMs;
  }

  read(cell: number, value: number, { generation, startMs, endMs }: SimVolumeCellRead): void {
    if (generation <= this.#rolledBack) return;
    const found = this.#writes.get(cell * 2 ** 32 + value);
    const where = `writer ${generation} read ${value} in cell ${cell} from ${startMs} to ${endMs} ms`;
    // A read through a replaced writer is wrong whatever its value, because the newer writer might have changed the
    // cell.
    if (generation < this.#newest && startMs >= this.#newestSinceMs)
      this.#lost(`${where}: writer ${this.#newest} serves since ${this.#newestSinceMs} ms`);
    if (value !== 0 && found === undefined) {
      this.#lost(`${where}: nobody wrote it there`);
      return;
    }
    if (found !== undefined && found.goneMs < startMs && found.generation > this.#rolledBack)
      this.#lost(`${where}: it was gone at ${found.goneMs} ms`);
    const writes = this.#cells.get(cell) ?? [];
    for (const write of writes) {
      if (write.generation <= this.#rolledBack) continue;
      if (write.endMs >= startMs || write.startMs <= (found?.endMs ?? -1)) continue;
      const mayBeGone =
        !write.isAcknowledged || (!write.isFlushed && write.generation < generation) || write.goneMs < Infinity;
      if (!mayBeGone)
        this.#lost(
          `${where}: write ${write.value} was acknowledged at ${write.endMs} ms${write.isFlushed ? ' and flushed' : ''}`,
        );
      write.goneMs = Math.min(write.goneMs, endMs);
    }
    // Writes older than a flushed value are no longer needed.
    if (writes.length < 200 || found?.isFlushed !== true) return;
    const kept = writes.filter((write) => write === found || write.endMs > found.startMs);
    this.#cells.set(cell, kept);
  }
}

const CUT_EVERY_MS = 3000;
const DROPPED = 0.4;

/**
 * Takes and checks cuts (point-in-time snapshots) of the simulated volume. A cut must equal a read of the whole volume
 * at one moment, on each copy that holds it, and must never change, whatever happens to the copy afterwards.
 */
export class VolumeSnapshotChecker {
  made = 0;
  readonly #sim: SimVolume;
  readonly #prng: Prng;
  readonly #checker: VolumeConsistencyChecker;
  /**
   * The pending requests for point-in-time snapshots (cuts), keyed by request number, which is also the snapshot's
   * name.
   */
  readonly #asked = new Map<number, { writer: VolumeWriter; startMs: number }>();
  readonly #content = new Map<string, { cells: readonly number[]; nodes: string[] }>();
  readonly #rounds: RecurringAction;
  #next = -1;

  /** Creates the checker of point-in-time snapshots. `current` returns the volume's current writer, if there is one. */
  constructor(
    sim: SimVolume,
    prng: Prng,
    {
      checker,
      current,
    }: {
      checker: VolumeConsistencyChecker;
      current: () => { node: SimVolumeNode; process: SimVolumeCopyProcess } | undefined;
    },
  ) {
    this.#sim = sim;
    this.#prng = prng;
    this.#checker = checker;
    this.#rounds = new RecurringAction(
      sim.world,
      () => prng.below(2 * CUT_EVERY_MS),
      () => {
        const found = current();
        if (found !== undefined) this.#ask(found);
      },
    );
  }

  start(): void {
    this.#rounds.start();
  }

  stop(): void {
    this.#rounds.stop();
  }

  /** Requests a point-in-time snapshot (cut), unless this writer still has an unanswered snapshot request. */
  askUnlessPending(writing: { node: SimVolumeNode; process: SimVolumeCopyProcess }): void {
    if ([...this.#asked.values()].every(({ writer }) => writer !== writing.process.writer)) this.#ask(writing);
  }

  #ask({ node, process }: { node: SimVolumeNode; process: SimVolumeCopyProcess }): void {
    const request = this.#next--;
    const startMs = this.#sim.world.nowMs();
    this.#checker.serves(process.writer!.generation, startMs);
    this.#asked.set(request, { writer: process.writer!, startMs });
    const about = new TextEncoder().encode(String(request));
    this.#sim.act(node, process, (writer, nowMs) => writer.snapshot(request, about, nowMs));
  }

  answered(answer: VolumeWriterResponse): void {
    const { request, snapshot } = answer;
    const asked = this.#asked.get(request);
    this.#asked.delete(request);
    if (asked === undefined || snapshot === undefined || snapshot.nodes.length === 0) return;
    this.made += 1;
    const name = String(request);
    const [first, ...others] = snapshot.nodes.map((node) => this.#sim.nodes.get(node)!.disk.cutOf(name));
    // The volume copy's files have been lost since the snapshot was taken.
    if (first === undefined) return;
    const { startMs, writer } = asked;
    const read = { generation: writer.generation, startMs, endMs: this.#sim.world.nowMs() };
    first.forEach((value, cell) => this.#checker.read(cell, value, read));
    for (const other of others)
      other?.forEach((value, cell) => {
        if (value !== first[cell])
          this.#sim.report({
            kind: 'diverged',
            message: `cut ${name}: cell ${cell} is ${first[cell]} on one copy and ${value} on another`,
          });
      });
    this.#content.set(name, { cells: first, nodes: snapshot.nodes });
    if (!this.#prng.chance(DROPPED)) return;
    const known = [...this.#content.keys()];
    const dropped = known[this.#prng.below(known.length)]!;
    this.#content.delete(dropped);
    for (const { disk } of this.#sim.nodes.values()) disk.dropCut(dropped);
  }

  /** Checks that all point-in-time snapshots (cuts) still have their original content. */
  check(): void {
    for (const [name, { cells, nodes }] of this.#content)
      for (const node of nodes)
        this.#sim.nodes
          .get(node)!
          .disk.cutOf(name)
          ?.forEach((value, cell) => {
            if (value !== cells[cell])
              this.#sim.report({
                kind: 'lost',
                message: `cut ${name}: cell ${cell} was ${cells[cell]} and is ${value} on ${node}`,
              });
          });
  }
}
