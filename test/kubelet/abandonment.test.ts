/**
 * Tests, in virtual time, that a kubelet whose container engine is down fences deleted Pods, so that their replicated
 * volumes can move to another node.
 */
import test, { type ExecutionContext } from 'ava';
import type { Node } from '#src/api/objects/node.ts';
import type { Volume } from '#src/api/objects/volume.ts';
import { NODES } from '#src/api/resources.ts';
import { REPLICATED_VOLUME_DRIVER } from '#src/api/volume-binding.ts';
import { app } from './bench.ts';
import { csiLab } from './csi-lab.ts';

const claim = (claimName: string): Volume => ({ name: claimName, persistentVolumeClaim: { claimName } });

/**
 * Sets up a running Pod `p` with a replicated volume and the volumes in `more`, then takes the container engine down.
 */
async function withoutEngine(t: ExecutionContext, more: Volume[] = []) {
  const l = await csiLab(t, REPLICATED_VOLUME_DRIVER);
  await l.addVolume('data');
  await l.addVolume('foreign', l.slow);
  await l.create({ containers: [app()], volumes: [claim('data'), ...more] });
  await l.pass(12_000);
  t.is((await l.pod()).status?.phase, 'Running');
  l.host.down = true;
  return { ...l, inUse: async () => (await l.run(l.admin.get<Node>(NODES, 'n1'))).status?.volumesInUse ?? [] };
}

for (const graceSeconds of [30, 0])
  test(`with the engine down, a Pod deleted with a grace period of ${graceSeconds} s loses its network and volume, and its container is removed once the engine is back`, async (t) => {
    const l = await withoutEngine(t);
    await l.pass(60_000);
    t.is(l.driver.staged.size, 1, 'it keeps its volume until it is deleted');
    await l.remove(graceSeconds);
    await l.pass(2000);
    t.deepEqual([l.dataplane.pods.size, l.driver.staged.size, await l.inUse()], [0, 0, []]);
    t.true(await l.gone());
    t.true((await l.reasons()).includes('Fenced'));
    l.host.down = false;
    await l.pass(30_000);
    t.deepEqual([l.host.containers.size, l.driver.staged.size, l.bench.kubelet.listActors()], [0, 0, []]);
  });

test('with the engine down, a deleted Pod stays in the API, with its volume in use, until the driver has unmounted it', async (t) => {
  const l = await withoutEngine(t);
  l.driver.hangs = (method) => method === 'NodeUnstageVolume';
  await l.remove(30);
  await l.pass(60_000);
  t.false(await l.gone());
  t.is((await l.inUse()).length, 1);
  l.driver.hangs = () => false;
  await l.pass(120_000);
  t.true(await l.gone());
});

test('a Pod that is deleted during a short engine restart is stopped normally and not fenced', async (t) => {
  const l = await withoutEngine(t);
  await l.remove(30);
  await l.pass(9000);
  l.host.down = false;
  await l.pass(20_000);
  t.deepEqual(l.host.signals, ['SIGTERM c']);
  t.false((await l.reasons()).includes('Fenced'));
});

for (const [what, volume] of [
  ['a volume of another driver', claim('foreign')],
  ['a hostPath', { name: 'host', hostPath: { path: '/srv' } }],
] as const)
  test(`with the engine down, a deleted Pod that also has ${what} is not fenced`, async (t) => {
    const l = await withoutEngine(t, [volume]);
    await l.remove(30);
    await l.pass(120_000);
    t.false(await l.gone());
    t.deepEqual([l.dataplane.pods.size, l.driver.staged.size], [1, 1]);
  });

test('a deleted Pod that was bound to the node after its engine went down is removed', async (t) => {
  const l = await withoutEngine(t);
  await l.addPod('late', 'data');
  await l.remove(30, 'late');
  await l.pass(20_000);
  t.true(await l.gone('late'));
  t.false(await l.gone());
});
