/**
 * Helpers for the checks that apply when the cluster is idle: all caches are current, and only a timer can still act. A
 * status must then be exact, and no lag excuses anything. The checks are written from Kubernetes' documentation and API
 * reference.
 */
import { deepEqual, findCondition, type KubeObject } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { broken, type CheckAnswer, HOLDS, notApplicable } from '#src/sim/check.ts';
import { manifestsOfStory } from '#src/sim/story/steps.ts';
import {
  guarantee,
  type Guarantee,
  type GuaranteedKind,
  hasEnded,
  isServingPod,
  type StoryView,
} from '../guarantees.ts';

/** Timestamps have whole seconds, so a controller may set its timer this much later. */
export const TIMER_SLACK_MS = 1000;

/** Whole nodes do not show when they are idle, nor the time of each state, so these do not apply there. */
export const idleGuarantee = <T extends KubeObject>(
  name: string,
  kind: GuaranteedKind,
  check: (object: T, view: StoryView) => CheckAnswer | undefined,
): Guarantee =>
  guarantee<T>(name, kind, (object, view) => {
    if (view.isIdle === undefined && view.story.require?.includes(name))
      return notApplicable('only the search checks it');
    return view.isIdle === true && object.metadata?.deletionTimestamp === undefined ? check(object, view) : undefined;
  });

/** A field's name, its value, and the values that it may have. */
export type FieldComparison = readonly [field: string, actual: unknown, ...allowed: unknown[]];

export function compareFields(comparisons: readonly FieldComparison[]): CheckAnswer {
  const show = (value: unknown): string => JSON.stringify(value) ?? 'absent';
  for (const [field, actual, ...allowed] of comparisons)
    if (!allowed.some((one) => deepEqual(one, actual)))
      return broken(
        `is idle, and ${field} is ${show(actual)} instead of ${[...new Set(allowed.map(show))].join(' or ')}`,
      );
  return HOLDS;
}

/** The API leaves out a count of 0. */
export const statusCounts = (
  { status }: { status?: object },
  wanted: Record<string, number | readonly number[]>,
): FieldComparison[] =>
  Object.entries(wanted).map(([name, allowed]) => [
    `status.${name}`,
    (status as Record<string, number> | undefined)?.[name] ?? 0,
    ...[allowed].flat(),
  ]);

export const timestampMs = (time: string | null | undefined): number => Date.parse(time ?? '');
export const isTerminatingPod = (pod: Pod): boolean => pod.metadata.deletionTimestamp !== undefined && !hasEnded(pod);

/** Returns the numbers of available Pods that a status may have now. */
export function availablePodCounts(pods: readonly Pod[], minReadySeconds: number, { facts }: StoryView): number[] {
  const readyMs = pods
    .filter(isServingPod)
    .map(({ status }) => facts.nowMs - timestampMs(findCondition(status?.conditions, 'Ready')?.lastTransitionTime));
  if (minReadySeconds === 0) return [readyMs.length];
  return [0, TIMER_SLACK_MS].map((slackMs) => readyMs.filter((ms) => ms >= 1000 * minReadySeconds + slackMs).length);
}

/** Returns true if the story itself creates or changes objects of this kind. */
export const storyWritesKind = ({ story }: StoryView, kind: string): boolean =>
  manifestsOfStory(story).some((one) => one.kind === kind) ||
  story.steps.some((step) => 'target' in step && step.do !== 'wait' && step.target.split('/')[0] === kind);

/** Returns true if the user has never asked for another value of this part of the object, and has never deleted it. */
export const isNeverEdited = <T extends KubeObject>(object: T, view: StoryView, part: (one: T) => unknown): boolean =>
  view.asked(object).every((one) => one !== undefined && deepEqual(part(one), part(object)));
