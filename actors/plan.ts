/**
 * The results of a controller's pure functions for an object: the observation from which its machine decides
 * (machine.ts), or, for a kind with a state table (life.ts), a plan that names the state and the intents.
 * Read next: actors/controllers/define-controller.ts, which observes objects and carries out plans.
 */
import type { ClockReading } from '#src/base/stored-time.ts';

/**
 * A step that a state machine or a plan asks the actor host to perform. Each machine and each plan defines its own
 * union type of such intents.
 */
export interface ActorIntent {
  kind: string;
}

/** The time at which a plan is made, and the last failure that it must take into account. */
export interface ReconcilePlanContext {
  /** The wall-clock time. */
  readonly nowMs: number;
  /** The last failed intent. It is cleared when an intent succeeds. */
  readonly failure?: IntentFailure | undefined;
}

export interface IntentFailure {
  /** The kind of the intent that failed. */
  readonly intent: string;
  readonly message: string;
}

/**
 * The full context passed to every plan, including a clock reading. Plans that delete objects by age need that reading.
 */
export type ClockedReconcileContext = ReconcilePlanContext & ClockReading;

/** An Event to record for the object. */
export interface PlannedEvent {
  readonly type: 'Normal' | 'Warning';
  readonly reason: string;
  readonly message: string;
}

/** The fields common to the observations of all kinds and to all plans. */
export interface ActorObservation {
  /** The status to write; undefined if the stored status is the same. It is written only when there are no intents. */
  readonly status?: object | undefined;
  /** The Events to record. They are recorded only if they differ from those of the last observation. */
  readonly notes?: readonly PlannedEvent[];
  /** The states of parts with their own lifecycles, such as the ordinals of a StatefulSet, as far as they exist. */
  readonly parts?: ReadonlyMap<number, string> | undefined;
}

/** The state of an object, and the steps that it needs now. */
export interface ReconcilePlan<I extends ActorIntent, State extends string = string> extends ActorObservation {
  readonly state: State;
  /** The steps, in order. Their effects are observed before the next plan is made. */
  readonly intents: readonly I[];
  /** The time after which the object must be planned again although nothing changes. */
  readonly wakeAfterMs?: number | undefined;
}
