/**
 * The writers of a volume in the operator simulation: a Pod that reads the whole volume and then writes and flushes one
 * cell after another, or, while no Pod uses the volume, the repair of its copies. This file also assigns the volume to
 * a node, as the kubelet and attacher do.
 */
import type { VolumeWriter, VolumeWriterResponse } from '#src/volumes/replication/writer.ts';
import { RecurringAction } from '../engine.ts';
import type { Prng } from '../random.ts';
import { SIM_VOLUME_CELL_BYTES, type SimVolumeCellData, simVolumeCellDataOf } from './disk.ts';
import type { VolumeHistoryChecker } from './histories.ts';
import type { OperatorSimVolume } from './operated.ts';
import type { SimVolumeNode } from './world.ts';

const STEP_MS = 300;
/** A writer that does not serve for this long is replaced. */
const REPLACED_MS = 18_000;
const CELLS_AT_ONCE = 16;

interface Pod {
  /** The values that the Pod has read or written, starting at the first cell. */
  cells: number[];
  /** The size of the volume when it was mounted. */
  bytes: number;
  /** The handler for the response that the Pod is waiting for. */
  next?: ((answer: VolumeWriterResponse) => void) | undefined;
}

export class OperatorSimVolumeWorkload {
  flushes = 0;
  /** A counter that keeps all Pods off the volume while it is above 0. */
  idle = 0;
  readonly #sim: OperatorSimVolume;
  readonly #prng: Prng;
  readonly #histories: VolumeHistoryChecker;
  readonly #pods = new WeakMap<VolumeWriter, Pod>();
  readonly #drained: string[] = [];
  #isSnapshotWanted = false;
  #servedMs = 0;
  #next = 1;

  constructor(sim: OperatorSimVolume, prng: Prng, histories: VolumeHistoryChecker) {
    this.#sim = sim;
    this.#prng = prng;
    this.#histories = histories;
    sim.answered = (_node, writer, answer) => {
      const pod = this.#pods.get(writer)!;
      const { next } = pod;
      pod.next = undefined;
      if (answer.error === undefined) next?.(answer);
    };
    new RecurringAction(
      sim.world,
      () => prng.below(2 * STEP_MS),
      () => this.#step(),
    ).start();
  }

  /** Drains a node and returns a function that uncordons it. */
  drain(name: string): () => void {
    this.#drained.push(name);
    return () => void this.#drained.splice(this.#drained.indexOf(name), 1);
  }

  snapshot(): void {
    this.#isSnapshotWanted = true;
  }

  #step(): void {
    this.#place();
    if (this.idle > 0) return;
    // The loop includes writers that were replaced without knowing it.
    for (const node of this.#sim.nodes.values()) if (node.process?.writer?.state === 'serving') this.#use(node);
  }

  #place(): void {
    const sim = this.#sim;
    const { record } = sim;
    const nowMs = sim.world.nowMs();
    const node = sim.nodes.get(record.writer ?? '');
    const writer = node?.process?.writer?.generation === record.generation ? node.process.writer : undefined;
    const isWanted = this.idle === 0 || record.copies.some(({ state }) => state === 'behind');
    if (writer?.state === 'serving') {
      this.#servedMs = nowMs;
      if (sim.isUsed && record.formatted !== true) sim.put({ ...record, formatted: true });
      const isResized = (this.#pods.get(writer)?.bytes ?? record.bytes) < record.bytes;
      if (!isWanted || isResized || this.#drained.includes(node!.name))
        sim.act(node!, node!.process!, (one, ms) => one.close(ms));
      return;
    }
    if (nowMs - this.#servedMs < (writer === undefined || writer.state === 'ended' ? 1000 : REPLACED_MS)) return;
    this.#servedMs = nowMs;
    const { writer: before, ...released } = record;
    const able = [...sim.rooms.keys()].filter((name) => !this.#drained.includes(name));
    if (isWanted && record.cluster !== sim.cluster && this.idle === 0) sim.correct();
    else if (isWanted && record.cluster === sim.cluster && able.length > 0)
      sim.takeOver(able[this.#prng.below(able.length)]!);
    else if (before !== undefined) sim.put(released);
  }

  #use(node: SimVolumeNode): void {
    const sim = this.#sim;
    const writer = node.process!.writer!;
    const isCurrent = writer.generation === sim.record.generation && sim.record.cluster === sim.cluster;
    if (!this.#pods.has(writer) && isCurrent) this.#pods.set(writer, { cells: [], bytes: writer.bytes });
    const pod = this.#pods.get(writer);
    if (pod === undefined || pod.next !== undefined) return;
    sim.isUsed = true;
    if (pod.cells.length * SIM_VOLUME_CELL_BYTES < pod.bytes) this.#read(node, pod);
    else if (this.#isSnapshotWanted) this.#cut(node, pod);
    else if (sim.record.formatted === true) this.#write(node, pod);
  }

  #ask(node: SimVolumeNode, pod: Pod, next: Pod['next'], ask: (writer: VolumeWriter, nowMs: number) => void): void {
    pod.next = next;
    this.#sim.act(node, node.process!, ask);
  }

  #read(node: SimVolumeNode, pod: Pod): void {
    const { generation } = node.process!.writer!;
    const next = ({ data }: VolumeWriterResponse): void => {
      pod.cells.push(...(data as SimVolumeCellData).cells);
      if (pod.cells.length * SIM_VOLUME_CELL_BYTES === pod.bytes) this.#histories.read(pod.cells, generation);
    };
    const at = pod.cells.length * SIM_VOLUME_CELL_BYTES;
    this.#ask(node, pod, next, (writer, nowMs) =>
      writer.read(this.#next++, at, CELLS_AT_ONCE * SIM_VOLUME_CELL_BYTES, nowMs),
    );
  }

  #write(node: SimVolumeNode, pod: Pod): void {
    const { generation } = node.process!.writer!;
    const cell = this.#prng.below(pod.cells.length);
    const value = this.#next++;
    this.#histories.written(cell, value, pod.cells[cell]!);
    pod.cells[cell] = value;
    const flushed = (): void => {
      this.flushes += 1;
      this.#histories.flushed(value, generation);
    };
    const flush = (): void => this.#ask(node, pod, flushed, (writer, nowMs) => writer.flush(this.#next++, nowMs));
    this.#ask(node, pod, flush, (writer, nowMs) =>
      writer.write(value, cell * SIM_VOLUME_CELL_BYTES, simVolumeCellDataOf([value]), nowMs),
    );
  }

  #cut(node: SimVolumeNode, pod: Pod): void {
    const sim = this.#sim;
    const id = `snapshot-${this.#next}`;
    const { generation } = node.process!.writer!;
    const { cluster } = sim;
    this.#isSnapshotWanted = false;
    const next = ({ snapshot }: VolumeWriterResponse): void => {
      const { record } = sim;
      if (record.generation !== generation || record.cluster !== cluster || sim.cluster !== cluster) return;
      sim.put({ ...record, snapshots: [...record.snapshots, { id, at: '', bytes: pod.bytes, ...snapshot! }] });
    };
    this.#ask(node, pod, next, (writer, nowMs) => writer.snapshot(this.#next++, new TextEncoder().encode(id), nowMs));
  }
}
