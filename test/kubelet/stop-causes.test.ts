/**
 * Tests that the reason for stopping a container or Pod determines its restart and phase, even if the node restarts in
 * between.
 */
import test from 'ava';
import {
  type ContainerStopCause,
  isSuccessfulExit,
  mayRestartContainer,
  type RestartPolicy,
} from '#actors/container/outcome.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { PodSpec } from '#src/api/objects/pod.ts';
import type { Client } from '#src/client/client.ts';
import fc from '#test/support/fast-check.ts';
import { app, bench, type Bench, first, PODS } from './bench.ts';

const POLICIES: RestartPolicy[] = ['Always', 'OnFailure', 'Never'];
const rows: [cause: ContainerStopCause | undefined, restartsUnder: RestartPolicy[], succeeds: boolean][] = [
  [undefined, ['Always'], true],
  ['hook', ['Always'], true],
  ['probe', ['Always', 'OnFailure'], true],
  ['volume', ['Always', 'OnFailure'], false],
  ['replacement', POLICIES, true],
];
for (const [stopCause, restartsUnder, succeeds] of rows)
  test(`a container that exits with code 0 and stop cause ${stopCause ?? 'none'} is restarted under the policies ${restartsUnder.join(', ')}`, (t) => {
    t.deepEqual(
      POLICIES.filter((restartPolicy) => mayRestartContainer({ restartPolicy, stopCause }, 0)),
      restartsUnder,
    );
    t.is(isSuccessfulExit(stopCause, 0), succeeds);
  });

const patch = (b: Bench, body: object, name = 'p') =>
  b.run(b.admin.patch(PODS, name, { type: 'strategic', body }, { namespace: 'default' }));

for (const [when, awayMs] of [
  ['during its grace period', 100],
  ['after its exit', 20_000],
] as const) {
  test(`a container that its probe stopped is restarted under restartPolicy OnFailure if the node restarts ${when}`, async (t) => {
    let exitCode = 1;
    const b = await bench(t, (h) => h.programs.set('app', { termMs: 10_000, exitCode: 0, exec: () => ({ exitCode }) }));
    const livenessProbe = { exec: { command: ['x'] }, failureThreshold: 1 };
    await b.create({ restartPolicy: 'OnFailure', containers: [app({ livenessProbe })] });
    await b.pass(2000);
    t.deepEqual(b.host.signals, ['SIGTERM c']);
    exitCode = 0;
    b.crash();
    await b.pass(awayMs);
    b.boot();
    await b.pass(30_000);
    t.is((await b.pod()).status?.phase, 'Running');
    t.is(first(await b.pod())?.restartCount, 1);
  });

  test(`a container with a new image is replaced under restartPolicy Never if the node restarts ${when}`, async (t) => {
    const b = await bench(t, (h) => h.programs.set('app', { termMs: 10_000, exitCode: 0 }));
    await b.create({ restartPolicy: 'Never', containers: [app()] });
    await b.pass(2000);
    await patch(b, { spec: { containers: [app({ image: 'new' })] } });
    await b.pass(1000);
    b.crash();
    await b.pass(awayMs);
    b.boot();
    await b.pass(30_000);
    t.like(first(await b.pod()), { restartCount: 1, image: 'new', ready: true });
  });

  test(`a Pod terminated by a node shutdown stays Failed with its reason if the node restarts ${when}`, async (t) => {
    const b = await bench(t, (h) => h.programs.set('app', { termMs: 10_000, exitCode: 0 }));
    await b.create({ containers: [app()] });
    const owner = { apiVersion: 'apps/v1', kind: 'ReplicaSet', name: 'r', uid: 'u', controller: true };
    await patch(b, { metadata: { ownerReferences: [owner] } });
    await b.pass(2000);
    void b.kubelet.endPods();
    await b.pass(2000);
    t.deepEqual(b.host.signals, ['SIGTERM c']);
    b.crash();
    await b.pass(awayMs);
    b.boot();
    await b.pass(30_000);
    t.like((await b.pod()).status, { phase: 'Failed', reason: 'Terminated' });
    t.deepEqual(b.running(), []);
  });
}

test("a corrupt Pod state file is ignored, and the Pod's container is adopted", async (t) => {
  const b = await bench(t);
  const { metadata } = await b.create({ containers: [app()] });
  await b.pass(2000);
  const running = b.running();
  for (const text of ['', 'null', '{"containers":{"c":null}}', '{"pod":{},"containers":{}}']) {
    b.crash();
    b.host.podFolders.set(metadata.uid ?? '', text);
    b.boot();
    await b.pass(3000);
    t.deepEqual(b.running(), running);
  }
  await b.remove();
  await b.pass(3000);
  t.true(await b.gone());
  t.is(b.host.podFolders.size, 0);
});

test("when an init container fails permanently, the Pod's sidecars get their stop signal and the Pod fails", async (t) => {
  const b = await bench(t, (h) => h.programs.set('bad', { runMs: 100, exitCode: 4 }));
  const initContainers = [app({ name: 'side', restartPolicy: 'Always' }), app({ name: 'i', image: 'bad' })];
  await b.create({ restartPolicy: 'Never', initContainers, containers: [app()] });
  await b.pass(30_000);
  t.deepEqual(b.host.signals, ['SIGTERM side']);
  t.is((await b.pod()).status?.phase, 'Failed');
});

test('a Pod with a grace period of 0 still gets its stop signal and two seconds to exit', async (t) => {
  const b = await bench(t, (h) => h.programs.set('app', { termMs: 1500 }));
  await b.create({ terminationGracePeriodSeconds: 0, containers: [app()] });
  await b.pass(2000);
  await b.remove();
  await b.pass(5000);
  t.deepEqual(b.host.signals, ['SIGTERM c']);
});

test('a deleted Pod with no running container reaches a terminal phase, whatever its state and whenever its node restarts', async (t) => {
  const programs = {
    app: {},
    clean: { exitCode: 0, termMs: 500 },
    quick: { runMs: 200 },
    crash: { runMs: 200, exitCode: 1 },
    stubborn: { termMs: 'never' },
    absent: { pull: 'fails' },
  } as const;
  const b = await bench(t, (h) => {
    for (const [image, program] of Object.entries(programs)) h.programs.set(image, program);
  });
  const image = fc.constantFrom(...Object.keys(programs));
  const story = fc.record({
    restartPolicy: fc.constantFrom(...POLICIES),
    init: fc.array(fc.tuple(image, fc.boolean()), { maxLength: 2 }),
    main: fc.array(image, { minLength: 1, maxLength: 2 }),
    lifeMs: fc.constantFrom(0, 30, 100, 400, 2000),
    crashMs: fc.option(fc.constantFrom(0, 10, 25, 600)),
  });
  let count = 0;
  await t.notThrowsAsync(
    fc.assert(
      fc.property(story, async ({ restartPolicy, init, main, lifeMs, crashMs }) => {
        const name = `p${(count += 1)}`;
        const spec: PodSpec = {
          restartPolicy,
          nodeName: 'n1',
          terminationGracePeriodSeconds: 2,
          initContainers: init.map(([image, isSidecar], at) => ({
            name: `i${at}`,
            image,
            ...(isSidecar && { restartPolicy: 'Always' }),
          })),
          containers: main.map((image, at) => ({ name: `c${at}`, image })),
        };
        const metadata = { name, finalizers: ['example.com/keep'] };
        await b.run(b.admin.create(PODS, { apiVersion: 'v1', kind: 'Pod', metadata, spec }, { namespace: 'default' }));
        await b.pass(lifeMs);
        await b.remove(undefined, name);
        if (crashMs !== null) {
          await b.pass(crashMs);
          b.crash();
          b.boot();
        }
        await b.pass(15_000);
        const { phase, containerStatuses = [] } = (await b.pod(name)).status ?? {};
        const isDone = containerStatuses.every(({ state }) => state?.terminated?.exitCode === 0);
        await patch(b, { metadata: { finalizers: null } }, name);
        return b.running().length === 0 && phase === (isDone ? 'Succeeded' : 'Failed');
      }),
      { numRuns: 40 },
    ),
  );
});

test('a deleted Pod with a finalizer keeps its exit codes while the watch of its node lags', async (t) => {
  const b = await bench(t);
  const node = b.registry.clientFor({ user: 'system:node:n1', groups: ['system:nodes', 'system:authenticated'] });
  const stallingAfterDeletion: Client = {
    ...node,
    async watch<T extends KubeObject>(...asked: Parameters<Client['watch']>) {
      const watch = await node.watch<T>(...asked);
      let isStalled = false;
      return {
        requestBookmark: () => watch.requestBookmark(),
        cancel: () => watch.cancel(),
        async next() {
          const event = await (isStalled ? new Promise<never>(() => undefined) : watch.next());
          isStalled = event?.type === 'MODIFIED' && event.object.metadata?.deletionTimestamp !== undefined;
          return event;
        },
      };
    },
  };
  b.crash();
  b.boot(stallingAfterDeletion);
  await b.create({ containers: [app()] });
  await patch(b, { metadata: { finalizers: ['example.com/keep'] } });
  await b.pass(2000);
  await b.remove();
  await b.pass(60_000);
  t.like(first(await b.pod())?.state, { terminated: { reason: 'Error', exitCode: 143 } });
});
