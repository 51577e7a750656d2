/** Eviction between the regular checks, on the simulated engine in virtual time. A real kernel is in test/vm. */
import test, { type ExecutionContext } from 'ava';
import { evictionCauseOf } from '#src/api/evictions.ts';
import type { MachineReading } from '#src/base/ports/pods-cgroup.ts';
import { app, bench } from '#test/kubelet/bench.ts';

const MIB = 1024 * 1024;

/** A node with Pods of these sizes in MiB. The one named `asking` requests more than it uses. */
async function machineWith(t: ExecutionContext, sizes: Record<string, number>) {
  const machine = { availableMib: 1024, stalledPart: 0, pids: { max: 10_000, used: 300 } };
  const b = await bench(
    t,
    (host) => {
      for (const [name, mib] of Object.entries(sizes))
        host.programs.set(name, { uses: { cpuMillis: 1, memoryBytes: mib * MIB } });
    },
    undefined,
    (runtime) => ({
      ...runtime,
      usage: async (ids) => (await runtime.usage(ids)).map((one) => ({ ...one, processes: one.memoryBytes / MIB })),
    }),
  );
  let stalledMs = 0;
  const measure = (): MachineReading => ({
    memoryBytes: 2048 * MIB,
    memoryAvailableBytes: machine.availableMib * MIB,
    pids: machine.pids,
    stalledMs,
  });
  b.crash();
  b.settings = { podsCgroup: { applyLimits: () => Promise.resolve(), measure } };
  b.boot();
  for (const name of Object.keys(sizes)) {
    const resources = name === 'asking' ? { requests: { memory: '900Mi' } } : {};
    await b.create({ containers: [app({ name, image: name, resources })] }, name);
  }
  await b.pass(2000);
  async function runningAfter(ms: number): Promise<string[]> {
    for (let passed = 0; passed < ms; passed += 50) {
      stalledMs += 50 * machine.stalledPart;
      await b.pass(50);
    }
    return [...b.host.containers.values()]
      .flatMap(({ state }) => (state.state === 'running' ? state.name : []))
      .toSorted();
  }
  return { b, machine, runningAfter };
}

test('the Pod furthest above its request is killed within half a second, and its remedy names the limit', async (t) => {
  const { b, machine, runningAfter } = await machineWith(t, { asking: 800, leak: 500, other: 200 });
  machine.availableMib = 99;
  t.deepEqual(await runningAfter(500), ['asking', 'other']);
  t.deepEqual(await runningAfter(3000), ['asking', 'other'], 'its memory gets time to return');
  const pod = await b.pod('leak');
  t.like(pod.status, { phase: 'Failed', reason: 'Evicted' });
  t.is(evictionCauseOf(pod).remedy, 'Pod leak used 500Mi: set `resources.limits.memory` for its container leak');

  machine.availableMib = 600;
  await runningAfter(500);
  machine.availableMib = 99;
  t.deepEqual(await runningAfter(500), ['asking'], 'a new shortage does not wait');
});

test('the regular check does not evict a second Pod for the same shortage', async (t) => {
  const { b, machine, runningAfter } = await machineWith(t, { leak: 500, small: 20 });
  machine.availableMib = 50;
  b.room = { memoryAvailableBytes: 50 * MIB };
  t.deepEqual(await runningAfter(9500), ['small']);
});

test('small Pods are not killed at once for a shortage that another program causes', async (t) => {
  const { machine, runningAfter } = await machineWith(t, { asking: 800, small: 90 });
  machine.availableMib = 20;
  t.deepEqual(await runningAfter(3000), ['asking', 'small']);
});

test('a Pod that leaks during its grace period is killed, and not the next largest', async (t) => {
  const { b, machine, runningAfter } = await machineWith(t, { other: 200 });
  b.host.programs.set('leak', { uses: { cpuMillis: 1, memoryBytes: 500 * MIB } });
  const lifecycle = { preStop: { sleep: { seconds: 25 } } };
  await b.create({ containers: [app({ name: 'leak', image: 'leak', lifecycle })] }, 'leak');
  await b.pass(2000);
  await b.remove(30, 'leak');
  t.deepEqual(await runningAfter(1000), ['leak', 'other']);
  machine.availableMib = 99;
  t.deepEqual(await runningAfter(500), ['other']);
});

test('a stall ends a Pod only if it lasts, and only while memory is scarce', async (t) => {
  const { machine, runningAfter } = await machineWith(t, { leak: 500 });
  machine.stalledPart = 0.9;
  t.deepEqual(await runningAfter(3000), ['leak']);
  Object.assign(machine, { availableMib: 200, stalledPart: 0.3 });
  t.deepEqual(await runningAfter(3000), ['leak']);
  machine.stalledPart = 0.9;
  t.deepEqual(await runningAfter(400), ['leak']);
  t.deepEqual(await runningAfter(1000), []);
});

test('when process ids run out, the Pod with the most processes is killed', async (t) => {
  const { b, machine, runningAfter } = await machineWith(t, { a: 600, bomb: 8000, c: 3 });
  machine.pids.used = 9600;
  t.deepEqual(await runningAfter(2000), ['a', 'c']);
  t.regex(evictionCauseOf(await b.pod('bomb')).remedy, /^Pod bomb had 8000 processes.*`containers\.processesMax`$/);
});
