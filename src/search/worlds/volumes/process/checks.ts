/**
 * The final checks of the volume simulation: what must become true once the faults have ended, and what the disks must
 * then hold.
 */
import { Backoff } from '#src/base/backoff.ts';
import { isBackupSnapshot, isVolumeVerifyPending, volumeSnapshotsToKeep } from '#src/volumes/record.ts';
import { describeVolumeLossIfNodeLeaves } from '#src/volumes/records/reports.ts';
import { deleteSimClaimSnapshot } from './actions.ts';
import type { SimVolumeClaim, VolumeProcessSim } from './claim.ts';
import { writeIdOfPageBytes } from './ledger.ts';
import { SIM_VOLUMES_DIRECTORY, type SimVolumeMachine } from './node.ts';
import { isSimSnapshotLost, readAndCheckVolumeSnapshot } from './snapshots.ts';

/**
 * The time allowed for recovery. It covers a writer's timeout, a kubelet's timeout, and the pause between two repairs
 * of an unused volume.
 */
const HEAL_MS = 720_000;
const CALM_MS = 90_000;
const LOSSES = ['', 'the loss of', 'any node may be lost', 'any 2 nodes may be lost'];

export const simCopyFolderPath = (id: string): string => `${SIM_VOLUMES_DIRECTORY}/copies/${id}`;

/** Waits until `lacking` returns undefined. */
export async function waitUntilSimConditionsMet(
  sim: VolumeProcessSim,
  lacking: () => string | undefined,
  withinMs = CALM_MS,
): Promise<void> {
  const backoff = new Backoff({ firstMs: 100, maxMs: 3000 });
  for (let waitedMs = 0; ;) {
    const what = lacking();
    if (what === undefined) return;
    if (waitedMs >= withinMs) sim.fail('liveness', `after ${withinMs / 1000} s ${what}`);
    const pauseMs = backoff.fail();
    await sim.sleep(pauseMs);
    waitedMs += pauseMs;
  }
}

/** Waits until all volumes have converged, and checks them. No fault may be active. */
export async function settleAndCheckVolumes(sim: VolumeProcessSim, isBusy = (): boolean => false): Promise<void> {
  const claims = (): SimVolumeClaim[] => [...sim.claims.values()];
  const lacking = (): string | undefined =>
    claims()
      .map((claim) => claim.isReady && lackingOf(sim, claim))
      .find((what) => typeof what === 'string') ??
    (isBusy() ? 'an action has not ended' : undefined) ??
    sim.nodes.map((node) => lackingOn(sim, node)).find((what) => what !== undefined);
  for (let isProven = false; !isProven;) {
    await waitUntilSimConditionsMet(sim, lacking, sim.isCalm ? CALM_MS : HEAL_MS);
    // A replaced writer's Pod is made to read explicitly, because it has long been blocked on responses and would not
    // send more reads by itself.
    const pods = claims().map((claim) => claim.pod);
    for (const claim of claims()) claim.isPaused = true;
    await waitUntilSimConditionsMet(sim, () =>
      pods.some((pod) => pod?.isIdle === false) ? 'a Pod waits for a request' : undefined,
    );
    for (const pod of pods) await pod?.readAll();
    for (const pod of pods) await pod?.device.writeBack?.();
    isProven = claims().every(({ pod }, at) => pod === pods[at]) && lacking() === undefined;
    if (isProven) for (const claim of claims()) checkCopies(sim, claim);
    for (const claim of claims()) claim.isPaused = false;
  }
  for (const claim of claims()) await checkSnapshots(sim, claim);
  if (!sim.isCalm) sim.calmPeriod += 1;
  sim.isCalm = true;
  sim.isHarmed = false;
  sim.mayLoseSnapshots = false;
}

const mayHaveDamage = ({ hasRotted, hasHadDiskFault }: VolumeProcessSim): boolean => hasRotted || hasHadDiskFault;

function lackingOf(sim: VolumeProcessSim, claim: SimVolumeClaim): string | undefined {
  const { id, wantedOn } = claim;
  const record = sim.record(id);
  const view = sim.view(id);
  if (record === undefined || view === undefined) return `${id} has no record`;
  const shown = (what: string): string => `${id} ${what}: ${JSON.stringify(view)}`;
  if (!claim.isSettled) return shown(`is not mounted on ${wantedOn ?? 'no node'} alone`);
  if (wantedOn !== undefined && sim.node(wantedOn).programs.stateOf(id) !== 'acting') return shown('has a stopped Pod');
  if (record.writer !== wantedOn) return shown(`has the writer ${record.writer}`);
  if (record.cluster !== sim.clusterId) return shown('is not compared with its copies');
  if (record.copies.length < Math.min(record.wanted, sim.nodes.length)) return shown('lacks a copy');
  if (record.copies.length > record.wanted) return shown('has a surplus copy');
  for (const copy of view.copies) {
    const { node, state, isThere, lastSnapshots: _last, damage, ...troubles } = copy;
    if (damage !== undefined && !mayHaveDamage(sim) && !sim.lostDataFiles.has(`${node}/${id}`))
      sim.fail('answer', shown(`has damage on a good disk of ${node}`));
    if ((damage?.damagedBlocks ?? 0) > 0) return shown(`is not repaired on ${node}`);
    if (state !== 'whole' || !isThere || Object.keys(troubles).length > 0) return shown(`is not in order on ${node}`);
  }
  if (record.copies.some(({ state, isEmpty }) => state !== 'whole' || isEmpty)) return shown('has an outdated record');
  if (view.undecided !== undefined || view.isUnmounted !== undefined) return shown('is not in order');
  if (view.mismatch !== undefined) sim.fail('diverged', shown('has copies that differ'));
  if (isVolumeVerifyPending(record)) return shown('is not verified');
  if (record.discarded !== undefined) return shown('still has a discarded copy');
  const unknown = record.snapshots.find((one) => !claim.snapshots.has(one.id));
  if (unknown !== undefined) return `${id} has the snapshot ${unknown.id}, which nobody wants`;
  for (const { node } of record.copies) {
    const { disk, running } = sim.node(node);
    const held = running!.client.storageReport().states[id]?.copy?.cuts ?? [];
    const wanted = record.snapshots.flatMap((one) => (one.nodes?.includes(node) ? [one.id] : []));
    if (held.toSorted().join() !== wanted.toSorted().join())
      return shown(`has the snapshots ${held.join()} on ${node}`);
    // One extra folder is allowed, because the newest snapshot's files remain while older snapshots need them.
    const folders = ['cuts', 'snapshots'].flatMap((name) => disk.namesIn(`${simCopyFolderPath(id)}/${name}`));
    const isLeak = folders.length > wanted.length + Math.min(1, wanted.length);
    if (isLeak && !sim.hasHadDiskFault) return `${node} keeps the files of deleted snapshots of ${id}`;
  }
  return undefined;
}

function lackingOn(
  sim: VolumeProcessSim,
  { name, running, process, release, kernel, connected }: SimVolumeMachine,
): string | undefined {
  if (sim.claims.size === 0) return undefined;
  if (running === undefined || process?.csi === undefined) return `${name} has no volume process`;
  if (!connected.has(running.life)) return `${name} is not connected to its volume process`;
  // A node that has just connected does not know yet that it will replace its process.
  if (process.release !== release || running.client.storageReport().reportsCopies !== true)
    return `the process of ${name} is not of release ${release}`;
  const mayBeBlamed = mayHaveDamage(sim) || [...sim.lostDataFiles].some((copy) => copy.startsWith(`${name}/`));
  const isPast = (cause: string): boolean =>
    // oxlint-disable-next-line kontiki/no-message-matching -- an expectation of a test, which fails if the words change
    cause.includes('process exited') || (mayBeBlamed && cause.includes('keeps damaging'));
  const [problem] = running.log.problems.list().filter(({ cause }) => !isPast(cause));
  if (problem !== undefined) return `${name} has the problem '${problem.cause}'`;
  const written = [...sim.claims.values()].filter(({ wantedOn }) => wantedOn === name);
  const devices = [...kernel.devices.values()];
  if (devices.length > written.length) return `${name} has ${devices.length} FUSE mounts`;
  const remote = written.flatMap(({ id }) => sim.record(id)?.copies.filter(({ node }) => node !== name) ?? []).length;
  const links = sim.network.linksOf(name).length;
  return links === remote ? undefined : `${name} has ${links} links to ${remote} copies`;
}

/** Checks that the in-sync copies are equal and hold everything that was flushed. */
function checkCopies(sim: VolumeProcessSim, claim: SimVolumeClaim): void {
  const { id, ledger, pod } = claim;
  const record = sim.record(id)!;
  const files = record.copies.map(({ node }) => ({
    node,
    file: sim.node(node).disk.fileAt(`${simCopyFolderPath(id)}/data`),
  }));
  const pages = new Set([...ledger.pages, ...files.flatMap(({ file }) => [...(file?.pages.keys() ?? [])])]);
  pages.delete(0);
  for (const page of pages) {
    const possible = ledger.possible(page);
    const values = files.map(({ file }) => writeIdOfPageBytes(page, file?.pages.get(page)));
    const text = (): string => files.map(({ node }, at) => `${values[at]} on ${node}`).join(', ');
    if (!values.every((value) => possible.includes(value)))
      sim.fail('lost', `page ${page} of ${id} is ${text()}, and not ${possible.join(' or ')}`);
    // Copies may differ after a writer's crash until the next writer resyncs them, so compare them only while a Pod
    // runs.
    else if (pod !== undefined && values.some((value) => value !== values[0]))
      sim.fail('diverged', `page ${page} of ${id} is ${text()}`);
  }
  const view = sim.view(id)!;
  sim.expectEqual(`the size of ${id}`, view.bytes, claim.bytes);
  sim.expectEqual(`the writer of ${id}`, view.writer, claim.wantedOn);
  sim.expectEqual(`the number of snapshots of ${id}`, view.snapshots, record.snapshots.length || undefined);
  sim.expect(view.loss.startsWith(LOSSES[files.length]!), `with ${files.length} copies of ${id}: '${view.loss}'`);
  for (const { name } of sim.nodes) {
    const isOnly = files.length === 1 && files[0]!.node === name;
    const aside = view.setAside?.some(({ node }) => node === name) === true ? 1 : 0;
    const losses = aside + (isOnly ? 1 + volumeSnapshotsToKeep(record).length : 0);
    sim.expectEqual(`the number of losses without ${name}`, describeVolumeLossIfNodeLeaves(name, view).length, losses);
  }
  if (sim.isCalm && pod !== undefined)
    sim.expectEqual(`the number of writes to ${id} that hold memory`, pod.device.file?.lent.size, 0);
}

/** Reads each snapshot completely on one node, and as a diff on another. */
async function checkSnapshots(sim: VolumeProcessSim, claim: SimVolumeClaim): Promise<void> {
  const lost = [...claim.snapshots.keys()].filter((name) => isSimSnapshotLost(sim, claim, name));
  const shown = lost.filter((name) => !isBackupSnapshot(name));
  sim.expectEqual('the lost snapshots', (sim.view(claim.id)!.lostSnapshots ?? []).toSorted(), shown.toSorted());
  for (const name of lost) await deleteSimClaimSnapshot(sim, claim, name);
  const names = [...claim.snapshots].toSorted(([, a], [, b]) => a.order - b.order).map(([name]) => name);
  const holders = sim.record(claim.id)!.copies.map(({ node }) => sim.node(node));
  // A process that has just been restarted or upgraded may have a new port, which the other nodes learn at their next poll.
  if (names.length > 0 && !sim.setup.hasFixedPorts) await sim.sleep(1000);
  for (const [at, name] of names.entries()) {
    for (const node of new Set([...holders, sim.server()])) {
      if (sim.isAgent(node.name) && !holders.includes(node)) continue;
      const isFirst = node === holders[0] || at === 0;
      await readAndCheckVolumeSnapshot(sim, {
        claim,
        name,
        node,
        since: isFirst ? undefined : sim.pick(names.slice(0, at)),
      });
    }
  }
  const { entries } = await sim
    .server()
    .call<{ entries: { snapshot: { readyToUse: boolean } }[] }>('Controller/ListSnapshots', {
      sourceVolumeId: claim.id,
    });
  const listed = await sim.server().inNode(({ content }) => content.list(claim.id));
  sim.expectEqual('the listed snapshots', listed.map(({ id }) => id).toSorted(), names.toSorted());
  sim.expectEqual('the ready snapshots', entries.filter(({ snapshot }) => snapshot.readyToUse).length, names.length);
}
