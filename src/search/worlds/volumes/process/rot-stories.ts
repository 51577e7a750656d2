/**
 * Scenarios in which a disk silently changes a block. No Pod, copy or snapshot may get that block, and its repair must be
 * reported. Pods and the checks after each scenario recognize a rotten page by its content (ledger.ts).
 */
import { takeSimClaimSnapshot } from './actions.ts';
import { settleAndCheckVolumes, simCopyFolderPath, waitUntilSimConditionsMet } from './checks.ts';
import type { SimVolumeClaim, VolumeProcessSim } from './claim.ts';
import { cutSimNodePower } from './faults.ts';
import { SIM_DISK_PAGE_BYTES, type SimFsFile } from './files.ts';
import { writeIdOfPageBytes } from './ledger.ts';
import type { SimVolumeMachine } from './node.ts';
import { readAndCheckVolumeSnapshot } from './snapshots.ts';
import { holdersOf, moveSimPodTo, NOTICED_MS, replicate } from './story-steps.ts';

/** The time within which a scrub reads every region of a small volume, and a writer is found to repair it. */
const SCRUBBED_MS = 1_000_000;
/** The time after a write within which its checksum is durable. */
const SETTLED_MS = 12_000;
/** Pages in one region that the Pod's own load does not write. */
const PAGE = 200;
const NEIGHBOUR = 201;

const dataFileOf = ({ disk }: SimVolumeMachine, { id }: SimVolumeClaim): SimFsFile =>
  disk.fileAt(`${simCopyFolderPath(id)}/data`)!;

const repairedBlocksOn = (sim: VolumeProcessSim, { name }: SimVolumeMachine, { id }: SimVolumeClaim): number =>
  sim.view(id)!.copies.find(({ node }) => node === name)?.damage?.repairedBlocks ?? 0;

function rot(sim: VolumeProcessSim, file: SimFsFile, page: number): void {
  sim.isHarmed = sim.hasRotted = true;
  file.rot(page * SIM_DISK_PAGE_BYTES + sim.prng.below(SIM_DISK_PAGE_BYTES));
}

async function untilRepaired(sim: VolumeProcessSim, file: SimFsFile, page: number): Promise<void> {
  const isRotten = (): boolean => writeIdOfPageBytes(page, file.pages.get(page)) < 0;
  await waitUntilSimConditionsMet(sim, () => (isRotten() ? `page ${page} is not repaired` : undefined), SCRUBBED_MS);
  await sim.sleep(NOTICED_MS);
}

async function commit(sim: VolumeProcessSim, { pod }: SimVolumeClaim, page: number): Promise<void> {
  await pod?.write(page, 1, sim.next());
  await pod?.device.writeBack?.();
}

/** Scenario: a block rots that nothing writes. A read or the scrub must find it, even if no Pod uses the volume. */
export async function rotAtRest(sim: VolumeProcessSim, claim: SimVolumeClaim): Promise<void> {
  await replicate(sim, claim);
  await commit(sim, claim, PAGE);
  const victim = sim.pick(holdersOf(sim, claim));
  const mayBeUnused = !sim.isAgent(victim.name) && sim.prng.chance(0.3);
  await moveSimPodTo(sim, claim, mayBeUnused ? undefined : sim.prng.chance(0.7) ? victim : sim.pick(sim.nodes));
  const before = repairedBlocksOn(sim, victim, claim);
  rot(sim, dataFileOf(victim, claim), PAGE);
  if (sim.prng.chance(0.6)) await claim.pod?.readAll();
  await untilRepaired(sim, dataFileOf(victim, claim), PAGE);
  sim.expectEqual(`the repaired blocks on ${victim.name}`, repairedBlocksOn(sim, victim, claim), before + 1);
}

/** Scenario: a block rots in a region that the Pod keeps writing, and then something makes the copies resync it. */
export async function rotInUse(sim: VolumeProcessSim, claim: SimVolumeClaim): Promise<void> {
  await replicate(sim, claim);
  const [victim, other] = holdersOf(sim, claim).toSorted(() => (sim.prng.chance(0.5) ? 1 : -1)) as [
    SimVolumeMachine,
    SimVolumeMachine,
  ];
  await moveSimPodTo(sim, claim, sim.prng.chance(0.8) ? victim : other);
  const then = sim.pick(['read', 'partial read', 'other away', 'kill', 'power', 'power of all', 'snapshot'] as const);
  await commit(sim, claim, PAGE);
  // If all copies lose power, nothing can tell a rotten block from a recent write.
  if (then === 'power of all') await sim.sleep(SETTLED_MS);
  await commit(sim, claim, NEIGHBOUR);
  rot(sim, dataFileOf(victim, claim), PAGE);
  await commit(sim, claim, NEIGHBOUR);
  if (then === 'partial read') await checkPartialRead(sim, claim, dataFileOf(other, claim));
  else if (then === 'snapshot') await takeSimClaimSnapshot(sim, claim, false);
  else if (then !== 'read') {
    sim.isCalm = false;
    if (then === 'kill') victim.killProcess();
    const away = { kill: [], 'other away': [other], power: [victim], 'power of all': sim.nodes }[then];
    const boots = away.map((node) => cutSimNodePower(sim, node));
    if (then === 'other away' && claim.pod?.node === victim.name) await commit(sim, claim, NEIGHBOUR);
    for (const boot of boots) boot();
    await sim.sleep(NOTICED_MS);
  }
  await commit(sim, claim, NEIGHBOUR);
  await claim.pod?.readAll();
  await untilRepaired(sim, dataFileOf(victim, claim), PAGE);
}

/** Reads the rotten page in sectors, and compares them with an intact copy. */
async function checkPartialRead(sim: VolumeProcessSim, { pod }: SimVolumeClaim, intact: SimFsFile): Promise<void> {
  const length = 512;
  for (let from = 0; from < SIM_DISK_PAGE_BYTES; from += length) {
    const sector = await pod!.device.ask({ type: 'read', at: PAGE * SIM_DISK_PAGE_BYTES + from, length });
    const isRight = sector?.equals(intact.pages.get(PAGE)!.subarray(from, from + length));
    if (isRight !== true) sim.fail('lost', `a read of ${length} bytes in page ${PAGE} returns damaged data`);
  }
}

/** Scenario: a block rots that only a snapshot holds. It must be fetched from another node. */
export async function rotInSnapshot(sim: VolumeProcessSim, claim: SimVolumeClaim): Promise<void> {
  await replicate(sim, claim);
  await commit(sim, claim, PAGE);
  await takeSimClaimSnapshot(sim, claim, false);
  const name = [...claim.snapshots.keys()].at(-1)!;
  await commit(sim, claim, PAGE);
  await settleAndCheckVolumes(sim);
  const victim = sim.pick(holdersOf(sim, claim));
  const { mark } = sim.record(claim.id)!.snapshots.find(({ id }) => id === name)!;
  const saved = victim.disk.fileAt(`${simCopyFolderPath(claim.id)}/cuts/${mark}/data`)!;
  const before = repairedBlocksOn(sim, victim, claim);
  rot(sim, saved, PAGE);
  if (sim.prng.chance(0.6)) await readAndCheckVolumeSnapshot(sim, { claim, name, node: victim });
  await untilRepaired(sim, saved, PAGE);
  sim.expectEqual(`the repaired blocks on ${victim.name}`, repairedBlocksOn(sim, victim, claim), before + 1);
}
