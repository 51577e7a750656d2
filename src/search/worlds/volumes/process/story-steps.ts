/** The steps that the scripted scenarios of the volume simulation share. */
import { settleAndCheckVolumes, waitUntilSimConditionsMet } from './checks.ts';
import type { SimVolumeClaim, VolumeProcessSim } from './claim.ts';
import type { SimVolumeMachine } from './node.ts';

/**
 * The time within which a volume process compares its copies with the volume records and the leader receives its
 * report.
 */
export const NOTICED_MS = 25_000;

export const holdersOf = (sim: VolumeProcessSim, { id }: SimVolumeClaim): SimVolumeMachine[] =>
  sim.record(id)!.copies.map(({ node }) => sim.node(node));

/** Moves the Pod to a node, where it writes and flushes. If `node` is undefined, the Pod is stopped. */
export async function moveSimPodTo(
  sim: VolumeProcessSim,
  claim: SimVolumeClaim,
  node: SimVolumeMachine | undefined,
): Promise<void> {
  claim.wantedOn = node?.name;
  const isMoved = (): boolean => (node === undefined ? claim.isSettled : claim.pod?.device.bytes === claim.bytes);
  await waitUntilSimConditionsMet(sim, () =>
    isMoved() ? undefined : `${claim.id} is not mounted on ${node?.name ?? 'no node'}`,
  );
  for (let count = 0; count < 3; count += 1) await claim.pod?.act(true);
}

export async function stopPods(sim: VolumeProcessSim): Promise<void> {
  for (const claim of sim.claims.values()) await moveSimPodTo(sim, claim, undefined);
}

/** Ensures that the volume has data and at least two copies. */
export async function replicate(sim: VolumeProcessSim, claim: SimVolumeClaim): Promise<void> {
  await moveSimPodTo(sim, claim, sim.node(claim.wantedOn ?? sim.pick(sim.nodes).name));
  if (holdersOf(sim, claim).length === 1) await sim.retry(() => sim.controller.order(claim.id, { add: '' }));
  await settleAndCheckVolumes(sim);
}

/** Notes that a copy is about to be changed without its process knowing. */
export function harm(sim: VolumeProcessSim): void {
  sim.isCalm = false;
  sim.isHarmed = true;
}
