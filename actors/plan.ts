/**
 * What a controller's pure functions make of an object: the facts from which its machine decides (machine.ts), or, for a kind
 * with a table of states (life.ts), a plan that names the state and the intents.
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
  readonly failure?: Failure | undefined;
}

export interface Failure {
  /** The kind of the intent that was refused. */
  readonly intent: string;
  readonly message: string;
}

/** What every plan gets. One that deletes by age needs all of it. */
export type WatchedNow = Now & ClockReading;

/** An Event of the object, as displayed. */
export interface Note {
  readonly type: 'Normal' | 'Warning';
  readonly reason: string;
  readonly message: string;
}

/** What the facts of every kind and every plan include. */
export interface Observation {
  /** The status to write; undefined when the stored one says the same. It waits until there are no intents. */
  readonly status?: object | undefined;
  /** Recorded when they differ from those of the last observation. */
  readonly notes?: readonly Note[];
  /** The states of parts with their own lifecycles, such as the ordinals of a StatefulSet, as far as they exist. */
  readonly parts?: ReadonlyMap<number, string> | undefined;
}

/** The state of an object, and the steps that it needs now. */
export interface Plan<I extends Intent, State extends string = string> extends Observation {
  readonly state: State;
  /** The steps in their order. Their effects are seen before the next plan is made. */
  readonly intents: readonly I[];
  /** The time after which the object must be planned again although nothing changes. */
  readonly wakeAfterMs?: number | undefined;
}
