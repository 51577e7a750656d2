/** Tests of the self-test container, which runs alongside a kubelet's Pods, on the simulated engine. */
import test, { type ExecutionContext } from 'ava';
import type { SelfTestContainerOutcome } from '#src/kubelet/test-container.ts';
import { createSimDataplane } from '#src/sim/dataplane.ts';
import type { SimContainerProgram } from '#src/sim/runtime-host.ts';
import { app, bench, type Bench } from './bench.ts';

const benchWith = (t: ExecutionContext, program: SimContainerProgram): Promise<Bench> =>
  bench(t, (host) => host.programs.set('test', program));

const start = (b: Bench): Promise<SelfTestContainerOutcome> =>
  b.kubelet.runTestContainer({ image: 'test', command: ['ask'], network: createSimDataplane(b.dataplane) });

const remains = ({ host, dataplane }: Bench): number[] => [
  host.sandboxes.size,
  host.containers.size,
  dataplane.pods.size,
];

test("the self-test container survives the kubelet's cleanup, gets its own IP address, and is removed after reporting its result", async (t) => {
  const b = await benchWith(t, { runMs: 25_000, exitCode: 1, output: 'Connection refused\n' });
  const outcome = start(b);
  await b.create({ containers: [app()] });
  await b.pass(20_000);
  t.is(new Set([...b.dataplane.pods.values()].map(({ ip }) => ip)).size, 2);
  t.deepEqual(await b.run(outcome), { exitCode: 1, output: 'Connection refused' });
  t.deepEqual(remains(b), [1, 1, 1]);
});

test('a self-test container that does not exit is removed after 30 s with an error', async (t) => {
  const b = await benchWith(t, {});
  await t.throwsAsync(b.run(start(b)), { message: 'it did not end within 30 s' });
  t.deepEqual(remains(b), [0, 0, 0]);
});

test('the self-test container of a killed node is removed when the node restarts', async (t) => {
  const b = await benchWith(t, {});
  start(b).catch(() => undefined);
  await b.pass(2000);
  b.crash();
  t.is(b.running().length, 1);
  b.boot();
  await b.pass(5000);
  t.deepEqual(remains(b), [0, 0, 0]);
});

test('taking the node down during the self-test removes the self-test container', async (t) => {
  const b = await benchWith(t, {});
  const ended = t.throwsAsync(start(b), { message: 'the node is stopping' });
  await b.pass(2000);
  await b.run(b.kubelet.removeContainers());
  t.deepEqual(remains(b), [0, 0, 0]);
  await ended;
});
