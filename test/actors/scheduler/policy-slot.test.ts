/** Tests how a policy file is polled, loaded and abandoned, with a manually advanced clock. */
import test from 'ava';
import type { SchedulerPolicyRequest } from '#actors/scheduler/policy-engine.ts';
import { SchedulerPolicyHost } from '#actors/scheduler/policy-slot.ts';
import { SchedulerSnapshot } from '#actors/scheduler/snapshot.ts';
import type { StorageInformers } from '#actors/scheduler/storage.ts';
import { createSimPolicyRunner } from '#src/lab/simulated/policies.ts';
import { byHand } from '#test/support/hand-clock.ts';
import { memoryLog } from '#test/support/memory-log.ts';
import { drained } from '#test/support/virtual.ts';

function slotOf(policy: unknown) {
  const { clock, move } = byHand();
  const sim = createSimPolicyRunner();
  sim.put('p.ts', policy);
  const counts = { looked: 0, opened: 0 };
  /** The number of nodes that each request to the policy carried. */
  const told: number[] = [];
  const policies: typeof sim = {
    ...sim,
    async fingerprint(file) {
      counts.looked += 1;
      return await sim.fingerprint(file);
    },
    open(file, engine) {
      counts.opened += 1;
      const run = sim.open(file, engine);
      return {
        ...run,
        async ask(question) {
          if (question !== undefined) told.push((question as SchedulerPolicyRequest).changes.nodes.length);
          return await run.ask(question);
        },
      };
    },
  };
  const lists = () => ({ claims: [], volumes: [], classes: [], csiNodes: [], attachments: [] });
  const storage = { onChange: () => undefined, lists } as unknown as StorageInformers;
  const snapshot = new SchedulerSnapshot();
  const common = { policies, clock, log: memoryLog(), snapshot, storage, budgets: () => [] };
  const slot = new SchedulerPolicyHost({ ...common, file: 'p.ts', mode: 'live' });
  const pass = async (seconds: number) => {
    for (let i = 0; i < seconds; i += 1) {
      move(1_000);
      await drained();
    }
  };
  return { slot, counts, told, pass, snapshot };
}

test('a scheduling policy that fails to load is retried with a growing backoff', async (t) => {
  const { slot, counts, pass } = slotOf({ name: 'x', filter: [] });
  slot.start();
  await drained();
  await pass(60);
  t.is(slot.status.state, 'failed');
  t.is(counts.opened, 3, 'at once, after 10 s and after 20 s');
});

test('stopping and restarting the scheduling policy loader during a file check leaves one polling loop, not two', async (t) => {
  const { slot, counts, pass } = slotOf({ name: 'x' });
  slot.start();
  slot.stop();
  slot.start();
  await drained();
  t.is(slot.status.state, 'ready');
  counts.looked = 0;
  await pass(10);
  t.is(counts.looked, 5);
  slot.stop();
  await pass(10);
  t.is(counts.looked, 5);
});

test('a scheduling policy receives the initial state of a large cluster in batches before it becomes active', async (t) => {
  const { slot, told, snapshot } = slotOf({ name: 'x' });
  for (let i = 0; i < 1_200; i += 1) snapshot.setNode({ metadata: { name: `n${i}` } });
  slot.start();
  await drained();
  t.is(slot.status.state, 'ready');
  await slot.ask([]);
  t.deepEqual(told, [500, 500, 200]);
  t.is(snapshot.followers.size, 1);
});
