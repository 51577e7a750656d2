/**
 * Tests of a federation that includes clusters of the earlier release, which signs no records. The fixture holds what
 * that release stored for `web` and its Secret in cluster `b`.
 */
import { readFileSync } from 'node:fs';
import test from 'ava';
import type { KubeObject } from '#src/api/object.ts';
import { DEPLOYMENTS, SECRETS } from '#src/api/resources.ts';
import { OWNER_CLUSTER_CONFIRM_PATH } from '#src/federation/workloads/acceptance.ts';
import type { StoredPropagatedObject } from '#src/federation/workloads/records.ts';
import { LEGACY_KEYS_SECRET } from '#src/federation/workloads/secret-keys.ts';
import type { propagateWorkloads } from '#src/federation/workloads/workloads.ts';
import { clusters, createPolicy, createWeb, NAMESPACE, storedRecord, type Cluster } from './clusters.ts';

const namespace = NAMESPACE;
const WEB = 'Deployment.apps/default/web';
const LOGIN = 'Secret./default/login';
const KEY_PATH = 'workloads.secret-key';
const { records, keys } = JSON.parse(
  readFileSync(new URL('../../fixtures/federation/unsigned-records.json', import.meta.url), 'utf8'),
) as { records: Record<string, StoredPropagatedObject>; keys: { keys: Record<string, string> } };
const PASSWORD = { data: { password: btoa('first-password') } };

/** Stands in for the earlier release: it responds to requests as that release does, and the test writes its records. */
const earlier: typeof propagateWorkloads = () => (federation) => {
  federation.onAsk(OWNER_CLUSTER_CONFIRM_PATH, async () => await Promise.resolve({ isMine: false }));
  federation.onAsk(
    KEY_PATH,
    async (_from, body) => await Promise.resolve({ key: keys.keys[(body as { id: string }).id] }),
  );
  return () => undefined;
};

const loginOf = ({ run, admin }: Cluster): Promise<KubeObject> => run(admin.get(SECRETS, 'login', { namespace }));

test('objects propagated by a cluster of the earlier release run in the other clusters, even when it is unreachable', async (t) => {
  const c = await clusters(t, ['a', 'b'], { b: earlier });
  const a = c.by['a']!;
  for (const key of [WEB, LOGIN]) c.share(`objects/${key}`, records[key]!);
  await c.pass(3_000);
  t.like(await loginOf(a), PASSWORD);
  c.by['b']!.cut(true);
  a.leadAnew();
  await a.run(a.admin.delete(DEPLOYMENTS, 'web', { namespace }));
  await c.pass(2_000);
  t.is((await c.deployment('a')).spec?.replicas, 1);
});

test('an upgraded owner cluster signs its propagated objects, even those without a policy, and rotates its keys', async (t) => {
  const c = await clusters(t, ['a', 'b', 'c'], { b: earlier });
  const b = c.by['b']!;
  const stored = {
    metadata: LEGACY_KEYS_SECRET,
    type: 'kontiki/federation-keys',
    stringData: { keys: JSON.stringify(keys) },
  };
  await b.run(b.admin.create(SECRETS, stored as KubeObject));
  await b.run(b.admin.create(SECRETS, { metadata: { name: 'login', namespace }, ...PASSWORD } as KubeObject));
  const { metadata } = await b.run(b.admin.create(DEPLOYMENTS, records[WEB]!.object));
  c.share(`objects/${WEB}`, { ...records[WEB], uid: metadata?.uid });
  c.share(`objects/${LOGIN}`, records[LOGIN]!);
  await c.pass(3_000);
  const { uid } = (await c.deployment('c')).metadata;
  b.leadAnew();
  await c.pass(3_000);
  t.is((await c.deployment('c')).metadata.uid, uid);
  t.like(await loginOf(c.by['c']!), PASSWORD);
  for (const key of [WEB, LOGIN]) t.truthy(storedRecord(c, key).signature, key);
  t.false(Object.hasOwn(keys.keys, storedRecord(c, LOGIN).sealed!.key));
  t.like(c.record('openers/b'), { version: 2 });
});

test('a cluster whose leadership returns to a node of the earlier release still gets Secret keys, and its edits are applied', async (t) => {
  const c = await clusters(t, ['a', 'b', 'c']);
  const a = c.by['a']!;
  const b = c.by['b']!;
  await createPolicy(a, { clusterAffinity: { clusterNames: ['b'] } }, { propagateDeps: true });
  await a.run(a.admin.create(SECRETS, { metadata: { name: 'login', namespace }, ...PASSWORD } as KubeObject));
  await createWeb(a, 1, { envFrom: [{ secretRef: { name: 'login' } }] });
  await c.pass(3_000);
  b.leadAnew(earlier);
  const asked = { id: storedRecord(c, LOGIN).sealed!.key };
  t.regex(JSON.stringify(await b.federation.ask('a', KEY_PATH, asked)), /^\{"key":".{44}"\}$/);
  t.deepEqual(await c.by['c']!.federation.ask('a', KEY_PATH, asked), {});
  c.share(`objects/${WEB}`, { ...storedRecord(c, WEB), edits: [{ spec: { replicas: 3 } }], heard: { b: '7' } });
  await c.pass(2_000);
  t.is((await c.deployment('a')).spec?.replicas, 3);
});
