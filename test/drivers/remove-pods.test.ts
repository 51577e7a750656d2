import test from 'ava';
import type { SandboxSpec } from '#src/base/ports/runtime.ts';
import { removeAllPods } from '#src/drivers/engines/remove-pods.ts';
import { createSimRuntime } from '#src/sim/runtime.ts';
import { createSimRuntimeHost } from '#src/sim/runtime-host.ts';
import { createSimVolumes } from '#src/sim/volumes.ts';
import { createSimWorld } from '#src/sim/clock.ts';
import { settle } from '#test/support/virtual.ts';

function createBench() {
  const world = createSimWorld();
  const clock = world.clock();
  const host = createSimRuntimeHost(world);
  const runtime = { ...createSimRuntime(host, { clock, node: 'n1' }), volumes: createSimVolumes(host, clock) };
  const runPod = (podUid: string) => runtime.runSandbox({ podUid, attempt: 0, labels: {} } as SandboxSpec);
  return { world, clock, runtime, runPod };
}

test("a sandbox that the engine creates for a killed node during the node's clean-up is removed too", async (t) => {
  const { world, clock, runtime, runPod } = createBench();
  const first = await settle(world, runPod('first'));
  const removeSandbox = async (id: string): Promise<void> => {
    if (id === first.id) await runPod('late');
    await runtime.removeSandbox(id);
  };
  t.deepEqual(await settle(world, removeAllPods({ ...runtime, removeSandbox }, clock)), ['first', 'late']);
  t.deepEqual(await settle(world, runtime.listSandboxes()), []);
});

test('a sandbox that the engine keeps listing after its removal is named in an error', async (t) => {
  const { world, clock, runtime, runPod } = createBench();
  const { id } = await settle(world, runPod('stuck'));
  await t.throwsAsync(settle(world, removeAllPods({ ...runtime, removeSandbox: () => Promise.resolve() }, clock)), {
    code: 'CLI_TIMEOUT',
    message: `the runtime did not remove ${id} within 30 s`,
  });
});
