/** The record of one scenario run: its steps, the controller's writes and watch events, and the differences found. */
import type { ObservedClusterSnapshot } from '#src/lab/story/observed.ts';
import type { InterceptedWrite, TestbedWatchEvent } from './stage.ts';

/** A recorded write. `step` is the number of steps that had ended before it. */
export type RecordedWrite = InterceptedWrite & { step: number };
export type RecordedWatchEvent = { resource: string; type: TestbedWatchEvent['type']; step: number } & ObjectNameFields;
export type ObjectNameFields = Pick<InterceptedWrite, 'namespace' | 'name' | 'generateName'>;

export interface RunDifference {
  /** The object as `Kind/name`; or `story`, `invariant` or `controller` if the difference is not about an object. */
  object: string;
  /** A field path, or one of `count`, `created` and `deleted`. */
  field: string;
  expected: string;
  found: string;
}

/** A missing or extra object differs in several counts, which are one cause. */
export function causeOfDifference({ object, field }: RunDifference, fault: { kind: string } | undefined): string {
  if (isWaitInVain({ object, field })) return field;
  const what = object === 'invariant' ? field : `${/^(created|deleted)$/.test(field) ? 'count' : field} of ${object}`;
  return fault === undefined || object === 'invariant' ? what : `${what} after ${fault.kind}`;
}

export interface ControllerRunTrace {
  /** The completed steps. The first step is the start of the controller. */
  steps: { title: string; snapshot: ObservedClusterSnapshot; tookMs: number }[];
  writes: RecordedWrite[];
  events: RecordedWatchEvent[];
  /** The longest interval without a change after which a step still continued. */
  longestPauseMs: number;
  /** The step in which the fault's injection point was reached; undefined if it never was. */
  reachedInStep: number | undefined;
  /** The differences that ended the run. They were found in the step after the last of `steps`. */
  differences: RunDifference[];
  /** The causes of the differences that the file accepts. */
  accepted: string[];
  excused: (RunDifference & { reason: string })[];
}

/** True for a `wait` that has not ended although no fault had begun: a finding of the check `waits`. */
export const isWaitInVain = ({ object, field }: Pick<RunDifference, 'object' | 'field'>): boolean =>
  object === 'story' && field === 'waits';
