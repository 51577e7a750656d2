/** Tests that a container hanging in the engine affects only its own Pod, on the simulated engine in virtual time. */
import test from 'ava';
import { START_LIMITER_SLOT_HOLD_MS } from '#src/kubelet/start-limit.ts';
import { KontikiError } from '#src/base/errors.ts';
import { app, bench, first } from './bench.ts';

test('hanging container starts do not block other Pods, even when they exceed the limit of concurrent starts', async (t) => {
  const b = await bench(t, undefined, undefined, (runtime) => ({
    ...runtime,
    async startContainer(id) {
      if (b.host.containers.get(id)?.spec.image === 'hung') await new Promise(() => undefined);
      await runtime.startContainer(id);
    },
  }));
  for (let at = 0; at < 6; at += 1) await b.create({ containers: [app({ image: 'hung' })] }, `hung-${at}`);
  await b.pass(1000);
  await b.create({ containers: [app()] });
  await b.pass(2 * START_LIMITER_SLOT_HOLD_MS + 2000);
  t.is((await b.pod()).status?.phase, 'Running');
  t.is((await b.pod('hung-0')).status?.phase, 'Pending');
  t.true(b.kubelet.isReady());
});

test('an orphaned sandbox whose removal hangs does not block a new Pod', async (t) => {
  let hangs = false;
  const b = await bench(t, undefined, undefined, (runtime) => ({
    ...runtime,
    async removeSandbox(id) {
      if (hangs) await new Promise(() => undefined);
      await runtime.removeSandbox(id);
    },
  }));
  await b.create({ containers: [app()] }, 'old');
  await b.pass(1000);
  b.crash();
  hangs = true;
  await b.remove(0, 'old');
  b.boot();
  await b.pass(3000);
  await b.create({ containers: [app()] });
  await b.pass(3000);
  t.is((await b.pod()).status?.phase, 'Running');
});

test('a container whose state is unknown after a node restart is not created a second time', async (t) => {
  let hangs = false;
  const b = await bench(t, undefined, undefined, (runtime) => ({
    ...runtime,
    async listContainers() {
      const all = await runtime.listContainers();
      return hangs ? all.map((state) => ({ ...state, state: 'unknown' as const })) : all;
    },
  }));
  await b.create({ containers: [app()] });
  await b.pass(2000);
  const before = b.running();
  b.crash();
  hangs = true;
  b.boot();
  await b.pass(5000);
  hangs = false;
  await b.pass(15_000);
  t.deepEqual(b.running(), before);
  t.like(first(await b.pod()), { restartCount: 0, ready: true });
});

test('a container whose start got no response and whose removal failed is removed before the next attempt', async (t) => {
  const away = new KontikiError('RUNTIME_UNAVAILABLE', 'no answer', 'later');
  let isAway = true;
  const b = await bench(t, undefined, undefined, (runtime) => ({
    ...runtime,
    async startContainer(id) {
      await runtime.startContainer(id);
      if (isAway) throw away;
    },
    removeContainer: (id) => (isAway ? Promise.reject(away) : runtime.removeContainer(id)),
  }));
  await b.create({ containers: [app()] });
  await b.pass(3000);
  const [left = ''] = b.running();
  isAway = false;
  await b.pass(12_000);
  t.is(b.running().length, 1);
  t.false(b.running().includes(left));
  t.like(first(await b.pod()), { restartCount: 0, ready: true });
});
