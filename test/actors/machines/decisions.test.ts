/**
 * Runs the controllers' state machines against the rows of cases.ts, and checks that those rows cover every transition
 * and every boundary of a guard.
 */
import { isDeepStrictEqual } from 'node:util';
import test from 'ava';
import { type AnyMachineSnapshot, type AnyStateMachine, createMachine } from 'xstate';
import { getShortestPaths } from 'xstate/graph';
import { planDeploymentSteps } from './deployment-plan.ts';
import { planJob } from './job-plan.ts';
import { CONTROLLER_STATE_MACHINES } from '#actors/lifecycles.ts';
import { MachineStepper } from '#actors/machine-step.ts';
import type { IntentRetryState, LifecycleEvent } from '#actors/machine.ts';
import { type Case, CASES, rolloutOf } from './cases.ts';
import { survivingMutants } from './guard-mutants.ts';

const refusal = (intent: string, isStale = false): LifecycleEvent => ({
  type: 'REFUSED',
  failure: { intent, message: 'exceeded quota' },
  isStale,
});
const RETRY: LifecycleEvent = { type: 'TIMER.retry' };

/** Runs one row of cases.ts as the actor host would, with every requested action (intent) succeeding. */
function play(machine: AnyStateMachine, { facts, refused, intents: wanted }: Case): object {
  const stepper = new MachineStepper(machine);
  let snapshot = stepper.initial;
  for (const event of refused === undefined ? [] : [refusal(refused), RETRY])
    ({ snapshot } = stepper.step(snapshot, event));
  const first = stepper.step(snapshot, { type: 'OBSERVED', facts });
  const intents: object[] = [];
  for (let step = first; step.intents.length > 0 && intents.length < 10;) {
    intents.push(...step.intents);
    step = stepper.step(step.snapshot, { type: 'DONE', facts, intents: step.intents });
  }
  return { state: first.snapshot.value, intents: project(intents, wanted), wakeAfterMs: first.wakeAfterMs };
}

const outcomeOf = ({ state, intents, wakeAfterMs }: Case): object => ({ state, intents, wakeAfterMs });

/** Returns `value` with only the fields that `shape` has. */
function project(value: unknown, shape: unknown): unknown {
  if (Array.isArray(value) && Array.isArray(shape)) return value.map((one, at) => project(one, shape[at]));
  if (!(value instanceof Object && shape instanceof Object)) return value;
  return Object.fromEntries(
    Object.entries(shape).map(([name, inner]) => [name, project(Reflect.get(value, name), inner)]),
  );
}

/** Runs two rejected writes and a success, and returns `state failures timer intents` after each event. */
function playBackoff(machine: AnyStateMachine, { facts: own }: Case): string[] {
  const facts = { ...own, status: {} };
  const done: LifecycleEvent = { type: 'DONE', facts, intents: [] };
  const events: LifecycleEvent[] = [refusal('a', true), refusal('a'), { type: 'OBSERVED', facts }, done, RETRY, done];
  const stepper = new MachineStepper(machine);
  let snapshot = stepper.initial;
  return events.map((event) => {
    const step = stepper.step(snapshot, event);
    ({ snapshot } = step);
    const { failures } = snapshot.context as IntentRetryState;
    return [snapshot.value, failures, step.retryAfterMs ?? [], step.intents.map(({ kind }) => kind)].flat().join(' ');
  });
}

const BACKOFF = [
  'backingOff 1 10',
  'backingOff 2 400',
  'backingOff 2 writeStatus',
  'backingOff 2',
  'catchingUp 2',
  'catchingUp 0',
];

interface NodeConfig {
  on?: Record<string, unknown>;
  always?: unknown[];
  states?: Record<string, NodeConfig>;
}

/** Yields one variant of the machine configuration per transition, with that transition removed. */
function* withoutOne(config: NodeConfig, name: string): Generator<[removed: string, config: NodeConfig]> {
  const { on = {}, always = [], states = {} } = config;
  for (const at of always.keys()) yield [`${name}: choice ${at + 1}`, { ...config, always: always.toSpliced(at, 1) }];
  for (const [event, transitions] of Object.entries(on)) {
    const all = [transitions].flat();
    for (const at of all.keys())
      yield [`${name}: ${event}`, { ...config, on: { ...on, [event]: all.toSpliced(at, 1) } }];
  }
  for (const [key, state] of Object.entries(states))
    for (const [removed, changed] of withoutOne(state, key))
      yield [removed, { ...config, states: { ...states, [key]: changed } }];
}

test("every controller's state machine has test cases in cases.ts", (t) => {
  t.deepEqual(
    new Set(Object.keys(CASES).map((kind) => CONTROLLER_STATE_MACHINES[kind])),
    new Set(Object.values(CONTROLLER_STATE_MACHINES)),
  );
});

for (const [kind, cases] of Object.entries(CASES)) {
  const machine = CONTROLLER_STATE_MACHINES[kind]!;

  for (const row of cases)
    test(`${kind} state machine: ${row.title}`, (t) => void t.deepEqual(play(machine, row), outcomeOf(row)));

  test(`${kind} state machine: the backoff grows with each failure, only the status is written meanwhile, and a success resets the backoff`, (t) => {
    t.deepEqual(playBackoff(machine, cases[0]!), BACKOFF);
  });

  const passes = (changed: AnyStateMachine): boolean =>
    cases.every((row) => isDeepStrictEqual(play(changed, row), outcomeOf(row))) &&
    isDeepStrictEqual(playBackoff(changed, cases[0]!), BACKOFF);

  test(`${kind} state machine: moving a boundary, or flipping or dropping a condition, in any guard makes a decision test fail`, async (t) => {
    const guards = { specifier: `#actors/${kind.toLowerCase()}/life.ts`, name: 'guards' };
    const survivors = await survivingMutants(guards, (life: Record<string, AnyStateMachine>) =>
      passes(life[`${machine.id}Machine`]!),
    );
    t.deepEqual(survivors, []);
  });

  test(`${kind} state machine: removing any one transition makes a decision test fail`, (t) => {
    const rebuilt = (config: NodeConfig): AnyStateMachine =>
      createMachine(config as never, machine.implementations as never);
    const mutants = [...withoutOne(machine.config as NodeConfig, 'any state')];
    t.true(passes(rebuilt(machine.config as NodeConfig)));
    t.true(mutants.length > 10);
    t.deepEqual(
      mutants.flatMap(([removed, config]) => (passes(rebuilt(config)) ? [removed] : [])),
      [],
    );
  });

  const observations = cases.map(({ facts }): LifecycleEvent => ({ type: 'OBSERVED', facts }));
  const reachable = (): AnyMachineSnapshot[] => {
    const events = [...observations, refusal('createPods'), RETRY];
    const paths = getShortestPaths(machine, {
      events,
      serializeEvent: (event) => String(events.indexOf(event as LifecycleEvent)),
      serializeState: ({ value, context }: AnyMachineSnapshot) =>
        JSON.stringify([value, (context as IntentRetryState).failures > 0]),
    });
    return paths.map(({ state }) => state as AnyMachineSnapshot);
  };

  test(`${kind}: xstate finds a path to every state, and no path stops in a transient state`, (t) => {
    const states = Object.values(machine.states).filter(({ always }) => always === undefined);
    const reached = new Set(reachable().map(({ value }) => value as string));
    t.deepEqual([...reached].toSorted(), states.map(({ key }) => key).toSorted());
  });

  test(`${kind} state machine: without failures, the decision is the same from every state as from the initial state`, (t) => {
    const stepper = new MachineStepper(machine);
    const decide = (from: AnyMachineSnapshot, event: LifecycleEvent): unknown => {
      const { snapshot, intents, wakeAfterMs } = stepper.step(from, event);
      return [snapshot.value, intents, wakeAfterMs];
    };
    for (const from of reachable().filter(({ context }) => (context as IntentRetryState).failures === 0))
      for (const event of observations) t.deepEqual(decide(from, event), decide(stepper.initial, event));
  });
}

test("planJob and planSteps return their machines' decisions under the public state names", (t) => {
  const now = { nowMs: 0, steadyMs: 0 };
  t.like(planJob({ job: { metadata: {}, spec: { template: {} } }, pods: [] }, now), {
    state: 'scaling',
    intents: [{ kind: 'createPods', count: 1 }],
  });
  t.like(planDeploymentSteps(rolloutOf([], {}, { isTaken: () => true }), now), {
    state: 'waiting',
    status: { collisionCount: 1 },
  });
});
