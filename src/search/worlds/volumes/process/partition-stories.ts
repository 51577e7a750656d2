/**
 * Network partitions in the volume simulation: scenarios in which a machine must stop a Pod that uses a replicated
 * volume, and in which it must not.
 */
import { settleAndCheckVolumes, waitUntilSimConditionsMet } from './checks.ts';
import type { SimVolumeClaim, VolumeProcessSim } from './claim.ts';
import type { SimVolumeMachine } from './node.ts';
import { holdersOf, replicate } from './story-steps.ts';

/** A machine that is cut off cannot know that its frozen Pod has a successor, so it keeps it for six minutes. */
const KILLED_WITHIN_MS = 390_000;

export const PARTITION_CUTS = ['all', 'incoming', 'outgoing'] as const;
/** What happens to the volume process as the partition begins. */
export const PARTITION_PROCESS_FATES = ['runs', 'hangs', 'restarts', 'dies with its node', 'hands over'] as const;

export interface Partition {
  cut: (typeof PARTITION_CUTS)[number];
  process: (typeof PARTITION_PROCESS_FATES)[number];
}

/** Scenario: the Pod's machine is cut off, and the cluster fences it at once, as actors/node/volume-fencing.ts does. */
export async function partition(sim: VolumeProcessSim, claim: SimVolumeClaim, how?: Partition): Promise<void> {
  const { cut, process } = how ?? { cut: sim.pick(PARTITION_CUTS), process: sim.pick(PARTITION_PROCESS_FATES) };
  await replicate(sim, claim);
  const { id } = claim;
  const old = sim.node(claim.wantedOn!);
  const server = sim.nodes.find((node) => node !== old && !sim.isAgent(node.name));
  if (server === undefined) return;
  const holder = sim.pick(holdersOf(sim, claim).filter((node) => node !== old));
  const { clock } = old.process!.life;
  sim.isCalm = false;
  claim.isPaused = sim.prng.chance(0.5);
  if (process === 'hangs') clock.pause();
  if (process === 'dies with its node') old.stop();
  if (process === 'restarts' || process === 'dies with its node') old.killProcess();
  if (process === 'hands over') await handOver(sim, old);
  sim.cutOff[cut].add(old.name);

  for (const node of [server, holder])
    await sim.retry(() => node.call('Controller/ControllerUnpublishVolume', { volumeId: id, nodeId: old.name }));
  if (old.programs.stateOf(id) === 'acting') sim.fail('doubled', `the Pod of ${id} leaves the API, and still acts`);
  claim.wantedOn = holder.name;
  await waitUntilSimConditionsMet(sim, () => (holder.programs.stateOf(id) ? undefined : `${id} does not fail over`));
  if (sim.prng.chance(0.5))
    await waitUntilSimConditionsMet(
      sim,
      () => old.programs.stateOf(id) && `the old Pod of ${id} is not killed`,
      KILLED_WITHIN_MS,
    );
  sim.cutOff[cut].delete(old.name);
  if (process === 'hangs') clock.resume();
  old.start();
  claim.isPaused = false;
}

/** Upgrades a node, and returns when its old volume process has gone and the new one has claimed nothing yet. */
async function handOver(sim: VolumeProcessSim, node: SimVolumeMachine): Promise<void> {
  const { life } = node.process!;
  node.stop();
  node.release += 1;
  node.start();
  await new Promise((resolve) => life.onEnd.add(resolve));
  await sim.sleep(0);
}

/** Scenario: no node reaches the cluster, which stops no Pod. A cut of the links then freezes one until they return. */
export async function loseQuorum(sim: VolumeProcessSim, claim: SimVolumeClaim): Promise<void> {
  await replicate(sim, claim);
  const { name, programs } = sim.node(claim.wantedOn!);
  // The run stays calm, so each stopped Pod is a violation.
  for (const node of sim.nodes) sim.cutOff.cluster.add(node.name);
  await sim.sleep(70_000);
  sim.isCalm = false;
  // Without its kubelet, the Pod can act again only by a thaw.
  claim.isKubeletAway = true;
  sim.cutOff.links.add(name);
  await sim.sleep(15_000);
  sim.expectEqual('a Pod without its copies', programs.stateOf(claim.id), 'frozen');
  sim.cutOff.links.delete(name);
  await waitUntilSimConditionsMet(sim, () =>
    programs.stateOf(claim.id) === 'acting' ? undefined : `the Pod of ${claim.id} is not thawed`,
  );
  claim.isKubeletAway = false;
  sim.cutOff.cluster.clear();
  await settleAndCheckVolumes(sim);
}
