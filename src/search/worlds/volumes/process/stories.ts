/**
 * Scripted scenarios of the volume simulation: those that could legitimately lose data if combined with other faults,
 * or whose outcome is exactly known. Each starts from a healthy state, checks its own progress, and ends in a healthy
 * state again.
 */
import { MARKS_FILES } from '#src/volumes/process/folders.ts';
import { isBackupSnapshot } from '#src/volumes/record.ts';
import { describeVolumeLossIfNodeLeaves } from '#src/volumes/records/reports.ts';
import type { CommittedLogEntry } from '../../federation/log.ts';
import { createSimClaim, deleteSimClaim, growSimClaim, takeSimClaimSnapshot } from './actions.ts';
import { checkBadVolumeRequests, expectRejection } from './bad-requests.ts';
import { settleAndCheckVolumes, simCopyFolderPath, waitUntilSimConditionsMet } from './checks.ts';
import type { SimVolumeClaim, VolumeProcessSim } from './claim.ts';
import { cutSimNodePower } from './faults.ts';
import { SIM_DISK_PAGE_BYTES } from './files.ts';
import { SIM_VOLUMES_DIRECTORY, type SimVolumeMachine } from './node.ts';
import { loseQuorum, partition } from './partition-stories.ts';
import { rotAtRest, rotInSnapshot, rotInUse } from './rot-stories.ts';
import { damageAnyFile, loseBlock } from './sector-stories.ts';
import type { VolumeScenarioName } from './setup.ts';
import { readAndCheckVolumeSnapshot } from './snapshots.ts';
import { harm, holdersOf, moveSimPodTo, NOTICED_MS, replicate, stopPods } from './story-steps.ts';
import { crashWhileBusy, hangDisk } from './timed-stories.ts';

/** The time within which a volume copy that no volume record lists is removed. */
const FORGOTTEN_MS = 85_000;

/**
 * Backs up the cluster's state. It first waits until every volume copy is listed in a volume record, because an
 * unlisted copy would be rediscovered as a separate volume after a restore.
 */
async function backUp(sim: VolumeProcessSim): Promise<CommittedLogEntry[]> {
  const hasUnnamed = ({ name, disk }: SimVolumeMachine): boolean =>
    disk
      .namesIn(`${SIM_VOLUMES_DIRECTORY}/copies`)
      .some((id) => sim.record(id)?.copies.some(({ node }) => node === name) !== true);
  await waitUntilSimConditionsMet(sim, () =>
    sim.nodes.some(hasUnnamed) ? 'a node keeps a copy that no record names' : undefined,
  );
  return sim.backup();
}

/** Deletes the set-aside copies, as an administrator would. */
export async function discardQuarantinedVolumeCopies(sim: VolumeProcessSim, { id }: SimVolumeClaim): Promise<void> {
  for (const { node } of sim.view(id)!.setAside ?? [])
    await sim.retry(() => sim.controller.choose(sim.record(id)!, { discard: node }));
  sim.expectEqual('the copies that are still set aside', sim.view(id)!.setAside, undefined);
  await settleAndCheckVolumes(sim);
  for (const { name, disk } of sim.nodes)
    sim.expectEqual(`what is set aside on ${name}`, disk.namesIn(`${SIM_VOLUMES_DIRECTORY}/set-aside/${id}`), []);
}

async function loseFiles(sim: VolumeProcessSim, claim: SimVolumeClaim): Promise<void> {
  await replicate(sim, claim);
  if (sim.prng.chance(0.4)) await moveSimPodTo(sim, claim, undefined);
  const victim = sim.pick(holdersOf(sim, claim));
  const part = sim.pick(['', '', '/data']);
  harm(sim);
  const boot = sim.prng.chance(0.5) ? cutSimNodePower(sim, victim) : undefined;
  // A data file that vanishes alone is reported as damage.
  if (part !== '') sim.lostDataFiles.add(`${victim.name}/${claim.id}`);
  victim.disk.putBack(simCopyFolderPath(claim.id) + part, undefined);
  const shown = sim.view(claim.id)!.copies.find(({ node }) => node === victim.name)!;
  sim.expect(!shown.isThere || shown.isUnconfirmed === true, `${victim.name} confirms a copy whose files are gone`);
  await sim.sleep(sim.pick([0, 5000]));
  boot?.();
  await sim.sleep(NOTICED_MS);
}

/**
 * Scenario: the files of the only copy are deleted while they are open. The Pod continues, and a second copy saves the
 * data.
 */
async function loseOpenFiles(sim: VolumeProcessSim, claim: SimVolumeClaim): Promise<void> {
  const { id } = claim;
  const [holder, ...others] = holdersOf(sim, claim) as [SimVolumeMachine, ...SimVolumeMachine[]];
  for (const { name } of others) await sim.retry(() => sim.controller.order(id, { remove: name }));
  await moveSimPodTo(sim, claim, sim.pick(sim.nodes));
  const { pod } = claim;
  harm(sim);
  sim.mayLoseSnapshots = true;
  holder.disk.putBack(simCopyFolderPath(id), undefined);
  await sim.sleep(NOTICED_MS);
  await pod!.readAll();
  sim.expect(claim.pod === pod, `the Pod has lost ${id}, whose files were still open`);
  await sim.retry(() => sim.controller.order(id, { add: '' }));
}

/**
 * Scenario: the files of all copies are lost. The volume must not restart empty, and must continue when the files are
 * put back.
 */
async function loseAllFiles(sim: VolumeProcessSim, claim: SimVolumeClaim): Promise<void> {
  const { id } = claim;
  await moveSimPodTo(sim, claim, sim.pick(sim.nodes));
  await moveSimPodTo(sim, claim, undefined);
  const holders = holdersOf(sim, claim);
  const kept = sim.pick(holders);
  const image = kept.disk.image(simCopyFolderPath(id), 'backup');
  harm(sim);
  sim.mayLoseSnapshots = true;
  const restarts = sim.prng.chance(0.5);
  for (const node of holders) {
    if (restarts) node.killProcess();
    node.disk.putBack(simCopyFolderPath(id), undefined);
  }
  const waits = !restarts || sim.prng.chance(0.5);
  await sim.sleep(waits ? NOTICED_MS : 0);
  // A process that still had the files open may have saved the data. The check after the scenario compares it.
  if (!restarts && holders.length > 1 && !sim.view(id)!.loss.startsWith('its data is gone')) return;
  if (waits) {
    const { loss, copies } = sim.view(id)!;
    const isShown = loss.startsWith('its data is gone') && copies.some(({ isEmpty }) => isEmpty === true);
    sim.expect(isShown, `all files of ${id} are gone, and the view says '${loss}'`);
  }
  claim.wantedOn = sim.pick(sim.nodes).name;
  await sim.sleep(5000);
  sim.expect(claim.pod === undefined, `${id} is mounted, though all its files are gone`);
  await moveSimPodTo(sim, claim, undefined);
  for (const node of holders) node.disk.putBack(simCopyFolderPath(id), image);
  await sim.sleep(NOTICED_MS);
}

/** Scenario: a machine is rolled back to a snapshot of its disk, or the folder of one copy to a backup. */
async function rollBack(sim: VolumeProcessSim, claim: SimVolumeClaim): Promise<void> {
  const kind = sim.pick(['snapshot', 'snapshot', 'backup'] as const);
  await replicate(sim, claim);
  const victim = sim.pick(holdersOf(sim, claim));
  for (const other of sim.claims.values()) if (other !== claim && kind === 'snapshot') await replicate(sim, other);
  const path = kind === 'snapshot' ? SIM_VOLUMES_DIRECTORY : simCopyFolderPath(claim.id);
  await claim.pod?.act(false);
  const image = victim.disk.image(path, kind);
  await moveSimPodTo(sim, claim, sim.pick(sim.nodes));
  if (sim.prng.chance(0.3)) await takeSimClaimSnapshot(sim, claim, false);
  await sim.sleep(sim.pick([0, 12_000]));
  if (sim.prng.chance(0.3)) await moveSimPodTo(sim, claim, undefined);
  harm(sim);
  const boot = kind === 'snapshot' || sim.prng.chance(0.5) ? cutSimNodePower(sim, victim) : undefined;
  // The volume stays in use on another node meanwhile. It records only these new writes as missed by the rolled-back
  // copy. Without a server no Pod can move.
  const hasServer = sim.nodes.some((node) => node !== victim && !sim.isAgent(node.name));
  if (boot !== undefined && sim.prng.chance(0.6) && hasServer)
    await moveSimPodTo(sim, claim, sim.pick(sim.nodes.filter((node) => node !== victim)));
  victim.disk.putBack(path, image);
  for (const other of sim.claims.values()) other.rollBack(victim);
  boot?.();
  await sim.sleep(NOTICED_MS);
}

/** Scenario: `kontiki volume verify` compares the copies, even of a volume that is not in use. */
async function verify(sim: VolumeProcessSim, claim: SimVolumeClaim): Promise<void> {
  await replicate(sim, claim);
  const holders = holdersOf(sim, claim);
  if (sim.prng.chance(0.5)) await moveSimPodTo(sim, claim, undefined);
  await sim.retry(() => sim.controller.verify(sim.record(claim.id)!));
  await settleAndCheckVolumes(sim);
  const { verified, verifyRequest } = sim.view(claim.id)!;
  sim.expectEqual('the compared copies', verified?.nodes.toSorted(), holders.map(({ name }) => name).toSorted());
  sim.expectEqual('the answered request', [verified?.request, verified?.unreadable], [verifyRequest ?? 1, 0]);
}

/** Scenario: a copy that is behind and cannot be opened is set aside and rebuilt. */
export async function runUnreadableCopyScenario(
  sim: VolumeProcessSim,
  claim: SimVolumeClaim,
): Promise<SimVolumeMachine> {
  await replicate(sim, claim);
  const [victim, other] = holdersOf(sim, claim) as [SimVolumeMachine, SimVolumeMachine];
  await moveSimPodTo(sim, claim, other);
  harm(sim);
  const boot = cutSimNodePower(sim, victim);
  await moveSimPodTo(sim, claim, other);
  for (const name of MARKS_FILES)
    for (const slot of [0, SIM_DISK_PAGE_BYTES])
      victim.disk.fileAt(`${simCopyFolderPath(claim.id)}/${name}`)!.rot(slot + 20);
  boot();
  await settleAndCheckVolumes(sim);
  const setAside = sim.view(claim.id)!.setAside?.map(({ node }) => node);
  sim.expectEqual('the nodes with a copy that is set aside', setAside, [victim.name]);
  const use = sim.controller.choose(sim.record(claim.id)!, { use: victim.name });
  await expectRejection(sim, 'the use of a damaged copy', 'VOLUME_COPIES', use);
  return victim;
}

async function damageAndDiscard(sim: VolumeProcessSim, claim: SimVolumeClaim): Promise<void> {
  const victim = await runUnreadableCopyScenario(sim, claim);
  if (sim.prng.chance(0.6)) return await discardQuarantinedVolumeCopies(sim, claim);
  // A set-aside copy must be deleted together with its volume.
  await createSimClaim(sim);
  await deleteSimClaim(sim, claim);
  await sim.sleep(FORGOTTEN_MS);
  sim.expectEqual(
    'what is set aside of a deleted volume',
    victim.disk.namesIn(`${SIM_VOLUMES_DIRECTORY}/set-aside/${claim.id}`),
    [],
  );
}

/**
 * Scenario: the cluster is restored from a backup while all nodes are running. No volume loses data, not even a volume
 * that the backup lacks.
 */
async function restore(sim: VolumeProcessSim, claim: SimVolumeClaim): Promise<void> {
  const backup = await backUp(sim);
  if (sim.prng.chance(0.5)) await growSimClaim(sim, claim);
  if (sim.prng.chance(0.4)) await replicate(sim, claim);
  const created = sim.prng.chance(0.4) ? await createSimClaim(sim) : undefined;
  if (created !== undefined) await moveSimPodTo(sim, created, sim.pick(sim.nodes));
  await moveSimPodTo(sim, claim, sim.pick(sim.nodes));
  if (sim.prng.chance(0.4)) await moveSimPodTo(sim, claim, undefined);
  await settleAndCheckVolumes(sim);
  harm(sim);
  sim.restore(backup);
  sim.expect(sim.view(claim.id)!.loss.startsWith('not known'), 'a record of the earlier cluster is believed');
  await expectRejection(
    sim,
    'an order for such a record',
    'VOLUME_COPIES',
    sim.controller.order(claim.id, { add: '' }),
  );
  await settleAndCheckVolumes(sim);
  if (created !== undefined) sim.expect(sim.view(created.id)!.isFound === true, `${created.id} is not shown as found`);
  for (const { id } of sim.claims.values()) sim.expectEqual('what is set aside', sim.view(id)!.setAside, undefined);
}

/**
 * Scenario: the cluster is restored while the only node with the newest writes is unreachable, so the volume gets two
 * histories. Neither may be lost.
 */
async function fork(sim: VolumeProcessSim, claim: SimVolumeClaim): Promise<void> {
  const { id, ledger } = claim;
  await replicate(sim, claim);
  await stopPods(sim);
  const [ahead, ...others] = holdersOf(sim, claim).toSorted((a, b) => (a.name < b.name ? -1 : 1)) as [SimVolumeMachine];
  const rest = sim.nodes.filter((node) => node !== ahead);
  if (rest.every(({ name }) => sim.isAgent(name))) return;
  const backup = await backUp(sim);
  const common = ledger.contents;
  harm(sim);
  const boots = (others as SimVolumeMachine[]).map((node) => cutSimNodePower(sim, node));
  await moveSimPodTo(sim, claim, ahead);
  await moveSimPodTo(sim, claim, undefined);
  const first = ledger.contents;
  const boot = cutSimNodePower(sim, ahead);
  sim.restore(backup);
  ledger.contents = common;
  for (const start of boots) start();
  await sim.sleep(2000);
  await moveSimPodTo(sim, claim, sim.pick(rest));
  await moveSimPodTo(sim, claim, undefined);
  boot();
  await settleAndCheckVolumes(sim);
  const view = sim.view(id)!;
  sim.expectEqual(
    'the nodes with a copy that is set aside',
    view.setAside?.map(({ node }) => node),
    [ahead.name],
  );
  sim.expect(
    describeVolumeLossIfNodeLeaves(ahead.name, view).length > 0,
    `${ahead.name} may leave with a copy that is set aside`,
  );
  if (sim.prng.chance(0.7)) {
    harm(sim);
    await sim.retry(() => sim.controller.choose(sim.record(id)!, { use: ahead.name }));
    ledger.contents = first;
    await moveSimPodTo(sim, claim, sim.pick(sim.nodes));
    await settleAndCheckVolumes(sim);
    sim.expect(sim.view(id)!.setAside !== undefined, 'the history that was in use is not set aside');
  }
  await discardQuarantinedVolumeCopies(sim, claim);
}

/** Scenario: a copy that is added later fetches the snapshots, and keeps them when the first copy is removed. */
async function addLateCopy(sim: VolumeProcessSim, claim: SimVolumeClaim): Promise<void> {
  const { id } = claim;
  const order = (what: Parameters<typeof sim.controller.order>[1]): Promise<unknown> => sim.controller.order(id, what);
  const [first, ...others] = holdersOf(sim, claim) as [SimVolumeMachine, ...SimVolumeMachine[]];
  for (const { name } of others) await sim.retry(() => order({ remove: name }));
  await expectRejection(sim, 'the removal of the last copy', 'VOLUME_COPIES', order({ remove: first.name }));
  await expectRejection(sim, 'a second copy on one node', 'VOLUME_COPIES', order({ add: first.name }));
  for (let count = 0; count < 2; count += 1) {
    await moveSimPodTo(sim, claim, first);
    await takeSimClaimSnapshot(sim, claim, false);
  }
  await moveSimPodTo(sim, claim, first);
  if (sim.prng.chance(0.3)) await moveSimPodTo(sim, claim, undefined);
  const late = sim.pick(sim.nodes.filter((node) => node !== first));
  if (sim.prng.chance(0.5)) {
    await sim.sleep(FORGOTTEN_MS);
    sim.expect(late.disk.find(simCopyFolderPath(id)) === undefined, `${late.name} keeps a copy that no record names`);
  }
  late.disk.isFull = true;
  if (late.disk.namesIn(`${SIM_VOLUMES_DIRECTORY}/removed`).length === 0)
    await expectRejection(sim, 'a copy on a full disk', 'VOLUME_COPIES', order({ add: late.name }));
  late.disk.isFull = false;
  await sim.retry(() => order({ add: late.name }));
  await expectRejection(sim, 'the removal of the only copy in sync', 'VOLUME_COPIES', order({ remove: first.name }));
  if (sim.prng.chance(0.5)) await interruptFetch(sim, claim, late);
  await settleAndCheckVolumes(sim);
  await sim.retry(() => order({ remove: first.name }));
  await settleAndCheckVolumes(sim);
  await rotSnapshot(sim, claim, late);
}

/** Cuts the node's power while it is fetching a snapshot, or just after it has fetched the first one. */
async function interruptFetch(sim: VolumeProcessSim, { id }: SimVolumeClaim, node: SimVolumeMachine): Promise<void> {
  const isFetching = (): string | undefined => node.disk.namesIn(`${simCopyFolderPath(id)}/snapshots`)[0];
  for (let count = 0; count < 600 && isFetching() === undefined; count += 1) await sim.sleep(5);
  await sim.sleep(sim.prng.below(20));
  cutSimNodePower(sim, node)();
}

/** Checks that reading a damaged part of a fetched snapshot fails, and never returns the damaged data. */
async function rotSnapshot(sim: VolumeProcessSim, claim: SimVolumeClaim, node: SimVolumeMachine): Promise<void> {
  const snapshot = sim.record(claim.id)!.snapshots.findLast(({ id }) => !isBackupSnapshot(id))!;
  const folder = `${simCopyFolderPath(claim.id)}/snapshots/${snapshot.mark}`;
  const file = node.disk.fileAt(`${folder}/${node.disk.namesIn(folder).find((name) => name !== 'head')}`);
  if (file === undefined) return;
  sim.hasRotted = true;
  file.rot(SIM_DISK_PAGE_BYTES);
  const read = readAndCheckVolumeSnapshot(sim, { claim, name: snapshot.id, node });
  await expectRejection(sim, 'the read of a damaged snapshot', 'VOLUME_DAMAGED', read);
  file.rot(SIM_DISK_PAGE_BYTES);
}

/** Scenario: the writer's node has a long outage. Each kind of outage has its own recovery path. */
async function outage(sim: VolumeProcessSim, claim: SimVolumeClaim): Promise<void> {
  await replicate(sim, claim);
  const node = sim.node(claim.wantedOn!);
  const other = sim.pick(sim.nodes.filter((one) => one !== node));
  const problems = (): string => JSON.stringify(node.running!.log.problems.list());
  const kind = sim.pick(['isolated', 'killed', 'hung', 'bad release', 'full', 'unreadable'] as const);
  sim.isCalm = kind === 'bad release';
  if (kind === 'isolated' && !sim.nodes.every(({ name }) => name === node.name || sim.isAgent(name))) {
    sim.cutOff.all.add(node.name);
    claim.wantedOn = other.name;
    await waitUntilSimConditionsMet(sim, () =>
      claim.pod === undefined ? `${claim.id} does not fail over` : undefined,
    );
    await sim.sleep(sim.pick([1000, 70_000]));
    sim.cutOff.all.delete(node.name);
  } else if (kind === 'killed') {
    // The kubelet is kept idle, because the next volume process must remount the volume by itself.
    claim.isKubeletAway = true;
    const { device } = claim.pod!;
    node.killProcess();
    const isBack = (): boolean => (node.kernel.mounts.get(`/pods/${claim.id}`)?.device ?? device) !== device;
    await waitUntilSimConditionsMet(sim, () => (isBack() ? undefined : `${claim.id} is not mounted again`));
    claim.isKubeletAway = false;
  } else if (kind === 'hung') {
    const { clock } = node.process!.life;
    clock.pause();
    await sim.sleep(30_000);
    sim.expect(problems().includes('has not answered'), `a process hangs, and the problems are ${problems()}`);
    sim.expectEqual('what a hung process confirms', node.running!.client.storageReport().states, {});
    clock.resume();
  } else if (kind === 'bad release') {
    for (const isBroken of [true, false]) {
      node.isReleaseBroken = isBroken;
      node.stop();
      node.release += 1;
      node.start();
      await sim.sleep(3000);
      await moveSimPodTo(sim, claim, node);
    }
  } else if (kind === 'full') {
    sim.mayLoseSnapshots = sim.hasHadDiskFault = true;
    for (const { disk } of sim.nodes) disk.failing = { call: 'write', chance: 1 };
    await claim.pod?.act(true);
    await sim.sleep(10_000);
    for (const { disk } of sim.nodes) disk.failing = undefined;
  } else if (kind === 'unreadable') {
    sim.mayLoseSnapshots = sim.hasHadDiskFault = true;
    node.disk.failing = { call: 'names', chance: 0.3 };
    await sim.sleep(NOTICED_MS);
    node.disk.failing = undefined;
  }
}

/** Scenario: all volumes are deleted. All their space must be freed, and the volume processes must finally exit. */
async function deleteAll(sim: VolumeProcessSim): Promise<void> {
  const claims = [...sim.claims.values()];
  for (const claim of claims) await moveSimPodTo(sim, claim, sim.pick(sim.nodes));
  const held = claims.flatMap((claim) => holdersOf(sim, claim).map((node) => ({ node, id: claim.id })));
  for (const claim of claims) await deleteSimClaim(sim, claim);
  await sim.sleep(FORGOTTEN_MS);
  for (const { node, id } of held)
    sim.expect(
      node.disk.find(`${SIM_VOLUMES_DIRECTORY}/removed/${id}/data`) !== undefined,
      `${node.name} does not keep ${id} a day`,
    );
  for (const node of sim.nodes) {
    sim.expectEqual(`the copies on ${node.name}`, node.disk.namesIn(`${SIM_VOLUMES_DIRECTORY}/copies`), []);
    if (!sim.hasHadDiskFault) sim.expectEqual(`the open files on ${node.name}`, node.process?.openFiles.size, 0);
    node.disk.takenBytes = node.disk.freeBytes * 0.99;
  }
  await sim.sleep(NOTICED_MS);
  for (const { name, disk } of sim.nodes) {
    sim.expectEqual(`the removed copies on ${name}`, disk.namesIn(`${SIM_VOLUMES_DIRECTORY}/removed`), []);
    disk.takenBytes = 0;
  }
  const running = (): string | undefined => sim.nodes.find(({ process }) => process !== undefined)?.name;
  await waitUntilSimConditionsMet(sim, () => running() && `${running()} still runs a volume process`, 400_000);
  await createSimClaim(sim);
}

const COURSES: Record<VolumeScenarioName, (sim: VolumeProcessSim, claim: SimVolumeClaim) => Promise<void>> = {
  'lost-files': loseFiles,
  'all-files-lost': (sim, claim) => (sim.prng.chance(0.5) ? loseAllFiles(sim, claim) : loseOpenFiles(sim, claim)),
  rot: rotAtRest,
  'rot-in-use': rotInUse,
  'snapshot-rot': rotInSnapshot,
  'any-file-rot': damageAnyFile,
  'lost-block': loseBlock,
  partition,
  'lost-quorum': loseQuorum,
  'busy-crash': crashWhileBusy,
  'hung-disk': hangDisk,
  'roll-back': rollBack,
  verify,
  'damaged-head': damageAndDiscard,
  restore,
  fork,
  'late-copy': addLateCopy,
  outage,
  'bad-requests': async (sim, claim) => {
    await moveSimPodTo(sim, claim, sim.node('n1'));
    await settleAndCheckVolumes(sim);
    await sim.sleep(1000);
    await checkBadVolumeRequests(sim, claim);
  },
  'delete-all': deleteAll,
};

export async function runVolumeScenario(
  sim: VolumeProcessSim,
  story: VolumeScenarioName,
  claim: SimVolumeClaim,
): Promise<void> {
  await COURSES[story](sim, claim);
  await settleAndCheckVolumes(sim);
}
