/**
 * Steps of the machines that lead a Pod and its containers: a transition is a value, with the state and an event in, the next
 * state and intents out. No actor of xstate is ever started: timers and effects are intents, which the kubelet carries out and
 * answers with events.
 * Imports: xstate.
 */
import type { AnyActorScope, AnyEventObject, AnyMachineSnapshot, AnyStateMachine } from 'xstate';
import type { Intent } from '../plan.ts';
import { unstartedScope } from '#actors/unstarted-scope.ts';

/** The state of a machine between two events, as plain data. */
export interface MachineState<Context = unknown> {
  value: string;
  context: Context;
}

export interface StepResult<Context, I extends Intent> {
  state: MachineState<Context>;
  intents: I[];
  /** A transition was taken, even if to the same state. */
  changed: boolean;
}

export interface Stepper<Context, Event extends { type: string }, I extends Intent> {
  step(state: MachineState<Context>, event: Event): StepResult<Context, I>;
}

/** The machine has no groups of states, and its actions are `intent`, with the intent as `params`, or `assign`. */
export function stepperOf<Context, Event extends { type: string }, I extends Intent>(
  machine: AnyStateMachine,
): Stepper<Context, Event, I> {
  let intents: I[] = [];
  const scope: AnyActorScope = {
    ...unstartedScope(),
    actionExecutor({ type, params }) {
      if (type === 'intent') intents.push(params as unknown as I);
    },
  };
  const heeded = new Map(Object.values(machine.states).map(({ key, ownEvents }) => [key, new Set(ownEvents)]));
  /** The library's own form of states that were the result of a step; most steps continue from the last one. */
  const snapshots = new WeakMap<MachineState<Context>, AnyMachineSnapshot>();
  return {
    step(state, event) {
      // Most events of the runtime repeat what is known, and concern no state.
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
