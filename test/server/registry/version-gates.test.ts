/** The fields of disabled features, and new kinds and fields while nodes of an earlier release run. */
import { readFileSync } from 'node:fs';
import test from 'ava';
import type { KubeObject } from '#src/api/object.ts';
import type { HorizontalPodAutoscaler } from '#src/api/objects/autoscaling-v2.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { AUTOSCALERS, DEVICE_TAINT_RULES, NODES, PODS } from '#src/api/resources.ts';
import { ADDED_KINDS } from '#src/api/versions/additions.ts';
import { versionInfo } from '#src/node/version.ts';
import { kindNamed } from '#test/support/api-object.ts';
import { apiFixture, type ApiFixture } from '#test/support/api-fixture.ts';
import { serverFixture } from '#test/support/server-fixture.ts';

const OF_0_5_0 = 'v1.36.0+kontiki.0.5.0.51ee9c0';
const OF_0_7_0 = 'v1.37.0+kontiki.0.7.0.9db95e8';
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

type Stored = KubeObject & { spec: object };

const objectsOf = (version: string): Stored[] =>
  JSON.parse(readFileSync(new URL(`../../fixtures/objects-of-${version}.json`, import.meta.url), 'utf8')) as Stored[];

const create = (f: ApiFixture, object: KubeObject): Promise<KubeObject> =>
  f.run(f.admin.create(kindNamed(object.apiVersion!, object.kind!), object));

for (const { version, before, since } of [
  { version: '1.37', before: OF_0_5_0, since: OF_0_7_0 },
  { version: '1.38', before: OF_0_7_0, since: versionInfo().gitVersion },
])
  test(`what was first stored with ${version} is rejected beside an older node, and then accepted unchanged`, async (t) => {
    const f = await mixedCluster();
    await setRelease(f, 'old', before);
    for (const object of objectsOf(version))
      await t.throwsAsync(create(f, object), { message: new RegExp(`needs Kubernetes ${version} on all nodes`) });
    await setRelease(f, 'old', since);
    for (const object of objectsOf(version)) t.like(await create(f, object), { spec: object.spec });
  });

test("when an old node returns, a controller's copy of a template keeps its new field", async (t) => {
  const f = await mixedCluster();
  const controller = f.registry.clientFor({ user: 'system:kube-controller-manager', groups: ['system:authenticated'] });
  const unowned = pod({}, { volumes: [{ name: 'v', secret: { secretName: 's', defaultUser: 7 } }] }) as Pod;
  const ownerReferences = [{ apiVersion: 'apps/v1', kind: 'ReplicaSet', name: 'web', uid: 'u', controller: true }];
  const owned: Pod = { ...unowned, metadata: { ...metadata, ownerReferences } };
  const message = /defaultUser needs Kubernetes 1\.38/;
  await t.throwsAsync(f.run(controller.create(PODS, unowned)), { message });
  await t.throwsAsync(create(f, owned), { message });
  t.is((await f.run(controller.create(PODS, owned))).spec?.volumes?.[0]?.secret?.defaultUser, 7);
});

const ofDevices = (kind: string, spec: object): Stored => ({
  apiVersion: 'resource.k8s.io/v1',
  kind,
  metadata: { name: 'x' },
  spec,
});
const taintRule = (deviceSelector: object): Stored =>
  ofDevices('DeviceTaintRule', { deviceSelector, taint: { key: 'k', effect: 'NoSchedule' } });
const sliceThatConsumes = (memory: object): Stored =>
  ofDevices('ResourceSlice', {
    driver: 'example.com',
    allNodes: true,
    pool: { name: 'p', generation: 1, resourceSliceCount: 1 },
    devices: [{ name: 'd', consumesCounters: [{ counterSet: 's', counters: { memory } }] }],
  });

for (const [cause, object] of Object.entries({
  'spec.podNetwork: Forbidden': pod({}, { podNetwork: 'Isolated' }),
  'hostCgroupNamespace: Forbidden': pod({ hostCgroupNamespace: false }),
  'cgroupOptions: Forbidden': pod({ securityContext: { cgroupOptions: { mountMode: 'ReadOnly' } } }),
  'seccompProfile.oci: Forbidden': pod({ securityContext: { seccompProfile: { type: 'OCI', oci: { ref: 'r' } } } }),
  'counters[memory].valueFrom: Forbidden': sliceThatConsumes({ valueFrom: { capacityName: 'memory' } }),
  'defaultUser: Invalid value: -1': pod({}, { volumes: [{ name: 'v', secret: { secretName: 's', defaultUser: -1 } }] }),
  'deviceSelector.all: Invalid value: false': taintRule({ all: false }),
  'deviceSelector.all: Invalid value: true': taintRule({ all: true, pool: 'p' }),
}))
  test(`a field of 1.38 is rejected with "${cause}"`, async (t) => {
    await t.throwsAsync(create(await apiFixture(), object), { message: (text) => text.includes(cause) });
  });

test('a protecting field that asks for what happens anyway is dropped', async (t) => {
  t.like(await create(await apiFixture(), pod({}, { podNetwork: 'Default' })), { spec: { podNetwork: undefined } });
});

test('an access review that offers to handle conditions gets a plain answer', async (t) => {
  const f = await serverFixture();
  const spec = {
    nonResourceAttributes: { verb: 'get', path: '/version' },
    authorizationOptions: { handledDecisionTypes: ['Union'] },
  };
  const url = '/apis/authorization.k8s.io/v1/selfsubjectaccessreviews?fieldValidation=Strict';
  const body = { apiVersion: 'authorization.k8s.io/v1', kind: 'SelfSubjectAccessReview', spec };
  t.like((await f.ask({ method: 'POST', url, body })).json, {
    spec: { authorizationOptions: undefined },
    status: { allowed: true },
  });
});

test('a delete by shard is refused, and a list by shard has all objects and a warning', async (t) => {
  const f = await serverFixture();
  const pods = '/api/v1/namespaces/default/pods';
  await f.ask({ method: 'POST', url: pods, body: pod({}) });
  const url = `${pods}?shardSelector=${encodeURIComponent("shardRange(object.metadata.uid, '0x0', '0x1')")}`;
  t.is((await f.ask({ method: 'DELETE', url })).status, 400);
  const { json, headers } = await f.ask({ url });
  t.like(json, { metadata: { shardInfo: undefined }, items: [{ metadata }] });
  t.regex(String(headers['warning']), /shardSelector: has no effect/);
});
