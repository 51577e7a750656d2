/** Values that earlier releases stored for absent fields: no longer added, and no change where a stored object has them. */
import test from 'ava';
import { templateHash } from '#actors/deployment/template-hash.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { PersistentVolumeClaim } from '#src/api/objects/storage.ts';
import {
  DAEMON_SETS,
  DEPLOYMENTS,
  JOBS,
  PODS,
  REPLICA_SETS,
  STATEFUL_SETS,
  VOLUME_CLAIMS,
} from '#src/api/resources.ts';
import { apiFixture } from '#test/support/api-fixture.ts';
import { controlPlane } from '#test/support/control-plane.ts';

const place = { namespace: 'default' };
const metadata = { name: 'web', ...place };
const labels = { app: 'web' };
const WRITTEN = { maxSkew: 1, topologyKey: 'kubernetes.io/hostname', whenUnsatisfiable: 'ScheduleAnyway' };
const STORED = { ...WRITTEN, nodeAffinityPolicy: 'Honor', nodeTaintsPolicy: 'Ignore' };
const podSpec = (constraint: typeof WRITTEN) => ({
  containers: [{ name: 'c', image: 'web:1' }],
  topologySpreadConstraints: [constraint],
});
const template = (constraint: typeof WRITTEN) => ({ metadata: { labels }, spec: podSpec(constraint) });
const REVISIONS = { group: 'apps', version: 'v1', resource: 'controllerrevisions' };

test('a spread constraint and a data source are stored as they were written', async (t) => {
  const { admin, run } = await apiFixture();
  const pod = await run(admin.create<Pod>(PODS, { metadata, spec: podSpec(WRITTEN) }));
  t.deepEqual({ ...pod.spec?.topologySpreadConstraints?.[0] }, WRITTEN);
  const dataSource = { kind: 'PersistentVolumeClaim', name: 'other' };
  const spec = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } }, dataSource };
  const claim = await run(admin.create<PersistentVolumeClaim>(VOLUME_CLAIMS, { metadata, spec }));
  t.deepEqual({ ...claim.spec?.dataSource }, dataSource);
});

test('a template has the hash that it had with the stored policies', (t) => {
  t.is(templateHash(template(WRITTEN)), templateHash(template(STORED)));
  t.not(
    templateHash(template(WRITTEN)),
    templateHash(template({ ...STORED, nodeTaintsPolicy: 'Honor' } as typeof STORED)),
  );
});

for (const [resource, history] of [
  [DEPLOYMENTS, REPLICA_SETS],
  [STATEFUL_SETS, REVISIONS],
  [DAEMON_SETS, REVISIONS],
] as const)
  test(`${resource.resource} of an earlier release get no new revision when the stored policies are removed`, async (t) => {
    const { admin, run, pass, controllers } = await controlPlane();
    controllers.start(1);
    const spec = { selector: { matchLabels: labels }, template: template(STORED) };
    await run(admin.create(resource, { metadata, spec } as KubeObject));
    await pass(3_000);
    const uids = async () => {
      const lists = [await run(admin.list(history, place)), await run(admin.list(PODS, place))];
      return lists.flatMap(({ items }) => items.map((one) => one.metadata?.uid));
    };
    const before = await uids();
    t.not(before.length, 0);
    await run(
      admin.patch(
        resource,
        'web',
        { type: 'merge', body: { spec: { template: { spec: { topologySpreadConstraints: [WRITTEN] } } } } },
        place,
      ),
    );
    await pass(10_000);
    t.deepEqual(await uids(), before);
  });

test('a Pod and a Job of an earlier release accept their unchanged manifests, but no other policy', async (t) => {
  const { admin, run } = await apiFixture();
  await run(admin.create<Pod>(PODS, { metadata, spec: podSpec(STORED) }));
  await run(
    admin.create(JOBS, {
      metadata,
      spec: { template: { spec: { ...podSpec(STORED), restartPolicy: 'Never' } } },
    } as KubeObject),
  );
  for (const resource of [PODS, JOBS]) {
    const write = (constraint: object) => {
      const spec = { topologySpreadConstraints: [constraint] };
      const body = { spec: resource === PODS ? spec : { template: { spec } } };
      return run(admin.patch(resource, 'web', { type: 'merge', body }, place));
    };
    await t.notThrowsAsync(write(WRITTEN));
    await t.throwsAsync(write({ ...WRITTEN, nodeTaintsPolicy: 'Honor' }), { message: /Forbidden|immutable/ });
  }
});
