/**
 * Runs a replicated volume from a seed. Pods write, read and flush through any node that believes it is the writer,
 * while machines lose power, links are cut and the cluster moves the volume. At the end all copies must be in sync, be
 * equal, and hold everything that was flushed.
 */
import { isVolumeVerifyPending } from '#src/volumes/record.ts';
import { type VolumePlantedBug, volumeSafeguardsWithBug } from '#src/volumes/replication/safeguards.ts';
import { FaultScheduler, type RecordedSimFault } from '#src/sim/engine.ts';
import type { SimViolation } from '#src/sim/history.ts';
import { createPrng, type Prng } from '#src/sim/random.ts';
import { VolumeSnapshotChecker } from './checker.ts';
import { SIM_VOLUME_REGIONS, SimVolumePods, type VolumeLoadPatternName } from './pods.ts';
import { VOLUME_ROLLBACK_KINDS, VolumeRollbackFaults } from './roll-backs.ts';
import { SimVolume } from './world.ts';

const NODES = ['n1', 'n2', 'n3', 'n4'];
const FAULT_EVERY_MS = 2500;
const FAULT_LASTS_MS = 9000;
/** The time after the last fault within which all copies must be in sync again. */
const HEAL_MS = 90_000;
/** A writer that does not serve for this long is replaced by the cluster. */
const REPLACED_MS = 8000;
const CUT_RETRY_MS = 1000;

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
  'failing-sync',
  'verify',
  ...VOLUME_ROLLBACK_KINDS,
] as const;
export type VolumeFault = (typeof VOLUME_FAULTS)[number];

export interface VolumeSimResult {
  violations: SimViolation[];
  acknowledged: number;
  flushes: number;
  reads: number;
  cuts: number;
  generations: number;
  /** The time from the end of the faults until all copies were in sync. */
  healedMs: number;
  faults: Partial<Record<VolumeFault, number>>;
}

export interface VolumeSimOptions {
  seed: number;
  mutation?: VolumePlantedBug;
  faults?: readonly VolumeFault[];
  load?: VolumeLoadPatternName;
  /** If false, no cuts (point-in-time snapshots) are taken. */
  cuts?: boolean;
  log?: (line: string) => void;
}

/** A run before its first event. */
export interface PreparedVolumeSim {
  sim: SimVolume;
  faults: FaultScheduler<RecordedSimFault<VolumeFault>>;
  isPossible: (kind: VolumeFault, node: string) => boolean;
  /**
   * Starts the run. If `script` is given, its faults are injected instead of random ones, and each lasts as long as the
   * script says.
   */
  start(script?: readonly RecordedSimFault<VolumeFault>[]): void;
  /** The last phase of the volume simulation: ends all faults and checks the result. */
  heal: () => Promise<void>;
  result(): VolumeSimResult;
}

export async function runVolumeSimulation(options: VolumeSimOptions & { faultsMs: number }): Promise<VolumeSimResult> {
  const volume = prepareVolumeSim(options);
  await volume.sim.play(async () => {
    volume.start();
    await volume.sim.pass(options.faultsMs);
    await volume.heal();
  });
  return volume.result();
}

export function prepareVolumeSim(options: VolumeSimOptions): PreparedVolumeSim {
  const { seed, mutation, faults: kinds = VOLUME_FAULTS, log } = options;
  const prng = createPrng(seed, 'volume');
  const copies = NODES.slice(0, 2 + prng.below(2)).map((node) => ({ node, state: 'whole' as const }));
  const sim = new SimVolume({
    prng: prng.fork('world'),
    record: { bytes: SIM_VOLUME_REGIONS * 2 ** 20, generation: 0, copies, revision: 1 },
    nodes: NODES,
    regions: SIM_VOLUME_REGIONS,
    safeguards: volumeSafeguardsWithBug(mutation),
  });
  const { world } = sim;
  if (log !== undefined) sim.log = (line) => log(`${world.nowMs().toFixed(1)} ${line}`);
  const pods = new SimVolumePods(sim, prng.fork('pods'), options.load ?? 'mixed');
  const rollBacks = new VolumeRollbackFaults(sim, prng.fork('roll-backs'), pods.checker);
  /** The copies must be equal until the final check plants a difference. */
  let mustBeEqual = true;
  sim.changed = () => {
    rollBacks.setCopiesAside();
    const { mismatch } = sim.record;
    if (mustBeEqual && mismatch !== undefined)
      sim.report({
        kind: 'diverged',
        message: `the writer finds that the copies on ${mismatch.nodes.join(' and ')} differ`,
      });
  };
  const cluster = new Cluster(sim, prng.fork('cluster'));
  const cuts = new VolumeSnapshotChecker(sim, prng.fork('cuts'), {
    checker: pods.checker,
    current: () => pods.current(),
  });
  pods.answeredCut = (answer) => cuts.answered(answer);
  const { faults, isPossible } = volumeFaults(sim, prng.fork('faults'), { kinds, pods, rollBacks });
  let healedMs = 0;
  const isWhole = (): boolean =>
    sim.record.copies.every(({ state }) => state === 'whole') && pods.current() !== undefined;
  const demand = (what: string, holds: () => boolean): Promise<void> =>
    sim.demand(() => `without faults ${what}: ${JSON.stringify(sim.record)}`, HEAL_MS, holds);
  const start: PreparedVolumeSim['start'] = (script) => {
    cluster.start();
    pods.start();
    faults.start(script);
    if (VOLUME_ROLLBACK_KINDS.some((kind) => kinds.includes(kind))) rollBacks.start();
    if (options.cuts !== false) cuts.start();
  };
  const heal = async (): Promise<void> => {
    faults.heal();
    cuts.stop();
    rollBacks.stop();
    const endMs = world.nowMs();
    await demand('not all copies are whole', isWhole);
    healedMs = world.nowMs() - endMs;
    // Data that is flushed now must survive a simultaneous power loss of all machines.
    pods.stop();
    await demand('requests are not answered', () => pods.isQuiet);
    const { flushes: flushedBefore } = pods;
    await demand('a flush is not answered', () => {
      // Repeat the flush, because a writer that is about to stop rejects it.
      if (pods.isQuiet && pods.flushes === flushedBefore) pods.all('flush');
      return pods.isQuiet && pods.flushes > flushedBefore;
    });
    // Wait again, because a copy with a hung disk may have been dropped only now.
    await demand('not all copies are whole', isWhole);
    checkEqual(sim);
    for (const name of NODES) sim.stop(name, 'power');
    for (const name of NODES) sim.start(name);
    const old = sim.record.generation;
    await demand('no writer serves', () => sim.record.generation > old && isWhole());
    pods.all('read');
    await demand('a read is not answered', () => pods.isQuiet);
    const { made } = cuts;
    let askedMs = -Infinity;
    await demand('an idle volume gets no cut', () => {
      const current = pods.current();
      if (current !== undefined && cuts.made === made && world.nowMs() - askedMs >= CUT_RETRY_MS) {
        askedMs = world.nowMs();
        cuts.askUnlessPending(current);
      }
      return cuts.made > made;
    });
    cuts.check();
    if (!kinds.includes('verify')) return;
    mustBeEqual = false;
    await checkVerification(sim, prng.fork('verification'), demand);
  };
  const result = (): VolumeSimResult => ({
    healedMs,
    violations: sim.violations,
    cuts: cuts.made,
    generations: sim.record.generation,
    acknowledged: pods.acknowledged,
    flushes: pods.flushes,
    reads: pods.reads,
    faults: faults.byKind,
  });
  return { sim, faults, isPossible, start, heal, result };
}

/**
 * Checks that verification reports a planted difference without repairing it, and stops reporting it once it is gone.
 */
async function checkVerification(
  sim: SimVolume,
  prng: Prng,
  demand: (what: string, holds: () => boolean) => Promise<void>,
): Promise<void> {
  const verify = async (): Promise<number> => {
    await demand('the copies are not compared', () => !isVolumeVerifyPending(sim.record));
    sim.edit({ verifyRequest: (sim.record.verifyRequest ?? 0) + 1 });
    await demand('the copies are not compared', () => !isVolumeVerifyPending(sim.record));
    return sim.record.mismatch?.regions ?? 0;
  };
  const { disk } = sim.nodes.get(sim.record.copies[prng.below(sim.record.copies.length)]!.node)!;
  const written = disk.cells.flatMap((value, cell) => (value === 0 ? [] : [cell]));
  if (written.length === 0) return;
  const cell = written[prng.below(written.length)]!;
  const value = disk.cells[cell]!;
  disk.falsify(cell, -1);
  const found = await verify();
  if (found !== 1 || disk.cells[cell] !== -1)
    sim.report({
      kind: 'diverged',
      message: `a difference in cell ${cell} is reported in ${found} regions, and the cell is ${disk.cells[cell]}`,
    });
  disk.falsify(cell, value);
  if ((await verify()) !== 0) sim.report({ kind: 'diverged', message: 'equal copies are reported as different' });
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

/** The simulated cluster, which moves the volume to another node when its writer is lost. */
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

/** Creates the faults of a volume run. */
function volumeFaults(
  sim: SimVolume,
  prng: Prng,
  { kinds, pods, rollBacks }: { kinds: readonly VolumeFault[]; pods: SimVolumePods; rollBacks: VolumeRollbackFaults },
): Pick<PreparedVolumeSim, 'faults' | 'isPossible'> {
  /** The time until the next fault, if it has already been drawn. */
  let drawnMs: number | undefined;
  const faults = new FaultScheduler<RecordedSimFault<VolumeFault>>(sim.world, {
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
      rollBacks.check();
      if (fault.lastsMs > 0) return end;
      // The duration is drawn last, after the time until the next fault, so that seeds known to reveal a bug still give
      // the same runs.
      drawnMs = prng.below(2 * FAULT_EVERY_MS);
      const part = prng.below(10);
      const ms = prng.below(FAULT_LASTS_MS);
      // Some faults end before they are noticed, and some outlast the time-limited promises that volume copies make.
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

  function begin({ kind, nodes: [name = '', other = ''] }: RecordedSimFault<VolumeFault>): () => void {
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
        // The cluster moves the Pod, while the old Pod keeps running as long as it can. The other copies may restart
        // and forget the old writer.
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
        // Sometimes a check has already found some of the damaged cells.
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
            rollBacks.check();
          }
          sim.start(name);
        };
      case 'old-copy': {
        // A copy is removed from the volume record, and later added back with whatever is still on its disk.
        const { copies } = sim.record;
        sim.edit({ copies: copies.filter((copy) => copy.node !== name) });
        return () => sim.edit({ copies: [...sim.record.copies, { node: name, state: 'behind' }] });
      }
      case 'failing-sync': {
        // Syncs may fail on all disks at once, because virtual machines may share their storage.
        const disks = prng.chance(0.5) ? [disk] : [...sim.nodes.values()].map((one) => one.disk);
        for (const one of disks) one.isFailing = true;
        return () => disks.forEach((one) => (one.isFailing = false));
      }
      case 'verify':
        sim.edit({ verifyRequest: (sim.record.verifyRequest ?? 0) + 1 });
        return () => undefined;
      case 'rolled-back':
      case 'rolled-back-with-memory':
      case 'folder-restored':
      case 'all-rolled-back':
        return rollBacks.begin(kind, name);
    }
  }
}
