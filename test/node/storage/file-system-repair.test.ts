/** Tests the order of a repair's steps on a server. e2e/volume-repair.long.test.ts runs them on a real cluster. */
import test from 'ava';
import type { PersistentVolume } from '#src/api/objects/storage.ts';
import type { VolumeSnapshot } from '#src/api/snapshots.ts';
import type { Client } from '#src/client/client.ts';
import { FileSystemRepairs, type VolumeToRepair } from '#src/node/storage/file-system-repair.ts';
import { byHand } from '#test/support/hand-clock.ts';

const volumeWith = (spec: object = {}): PersistentVolume =>
  ({
    metadata: {},
    spec: { claimRef: { namespace: 'shop', name: 'db' }, ...spec },
    status: { phase: 'Bound' },
  }) as PersistentVolume;
const TARGET: VolumeToRepair = {
  record: { id: 'pvc-1', bytes: 1, wanted: 1, generation: 1, copies: [], snapshots: [], formatted: true },
  volume: volumeWith(),
  nodes: ['n2'],
};

function server() {
  const { clock, move } = byHand();
  const snapshots: VolumeSnapshot[] = [];
  const checked: unknown[] = [];
  const client = {
    create: (_resource: unknown, snapshot: VolumeSnapshot) => Promise.resolve(snapshots.push(snapshot)),
    get: () => Promise.resolve(snapshots.at(-1)),
  } as unknown as Client;
  const repairs = new FileSystemRepairs({
    client,
    clock,
    content: {
      requireUnmounted: () => Promise.resolve(),
      repair(...asked) {
        checked.push(asked);
        return Promise.resolve({ outcome: 'repaired', output: '' });
      },
    },
  });
  const pass = async (seconds: number): Promise<void> => {
    for (let left = seconds; left >= 0; left -= 1) {
      move(1000);
      await new Promise((resolve) => setImmediate(resolve));
    }
  };
  return { repairs, snapshots, checked, pass };
}

test("e2fsck runs once, on the Pod's node, after the snapshot is ready, and a later command gets no old result", async (t) => {
  const { repairs, snapshots, checked, pass } = server();
  const [{ snapshot }] = await Promise.all([repairs.advance(TARGET, undefined), repairs.advance(TARGET, undefined)]);
  await pass(60);
  t.deepEqual([snapshots.length, checked], [1, []]);
  snapshots[0]!.status = { readyToUse: true };
  await pass(1);
  t.like(await repairs.advance(TARGET, snapshot), { state: 'finished', outcome: 'repaired' });
  t.deepEqual(checked, [['pvc-1', 'n2']]);
  t.like(await repairs.advance(TARGET, undefined), { state: 'snapshotting' });
});

test('e2fsck does not run if the snapshot fails', async (t) => {
  const { repairs, snapshots, checked, pass } = server();
  const { snapshot } = await repairs.advance(TARGET, undefined);
  snapshots[0]!.status = { error: { message: 'no default class' } };
  await pass(200);
  t.regex(JSON.stringify(await repairs.advance(TARGET, snapshot)), /"failed".*e2fsck was not run.*no default class/);
  t.deepEqual(checked, []);
});

for (const [what, change, message] of [
  ['without a claim', { volume: undefined }, /has no claim/],
  ['in block mode', { volume: volumeWith({ volumeMode: 'Block' }) }, /volumeMode Block/],
  ['with XFS', { volume: volumeWith({ csi: { fsType: 'xfs' } }) }, /only ext4/],
  ['that was never used', { record: { ...TARGET.record, formatted: false } }, /no file system yet/],
  ['with Pods on two nodes', { nodes: ['n1', 'n2'] }, /stop them first/],
] satisfies [string, Partial<VolumeToRepair>, RegExp][])
  test(`a volume ${what} is refused, and gets no snapshot`, async (t) => {
    const { repairs, snapshots } = server();
    await t.throwsAsync(repairs.advance({ ...TARGET, ...change }, undefined), { code: 'VOLUME_REPAIR', message });
    t.deepEqual(snapshots, []);
  });
