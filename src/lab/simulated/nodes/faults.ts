/** The primitives of faults in the tier `nodes`. */
import type { InjectedFaultKind } from '#src/sim/fault-kinds.ts';
import type { FaultTarget } from '#src/sim/fault-target.ts';
import { createMachineFaultTarget } from '../machine-target.ts';
import type { ExperimentCluster } from './cluster.ts';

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

export const createNodeFaultTarget = ({ sim, links, replicas }: ExperimentCluster): FaultTarget =>
  createMachineFaultTarget({
    sim,
    nodes: [...sim.nodes, ...sim.agents].map(({ name }) => name),
    network: sim.network.fabric,
    links,
    processOf: (name) => sim.node(name).process,
    running: () => sim.nodes.filter(({ process }) => process?.stage === 'running').map(({ name }) => name),
    leader: () => replicas.leader()?.replica,
  });
