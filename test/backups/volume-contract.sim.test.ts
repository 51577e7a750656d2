/**
 * Holds the volumes of the world `backups` and the real volume process, on simulated machines, to one contract: what a backup
 * gets from snapshots, differences and digests, and which errors. Restores that go on are tested on the real one.
 */
import test, { type ExecutionContext } from 'ava';
import { indexNameOf } from '#src/backups/format/backup-names.ts';
import { readVolumeBackupContent } from '#src/backups/format/volume-content.ts';
import { findFilledRegions } from '#src/backups/restore/filled-regions.ts';
import type { BackedUpVolumeContent } from '#src/backups/volume-backups.ts';
import { uploadVolume } from '#src/backups/write/volume-upload.ts';
import { type BackupExtent, readVolumeBackupIndex } from '#src/backups/format/volumes.ts';
import { KontikiError } from '#src/base/errors.ts';
import { createSimHost } from '#src/lab/real/simulation/event-loop.ts';
import { SimBackedUpVolumes } from '#src/search/worlds/backups/volumes.ts';
import { createSimClaim } from '#src/search/worlds/volumes/process/actions.ts';
import { settleAndCheckVolumes, simCopyFolderPath } from '#src/search/worlds/volumes/process/checks.ts';
import type { SimVolumeClaim } from '#src/search/worlds/volumes/process/claim.ts';
import { VolumeProcessCluster } from '#src/search/worlds/volumes/process/cluster.ts';
import { cutSimNodePower } from '#src/search/worlds/volumes/process/faults.ts';
import { buildNumberedPages } from '#src/search/worlds/volumes/process/ledger.ts';
import type { SimVolumeMachine } from '#src/search/worlds/volumes/process/node.ts';
import { moveSimPodTo } from '#src/search/worlds/volumes/process/story-steps.ts';
import type { VolumeContentClient } from '#src/volumes/records/volume-content.ts';
import { memoryStore } from './memory-place.ts';
import { hurriedClock } from './s3-answers.ts';

const PAGE_BYTES = 4096;
/** A page in each of the two regions, which the simulated Pods leave alone. */
const PAGES = [200, 456] as const;

interface Subject<Content = Omit<BackedUpVolumeContent, 'fill'>> {
  volume: string;
  use: <T>(work: (content: Content) => Promise<T>) => Promise<T>;
  write: (page: number) => Promise<void>;
  /** Remembers the volume's state. The result puts the only copy that is left back to it. */
  remember(): Promise<() => Promise<void>>;
}

function modelSubject(): Subject {
  let nowMs = 0;
  const model = new SimBackedUpVolumes(() => (nowMs += 1), false);
  const volume = model.create('a', new Uint32Array(512));
  const content = model.contentFor({ ...hurriedClock, wallMs: () => (nowMs += 1) });
  return {
    volume: volume.id,
    use: (work) => work(content),
    write: (page) => Promise.resolve(model.write(volume, page)),
    async remember() {
      const { at } = await content.snapshot(volume.id, 'remembered');
      await content.drop(volume.id, 'remembered');
      return () => Promise.resolve(model.rollBack(volume, volume.history.get(at)!, false));
    },
  };
}

async function withRealVolume(
  t: ExecutionContext,
  play: (subject: Subject<VolumeContentClient>) => Promise<void>,
): Promise<void> {
  const host = createSimHost();
  t.teardown(() => host.close());
  const sizes = { nodes: 2, agents: 0, copies: 2, regions: 2, hasFixedPorts: true };
  const sim = new VolumeProcessCluster<SimVolumeClaim>(host, {
    kind: 'process',
    seed: 1,
    load: 'idle',
    faults: [],
    actions: [],
    ...sizes,
  });
  const run = async (): Promise<void> => {
    const claim = await createSimClaim(sim);
    const [n1, n2] = sim.nodes as [SimVolumeMachine, SimVolumeMachine];
    await moveSimPodTo(sim, claim, n1);
    await settleAndCheckVolumes(sim);
    claim.isPaused = true;
    await sim.sleep(15_000);
    sim.isCalm = false;
    let writes = 0;
    await play({
      volume: claim.id,
      async use(work) {
        const [outcome] = await Promise.allSettled([n1.inNode(({ content }) => work(content))]);
        // The copies learn of a changed record in the background.
        await sim.sleep(5000);
        if (outcome.status === 'rejected') throw outcome.reason;
        return outcome.value;
      },
      async write(page) {
        await claim.pod!.device.ask({
          type: 'write',
          at: page * PAGE_BYTES,
          data: buildNumberedPages(page, 1, (writes += 1)),
        });
        await claim.pod!.device.ask({ type: 'flush' });
      },
      async remember() {
        await sim.sleep(15_000);
        const image = n1.disk.image(simCopyFolderPath(claim.id), 'backup');
        return async () => {
          await moveSimPodTo(sim, claim, undefined);
          cutSimNodePower(sim, n2);
          const boot = cutSimNodePower(sim, n1);
          n1.disk.putBack(simCopyFolderPath(claim.id), image);
          boot();
          await sim.retry(() => n1.inNode(({ content }) => content.snapshot(claim.id, 'awake')));
        };
      },
    });
  };
  await sim.play(() => sim.settled('the story', sim.sleep(0).then(run), 7_200_000));
  t.deepEqual(sim.violations, []);
}

function contract(title: string, play: (t: ExecutionContext, subject: Subject) => Promise<void>): void {
  test.serial(`the model: ${title}`, (t) => play(t, modelSubject()));
  test.serial(`the volume process: ${title}`, (t) => withRealVolume(t, (subject) => play(t, subject)));
}

/** Returns the pages that a read yields, or the code of its error. */
const pagesOf = (
  { use, volume }: Subject,
  of: { name: string; since?: string; regions?: number[] },
): Promise<unknown> =>
  use(async (content) => {
    const found = new Set<number>();
    for await (const { offset, bytes } of content.read({ volume, ...of }))
      for (let at = 0; at < bytes.length; at += PAGE_BYTES) found.add((offset + at) / PAGE_BYTES);
    return PAGES.filter((page) => found.has(page));
  }).catch((error: unknown) => (error as KontikiError).code);

const digestsOf = async ({ use, volume }: Subject, of: { name: string; since?: string }) =>
  (await use((content) => content.digests!({ volume, first: 0, count: 2, ...of })))!;

contract(
  'a released snapshot has no data, and still gives the next one its difference and digests',
  async (t, subject) => {
    const { use, volume, write } = subject;
    for (const page of PAGES) await write(page);
    const first = await use((content) => content.snapshot(volume, 'backup-1'));
    t.deepEqual(await pagesOf(subject, { name: 'backup-1' }), PAGES);
    t.deepEqual(await pagesOf(subject, { name: 'backup-1', regions: [1] }), [PAGES[1]]);
    const full = await digestsOf(subject, { name: 'backup-1' });
    t.deepEqual([...full.before], [0n, 0n]);
    await write(PAGES[1]);
    t.is((await use((content) => content.snapshot(volume, 'backup-1'))).at, first.at, 'a name is taken once');
    await use((content) => content.release(volume, 'backup-1'));
    await use((content) => content.snapshot(volume, 'backup-2'));
    t.is(await pagesOf(subject, { name: 'backup-1' }), 'VOLUME_CUT');
    t.deepEqual(await pagesOf(subject, { name: 'backup-2', since: 'backup-1' }), [PAGES[1]]);
    const { now, before } = await digestsOf(subject, { name: 'backup-2', since: 'backup-1' });
    t.deepEqual(before, full.now);
    t.deepEqual([now[0] === before[0], now[1] === before[1]], [true, false]);
    await use((content) => content.drop(volume, 'backup-1'));
    t.is(await pagesOf(subject, { name: 'backup-2', since: 'backup-1' }), 'VOLUME_CUT');
    t.is(await pagesOf({ ...subject, volume: 'pvc-none' }, { name: 'backup-2' }), 'VOLUME_UNKNOWN');
  },
);

contract('after a rollback there is no difference, and the digests show which region differs', async (t, subject) => {
  const { use, volume, write } = subject;
  for (const page of PAGES) await write(page);
  const rollBack = await subject.remember();
  await write(PAGES[0]);
  await use((content) => content.snapshot(volume, 'backup-1'));
  const saved = await digestsOf(subject, { name: 'backup-1' });
  await use((content) => content.release(volume, 'backup-1'));
  await rollBack();
  await use((content) => content.snapshot(volume, 'backup-2'));
  t.is(await pagesOf(subject, { name: 'backup-2', since: 'backup-1' }), 'VOLUME_CUT_BASE');
  const { now } = await digestsOf(subject, { name: 'backup-2' });
  t.deepEqual([now[0] === saved.now[0], now[1] === saved.now[1]], [false, true]);
});

test.serial('an interrupted restore keeps the regions that it has filled, and only those', (t) =>
  withRealVolume(t, async ({ use, volume, write }) => {
    for (const page of PAGES) await write(page);
    // Simulated time does not wait for the thread pool.
    const store = { ...memoryStore(new Map()), compression: undefined };
    const time = '20260101T000000Z';
    await use(async (content) => {
      const { at, bytes } = await content.snapshot(volume, 'backup-1');
      await uploadVolume(
        { store, content, random: { uuid: () => 'a' } },
        { volume, time, snapshot: { name: 'backup-1', at, bytes } },
      );
    });
    const index = await readVolumeBackupIndex(store, indexNameOf(time));
    const to = { id: 'pvc-restored', bytes: index.bytes, copies: 2 };
    const findKept = () =>
      use((content) => findFilledRegions(store, index, (some) => content.countFilledRegions(to.id, some)));
    t.is(await findKept(), undefined);
    async function* interrupted(): AsyncGenerator<BackupExtent> {
      for await (const piece of readVolumeBackupContent(store, index)) yield piece;
      yield { offset: 300 * PAGE_BYTES, bytes: buildNumberedPages(300, 1, 99) };
      throw new KontikiError('BACKUP_S3', 'the bucket is away', 'later');
    }
    await t.throwsAsync(use((content) => content.fill(to, interrupted())));
    const kept = (await findKept())!;
    t.is(kept.count, 1);
    const rest = (): AsyncIterable<BackupExtent> => readVolumeBackupContent(store, index, { fromPage: 256 });
    await t.throwsAsync(
      use((content) => content.fill(to, rest(), { ...kept, digest: '1' })),
      { code: 'VOLUME_IN_USE' },
    );
    await use((content) => content.fill(to, rest(), kept));
    await use((content) => content.snapshot(volume, 'original'));
    await use((content) => content.snapshot(to.id, 'restored'));
    t.deepEqual(
      await use((content) => content.digests({ volume: to.id, name: 'restored', first: 0, count: 2 })),
      await use((content) => content.digests({ volume, name: 'original', first: 0, count: 2 })),
    );
  }),
);
