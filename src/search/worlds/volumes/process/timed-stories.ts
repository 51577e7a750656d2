/**
 * Scenarios that check how long a replicated volume is unavailable, with volumes of gigabytes and links of limited
 * bandwidth.
 */
import { createSimClaim, deleteSimClaim } from './actions.ts';
import { settleAndCheckVolumes, waitUntilSimConditionsMet } from './checks.ts';
import type { SimVolumeClaim, VolumeProcessSim } from './claim.ts';
import { cutSimNodePower } from './faults.ts';
import { bytesPerMsOf } from './network.ts';
import { PAGES_PER_REGION } from './pod.ts';
import { holdersOf, moveSimPodTo, NOTICED_MS, replicate } from './story-steps.ts';

const LARGE_REGIONS = 16 * 1024;
/** The promised time from the decision to move a volume until it is mounted. */
const MOUNTED_MS = 10_000;
/** The time for which a node must be silent before its volumes move. */
const SILENT_MS = 20_000;
/** The longest that a hung disk may delay a flush. */
const STALL_MS = 15_000;

export interface BusyCrash {
  /** The number of regions into each of which the Pod writes one page just before the crash. */
  regions: number;
  crash: 'kill' | 'power' | 'power of all';
}

/** Scenario: a large volume is written all over, and its writer crashes. It must be back soon, on a link of 100 Mbit/s. */
export async function crashWhileBusy(sim: VolumeProcessSim, _small: SimVolumeClaim, how?: BusyCrash): Promise<void> {
  const { regions, crash } = how ?? { regions: 300, crash: sim.pick(['kill', 'power', 'power of all'] as const) };
  const { network } = sim;
  const { bytesPerMs } = network;
  network.bytesPerMs = bytesPerMsOf(100);
  for (const { disk } of sim.nodes) disk.totalBytes = 1024 ** 4;
  const claim = await createSimClaim(sim, LARGE_REGIONS);
  await replicate(sim, claim);
  const writer = sim.pick(holdersOf(sim, claim));
  await moveSimPodTo(sim, claim, writer);
  const pod = claim.pod!;
  const step = Math.floor(LARGE_REGIONS / regions) * PAGES_PER_REGION;
  await Promise.all(Array.from({ length: regions }, (_, at) => pod.write(9 + at * step, 1, sim.next())));
  await pod.device.writeBack!();

  sim.isCalm = false;
  if (crash === 'kill') writer.killProcess();
  const boots = { kill: [], power: [writer], 'power of all': sim.nodes }[crash].map((node) =>
    cutSimNodePower(sim, node),
  );
  const next = crash === 'power' ? sim.nodes.find((node) => node !== writer && !sim.isAgent(node.name)) : undefined;
  if (next === undefined) for (const boot of boots) boot();
  else await sim.sleep(SILENT_MS);
  claim.wantedOn = (next ?? writer).name;
  const isDecided = (): boolean => claim.attachedTo === claim.wantedOn && (next ?? writer).process?.csi !== undefined;
  await waitUntilSimConditionsMet(sim, () => (isDecided() ? undefined : `${claim.id} is not attached`));
  const { sentBytes } = network;
  const isBack = (): boolean => claim.pod !== undefined && claim.pod !== pod;
  await waitUntilSimConditionsMet(sim, () => (isBack() ? undefined : `${claim.id} is not mounted again`), MOUNTED_MS);
  for (const boot of boots) boot();
  await settleAndCheckVolumes(sim);
  const sentMib = (network.sentBytes - sentBytes) / 1024 ** 2;
  sim.expect(sentMib < regions / 4, `${Math.round(sentMib)} MiB were sent for one page in each of ${regions} regions`);
  await deleteSimClaim(sim, claim);
  network.bytesPerMs = bytesPerMs;
}

/** Scenario: the disk of one copy hangs, usually that of the Pod's own node. The Pod must go on with the others. */
export async function hangDisk(sim: VolumeProcessSim, claim: SimVolumeClaim): Promise<void> {
  await replicate(sim, claim);
  const victim = sim.pick(holdersOf(sim, claim));
  await moveSimPodTo(sim, claim, sim.prng.chance(0.8) ? victim : sim.pick(sim.nodes));
  await settleAndCheckVolumes(sim);
  const pod = claim.pod!;
  sim.isCalm = false;
  const resume = victim.disk.hang();
  const hungMs = sim.world.nowMs();
  await pod.write(200, 1, sim.next());
  const isFlushed = await pod.device.writeBack!();
  await pod.readAll();
  const stallMs = Math.round(sim.world.nowMs() - hungMs);
  if (!isFlushed || pod.hasCrashed || stallMs > STALL_MS)
    sim.fail('liveness', `a hung disk on ${victim.name} has stopped the Pod of ${claim.id} for ${stallMs} ms`);
  await sim.sleep(NOTICED_MS);
  sim.expect(victim.running!.log.problems.list().length > 0, `${victim.name} does not report its hung disk`);
  resume();
}
