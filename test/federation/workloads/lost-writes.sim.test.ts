/**
 * Tests that an edit of a copy takes effect exactly once, even if a leader dies or a write to the shared state is lost
 * before the edit reaches the owner cluster.
 */
import test from 'ava';
import { DEPLOYMENTS } from '#src/api/resources.ts';
import { FEDERATION_FIELD_MANAGER } from '#src/api/well-known.ts';
import { clusters, createPolicy, createWeb, NAMESPACE, type Cluster, type Clusters } from './clusters.ts';

const namespace = NAMESPACE;
const NAMES = ['a', 'b', 'c'];

const scale = (replicas: number): object => ({ spec: { replicas } });
const image = (name: string): object => ({
  spec: { template: { spec: { containers: [{ name: 'c', image: name }] } } },
});

async function change({ run, admin }: Cluster, body: object, options: object = {}): Promise<void> {
  await run(admin.patch(DEPLOYMENTS, 'web', { type: 'strategic', body }, { namespace, ...options }));
}

/** Returns the Deployment's replica count and image in each cluster, as `replicas image`. */
async function seen(c: Clusters): Promise<string[]> {
  const all = await Promise.all(NAMES.map((name) => c.deployment(name)));
  return all.map(({ spec }) => `${spec?.replicas} ${spec?.template?.spec?.containers[0]?.image}`);
}

/** Creates clusters in which `c` owns the Deployment `web`, which has two replicas of the image `one` everywhere. */
async function spread(t: Parameters<typeof clusters>[0]): Promise<[Clusters, Cluster, Cluster, Cluster]> {
  const c = await clusters(t, NAMES);
  const [a, b, home] = NAMES.map((name) => c.by[name]!) as [Cluster, Cluster, Cluster];
  await createPolicy(home, {});
  await createWeb(home, 2);
  await c.pass(4_000);
  return [c, a, b, home];
}

for (const [what, there, back] of [
  ['a number', scale(1), scale(2)],
  ['an item of a list', image('two'), image('one')],
] as const) {
  test(`a change to ${what} stays reverted when the revert comes after the owner cluster applied the change but before it acknowledged it`, async (t) => {
    const [c, a, b, home] = await spread(t);
    home.loseWrites(true);
    await change(a, there);
    await c.pass(2_000);
    t.not((await seen(c))[2], '2 one');
    await change(b, back);
    await c.pass(2_000);
    home.leadAnew();
    home.loseWrites(false);
    await c.pass(3_000);
    t.deepEqual(await seen(c), ['2 one', '2 one', '2 one']);
  });
}

test('an edit in the owner cluster is not overwritten by an earlier, already applied edit of a propagated copy', async (t) => {
  const [c, a, , home] = await spread(t);
  home.loseWrites(true);
  await change(a, scale(1));
  await c.pass(2_000);
  t.is((await seen(c))[2], '1 one');
  await change(home, scale(3));
  home.leadAnew();
  home.loseWrites(false);
  await c.pass(3_000);
  t.deepEqual(await seen(c), ['3 one', '3 one', '3 one']);
});

test('a cluster with a stale view of the federation does not drop its own edit as a no-op when it has missed the latest change', async (t) => {
  const [c, , b, home] = await spread(t);
  b.lag(true);
  await change(home, scale(3));
  await c.pass(2_000);
  await change(b, scale(2), { subresource: 'scale' });
  await c.pass(2_000);
  b.lag(false);
  await c.pass(3_000);
  t.deepEqual(await seen(c), ['2 one', '2 one', '2 one']);
});

test("a field left in a propagated copy by a leader that died between two writes is not treated as a user's edit", async (t) => {
  const [c, , b] = await spread(t);
  b.stop();
  await change(b, { metadata: { labels: { removed: 'at-home' } } }, { fieldManager: FEDERATION_FIELD_MANAGER });
  b.leadAnew();
  await c.pass(3_000);
  for (const name of NAMES) t.is((await c.deployment(name)).metadata.labels?.['removed'], undefined, name);
});

test("when the owner cluster rejects one cluster's edit, it still applies the edits of other clusters", async (t) => {
  const [c, a, b, home] = await spread(t);
  home.cut(true);
  await change(a, scale(3));
  const containers = [{ name: 'c', securityContext: { privileged: true } }];
  await change(b, { spec: { template: { spec: { containers } } } });
  await c.pass(2_000);
  home.cut(false);
  await c.pass(3_000);
  t.deepEqual(await seen(c), ['3 one', '3 one', '3 one']);
  t.notRegex(JSON.stringify((await c.deployment('c')).spec), /privileged/);
});

test('removing the last list item in a propagated copy keeps an item that the owner cluster added concurrently', async (t) => {
  const [c, a, , home] = await spread(t);
  const env = (item: object): object => ({
    spec: { template: { spec: { containers: [{ name: 'c', env: [item] }] } } },
  });
  await change(home, env({ name: 'OLD', value: '1' }));
  await c.pass(2_000);
  await change(a, env({ name: 'OLD', $patch: 'delete' }));
  await change(home, env({ name: 'NEW', value: '1' }));
  await c.pass(3_000);
  for (const name of NAMES)
    t.deepEqual(
      (await c.deployment(name)).spec?.template?.spec?.containers[0]?.env,
      [{ name: 'NEW', value: '1' }],
      name,
    );
});
