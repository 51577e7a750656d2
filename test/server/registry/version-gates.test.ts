/** The fields of disabled features, and new kinds and fields while nodes of an earlier release run. */
import { readFileSync } from 'node:fs';
import test from 'ava';
import type { KubeObject } from '#src/api/object.ts';
import type { HorizontalPodAutoscaler } from '#src/api/objects/autoscaling-v2.ts';
import { AUTOSCALERS, DEVICE_TAINT_RULES, NODES, PODS } from '#src/api/resources.ts';
import { ADDED_KINDS } from '#src/api/versions/additions.ts';
import { versionInfo } from '#src/node/version.ts';
import { apiFixture, type ApiFixture } from '#test/support/api-fixture.ts';
import { serverFixture } from '#test/support/server-fixture.ts';

const OF_0_5_0 = 'v1.36.0+kontiki.0.5.0.51ee9c0';
const metadata = { namespace: 'default', name: 'web' };

const pod = (container: object, spec: object = {}): KubeObject =>
  ({
    apiVersion: 'v1',
    kind: 'Pod',
    metadata,
    spec: { containers: [{ name: 'c', image: 'i', ...container }], ...spec },
  }) as KubeObject;

test('a field of a disabled feature passes strict decoding, and is dropped with a warning', async (t) => {
  const f = await serverFixture();
  const body = pod({ livenessProbe: { httpGet: { port: 80, protocol: 'HTTP2' } } });
  const answer = await f.ask({ method: 'POST', url: '/api/v1/namespaces/default/pods?fieldValidation=Strict', body });
  t.is(answer.status, 201);
  t.notRegex(JSON.stringify(answer.json), /HTTP2/);
  t.regex(
    String(answer.headers['warning']),
    /spec\.containers\[0]\.livenessProbe\.httpGet\.protocol: dropped, because the Kubernetes feature H2CContainerProbe/,
  );
});

test('a field of a disabled feature that protects something is rejected', async (t) => {
  const f = await apiFixture();
  const volumeMounts = [{ name: 'v', mountPath: '/v', bindMountOptions: ['noexec'] }];
  const object = pod({ volumeMounts }, { volumes: [{ name: 'v', emptyDir: { mode: 0 } }] });
  await t.throwsAsync(f.run(f.admin.create(PODS, object)), {
    message: /volumes\[0]\.emptyDir\.mode: Forbidden.*volumeMounts\[0]\.bindMountOptions: Forbidden/,
  });
});

async function setRelease(f: ApiFixture, name: string, kubeletVersion: string): Promise<void> {
  const body = { status: { nodeInfo: { kubeletVersion } } };
  await f.run(f.admin.patch(NODES, name, { type: 'merge', body }, { subresource: 'status' }));
}

/** A cluster with a node of 0.5.0, an upgraded one, and an old kubelet of Kubernetes. */
async function mixedCluster(): Promise<ApiFixture> {
  const f = await apiFixture();
  for (const [name, version] of Object.entries({ old: OF_0_5_0, new: versionInfo().gitVersion, other: 'v1.34.3' })) {
    await f.run(f.admin.create(NODES, { metadata: { name } }));
    await setRelease(f, name, version);
  }
  return f;
}

const autoscaler = (minReplicas: number): HorizontalPodAutoscaler => ({
  metadata,
  spec: {
    scaleTargetRef: { apiVersion: 'apps/v1', kind: 'Deployment', name: 'web' },
    minReplicas,
    maxReplicas: 3,
    metrics: [{ type: 'External', external: { metric: { name: 'queue' }, target: { type: 'Value', value: '1' } } }],
  },
});

test('a new kind and a new value are rejected until the last node is upgraded, and stay writable if it returns', async (t) => {
  const f = await mixedCluster();
  const rule = { metadata: { name: 'r' }, spec: { taint: { key: 'k', effect: 'NoSchedule' } } };
  const message = /needs Kubernetes 1\.37 on all nodes, and old runs v1\.36\.0.*finish the upgrade/;
  await t.throwsAsync(f.run(f.admin.create(DEVICE_TAINT_RULES, rule)), { message });
  await t.throwsAsync(f.run(f.admin.create(AUTOSCALERS, autoscaler(0))), { message });
  await setRelease(f, 'old', versionInfo().gitVersion);
  await f.run(f.admin.create(DEVICE_TAINT_RULES, rule));
  const made = await f.run(f.admin.create(AUTOSCALERS, autoscaler(0)));
  await setRelease(f, 'old', OF_0_5_0);
  const labelled = { ...made, metadata: { ...made.metadata, labels: { a: 'b' } } };
  t.is((await f.run(f.admin.update(AUTOSCALERS, labelled))).spec?.minReplicas, 0);
});

test("during an upgrade, a user's new field is rejected, and a controller's status is stored without it", async (t) => {
  const f = await mixedCluster();
  await f.run(f.admin.create(AUTOSCALERS, autoscaler(1)));
  const controller = f.registry.clientFor({ user: 'system:kube-controller-manager', groups: ['system:authenticated'] });
  const report = async (client: ApiFixture['admin']) => {
    const status = { desiredReplicas: 1, conditions: [{ type: 'AbleToScale', status: 'True', observedGeneration: 1 }] };
    const options = { namespace: 'default', subresource: 'status' };
    const patched = client.patch<HorizontalPodAutoscaler>(
      AUTOSCALERS,
      'web',
      { type: 'merge', body: { status } },
      options,
    );
    return (await f.run(patched)).status?.conditions?.[0];
  };
  await t.throwsAsync(report(f.admin), {
    message: /status\.conditions\[0]\.observedGeneration needs Kubernetes 1\.37/,
  });
  t.like(await report(controller), { type: 'AbleToScale', observedGeneration: undefined });
  await setRelease(f, 'old', versionInfo().gitVersion);
  t.like(await report(controller), { observedGeneration: 1 });
});

for (const [name, since] of Object.entries(ADDED_KINDS))
  test(`a ${name}, which is served since 1.${since}, is rejected without a spec`, async (t) => {
    const f = await apiFixture();
    const kind = f.admin.kinds().find((one) => one.kind === name)!;
    const object = { metadata: kind.namespaced ? metadata : { name: 'x' } };
    await t.throwsAsync(f.run(f.admin.create(kind, object)), { message: /is invalid: \[?spec\./ });
  });

test('the kinds and fields that were first stored with 1.37 are accepted unchanged', async (t) => {
  const f = await apiFixture();
  const text = readFileSync(new URL('../../fixtures/objects-of-1.37.json', import.meta.url), 'utf8');
  for (const object of JSON.parse(text) as (KubeObject & { spec: object })[]) {
    const kind = f.admin.kinds().find(({ group, version, kind: name }) => {
      return `${group}/${version}` === object.apiVersion && name === object.kind;
    })!;
    t.like(await f.run(f.admin.create(kind, object)), { spec: object.spec });
  }
});
