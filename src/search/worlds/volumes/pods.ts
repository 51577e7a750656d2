/** The Pods of a simulated volume, which write, read and flush. The checker sees every response. */
import { VOLUME_REGION_BYTES } from '#src/volumes/replication/messages.ts';
import type { VolumeWriter, VolumeWriterResponse } from '#src/volumes/replication/writer.ts';
import { RecurringAction } from '#src/sim/engine.ts';
import type { Prng } from '#src/sim/random.ts';
import { VolumeConsistencyChecker } from './checker.ts';
import { SIM_VOLUME_CELL_BYTES, type SimVolumeCellData, simVolumeCellDataOf } from './disk.ts';
import type { SimVolume, SimVolumeCopyProcess, SimVolumeNode } from './world.ts';

export const SIM_VOLUME_REGIONS = 4;
export const SIM_VOLUME_CELLS = (SIM_VOLUME_REGIONS * VOLUME_REGION_BYTES) / SIM_VOLUME_CELL_BYTES;
const CELLS_PER_REGION = SIM_VOLUME_CELLS / SIM_VOLUME_REGIONS;
const UNDER_WAY_MAX = 24;

interface Load {
  /** The pause before the next request. */
  waitMs(prng: Prng): number;
  /** The first cell of a request of this length. `nowMs` is the simulated time. */
  firstCell(prng: Prng, length: number, nowMs: number): number;
}

/** The pause of a busy Pod: mostly short, with an occasional long idle period. */
const busy = (prng: Prng): number => prng.below(prng.below(400) === 0 ? 8000 : 30);

/**
 * The load patterns. A constant load on all cells hides a lost write by overwriting it, so most patterns leave some
 * cells alone.
 */
export const VOLUME_LOAD_PATTERNS = {
  // Some cells are used more than others.
  mixed: { waitMs: busy, firstCell: (prng, length) => prng.below(prng.chance(0.5) ? 6 : SIM_VOLUME_CELLS - length) },
  idle: {
    waitMs: (prng) => prng.below(prng.chance(0.25) ? 6000 : 20),
    firstCell: (prng, length) => prng.below(SIM_VOLUME_CELLS - length),
  },
  'hot-spot': {
    waitMs: busy,
    firstCell: (prng, length, nowMs) =>
      (Math.floor(nowMs / 7000) % SIM_VOLUME_REGIONS) * CELLS_PER_REGION + prng.below(8 - length),
  },
  borders: {
    waitMs: (prng) => prng.below(prng.chance(0.1) ? 4000 : 30),
    firstCell: (prng) => (1 + prng.below(SIM_VOLUME_REGIONS - 1)) * CELLS_PER_REGION - 1,
  },
  // As a file system commits: the writes and their flush are in flight together.
  bursts: {
    waitMs: (prng) => (prng.chance(0.9) ? 0 : prng.below(300)),
    firstCell: (prng, length) => prng.below(SIM_VOLUME_CELLS - length),
  },
} satisfies Record<string, Load>;
export type VolumeLoadPatternName = keyof typeof VOLUME_LOAD_PATTERNS;
export const VOLUME_LOAD_PATTERN_NAMES = Object.keys(VOLUME_LOAD_PATTERNS) as readonly VolumeLoadPatternName[];

interface Request {
  type: 'write' | 'read' | 'flush';
  value: number;
  cells: number[];
  data: SimVolumeCellData;
  startMs: number;
  generation: number;
}

/** The simulated Pods. Each serving writer has its own Pod, including a writer that was replaced without knowing it. */
export class SimVolumePods {
  readonly checker: VolumeConsistencyChecker;
  answeredCut: (answer: VolumeWriterResponse) => void = () => undefined;
  acknowledged = 0;
  flushes = 0;
  reads = 0;
  readonly #sim: SimVolume;
  readonly #prng: Prng;
  readonly #load: Load;
  readonly #requests = new Map<VolumeWriter, Map<number, Request>>();
  readonly #generations = new Map<VolumeWriter, number>();
  /** The data of writes that copies may still read. */
  readonly #written = new Map<VolumeWriter, Map<number, SimVolumeCellData>>();
  readonly #rounds: RecurringAction;
  #next = 1;

  constructor(sim: SimVolume, prng: Prng, load: VolumeLoadPatternName) {
    this.#sim = sim;
    this.#load = VOLUME_LOAD_PATTERNS[load];
    this.#prng = prng;
    this.checker = new VolumeConsistencyChecker((violation) => sim.report(violation));
    this.#rounds = new RecurringAction(
      sim.world,
      () => this.#load.waitMs(prng),
      () => this.#act(),
    );
    sim.answered = (_node, writer, answer) => this.#answered(writer, answer);
    // Overwrite a freed buffer, because the kernel reuses it for its next request.
    sim.freed = (writer, request) => this.#written.get(writer)?.get(request)?.cells.fill(-1);
    sim.closed = ({ generation }) => this.checker.closed(generation);
  }

  get isQuiet(): boolean {
    const writer = this.current()?.process.writer;
    return writer !== undefined && (this.#requests.get(writer)?.size ?? 0) === 0;
  }

  /** Returns the writer that the volume record names, if it is serving. */
  current(): { node: SimVolumeNode; process: SimVolumeCopyProcess } | undefined {
    const node = this.#sim.nodes.get(this.#sim.record.writer ?? '');
    const process = node?.process;
    if (process?.writer?.state !== 'serving' || process.writer.generation !== this.#sim.record.generation)
      return undefined;
    return { node: node!, process };
  }

  start(): void {
    this.#act();
    this.#rounds.start();
  }

  stop(): void {
    this.#rounds.stop();
  }

  /** Sends one read or flush that covers the whole volume. */
  all(type: 'read' | 'flush'): void {
    const current = this.current();
    if (current === undefined) return;
    this.#serves(current.process.writer!);
    for (let cell = 0; cell < SIM_VOLUME_CELLS; cell += 16)
      this.#ask(current.node, current.process, { type, cells: Array.from({ length: 16 }, (_, index) => cell + index) });
  }

  #act(): void {
    for (const node of this.#sim.nodes.values()) {
      const { process } = node;
      const writer = process?.writer;
      if (writer?.state !== 'serving' || process!.clock.paused) continue;
      this.#serves(writer);
      const underWay = this.#requests.get(writer)?.size ?? 0;
      if (underWay >= 2 * UNDER_WAY_MAX) continue;
      // When too many requests are in flight, only reads are sent.
      const draw = underWay < UNDER_WAY_MAX ? this.#prng.below(100) : 55;
      const length = 1 + this.#prng.below(3);
      const from = this.#load.firstCell(this.#prng, length, this.#sim.world.nowMs());
      const cells = Array.from({ length }, (_, index) => from + index);
      this.#ask(node, process!, { type: draw < 55 ? 'write' : draw < 90 ? 'read' : 'flush', cells });
    }
  }

  #serves(writer: VolumeWriter): void {
    if (this.#generations.has(writer)) return;
    this.#generations.set(writer, writer.generation);
    this.#sim.isUsed = true;
    this.checker.serves(writer.generation, this.#sim.world.nowMs());
    // The Pod of a replaced writer has long been blocked on responses, and would not send any more reads by itself.
    for (const node of this.#sim.nodes.values()) {
      const { process } = node;
      const old = process?.writer;
      if (old?.state !== 'serving' || old.generation >= writer.generation || process!.clock.paused) continue;
      for (let cell = 7; cell < SIM_VOLUME_CELLS; cell += 16)
        this.#ask(node, process!, { type: 'read', cells: [cell] });
    }
  }

  #ask(node: SimVolumeNode, process: SimVolumeCopyProcess, { type, cells }: Pick<Request, 'type' | 'cells'>): void {
    const writer = process.writer!;
    const startMs = this.#sim.world.nowMs();
    const { generation } = writer;
    const value = this.#next++;
    let requests = this.#requests.get(writer);
    if (requests === undefined) this.#requests.set(writer, (requests = new Map()));
    const at = cells[0]! * SIM_VOLUME_CELL_BYTES;
    const data = simVolumeCellDataOf(cells.map(() => value));
    requests.set(value, { type, value, cells, data, startMs, generation });
    if (type === 'write') {
      this.checker.begin(cells, value, { generation, startMs });
      const written = this.#written.get(writer) ?? new Map<number, SimVolumeCellData>();
      this.#written.set(writer, written.set(value, data));
    }
    this.#sim.act(node, process, (one, nowMs) => {
      if (type === 'write') one.write(value, at, data, nowMs);
      else if (type === 'read') one.read(value, at, data.length, nowMs);
      else one.flush(value, nowMs);
    });
  }

  /** The nodes whose copies the record lists as in sync, but for those whose files a fault has replaced. */
  #inSyncNodes(generation: number): SimVolumeNode[] {
    const { record, nodes } = this.#sim;
    if (generation !== record.generation) return [];
    return record.copies
      .flatMap(({ node, state }) => (state === 'whole' ? nodes.get(node)! : []))
      .filter(({ disk }) => !disk.isRolledBack && (disk.stored?.head.syncedMark ?? 0) > 0);
  }

  #answered(writer: VolumeWriter, answer: VolumeWriterResponse): void {
    const { request, data, error } = answer;
    if (request < 0) this.answeredCut(answer);
    const asked = this.#requests.get(writer)?.get(request);
    if (asked === undefined) return;
    this.#requests.get(writer)!.delete(request);
    if (error !== undefined) return;
    const { type, cells, value, startMs, generation } = asked;
    const endMs = this.#sim.world.nowMs();
    if (type === 'write') {
      this.acknowledged += 1;
      this.checker.acknowledged(cells, value, endMs);
    } else if (type === 'flush') {
      this.flushes += 1;
      this.checker.flushed(generation, startMs, this.#inSyncNodes(generation));
    } else {
      this.reads += 1;
      cells.forEach((cell, index) =>
        this.checker.read(cell, (data as SimVolumeCellData).cells[index]!, { generation, startMs, endMs }),
      );
    }
  }
}
