/** Upgrades of the definitions of Gateway API and volume snapshots, from those that release 0.5.0 shipped. */
import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { brotliDecompressSync } from 'node:zlib';
import test from 'ava';
import type { CustomResourceDefinition } from '#src/api/custom/definition.ts';
import type { KubeObject } from '#src/api/object.ts';
import { CUSTOM_RESOURCE_DEFINITIONS as DEFINITIONS } from '#src/api/resources.ts';
import { applyDefaultManifests } from '#src/server/registry/default-objects.ts';
import { REVISION_ANNOTATION } from '#src/server/registry/extensions/shipped-definitions.ts';
import { definitions as ofGateways } from '../../../.build/generators/gateway-api/definitions.ts';
import { definitions as ofSnapshots } from '../../../.build/generators/snapshots/definitions.ts';
import { apiFixture, type ApiFixture } from '#test/support/api-fixture.ts';

const NAME = 'httproutes.gateway.networking.k8s.io';
const ROUTES = { group: 'gateway.networking.k8s.io', version: 'v1', resource: 'httproutes' };
const OF_0_5_0 = brotliDecompressSync(
  readFileSync(new URL('../../fixtures/gateway-api-0.5.0.jsonl.br', import.meta.url)),
)
  .toString()
  .trim()
  .split('\n')
  .map((line) => JSON.parse(line) as CustomResourceDefinition);

async function lead(f: ApiFixture, version: string, objects: KubeObject[], isNewCluster = false): Promise<void> {
  await f.run(applyDefaultManifests(f.admin, { manifests: { read: () => objects, version }, isNewCluster }));
}

async function clusterOf050(): Promise<ApiFixture> {
  const f = await apiFixture();
  await lead(f, '0.5.0', OF_0_5_0, true);
  return f;
}

const stored = (f: ApiFixture): Promise<CustomResourceDefinition> => f.run(f.admin.get(DEFINITIONS, NAME));

/** Creates a route with `retry`, and returns what is stored of that field. */
async function retryOfNewRoute(f: ApiFixture): Promise<unknown> {
  const metadata = { namespace: 'default', generateName: 'route-' };
  const route = { metadata, spec: { rules: [{ retry: { attempts: 2 } as unknown }] } };
  const { name = '' } = ((await f.run(f.admin.create(ROUTES, route))) as KubeObject).metadata ?? {};
  const { retry } = (await f.run(f.admin.get<typeof route>(ROUTES, name, { namespace: 'default' }))).spec.rules[0]!;
  return retry === undefined ? undefined : { ...retry };
}

/** The definitions of a later release, in which HTTPRoutes have a short name and have lost `v1beta1`. */
const ofLaterRelease = (): KubeObject[] =>
  (ofGateways() as CustomResourceDefinition[]).map(({ metadata, spec, ...rest }) => ({
    ...rest,
    metadata: { ...metadata, annotations: { ...metadata.annotations, [REVISION_ANNOTATION]: '99' } },
    spec:
      metadata.name === NAME
        ? { ...spec, names: { ...spec.names, shortNames: ['hr'] }, versions: spec.versions.slice(0, 1) }
        : spec,
  }));

test('an upgrade updates the shipped definitions, and a leader of the earlier release does not undo that', async (t) => {
  const f = await clusterOf050();
  t.is(await retryOfNewRoute(f), undefined);
  await lead(f, 'now', ofGateways());
  t.deepEqual(await retryOfNewRoute(f), { attempts: 2 });
  await lead(f, '0.5.0', OF_0_5_0);
  t.deepEqual(await retryOfNewRoute(f), { attempts: 2 });
});

test('a second upgrade updates the definitions again, and keeps every version that was served', async (t) => {
  const f = await clusterOf050();
  await lead(f, 'now', ofGateways());
  // Clusters have stored these names, so they must stay.
  t.like((await stored(f)).metadata.annotations, { 'kontiki/revision': '2', 'kontiki/generation': '2' });
  await lead(f, 'later', ofLaterRelease());
  const { names, versions } = (await stored(f)).spec;
  t.deepEqual(names.shortNames, ['hr']);
  t.like(versions, [
    { name: 'v1', storage: true },
    { name: 'v1beta1', served: true, storage: false },
  ]);
});

test('after an upgrade, a server-side apply still takes the definitions over without a conflict', async (t) => {
  const f = await clusterOf050();
  await lead(f, 'now', ofGateways());
  const body = { ...OF_0_5_0.find(({ metadata }) => metadata.name === NAME), metadata: { name: NAME } };
  await f.run(f.admin.patch(DEFINITIONS, NAME, { type: 'apply', body }, { fieldManager: 'flux' }));
  await lead(f, 'later', ofLaterRelease());
  t.is(await retryOfNewRoute(f), undefined, "the user's definition stays");
});

for (const [change, body] of Object.entries({
  'changed the spec of one': { spec: { names: { shortNames: ['mine'] } } },
  'given one to Helm': { metadata: { annotations: { 'meta.helm.sh/release-name': 'gateway' } } },
  "removed Kontiki's annotation from one": { metadata: { annotations: { 'kontiki/given': null } } },
}))
  test(`an upgrade leaves all definitions of a group alone if the user has ${change}`, async (t) => {
    const f = await clusterOf050();
    await f.run(f.admin.patch(DEFINITIONS, 'gateways.gateway.networking.k8s.io', { type: 'merge', body }));
    const before = await stored(f);
    await lead(f, 'now', ofGateways());
    t.is((await stored(f)).metadata.resourceVersion, before.metadata.resourceVersion);
  });

test('the shipped definitions change only together with their revision', (t) => {
  const summaries = [ofGateways(), ofSnapshots()].map((all) => ({
    revision: all[0]?.metadata?.annotations?.[REVISION_ANNOTATION],
    hash: createHash('sha256').update(JSON.stringify(all)).digest('hex').slice(0, 12),
  }));
  const expected = [
    { revision: '2', hash: '580180c618db' },
    { revision: '1', hash: 'ac51d7f2b885' },
  ];
  t.deepEqual(summaries, expected, `raise ${REVISION_ANNOTATION} in the generator, then note the new hash here`);
});
