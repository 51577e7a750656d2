/** Tests of the cluster setting `omitDefinitions`, with the real manifests and controllers, in virtual time. */
import test from 'ava';
import type { CustomResourceDefinition } from '#src/api/custom/definition.ts';
import type { KubeObject } from '#src/api/object.ts';
import { API_SERVICES, CUSTOM_RESOURCE_DEFINITIONS } from '#src/api/resources.ts';
import { VOLUME_SNAPSHOT_API_GROUP, VOLUME_SNAPSHOT_CLASSES, VOLUME_SNAPSHOTS } from '#src/api/snapshots.ts';
import { createServerCache } from '#src/client/cache.ts';
import { CLUSTER_SETTINGS_NAME, CLUSTER_SETTINGS_RESOURCE } from '#src/client/cluster-settings.ts';
import { readManifests } from '#src/host/manifests.ts';
import { createPrng, createSimRandom } from '#src/sim/random.ts';
import { watchOmittedBuiltInCrds } from '#src/node/leader/omitted-definitions.ts';
import { applyDefaultManifests } from '#src/server/registry/default-objects.ts';
import { controlPlane } from '#test/support/control-plane.ts';

const objects = (await readManifests()).filter((one) => /snapshot|settings/i.test(`${one.kind} ${one.metadata?.name}`));
const manifests = { read: () => structuredClone(objects), version: '1' };
const builtIn = objects.filter(({ metadata }) =>
  metadata?.name?.endsWith(VOLUME_SNAPSHOT_API_GROUP),
) as CustomResourceDefinition[];

async function lab() {
  const plane = await controlPlane();
  const { admin: client, run, pass, clock, log } = plane;
  await run(applyDefaultManifests(client, { manifests, isNewCluster: true }));
  plane.controllers.start(1);
  const cache = createServerCache({ client, clock, log, random: createSimRandom(createPrng(1)) });
  watchOmittedBuiltInCrds({ client, cache, clock, log, manifests, leading: () => 1 }).start();
  return {
    ...plane,
    omit: async (...omitDefinitions: string[]) => {
      await run(
        client.patch(CLUSTER_SETTINGS_RESOURCE, CLUSTER_SETTINGS_NAME, {
          type: 'merge',
          body: { spec: { omitDefinitions } },
        }),
      );
      await pass(15_000);
    },
    installChart: async () => {
      for (const { metadata, ...rest } of structuredClone(builtIn)) {
        delete metadata.annotations?.['kontiki/given'];
        await run(client.create(CUSTOM_RESOURCE_DEFINITIONS, { ...rest, metadata }));
      }
      await pass(15_000);
    },
    uninstallChart: async () => {
      for (const { metadata } of builtIn) await run(client.delete(CUSTOM_RESOURCE_DEFINITIONS, metadata.name ?? ''));
      await pass(15_000);
    },
    async definitions() {
      const { items } = await run(client.list<CustomResourceDefinition>(CUSTOM_RESOURCE_DEFINITIONS));
      return items.filter(({ spec }) => spec.group === VOLUME_SNAPSHOT_API_GROUP).length;
    },
    classes: async () => (await run(client.list(VOLUME_SNAPSHOT_CLASSES))).items.map(({ metadata }) => metadata?.name),
  };
}

test("omitDefinitions removes the built-in snapshot CRDs, and a chart's CRDs are then kept and get the built-in VolumeSnapshotClass", async (t) => {
  const l = await lab();
  await l.omit(VOLUME_SNAPSHOT_API_GROUP);
  t.is(await l.definitions(), 0);
  await l.run(applyDefaultManifests(l.admin, { manifests: { ...manifests, version: '2' }, isNewCluster: false }));
  t.is(await l.definitions(), 0, 'the next release leaves them out');
  await l.installChart();
  t.deepEqual([await l.definitions(), await l.classes()], [3, ['replicated']]);
});

test('the built-in snapshot CRDs and their VolumeSnapshotClass are restored when omitDefinitions no longer lists them', async (t) => {
  const l = await lab();
  await l.omit(VOLUME_SNAPSHOT_API_GROUP);
  await l.omit();
  t.deepEqual([await l.definitions(), await l.classes()], [3, ['replicated']]);
});

for (const order of [
  ['uninstall', 'stop omitting'],
  ['stop omitting', 'uninstall'],
  ['uninstall', 'install'],
] as const)
  test(`the built-in VolumeSnapshotClass that was deleted with a chart's CRDs is restored after: ${order.join(', ')}`, async (t) => {
    const l = await lab();
    await l.omit(VOLUME_SNAPSHOT_API_GROUP);
    await l.installChart();
    const steps = { install: l.installChart, uninstall: l.uninstallChart, 'stop omitting': l.omit };
    for (const step of order) await steps[step]();
    t.deepEqual([await l.definitions(), await l.classes()], [3, ['replicated']]);
  });

test("omitted CRDs are kept while a user's object of their kind exists, and a health problem names that object", async (t) => {
  const l = await lab();
  const snapshot = {
    metadata: { name: 'monday', namespace: 'default' },
    spec: { source: { volumeSnapshotContentName: 'c' } },
  };
  await l.run(
    l.admin.create(VOLUME_SNAPSHOTS, {
      apiVersion: `${VOLUME_SNAPSHOT_API_GROUP}/v1`,
      kind: 'VolumeSnapshot',
      ...snapshot,
    } as KubeObject),
  );
  await l.omit(VOLUME_SNAPSHOT_API_GROUP);
  t.is(await l.definitions(), 3);
  t.regex(JSON.stringify(l.log.problems.list()), /VolumeSnapshot default\/monday would be deleted/);
});

test('the controllers delete the metrics APIService that an earlier release created, so that the metrics-server chart can create it', async (t) => {
  const { admin, run, pass, controllers } = await controlPlane();
  const metadata = {
    name: 'v1beta1.metrics.k8s.io',
    labels: { 'kube-aggregator.kubernetes.io/automanaged': 'onstart' },
  };
  const spec = { group: 'metrics.k8s.io', version: 'v1beta1', groupPriorityMinimum: 17_000, versionPriority: 15 };
  await run(admin.create(API_SERVICES, { metadata, spec } as KubeObject));
  controllers.start(1);
  await pass(15_000);
  const names = (await run(admin.list(API_SERVICES))).items.map((one) => one.metadata?.name);
  t.deepEqual([names.includes('v1.apps'), names.includes(metadata.name)], [true, false]);
});
