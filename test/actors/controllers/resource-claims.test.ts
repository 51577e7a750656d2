/**
 * Tests ResourceClaims with the real controllers in virtual time: creation from templates, and release when their Pods
 * finish.
 */
import test from 'ava';
import type { KubeObject } from '#src/api/object.ts';
import type { DeviceTaintRule, ResourceClaim } from '#src/api/objects/devices.ts';
import type { Event } from '#src/api/objects/event.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import {
  DEVICE_TAINT_RULES,
  EVENTS,
  NODES,
  PODS,
  RESOURCE_CLAIM_TEMPLATES,
  RESOURCE_CLAIMS,
  RESOURCE_SLICES,
} from '#src/api/resources.ts';
import { createScheduler } from '#actors/scheduler/scheduler.ts';
import { createPrng, createSimRandom } from '#src/sim/random.ts';
import { controlPlane } from '#test/support/control-plane.ts';

const place = { namespace: 'default' };
const apiVersion = 'resource.k8s.io/v1';

async function lab() {
  const plane = await controlPlane();
  const { admin, run, registry, clock, log, controllers, pass } = plane;
  plane.kubelet.accepts = ({ spec }) => (spec?.nodeName ?? '') !== '';
  const client = registry.clientFor({ user: 'system:kube-scheduler', groups: ['system:authenticated'] });
  const scheduler = createScheduler({ client, clock, log, random: createSimRandom(createPrng(5)) });
  const status = { allocatable: { cpu: '4', memory: '8Gi', pods: '110' } };
  await run(admin.create(NODES, { apiVersion: 'v1', kind: 'Node', metadata: { name: 'n1' } }));
  await run(admin.patch(NODES, 'n1', { type: 'merge', body: { status } }, { subresource: 'status' }));
  const create = (resource: string, object: object) =>
    run(admin.create({ ...RESOURCE_CLAIMS, resource }, { apiVersion, ...object } as KubeObject));
  await create('deviceclasses', { metadata: { name: 'gpu' }, spec: {} });
  const pool = { name: 'n1', generation: 1, resourceSliceCount: 1 };
  const devices = [{ name: 'g0' }];
  await create('resourceslices', { metadata: { name: 's' }, spec: { driver: 'd.io', nodeName: 'n1', pool, devices } });
  controllers.start(1);
  scheduler.start(1);
  await pass(1_000);
  return {
    ...plane,
    claims: async () => (await run(admin.list<ResourceClaim>(RESOURCE_CLAIMS, place))).items,
    pod: (name: string) => run(admin.get<Pod>(PODS, name, place)),
    addTemplate: (tolerations: object[] = []) =>
      run(
        admin.create(RESOURCE_CLAIM_TEMPLATES, {
          apiVersion,
          kind: 'ResourceClaimTemplate',
          metadata: { name: 'one-gpu', ...place },
          spec: {
            metadata: { labels: { team: 'a' } },
            spec: { devices: { requests: [{ name: 'r', exactly: { deviceClassName: 'gpu', tolerations } }] } },
          },
        } as KubeObject),
      ),
    async addPod(name: string) {
      const resourceClaims = [{ name: 'gpu', resourceClaimTemplateName: 'one-gpu' }];
      const containers = [{ name: 'c', image: 'i', resources: { claims: [{ name: 'gpu' }] } }];
      const spec = { containers, resourceClaims, tolerations: [{ operator: 'Exists' }] };
      await run(admin.create<Pod>(PODS, { apiVersion: 'v1', kind: 'Pod', metadata: { name, ...place }, spec }));
      await pass(3_000);
    },
  };
}

test('a Pod gets a ResourceClaim from its template, a device and a node, and its device passes to the next Pod when it finishes', async (t) => {
  const l = await lab();
  await l.addPod('first');
  const events = (await l.run(l.admin.list<Event>(EVENTS, place))).items;
  t.true(events.some(({ message }) => /resource claim template "one-gpu" not found/.test(message ?? '')));
  await l.addTemplate();
  await l.pass(5_000);
  const [claim, ...more] = await l.claims();
  t.is(more.length, 0);
  t.regex(claim?.metadata.name ?? '', /^first-gpu-\w{5}$/);
  t.like(claim?.metadata, { labels: { team: 'a' }, annotations: { 'resource.kubernetes.io/pod-claim-name': 'gpu' } });
  const first = await l.pod('first');
  t.is(first.status?.resourceClaimStatuses?.[0]?.resourceClaimName, claim?.metadata.name);
  t.is(first.spec?.nodeName, 'n1');
  t.is(claim?.status?.allocation?.devices?.results?.[0]?.device, 'g0');

  await l.addPod('second');
  t.is((await l.pod('second')).spec?.nodeName, undefined);
  const body = { status: { phase: 'Succeeded' } };
  await l.run(l.admin.patch(PODS, 'first', { type: 'merge', body }, { ...place, subresource: 'status' }));
  await l.pass(20_000);
  t.is((await l.pod('second')).spec?.nodeName, 'n1');
  t.deepEqual(
    (await l.claims()).map(({ metadata }) => metadata.name?.replace(/-\w{5}$/, '')),
    ['second-gpu'],
    'what was made for a Pod goes with it',
  );
  await l.run(l.admin.delete(PODS, 'second', place));
  await l.pass(60_000);
  t.deepEqual(await l.claims(), []);
});

test('a deleted ResourceClaim remains until the last Pod that uses it has finished', async (t) => {
  const l = await lab();
  const requests = [{ name: 'r', exactly: { deviceClassName: 'gpu' } }];
  const claim = {
    apiVersion,
    kind: 'ResourceClaim',
    metadata: { name: 'c', ...place },
    spec: { devices: { requests } },
  };
  await l.run(l.admin.create(RESOURCE_CLAIMS, claim as KubeObject));
  const resourceClaims = [{ name: 'gpu', resourceClaimName: 'c' }];
  const spec = { containers: [{ name: 'c', image: 'i' }], resourceClaims, tolerations: [{ operator: 'Exists' }] };
  await l.run(l.admin.create<Pod>(PODS, { apiVersion: 'v1', kind: 'Pod', metadata: { name: 'p', ...place }, spec }));
  await l.pass(2_000);
  t.is((await l.pod('p')).spec?.nodeName, 'n1');
  await l.run(l.admin.delete(RESOURCE_CLAIMS, 'c', place));
  await l.pass(2_000);
  t.is((await l.claims()).length, 1);
  await l.run(l.admin.delete(PODS, 'p', place));
  await l.pass(5_000);
  t.deepEqual(await l.claims(), []);
});

const taintRule = (effect: string, device = 'g0'): DeviceTaintRule => ({
  metadata: { name: device },
  spec: { deviceSelector: { driver: 'd.io', device }, taint: { key: 'broken', effect } },
});

async function isEvicted(l: Awaited<ReturnType<typeof lab>>, name: string): Promise<boolean> {
  const { items } = await l.run(l.admin.list<Pod>(PODS, place));
  return !items.some(({ metadata }) => metadata.name === name && metadata.deletionTimestamp === undefined);
}

test('a DeviceTaintRule keeps Pods from the device that it selects until it is deleted', async (t) => {
  const l = await lab();
  for (const device of ['g0', 'other'])
    await l.run(l.admin.create(DEVICE_TAINT_RULES, taintRule('NoSchedule', device)));
  await l.addTemplate();
  await l.addPod('a');
  t.is((await l.pod('a')).spec?.nodeName, undefined);
  await l.run(l.admin.delete(DEVICE_TAINT_RULES, 'g0'));
  await l.pass(15_000);
  t.is((await l.pod('a')).spec?.nodeName, 'n1');
});

test('a DeviceTaintRule with the effect None counts Pods, and with NoExecute evicts them after their toleration', async (t) => {
  const l = await lab();
  await l.addTemplate([{ key: 'broken', operator: 'Exists', effect: 'NoExecute', tolerationSeconds: 90 }]);
  await l.addPod('a');
  await l.run(l.admin.create(DEVICE_TAINT_RULES, taintRule('None')));
  const condition = async () =>
    (await l.run(l.admin.get<DeviceTaintRule>(DEVICE_TAINT_RULES, 'g0'))).status?.conditions?.[0];
  await l.pass(100_000);
  t.like(await condition(), { status: 'False', message: '1 Pod would be evicted with the effect NoExecute' });
  await l.run(
    l.admin.patch(DEVICE_TAINT_RULES, 'g0', { type: 'merge', body: { spec: { taint: { effect: 'NoExecute' } } } }),
  );
  await l.pass(80_000);
  t.false(await isEvicted(l, 'a'));
  t.like(await condition(), { type: 'EvictionInProgress', status: 'True', observedGeneration: 2 });
  await l.pass(15_000);
  t.true(await isEvicted(l, 'a'));
  t.like(await condition(), { status: 'False', reason: 'Completed' });
});

test('a NoExecute taint that the driver publishes evicts the Pod of that device', async (t) => {
  const l = await lab();
  await l.addTemplate();
  await l.addPod('a');
  t.false(await isEvicted(l, 'a'));
  const devices = [{ name: 'g0', taints: [{ key: 'hot', effect: 'NoExecute' }] }];
  await l.run(l.admin.patch(RESOURCE_SLICES, 's', { type: 'merge', body: { spec: { devices } } }));
  await l.pass(1000);
  t.true(await isEvicted(l, 'a'));
});
