/** What one run of a story leaves behind: its steps, the controller's writes and events, and its differences. */
import type { Snapshot } from './observed.ts';
import type { Change, WriteRequest } from './stage.ts';

/** `step` is the number of steps that had ended. */
export type SeenWrite = WriteRequest & { step: number };
export type SeenEvent = { resource: string; type: Change['type']; step: number } & Named;
export type Named = Pick<WriteRequest, 'namespace' | 'name' | 'generateName'>;

export interface Difference {
  /** `Kind/name`; or `story`, `invariant` or `controller` for what is about no object. */
  object: string;
  /** A path, or one of `count`, `created` and `deleted`. */
  field: string;
  expected: string;
  found: string;
}

export interface Trace {
  /** The first is the start of the controller. */
  steps: { title: string; snapshot: Snapshot; tookMs: number }[];
  writes: SeenWrite[];
  events: SeenEvent[];
  /** The longest time without a change, in a step that then went on. */
  longestPauseMs: number;
  /** Undefined: the place of the fault did not come. */
  reachedInStep: number | undefined;
  /** They were found in the step after the last of `steps`, and ended the run. */
  differences: Difference[];
  excused: (Difference & { reason: string })[];
}
