/**
 * Checks each behaviour of xstate that Kontiki relies on and xstate does not promise. If a test fails after an upgrade,
 * its title names the internal that has changed. The end of the file has the checks that the compiler makes.
 */
import test from 'ava';
import { assign, setup } from 'xstate';
import type { CheckedStates } from '#actors/checked-states.ts';
import { overridableImplementationNames } from '#actors/lifecycles.ts';
import { MachineStepper } from '#actors/machine-step.ts';
import { setupLifecycleMachine, startTimerAction } from '#actors/machine.ts';
import type { ActorIntent } from '#actors/plan.ts';

type CounterEvent = { type: 'ADD'; by: number } | { type: 'IGNORED' };
const ADD = { type: 'ADD', by: 2 } as const;

const counterSetup = setup({
  types: { context: {} as { count: number }, events: {} as CounterEvent },
  guards: { isZero: ({ context }) => context.count === 0, isPositive: ({ context }) => context.count > 0 },
  actions: {
    report: ({ context, event }, kind: string) => ({ kind, count: context.count, event }),
    add: assign({ count: ({ context, event }) => context.count + (event.type === 'ADD' ? event.by : 0) }),
    timer: (_situation, _delay: string) => undefined,
  },
  delays: { later: ({ context }) => context.count * 100 },
});

const counter = counterSetup.createMachine({
  context: { count: 0 },
  initial: 'idle',
  states: {
    idle: {
      on: { ADD: { guard: 'isZero', target: 'choosing', actions: [{ type: 'report', params: 'before' }, 'add'] } },
    },
    choosing: {
      always: [
        { guard: 'isZero', target: 'idle' },
        { guard: 'isPositive', target: 'counted' },
      ],
    },
    counted: { entry: [{ type: 'report', params: 'after' }, startTimerAction('later')] },
  },
});

const stepperOf = (machine = counter) => new MachineStepper<ActorIntent, CounterEvent>(machine);

function add(machine = counter) {
  const stepper = stepperOf(machine);
  return stepper.step(stepper.initial, ADD);
}

test('xstate: machine.transition accepts the scope of another actor that was never started', (t) => {
  t.like(add().snapshot, { status: 'active', value: 'counted', context: { count: 2 } });
});

test('xstate: actionExecutor gets each action in order, with its params, the event and the context of that moment', (t) => {
  t.deepEqual(add().intents, [
    { kind: 'before', count: 0, event: ADD },
    { kind: 'after', count: 2, event: ADD },
  ]);
  t.deepEqual(add().actions, ['report', 'report']);
});

test('xstate: _sendInspectionEvent gets the _transitions of each microstep, with the names of their guards', (t) => {
  t.deepEqual(add().guards, ['isZero', 'isPositive']);
});

test('xstate: machine.implementations has the delays, also those given to provide', (t) => {
  t.is(add().wakeAfterMs, 200);
  t.is(add(counter.provide({ delays: { later: 7 } })).wakeAfterMs, 7);
});

test('xstate: a step changes neither its snapshot nor the scope, so actors can share both', (t) => {
  const stepper = stepperOf();
  const { intents } = stepper.step(stepper.initial, ADD);
  t.like(stepper.initial, { value: 'idle', context: { count: 0 } });
  t.deepEqual(stepper.step(stepper.initial, ADD).intents, intents);
});

test('xstate: an event without a transition returns the same snapshot, and is not among ownEvents', (t) => {
  const stepper = stepperOf();
  t.is(stepper.step(stepper.initial, { type: 'IGNORED' }).snapshot, stepper.initial);
  t.deepEqual(counter.states['idle']?.ownEvents, ['ADD']);
});

test('xstate: machine.transition throws the error of a guard or action, and returns no failed snapshot', (t) => {
  const fail = (): never => {
    throw new Error('planted');
  };
  t.throws(() => add(counter.provide({ guards: { isPositive: fail } })), { message: /planted/ });
  t.throws(() => add(counter.provide({ actions: { report: fail } })), { message: /planted/ });
});

test('xstate: only its built-in actions, such as assign, have the property resolve', (t) => {
  t.deepEqual(overridableImplementationNames(counter, 'actions'), ['report', 'timer']);
});

test('a transition to an unknown state is refused by the compiler, and again when the machine is created', (t) => {
  const lifecycle = setupLifecycleMachine();
  const common = { id: 'typo', guards: {}, actions: {} };
  const start = { context: { count: 0 }, initial: 'idle' } as const;
  const charts: CheckedStates<typeof counterSetup, 'idle'>[] = [
    // @ts-expect-error The target is misspelled.
    { idle: { on: { ADD: 'idel' } } },
    // @ts-expect-error The target is misspelled.
    { idle: { on: { ADD: [{ target: 'idel' }] } } },
  ];
  const refusal = { message: /idel/ };
  for (const states of charts) t.throws(() => counterSetup.createMachine({ ...start, states }), refusal);
  // @ts-expect-error The target is misspelled.
  t.throws(() => lifecycle({ ...common, states: { observing: { always: [{ target: 'idel' }] }, idle: {} } }), refusal);
});
