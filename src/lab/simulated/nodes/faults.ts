/** The operations by which a measurement injects faults into complete simulated nodes. */
import type { FaultTarget } from '#src/sim/fault-target.ts';
import { createMachineFaultTarget } from '../machine-target.ts';
import type { ExperimentCluster } from './cluster.ts';

export const createNodeFaultTarget = ({ sim, links, replicas, work }: ExperimentCluster): FaultTarget =>
  createMachineFaultTarget({
    sim,
    nodes: [...sim.nodes, ...sim.agents].map(({ name }) => name),
    network: sim.network.fabric,
    links,
    work,
    processOf: (name) => sim.node(name).process,
    running: () => sim.nodes.filter(({ process }) => process?.stage === 'running').map(({ name }) => name),
    leader: () => replicas.leader()?.replica,
  });
