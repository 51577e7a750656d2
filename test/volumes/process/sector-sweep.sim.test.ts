/**
 * Damages each file of a copy in each way, on simulated machines. A quick run takes one case for each kind of file. A long run
 * takes a sector of each page of each file, in all ways, with one copy and with two.
 */
import test from 'ava';
import { createSimHost } from '#src/lab/real/simulation/event-loop.ts';
import { createSimClaim } from '#src/search/worlds/volumes/process/actions.ts';
import { settleAndCheckVolumes } from '#src/search/worlds/volumes/process/checks.ts';
import type { SimVolumeClaim, VolumeProcessSim } from '#src/search/worlds/volumes/process/claim.ts';
import { VolumeProcessCluster } from '#src/search/worlds/volumes/process/cluster.ts';
import type { SimVolumeMachine } from '#src/search/worlds/volumes/process/node.ts';
import { PAGES_PER_REGION } from '#src/search/worlds/volumes/process/pod.ts';
import {
  checkCopyRebuilt,
  type CopyFileDamage,
  damageCopyFile,
  furnishSimCopy,
  listCopyFileDamage,
  lostPagesOf,
} from '#src/search/worlds/volumes/process/sector-stories.ts';
import { readAndCheckVolumeSnapshot } from '#src/search/worlds/volumes/process/snapshots.ts';
import { holdersOf, moveSimPodTo, NOTICED_MS } from '#src/search/worlds/volumes/process/story-steps.ts';
import { CHECKSUM_SLOT_BYTES } from '#src/volumes/process/checksums/checksum-page.ts';
import { isLong } from '#test/sim/seeds.ts';

const SECTOR_BYTES = 512;
const SECTORS_PER_PAGE = 8;

interface Scene {
  sim: VolumeProcessSim;
  claim: SimVolumeClaim;
  victim: SimVolumeMachine;
}

/** Plays a scenario on a volume that is the same in each call, and returns the violations. */
async function play(scenario: (scene: Scene) => Promise<void> | void): Promise<string[]> {
  const host = createSimHost();
  const sim = new VolumeProcessCluster<SimVolumeClaim>(host, {
    kind: 'process',
    seed: 1,
    nodes: 2,
    agents: 0,
    copies: 2,
    regions: 2,
    load: 'idle',
    hasFixedPorts: true,
    faults: [],
    actions: [],
  });
  const run = async (): Promise<void> => {
    const claim = await createSimClaim(sim);
    const victim = await furnishSimCopy(sim, claim);
    await moveSimPodTo(sim, claim, undefined);
    await scenario({ sim, claim, victim });
  };
  await sim.play(() => sim.settled('the story', sim.sleep(0).then(run), 7_200_000)).finally(() => host.close());
  return sim.violations.map(({ message }) => message);
}

const pageOf = (damage: CopyFileDamage): number | undefined =>
  'sector' in damage ? Math.floor(damage.sector / SECTORS_PER_PAGE) : undefined;

let listed: CopyFileDamage[] = [];
await play(({ claim, victim }) => void (listed = listCopyFileDamage(victim, claim)));

const groupOf = (damage: CopyFileDamage): string =>
  isLong ? `${damage.file} ${damage.kind} ${pageOf(damage)}` : damage.file.replaceAll(/\d+/g, '');
const sampled = [...Map.groupBy(listed, groupOf).values()].map((group, index) => group[(index * 7) % group.length]!);
const isLossOfData = (damage: CopyFileDamage): boolean => damage.file === 'data' && !('sector' in damage);
const cases = [...new Set([...sampled, ...listed.filter(isLossOfData)])];

/**
 * A zeroed `progress` is what a power cut leaves too, and a missing label, mirror or `checksums` what an earlier release does.
 * A zeroed sector of `data` may have had zeros.
 */
const isSilent = ({ file, kind }: CopyFileDamage): boolean =>
  (file === 'progress' && kind !== 'garbled' && kind !== 'unreadable') ||
  (file === 'data' && kind === 'zeroed') ||
  /^bookmark|^snapshot-manifests.*manifest$/.test(file) ||
  (kind === 'missing' && /label|mirror|manifests|^checksums$/.test(file));

/** Zeros have the hash 0, so the zeroed checksums of blocks without content are still right. */
function zeroesOnlyHashesOfZeros(damage: CopyFileDamage): boolean {
  if (damage.file !== 'checksums' || damage.kind !== 'zeroed') return false;
  const sectorOfSlot = (page: number): number => Math.floor((page * CHECKSUM_SLOT_BYTES) / SECTOR_BYTES);
  return !listed.some((one) => one.file === 'data' && 'sector' in one && sectorOfSlot(pageOf(one)!) === damage.sector);
}

/** Whether the damage is to the stored form of this page. */
function holdsPage(damage: CopyFileDamage, page: number, isLive: boolean): boolean {
  const [, region] = /^snapshots\/\d+\/(\d+)$/.exec(damage.file) ?? [];
  const isData = damage.file === 'data' || (!isLive && (region !== undefined || damage.file.endsWith('/data')));
  const own = pageOf(damage);
  return isData && (own === undefined || page === Number(region ?? 0) * PAGES_PER_REGION + own);
}

test('the swept copy has every kind of file', (t) => {
  const kinds = new Set(listed.map(({ file }) => file.replaceAll(/\d+/g, 'N')));
  for (const kind of ['regions', 'cuts/N/data', 'snapshots/N/N', 'bookmark/manifest']) t.true(kinds.has(kind), kind);
});

for (const [index, damage] of cases.entries()) {
  const what = `${'sector' in damage ? `sector ${damage.sector} of ` : ''}${damage.file} is ${damage.kind}`;
  // `progress` is never synced, so a power cut may leave no sector to damage.
  const losesPower = index % 2 === 0 && !(damage.file === 'progress' && damage.kind === 'garbled');

  if (isLong || index % 4 < 2 || isLossOfData(damage))
    test.serial(`with two copies, nothing is lost and the copy is rebuilt when ${what}`, async (t) => {
      const violations = await play(async ({ sim, claim, victim }) => {
        damageCopyFile(sim, { claim, victim, losesPower }, damage);
        await checkCopyRebuilt(sim, claim, victim);
        const repaired = sim.view(claim.id)!.copies[0]!.damage?.repairedBlocks ?? 0;
        sim.expect(repaired > 0 || isSilent(damage) || zeroesOnlyHashesOfZeros(damage), 'no repair is reported');
      });
      t.deepEqual(violations, []);
    });

  if (isLong || index % 4 >= 2 || damage.file.endsWith('data'))
    test.serial(`with one copy, only its own data is lost when ${what}`, async (t) => {
      const violations = await play(async ({ sim, claim, victim }) => {
        const other = holdersOf(sim, claim).find((node) => node !== victim)!;
        await sim.retry(() => sim.controller.order(claim.id, { remove: other.name }));
        await settleAndCheckVolumes(sim);
        damageCopyFile(sim, { claim, victim, losesPower }, damage);
        await sim.sleep(NOTICED_MS);
        if (isLossOfData(damage))
          return sim.expect(sim.view(claim.id)!.loss.startsWith('its data is gone'), 'the loss is not shown');
        const lost = await lostPagesOf(sim, claim);
        sim.expectEqual(
          'the other lost pages',
          lost.filter((page) => !holdsPage(damage, page, true)),
          [],
        );
        for (const [name, { isReleased }] of claim.snapshots) {
          if (isReleased) continue;
          const pages = await readAndCheckVolumeSnapshot(sim, { claim, name, node: victim, reportsLost: true });
          sim.expectEqual(
            `the other lost pages of ${name}`,
            pages.filter((page) => !holdsPage(damage, page, false)),
            [],
          );
        }
        if (damage.file !== 'data') await moveSimPodTo(sim, claim, victim);
      });
      t.deepEqual(violations, []);
    });
}
