/** Tests of a node's resource usage, which is the average between two samples that are taken on request. */
import test from 'ava';
import { validateNodeUsageReport } from '#src/api/usage.ts';
import {
  createResourceUsageMeter,
  USAGE_CACHE_MS,
  USAGE_SAMPLE_GAP_MS,
  USAGE_WINDOW_MS_MAX,
  type NodeCpuAndMemoryUsage,
} from '#src/kubelet/stats/usage.ts';
import type { SandboxSpec } from '#src/base/ports/runtime.ts';
import { createSimWorld } from '#src/sim/clock.ts';
import { createSimLog } from '#src/sim/log.ts';
import { createSimRuntimeHost, exitSimContainer } from '#src/sim/runtime-host.ts';
import { createSimRuntime } from '#src/sim/runtime.ts';
import { runFor, settle } from '#test/support/virtual.ts';

async function bench(own?: () => NodeCpuAndMemoryUsage) {
  const world = createSimWorld();
  const clock = world.clock();
  const host = createSimRuntimeHost(world);
  host.programs.set('busy', { uses: { cpuMillis: 250, memoryBytes: 64 * 1024 * 1024 } });
  const runtime = createSimRuntime(host, { clock, node: 'n1' });
  const meter = createResourceUsageMeter({ runtime, clock, log: createSimLog(clock), own });
  const start = async (podUid: string, name: string): Promise<string> => {
    const { id: sandboxId } = await runtime.runSandbox({ podUid, attempt: 0, labels: {} } as SandboxSpec);
    const common = { attempt: 0, env: [], mounts: [], resources: {}, tty: false, stdin: false, labels: {} };
    const { id } = await runtime.createContainer(sandboxId, { ...common, name, image: 'busy' });
    await runtime.startContainer(id);
    return id;
  };
  const ask = async () => validateNodeUsageReport(await settle(world, meter.report()));
  return { world, clock, host, runtime, start, ask };
}

const BUSY = { cpuNanos: 250_000_000, memoryBytes: 64 * 1024 * 1024 };

test('the first usage request waits for two samples, and later requests get the cached result while it is fresh', async (t) => {
  const { world, start, ask } = await bench();
  await settle(world, start('p1', 'main'));
  await runFor(world, 100_000);
  const begunMs = world.nowMs();
  const first = await ask();
  t.true(world.nowMs() - begunMs >= USAGE_SAMPLE_GAP_MS);
  t.deepEqual(first.pods, [{ uid: 'p1', containers: [{ name: 'main', ...BUSY }] }]);
  t.is(first.node, undefined);

  await runFor(world, USAGE_CACHE_MS / 2);
  t.is((await ask()).atMs, first.atMs);
  await runFor(world, USAGE_CACHE_MS);
  const later = await ask();
  t.true(later.atMs > first.atMs);
  t.true(later.windowMs >= USAGE_CACHE_MS && later.windowMs < 2 * USAGE_CACHE_MS, 'compared with the sample before');
  t.deepEqual(later.pods, first.pods);
});

test('usage is sampled afresh instead of averaged when the previous sample is more than a minute old', async (t) => {
  const { world, start, ask } = await bench();
  await settle(world, start('p1', 'main'));
  await ask();
  await runFor(world, USAGE_WINDOW_MS_MAX + 1);
  t.true((await ask()).windowMs < 2 * USAGE_SAMPLE_GAP_MS);
});

test('usage of a container that started between two samples counts from its start, and an exited container is omitted', async (t) => {
  const { world, host, start, ask } = await bench();
  const old = await settle(world, start('p1', 'main'));
  await ask();
  await runFor(world, 10_000);
  await settle(world, start('p2', 'main'));
  exitSimContainer(host, old, 0);
  await runFor(world, 2_000);
  const { pods } = await ask();
  t.deepEqual(pods, [{ uid: 'p2', containers: [{ name: 'main', ...BUSY }] }]);
});

test("a node's usage is that of its process plus its containers, or that of the whole machine", async (t) => {
  for (const isWhole of [false, true]) {
    const own = (): NodeCpuAndMemoryUsage => ({ cpuMicros: b.clock.monotonicMs() * 100, memoryBytes: 1000, isWhole });
    const b = await bench(own);
    await settle(b.world, b.start('p1', 'main'));
    const { node } = await b.ask();
    const [cpuNanos, memoryBytes] = isWhole
      ? [100_000_000, 1000]
      : [100_000_000 + BUSY.cpuNanos, 1000 + BUSY.memoryBytes];
    t.deepEqual(node, { cpuNanos, memoryBytes });
  }
});

test("a node's own usage is still reported while the engine is down", async (t) => {
  const b = await bench(() => ({ cpuMicros: 0, memoryBytes: 1000, isWhole: true }));
  await settle(b.world, b.start('p1', 'main'));
  b.host.down = true;
  const { node, pods } = await b.ask();
  t.deepEqual({ node, pods }, { node: { cpuNanos: 0, memoryBytes: 1000 }, pods: [] });
});
