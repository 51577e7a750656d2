/**
 * Detects when a simulated cluster drifts from the measurement's configuration: by themselves, nodes reconnect agents,
 * move the controllers and change the voters.
 */
import type { ExperimentRun, ExperimentRunAdaptations } from '#src/lab/measurement/experiment.ts';
import { serverOfAgent } from '#src/lab/measurement/nearness.ts';
import type { AgentStatus } from '#src/node/agent/agent.ts';
import type { ExperimentCluster } from './cluster.ts';

/** None of these moves is undone so soon. */
const LOOK_MS = 200;

/** Call it when the load begins. The result grows until the measured period ends. */
export function watchFields(
  cluster: ExperimentCluster,
  { world, variant }: ExperimentRun,
): Pick<ExperimentRunAdaptations, 'ceasedMs'> {
  const { sim, replicas } = cluster;
  const { actorsOn = 'leader' } = variant.settings;
  const servers = sim.agents.map(({ name }) => serverOfAgent(name, world));
  const countVoters = (): number | undefined => replicas.leader()?.replica.raft.configuration.voters.length;
  const voters = countVoters() ?? 0;
  const hasCeased = {
    voters: () => (countVoters() ?? voters) < voters,
    agentsVia: () =>
      sim.agents.some(({ process }, at) => {
        if (process?.stage !== 'running') return false;
        const { server }: Pick<AgentStatus, 'name' | 'server'> = process.node.status();
        return server !== undefined && server !== servers[at];
      }),
    actorsOn() {
      const host = cluster.actorsHost();
      if (actorsOn === 'leader' || host === undefined) return false;
      return actorsOn === 'follower' ? host === replicas.leader()?.id : host !== actorsOn;
    },
  };
  const found: ReturnType<typeof watchFields> = {};
  const beganMs = sim.world.nowMs();
  let nextMs = 0;
  sim.checks.push(() => {
    const atMs = sim.world.nowMs() - beganMs;
    if (atMs < nextMs || atMs > world.durationMs) return;
    nextMs = atMs + LOOK_MS;
    for (const field of ['voters', 'agentsVia', 'actorsOn'] as const)
      if (found.ceasedMs?.[field] === undefined && hasCeased[field]())
        (found.ceasedMs ??= {})[field] = Math.round(atMs);
  });
  return found;
}
