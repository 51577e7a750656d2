/**
 * Regression tests for bugs that the simulator's search found in the volume process, each as its shortest scenario on
 * simulated machines.
 */
import test from 'ava';
import { createSimHost } from '#src/lab/real/simulation/event-loop.ts';
import {
  createSimClaim,
  deleteSimClaim,
  takeSimClaimSnapshot,
  VOLUME_ACTION_HANDLERS,
} from '#src/search/worlds/volumes/process/actions.ts';
import { expectRejection } from '#src/search/worlds/volumes/process/bad-requests.ts';
import {
  settleAndCheckVolumes,
  simCopyFolderPath,
  waitUntilSimConditionsMet,
} from '#src/search/worlds/volumes/process/checks.ts';
import type { SimVolumeClaim, VolumeProcessSim } from '#src/search/worlds/volumes/process/claim.ts';
import { VolumeProcessCluster } from '#src/search/worlds/volumes/process/cluster.ts';
import { SIM_DISK_PAGE_BYTES } from '#src/search/worlds/volumes/process/files.ts';
import { buildNumberedPages, writeIdOfPageBytes } from '#src/search/worlds/volumes/process/ledger.ts';
import type { SimVolumeMachine } from '#src/search/worlds/volumes/process/node.ts';
import { bytesPerMsOf } from '#src/search/worlds/volumes/process/network.ts';
import {
  partition,
  PARTITION_CUTS,
  PARTITION_PROCESS_FATES,
} from '#src/search/worlds/volumes/process/partition-stories.ts';
import { PAGES_PER_REGION } from '#src/search/worlds/volumes/process/pod.ts';
import type { VolumeProcessSimSetup } from '#src/search/worlds/volumes/process/setup.ts';
import {
  runUnreadableCopyScenario,
  runVolumeScenario,
  discardQuarantinedVolumeCopies,
} from '#src/search/worlds/volumes/process/stories.ts';
import { moveSimPodTo } from '#src/search/worlds/volumes/process/story-steps.ts';
import { crashWhileBusy } from '#src/search/worlds/volumes/process/timed-stories.ts';

const SETUP: VolumeProcessSimSetup = {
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
};

interface Scene {
  sim: VolumeProcessSim;
  claim: SimVolumeClaim;
  /** The two nodes that have a copy of the volume. The Pod runs on n1. */
  n1: SimVolumeMachine;
  n2: SimVolumeMachine;
}

/** Defines a test whose scenario begins with an idle Pod. After the scenario, the system must recover completely. */
function story(title: string, play: (scene: Scene) => Promise<void>, agents = 0): void {
  test.serial(title, async (t) => {
    const host = createSimHost();
    t.teardown(() => host.close());
    const sim = new VolumeProcessCluster<SimVolumeClaim>(host, { ...SETUP, agents });
    const run = async (): Promise<void> => {
      const claim = await createSimClaim(sim);
      const [n1, n2] = sim.nodes as [SimVolumeMachine, SimVolumeMachine];
      await moveSimPodTo(sim, claim, n1);
      await settleAndCheckVolumes(sim);
      await sim.sleep(15_000);
      sim.isCalm = false;
      await play({ sim, claim, n1, n2 });
      await settleAndCheckVolumes(sim);
    };
    await sim.play(() => sim.settled('the story', sim.sleep(0).then(run), 7_200_000));
    t.deepEqual(sim.violations, []);
  });
}

/** Resolves as soon as `holds` returns true. It checks every 0.1 ms of simulated time. */
async function moment(sim: VolumeProcessSim, holds: () => boolean): Promise<void> {
  while (!holds()) await sim.sleep(0.1);
}

function reboot(node: SimVolumeMachine): void {
  node.losePower(1);
  node.start();
}

function upgrade(node: SimVolumeMachine): void {
  node.stop();
  node.release += 1;
  node.start();
}

story('a flush covers a discard that waits for an earlier write', async ({ sim, claim }) => {
  const pod = claim.pod!;
  for (const value of [sim.next(), sim.next(), 0]) await pod.write(1, 1, value);
  await pod.device.writeBack!();
});

for (const call of ['read', 'write'] as const)
  story(`a failed ${call} of the checksums does not end the process`, async ({ sim, claim, n2 }) => {
    for (const page of [1, PAGES_PER_REGION + 1]) await claim.pod!.write(page, 1, sim.next());
    await moveSimPodTo(sim, claim, undefined);
    sim.hasHadDiskFault = true;
    n2.disk.failing = { call, chance: 1 };
    await sim.sleep(20_000);
    n2.disk.failing = undefined;
  });

story('a process whose disk has failed for a while does not count as hung afterwards', async ({ sim, n2 }) => {
  n2.disk.failing = { call: 'names', chance: 1 };
  await sim.sleep(40_000);
  n2.disk.failing = undefined;
});

story('a failed stat does not make a copy count as deleted', async ({ sim, n2 }) => {
  sim.trace = (line) => sim.expect(!line.includes('deleted or replaced'), line);
  n2.disk.failing = { call: 'names', chance: 0.2 };
  await sim.sleep(120_000);
  n2.disk.failing = undefined;
});

story('the copies outlive the first power cut of all machines', async ({ sim }) => {
  sim.nodes.forEach(reboot);
  await sim.sleep(1000);
});

story('a volume that was unstaged is not mounted again after a power cut', async ({ sim, claim, n1 }) => {
  // The next process syncs the folder, which makes the list that includes this volume durable.
  n1.killProcess();
  await settleAndCheckVolumes(sim);
  sim.isCalm = false;
  await moveSimPodTo(sim, claim, undefined);
  reboot(n1);
  await sim.sleep(5000);
  sim.expectEqual('the mounts', [...n1.kernel.mounts.keys()], []);
});

story('a volume that was unstaged at the second attempt is not mounted again after a power cut', async (scene) => {
  const { sim, claim, n1 } = scene;
  claim.wantedOn = undefined;
  await moment(sim, () => n1.kernel.mounts.size === 0);
  n1.disk.failing = { call: 'names', chance: 1 };
  await sim.sleep(500);
  n1.disk.failing = undefined;
  await moveSimPodTo(sim, claim, undefined);
  reboot(n1);
  await sim.sleep(5000);
  sim.expectEqual('the mounts', [...n1.kernel.mounts.keys()], []);
});

story('a volume that was lent to a process is released after its crash', async ({ sim, claim, n1 }) => {
  await moveSimPodTo(sim, claim, undefined);
  n1.process!.volumes.lend(claim.id, () => new Promise(() => undefined)).catch(() => undefined);
  await sim.sleep(1000);
  n1.killProcess();
});

story(
  'a server repairs its copy of an unused volume from the one on an agent',
  async ({ sim, claim, n1, n2 }) => {
    await moveSimPodTo(sim, claim, n2);
    sim.cutOff.links.add(n1.name);
    await moveSimPodTo(sim, claim, n2);
    await moveSimPodTo(sim, claim, undefined);
    sim.cutOff.links.clear();
  },
  1,
);

story('a volume that is staged while a successor starts is not lost in the handover', async ({ sim, claim, n1 }) => {
  await moveSimPodTo(sim, claim, undefined);
  claim.isKubeletAway = true;
  upgrade(n1);
  await sim.sleep(40);
  const request = { volumeId: claim.id, stagingTargetPath: '/early', volumeCapability: claim.capability };
  await n1.call('Node/NodeStageVolume', request).catch((error: unknown) => sim.failed(error));
  await sim.sleep(2000);
  sim.expect(![...n1.kernel.devices.values()].some(({ isAborted }) => isAborted), 'a dead device is left');
  await n1.call('Node/NodeUnstageVolume', request);
  claim.isKubeletAway = false;
});

story('a handover that a stalled volume fails leaves all volumes usable, and is repeated', async (scene) => {
  const { sim, claim, n1 } = scene;
  const idle = await createSimClaim(sim);
  await moveSimPodTo(sim, idle, n1);
  await sim.sleep(15_000);
  const { process } = n1;
  await claim.pod!.write(1, 1, sim.next());
  upgrade(n1);
  await sim.sleep(40);
  sim.cutOff.all.add(n1.name);
  await sim.sleep(25_000);
  sim.cutOff.all.clear();
  sim.expect(n1.process === process, 'the handover has succeeded although a write is not synced');
  for (const { id, pod } of [claim, idle]) {
    await pod!.write(2, 1, sim.next());
    sim.expect(!pod!.hasCrashed, `a write to ${id} fails after the handover has failed`);
  }
  await waitUntilSimConditionsMet(sim, () => (n1.process === process ? 'the handover is not repeated' : undefined));
});

story('a volume process that stays on the earlier release is a problem of its node', async ({ sim, n1 }) => {
  const problems = (): string[] => n1.running!.log.problems.list().map(({ cause }) => cause);
  n1.isReleaseBroken = true;
  upgrade(n1);
  await sim.sleep(125_000);
  sim.expectEqual('the problems', problems(), ['the volume process has not handed over to this release']);
  n1.isReleaseBroken = false;
  upgrade(n1);
});

story('a volume that a successor cannot claim is mounted anew', async ({ sim, claim, n1 }) => {
  const { process } = n1;
  const { generation } = sim.record(claim.id)!;
  upgrade(n1);
  await moment(sim, () => n1.process !== process && n1.process?.csi !== undefined);
  const answer = sim.controller.answer.bind(sim.controller);
  sim.controller.answer = (node, question) =>
    'change' in question ? Promise.reject(new Error('the store is full')) : answer(node, question);
  await sim.sleep(3000);
  sim.expectEqual('the generation', sim.record(claim.id)!.generation, generation);
  sim.controller.answer = answer;
});

story('a snapshot that is taken again after a crash has one content', async ({ sim, claim, n1, n2 }) => {
  const taking = takeSimClaimSnapshot(sim, claim, false);
  const cuts = `${simCopyFolderPath(claim.id)}/cuts`;
  await moment(sim, () => n2.disk.namesIn(cuts).some((mark) => n2.disk.fileAt(`${cuts}/${mark}/head`)));
  n1.killProcess();
  await taking;
});

story('a second attempt to fill a volume does not clear what the first has finished', async ({ sim, n1 }) => {
  const volume = { id: 'filled', bytes: 1024 ** 2, copies: 1, node: 'n1' };
  const fill = (value: number): Promise<void> =>
    n1.inNode(({ content }) =>
      content.fill(
        volume,
        (async function* () {
          await sim.sleep(2000);
          yield { offset: SIM_DISK_PAGE_BYTES, bytes: buildNumberedPages(1, 1, value) };
        })(),
      ),
    );
  const first = fill(7);
  await sim.sleep(1000);
  await expectRejection(sim, 'the second attempt', 'VOLUME_FILLED', fill(8));
  await first;
  sim.expectEqual(
    'the content',
    writeIdOfPageBytes(1, n1.disk.fileAt(`${simCopyFolderPath('filled')}/data`)!.pages.get(1)),
    7,
  );
});

story('the snapshot for a clone that is not being filled is deleted', async ({ claim, n1 }) => {
  await n1.inNode(({ content }) => content.snapshot(claim.id, 'clone-pvc-gone'));
});

story('a snapshot is deleted through a process that has not heard of it yet', async ({ claim, n1, n2 }) => {
  await n1.call('Controller/CreateSnapshot', { sourceVolumeId: claim.id, name: 'brief' });
  await n2.call('Controller/DeleteSnapshot', { snapshotId: `${claim.id}@brief` });
});

story('the scrub reads each of two regions', async ({ sim, claim, n2 }) => {
  for (const page of [1, PAGES_PER_REGION + 1]) await claim.pod!.write(page, 1, sim.next());
  await moveSimPodTo(sim, claim, undefined);
  // The next writer settles both regions, which then get their checksums.
  await takeSimClaimSnapshot(sim, claim, false);
  await sim.sleep(25_000);
  const file = n2.disk.fileAt(`${simCopyFolderPath(claim.id)}/data`)!;
  const offsets = new Set<number>();
  const read = file.read.bind(file);
  file.read = (into, at) => {
    offsets.add(at);
    return read(into, at);
  };
  await waitUntilSimConditionsMet(sim, () => (offsets.size < 2 ? 'a region is not read' : undefined), 400_000);
});

story('a volume that was deleted just before a recovery of the cluster does not come back', async ({ sim, claim }) => {
  await createSimClaim(sim);
  await deleteSimClaim(sim, claim);
  await sim.sleep(3000);
  sim.restore(sim.backup());
  await sim.sleep(90_000);
  sim.expectEqual('the record of the deleted volume', sim.record(claim.id), undefined);
});

story('the copies of a volume that is deleted while it is still served are removed', async ({ sim, claim }) => {
  // Create a second volume that outlives the first, so that the deletion is the last change in the cluster.
  await createSimClaim(sim);
  await settleAndCheckVolumes(sim);
  sim.isCalm = false;
  // The file server of a shared volume also outlives its last Pod, and may outlive the volume.
  await sim.server().call('Controller/DeleteVolume', { volumeId: claim.id });
  await sim.sleep(15_000);
  await deleteSimClaim(sim, claim);
  await sim.sleep(30_000);
  const holders = sim.nodes.filter(({ disk }) => disk.fileAt(`${simCopyFolderPath(claim.id)}/data`) !== undefined);
  sim.expectEqual('the nodes that still have a copy', holders.map(({ name }) => name).join(), '');
});

story('a copy that was discarded does not come back after a power cut', async ({ sim, claim }) => {
  await runUnreadableCopyScenario(sim, claim);
  await discardQuarantinedVolumeCopies(sim, claim);
  sim.isCalm = false;
  sim.nodes.forEach(reboot);
  await settleAndCheckVolumes(sim);
  sim.expectEqual('what is set aside', sim.view(claim.id)!.setAside, undefined);
});

story(
  'a Pod that is fenced in a burst of writes can write no more, and its successor has all flushed data',
  async ({ sim, claim }) => {
    const fenced = claim.pod!;
    await fenced.act(true);
    void fenced.burst();
    await VOLUME_ACTION_HANDLERS['fence-pod'](sim, claim);
    while (claim.pod === undefined) await sim.sleep(100);
    sim.expect(fenced.hasCrashed && fenced.isReplaced, 'the old Pod still has its volume');
    await fenced.act(true);
  },
);

story('a volume is trimmed within an hour although it has the snapshot of a backup', async ({ sim, claim, n1 }) => {
  sim.expect(!claim.isBlock, 'the claim has no file system');
  await takeSimClaimSnapshot(sim, claim, true);
  await sim.sleep(3_600_000);
  sim.expectEqual('the number of trims', n1.kernel.trims.length, 1);
});

for (const [crash, title] of [
  ['kill', 'its process is killed'],
  ['power', 'its node loses power'],
  ['power of all', 'all nodes lose power'],
] as const)
  story(`a large volume that was written all over is mounted within 10 s over a slow link after ${title}`, (scene) =>
    crashWhileBusy(scene.sim, scene.claim, { regions: 1000, crash }),
  );

story("a bulk writer on a slow link keeps its copies, and does not delay another volume's commits", async (scene) => {
  const { sim, claim, n1 } = scene;
  const bulk = await createSimClaim(sim, 64);
  await moveSimPodTo(sim, bulk, n1);
  await settleAndCheckVolumes(sim);
  sim.network.bytesPerMs = bytesPerMsOf(10);
  const { revision } = sim.record(bulk.id)!;
  const writes = Array.from({ length: 160 }, (_, at) => bulk.pod!.write(64 + at * 64, 64, sim.next()));
  for (let count = 0; count < 20; count += 1) {
    await sim.sleep(1000);
    const startMs = sim.world.nowMs();
    await claim.pod!.act(true);
    const tookMs = sim.world.nowMs() - startMs;
    sim.expect(tookMs < 300, `a commit took ${tookMs} ms`);
  }
  await Promise.all(writes);
  await bulk.pod!.device.writeBack!();
  sim.expectEqual('the revision of the record', sim.record(bulk.id)!.revision, revision);
});

story('a volume whose copies do not respond does not delay the mount of another', async ({ sim, claim, n1, n2 }) => {
  const other = await createSimClaim(sim);
  await moveSimPodTo(sim, other, n1);
  await sim.controller.order(claim.id, { remove: n1.name });
  await settleAndCheckVolumes(sim);
  sim.isCalm = false;
  claim.isKubeletAway = other.isKubeletAway = true;
  sim.cutOff.links.add(n2.name);
  n1.killProcess();
  await sim.sleep(10_000);
  sim.expect(n1.kernel.mounts.get(`/pods/${other.id}`)?.device.isAborted === false, `${other.id} is not mounted`);
  sim.cutOff.links.clear();
  claim.isKubeletAway = other.isKubeletAway = false;
});

test.serial('a deleted data file excuses damage on its own disk, and planted damage on another is found', async (t) => {
  const host = createSimHost();
  t.teardown(() => host.close());
  const sim = new VolumeProcessCluster<SimVolumeClaim>(host, SETUP);
  const run = async (): Promise<void> => {
    const claim = await createSimClaim(sim);
    await settleAndCheckVolumes(sim);
    for (let tries = 0; sim.lostDataFiles.size === 0 && tries < 20; tries += 1) {
      sim.isCalm = false;
      await runVolumeScenario(sim, 'lost-files', claim);
    }
    t.is(sim.lostDataFiles.size, 1);
    const good = sim.nodes.find(({ name }) => !sim.lostDataFiles.has(`${name}/${claim.id}`))!;
    await moveSimPodTo(sim, claim, good);
    await claim.pod!.write(200, 1, sim.next());
    await claim.pod!.device.writeBack!();
    t.deepEqual(sim.violations, []);
    // The planted bug: a block changes on a disk that the run has not harmed.
    good.disk.fileAt(`${simCopyFolderPath(claim.id)}/data`)!.rot(200 * SIM_DISK_PAGE_BYTES);
    await claim.pod!.readAll();
    await sim.sleep(15_000);
    await settleAndCheckVolumes(sim);
  };
  await sim.play(() => sim.settled('the story', sim.sleep(0).then(run), 7_200_000));
  t.regex(sim.violations[0]?.message ?? '', /has damage on a good disk/);
});

story('a disk that keeps damaging blocks becomes a problem, also after a restart', async ({ sim, claim, n1 }) => {
  const problems = (): string => JSON.stringify(n1.running!.log.problems.list());
  sim.hasRotted = true;
  await claim.pod!.write(200, 1, sim.next());
  for (let count = 0; count < 3; count += 1) {
    sim.expectEqual('the problems', problems(), '[]');
    await claim.pod!.device.writeBack!();
    n1.disk.fileAt(`${simCopyFolderPath(claim.id)}/data`)!.rot(200 * SIM_DISK_PAGE_BYTES);
    await claim.pod!.readAll();
    await sim.sleep(15_000);
  }
  reboot(n1);
  await sim.sleep(30_000);
  sim.expect(problems().includes('keeps damaging volume data: 3 repairs'), `the problems are ${problems()}`);
});

story('a block that is damaged on all copies becomes a problem until it is overwritten', async (scene) => {
  const { sim, claim, n1 } = scene;
  sim.hasRotted = true;
  await claim.pod!.write(200, 1, sim.next());
  await claim.pod!.device.writeBack!();
  for (const { disk } of sim.nodes) disk.fileAt(`${simCopyFolderPath(claim.id)}/data`)!.rot(200 * SIM_DISK_PAGE_BYTES);
  const data = await claim.pod!.device.ask({ type: 'read', at: 200 * SIM_DISK_PAGE_BYTES, length: 512 });
  sim.expectEqual('the result of the read', data, undefined);
  await sim.sleep(90_000);
  const causes = n1.running!.log.problems.list().map(({ cause }) => cause);
  sim.expectEqual('the problems', causes, [
    `${claim.id}: the replica on this node, with its snapshots, has 1 damaged block`,
  ]);
  await claim.pod!.write(200, 1, sim.next());
});

story('a snapshot whose heads are both damaged is fetched again from another node', async ({ sim, claim, n2 }) => {
  await takeSimClaimSnapshot(sim, claim, false);
  await claim.pod!.act(true);
  const { mark } = sim.record(claim.id)!.snapshots[0]!;
  for (const name of ['head', 'head-mirror'])
    n2.disk.fileAt(`${simCopyFolderPath(claim.id)}/cuts/${mark}/${name}`)!.rot(SIM_DISK_PAGE_BYTES + 7);
  n2.killProcess();
  await sim.sleep(60_000);
  sim.expectEqual('the fetched snapshots', n2.disk.namesIn(`${simCopyFolderPath(claim.id)}/snapshots`), [`${mark}`]);
});

story('an upgrade does not stop the Pods of a node whose disk hangs', async ({ sim, claim, n1 }) => {
  const pod = claim.pod!;
  const resume = n1.disk.hang();
  await pod.act(true);
  await sim.sleep(10_000);
  upgrade(n1);
  await sim.sleep(5000);
  const isFlushed = await Promise.race([pod.act(true).then(() => !pod.hasCrashed), sim.sleep(5000)]);
  sim.expect(isFlushed === true, 'the Pod cannot flush');
  resume();
});

story('a volume and a snapshot without checksums gain them in the background', async ({ sim, claim, n2 }) => {
  await claim.pod!.write(200, 1, sim.next());
  await takeSimClaimSnapshot(sim, claim, false);
  await claim.pod!.write(200, 1, sim.next());
  await moveSimPodTo(sim, claim, undefined);
  const copy = simCopyFolderPath(claim.id);
  const folders = [copy, `${copy}/cuts/${sim.record(claim.id)!.snapshots[0]!.mark}`];
  for (const node of sim.nodes) {
    node.killProcess();
    for (const folder of folders) node.disk.putBack(`${folder}/checksums`, undefined);
  }
  await sim.sleep(15 * 60_000);
  sim.hasRotted = true;
  for (const folder of folders) n2.disk.fileAt(`${folder}/data`)!.rot(200 * SIM_DISK_PAGE_BYTES);
  await sim.sleep(7 * 60_000);
  sim.expectEqual(
    'the repaired blocks',
    sim
      .view(claim.id)!
      .copies.map(({ damage }) => damage?.repairedBlocks ?? 0)
      .toSorted((a, b) => a - b),
    // Each copy has also rebuilt the snapshot's checksums from its manifest.
    [1, 3],
  );
});

for (const cut of PARTITION_CUTS)
  for (const process of PARTITION_PROCESS_FATES)
    story(
      `a Pod stops before it is replaced if ${cut} packets are lost and its volume process ${process}`,
      ({ sim, claim }) => partition(sim, claim, { cut, process }),
    );

story("the crash of the other copy's machine does not stop an idle Pod", async ({ sim, n2 }) => {
  n2.losePower(1);
  await sim.sleep(30_000);
  n2.start();
  await settleAndCheckVolumes(sim);
  sim.expectEqual('the number of stopped Pods', sim.fencedPrograms, 0);
});

story('a volume process that restarts within the lease stops no container without the volume', async ({ sim, n1 }) => {
  n1.killProcess();
  await sim.sleep(30_000);
  sim.expectEqual('the number of stopped Pods', sim.fencedPrograms, 0);
});
