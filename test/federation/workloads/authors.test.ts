/**
 * Tests for "What another site can do" in docs/reference/threat-model.md. Cluster `a` leads the federation and writes arbitrary
 * records into the shared state.
 */
import test, { type ExecutionContext } from 'ava';
import type { KubeObject } from '#src/api/object.ts';
import { applyMergePatch } from '#src/api/patch/merge-patch.ts';
import { CONFIG_MAPS, DEPLOYMENTS, EVENTS } from '#src/api/resources.ts';
import type { ClusterPlacementRecord, StoredPropagatedObject } from '#src/federation/workloads/records.ts';
import {
  clusters,
  createPolicy,
  createWeb,
  NAMESPACE,
  shareEdit,
  shareSigned,
  storedRecord,
  type Cluster,
  type Clusters,
} from './clusters.ts';

const namespace = NAMESPACE;
const WEB = 'Deployment.apps/default/web';
const withImage = (image: string): object => ({ spec: { template: { spec: { containers: [{ name: 'c', image }] } } } });

const imageIn = async (c: Clusters, name: string): Promise<string | undefined> =>
  await c.deployment(name).then(
    ({ spec }) => spec?.template?.spec?.containers[0]?.image,
    () => undefined,
  );

async function refusals({ run, admin }: Cluster): Promise<string> {
  const { items } = await run(admin.list<KubeObject & { reason: string; message: string }>(EVENTS, { namespace }));
  return items.flatMap(({ reason, message }) => (reason === 'ChangeRefused' ? [message] : [])).join('\n');
}

/** Creates four clusters, with the Deployment `web` owned by `b` and running in `b` and `c`. */
async function spread(t: ExecutionContext): Promise<Clusters> {
  const c = await clusters(t, ['a', 'b', 'c', 'd']);
  await createPolicy(c.by['b']!, { clusterAffinity: { clusterNames: ['b', 'c'] } });
  await createWeb(c.by['b']!, 1);
  await c.pass(3_000);
  return c;
}

test("a cluster cannot forge a workload in another cluster's name, even while that cluster is unreachable", async (t) => {
  const c = await spread(t);
  const real = storedRecord(c, WEB);
  const forged = { ...real, object: applyMergePatch(real.object, withImage('forged')) } as StoredPropagatedObject;
  const { signature: _signature, sites: _sites, ...unsigned } = forged;
  const fresh = { ...unsigned, object: { ...forged.object, metadata: { name: 'fresh', namespace } } };
  c.by['b']!.cut(true);
  // Give `c` a new leader, to show that its information about `b` comes from its store and not from memory.
  c.by['c']!.leadAnew();
  c.share('openers/b', { version: 1 });
  c.share('objects/Deployment.apps/default/fresh', fresh);
  c.share('placements/Deployment.apps/default/fresh', { ...c.record(`placements/${WEB}`), revision: undefined });
  const ways: [string, () => unknown][] = [
    ['with the old signature', () => c.share(`objects/${WEB}`, forged)],
    ['with its own signature', () => shareSigned(c, 'a', forged)],
    ['as an earlier release', () => c.share(`objects/${WEB}`, unsigned)],
    ['damaged', () => c.share(`objects/${WEB}`, { home: 'b', object: null })],
  ];
  for (const [way, write] of ways) {
    await write();
    await c.pass(1_000);
    t.is(await imageIn(c, 'c'), 'one', way);
  }
  await c.pass(22_000);
  const { run, admin, log } = c.by['c']!;
  t.deepEqual(
    (await run(admin.list(DEPLOYMENTS))).items.map(({ metadata }) => metadata?.name),
    ['web'],
  );
  t.regex(JSON.stringify(log.problems.list()), /its record is ignored/);

  c.by['b']!.cut(false);
  await c.pass(3_000);
  t.deepEqual(storedRecord(c, WEB).object, real.object, 'the home writes its record again');
  t.is(c.record('objects/Deployment.apps/default/fresh'), undefined);
});

test("a cluster cannot edit a propagated object if the object's policy does not allow it to run in that cluster", async (t) => {
  const c = await spread(t);
  const ways: [RegExp, () => unknown][] = [
    [/does not let the object run in cluster a/, () => shareEdit(c, WEB, withImage('forged'), { signer: 'a' })],
    [/its signature is not/, () => shareEdit(c, WEB, withImage('forged'), { signer: 'a', author: 'c' })],
    [
      /no cluster has signed it/,
      () => c.share(`objects/${WEB}`, { ...storedRecord(c, WEB), edits: [withImage('forged')] }),
    ],
  ];
  // Reporting that it has a copy does not give cluster `a` permission to edit the object.
  c.by['a']!.stop();
  c.share(`shares/a/${WEB}`, { ...c.record(`shares/c/${WEB}`), revision: undefined });
  for (const [why, write] of ways) {
    c.by['b']!.loseWrites(true);
    await write();
    await c.pass(1_000);
    t.deepEqual([await imageIn(c, 'b'), await imageIn(c, 'c')], ['one', 'one'], why.source);
    c.by['b']!.loseWrites(false);
    await c.pass(2_000);
    t.regex(await refusals(c.by['b']!), why);
    t.is(storedRecord(c, WEB).edits, undefined);
  }
  await shareEdit(c, WEB, withImage('two'), { signer: 'c' });
  await c.pass(2_000);
  t.is(await imageIn(c, 'b'), 'two', 'a site that runs it can');
});

test('a forged record cannot make the owner cluster propagate an object that none of its policies selects', async (t) => {
  const c = await spread(t);
  const b = c.by['b']!;
  const own = { metadata: { name: 'own', namespace }, data: { text: 'only-for-b' } };
  const { metadata } = await b.run(b.admin.create(CONFIG_MAPS, own as KubeObject));
  const key = 'objects/ConfigMap./default/own';
  c.share(key, {
    home: 'b',
    uid: metadata?.uid,
    generation: 0,
    overrides: [],
    object: { apiVersion: 'v1', kind: 'ConfigMap', metadata: own.metadata },
    policy: { uid: 'p', name: 'p', spec: { resourceSelectors: [] } },
  });
  await c.pass(3_000);
  t.false(c.shared().includes('only-for-b'));
  t.is(c.record(key), undefined);
});

test('the leading cluster cannot place a workload outside its policy, add replicas or inject labels', async (t) => {
  const c = await spread(t);
  c.by['a']!.stop();
  const { revision: _own, ...placement } = c.record(`placements/${WEB}`) as ClusterPlacementRecord & {
    revision: number;
  };
  const shares = { b: { replicas: 9 }, c: { replicas: 9 }, d: { replicas: 1 } };
  c.share(`placements/${WEB}`, { ...placement, shares, preserved: { forged: 'yes' } });
  await c.pass(3_000);
  t.deepEqual(await c.pods(), { a: 0, b: 1, c: 1, d: 0 });
  t.is((await c.deployment('c')).metadata.labels?.['forged'], undefined);
  t.regex(JSON.stringify(c.record(`shares/d/${WEB}`)), /where its policy does not let it run/);
});
