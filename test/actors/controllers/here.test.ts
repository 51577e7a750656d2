/** Checks that, in the owner cluster of a federated object, controllers act only on that cluster's share. */
import test from 'ava';
import type { KubeObject } from '#src/api/object.ts';
import type { Deployment, ReplicaSet } from '#src/api/objects/workloads.ts';
import { FEDERATION_LOCAL_SHARE_ANNOTATION, FEDERATION_LOCAL_STATUS_ANNOTATION } from '#src/api/well-known.ts';
import { DEPLOYMENTS, PODS, REPLICA_SETS } from '#src/api/resources.ts';
import { controlPlane } from '#test/support/control-plane.ts';

const namespace = 'default';

test('a federated Deployment with nine replicas runs only the three assigned to this cluster', async (t) => {
  const plane = await controlPlane();
  plane.controllers.start(1);
  await plane.pass(1_000);
  const { admin, run, pass } = plane;
  const labels = { app: 'web' };
  const annotations = { own: 'yes', [FEDERATION_LOCAL_SHARE_ANNOTATION]: JSON.stringify({ spec: { replicas: 3 } }) };
  const template = { metadata: { labels }, spec: { containers: [{ name: 'c', image: 'one' }] } };
  const metadata = { name: 'web', namespace, annotations };
  const spec = { replicas: 9, selector: { matchLabels: labels }, template };
  await run(admin.create(DEPLOYMENTS, { metadata, spec } as KubeObject));
  await pass(5_000);
  const podCount = async (): Promise<number> => (await run(admin.list(PODS, { namespace }))).items.length;
  t.is(await podCount(), 3);

  const web = await run(admin.get<Deployment>(DEPLOYMENTS, 'web', { namespace }));
  t.deepEqual(web.status ?? {}, {}, 'the status of all clusters is the business of the federation');
  t.like(JSON.parse(web.metadata.annotations?.[FEDERATION_LOCAL_STATUS_ANNOTATION] ?? ''), {
    replicas: 3,
    readyReplicas: 3,
  });
  const [set] = (await run(admin.list<ReplicaSet>(REPLICA_SETS, { namespace }))).items;
  t.is(set?.metadata.annotations?.['own'], 'yes');
  t.is(set?.metadata.annotations?.[FEDERATION_LOCAL_SHARE_ANNOTATION], undefined);

  const settled = plane.replica.counts.proposed;
  await pass(60_000);
  t.is(plane.replica.counts.proposed, settled, 'nothing more is written');

  const body = {
    metadata: {
      annotations: { [FEDERATION_LOCAL_SHARE_ANNOTATION]: null, [FEDERATION_LOCAL_STATUS_ANNOTATION]: null },
    },
  };
  await run(admin.patch(DEPLOYMENTS, 'web', { type: 'merge', body }, { namespace }));
  await pass(5_000);
  t.is(await podCount(), 9, 'without a federation it is an ordinary Deployment again');
  t.is((await run(admin.get<Deployment>(DEPLOYMENTS, 'web', { namespace }))).status?.replicas, 9);
});
