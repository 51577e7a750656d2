/**
 * Tests that upgraded clusters get the default objects that new clusters have (src/server/registry/first-objects.ts).
 */
import test from 'ava';
import type { KubeObject } from '#src/api/object.ts';
import type { CustomResourceDefinition } from '#src/api/custom/definition.ts';
import type { ConfigMap } from '#src/api/objects/namespace.ts';
import { readManifests } from '#src/host/manifests.ts';
import { publishAuthenticationConfigMap } from '#src/server/registry/auth/authentication-config.ts';
import { applyDefaultManifests, defaultObjectExists } from '#src/server/registry/default-objects.ts';
import { createMissingObjects, DEFAULT_NAMESPACES } from '#src/server/registry/first-objects.ts';
import { definitions as ofGateways } from '../../../.build/generators/gateway-api/definitions.ts';
import { apiFixture, type ApiFixture } from '#test/support/api-fixture.ts';

const ROLES = { group: 'rbac.authorization.k8s.io', version: 'v1', resource: 'clusterroles' };
const CLASSES = { group: 'storage.k8s.io', version: 'v1', resource: 'storageclasses' };
const CONFIG_MAPS = { group: '', version: 'v1', resource: 'configmaps' };
const OLD_ROLE = 'system:certificates.k8s.io:kube-apiserver-client-approver';
const IS_DEFAULT = { 'storageclass.kubernetes.io/is-default-class': 'true' };

type Role = KubeObject & { rules: object[] };

const manifest = (apiVersion: string, kind: string, name: string, more: object = {}): KubeObject =>
  ({ apiVersion, kind, metadata: { name }, ...more }) as KubeObject;
const role = (name: string, ...resources: string[]): KubeObject =>
  manifest('rbac.authorization.k8s.io/v1', 'ClusterRole', name, {
    rules: [{ apiGroups: [''], resources, verbs: ['get'] }],
  });
const storageClass = (name: string): KubeObject => ({
  ...manifest('storage.k8s.io/v1', 'StorageClass', name, { provisioner: 'x.y/z' }),
  metadata: { name, annotations: IS_DEFAULT },
});

const give = async (f: ApiFixture, version: string, objects: KubeObject[], isNewCluster = false): Promise<number> =>
  await f.run(applyDefaultManifests(f.admin, { manifests: { read: () => objects, version }, isNewCluster }));
const classes = async (f: ApiFixture): Promise<string[]> =>
  (await f.run(f.admin.list(CLASSES))).items.map(({ metadata }) => metadata?.name ?? '');

test('an upgraded cluster gets missing default roles and classes, and a deleted role is restored but a deleted class is not', async (t) => {
  const f = await apiFixture();
  const objects = [role('a', 'pods'), storageClass('local-path')];
  t.is(await give(f, '1', objects), 2);
  t.deepEqual(await classes(f), ['local-path']);
  await f.run(f.admin.delete(CLASSES, 'local-path'));
  await f.run(f.admin.delete(ROLES, 'a'));
  for (const release of ['1', '2']) await give(f, release, objects);
  t.deepEqual(await classes(f), []);
  t.is((await f.run(f.admin.get(ROLES, 'a'))).metadata?.name, 'a');
});

test('a new cluster gets the default StorageClass, which is not recreated once it is deleted', async (t) => {
  const f = await apiFixture();
  t.is(await give(f, '1', [storageClass('local-path')], true), 1);
  await f.run(f.admin.delete(CLASSES, 'local-path'));
  t.is(await give(f, '2', [storageClass('local-path'), storageClass('next')]), 1);
  t.deepEqual(await classes(f), ['next']);
});

test('an upgraded cluster that has no record of its default objects does not get a missing default StorageClass, which counts as deleted', async (t) => {
  const f = await apiFixture();
  await f.run(f.admin.create(ROLES, role(OLD_ROLE, 'pods')));
  t.is(await give(f, '1', [storageClass('local-path')]), 0);
  t.deepEqual(await classes(f), []);
});

test('a cluster with its own default StorageClass does not get the built-in one', async (t) => {
  const f = await apiFixture();
  await f.run(f.admin.create(CLASSES, storageClass('own')));
  t.is(await give(f, '1', [storageClass('local-path')]), 0);
  t.deepEqual(await classes(f), ['own']);
});

const DEFINITIONS = { group: 'apiextensions.k8s.io', version: 'v1', resource: 'customresourcedefinitions' };
const definition = (plural: string, kind: string, annotations: Record<string, string>): KubeObject => ({
  ...manifest('apiextensions.k8s.io/v1', 'CustomResourceDefinition', '', {
    spec: {
      group: 'x.example',
      names: { plural, kind },
      scope: 'Cluster',
      versions: [{ name: 'v1', served: true, storage: true, schema: { openAPIV3Schema: { type: 'object' } } }],
    },
  }),
  metadata: { name: `${plural}.x.example`, annotations },
});
const given = [
  definition('apples', 'Apple', { 'kontiki/given': 'true' }),
  definition('gatewayclasses', 'GatewayClass', { 'kontiki/given': 'true' }),
  manifest('x.example/v1', 'GatewayClass', 'kontiki'),
];
const definitions = async (f: ApiFixture): Promise<string[]> =>
  (await f.run(f.admin.list(DEFINITIONS))).items.map(({ metadata }) => metadata?.name ?? '');

test('default CRDs and their objects are installed once, and are not restored after a user deletes them', async (t) => {
  const f = await apiFixture();
  t.is(await give(f, '1', given), 3);
  const resource = { group: 'x.example', version: 'v1', resource: 'gatewayclasses' };
  t.is((await f.run(f.admin.list(resource))).items.length, 1);
  await f.run(f.admin.delete(resource, 'kontiki'));
  t.is(await give(f, '2', given), 0);
  await f.run(f.admin.delete(DEFINITIONS, 'apples.x.example'));
  // Remove the finalizer by hand, because the controller that deletes the CRD's objects does not run here.
  await f.run(
    f.admin.patch(DEFINITIONS, 'apples.x.example', { type: 'merge', body: { metadata: { finalizers: null } } }),
  );
  t.is(await give(f, '3', given), 0);
  t.deepEqual(await definitions(f), ['gatewayclasses.x.example']);
});

test("Kontiki's own CRD gains the fields of each release, loses none under an older leader, and is restored if deleted", async (t) => {
  const f = await apiFixture();
  const release = (...fields: string[]): KubeObject => {
    const properties = Object.fromEntries(fields.map((name) => [name, { type: 'string' }]));
    const spec = { type: 'object', properties };
    const schema = { openAPIV3Schema: { type: 'object', properties: { spec } } };
    const names = { plural: 'settings', kind: 'Settings' };
    return manifest('apiextensions.k8s.io/v1', 'CustomResourceDefinition', 'settings.kontiki.io', {
      spec: {
        group: 'kontiki.io',
        names,
        scope: 'Cluster',
        versions: [{ name: 'v1', served: true, storage: true, schema }],
      },
    });
  };
  const fields = async (): Promise<string[]> => {
    const { spec } = await f.run(f.admin.get<CustomResourceDefinition>(DEFINITIONS, 'settings.kontiki.io'));
    return Object.keys(spec.versions[0]?.schema?.openAPIV3Schema?.properties?.['spec']?.properties ?? {});
  };
  const own = manifest('kontiki.io/v1', 'Settings', 'cluster', { spec: { a: 'x' } });
  t.is(await give(f, '1', [release('a'), own]), 2);
  await give(f, '2', [release('a', 'b'), own]);
  t.deepEqual(await fields(), ['a', 'b']);
  await give(f, '1', [release('a'), own]);
  t.deepEqual(await fields(), ['a', 'b'], 'after a leader of the release before');
  await f.run(f.admin.delete({ group: 'kontiki.io', version: 'v1', resource: 'settings' }, 'cluster'));
  t.is(await give(f, '1', [release('a'), own]), 1);
});

test('a server-side apply of a newer Gateway API release takes over the built-in CRDs without a conflict', async (t) => {
  const f = await apiFixture();
  await give(f, '1', ofGateways(), true);
  const [first] = ofGateways();
  const name = first?.metadata?.name ?? '';
  const body = { ...first, metadata: { name, annotations: { 'gateway.networking.k8s.io/bundle-version': 'v1.7.0' } } };
  const done = await f.run(f.admin.patch(DEFINITIONS, name, { type: 'apply', body }, { fieldManager: 'helm' }));
  t.is(done.metadata?.annotations?.['gateway.networking.k8s.io/bundle-version'], 'v1.7.0');
});

test('a cluster that has its own CRDs of a group keeps them and gets no built-in CRDs of that group', async (t) => {
  const f = await apiFixture();
  await f.run(f.admin.create(DEFINITIONS, definition('apples', 'Apple', {})));
  t.is(await give(f, '1', given), 0);
  t.deepEqual(await definitions(f), ['apples.x.example']);
  t.is(await give(f, '1', given), 0);
});

test("a default ClusterRole gains the release's missing rules, unless its autoupdate annotation is false", async (t) => {
  const f = await apiFixture();
  const own = { ...role('own', 'pods') };
  own.metadata = { name: 'own', annotations: { 'rbac.authorization.kubernetes.io/autoupdate': 'false' } };
  for (const one of [role('a', 'pods', 'secrets'), own]) await f.run(f.admin.create(ROLES, one));
  await give(f, '1', [role('a', 'pods', 'nodes'), role('own', 'nodes')]);
  const rulesOf = async (name: string): Promise<object[]> => (await f.run(f.admin.get<Role>(ROLES, name))).rules;
  t.deepEqual(await rulesOf('a'), [
    { apiGroups: [''], resources: ['pods', 'secrets'], verbs: ['get'] },
    { apiGroups: [''], resources: ['pods', 'nodes'], verbs: ['get'] },
  ]);
  t.is((await rulesOf('own')).length, 1);
});

test("a later leader finds each of this release's default objects by its manifest header, including namespaced ones", async (t) => {
  const f = await apiFixture();
  const objects = await readManifests();
  t.is(await give(f, '1', objects, true), objects.length - DEFAULT_NAMESPACES.length);
  const heads: KubeObject[] = [];
  const left = await readManifests((head) => Promise.resolve(heads.push(head) > 0));
  t.deepEqual(left, []);
  t.is(heads.length, objects.length);
  for (const head of heads) t.true(await f.run(defaultObjectExists(f.admin, head)), JSON.stringify(head));
});

test("this release's default objects pass validation, although clusters create them without validating them", async (t) => {
  const f = await apiFixture();
  const objects = await readManifests();
  const isCustom = ({ kind = '' }: KubeObject): boolean =>
    ['GatewayClass', 'VolumeSnapshotClass', 'Settings'].includes(kind);
  const fixed = objects.filter((one) => !isCustom(one));
  t.is(await f.run(createMissingObjects(f.admin, fixed)), fixed.length - DEFAULT_NAMESPACES.length);
  const custom = objects.filter((one) => isCustom(one));
  t.is(await f.run(createMissingObjects(f.admin, custom)), 3);
});

test('extension-apiserver-authentication publishes the client and front-proxy CAs, and keeps CAs that others added', async (t) => {
  const f = await apiFixture();
  const trust = { client: 'CLIENT\n', frontProxy: 'FRONT\n', frontProxyNames: ['front-proxy-client'] };
  const read = async (): Promise<ConfigMap> => {
    await f.run(publishAuthenticationConfigMap(f.admin, trust));
    return await f.run(
      f.admin.get<ConfigMap>(CONFIG_MAPS, 'extension-apiserver-authentication', { namespace: 'kube-system' }),
    );
  };
  const first = await read();
  t.like(first.data, {
    'client-ca-file': 'CLIENT\n',
    'requestheader-client-ca-file': 'FRONT\n',
    'requestheader-allowed-names': '["front-proxy-client"]',
    'requestheader-username-headers': '["X-Remote-User"]',
  });
  await f.run(f.admin.update(CONFIG_MAPS, { ...first, data: { 'client-ca-file': 'OTHER\n' } }));
  const second = await read();
  t.is(second.data?.['client-ca-file'], 'OTHER\nCLIENT\n');
  t.is((await read()).metadata.resourceVersion, second.metadata.resourceVersion);
});
