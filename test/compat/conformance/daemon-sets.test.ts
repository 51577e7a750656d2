/**
 * Repeats the checks of Kubernetes' conformance tests for DaemonSets and their history, with the real scheduler and
 * Pods that become ready.
 */
import test, { type ExecutionContext } from 'ava';
import { findKindByName } from '#src/api/kinds.ts';
import type { ControllerRevision, DaemonSetStatus } from '#src/api/objects/workloads.ts';
import { CONTROLLER_REVISIONS, DAEMON_SETS, NODES, PODS } from '#src/api/resources.ts';
import { daemonLab, type DaemonLab } from '#test/support/daemon-lab.ts';
import { DAEMON_ROWS } from './rows-more.ts';

const place = { namespace: 'default' };

function conformance(title: string, body: (t: ExecutionContext, l: DaemonLab) => Promise<void>): void {
  test(title, async (t) => await body(t, await daemonLab(['a', 'b', 'c'])));
}

conformance(DAEMON_ROWS.simple.name, async (t, l) => {
  await l.create();
  t.deepEqual(await l.spread(), ['a one', 'b one', 'c one']);
  const [pod] = await l.pods();
  await l.plane.run(l.plane.admin.delete(PODS, pod?.metadata.name ?? '', place));
  await l.plane.pass(3_000);
  t.deepEqual(await l.spread(), ['a one', 'b one', 'c one']);
  t.false((await l.pods()).some(({ metadata }) => metadata.uid === pod?.metadata.uid));
});

conformance(DAEMON_ROWS.complex.name, async (t, l) => {
  const paint = async (color: string): Promise<void> => {
    const body = { metadata: { labels: { color } } };
    await l.plane.run(l.plane.admin.patch(NODES, 'a', { type: 'merge', body }));
    await l.plane.pass(3_000);
  };
  await l.create({}, { nodeSelector: { color: 'blue' } });
  t.deepEqual(await l.spread(), []);
  await paint('blue');
  t.deepEqual(await l.spread(), ['a one']);
  await paint('green');
  t.deepEqual(await l.spread(), []);
  await l.patch({ template: { spec: { nodeSelector: { color: 'green' } } } });
  await l.plane.pass(3_000);
  t.deepEqual(await l.spread(), ['a one']);
});

conformance(DAEMON_ROWS.retry.name, async (t, l) => {
  await l.create();
  const [pod] = await l.pods();
  const patch = { type: 'merge' as const, body: { status: { phase: 'Failed' } } };
  await l.plane.run(l.plane.admin.patch(PODS, pod?.metadata.name ?? '', patch, { ...place, subresource: 'status' }));
  await l.plane.pass(3_000);
  const now = await l.pods();
  t.deepEqual([now.length, now.some(({ metadata }) => metadata.uid === pod?.metadata.uid)], [3, false]);
});

conformance(DAEMON_ROWS.update.name, async (t, l) => {
  await l.create();
  const hashes = async (): Promise<(string | undefined)[]> => [
    ...new Set((await l.pods()).map(({ metadata }) => metadata.labels?.['controller-revision-hash'])),
  ];
  const before = await hashes();
  await l.image('two');
  await l.plane.pass(10_000);
  t.deepEqual(await l.spread(), ['a two', 'b two', 'c two']);
  const after = await hashes();
  const { items } = await l.plane.run(l.plane.admin.list<ControllerRevision>(CONTROLLER_REVISIONS, place));
  t.deepEqual(
    items
      .toSorted((a, b) => a.revision - b.revision)
      .map(({ metadata }) => metadata.labels?.['controller-revision-hash']),
    [...before, ...after],
  );
});

conformance(DAEMON_ROWS.rollback.name, async (t, l) => {
  await l.create();
  const before = new Set((await l.pods()).map(({ metadata }) => metadata.uid));
  const { accepts } = l.plane.kubelet;
  l.plane.kubelet.accepts = (pod) =>
    accepts(pod) && (pod.spec?.containers[0]?.image !== 'broken' || pod.metadata.deletionTimestamp !== undefined);
  await l.image('broken');
  await l.plane.pass(10_000);
  t.deepEqual(await l.spread(), ['a broken', 'b one', 'c one']);
  await l.image('one');
  await l.plane.pass(10_000);
  t.deepEqual(await l.spread(), ['a one', 'b one', 'c one']);
  t.is((await l.pods()).filter(({ metadata }) => before.has(metadata.uid)).length, 2);
});

conformance(DAEMON_ROWS.status.name, async (t, l) => {
  await l.create();
  const { admin, run, pass } = l.plane;
  const conditions = async (): Promise<DaemonSetStatus['conditions']> => (await l.get()).status?.conditions;
  const updated = { type: 'StatusUpdate', status: 'True', reason: 'E2E', message: 'Set by a test' };
  const found = await l.get();
  const status = { ...found.status, conditions: [updated] };
  await run(admin.update(DAEMON_SETS, { ...found, status } as typeof found, { subresource: 'status' }));
  await l.addNode('d');
  t.like((await l.get()).status, { desiredNumberScheduled: 4, numberAvailable: 4 });
  t.like((await conditions())?.[0], updated);
  const patched = { type: 'StatusPatched', status: 'True' };
  const patch = { type: 'merge' as const, body: { status: { conditions: [patched] } } };
  await run(admin.patch(DAEMON_SETS, 'd', patch, { ...place, subresource: 'status' }));
  await pass(2_000);
  t.like((await conditions())?.[0], patched);
});

conformance(
  '[sig-apps] Daemon set [Serial] should list and delete a collection of DaemonSets: with its controller',
  async (t, l) => {
    await l.create();
    t.is((await l.pods()).length, 3);
    const verbs = l.plane.registry.verbsFor(l.plane.admin.identity);
    await l.plane.run(verbs.deleteCollection(findKindByName('apps/v1', 'DaemonSet')!, place, {}));
    await l.plane.pass(5_000);
    t.deepEqual([await l.pods(), await l.revisions()], [[], []]);
  },
);

conformance(
  '[sig-apps] ControllerRevision [Serial] should manage the lifecycle of a ControllerRevision: with its controller',
  async (t, l) => {
    await l.create();
    const { admin, run, pass } = l.plane;
    const before = (await l.pods()).map(({ metadata }) => metadata.uid);
    const [first] = (await run(admin.list<ControllerRevision>(CONTROLLER_REVISIONS, place))).items;
    t.like(first?.metadata.ownerReferences?.[0], { kind: 'DaemonSet', name: 'd', controller: true });
    await run(admin.delete(CONTROLLER_REVISIONS, first?.metadata.name ?? '', place));
    await pass(3_000);
    const [again] = (await run(admin.list<ControllerRevision>(CONTROLLER_REVISIONS, place))).items;
    t.not(again?.metadata.uid, first?.metadata.uid);
    t.deepEqual(again?.data, first?.data);
    t.deepEqual(
      (await l.pods()).map(({ metadata }) => metadata.uid),
      before,
      'no Pod is restarted for that',
    );
    await l.image('two');
    await pass(10_000);
    t.deepEqual(await l.revisions(), [1, 2]);
  },
);
