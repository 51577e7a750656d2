/**
 * Earlier releases stored default values for some absent fields. These tests check that the values are no longer added,
 * and that removing them from a stored object does not count as a change.
 */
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
import { canonicalQuantity } from '#src/api/scalars.ts';
import { apiFixture } from '#test/support/api-fixture.ts';
import { controlPlane } from '#test/support/control-plane.ts';

const place = { namespace: 'default' };
const metadata = { name: 'web', ...place };
const labels = { app: 'web' };
const WRITTEN = { maxSkew: 1, topologyKey: 'kubernetes.io/hostname', whenUnsatisfiable: 'ScheduleAnyway' };
const STORED = { ...WRITTEN, nodeAffinityPolicy: 'Honor', nodeTaintsPolicy: 'Ignore' };
/**
 * Builds a Pod spec. If `constraint` is in the form that earlier releases stored, the CPU limit is too (`1125m` instead
 * of `1.125`).
 */
const podSpec = (constraint: typeof WRITTEN) => ({
  containers: [
    { name: 'c', image: 'web:1', resources: { limits: { cpu: constraint === WRITTEN ? '1.125' : '1125m' } } },
  ],
  topologySpreadConstraints: [constraint],
});
const template = (constraint: typeof WRITTEN) => ({ metadata: { labels }, spec: podSpec(constraint) });
const REVISIONS = { group: 'apps', version: 'v1', resource: 'controllerrevisions' };

test("a topology spread constraint and a claim's dataSource are stored without added defaults", async (t) => {
  const { admin, run } = await apiFixture();
  const pod = await run(admin.create<Pod>(PODS, { metadata, spec: podSpec(WRITTEN) }));
  t.deepEqual({ ...pod.spec?.topologySpreadConstraints?.[0] }, WRITTEN);
  const dataSource = { kind: 'PersistentVolumeClaim', name: 'other' };
  const spec = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } }, dataSource };
  const claim = await run(admin.create<PersistentVolumeClaim>(VOLUME_CLAIMS, { metadata, spec }));
  t.deepEqual({ ...claim.spec?.dataSource }, dataSource);
});

// The quantities whose spelling kube-apiserver 1.34 keeps unchanged.
const KEPT = ['1.125', '1.500M', '+1Gi', '01Gi', '1E3', '1.', '+5m', '12e3', '1.234e3'];
const RESPELLED = { '1.5': '1500m', '0.250': '250m', '1024Mi': '1Gi', '1.250Gi': '1280Mi', '1000m': '1' };

test('a quantity keeps its spelling exactly where Kubernetes keeps it', (t) => {
  t.deepEqual(KEPT.map(canonicalQuantity), KEPT);
  t.deepEqual(Object.keys(RESPELLED).map(canonicalQuantity), Object.values(RESPELLED));
});

test("a template's hash is the same with and without the default topology spread policies that earlier releases stored", (t) => {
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
  test(`${resource.resource} stored by an earlier release get no new revision when the default spread policies are removed`, async (t) => {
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
    await run(admin.patch(resource, 'web', { type: 'merge', body: { spec: { template: template(WRITTEN) } } }, place));
    await pass(10_000);
    t.deepEqual(await uids(), before);
  });

test('a Pod and a Job stored by an earlier release accept their original manifests, but not a changed nodeTaintsPolicy', async (t) => {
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

test("an update of a Pod stored by an earlier release may use a quantity's original spelling, but may not change its amount", async (t) => {
  const { admin, run } = await apiFixture();
  await run(admin.create<Pod>(PODS, { metadata, spec: podSpec(STORED) }));
  const write = (cpu: string) => {
    const body = { spec: { containers: [{ name: 'c', resources: { limits: { cpu } } }] } };
    return run(admin.patch(PODS, 'web', { type: 'strategic', body }, place));
  };
  await t.notThrowsAsync(write('1.125'));
  await t.throwsAsync(write('1.126'), { message: /Forbidden/ });
});
