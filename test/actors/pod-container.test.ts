/**
 * Tests the kubelet's state machines. After every observable event, the machine and derive() must agree on the state,
 * so that a node killed between any two events resumes where it was.
 */
import test from 'ava';
import { transition, type AnyMachineSnapshot, type AnyStateMachine } from 'xstate';
import {
  CRASH_BACKOFF_FIRST_MS,
  CRASH_BACKOFF_MAX_MS,
  CRASH_BACKOFF_RESET_MS,
  containerMachine,
  containerStepper,
  deriveContainerState,
  type ContainerMachineContext,
  type ContainerMachineEvent,
  type ContainerObservation,
} from '#actors/container/container.ts';
import { mayRestartContainer, type RestartPolicy } from '#actors/container/outcome.ts';
import {
  derivePodState,
  podEntryIntents,
  podMachine,
  podStepper,
  type PodMachineEvent,
  type PodObservation,
} from '#actors/pod/pod.ts';
import type { PlainStateStepper, StateMachineSnapshot } from '#actors/container/plain-state.ts';
import type { ActorIntent } from '#actors/plan.ts';

const policies: RestartPolicy[] = ['Always', 'OnFailure', 'Never'];
const spec = (restartPolicy: RestartPolicy) => ({ name: 'c', restartPolicy });
const running = (attempt: number, startedAtMs = 1000): ContainerObservation => ({
  state: 'running',
  attempt,
  startedAtMs,
});
const exited = (attempt: number, exitCode: number, ranMs = 1): ContainerObservation => ({
  state: 'exited',
  attempt,
  startedAtMs: 1000,
  exitCode,
  finishedAtMs: 1000 + ranMs,
});

/** Runs the events from the initial state, and returns the final state and all intents. */
function live(
  policy: RestartPolicy,
  events: ContainerMachineEvent[],
): { state: StateMachineSnapshot<ContainerMachineContext>; intents: object[] } {
  let state = deriveContainerState(spec(policy), { state: 'absent' });
  const intents: object[] = [];
  for (const event of events) {
    const step = containerStepper.step(state, event);
    state = step.state;
    intents.push(...step.intents);
  }
  return { state, intents };
}

/**
 * Returns the events of `attempts` container runs that each exit with `exitCode`, including the restarts between them.
 */
function crashes(attempts: number, exitCode: number, ranMs = 1): ContainerMachineEvent[] {
  const events: ContainerMachineEvent[] = [{ type: 'START' }];
  for (let i = 0; i < attempts; i += 1) {
    if (i > 0) events.push({ type: 'TIMER.backoff' });
    events.push({ type: 'STARTED', atMs: 1000 }, { type: 'EXITED', exitCode, atMs: 1000 + ranMs });
  }
  return events;
}

for (const policy of policies) {
  for (const exitCode of [0, 1]) {
    test(`container: deriveContainerState agrees with the machine at every step under ${policy} with exit code ${exitCode}`, (t) => {
      const lives = mayRestartContainer({ restartPolicy: policy }, exitCode) ? 8 : 1;
      for (let attempt = 0; attempt < lives; attempt += 1) {
        const ended = live(policy, crashes(attempt + 1, exitCode)).state;
        const seen = deriveContainerState(spec(policy), exited(attempt, exitCode));
        t.is(ended.value, seen.value);
        t.deepEqual(ended.context, seen.context, `attempt ${attempt}`);
        if (ended.value !== 'backoff') continue;
        const again = live(policy, [
          ...crashes(attempt + 1, exitCode),
          { type: 'TIMER.backoff' },
          { type: 'STARTED', atMs: 1000 },
        ]);
        t.deepEqual(again.state, deriveContainerState(spec(policy), running(attempt + 1)));
      }
    });
  }
}

test('container: the first restart is immediate, and the backoff then doubles from 10 s to 5 min', (t) => {
  const { intents } = live('Always', crashes(8, 1));
  const waits = intents
    .filter((i) => (i as { kind: string }).kind === 'timer')
    .map((i) => (i as { delayMs: number }).delayMs);
  t.deepEqual(waits, [0, 10_000, 20_000, 40_000, 80_000, 160_000, CRASH_BACKOFF_MAX_MS, CRASH_BACKOFF_MAX_MS]);
});

test('container: the restart backoff resets after ten minutes of running', (t) => {
  const { state } = live('Always', [
    ...crashes(5, 1),
    { type: 'TIMER.backoff' },
    { type: 'STARTED', atMs: 1000 },
    { type: 'EXITED', exitCode: 1, atMs: 1000 + CRASH_BACKOFF_RESET_MS },
  ]);
  t.like(state, { value: 'backoff', context: { attempt: 5, backoffMs: 0 } });
  t.deepEqual(deriveContainerState(spec('Always'), exited(5, 1, CRASH_BACKOFF_RESET_MS)), state);
});

test('container: a failed image pull is retried with backoff without counting as a restart', (t) => {
  const failed: ContainerMachineEvent = { type: 'FAILED', reason: 'ErrImagePull', message: 'no' };
  const { state, intents } = live('Never', [{ type: 'START' }, failed, { type: 'TIMER.backoff' }, failed]);
  t.like(state, { value: 'failing', context: { attempt: 0, reason: 'ErrImagePull' } });
  t.deepEqual(intents, [
    { kind: 'run', attempt: 0 },
    { kind: 'timer', name: 'backoff', delayMs: CRASH_BACKOFF_FIRST_MS },
    { kind: 'run', attempt: 0 },
    { kind: 'timer', name: 'backoff', delayMs: 2 * CRASH_BACKOFF_FIRST_MS },
  ]);
});

test('container state machine: STOP leads from every state to done, and the container is not restarted afterwards', (t) => {
  const restful = ['waiting', 'backoff', 'failing'];
  for (const value of ['waiting', 'creating', 'running', 'killing', 'backoff', 'failing', 'stopping', 'done']) {
    const base = deriveContainerState(spec('Always'), running(2));
    const stopped = containerStepper.step({ ...base, value }, { type: 'STOP' }).state;
    t.is(stopped.value, restful.includes(value) || value === 'done' ? 'done' : 'stopping', value);
    const over = containerStepper.step(stopped, { type: 'EXITED', exitCode: 1, atMs: 2000 });
    t.is(over.state.value, 'done');
    t.deepEqual(containerStepper.step(over.state, { type: 'TIMER.backoff' }).intents, []);
  }
});

const nothing: PodObservation = {
  deleting: false,
  finished: false,
  sandbox: { state: 'absent', attempt: 0 },
  initialized: false,
  anyContainer: false,
};
const ready = { state: 'ready', attempt: 0 } as const;
const lost = { state: 'notReady', attempt: 0 } as const;
const podRows: [from: PodObservation, event: PodMachineEvent, then: PodObservation][] = [
  [nothing, { type: 'PREPARED' }, { ...nothing, sandbox: ready }],
  [nothing, { type: 'DELETE' }, { ...nothing, deleting: true }],
  [{ ...nothing, sandbox: ready }, { type: 'INITIALIZED' }, { ...nothing, sandbox: ready, initialized: true }],
  [{ ...nothing, sandbox: ready }, { type: 'ALL_DONE' }, { ...nothing, sandbox: ready, finished: true }],
  [{ ...nothing, sandbox: ready }, { type: 'SANDBOX_LOST' }, { ...nothing, sandbox: lost }],
  [{ ...nothing, sandbox: ready }, { type: 'DELETE' }, { ...nothing, sandbox: ready, deleting: true }],
  [
    { ...nothing, sandbox: ready, initialized: true },
    { type: 'SANDBOX_LOST' },
    { ...nothing, sandbox: lost, initialized: true },
  ],
  [
    { ...nothing, sandbox: ready, initialized: true },
    { type: 'ALL_DONE' },
    { ...nothing, sandbox: ready, initialized: true, finished: true },
  ],
  [
    { ...nothing, sandbox: ready, initialized: true },
    { type: 'DELETE' },
    { ...nothing, sandbox: ready, initialized: true, deleting: true },
  ],
  [{ ...nothing, sandbox: lost }, { type: 'DELETE' }, { ...nothing, sandbox: lost, deleting: true }],
  [{ ...nothing, finished: true }, { type: 'DELETE' }, { ...nothing, finished: true, deleting: true }],
];

for (const [from, event, then] of podRows) {
  const begun = derivePodState(from);
  test(`pod: ${event.type} in the state ${begun.value} gives the same state and intents as derivePodState`, (t) => {
    const { state, intents } = podStepper.step(begun, event);
    const derived = derivePodState(then);
    t.is(state.value, derived.value);
    t.deepEqual(intents, podEntryIntents(derived));
    if (derived.value === 'lost') t.deepEqual(state.context, derived.context);
  });
}

test('Pod state machine: a failed preparation is retried with a growing backoff, and each retry has the intents of the first attempt', (t) => {
  let state = derivePodState(nothing);
  const delays: number[] = [];
  for (let i = 0; i < 9; i += 1) {
    const failed = podStepper.step(state, { type: 'FAILED' });
    for (const intent of failed.intents) if (intent.kind === 'timer') delays.push(intent.delayMs);
    const again = podStepper.step(failed.state, { type: 'TIMER.retry' });
    t.deepEqual(again.intents, podEntryIntents(derivePodState(nothing)));
    state = again.state;
  }
  t.deepEqual(delays, [1000, 2000, 4000, 8000, 16_000, 32_000, 60_000, 60_000, 60_000]);
});

test('Pod state machine: no event leads from termination back to an earlier state', (t) => {
  const events: PodMachineEvent['type'][] = [
    'PREPARED',
    'FAILED',
    'INITIALIZED',
    'SANDBOX_LOST',
    'ALL_DONE',
    'DELETE',
    'STOPPED',
    'CLEANED',
    'TIMER.retry',
  ];
  const last = ['terminating', 'cleaning', 'cleaningLater', 'gone'];
  for (const value of last)
    for (const type of events)
      t.true(
        last.includes(podStepper.step({ value, context: { sandboxAttempt: 0, failures: 1 } }, { type }).state.value),
        `${value} on ${type}`,
      );
});

type AnyStepper = PlainStateStepper<object, { type: string }, ActorIntent>;

test("the Pod and container steppers return the same result as xstate's own transition function", (t) => {
  const events = [
    ...['START', 'STARTED', 'EXITED', 'FAILED', 'CHANGED', 'UNHEALTHY', 'STOP', 'TIMER.backoff'],
    ...[
      'PREPARED',
      'INITIALIZED',
      'SANDBOX_LOST',
      'ALL_DONE',
      'EXPIRED',
      'DELETE',
      'STOPPED',
      'CLEANED',
      'TIMER.retry',
    ],
  ].map((type) => ({ type, atMs: 900_000, exitCode: 1, reason: 'ErrImagePull', message: 'why' }));
  const container = { ...spec('Always'), attempt: 2, backoffMs: 10_000, startedAtMs: 1000, reason: '', message: '' };
  const pod = { sandboxAttempt: 1, failures: 2 };
  for (const [machine, stepper, context] of [
    [containerMachine as AnyStateMachine, containerStepper as AnyStepper, container],
    [podMachine as AnyStateMachine, podStepper as AnyStepper, pod],
  ] as const)
    for (const value of Object.keys(machine.states))
      for (const event of events) {
        const before = machine.resolveState({ value, context });
        const [after, actions] = transition(machine, before, event);
        const next = after as AnyMachineSnapshot;
        t.deepEqual(stepper.step({ value, context }, event), {
          state: { value: next.value as string, context: next.context as object },
          intents: actions.filter(({ type }) => (type as string) === 'intent').map(({ params }) => params),
          changed: next !== before,
        });
      }
});
