/**
 * A seeded run in which the faults are an operator's actions: disks are replaced, members are drained and removed,
 * copies are moved, the volume grows, and the cluster is recovered or restored to an older record, both while a Pod
 * writes and while none does. The operator trusts the output of `kontiki volume`. At the end the volume must work, and
 * every flushed write must be in use or set aside.
 */
import { isFault } from '#src/base/fault.ts';
import type { VolumeRecord } from '#src/volumes/record.ts';
import { applyVolumeCopyCommand } from '#src/volumes/records/controller.ts';
import { continueFromQuarantinedCopy } from '#src/volumes/records/lineage.ts';
import type { VolumeCopyCommand } from '#src/volumes/records/placement.ts';
import { describeVolumeLossIfNodeLeaves } from '#src/volumes/records/reports.ts';
import { VOLUME_REGION_BYTES } from '#src/volumes/replication/messages.ts';
import { volumeSafeguardsWithBug, type VolumeRecordPlantedBug } from '#src/volumes/replication/safeguards.ts';
import { FaultScheduler, RecurringAction, type RecordedSimFault } from '../engine.ts';
import type { SimViolation } from '../history.ts';
import { createPrng, type Prng } from '../random.ts';
import { VolumeHistoryChecker } from './histories.ts';
import { OPERATOR_SIM_VOLUME_ID, OperatorSimVolume } from './operated.ts';
import { OperatorSimVolumeWorkload } from './workload.ts';

const NODES = ['n1', 'n2', 'n3', 'n4'];
const REGIONS = 4;
const ACTION_EVERY_MS = 9000;
const LASTS_MS = 25_000;
/** A wait that is long enough for a volume's writer to continue without an unreachable copy. */
const AWAY_MS = 4500;
const CHECK_MS = 200;
const HEAL_MS = 120_000;
/** The time that nodes need to set aside the volume copies that no volume record lists. */
const SETTLE_MS = 12_000;

export const VOLUME_OPERATOR_ACTIONS = [
  'replace-disk',
  'remove-member',
  'drain',
  'recover',
  'restore',
  'grow',
  'move',
  'snapshot',
  'use',
  'discard',
  'idle',
  'power',
  'no-cluster',
] as const;
export type VolumeOperatorAction = (typeof VOLUME_OPERATOR_ACTIONS)[number];

export interface VolumeOperatorResult {
  violations: SimViolation[];
  flushes: number;
  /** The number of copies that are set aside at the end. */
  setAside: number;
  actions: Partial<Record<VolumeOperatorAction, number>>;
}

export async function runVolumeOperatorSim(options: {
  seed: number;
  faultsMs: number;
  mutation?: VolumeRecordPlantedBug;
  actions?: readonly VolumeOperatorAction[];
  log?: (line: string) => void;
}): Promise<VolumeOperatorResult> {
  const { seed, faultsMs, mutation, actions = VOLUME_OPERATOR_ACTIONS, log } = options;
  const prng = createPrng(seed, 'volume operator');
  const copies = NODES.slice(0, 1 + prng.below(3)).map((node) => ({ node, state: 'whole' as const }));
  const about = {
    id: OPERATOR_SIM_VOLUME_ID,
    bytes: VOLUME_REGION_BYTES,
    wanted: copies.length,
    generation: 0,
    snapshots: [],
  };
  const sim = new OperatorSimVolume({
    prng: prng.fork('world'),
    nodes: NODES,
    regions: REGIONS,
    safeguards: volumeSafeguardsWithBug(mutation),
    record: { ...about, copies, cluster: 'cluster-0', revision: 1 },
  });
  if (log !== undefined) sim.log = (line) => log(`${sim.world.nowMs().toFixed(1)} ${line}`);
  const histories = new VolumeHistoryChecker(sim);
  const workload = new OperatorSimVolumeWorkload(sim, prng.fork('workload'), histories);
  const operator = new Operator(sim, prng.fork('operator'), { histories, workload });
  const faults = operator.faults(actions);
  const isWhole = (): boolean =>
    sim.view.copies.every(({ state, isThere, isUnconfirmed }) => state === 'whole' && isThere && !isUnconfirmed);
  const demand = (what: string, holds: () => boolean): Promise<void> =>
    sim.demand(() => `without faults ${what}: ${JSON.stringify(sim.view)}`, HEAL_MS, everyMs(sim, CHECK_MS, holds));
  await sim.play(async () => {
    new RecurringAction(
      sim.world,
      () => CHECK_MS,
      () => histories.check(),
    ).start();
    await demand('nothing is flushed', () => workload.flushes > 0);
    faults.start();
    await sim.pass(faultsMs);
    faults.heal();
    // The copies must get back in sync without the help of a running Pod.
    workload.idle += 1;
    await sim.pass(SETTLE_MS);
    if (sim.record.cluster !== sim.cluster || sim.view.loss.includes('gone')) operator.use();
    await demand('not all copies are whole', isWhole);
    await sim.pass(SETTLE_MS);
    await demand('not all copies are whole', isWhole);
    histories.checkSettled();
    workload.idle -= 1;
    const { flushes } = workload;
    await demand('nothing is flushed', () => workload.flushes > flushes);
  });
  const setAside = sim.view.setAside?.length ?? 0;
  return { violations: sim.violations, flushes: workload.flushes, setAside, actions: faults.byKind };
}

/** Wraps a condition so that it is evaluated at most once per `ms`, because it is too costly for every event. */
function everyMs(sim: OperatorSimVolume, ms: number, holds: () => boolean): () => boolean {
  let nextMs = 0;
  return () => {
    if (sim.world.nowMs() < nextMs) return false;
    nextMs = sim.world.nowMs() + ms;
    return holds();
  };
}

type End = (() => void) | undefined;

class Operator {
  readonly #sim: OperatorSimVolume;
  readonly #prng: Prng;
  readonly #histories: VolumeHistoryChecker;
  readonly #workload: OperatorSimVolumeWorkload;
  /** Every state that the volume record has had since the volume was first used. */
  readonly #past: VolumeRecord[] = [];

  constructor(
    sim: OperatorSimVolume,
    prng: Prng,
    { histories, workload }: { histories: VolumeHistoryChecker; workload: OperatorSimVolumeWorkload },
  ) {
    this.#sim = sim;
    this.#prng = prng;
    this.#histories = histories;
    this.#workload = workload;
    sim.changed = () => {
      if (sim.record.formatted === true) this.#past.push(sim.record);
      histories.changed();
    };
  }

  faults(kinds: readonly VolumeOperatorAction[]): FaultScheduler<RecordedSimFault<VolumeOperatorAction>> {
    const prng = this.#prng;
    return new FaultScheduler(this.#sim.world, {
      waitMs: () => prng.below(2 * ACTION_EVERY_MS),
      draw: (atMs) => {
        const holders = this.#sim.record.copies.map(({ node }) => node);
        const nodes = [this.#oneOf(prng.chance(0.8) ? holders : NODES), this.#oneOf(NODES)];
        return { atMs, kind: this.#oneOf(kinds), nodes, lastsMs: 2 * AWAY_MS + prng.below(LASTS_MS), amount: 0 };
      },
      begin: ({ kind, nodes: [name = '', other = ''] }) => {
        this.#sim.log(`${kind} ${name} ${other}`);
        return this.#begin(kind, name, other);
      },
    });
  }

  #oneOf<T>(some: readonly T[]): T {
    return some[this.#prng.below(some.length)]!;
  }

  #begin(kind: VolumeOperatorAction, name: string, other: string): End {
    const sim = this.#sim;
    const { record } = sim;
    switch (kind) {
      case 'replace-disk':
        return this.#replaceDisk(name, () => !this.#histories.isLastWith(this.#filesOn(name)));
      case 'remove-member':
        return this.#removeMember(name);
      case 'drain':
        return this.#workload.drain(name);
      case 'recover':
        return this.#recover(name);
      case 'restore':
        return this.#restore();
      case 'grow':
        sim.put({ ...record, bytes: Math.min(record.bytes + VOLUME_REGION_BYTES, REGIONS * VOLUME_REGION_BYTES) });
        return undefined;
      case 'move':
        this.#order({ add: other });
        return () => this.#order({ remove: name, force: this.#prng.chance(0.3) });
      case 'snapshot':
        this.#workload.snapshot();
        return undefined;
      case 'use':
        this.use();
        return undefined;
      case 'discard':
        this.#discard();
        return undefined;
      case 'idle':
        this.#workload.idle += 1;
        return () => void (this.#workload.idle -= 1);
      case 'power':
        sim.stop(name, 'power');
        return () => sim.start(name);
      case 'no-cluster':
        sim.nodes.get(name)!.hasCluster = false;
        return () => void (sim.nodes.get(name)!.hasCluster = true);
    }
  }

  #filesOn(name: string) {
    const { own, setAside } = this.#sim.holders.get(name)!;
    return [own, ...setAside.values()];
  }

  /**
   * Replaces a node's disk, but only if its copy is spare (`isSpare`). A second fault within seconds could otherwise
   * legitimately lose the volume.
   */
  #replaceDisk(name: string, mayGo: () => boolean): End {
    const sim = this.#sim;
    sim.stop(name, 'power');
    return () => {
      if (sim.isSpare(name) && mayGo()) {
        sim.replace(name, { isSetAside: false });
        sim.holders.get(name)!.setAside.clear();
      }
      sim.start(name);
    };
  }

  /**
   * Removes a member, wipes its disk trusting only the result of `kontiki member remove`, and lets the machine rejoin.
   */
  #removeMember(name: string): End {
    const sim = this.#sim;
    const { cluster, rooms } = sim;
    const epoch = sim.record.lineage?.epoch;
    if (
      rooms.get(name)?.states[OPERATOR_SIM_VOLUME_ID] === undefined ||
      describeVolumeLossIfNodeLeaves(name, sim.view).length > 0
    )
      return undefined;
    sim.gone.add(name);
    let isAway = true;
    const end = this.#replaceDisk(
      name,
      () => isAway && sim.cluster === cluster && sim.record.lineage?.epoch === epoch,
    )!;
    const { endedMs } = sim.nodes.get(name)!;
    return () => {
      // Another action may have started the machine meanwhile.
      isAway = sim.nodes.get(name)!.endedMs === endedMs;
      sim.gone.delete(name);
      end();
    };
  }

  /**
   * Lets this node fall behind, loses all the others, and recovers the cluster from this node. The others rejoin later.
   */
  #recover(name: string): End {
    const sim = this.#sim;
    const stale = this.#past.at(-1) ?? sim.record;
    let isOver = false;
    sim.stop(name, 'power');
    sim.world.after(this.#prng.below(2 * AWAY_MS), () => {
      if (isOver) return;
      for (const one of NODES) sim.stop(one, 'power');
      sim.restore(stale);
      sim.start(name);
    });
    return () => {
      isOver = true;
      for (const one of NODES) sim.start(one);
    };
  }

  /** Restores the cluster to an older volume record. Volume processes may keep running meanwhile. */
  #restore(): End {
    const sim = this.#sim;
    const late = NODES.filter(() => this.#prng.chance(0.4));
    for (const one of late) sim.stop(one, 'power');
    sim.restore(this.#oneOf(this.#past.length > 0 ? this.#past : [sim.record]));
    return () => late.forEach((one) => sim.start(one));
  }

  #order(order: VolumeCopyCommand): void {
    const sim = this.#sim;
    const { record, rooms, places, cluster } = sim;
    const lostBefore = sim.view.lostSnapshots?.length ?? 0;
    try {
      sim.put(applyVolumeCopyCommand(record, order, { rooms, places, cluster }));
    } catch (error) {
      if (!isFault(error, 'VOLUME_COPIES')) throw error;
    }
    const isForced = 'force' in order && order.force === true;
    if (!isForced && (sim.view.lostSnapshots?.length ?? 0) > lostBefore)
      sim.report({ kind: 'lost', message: `a snapshot is lost by ${JSON.stringify(order)}` });
  }

  /** Simulates `kontiki volume use`. */
  use(): void {
    const sim = this.#sim;
    const [chosen] = sim.view.setAside ?? [];
    const found =
      chosen &&
      sim.rooms.get(chosen.node)!.states[OPERATOR_SIM_VOLUME_ID]!.setAside!.find(({ name }) => name === chosen.name)!;
    if (found === undefined) return;
    sim.put(
      continueFromQuarantinedCopy({ ...sim.record, cluster: sim.cluster }, chosen!.node, {
        ...found.facts!,
        name: found.name,
      }),
    );
  }

  #discard(): void {
    const sim = this.#sim;
    const [chosen] = sim.view.setAside ?? [];
    if (chosen === undefined) return;
    const { node, name } = chosen;
    this.#histories.discarded(sim.holders.get(node)!.setAside.get(name)!);
    sim.put({ ...sim.record, discarded: [...(sim.record.discarded ?? []), { node, name }] });
  }
}
