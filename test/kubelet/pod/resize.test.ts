/** Tests of in-place Pod resize (KEP-1287), on the simulated engine in virtual time. */
import test from 'ava';
import type { Container } from '#src/api/objects/container.ts';
import { app, bench, condition, first, PODS, type Bench } from '#test/kubelet/bench.ts';
import { checkResizeFits } from '#src/kubelet/pod/claimed-resources.ts';

const sized = (cpu: string, memory: string, more: Partial<Container> = {}): Container =>
  app({ resources: { requests: { cpu, memory }, limits: { cpu, memory } }, ...more });

async function resize(b: Bench, container: Container, name = 'p'): Promise<void> {
  const pod = await b.pod(name);
  const spec = { ...pod.spec, containers: [{ ...pod.spec?.containers[0], ...container }] };
  await b.run(b.admin.update(PODS, { ...pod, spec } as typeof pod, { subresource: 'resize' }));
  await b.pass(1000);
}

const specOf = (b: Bench): object | undefined => [...b.host.containers.values()].at(-1)?.spec.resources;

test('a resize applies new limits to a running container without a restart, and its status reports them', async (t) => {
  const b = await bench(t);
  await b.create({ containers: [sized('500m', '64Mi')] });
  await b.pass(2000);
  const before = b.running();
  await resize(b, sized('1', '128Mi'));
  t.deepEqual(b.running(), before);
  t.deepEqual(specOf(b), { cpuMillis: 1000, cpuRequestMillis: 1000, memoryBytes: 128 << 20 });
  const status = first(await b.pod());
  t.like(status, { restartCount: 0, allocatedResources: { cpu: '1', memory: '128Mi' } });
  t.deepEqual(status?.resources?.limits, { cpu: '1', memory: '128Mi' });
  t.is(condition(await b.pod(), 'PodResizeInProgress'), undefined);
});

test('a resize restarts a container only for a resource whose resizePolicy is RestartContainer', async (t) => {
  const b = await bench(t);
  const resizePolicy = [{ resourceName: 'memory', restartPolicy: 'RestartContainer' }];
  await b.create({ containers: [sized('500m', '64Mi', { resizePolicy })] });
  await b.pass(2000);
  await resize(b, sized('600m', '64Mi'));
  t.is(first(await b.pod())?.restartCount, 0, 'the processor time alone needs none');
  await resize(b, sized('600m', '128Mi'));
  await b.pass(5000);
  t.like(first(await b.pod()), { restartCount: 1, ready: true });
  t.like(specOf(b), { memoryBytes: 128 << 20 });
});

test('a Pod resize that only respells a quantity restarts no container, even together with a real change to another resource', async (t) => {
  const b = await bench(t);
  const resizePolicy = [{ resourceName: 'cpu', restartPolicy: 'RestartContainer' }];
  await b.create({ containers: [sized('1125m', '64Mi', { resizePolicy })] });
  await b.pass(2000);
  const before = b.running();
  await resize(b, sized('1.125', '64Mi'));
  await resize(b, sized('1.125', '128Mi'));
  await b.pass(5000);
  t.deepEqual(b.running(), before);
  t.like(specOf(b), { memoryBytes: 128 << 20 });
});

test('a resize that does not fit the node is Deferred, and is applied once another Pod is deleted', async (t) => {
  const b = await bench(t);
  await b.create({ containers: [sized('500m', '64Mi')] });
  await b.create({ containers: [sized('1', '64Mi')] }, 'other');
  await b.pass(2000);
  await resize(b, sized('1500m', '64Mi'));
  const pending = (await b.pod()).status?.conditions?.find(({ type }) => type === 'PodResizePending');
  t.like(pending, { status: 'True', reason: 'Deferred' });
  t.like(specOf(b), { cpuMillis: 1000 });
  t.deepEqual(first(await b.pod())?.resources?.limits, { cpu: '500m', memory: '64Mi' });
  await b.remove(0, 'other');
  await b.pass(15_000);
  t.is(condition(await b.pod(), 'PodResizePending'), undefined);
  t.deepEqual(first(await b.pod())?.resources?.limits, { cpu: '1500m', memory: '64Mi' });
});

test('a failing resize keeps the PodResizeInProgress condition until the resize is reverted', async (t) => {
  const b = await bench(t, undefined, undefined, (runtime) => ({
    ...runtime,
    resizeContainer: () => Promise.reject(new Error('in use')),
  }));
  await b.create({ containers: [sized('500m', '64Mi')] });
  await b.pass(2000);
  await resize(b, sized('500m', '32Mi'));
  t.is(condition(await b.pod(), 'PodResizeInProgress'), 'True');
  await resize(b, sized('500m', '64Mi'));
  t.is(condition(await b.pod(), 'PodResizeInProgress'), undefined);
});

test('a resize requested while the node was down is applied after it restarts', async (t) => {
  const b = await bench(t);
  await b.create({ containers: [sized('500m', '64Mi')] });
  await b.pass(2000);
  b.crash();
  await resize(b, sized('1', '64Mi'));
  b.boot();
  await b.pass(15_000);
  t.like(specOf(b), { cpuMillis: 1000 });
  t.like(first(await b.pod()), { restartCount: 0, allocatedResources: { cpu: '1' } });
});

test("a resize beyond the node's capacity is Infeasible, and one that only lacks free capacity is Deferred", (t) => {
  const wanted = { cpuMillis: 3000, memoryBytes: 1 };
  const capacity = { cpuMillis: 2000, memoryBytes: 10 };
  const none = { cpuMillis: 0, memoryBytes: 0 };
  t.like(checkResizeFits(wanted, none, capacity), { reason: 'Infeasible' });
  t.is(checkResizeFits(capacity, none, capacity), undefined);
  t.like(checkResizeFits(capacity, { cpuMillis: 0, memoryBytes: 1 }, capacity), { reason: 'Deferred' });
});
