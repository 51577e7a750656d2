/**
 * Scenarios in which a disk damages one sector or one whole file of a copy, whichever that is, and in which a block is lost
 * on all copies. The files come from the folder's listing, so a new kind of file is covered without a change here.
 */
import { isKontikiError } from '#src/base/errors.ts';
import { isBackupSnapshot } from '#src/volumes/record.ts';
import { VOLUME_REGION_BYTES } from '#src/volumes/replication/messages.ts';
import {
  createSimClaimByCsi,
  deleteSimClaim,
  deleteSimClaimSnapshot,
  releaseSimClaimSnapshot,
  takeSimClaimSnapshot,
} from './actions.ts';
import { settleAndCheckVolumes, simCopyFolderPath, waitUntilSimConditionsMet } from './checks.ts';
import { SimVolumeClaim, type VolumeProcessSim } from './claim.ts';
import { cutSimNodePower } from './faults.ts';
import { SIM_DISK_PAGE_BYTES, SimFsFile } from './files.ts';
import { buildNumberedPages, writeIdOfPageBytes } from './ledger.ts';
import type { SimVolumeMachine } from './node.ts';
import { PAGES_PER_REGION } from './pod.ts';
import { isSimSnapshotLost, readAndCheckVolumeSnapshot } from './snapshots.ts';
import { harm, holdersOf, moveSimPodTo, NOTICED_MS, replicate } from './story-steps.ts';

const SECTOR_BYTES = 512;
/** The time that a scrub takes for a small volume. */
const SCRUB_PASS_MS = 340_000;
/** Pages that the Pod's own load does not write. */
const PAGES = [200, 201, 202, PAGES_PER_REGION + 200];

export const SECTOR_DAMAGE_KINDS = ['zeroed', 'garbled', 'unreadable'] as const;
export const FILE_DAMAGE_KINDS = ['emptied', 'missing'] as const;

/** `file` is relative to the folder of the copy. */
export type CopyFileDamage = { file: string } & (
  | { kind: (typeof SECTOR_DAMAGE_KINDS)[number]; sector: number }
  | { kind: (typeof FILE_DAMAGE_KINDS)[number] }
);

async function commit(sim: VolumeProcessSim, { pod }: SimVolumeClaim, pages: readonly number[]): Promise<void> {
  for (const page of pages) await pod?.write(page, 1, sim.next());
  await pod?.device.writeBack?.();
}

/** Removes all copies but one, and returns its node, on which the Pod then runs. */
async function keepOneCopy(sim: VolumeProcessSim, claim: SimVolumeClaim): Promise<SimVolumeMachine> {
  await replicate(sim, claim);
  const [first, ...others] = holdersOf(sim, claim) as [SimVolumeMachine, ...SimVolumeMachine[]];
  for (const { name } of others) await sim.retry(() => sim.controller.order(claim.id, { remove: name }));
  await moveSimPodTo(sim, claim, first);
  await settleAndCheckVolumes(sim);
  return first;
}

/** Gives a volume a copy with every kind of file: snapshots that it has fetched and taken, and a bookmark. */
export async function furnishSimCopy(sim: VolumeProcessSim, claim: SimVolumeClaim): Promise<SimVolumeMachine> {
  const { id } = claim;
  const first = await keepOneCopy(sim, claim);
  const snapshotAfter = async (pages: readonly number[], isBackup = false): Promise<string> => {
    await commit(sim, claim, pages);
    return await takeSimClaimSnapshot(sim, claim, isBackup);
  };
  await snapshotAfter(PAGES);
  await snapshotAfter(PAGES.slice(0, 1));
  await sim.retry(() => sim.controller.order(id, { add: '' }));
  await settleAndCheckVolumes(sim);
  await releaseSimClaimSnapshot(sim, claim, await snapshotAfter(PAGES.slice(1, 2), true));
  await snapshotAfter(PAGES.slice(1, 2));
  await snapshotAfter(PAGES.slice(0, 1));
  await commit(sim, claim, PAGES.slice(1));
  await settleAndCheckVolumes(sim);
  return holdersOf(sim, claim).find((node) => node !== first)!;
}

/** Lists the damage to each file of a copy, and to each of its sectors that is not all zeros. */
export function listCopyFileDamage({ disk }: SimVolumeMachine, { id }: SimVolumeClaim): CopyFileDamage[] {
  const below = (file: string): CopyFileDamage[] => {
    const found = disk.find(`${simCopyFolderPath(id)}/${file}`);
    if (!(found instanceof SimFsFile))
      return disk.namesIn(`${simCopyFolderPath(id)}/${file}`).flatMap((name) => below(file ? `${file}/${name}` : name));
    const all: CopyFileDamage[] = FILE_DAMAGE_KINDS.map((kind) => ({ file, kind }));
    for (const [index, page] of [...found.pages].toSorted(([a], [b]) => a - b))
      for (let at = 0; at < SIM_DISK_PAGE_BYTES; at += SECTOR_BYTES) {
        if (page.subarray(at, at + SECTOR_BYTES).every((byte) => byte === 0)) continue;
        const sector = (index * SIM_DISK_PAGE_BYTES + at) / SECTOR_BYTES;
        all.push(...SECTOR_DAMAGE_KINDS.map((kind) => ({ file, kind, sector })));
      }
    return all;
  };
  return below('');
}

/** Damages a file while the volume process is down. Its machine may lose power too. */
export function damageCopyFile(
  sim: VolumeProcessSim,
  { claim, victim, losesPower }: { claim: SimVolumeClaim; victim: SimVolumeMachine; losesPower: boolean },
  damage: CopyFileDamage,
): void {
  harm(sim);
  sim.hasRotted = true;
  const boot = losesPower ? cutSimNodePower(sim, victim) : undefined;
  if (!losesPower) victim.killProcess();
  const path = `${simCopyFolderPath(claim.id)}/${damage.file}`;
  const file = victim.disk.fileAt(path);
  if (damage.kind === 'missing') victim.disk.putBack(path, undefined);
  else if (!('sector' in damage)) file?.truncate(0);
  else if (damage.kind === 'unreadable')
    file?.unreadable.add(Math.floor((damage.sector * SECTOR_BYTES) / SIM_DISK_PAGE_BYTES));
  else {
    const bytes = Buffer.alloc(SECTOR_BYTES).map(() => (damage.kind === 'zeroed' ? 0 : sim.prng.below(256)));
    file?.overwrite(damage.sector * SECTOR_BYTES, bytes);
  }
  boot?.();
}

/** Waits for the scrub, and checks that the victim then has everything without the other copies. */
export async function checkCopyRebuilt(
  sim: VolumeProcessSim,
  claim: SimVolumeClaim,
  victim: SimVolumeMachine,
): Promise<void> {
  await sim.sleep(NOTICED_MS);
  await moveSimPodTo(sim, claim, victim);
  await sim.sleep(SCRUB_PASS_MS);
  await settleAndCheckVolumes(sim);
  for (const { name } of holdersOf(sim, claim).filter((node) => node !== victim))
    await sim.retry(() => sim.controller.order(claim.id, { remove: name }));
  await settleAndCheckVolumes(sim);
}

/** Scenario: any sector or file of a copy is damaged. Nothing that has a second copy may be lost. */
export async function damageAnyFile(sim: VolumeProcessSim, claim: SimVolumeClaim): Promise<void> {
  const furnished = claim.snapshots.size === 0 && sim.prng.chance(0.5) ? await furnishSimCopy(sim, claim) : undefined;
  await replicate(sim, claim);
  await commit(sim, claim, PAGES.slice(0, 1));
  const victim = furnished ?? sim.pick(holdersOf(sim, claim));
  const all = listCopyFileDamage(victim, claim);
  const file = sim.pick([...new Set(all.map((damage) => damage.file))]);
  const damage = sim.pick(all.filter((one) => one.file === file));
  sim.trace?.(`damage on ${victim.name}: ${JSON.stringify(damage)}`);
  damageCopyFile(sim, { claim, victim, losesPower: sim.prng.chance(0.5) }, damage);
  await endBackupsHeldOnlyBy(sim, claim, victim);
  await checkCopyRebuilt(sim, claim, victim);
}

/**
 * A copy that was added later does not fetch the snapshot of a running backup, so its saved blocks may exist once, and
 * cannot be repaired. The backup must get them as lost, never as other data, and the damage must end with the snapshot.
 */
async function endBackupsHeldOnlyBy(
  sim: VolumeProcessSim,
  claim: SimVolumeClaim,
  node: SimVolumeMachine,
): Promise<void> {
  for (const { id: name, nodes = [] } of sim.record(claim.id)!.snapshots) {
    const isRunning = isBackupSnapshot(name) && claim.snapshots.get(name)?.isReleased !== true;
    if (!isRunning || nodes.join() !== node.name) continue;
    await sim.sleep(NOTICED_MS);
    const read = (): Promise<number[]> => readAndCheckVolumeSnapshot(sim, { claim, name, node, reportsLost: true });
    await sim.retry(read, () => !isSimSnapshotLost(sim, claim, name));
    await deleteSimClaimSnapshot(sim, claim, name);
  }
}

/** Reads each page of an unused volume, and checks it. Returns those that fail. */
export async function lostPagesOf(sim: VolumeProcessSim, { id, ledger }: SimVolumeClaim): Promise<number[]> {
  const read = (): Promise<number[]> =>
    sim.server().process!.volumes.lend(id, async (volume) => {
      const lost: number[] = [];
      for (const page of ledger.pages.toSorted((a, b) => a - b)) {
        const data = await volume.read(page * SIM_DISK_PAGE_BYTES, SIM_DISK_PAGE_BYTES).catch((error: unknown) => {
          if (volume.hasEnded || !isKontikiError(error, 'VOLUME_FAILED')) throw error;
        });
        if (data === undefined) lost.push(page);
        else if (!ledger.possible(page).includes(writeIdOfPageBytes(page, data)))
          sim.fail('lost', `page ${page} of ${id} reads as ${writeIdOfPageBytes(page, data)}`);
      }
      return lost;
    });
  return (await sim.retry(read))!;
}

/** Scenario: a block is damaged on all copies. A move, a snapshot and a clone finish, and carry it as lost. */
export async function loseBlock(sim: VolumeProcessSim, claim: SimVolumeClaim): Promise<void> {
  const { id } = claim;
  const [page] = PAGES as [number];
  for (const name of [...claim.snapshots.keys()]) await deleteSimClaimSnapshot(sim, claim, name);
  const first = await keepOneCopy(sim, claim);
  await commit(sim, claim, PAGES);
  await moveSimPodTo(sim, claim, undefined);
  await sim.sleep(NOTICED_MS);
  harm(sim);
  sim.hasRotted = true;
  const file = first.disk.fileAt(`${simCopyFolderPath(id)}/data`)!;
  if (sim.prng.chance(0.5)) file.unreadable.add(page);
  else file.rot(page * SIM_DISK_PAGE_BYTES + 9);
  const name = await takeSimClaimSnapshot(sim, claim, false);
  await sim.retry(() => sim.controller.order(id, { add: '' }));
  const late = holdersOf(sim, claim).find((node) => node !== first)!;
  if (sim.prng.chance(0.5)) {
    await sim.sleep(sim.prng.below(8000));
    cutSimNodePower(sim, sim.pick([first, late]))();
  }
  const isMoved = (): boolean =>
    sim.record(id)!.copies.every(({ state }) => state === 'whole') && sim.record(id)!.snapshots[0]!.nodes!.length === 2;
  await waitUntilSimConditionsMet(
    sim,
    () => (isMoved() ? undefined : `the copy on ${late.name} is not filled`),
    800_000,
  );
  await sim.retry(() => sim.controller.order(id, { remove: first.name }));
  cutSimNodePower(sim, late)();
  await sim.sleep(NOTICED_MS);
  sim.expectEqual('the lost pages after a move', await lostPagesOf(sim, claim), [page]);
  const lostInSnapshot = await sim.retry(() =>
    readAndCheckVolumeSnapshot(sim, { claim, name, node: late, reportsLost: true }),
  );
  sim.expectEqual('the lost pages of the snapshot', lostInSnapshot, [page]);

  const bytes = Math.max(16 * VOLUME_REGION_BYTES, claim.bytes);
  const clone = new SimVolumeClaim(sim, { id: `pvc-${sim.next()}`, isBlock: claim.isBlock, bytes });
  const isRestore = sim.prng.chance(0.5);
  const volumeContentSource = {
    snapshot: isRestore ? { snapshotId: `${id}@${name}` } : null,
    volume: isRestore ? null : { volumeId: id },
  };
  await sim.retry(() => createSimClaimByCsi(sim, clone, { volumeContentSource }));
  clone.ledger.contents = claim.ledger.contents;
  sim.expectEqual('the lost pages of the clone', await lostPagesOf(sim, clone), [page]);
  await deleteSimClaim(sim, clone);

  const version = claim.ledger.begin(page, sim.next());
  await sim.retry(() =>
    sim.server().process!.volumes.lend(id, async (volume) => {
      await volume.write(page * SIM_DISK_PAGE_BYTES, buildNumberedPages(page, 1, version.value));
      await volume.flush();
    }),
  );
  claim.ledger.flushed(version);
  sim.expectEqual('the lost pages after a write', await lostPagesOf(sim, claim), []);
  await deleteSimClaimSnapshot(sim, claim, name);
}
