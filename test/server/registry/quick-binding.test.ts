/**
 * Tests that the fast binding path, which does not decode the Pod, stores the same result as an ordinary update. A dry
 * run takes the ordinary path and provides the expected result.
 */
import test from 'ava';
import { formatTime, type ManagedFieldsEntry } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { ResourceRef } from '#src/api/resources.ts';
import { FastPodBindingPlanner } from '#src/server/registry/writes/quick-binding.ts';
import { apiFixture } from '#test/support/api-fixture.ts';
import { runFor } from '#test/support/virtual.ts';

const PODS: ResourceRef = { group: '', version: 'v1', resource: 'pods' };
const NODES: ResourceRef = { group: '', version: 'v1', resource: 'nodes' };
const namespace = 'default';
const POLICY = { group: 'admissionregistration.k8s.io', version: 'v1', resource: 'validatingadmissionpolicies' };

const containers = [{ name: 'c', image: 'i' }];
const texts = ['"deletionTimestamp":', ',"generation":7', '},"status":{"phase":"Pending","qosClass":"', 'é"\\'];
const requests = { cpu: '1', memory: '1Gi' };
const quick: Record<string, Partial<Pod>> = {
  plain: {},
  labelled: { metadata: { labels: { generation: '3', 'a.b/c': 'd' }, annotations: { texts: texts.join() } } },
  large: {
    spec: {
      containers: [
        {
          name: 'c',
          image: 'i',
          resources: { requests, limits: requests },
          env: [{ name: 'A', value: '{"nodeName":1}' }],
        },
      ],
      nodeSelector: { a: 'b' },
      volumes: [{ name: 'v', emptyDir: {} }],
    },
  },
};
const ordinary: Record<string, Partial<Pod>> = {
  gated: { spec: { containers, schedulingGates: [{ name: 'a.b/c' }] } },
  elsewhere: { spec: { containers, nodeName: 'other' } },
};

async function lab() {
  const f = await apiFixture();
  const identity = { user: 'system:kube-scheduler', groups: ['system:authenticated'] };
  const scheduler = f.registry.clientFor(identity);
  const verbs = f.registry.verbsFor(identity);
  return {
    ...f,
    create: async (name: string, { metadata, spec = { containers } }: Partial<Pod>) =>
      await f.run(
        f.admin.create<Pod>(PODS, { apiVersion: 'v1', kind: 'Pod', metadata: { ...metadata, name, namespace }, spec }),
      ),
    bind: async (name: string, uid: string, node = 'n"1') =>
      (await f.run(scheduler.batch([{ verb: 'bind', namespace, name, uid, node }])))[0],
    /** Returns the Pod that an ordinary update would produce. */
    wanted: async (name: string, uid: string, node = 'n"1') => {
      const bind = { verb: 'bind' as const, namespace, name, node, uid };
      return (await f.run(verbs.write(bind, { dryRun: true }))).object as Pod;
    },
    warnings: async (name: string, uid: string) =>
      (await f.run(verbs.write({ verb: 'bind', namespace, name, node: 'n', uid }))).warnings,
    stored: async (name: string) => await f.run(f.admin.get<Pod>(PODS, name, { namespace })),
  };
}

function unnumbered({ metadata: { resourceVersion: _any, ...metadata }, ...rest }: Pod): string {
  return JSON.stringify({ ...rest, metadata });
}

// This test is serial, because it patches a prototype that all registries share.
test.serial('the fast path for binding a Pod stores the same bytes as an ordinary update', async (t) => {
  const f = await lab();
  const { create, bind } = f;
  // oxlint-disable-next-line typescript/unbound-method -- called with the `this` that it is given
  const plan = FastPodBindingPlanner.prototype.plan;
  let count = 0;
  FastPodBindingPlanner.prototype.plan = function (...given) {
    const planned = plan.apply(this, given);
    if (planned !== undefined) count += 1;
    return planned;
  };
  t.teardown(() => (FastPodBindingPlanner.prototype.plan = plan));
  const first = await create('first', {});
  t.true((await bind('first', first.metadata.uid ?? ''))?.ok);
  t.is(count, 0, 'the first is learned from');
  for (const [name, wish] of Object.entries(quick)) {
    const { metadata } = await create(name, wish);
    const wanted = await f.wanted(name, metadata.uid ?? '');
    const result = await bind(name, metadata.uid ?? '');
    const stored = await f.stored(name);
    const { resourceVersion } = stored.metadata;
    t.is(unnumbered(stored), unnumbered(wanted), name);
    t.like(result?.ok === true ? result.object : {}, { metadata: { resourceVersion }, spec: { nodeName: 'n"1' } });
  }
  t.is(count, 3);
  const owner = { apiVersion: 'apps/v1', kind: 'ReplicaSet', name: 'r', uid: 'of-the-owner', controller: true };
  const { metadata } = await create('again', { metadata: { ownerReferences: [owner] } });
  t.false((await bind('again', owner.uid))?.ok, 'its owner');
  t.false((await bind('again', 'another'))?.ok, 'another Pod of that name');
  t.true((await bind('again', metadata.uid ?? ''))?.ok);
  t.false((await bind('again', metadata.uid ?? ''))?.ok, 'it has a node');
  for (const [name, wish] of Object.entries(ordinary)) {
    const { metadata: own } = await create(name, wish);
    t.false((await bind(name, own.uid ?? ''))?.ok, name);
  }
  t.is(count, 4);
  const topology = { 'topology.kubernetes.io/region': 'r', 'topology.kubernetes.io/zone': 'z' };
  const node = { apiVersion: 'v1', kind: 'Node', metadata: { name: 'zoned', labels: { a: 'n', ...topology } } };
  await f.run(f.admin.create(NODES, node));
  const labelled: Record<string, object> = { one: { a: 'b' }, two: { a: 'c' }, three: topology, four: {} };
  for (const [name, labels] of Object.entries(labelled)) {
    const { metadata } = await create(name, { metadata: { labels: { ...labels } } });
    const wanted = await f.wanted(name, metadata.uid ?? '', 'zoned');
    t.true((await bind(name, metadata.uid ?? '', 'zoned'))?.ok);
    const stored = await f.stored(name);
    t.is(unnumbered(stored), unnumbered(wanted), name);
    t.deepEqual(stored.metadata.labels, { ...labels, ...topology }, 'those of its node, for its containers to read');
  }
  t.is(count, 5, 'one to learn from; those without labels of their own, or with these, are few');
  const resourceRules = [{ operations: ['*'], apiGroups: ['apps'], apiVersions: ['*'], resources: ['deployments'] }];
  const spec = { validations: [{ expression: 'true' }], matchConstraints: { resourceRules } };
  await f.run(
    f.admin.create(POLICY, { apiVersion: 'admissionregistration.k8s.io/v1', metadata: { name: 'p' }, spec } as never),
  );
  const judged = await create('judged', {});
  t.true((await bind('judged', judged.metadata.uid ?? ''))?.ok);
  t.is(count, 5, 'policies are shown the whole Pod');
});

test('the fast path for binding a Pod treats unusual managedFields as an ordinary update does', async (t) => {
  const f = await lab();
  const first = await f.create('first', {});
  await f.bind('first', first.metadata.uid ?? '');
  const entry: ManagedFieldsEntry = {
    manager: 'm',
    operation: 'Update',
    apiVersion: 'v1',
    time: '2020-01-01T00:00:00Z',
    fieldsType: 'FieldsV1',
    fieldsV1: { 'f:metadata': { 'f:labels': { 'f:a': {} } } },
  };
  const conditions = { 'k:{"type":"PodScheduled"}': { '.': {}, 'f:status': {}, 'f:type': {} } };
  const books: Record<string, ManagedFieldsEntry> = {
    usual: entry,
    'of-a-node': { ...entry, fieldsV1: { 'f:spec': { 'f:containers': {}, 'f:nodeName': {} } } },
    'of-conditions': { ...entry, fieldsV1: { 'f:status': { 'f:conditions': conditions } } },
    'of-nothing': { ...entry, fieldsV1: {} },
    'of-the-binding': { ...entry, manager: 'kube-scheduler', subresource: 'binding' },
    'long-name': { ...entry, manager: 'm'.repeat(300_000) },
    // An empty entry turns off managedFields tracking.
    none: {},
  };
  const metadata = { labels: { a: 'b' }, managedFields: [entry] };
  const resources = { requests: { storage: '1Gi' } };
  const volumeClaimTemplate = { metadata, spec: { accessModes: ['ReadWriteOnce'], resources } };
  const spec = { containers, volumes: [{ name: 'v', ephemeral: { volumeClaimTemplate } }] };
  for (const [name, book] of Object.entries(books)) {
    // Create the Pod as a controller, because only an earlier release accepted such a template from a client.
    const controller = f.registry.clientFor({ user: 'system:kube-controller-manager', groups: [] });
    const made = await f.run(controller.create<Pod>(PODS, { metadata: { name, namespace }, spec }));
    const changed = { ...made, metadata: { ...made.metadata, managedFields: [book] } };
    const { uid = '' } = (await f.run(f.admin.update<Pod>(PODS, changed))).metadata;
    const wanted = await f.wanted(name, uid);
    t.true((await f.bind(name, uid))?.ok, name);
    t.is(unnumbered(await f.stored(name)), unnumbered(wanted), name);
  }
});

test('each Pod binding on the fast path gets its own timestamp, even when a second passes while the first binding is planned', async (t) => {
  const f = await lab();
  const made = [await f.create('a', {}), await f.create('b', {}), await f.create('c', {})];
  const wallMs = f.clock.wallMs.bind(f.clock);
  let asked = 0;
  f.clock.wallMs = () => wallMs() + 1_000 * (asked += 1);
  for (const { metadata } of made) {
    t.true((await f.bind(metadata.name ?? '', metadata.uid ?? ''))?.ok);
    if (metadata.name === 'a') {
      f.clock.wallMs = wallMs;
      await runFor(f.world, 3_600_000);
      continue;
    }
    const { status, metadata: after } = await f.stored(metadata.name ?? '');
    const now = formatTime(f.clock.wallMs());
    t.is(status?.conditions?.[0]?.lastTransitionTime, now, metadata.name);
    t.is(after.managedFields?.at(-1)?.time, now, metadata.name);
  }
});

test("binding a Pod returns no warnings about the Pod's spec, which the scheduler did not write", async (t) => {
  const f = await lab();
  for (const name of ['the.first', 'the.next']) {
    const { metadata } = await f.create(name, {});
    t.deepEqual(await f.warnings(name, metadata.uid ?? ''), [], name);
  }
});
