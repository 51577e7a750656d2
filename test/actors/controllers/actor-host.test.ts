/** Tests how the actor host handles an object that reaches a state its lifecycle does not allow. */
import { JOB_INDEX_STATES, jobMachine } from '#actors/job/life.ts';
import test from 'ava';
import type { ReconcilePlan } from '#actors/plan.ts';
import { buildLifecycle } from '#actors/life.ts';
import { createActorHost, IMPOSSIBLE_TRANSITION } from '#actors/controllers/actor-host.ts';
import { JOBS } from '#src/api/resources.ts';
import { createSimWorld } from '#src/sim/clock.ts';
import { createSimLog } from '#src/sim/log.ts';
import { settle } from '#test/support/virtual.ts';

test('the actor host reports an impossible transition with the object, both states and the event, and keeps running', async (t) => {
  const world = createSimWorld();
  const clock = world.clock();
  const log = createSimLog(clock);
  let plan: ReconcilePlan<never> = { state: 'running', intents: [] };
  const object = { kind: 'Job', metadata: { name: 'sum', namespace: 'default' } };
  const host = createActorHost<never>({
    kind: {
      kind: 'Job',
      life: buildLifecycle(Object.fromEntries(buildLifecycle(jobMachine).states)),
      partLife: buildLifecycle(JOB_INDEX_STATES),
      object: () => object,
      observe: () => plan,
      perform: async () => undefined,
    },
    clock,
    log,
    informerFor: () => undefined,
  });
  const see = async (state: string, parts: [number, string][] = []): Promise<object[]> => {
    const before = log.lines.length;
    plan = { state, intents: [], parts: new Map(parts), active: [] } as ReconcilePlan<never>;
    host.changed('default/sum', { resource: JOBS, type: 'MODIFIED', object, previous: object });
    await settle(world, new Promise<void>((resolve) => void clock.after(1_000, resolve)));
    t.is(host.view('default/sum')?.state, state);
    return log.lines.slice(before).map(({ message, level, fields }) => ({ message, level, fields }));
  };
  const reported = (fields: object) => [{ message: IMPOSSIBLE_TRANSITION, level: 'error', fields }];
  const event = 'OBSERVED: Job sum changed';
  host.start(1);
  t.deepEqual(await see('scaling', [[0, 'running']]), []);
  t.deepEqual(await see('idle', [[0, 'succeeded']]), []);
  t.deepEqual(await see('running'), reported({ kind: 'Job', key: 'default/sum', from: 'idle', to: 'running', event }));
  t.deepEqual(await see('running', [[0, 'succeeded']]), []);
  t.deepEqual(
    await see('running', [[0, 'running']]),
    reported({ kind: 'Job', key: 'default/sum', part: 0, from: 'succeeded', to: 'running', event }),
  );
  await see('idle');
  // A new Job with the same name starts a new lifecycle.
  host.ended('default/sum');
  t.deepEqual(await see('running'), []);
  host.stop();
});
