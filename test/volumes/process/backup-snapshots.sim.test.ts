/** Tests what backups need from the real volume process, on simulated machines: one moment, and differences that are right. */
import test from 'ava';
import { createSimHost } from '#src/lab/real/simulation/event-loop.ts';
import { createSimClaim } from '#src/search/worlds/volumes/process/actions.ts';
import { settleAndCheckVolumes, simCopyFolderPath } from '#src/search/worlds/volumes/process/checks.ts';
import type { SimVolumeClaim, VolumeProcessSim } from '#src/search/worlds/volumes/process/claim.ts';
import { VolumeProcessCluster } from '#src/search/worlds/volumes/process/cluster.ts';
import { cutSimNodePower } from '#src/search/worlds/volumes/process/faults.ts';
import { SIM_DISK_PAGE_BYTES } from '#src/search/worlds/volumes/process/files.ts';
import { buildNumberedPages, writeIdOfPageBytes } from '#src/search/worlds/volumes/process/ledger.ts';
import type { SimVolumeMachine } from '#src/search/worlds/volumes/process/node.ts';
import { moveSimPodTo } from '#src/search/worlds/volumes/process/story-steps.ts';
import { ServedVolume } from '#src/volumes/process/devices/served-volume.ts';

/** A page that the simulated Pods leave alone. */
const PAGE = 200;

interface Scene {
  sim: VolumeProcessSim;
  /** Two volumes with idle Pods on n1, and a copy on each node. */
  claims: [SimVolumeClaim, SimVolumeClaim];
  n1: SimVolumeMachine;
  n2: SimVolumeMachine;
}

function story(title: string, play: (scene: Scene) => Promise<void>): void {
  test.serial(title, async (t) => {
    const host = createSimHost();
    t.teardown(() => host.close());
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
      const claims: Scene['claims'] = [await createSimClaim(sim), await createSimClaim(sim)];
      const [n1, n2] = sim.nodes as [SimVolumeMachine, SimVolumeMachine];
      for (const claim of claims) await moveSimPodTo(sim, claim, n1);
      await settleAndCheckVolumes(sim);
      for (const claim of claims) claim.isPaused = true;
      await sim.sleep(15_000);
      sim.isCalm = false;
      await play({ sim, claims, n1, n2 });
    };
    await sim.play(() => sim.settled('the story', sim.sleep(0).then(run), 7_200_000));
    t.deepEqual(sim.violations, []);
  });
}

async function commit({ pod }: SimVolumeClaim, value: number): Promise<void> {
  await pod!.device.ask({ type: 'write', at: PAGE * SIM_DISK_PAGE_BYTES, data: buildNumberedPages(PAGE, 1, value) });
  await pod!.device.ask({ type: 'flush' });
}

/** Returns the value that a read of a snapshot has for the page, if it has one. */
async function readPage(
  node: SimVolumeMachine,
  of: { volume: string; name: string; since?: string },
): Promise<number | undefined> {
  return await node.inNode(async ({ content }) => {
    let value: number | undefined;
    for await (const { offset, bytes } of content.read(of)) {
      const at = PAGE * SIM_DISK_PAGE_BYTES - offset;
      if (at >= 0 && at < bytes.length) value = writeIdOfPageBytes(PAGE, bytes.subarray(at, at + SIM_DISK_PAGE_BYTES));
    }
    return value;
  });
}

story('snapshots that are taken together never have data that is ahead of its log', async ({ sim, claims, n1, n2 }) => {
  const [log, data] = claims;
  // A writer begins its cut late if it is busy with a periodic sync, which a short story hardly ever meets.
  const cut = Reflect.get(ServedVolume.prototype, 'snapshot');
  using _late = { [Symbol.dispose]: () => void (ServedVolume.prototype.snapshot = cut) };
  ServedVolume.prototype.snapshot = async function (about) {
    if (this.id === data.id) await sim.sleep(200);
    return await cut.call(this, about);
  };
  const database = { isRunning: true, commits: 0 };
  const committing = (async () => {
    while (database.isRunning) {
      database.commits += 1;
      for (const claim of claims) await commit(claim, database.commits);
    }
  })();
  await sim.sleep(200);
  for (let round = 1; round <= 4; round += 1) {
    const name = `backup-${round}`;
    const node = round % 2 === 0 ? n1 : n2;
    await node.inNode(({ content }) => content.snapshotTogether([log.id, data.id], name));
    const logged = (await readPage(node, { volume: log.id, name })) ?? 0;
    const stored = (await readPage(node, { volume: data.id, name })) ?? 0;
    sim.expect(logged > 0 && [0, 1].includes(logged - stored), `${name} has log ${logged} and data ${stored}`);
    for (const { id } of claims) await node.inNode(({ content }) => content.drop(id, name));
  }
  database.isRunning = false;
  await committing;
});

story('a group is also cut if its volumes have no writer, or different ones', async ({ sim, claims, n1, n2 }) => {
  const ids = claims.map(({ id }) => id);
  for (const claim of claims) await commit(claim, 7);
  for (const [round, node] of [n2, undefined].entries()) {
    await moveSimPodTo(sim, claims[1], node);
    const name = `backup-${round}`;
    await n2.inNode(({ content }) => content.snapshotTogether(ids, name));
    for (const volume of ids) sim.expectEqual(`${volume} in ${name}`, await readPage(n1, { volume, name }), 7);
  }
});

story('a copy that was put back from before the last backup serves no difference from it', async (scene) => {
  const { sim, claims, n1, n2 } = scene;
  const [claim] = claims;
  const volume = claim.id;
  await commit(claim, 1);
  await moveSimPodTo(sim, claim, undefined);
  const image = n1.disk.image(simCopyFolderPath(volume), 'backup');
  await moveSimPodTo(sim, claim, n1);
  await commit(claim, 2);
  await n1.inNode(({ content }) => content.snapshot(volume, 'backup-1'));
  await n1.inNode(({ content }) => content.release(volume, 'backup-1'));
  await sim.sleep(5000);
  for (const one of claims) await moveSimPodTo(sim, one, undefined);
  cutSimNodePower(sim, n2);
  const boot = cutSimNodePower(sim, n1);
  n1.disk.putBack(simCopyFolderPath(volume), image);
  boot();
  await sim.retry(() => n1.inNode(({ content }) => content.snapshot(volume, 'backup-2')));
  sim.expectEqual('the page after the rollback', await readPage(n1, { volume, name: 'backup-2' }), 1);
  const outcome = await readPage(n1, { volume, name: 'backup-2', since: 'backup-1' }).catch(
    (error: unknown) => (error as { code: string }).code,
  );
  sim.expectEqual('the difference', outcome, 'VOLUME_CUT_BASE');
});

for (const older of [undefined, 'snapshot-0'])
  story(
    older === undefined
      ? "a copy gives up a backup's snapshot after a power cut, and the other copy still serves it"
      : "a power cut spares a user's snapshot that reads from a backup's",
    async ({ sim, claims: [claim], n1, n2 }) => {
      const volume = claim.id;
      await commit(claim, 1);
      if (older !== undefined) await n1.inNode(({ content }) => content.snapshot(volume, older));
      await n1.inNode(({ content }) => content.snapshot(volume, 'backup-1'));
      await commit(claim, 2);
      const boots = (older === undefined ? [n2] : [n1, n2]).map((node) => cutSimNodePower(sim, node));
      for (const boot of boots) boot();
      await sim.sleep(60_000);
      const name = older ?? 'backup-1';
      const holders = sim.record(volume)!.snapshots.find(({ id }) => id === name)!.nodes!;
      sim.expectEqual('the holders', holders.toSorted(), older === undefined ? [n1.name] : [n1.name, n2.name]);
      sim.expectEqual('the page', await readPage(n2, { volume, name }), 1);
    },
  );
