/**
 * The steps of one reconcile, without I/O: what the host tells an actor's machine, and which timers follow. The host
 * (actor-host.ts) takes them while it carries out the intents. The search (src/search/model-checker/) takes the same
 * steps in every order in which writes and changes can arrive.
 *
 *   observe ─intents→ (the host carries them out) ─→ finish ─more intents→ …
 *                                 └─ one is refused ─→ refuse ─the retry timer→ retry
 *
 * Whichever way a reconcile with intents ends, a timer is left running: `recheck` after success, `retry` after a refusal.
 * So an actor that has written never depends on a watch event to be woken again.
 */
import type { AnyMachineSnapshot } from 'xstate';
import type { KindLifecycle } from '#actors/life.ts';
import { type MachineStep, MachineStepper } from '#actors/machine-step.ts';
import { type LifecycleEvent, planExecutorMachine } from '#actors/machine.ts';
import type { ActorIntent, ActorObservation, ReconcilePlan } from '#actors/plan.ts';
import { isApiError } from '#src/api/api-error.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { ActorMemory } from './actor-memory.ts';

/** The time until the next reconcile if a write produces no watch event. */
export const UNSEEN_WRITE_RECHECK_MS = 5_000;
/** The maximum number of machine steps after one observation. It is enough to create a burst of Pods one at a time. */
export const RECONCILE_STEPS_MAX = 1000;

/** The part of an actor's memory that a reconcile changes. */
export type ReconcileMemory = Pick<ActorMemory, 'snapshot' | 'hasTimers' | 'arm' | 'cancel'>;

export interface IntentRefusal {
  readonly message: string;
  /** True for a conflict or a missing object, which only mean that the cache was stale. */
  readonly isStale: boolean;
  /**
   * True if the object is to be reconciled once more, to record the failure in its status. That is done only after the
   * first failure, since the status write may be what fails.
   */
  readonly isReported: boolean;
}

export class ActorReconciler<I extends ActorIntent> {
  readonly stepper: MachineStepper<I>;
  readonly #life: KindLifecycle;

  constructor(life: KindLifecycle) {
    this.#life = life;
    this.stepper = new MachineStepper(life.machine ?? planExecutorMachine);
  }

  /** Ends a back-off. */
  retry(memory: ReconcileMemory): void {
    this.#send(memory, { type: 'TIMER.retry' });
  }

  /** Sends an observation. The timers that earlier observations started are replaced by its own. */
  observe(memory: ReconcileMemory, facts: ActorObservation): MachineStep<I> {
    memory.cancel('due', 'recheck');
    return this.#send(memory, { type: 'OBSERVED', facts });
  }

  /** Reports that all intents of `step` were carried out. The returned step may have further intents. */
  finish(memory: ReconcileMemory, facts: ActorObservation, step: MachineStep<I>): MachineStep<I> {
    const next = this.#send(memory, { type: 'DONE', facts, intents: step.intents });
    // Each write normally produces a watch event. A write that changed nothing produces none, so reconcile again after
    // a delay rather than wait forever.
    if (next.intents.length === 0) memory.arm('recheck', UNSEEN_WRITE_RECHECK_MS);
    return next;
  }

  /** Reports that an intent has failed. The intents after it are dropped. */
  refuse(memory: ReconcileMemory, intent: ActorIntent, error: unknown): IntentRefusal {
    const isReported = memory.snapshot.value !== 'backingOff';
    const message = errorMessageOf(error);
    const isStale = isApiError(error, 'Conflict') || isApiError(error, 'NotFound');
    memory.cancel('due', 'recheck');
    this.#send(memory, { type: 'REFUSED', failure: { intent: intent.kind, message }, isStale });
    return { message, isStale, isReported };
  }

  /** Returns true if an actor that an observation has left in this state, without intents, can be dropped. */
  canDrop(memory: ReconcileMemory, state: string): boolean {
    return this.#life.states.get(state)?.isSettled === true && !memory.hasTimers;
  }

  #send(memory: ReconcileMemory, event: LifecycleEvent): MachineStep<I> {
    const step = this.stepper.step(memory.snapshot, event);
    memory.snapshot = step.snapshot;
    if (step.retryAfterMs !== undefined) memory.arm('retry', step.retryAfterMs);
    if (step.wakeAfterMs !== undefined) memory.arm('due', step.wakeAfterMs);
    return step;
  }
}

/**
 * Returns the state to display for an actor. If the machine rests in `observing`, which only the generic plan-executing
 * machine does, the state is taken from the plan.
 */
export function displayedStateOf({ value }: AnyMachineSnapshot, facts: ActorObservation): string {
  return value === 'observing' ? (facts as ReconcilePlan<ActorIntent>).state : (value as string);
}
