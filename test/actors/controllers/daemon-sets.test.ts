/** Tests DaemonSets against the real registry and the real scheduler, in virtual time. */
import test from 'ava';
import type { KubeObject } from '#src/api/object.ts';
import { DAEMON_SETS, NODES, PODS } from '#src/api/resources.ts';
import { daemonLab as lab } from '#test/support/daemon-lab.ts';

const place = { namespace: 'default' };
const MERGE = 'merge' as const;

test('a DaemonSet runs one Pod on every node, including nodes added later, and removes the Pod of a deleted node', async (t) => {
  const l = await lab(['a', 'b']);
  await l.create();
  t.deepEqual(await l.spread(), ['a one', 'b one']);
  t.deepEqual((await l.get()).status, {
    currentNumberScheduled: 2,
    numberMisscheduled: 0,
    desiredNumberScheduled: 2,
    numberReady: 2,
    observedGeneration: 1,
    updatedNumberScheduled: 2,
    numberAvailable: 2,
  });
  t.deepEqual(await l.revisions(), [1]);
  await l.addNode('c');
  await l.plane.pass(2_000);
  t.deepEqual(await l.spread(), ['a one', 'b one', 'c one']);
  await l.plane.run(l.plane.admin.delete(NODES, 'a'));
  await l.plane.pass(60_000);
  t.deepEqual(await l.spread(), ['b one', 'c one']);
  t.like((await l.get()).status, { desiredNumberScheduled: 2, numberAvailable: 2 });
  t.deepEqual(new Set(await l.events()), new Set(['SuccessfulCreate']));
  t.deepEqual(
    l.plane.controllers.listActors().filter(({ kind }) => kind === 'DaemonSet'),
    [],
  );
});

test('a DaemonSet selects nodes by selector, affinity and taints, and still runs and replaces Pods on a cordoned node', async (t) => {
  const l = await lab(['plain']);
  await l.addNode('ssd', { disk: 'ssd' });
  await l.addNode('tainted', { disk: 'ssd' }, [{ key: 'k', value: 'v', effect: 'NoSchedule' }]);
  await l.create({}, { nodeSelector: { disk: 'ssd' } });
  t.deepEqual(await l.spread(), ['ssd one']);
  const { admin, run, pass } = l.plane;
  await run(admin.patch(NODES, 'ssd', { type: MERGE, body: { spec: { unschedulable: true } } }));
  await pass(2_000);
  const [pod] = await l.pods();
  await run(admin.delete(PODS, pod?.metadata.name ?? '', place));
  await pass(3_000);
  t.deepEqual(await l.spread(), ['ssd one']);
  t.not((await l.pods())[0]?.metadata.uid, pod?.metadata.uid);
  // A later change to a node's labels also adds or removes its Pod.
  await run(admin.patch(NODES, 'plain', { type: MERGE, body: { metadata: { labels: { disk: 'ssd' } } } }));
  await run(admin.patch(NODES, 'ssd', { type: MERGE, body: { metadata: { labels: { disk: 'hdd' } } } }));
  await pass(3_000);
  t.deepEqual(await l.spread(), ['plain one']);
  t.true((await l.events()).includes('SuccessfulDelete'));
});

test('a DaemonSet rolling update replaces one Pod at a time, and a rollback makes the old template the newest revision', async (t) => {
  const l = await lab(['a', 'b', 'c']);
  await l.create({ minReadySeconds: 5, revisionHistoryLimit: 1 });
  await l.plane.pass(6_000);
  t.like((await l.get()).status, { numberAvailable: 3 });
  await l.image('two');
  let least = 3;
  for (let i = 0; i < 60; i += 1) {
    await l.plane.pass(500);
    const now = l.plane.clock.wallMs();
    const available = (await l.pods()).filter(({ status, metadata }) => {
      const ready = status?.conditions?.find(({ type }) => type === 'Ready');
      return metadata.deletionTimestamp === undefined && now - Date.parse(ready?.lastTransitionTime ?? '') >= 5_000;
    });
    least = Math.min(least, available.length);
  }
  t.is(least, 2, 'maxUnavailable is 1');
  await l.plane.pass(6_000);
  t.deepEqual(await l.spread(), ['a two', 'b two', 'c two']);
  t.like((await l.get()).status, { observedGeneration: 2, updatedNumberScheduled: 3, numberAvailable: 3 });
  t.deepEqual(await l.revisions(), [1, 2]);
  await l.image('one');
  await l.plane.pass(30_000);
  t.deepEqual(await l.spread(), ['a one', 'b one', 'c one']);
  t.deepEqual(await l.revisions(), [2, 3]);
  await l.image('three');
  await l.plane.pass(30_000);
  t.deepEqual(await l.revisions(), [3, 4], 'the limit counts old ones');
});

test('a DaemonSet with maxSurge deletes an old Pod only after the new one is available; OnDelete waits for manual deletion', async (t) => {
  const l = await lab(['a', 'b']);
  await l.create({ updateStrategy: { type: 'RollingUpdate', rollingUpdate: { maxSurge: 1, maxUnavailable: 0 } } });
  await l.image('two');
  let least = 2;
  let most = 2;
  for (let i = 0; i < 60; i += 1) {
    await l.plane.pass(50);
    const ready = (await l.pods()).filter(({ status, metadata }) => {
      return metadata.deletionTimestamp === undefined && status?.phase === 'Running';
    }).length;
    least = Math.min(least, ready);
    most = Math.max(most, (await l.spread()).length);
  }
  t.deepEqual([least, most], [2, 3]);
  t.deepEqual(await l.spread(), ['a two', 'b two']);

  await l.patch({ updateStrategy: { type: 'OnDelete', rollingUpdate: null } });
  await l.image('three');
  await l.plane.pass(5_000);
  t.deepEqual(await l.spread(), ['a two', 'b two']);
  t.is((await l.get()).status?.updatedNumberScheduled ?? 0, 0);
  const onA = (await l.pods()).find(({ spec }) => spec?.nodeName === 'a');
  await l.plane.run(l.plane.admin.delete(PODS, onA?.metadata.name ?? '', place));
  await l.plane.pass(3_000);
  t.deepEqual(await l.spread(), ['a three', 'b two']);
});

test('a DaemonSet replaces a failed Pod with a growing backoff, which survives a leader change', async (t) => {
  const l = await lab(['a']);
  await l.create();
  const { admin, run, pass, controllers, replica } = l.plane;
  const waits: number[] = [];
  for (let round = 0; round < 6; round += 1) {
    const [pod] = await l.pods();
    const { name = '', uid } = pod?.metadata ?? {};
    await run(
      admin.patch(
        PODS,
        name,
        { type: MERGE, body: { status: { phase: 'Failed' } } },
        { ...place, subresource: 'status' },
      ),
    );
    if (round === 4) {
      controllers.stop();
      replica.setTerm(2);
      controllers.start(2);
    }
    let waited = 0;
    for (; waited < 120 && (await l.pods())[0]?.metadata.uid === uid; waited += 1) await pass(500);
    waits.push(waited / 2);
    await pass(300);
  }
  t.true(waits[0]! <= 1, String(waits));
  t.true(waits[3]! >= 2.5 && waits[4]! >= 6 && waits[5]! >= 14 && waits[5]! <= 17, String(waits));
  t.true((await l.events()).includes('FailedDaemonPod'));
  t.is((await l.pods()).length, 1);
});

test('a DaemonSet reports a rejected Pod in an Event and retries, and adopts orphaned Pods and ControllerRevisions', async (t) => {
  const l = await lab(['a']);
  const { admin, run, pass } = l.plane;
  const quotas = { group: '', version: 'v1', resource: 'resourcequotas' };
  await run(
    admin.create(quotas, { metadata: { name: 'none', ...place }, spec: { hard: { pods: '0' } } } as KubeObject),
  );
  await l.create();
  t.deepEqual(await l.pods(), []);
  t.like((await l.get()).status, { desiredNumberScheduled: 1, numberUnavailable: 1, currentNumberScheduled: 0 });
  t.true((await l.events()).includes('FailedCreate'));
  await run(admin.delete(quotas, 'none', place));
  await pass(60_000);
  t.deepEqual(await l.spread(), ['a one']);

  const [before] = await l.pods();
  await run(admin.delete(DAEMON_SETS, 'd', { ...place, propagationPolicy: 'Orphan' }));
  await pass(3_000);
  t.deepEqual((await l.pods())[0]?.metadata.ownerReferences ?? [], []);
  await l.create();
  t.deepEqual(
    (await l.pods()).map(({ metadata }) => metadata.uid),
    [before?.metadata.uid],
  );
  t.deepEqual(await l.revisions(), [1]);
  await run(admin.delete(DAEMON_SETS, 'd', place));
  await pass(5_000);
  t.deepEqual([await l.pods(), await l.revisions()], [[], []]);
});
