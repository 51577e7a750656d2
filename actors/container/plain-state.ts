/**
 * Lets the kubelet hold the state of a Pod's or container's machine as plain data, which it can derive from the runtime
 * after a restart. The steps are those of ../machine-step.ts.
 * Imports: xstate's types.
 */
import type { AnyMachineSnapshot, AnyStateMachine } from 'xstate';
import { MachineStepper } from '../machine-step.ts';
import type { ActorIntent } from '../plan.ts';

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

export interface PlainStateStepper<Context, Event extends { type: string }, I extends ActorIntent> {
  step(state: StateMachineSnapshot<Context>, event: Event): StateMachineStepResult<Context, I>;
}

/** The machine must have no nested states, no transitions at its root, and no `writeStatus` or `timer` action. */
export function withPlainState<Context, Event extends { type: string }, I extends ActorIntent>(
  machine: AnyStateMachine,
): PlainStateStepper<Context, Event, I> {
  const stepper = new MachineStepper<I, Event>(machine);
  const heeded = new Map(Object.values(machine.states).map(({ key, ownEvents }) => [key, new Set(ownEvents)]));
  /**
   * Caches the xstate snapshot of each state that a step returned, because most steps continue from the previous one.
   */
  const snapshots = new WeakMap<StateMachineSnapshot<Context>, AnyMachineSnapshot>();
  return {
    step(state, event) {
      // Fast path: most container runtime events report nothing new, and the current state has no transition for them.
      if (heeded.get(state.value)?.has(event.type) !== true) return { state, intents: [], changed: false };
      const before = snapshots.get(state) ?? (machine.resolveState(state) as AnyMachineSnapshot);
      const { snapshot: after, intents } = stepper.step(before, event);
      const next = { value: after.value as string, context: after.context as Context };
      snapshots.set(next, after);
      return { state: next, intents: intents as I[], changed: after !== before };
    },
  };
}
