/**
 * The operations that inject faults into simulated machines and their links. Simulations of a consensus group and of
 * complete nodes share them.
 */
import type { Replica } from '#src/consensus/replica/replica.ts';
import type { ExperimentLinks } from '#src/lab/measurement/links.ts';
import type { SimNodeClock } from '#src/sim/clock.ts';
import type { SimCluster } from '#src/sim/cluster.ts';
import type { SimDisk } from '#src/sim/disk.ts';
import type { FaultCondition, FaultTarget } from '#src/sim/fault-target.ts';
import type { ProcessWork } from '#src/sim/process-work.ts';
import { namedQuorumsOf } from '#src/sim/cores/quorums.ts';

const SUCCESSOR_POLL_MS = 10;

interface SimulatedMachines {
  sim: Pick<SimCluster, 'world' | 'keptDown' | 'onSpawn' | 'crash' | 'start'>;
  nodes: readonly string[];
  network: Record<'cut' | 'heal', (from: string, to: string) => void> & { isCut(from: string, to: string): boolean };
  links: ExperimentLinks;
  work?: ProcessWork | undefined;
  processOf: (node: string) => { clock: SimNodeClock; disk: SimDisk } | undefined;
  running: () => string[];
  leader: () => Replica | undefined;
}

interface MachineFaults {
  conditions: Map<FaultCondition['kind'], { amount: number; onEffect: () => void }>;
  hang?: PromiseWithResolvers<void> | undefined;
}

export function createMachineFaultTarget(parts: SimulatedMachines): FaultTarget {
  const { sim, nodes, network, links, work, processOf, running, leader } = parts;
  const machines = new Map(nodes.map((node): [string, MachineFaults] => [node, { conditions: new Map() }]));
  const apply = (node: string): void => {
    const machine = machines.get(node)!;
    work?.setPaused(node, machine.conditions.has('pause') && processOf(node) !== undefined);
    applyToProcess(machine, processOf(node));
  };
  sim.onSpawn = apply;
  return {
    nodes,
    nowMs: () => sim.world.nowMs(),
    after: (delayMs, fire) => void sim.world.after(delayMs, fire),
    isUp: (node) => processOf(node) !== undefined,
    crash(node, kind) {
      sim.keptDown.add(node);
      sim.crash(node, kind);
      work?.crash(node);
    },
    restart(node) {
      sim.keptDown.delete(node);
      sim.start(node);
    },
    setCondition({ kind, node, to }, amount, onEffect) {
      if (to === undefined) {
        const machine = machines.get(node)!;
        if (amount > 0) machine.conditions.set(kind, { amount, onEffect });
        else machine.conditions.delete(kind);
        return apply(node);
      }
      onEffect();
      if (kind !== 'mute') links.setFault(kind, { from: node, to }, amount);
      else if (amount === 0) network.heal(node, to);
      else if (!network.isCut(node, to)) network.cut(node, to);
    },
    roles: {
      pollMs: SUCCESSOR_POLL_MS,
      read(use) {
        const raft = leader()?.raft;
        use({
          leader: raft?.id,
          term: raft?.currentTerm ?? 0,
          voters: raft?.configuration.voters ?? [],
          electors: raft && namedQuorumsOf(raft)?.elect,
          running: running(),
        });
      },
    },
    jumpClock: (node, byMs) => processOf(node)?.clock.jumpWall(byMs),
    // A transfer that fails counts as a fault without effect.
    transferLeadership: (onEffect) =>
      void leader()
        ?.members.transferLeadership()
        .then(onEffect, () => undefined),
  };
}

function applyToProcess(machine: MachineFaults, process: ReturnType<SimulatedMachines['processOf']>): void {
  const { conditions } = machine;
  if (!conditions.has('hung-disk')) machine.hang?.resolve();
  machine.hang = conditions.has('hung-disk') ? (machine.hang ?? Promise.withResolvers()) : undefined;
  if (process === undefined) return;
  const { clock, disk } = process;
  conditions.get('pause')?.onEffect();
  if (conditions.has('pause')) clock.pause();
  else clock.resume();
  disk.faults.hang = machine.hang?.promise;
  disk.faults.syncDelayMs = conditions.get('slow-disk')?.amount ?? 0;
  // Every write is refused, as on real nodes. A log allocates its segments ahead, and would otherwise not notice for megabytes.
  disk.faults.full = disk.faults.refusesOverwrites = conditions.has('full-disk');
  disk.faults.onCall = (call) =>
    (call === 'write'
      ? conditions.get('full-disk')
      : (conditions.get('hung-disk') ?? conditions.get('slow-disk'))
    )?.onEffect();
}
