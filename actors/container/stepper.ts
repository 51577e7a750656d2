/**
 * Runs the Pod and container state machines as pure functions: a state and an event go in, the next state and intents
 * come out. No xstate actor is ever started. Timers and effects are intents, which the kubelet carries out and reports
 * back as events.
 * Imports: xstate.
 */
import type { AnyActorScope, AnyEventObject, AnyMachineSnapshot, AnyStateMachine } from 'xstate';
import type { ActorIntent } from '../plan.ts';
import { createUnstartedActorScope } from '#actors/unstarted-scope.ts';

/** The state of a machine between two events, as plain data. */
export interface StateMachineSnapshot<Context = unknown> {
  value: string;
  context: Context;
}

export interface StateMachineStepResult<Context, I extends ActorIntent> {
  state: StateMachineSnapshot<Context>;
  intents: I[];
  /** True if a transition was taken, even one to the same state. */
  changed: boolean;
}

export interface PureStateMachineStepper<Context, Event extends { type: string }, I extends ActorIntent> {
  step(state: StateMachineSnapshot<Context>, event: Event): StateMachineStepResult<Context, I>;
}

/**
 * Creates a stepper for a machine. The machine must have no nested states, and its only actions are `assign` and
 * `intent` (with the intent as `params`).
 */
export function createStateMachineStepper<Context, Event extends { type: string }, I extends ActorIntent>(
  machine: AnyStateMachine,
): PureStateMachineStepper<Context, Event, I> {
  let intents: I[] = [];
  const scope: AnyActorScope = {
    ...createUnstartedActorScope(),
    actionExecutor({ type, params }) {
      if (type === 'intent') intents.push(params as unknown as I);
    },
  };
  const heeded = new Map(Object.values(machine.states).map(({ key, ownEvents }) => [key, new Set(ownEvents)]));
  /**
   * Caches the xstate snapshot of each state that a step returned, because most steps continue from the previous one.
   */
  const snapshots = new WeakMap<StateMachineSnapshot<Context>, AnyMachineSnapshot>();
  return {
    step(state, event) {
      // Fast path: most container runtime events report nothing new, and the current state has no transition for them.
      if (heeded.get(state.value)?.has(event.type) !== true) return { state, intents: [], changed: false };
      intents = [];
      const before = snapshots.get(state) ?? (machine.resolveState(state) as AnyMachineSnapshot);
      const after = machine.transition(before, event as AnyEventObject, scope) as AnyMachineSnapshot;
      const next = { value: after.value as string, context: after.context as Context };
      snapshots.set(next, after);
      return { state: next, intents, changed: after !== before };
    },
  };
}
