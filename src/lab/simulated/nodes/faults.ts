/** Injects the faults of an experiment into whole simulated nodes. */
import { Fault } from '#src/base/fault.ts';
import type { TimedFault } from '#src/lab/chance.ts';
import type { InjectedFaultKind } from '#src/sim/fault-kinds.ts';
import type { ExperimentLinks } from '#src/lab/links.ts';
import { type TimelineFault, timelineFaultOf } from '#src/lab/run-timeline.ts';
import { resolveVictims } from '#src/sim/victims.ts';
import type { SimCluster } from '#src/sim/cluster.ts';
import { FaultScheduler } from '#src/sim/engine.ts';
import { beginNodeFault } from '#src/sim/node-faults.ts';
import type { SimNode } from '#src/sim/node.ts';
import { PROCESS_FAULT_KINDS, refuseOverwrites } from '../faults.ts';
import type { ExperimentReplicas } from './replicas.ts';

/** The faults that can be injected in experiments with complete nodes. */
export const FULL_NODE_SIM_FAULTS: readonly InjectedFaultKind[] = [
  'kill',
  'power',
  'pause',
  'isolate',
  'deaf',
  'mute',
  'cut',
  'slow-link',
  'lossy-link',
  'slow-disk',
  'hung-disk',
  'full-disk',
  'clock-jump',
  'transfer',
];

type End = () => void;

export class NodeFaultInjector {
  readonly #cluster: SimCluster;
  readonly #replicas: ExperimentReplicas;
  readonly #links: ExperimentLinks;
  readonly #scheduler: FaultScheduler<TimedFault>;
  /** The number of faults that cut each direction, so that the end of one does not heal another. */
  readonly #cuts = new Map<string, number>();
  readonly acted: TimelineFault[] = [];
  /** The faults without a victim, and those with no running victim. */
  readonly counts = { missedFaults: 0, idleFaults: 0 };
  onFault: ((text: string) => void) | undefined;

  constructor(cluster: SimCluster, { replicas, links }: { replicas: ExperimentReplicas; links: ExperimentLinks }) {
    this.#cluster = cluster;
    this.#replicas = replicas;
    this.#links = links;
    this.#scheduler = new FaultScheduler(cluster.world, { begin: (fault) => this.#begin(fault) });
  }

  start(planned: readonly TimedFault[]): void {
    this.#scheduler.start(planned);
  }

  heal(): void {
    this.#scheduler.heal();
  }

  #begin(fault: TimedFault): End | undefined {
    const { kind } = fault;
    const cluster = this.#cluster;
    const all = [...cluster.nodes, ...cluster.agents].map(({ name }) => name);
    const running = cluster.nodes.filter(({ process }) => process?.stage === 'running').map(({ name }) => name);
    const leader = this.#replicas.leader();
    const victims = resolveVictims(fault.victims, { nodes: all, leader: leader?.id, running });
    if (victims.length === 0 || (kind === 'transfer' && leader === undefined)) {
      this.counts.missedFaults += 1;
      return undefined;
    }
    const nodes = victims.map((name) => cluster.node(name));
    if (PROCESS_FAULT_KINDS.has(kind) && nodes.every(({ process }) => process === undefined))
      this.counts.idleFaults += 1;
    const acted = timelineFaultOf(fault, victims);
    this.acted.push(acted);
    this.onFault?.(acted.label);
    const ways = (from: readonly string[], to: readonly string[]): string[][] =>
      from.flatMap((a) => to.filter((b) => b !== a).map((b) => [a, b]));
    switch (kind) {
      case 'slow-link':
      case 'lossy-link':
        return this.#links.trouble(fault, victims);
      case 'cut':
        return this.#cut(ways(victims, victims));
      case 'isolate':
        return this.#cut([...ways(victims, all), ...ways(all, victims)]);
      case 'deaf':
        return this.#cut(ways(all, victims));
      case 'mute':
        return this.#cut(ways(victims, all));
      case 'transfer':
        leader?.replica.members.transferLeadership().catch(() => void (this.counts.idleFaults += 1));
        return undefined;
      default: {
        const ends = nodes.map((node) => this.#beginOn(node, fault));
        return () => {
          for (const end of ends) end?.();
        };
      }
    }
  }

  #beginOn(node: SimNode, { kind, amount }: TimedFault): End | undefined {
    const cluster = this.#cluster;
    const { name, process } = node;
    if (kind === 'kill' || kind === 'power' || kind === 'pause') return beginNodeFault(cluster, kind, node);
    if (process === undefined) return undefined;
    const { faults } = process.disk;
    switch (kind) {
      case 'clock-jump':
        process.clock.jumpWall(amount);
        return undefined;
      case 'slow-disk':
        faults.syncDelayMs += amount;
        return () => void (faults.syncDelayMs = Math.max(0, faults.syncDelayMs - amount));
      case 'full-disk':
        refuseOverwrites(process.disk);
        faults.full = true;
        return () => void (faults.full = false);
      case 'hung-disk':
        faults.syncDelayMs = Infinity;
        // A hung disk never completes its pending calls, so only a new process can continue.
        return () => {
          if (node.process !== process) return;
          cluster.crash(name, 'process');
          cluster.start(name);
        };
      default:
        throw new Fault('LAB_FAULT', `whole nodes cannot get the fault '${kind}'`, 'never');
    }
  }

  #cut(ways: readonly string[][]): End {
    const { fabric } = this.#cluster.network;
    const change = (by: number): void => {
      for (const [from = '', to = ''] of ways) {
        const count = (this.#cuts.get(`${from} ${to}`) ?? 0) + by;
        this.#cuts.set(`${from} ${to}`, count);
        if (count > 0) fabric.cut(from, to);
        else fabric.heal(from, to);
      }
    };
    change(1);
    return () => change(-1);
  }
}
