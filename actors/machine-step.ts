/**
 * Runs one step of any machine as a pure function: a snapshot and an event go in; the next snapshot, intents and timers
 * come out. No xstate actor is ever started.
 * It uses xstate's internals: the actor scope, its `actionExecutor`, and the inspection of
 * microsteps. test/actors/machines/xstate-internals.test.ts checks each of them.
 * Imports: xstate.
 */
import {
  type ActorLogic,
  type AnyActorScope,
  type AnyEventObject,
  type AnyMachineSnapshot,
  type AnyStateMachine,
  createActor,
  type EventObject,
  type InspectionEvent,
  type Snapshot,
} from 'xstate';
import { assert } from '#src/base/errors.ts';
import type { LifecycleEvent, WriteStatusIntent } from './machine.ts';
import type { ActorIntent, ActorObservation, ReconcilePlan } from './plan.ts';

/** The guards and actions that led a machine to its state, by the names in its state chart. */
export interface StateMachineDecision {
  /** The guards that were true, in the order of evaluation. */
  readonly guards: string[];
  /** The actions that returned an intent. */
  readonly actions: string[];
}

export interface MachineStep<I extends ActorIntent> extends StateMachineDecision {
  snapshot: AnyMachineSnapshot;
  intents: (I | WriteStatusIntent)[];
  /** The delay of the earliest timer that makes the host observe the object again. */
  wakeAfterMs: number | undefined;
  /** The time until TIMER.retry. */
  retryAfterMs: number | undefined;
}

export class MachineStepper<I extends ActorIntent, Event extends EventObject = LifecycleEvent> {
  /** The initial snapshot. Snapshots are immutable, so all actors of a machine share it. */
  readonly initial: AnyMachineSnapshot;
  readonly #machine: AnyStateMachine;
  readonly #scope: AnyActorScope;
  /** The step in progress. Steps are synchronous, so there is at most one. */
  #current: MachineStep<I> | undefined;

  constructor(machine: AnyStateMachine) {
    this.#machine = machine;
    this.#scope = {
      ...createUnstartedActorScope(),
      actionExecutor: (action) => this.#current && this.#execute(this.#current, action),
    };
    // The public `inspect` would copy the event of every microstep.
    Object.assign(this.#scope.system, {
      _sendInspectionEvent: (inspected: InspectionEvent) => {
        if (inspected.type !== '@xstate.microstep') return;
        for (const { guard } of inspected._transitions)
          if (typeof guard === 'string') this.#current?.guards.push(guard);
      },
    });
    this.initial = machine.getInitialSnapshot(this.#scope) as AnyMachineSnapshot;
  }

  step(snapshot: AnyMachineSnapshot, event: Event): MachineStep<I> {
    const step: MachineStep<I> = {
      snapshot,
      intents: [],
      guards: [],
      actions: [],
      wakeAfterMs: undefined,
      retryAfterMs: undefined,
    };
    this.#current = step;
    step.snapshot = this.#machine.transition(snapshot, event, this.#scope) as AnyMachineSnapshot;
    // Drop the reference, because the intents would keep Pods from being garbage collected.
    this.#current = undefined;
    return step;
  }

  #execute(step: MachineStep<I>, { type, params, info, exec }: Parameters<AnyActorScope['actionExecutor']>[0]): void {
    if (type === 'timer') {
      const name = params as unknown as string;
      const delay: unknown = this.#machine.implementations.delays[name];
      const delayMs = (typeof delay === 'function' ? delay(info) : delay) as number | undefined;
      if (name === 'retry') step.retryAfterMs = delayMs;
      else if (delayMs !== undefined) step.wakeAfterMs = Math.min(delayMs, step.wakeAfterMs ?? delayMs);
      return;
    }
    if (type === 'writeStatus' && step.intents.length > 0) return;
    const result = exec?.(info, params) as I | I[] | undefined;
    if (result === undefined) return;
    const before = step.intents.length;
    if (Array.isArray(result)) step.intents.push(...result);
    else step.intents.push(result);
    if (step.intents.length > before) step.actions.push(type);
  }
}

/**
 * Creates the actor scope that xstate needs to compute a transition. xstate's own `transition` function creates a
 * complete actor at every step just to obtain this scope.
 */
function createUnstartedActorScope(): AnyActorScope {
  let scope: AnyActorScope | undefined;
  const idle: Snapshot<undefined> = { status: 'active', output: undefined, error: undefined };
  const logic: ActorLogic<Snapshot<undefined>, AnyEventObject> = {
    getInitialSnapshot(given) {
      scope = given;
      return idle;
    },
    transition: () => idle,
    getPersistedSnapshot: () => idle,
  };
  createActor(logic);
  assert(scope, 'xstate gives a scope to each actor when it is made');
  return scope;
}

/**
 * Returns, as a plan, what a fresh machine (as on a new leader) decides from this observation. The plan's state uses
 * the name from earlier releases, on which programs rely.
 */
export function planFromStateMachine<I extends ActorIntent>(
  machine: AnyStateMachine,
  facts: ActorObservation,
): ReconcilePlan<I> {
  const stepper = new MachineStepper<I>(machine);
  const { snapshot, intents, wakeAfterMs } = stepper.step(stepper.initial, { type: 'OBSERVED', facts });
  const state = snapshot.value as string;
  const write = intents.find((intent): intent is WriteStatusIntent => intent.kind === 'writeStatus');
  return {
    state: (machine.states[state]?.meta as { formerName?: string } | undefined)?.formerName ?? state,
    intents: intents.filter((intent): intent is I => intent !== write),
    status: write?.status ?? facts.status,
    notes: facts.notes ?? [],
    parts: facts.parts,
    wakeAfterMs,
  };
}
