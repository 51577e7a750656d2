/** The server b prunes a place to which the server a writes, and neither reaches the other. */
import test from 'ava';
import { BackupPruner } from '#src/backups/prune/prune.ts';
import { PlaceTurns } from '#src/backups/write/place-turns.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import { steadyAt } from '#test/support/clock-reading.ts';
import { memoryTarget } from './memory-place.ts';
import { hurriedClock } from './s3-answers.ts';
import { CLUSTER_ID, WriterLab } from './writer-lab.ts';

async function twoServers(silent = 'a') {
  const files = new Map<string, Uint8Array>();
  const ofA = memoryTarget(files);
  const ofB = memoryTarget(files);
  const lab = new WriterLab(() => ofA, { directory: '/share' });
  const wire = { onRequest: () => undefined, request: () => Promise.reject(new Error('no link')) } as unknown as Peers;
  const turns = new PlaceTurns({ wire, clock: hurriedClock, otherServers: () => [silent] });
  const pruner = new BackupPruner({
    clusterId: CLUSTER_ID,
    clock: { monotonicMs: () => lab.nowMs },
    snapshotsOf: () => Promise.resolve([]),
    askOthers: ({ place }) => turns.beginPruning(place),
  });
  const backUp = () => {
    lab.pages.set(lab.pages.size, 1);
    lab.archives.set(`image-${lab.pages.size}`, Buffer.alloc(1024, lab.pages.size));
    return lab.backUp();
  };
  const prune = () => {
    pruner.collectSoon();
    return pruner.prune(ofB, { keep: 1, now: steadyAt(lab.nowMs) });
  };
  await backUp();
  return { files, ofA, ofB, lab, backUp, prune };
}

test('the backup of a silent server stays whole, although the place is pruned after each of its files', async (t) => {
  const { ofA, ofB, lab, backUp, prune } = await twoServers();
  ofA.put = async (name, bytes) => {
    await ofB.put(name, bytes);
    await prune();
  };
  const written = await backUp();
  t.true(written.isComplete);
  t.deepEqual((await lab.verify(written)).damaged, []);
});

test('a pruning that stands still at any listing deletes nothing of a backup that is written meanwhile', async (t) => {
  for (let at = 0; ; at += 1) {
    const { ofA, ofB, lab, backUp, prune } = await twoServers();
    const written: Awaited<ReturnType<typeof backUp>>[] = [];
    let calls = 0;
    ofB.names = async (folder) => {
      if (calls++ === at) written.push(await backUp());
      return await ofA.names(folder);
    };
    await prune();
    if (written.length === 0) break;
    t.deepEqual((await lab.verify(written[0])).damaged, [], `at listing ${at}`);
  }
});

for (const [silent, counts] of Object.entries({ a: [3, 1], c: [1, 1] }))
  test(`with an unfinished backup of a, and ${silent} silent, ${counts.join(' and six hours later ')} backups stay`, async (t) => {
    const { files, lab, backUp, prune } = await twoServers(silent);
    await backUp();
    files.delete([...files.keys()].findLast((path) => path.endsWith('.json'))!);
    await backUp();
    for (const count of counts) {
      t.is((await prune()).catalog.backups.length, count);
      lab.nowMs += 6 * 3_600_000;
    }
  });

test('a pruning that stands still at any deletion takes no chunk of an image that returns meanwhile', async (t) => {
  for (let at = 0; ; at += 1) {
    const { ofA, ofB, lab, prune } = await twoServers();
    const archive = lab.archives.get('image-1')!;
    lab.silentServers.push('b');
    lab.archives.clear();
    await lab.backUp();
    let takenAtMs: number | undefined;
    let calls = 0;
    ofB.remove = async (name) => {
      if (calls++ === at) {
        lab.archives.set('image-1', archive);
        ({ takenAtMs } = await lab.backUp());
      }
      await ofA.remove(name);
    };
    await prune();
    if (takenAtMs === undefined) break;
    t.deepEqual(await lab.restoreImage(ofA, takenAtMs, 'image-1'), archive, `at deletion ${at}`);
  }
});

test('the images of the last backup are not written again while a server is silent', async (t) => {
  const { files, lab } = await twoServers();
  const imageFiles = (): string[] => [...files.keys()].filter((path) => path.includes('-images/'));
  const before = imageFiles();
  lab.silentServers.push('b');
  await lab.backUp();
  t.deepEqual(imageFiles(), before);
});

for (const keep of [1, 7])
  test(`a removed server does not complete a backup that its successor has pruned, which keeps ${keep}`, async (t) => {
    const { ofA, ofB, lab, backUp } = await twoServers();
    const successor = new WriterLab(() => ofB, { directory: '/share', keep });
    ofA.put = async (name, bytes) => {
      await ofB.put(name, bytes);
      successor.nowMs = lab.nowMs;
      if (name.endsWith('.chunk')) await successor.backUp(60_000);
    };
    await t.throwsAsync(backUp(), { code: 'BACKUP_PLACE_BUSY' });
  });
