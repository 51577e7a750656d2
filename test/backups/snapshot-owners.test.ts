/** Tests that the snapshots of backups go when nothing owns them, and stay while something does. */
import test from 'ava';
import { SnapshotUsers } from '#src/backups/write/snapshot-owners.ts';
import { KontikiError } from '#src/base/errors.ts';
import { requireRoomForSnapshot } from '#src/volumes/snapshot-limit.ts';
import { memoryTarget } from './memory-place.ts';
import { WriterLab } from './writer-lab.ts';

const RETRY_MS = 600_000;

/** Returns a lab whose place refuses the calls for which `outage.refuses` is true. */
function labWithOutage() {
  const target = memoryTarget(new Map());
  const outage: { refuses: (call: string, name: string) => boolean } = { refuses: () => false };
  const place = { ...target };
  for (const call of ['put', 'write', 'list', 'names', 'open'] as const)
    Object.assign(place, {
      [call]: async (...all: [string]) => {
        if (outage.refuses(call, all[0])) throw new KontikiError('DISK_PERMISSION', 'the place refuses', 'later');
        return (await Reflect.apply(target[call], target, all)) as unknown;
      },
    });
  return { target, outage, lab: new WriterLab(() => place, { directory: '/backups', keep: 2 }) };
}

for (const [state, refuses] of [
  ['read-only', (call: string) => call === 'put' || call === 'write'],
  ['away', () => true],
] as const)
  test(`attempts that fail because the place is ${state} leave no snapshot, and the next backup is incremental`, async (t) => {
    const { target, outage, lab } = labWithOutage();
    for (let page = 0; page < 40; page += 1) lab.pages.set(page, page + 1);
    await lab.backUp();
    const packsOf = (): Promise<string[]> => target.names('kontiki-0123abcd-blocks/pvc-1');
    const stored = await packsOf();
    const base = [...lab.snapshots.keys()];
    outage.refuses = refuses;
    for (let attempt = 0; attempt < 3; attempt += 1) await t.throwsAsync(lab.backUp(RETRY_MS));
    t.deepEqual([...lab.snapshots.keys()], base);
    outage.refuses = () => false;
    const { takenAtMs } = await lab.backUp(RETRY_MS);
    t.is(stored.length, 2);
    t.deepEqual(await packsOf(), stored, 'no data is sent again');
    t.deepEqual(await lab.restoreVolume(target, takenAtMs), lab.pages);
  });

test('an upload that fails before its first checkpoint leaves no snapshot', async (t) => {
  const { outage, lab } = labWithOutage();
  lab.pages.set(1, 1);
  outage.refuses = (call, name) => call === 'put' && name.endsWith('.pack');
  t.false((await lab.backUp()).isComplete);
  t.is(lab.snapshots.size, 0);
});

test('the snapshots that release 0.5.0 has left are removed while the place still fails, and those of users stay', async (t) => {
  const { outage, lab } = labWithOutage();
  await lab.backUp();
  lab.snapshots.set('monday', new Map());
  const wanted = [...lab.snapshots.keys()];
  for (let attempt = 1; attempt <= 254; attempt += 1) lab.snapshots.set(`backup-${lab.nowMs + attempt}`, new Map());
  outage.refuses = (call) => call === 'put' || call === 'write';
  await t.throwsAsync(lab.backUp());
  t.deepEqual([...lab.snapshots.keys()], wanted);
});

test('an interrupted upload keeps its one snapshot through an outage, and then resumes', async (t) => {
  const { outage, lab } = labWithOutage();
  for (let page = 0; page < 2100; page += 1) lab.pages.set(page, 1);
  outage.refuses = (call, name) => call === 'put' && name.endsWith('-1.pack');
  t.false((await lab.backUp()).isComplete);
  const begun = [...lab.snapshots.keys()];
  t.is(begun.length, 1);
  outage.refuses = () => true;
  for (let attempt = 0; attempt < 3; attempt += 1) await t.throwsAsync(lab.backUp(RETRY_MS));
  t.deepEqual([...lab.snapshots.keys()], begun);
  outage.refuses = (call, name) => call === 'put' && name.endsWith('-1.pack');
  t.true((await lab.backUp(RETRY_MS)).isComplete, 'only one of the two packs is sent');
});

test('a checkpoint that cannot be read for a moment fails the attempt, and the upload still resumes from it', async (t) => {
  const { outage, lab } = labWithOutage();
  for (let page = 0; page < 2100; page += 1) lab.pages.set(page, 1);
  const isSecondPack = (call: string, name: string): boolean => call === 'put' && name.endsWith('-1.pack');
  outage.refuses = isSecondPack;
  t.false((await lab.backUp()).isComplete);
  const packs: string[] = [];
  outage.refuses = (call, name) => {
    if (call === 'put' && name.endsWith('.pack')) packs.push(name);
    return call === 'open' && name.endsWith('.partial');
  };
  t.false((await lab.backUp(RETRY_MS)).isComplete);
  t.deepEqual(packs, []);
  outage.refuses = isSecondPack;
  t.true((await lab.backUp(RETRY_MS)).isComplete, 'only one of the two packs is sent');
});

test('what a silent server uses is unknown for half an hour, and then it counts as idle', async (t) => {
  const state = { nowMs: 0, isSilent: true };
  const request = () =>
    state.isSilent ? Promise.reject(new Error('no link')) : Promise.resolve([{ name: 'backup-1' }]);
  const users = new SnapshotUsers({ request }, { monotonicMs: () => state.nowMs });
  t.is(await users.ask(['b']), undefined);
  state.nowMs += 3 * RETRY_MS;
  t.deepEqual(await users.ask(['b']), []);
  state.isSilent = false;
  t.deepEqual(await users.ask(['b']), [{ name: 'backup-1' }]);
  state.isSilent = true;
  t.is(await users.ask(['b']), undefined);
});

test("the snapshots of backups and of users do not count against each other's limit", (t) => {
  const withTwo = (prefix: string) => ({
    id: 'pvc-1',
    snapshots: [1, 2].map((n) => ({ id: prefix + n, at: '', bytes: 0 })),
  });
  t.notThrows(() => requireRoomForSnapshot(withTwo('backup-'), 'monday', 2));
  t.notThrows(() => requireRoomForSnapshot(withTwo('day-'), 'backup-3', 2));
  t.throws(() => requireRoomForSnapshot(withTwo('day-'), 'monday', 2), { code: 'VOLUME_CUTS' });
  t.throws(() => requireRoomForSnapshot(withTwo('backup-'), 'backup-3', 2), { code: 'VOLUME_CUTS' });
});
