/** The record of one scenario run: its steps, the controller's writes and watch events, and the differences found. */
import type { Snapshot } from './observed.ts';
import type { Change, WriteRequest } from './stage.ts';

/** A recorded write. `step` is the number of steps that had ended before it. */
export type SeenWrite = WriteRequest & { step: number };
export type SeenEvent = { resource: string; type: Change['type']; step: number } & Named;
export type Named = Pick<WriteRequest, 'namespace' | 'name' | 'generateName'>;

export interface Difference {
  /** The object as `Kind/name`; or `story`, `invariant` or `controller` if the difference is not about an object. */
  object: string;
  /** A field path, or one of `count`, `created` and `deleted`. */
  field: string;
  expected: string;
  found: string;
}

export interface Trace {
  /** The completed steps. The first step is the start of the controller. */
  steps: { title: string; snapshot: Snapshot; tookMs: number }[];
  writes: SeenWrite[];
  events: SeenEvent[];
  /** The longest interval without a change after which a step still continued. */
  longestPauseMs: number;
  /** The step in which the fault's injection point was reached; undefined if it never was. */
  reachedInStep: number | undefined;
  /** The differences that ended the run. They were found in the step after the last of `steps`. */
  differences: Difference[];
  excused: (Difference & { reason: string })[];
}
