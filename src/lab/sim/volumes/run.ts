/**
 * A run of a replicated volume from a seed. Pods write, read and flush through any node that believes it is the writer, while
 * machines lose power, links are cut and the cluster moves the volume. In the end every copy must be whole, equal, and hold what
 * was flushed.
 */
import { safeguardsWith, type VolumeMutation } from '#src/volumes/replication/safeguards.ts';
import type { Answer, Writer } from '#src/volumes/replication/writer.ts';
import { Faults, Rounds, type FaultRecord } from '../engine.ts';
import type { Violation } from '../history.ts';
import { createPrng, type Prng } from '../random.ts';
import { Cuts, VolumeChecker } from './checker.ts';
import { CELL_BYTES, type CellData, dataOf } from './disk.ts';
import { type Process, type SimNode, SimVolume } from './world.ts';

const NODES = ['n1', 'n2', 'n3', 'n4'];
const REGIONS = 4;
const CELLS = (REGIONS * 2 ** 20) / CELL_BYTES;
const FAULT_EVERY_MS = 2500;
const FAULT_LASTS_MS = 9000;
/** After the last fault everything must be whole again within this time. */
const HEAL_MS = 90_000;
/** A writer that does not serve for this long is replaced by the cluster. */
const REPLACED_MS = 8000;
const UNDER_WAY_MAX = 24;

export const VOLUME_FAULTS = [
  'power',
  'power-all',
  'process',
  'isolated',
  'one-way',
  'link',
  'reset',
  'upgrade',
  'slow-disk',
  'stuck-disk',
  'full-disk',
  'damaged-disk',
  'paused',
  'no-cluster',
  'second-writer',
  'closed',
  'old-copy',
  'files-gone',
] as const;
export type VolumeFault = (typeof VOLUME_FAULTS)[number];

export interface VolumeResult {
  violations: Violation[];
  acknowledged: number;
  flushes: number;
  reads: number;
  cuts: number;
  generations: number;
  /** From the end of the faults until all copies were whole. */
  healedMs: number;
  faults: Partial<Record<VolumeFault, number>>;
}

export interface VolumeOptions {
  seed: number;
  mutation?: VolumeMutation;
  faults?: readonly VolumeFault[];
  /** False: no cuts are made. */
  cuts?: boolean;
  log?: (line: string) => void;
}

/** A run before its first event. */
export interface PreparedVolume {
  sim: SimVolume;
  faults: Faults<FaultRecord<VolumeFault>>;
  isPossible: (kind: VolumeFault, node: string) => boolean;
  /** With `script` no faults are drawn, and each lasts as long as it says. */
  start(script?: readonly FaultRecord<VolumeFault>[]): void;
  /** The end of the story: all faults end, and the result is checked. */
  heal: () => Promise<void>;
  result(): VolumeResult;
}

export async function runVolume(options: VolumeOptions & { faultsMs: number }): Promise<VolumeResult> {
  const volume = prepareVolume(options);
  await volume.sim.play(async () => {
    volume.start();
    await volume.sim.pass(options.faultsMs);
    await volume.heal();
  });
  return volume.result();
}

export function prepareVolume(options: VolumeOptions): PreparedVolume {
  const { seed, mutation, faults: kinds = VOLUME_FAULTS, log } = options;
  const prng = createPrng(seed, 'volume');
  const copies = NODES.slice(0, 2 + prng.below(2)).map((node) => ({ node, state: 'whole' as const }));
  const sim = new SimVolume({
    prng: prng.fork('world'),
    record: { bytes: REGIONS * 2 ** 20, generation: 0, copies, revision: 1 },
    nodes: NODES,
    regions: REGIONS,
    safeguards: safeguardsWith(mutation),
  });
  const { world } = sim;
  if (log !== undefined) sim.log = (line) => log(`${world.nowMs().toFixed(1)} ${line}`);
  const pods = new Pods(sim, prng.fork('pods'));
  const cluster = new Cluster(sim, prng.fork('cluster'));
  const cuts = new Cuts(sim, prng.fork('cuts'), { checker: pods.checker, current: () => pods.current() });
  pods.answeredCut = (answer) => cuts.answered(answer);
  const { faults, isPossible } = volumeFaults(sim, prng.fork('faults'), { kinds, pods });
  let healedMs = 0;
  const isWhole = (): boolean =>
    sim.record.copies.every(({ state }) => state === 'whole') && pods.current() !== undefined;
  const demand = (what: string, holds: () => boolean): Promise<void> =>
    sim.demand(() => `without faults ${what}: ${JSON.stringify(sim.record)}`, HEAL_MS, holds);
  const start: PreparedVolume['start'] = (script) => {
    cluster.start();
    pods.start();
    faults.start(script);
    if (options.cuts !== false) cuts.start();
  };
  const heal = async (): Promise<void> => {
    faults.heal();
    cuts.stop();
    const endMs = world.nowMs();
    await demand('not all copies are whole', isWhole);
    healedMs = world.nowMs() - endMs;
    // What is flushed now must outlive that all machines lose power at once.
    pods.stop();
    await demand('requests are not answered', () => pods.isQuiet);
    const { flushes: flushedBefore } = pods;
    await demand('a flush is not answered', () => {
      // A writer that is about to end refuses it.
      if (pods.isQuiet && pods.flushes === flushedBefore) pods.all('flush');
      return pods.isQuiet && pods.flushes > flushedBefore;
    });
    // A disk that was stuck may have been left out only now.
    await demand('not all copies are whole', isWhole);
    checkEqual(sim);
    for (const name of NODES) sim.stop(name, 'power');
    for (const name of NODES) sim.start(name);
    const old = sim.record.generation;
    await demand('no writer serves', () => sim.record.generation > old && isWhole());
    pods.all('read');
    await demand('a read is not answered', () => pods.isQuiet);
    cuts.check();
  };
  const result = (): VolumeResult => ({
    ...{ healedMs, violations: sim.violations, cuts: cuts.made, generations: sim.record.generation },
    ...{ acknowledged: pods.acknowledged, flushes: pods.flushes, reads: pods.reads, faults: faults.byKind },
  });
  return { sim, faults, isPossible, start, heal, result };
}

function checkEqual(sim: SimVolume): void {
  const [first, ...others] = sim.record.copies.map(({ node }) => sim.nodes.get(node)!);
  for (const other of others)
    other.disk.cells.forEach((value, cell) => {
      const mine = first!.disk.cells[cell];
      const message = `cell ${cell} is ${mine} on ${first!.name} and ${value} on ${other.name}`;
      if (value !== mine) sim.report({ kind: 'diverged', message });
    });
}

interface Request {
  type: 'write' | 'read' | 'flush';
  value: number;
  cells: number[];
  data: CellData;
  startMs: number;
  generation: number;
}

/** Each writer that serves has a Pod of its own, also one that was replaced and does not know it. */
class Pods {
  readonly checker: VolumeChecker;
  answeredCut: (answer: Answer) => void = () => undefined;
  acknowledged = 0;
  flushes = 0;
  reads = 0;
  readonly #sim: SimVolume;
  readonly #prng: Prng;
  readonly #requests = new Map<Writer, Map<number, Request>>();
  readonly #generations = new Map<Writer, number>();
  /** The data of writes that copies may still read. */
  readonly #written = new Map<Writer, Map<number, CellData>>();
  readonly #rounds: Rounds;
  #next = 1;

  constructor(sim: SimVolume, prng: Prng) {
    this.#sim = sim;
    this.#prng = prng;
    this.checker = new VolumeChecker((violation) => sim.report(violation));
    // Now and then nobody does anything for a while.
    const waitMs = (): number => prng.below(prng.below(400) === 0 ? 8000 : 30);
    this.#rounds = new Rounds(sim.world, waitMs, () => this.#act());
    sim.answered = (_node, writer, answer) => this.#answered(writer, answer);
    // The kernel's next request comes in the same buffer.
    sim.freed = (writer, request) => this.#written.get(writer)?.get(request)?.cells.fill(-1);
    sim.closed = ({ generation }) => this.checker.closed(generation);
  }

  get isQuiet(): boolean {
    const writer = this.current()?.process.writer;
    return writer !== undefined && (this.#requests.get(writer)?.size ?? 0) === 0;
  }

  /** The writer of the record, if it serves. */
  current(): { node: SimNode; process: Process } | undefined {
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

  /** One request for everything. */
  all(type: 'read' | 'flush'): void {
    const current = this.current();
    if (current === undefined) return;
    this.#serves(current.process.writer!);
    for (let cell = 0; cell < CELLS; cell += 16)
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
      // While writes have to wait, others still read.
      const draw = underWay < UNDER_WAY_MAX ? this.#prng.below(100) : 55;
      const length = 1 + this.#prng.below(3);
      // Some cells are used more than others.
      const from = this.#prng.below(this.#prng.chance(0.5) ? 6 : CELLS - length);
      const cells = Array.from({ length }, (_, index) => from + index);
      this.#ask(node, process!, { type: draw < 55 ? 'write' : draw < 90 ? 'read' : 'flush', cells });
    }
  }

  #serves(writer: Writer): void {
    if (this.#generations.has(writer)) return;
    this.#generations.set(writer, writer.generation);
    this.#sim.isUsed = true;
    this.checker.serves(writer.generation, this.#sim.world.nowMs());
    // The Pod of a replaced writer has long been waiting for answers, and would not read any more.
    for (const node of this.#sim.nodes.values()) {
      const { process } = node;
      const old = process?.writer;
      if (old?.state !== 'serving' || old.generation >= writer.generation || process!.clock.paused) continue;
      for (let cell = 7; cell < CELLS; cell += 16) this.#ask(node, process!, { type: 'read', cells: [cell] });
    }
  }

  #ask(node: SimNode, process: Process, { type, cells }: Pick<Request, 'type' | 'cells'>): void {
    const writer = process.writer!;
    const startMs = this.#sim.world.nowMs();
    const { generation } = writer;
    const value = this.#next++;
    let requests = this.#requests.get(writer);
    if (requests === undefined) this.#requests.set(writer, (requests = new Map()));
    const at = cells[0]! * CELL_BYTES;
    const data = dataOf(cells.map(() => value));
    requests.set(value, { type, value, cells, data, startMs, generation });
    if (type === 'write') {
      this.checker.begin(cells, value, { generation, startMs });
      const written = this.#written.get(writer) ?? new Map<number, CellData>();
      this.#written.set(writer, written.set(value, data));
    }
    this.#sim.act(node, process, (one, nowMs) => {
      if (type === 'write') one.write(value, at, data, nowMs);
      else if (type === 'read') one.read(value, at, data.length, nowMs);
      else one.flush(value, nowMs);
    });
  }

  #answered(writer: Writer, answer: Answer): void {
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
      this.checker.flushed(generation, startMs);
    } else {
      this.reads += 1;
      cells.forEach((cell, index) =>
        this.checker.read(cell, (data as CellData).cells[index]!, { generation, startMs, endMs }),
      );
    }
  }
}

/** Gives the volume to another node when its writer is gone. */
class Cluster {
  readonly #sim: SimVolume;
  readonly #prng: Prng;
  #sinceMs = 0;

  constructor(sim: SimVolume, prng: Prng) {
    this.#sim = sim;
    this.#prng = prng;
  }

  start(): void {
    const { record, nodes, world } = this.#sim;
    const writer = nodes.get(record.writer ?? '')?.process?.writer;
    const nowMs = world.nowMs();
    if (writer?.state === 'serving' && writer.generation === record.generation) this.#sinceMs = nowMs;
    const waitMs = writer === undefined || writer.state === 'ended' ? 500 : REPLACED_MS + 10_000;
    if (nowMs - this.#sinceMs >= waitMs) {
      const able = [...nodes.values()].filter(({ process, hasCluster }) => process !== undefined && hasCluster);
      if (able.length > 0) this.#sim.takeOver(able[this.#prng.below(able.length)]!.name);
      this.#sinceMs = nowMs;
    }
    world.after(200, () => this.start());
  }
}

/** What breaks, and how. */
function volumeFaults(
  sim: SimVolume,
  prng: Prng,
  { kinds, pods }: { kinds: readonly VolumeFault[]; pods: Pods },
): Pick<PreparedVolume, 'faults' | 'isPossible'> {
  /** The time until the next fault, if it is drawn already. */
  let drawnMs: number | undefined;
  const faults = new Faults<FaultRecord<VolumeFault>>(sim.world, {
    waitMs() {
      const waitMs = drawnMs ?? prng.below(2 * FAULT_EVERY_MS);
      drawnMs = undefined;
      return waitMs;
    },
    draw(atMs) {
      const kind = kinds[prng.below(kinds.length)]!;
      const isWriter = prng.chance(0.4);
      const drawn = NODES[prng.below(NODES.length)]!;
      const name = isWriter ? (sim.record.writer ?? drawn) : drawn;
      const nodes = [name, NODES[prng.below(NODES.length)]!];
      return isPossible(kind, name) ? { atMs, kind, nodes, lastsMs: 0, amount: 0 } : undefined;
    },
    begin(fault) {
      const end = begin(fault);
      if (fault.lastsMs > 0) return end;
      // Drawn last, and after the time until the next fault: the seeds that are known to show a mistake stay what they were.
      drawnMs = prng.below(2 * FAULT_EVERY_MS);
      const [part, ms] = [prng.below(10), prng.below(FAULT_LASTS_MS)];
      // Some end before anybody notices, and some last longer than the promises of copies.
      fault.lastsMs = part < 3 ? ms / 50 : part < 8 ? ms : 3 * ms;
      return end;
    },
  });
  return { faults, isPossible };

  function isPossible(kind: VolumeFault, name: string): boolean {
    const { nodes, record } = sim;
    const { process } = nodes.get(name)!;
    switch (kind) {
      case 'damaged-disk':
        return [...nodes.values()].every((one) => one.name === name || one.disk.damaged.size === 0);
      case 'paused':
        return process?.clock.paused === false;
      case 'second-writer':
        return process !== undefined && record.writer !== name;
      case 'closed':
        return pods.current() !== undefined;
      case 'old-copy':
        return record.copies.some(({ node, state }) => node === name && state === 'behind');
      default:
        return true;
    }
  }

  function begin({ kind, nodes: [name = '', other = ''] }: FaultRecord<VolumeFault>): () => void {
    const node = sim.nodes.get(name)!;
    const { disk, process } = node;
    sim.log(`${kind} ${name} ${other}`);
    const cut = (pairs: string[]): (() => void) => {
      for (const pair of pairs) sim.cuts.add(pair);
      return () => pairs.forEach((pair) => sim.cuts.delete(pair));
    };
    switch (kind) {
      case 'power':
        sim.stop(name, 'power');
        return () => sim.start(name);
      case 'power-all':
        for (const one of NODES) sim.stop(one, 'power');
        return () => NODES.forEach((one) => sim.start(one));
      case 'process':
        sim.stop(name, 'process');
        return () => sim.start(name);
      case 'isolated': {
        node.hasCluster = prng.chance(0.3);
        // The cluster moves the Pod, while the old one keeps running as long as it can. The other copies may not remember it.
        if (name === sim.record.writer && prng.chance(0.7)) {
          const others = NODES.filter((one) => one !== name && sim.nodes.get(one)!.process !== undefined);
          if (prng.chance(0.4)) for (const one of others) sim.stop(one, 'process');
          for (const one of others) sim.start(one);
          if (others.includes(other)) sim.takeOver(other);
        }
        const heal = cut(NODES.flatMap((one) => [`${name}>${one}`, `${one}>${name}`]));
        return () => {
          node.hasCluster = true;
          heal();
        };
      }
      case 'one-way':
        return cut(prng.chance(0.5) ? [`${name}>${other}`] : NODES.map((one) => `${name}>${one}`));
      case 'link':
        return cut([`${name}>${other}`, `${other}>${name}`]);
      case 'reset': {
        const heal = cut(NODES.flatMap((one) => [`${name}>${one}`, `${one}>${name}`]));
        return () => {
          sim.resetLinks(name);
          heal();
        };
      }
      case 'upgrade': {
        const others = NODES.filter((one) => one !== sim.record.writer);
        for (const one of others) sim.stop(one, 'process');
        return () => others.forEach((one) => sim.start(one));
      }
      case 'slow-disk':
        disk.slowMs = 1 + prng.below(300);
        return () => void (disk.slowMs = 0);
      case 'stuck-disk':
        disk.slowMs = 9000;
        return () => void (disk.slowMs = 0);
      case 'full-disk':
        disk.isFull = true;
        return () => void (disk.isFull = false);
      case 'damaged-disk':
        for (let count = 0; count < 10; count += 1) disk.damaged.add(prng.below(disk.cells.length));
        // A check has found some of them.
        if (process !== undefined && prng.chance(0.5)) sim.check(name);
        return () => disk.damaged.clear();
      case 'paused':
        process?.clock.pause();
        return () => process?.clock.resume();
      case 'no-cluster':
        node.hasCluster = false;
        return () => void (node.hasCluster = true);
      case 'second-writer':
        sim.takeOver(name);
        return () => undefined;
      case 'closed': {
        const current = pods.current()!;
        sim.act(current.node, current.process, (writer, nowMs) => writer.close(nowMs));
        return () => undefined;
      }
      case 'files-gone':
        sim.stop(name, 'power');
        return () => {
          if (sim.isSpare(name)) {
            sim.log(`the files of ${name} are gone`);
            disk.clear();
          }
          sim.start(name);
        };
      case 'old-copy': {
        // The record forgets a copy, and takes it back later with all that is still on its disk.
        const { copies } = sim.record;
        sim.edit(copies.filter((copy) => copy.node !== name));
        return () => sim.edit([...sim.record.copies, { node: name, state: 'behind' }]);
      }
    }
  }
}
