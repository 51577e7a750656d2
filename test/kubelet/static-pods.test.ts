/**
 * Tests of static Pods, which are defined by files on the node, and of their mirror Pods, on the simulated engine in
 * virtual time.
 */
import test from 'ava';
import { ApiError } from '#src/api/api-error.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { isStaticPod, parseStaticPod } from '#src/kubelet/static-pods.ts';
import type { Client } from '#src/client/client.ts';
import { app, bench, first, PODS } from './bench.ts';

const LOOK_MS = 21_000;
const file = (image = 'app'): { name: string; object: object } => ({
  name: 'web.yaml',
  object: { apiVersion: 'v1', kind: 'Pod', metadata: { name: 'web' }, spec: { containers: [app({ image })] } },
});

test('a static Pod runs and reports its status in a mirror Pod, and deleting the mirror does not restart it', async (t) => {
  const b = await bench(t);
  b.files = [file()];
  await b.pass(LOOK_MS);
  const mirror = await b.pod('web-n1');
  t.like(mirror.status, { phase: 'Running' });
  t.is(mirror.metadata.annotations?.['kubernetes.io/config.source'], 'file');
  t.true(first(mirror)?.ready);
  const running = b.running();
  await b.remove(undefined, 'web-n1');
  await b.pass(3000);
  const again = await b.pod('web-n1');
  t.not(again.metadata.uid, mirror.metadata.uid);
  t.is(again.status?.phase, 'Running');
  t.deepEqual(b.running(), running);
});

test('a static Pod starts while the API is unavailable, and its mirror Pod is created later', async (t) => {
  const b = await bench(t);
  b.crash();
  b.files = [file()];
  const away = (): Promise<never> => Promise.reject(new ApiError(503, 'ServiceUnavailable', 'no leader'));
  let isAway = true;
  const client = b.registry.clientFor({ user: 'system:node:n1', groups: ['system:nodes', 'system:authenticated'] });
  b.boot(
    new Proxy(client, {
      get: (target, name: keyof Client) => (isAway && name !== 'batchWritesMax' ? away : target[name]),
    }),
  );
  await b.pass(5000);
  t.is(b.running().length, 1);
  const running = b.running();
  isAway = false;
  await b.pass(60_000);
  t.deepEqual(b.running(), running);
  t.is((await b.pod('web-n1')).status?.phase, 'Running');
});

test('a static Pod survives a node restart and a half-written file, is replaced when its file changes, and is deleted with its file', async (t) => {
  const b = await bench(t);
  b.files = [file()];
  await b.pass(LOOK_MS);
  const running = b.running();
  b.crash();
  b.boot();
  await b.pass(LOOK_MS);
  t.deepEqual(b.running(), running);
  b.files = [{ name: 'web.yaml', error: 'unexpected end' }];
  await b.pass(LOOK_MS);
  t.deepEqual(b.running(), running);
  b.files = [file('newer')];
  await b.pass(LOOK_MS + 5000);
  t.is(b.running().length, 1);
  t.is(first(await b.pod('web-n1'))?.image, 'newer');
  b.files = [];
  await b.pass(LOOK_MS + 5000);
  t.deepEqual(b.running(), []);
  t.true(await b.gone('web-n1'));
});

test('a Pod created through the API with the static Pod annotation is treated as an ordinary Pod', async (t) => {
  const b = await bench(t);
  const metadata = { name: 'p', namespace: 'default', annotations: { 'kubernetes.io/config.source': 'file' } };
  const spec = { nodeName: 'n1', containers: [app()] };
  await b.run(b.admin.create<Pod>(PODS, { apiVersion: 'v1', kind: 'Pod', metadata, spec }, { namespace: 'default' }));
  await b.pass(3000);
  const pod = await b.pod();
  t.is(pod.status?.phase, 'Running');
  t.false(isStaticPod(pod));
});

test('a static Pod whose namespace is missing runs, and does not block the mirror Pods of others', async (t) => {
  const b = await bench(t);
  const lost = { apiVersion: 'v1', kind: 'Pod', metadata: { name: 'lost', namespace: 'none' } };
  b.files = [{ name: 'a.yaml', object: { ...lost, spec: { containers: [app()] } } }, file()];
  await b.pass(LOOK_MS);
  t.is(b.running().length, 2);
  t.is((await b.pod('web-n1')).status?.phase, 'Running');
});

test('a changed static Pod gets its grace period, and its replacement starts only after it has stopped', async (t) => {
  const b = await bench(t, (host) => host.programs.set('slow', { termMs: 12_000 }));
  b.files = [file('slow')];
  await b.pass(LOOK_MS);
  const running = b.running();
  b.files = [file('newer')];
  await b.pass(LOOK_MS);
  t.deepEqual(b.running(), running);
  await b.pass(14_000);
  t.false(b.host.signals.some((signal) => signal.startsWith('SIGKILL')));
  t.is(b.running().length, 1);
  t.like(first(await b.pod('web-n1')), { image: 'newer', ready: true });
});

test('a static Pod terminated by a node shutdown runs again after the reboot', async (t) => {
  const b = await bench(t);
  b.files = [file()];
  await b.pass(LOOK_MS);
  void b.kubelet.endPods();
  await b.pass(5000);
  t.like((await b.pod('web-n1')).status, { phase: 'Failed', reason: 'Terminated' });
  b.crash();
  b.boot();
  await b.pass(LOOK_MS);
  t.is((await b.pod('web-n1')).status?.phase, 'Running');
  t.is(b.running().length, 1);
});

test('parseStaticPod rejects a manifest that is not a valid Pod and names the invalid field', (t) => {
  const said = (object: unknown): string => {
    const made = parseStaticPod(object, 'n1');
    return typeof made === 'string' ? made : 'a Pod';
  };
  t.regex(said({ kind: 'Service' }), /no Pod of apiVersion v1/);
  t.regex(said(null), /no Pod/);
  const unnamed = { apiVersion: 'v1', kind: 'Pod', metadata: { name: 'x' }, spec: { containers: [{ image: 'a' }] } };
  t.regex(said(unnamed), /spec.containers\[0\].name/);
});
