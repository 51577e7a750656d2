/** Tests of what a node may read through the API. */
import test from 'ava';
import { type ApiKind, findKindByResource } from '#src/api/kinds.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { ResourceRef } from '#src/api/resources.ts';
import { isApiError } from '#src/api/api-error.ts';
import type { RegistryVerbs } from '#src/server/registry/verbs.ts';
import { findReferencedObjects } from '#src/server/registry/auth/node-relations.ts';
import { apiFixture, type ApiFixture } from '#test/support/api-fixture.ts';

const core = (resource: string): ResourceRef => ({ group: '', version: 'v1', resource });
const kindOf = (resource: string): ApiKind => findKindByResource(core(resource)) as ApiKind;
const PLACE = { namespace: 'default' };

const podOn = (nodeName: string, secretName: string): Pod => ({
  apiVersion: 'v1',
  kind: 'Pod',
  metadata: { name: `on-${nodeName}`, ...PLACE, labels: { app: 'web' }, annotations: { note: 'private' } },
  spec: {
    nodeName,
    volumes: [{ name: 'v', secret: { secretName } }],
    containers: [
      { name: 'main', image: 'busybox', env: [{ name: 'A', value: 'private' }], ports: [{ containerPort: 80 }] },
    ],
  },
});

async function stage(): Promise<{ f: ApiFixture; node: RegistryVerbs }> {
  const f = await apiFixture();
  const create = async (resource: string, object: KubeObject): Promise<void> =>
    void (await f.run(f.admin.create(core(resource), object, PLACE)));
  for (const name of ['mine', 'theirs', 'nobodys'])
    await create('secrets', { apiVersion: 'v1', kind: 'Secret', metadata: { name, ...PLACE } });
  await create('pods', podOn('n1', 'mine'));
  await create('pods', podOn('n2', 'theirs'));
  const groups = ['system:nodes', 'system:authenticated'];
  return { f, node: f.registry.verbsFor({ user: 'system:node:n1', groups }) };
}

async function statusOf(f: ApiFixture, asked: Promise<unknown>): Promise<number> {
  try {
    await f.run(asked);
    return 200;
  } catch (error) {
    return isApiError(error) ? error.status : 0;
  }
}

test('a node can read only the Secrets that its Pods use, and gets 403 for other and for missing Secrets', async (t) => {
  const { f, node } = await stage();
  const get = (name: string): Promise<number> => statusOf(f, node.get(kindOf('secrets'), { ...PLACE, name }));
  t.is(await get('mine'), 200);
  t.is(await get('theirs'), 403);
  t.is(await get('nobodys'), 403);
  t.is(await statusOf(f, node.list(kindOf('secrets'), {})), 403);
  t.is(await statusOf(f, node.list(kindOf('secrets'), { ...PLACE, fieldSelector: 'metadata.name=mine' })), 200);
  t.is(await statusOf(f, node.watch(kindOf('secrets'), { ...PLACE, fieldSelector: 'metadata.name=theirs' })), 403);
  t.is(await statusOf(f, node.get(kindOf('pods'), { ...PLACE, name: 'on-n2' })), 403);
  t.is(await statusOf(f, node.get(kindOf('pods'), { ...PLACE, name: 'none' })), 404);
});

test('a node gets its own Pods in full, and of other Pods only the fields needed for networking and DNS', async (t) => {
  const { f, node } = await stage();
  const { items } = await f.run(node.list(kindOf('pods'), {}));
  const [own, other] = items
    .map((raw) => JSON.parse(new TextDecoder().decode(raw.bytes)) as Pod)
    .toSorted((a, b) => ((a.metadata.name ?? '') < (b.metadata.name ?? '') ? -1 : 1));
  t.is(own?.spec?.containers[0]?.env?.[0]?.value, 'private');
  t.is(other?.spec?.nodeName, 'n2');
  t.deepEqual(other?.metadata.labels, { app: 'web' });
  t.is(other?.spec?.containers[0]?.ports?.[0]?.containerPort, 80);
  t.false(JSON.stringify(other).includes('private'));
  t.false(JSON.stringify(other).includes('theirs'));
});

test("a node's watch skips changes to other nodes' Pods that affect no field it can see", async (t) => {
  const { f, node } = await stage();
  const { revision } = await f.run(node.list(kindOf('pods'), {}));
  const watch = await f.run(node.watch(kindOf('pods'), { resourceVersion: String(revision) }));
  const change = async (metadata: object): Promise<void> =>
    void (await f.run(f.admin.patch(core('pods'), 'on-n2', { type: 'merge', body: { metadata } }, PLACE)));
  await change({ annotations: { note: 'another' } });
  await change({ labels: { app: 'other' } });
  const [event] = (await f.run(watch.next())) ?? [];
  t.is(event?.type, 'MODIFIED');
  t.deepEqual(event?.type === 'BOOKMARK' ? {} : event?.object.object().metadata.labels, { app: 'other' });
  watch.cancel();
});

test('every field in which a Pod can refer to a Secret or ConfigMap gives its node access', (t) => {
  const spec = {
    imagePullSecrets: [{ name: 'login' }],
    volumes: [
      { name: 'a', secret: { secretName: 'file' } },
      { name: 'b', projected: { sources: [{ secret: { name: 'part' } }, { configMap: { name: 'ca' } }] } },
      { name: 'c', csi: { driver: 'd', nodePublishSecretRef: { name: 'mount' } } },
      { name: 'd', configMap: { name: 'settings' } },
    ],
    initContainers: [{ name: 'i', env: [{ name: 'X', valueFrom: { configMapKeyRef: { name: 'one', key: 'k' } } }] }],
    containers: [{ name: 'm', envFrom: [{ secretRef: { name: 'all' } }, { configMapRef: { name: 'many' } }] }],
  };
  const names = (resource: string): string[] =>
    findReferencedObjects({ metadata: {}, spec }, resource)
      .map(({ name }) => name)
      .toSorted();
  t.deepEqual(names('secrets'), ['all', 'file', 'login', 'mount', 'part']);
  t.deepEqual(names('configmaps'), ['ca', 'many', 'one', 'settings']);
});
