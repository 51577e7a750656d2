/**
 * A small version of `npm run bench -- scale` that checks results instead of speed. Also measures the memory of an idle
 * actor.
 */
import test from 'ava';
import type { KubeObject } from '#src/api/object.ts';
import { DEPLOYMENTS } from '#src/api/resources.ts';
import { manyActors } from '#test/support/many-actors.ts';
import { scalePlane } from '#test/support/scale-plane.ts';

const PODS = 120;
const NODES = 12;
const place = { resource: DEPLOYMENTS, namespace: 'default' };
const template = (image: string) => ({
  metadata: { labels: { app: 'web' } },
  spec: { containers: [{ name: 'c', image }] },
});
const web: KubeObject & { spec: object } = {
  apiVersion: 'apps/v1',
  kind: 'Deployment',
  metadata: { name: 'web', namespace: 'default' },
  spec: { replicas: PODS, selector: { matchLabels: { app: 'web' } }, template: template('old') },
};

test.serial('many Pods are created, replaced and moved off a dead node in few commits', async (t) => {
  const plane = await scalePlane({ nodes: NODES });
  const commitsOf = async (act: () => Promise<void>): Promise<number> => {
    const before = plane.commits();
    await act();
    return plane.commits() - before;
  };
  const made = await commitsOf(async () => {
    await plane.create([{ verb: 'create', ...place, object: web }]);
    await plane.until(() => plane.running() === PODS, 60_000);
  });
  t.deepEqual(new Set(plane.pods().map(({ spec }) => spec?.nodeName)).size, NODES, 'on every node');

  const change = { spec: { template: template('new') } };
  const isNew = (): boolean => plane.pods().every(({ spec }) => spec?.containers[0]?.image === 'new');
  const replaced = await commitsOf(async () => {
    await plane.create([{ verb: 'patch', ...place, name: 'web', patch: { type: 'merge', body: change } }]);
    await plane.until(() => isNew() && plane.running() === PODS, 120_000);
  });

  plane.fail(['node-0']);
  const isAway = (): boolean => plane.pods().every(({ spec }) => spec?.nodeName !== 'node-0');
  await plane.until(() => isAway() && plane.running() === PODS, 300_000);
  t.is(plane.pods().length, PODS);
  plane.close();

  t.log(`${made} commits to make ${PODS} Pods, ${replaced} to replace them`);
  t.true(made < PODS / 2, `${made} commits`);
  t.true(replaced < PODS * 2, `${replaced} commits`);
});

test.serial('a settled actor retains only its last transitions and their causes, in under 300 bytes', async (t) => {
  const { host, bytesEach } = await manyActors(3000);
  t.true(bytesEach < 300, `${bytesEach} bytes`);
  t.deepEqual(host.list(), []);
  t.like(host.view('default/web-7'), { state: 'settled', waitsFor: 'a change' });
  const steps = host.view('default/web-7')?.transitions.map(({ from, to, cause }) => [from, to, cause]);
  t.deepEqual(steps, [
    ['', 'writing', 'Pod web-7 changed'],
    ['writing', 'settled', undefined],
  ]);
});
