/**
 * The shape of what a controller decides: facts in, a plan out. The plan names the state of the object; the states are
 * defined in the lifecycle of its kind (life.ts).
 * Read next: actors/controllers/define-controller.ts, which observes the facts and carries out the plan.
 */
import type { ClockReading } from '#src/base/stored-time.ts';

/** A step that a machine or a plan asks its host to perform. Each machine and plan has a closed union of its own. */
export interface Intent {
  kind: string;
}

/** The moment at which a plan is made. */
export interface Now {
  /** Wall time. */
  readonly nowMs: number;
  /** The last refusal of an intent, until one succeeds. */
  readonly failure?: { readonly intent: string; readonly message: string } | undefined;
}

/** What every plan gets. One that deletes by age needs all of it. */
export type WatchedNow = Now & ClockReading;

/** An Event of the object, as displayed. */
export interface Note {
  readonly type: 'Normal' | 'Warning';
  readonly reason: string;
  readonly message: string;
}

/** The state of an object, and the steps that it needs now. */
export interface Plan<I extends Intent, State extends string = string> {
  readonly state: State;
  /** The steps in their order. Their effects are seen before the next plan is made. */
  readonly intents: readonly I[];
  /** The status to write; undefined when the stored one says the same. It waits until there are no intents. */
  readonly status?: object | undefined;
  /** Recorded when they differ from those of the last plan. */
  readonly notes?: readonly Note[];
  /** The time after which the object must be planned again although nothing changes. */
  readonly wakeAfterMs?: number | undefined;
  /** The states of parts with their own lifecycles, such as the ordinals of a StatefulSet, as far as they exist. */
  readonly parts?: ReadonlyMap<number, string>;
}
