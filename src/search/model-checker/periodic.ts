/**
 * The model checker's bookkeeping after each step for CronJobs and autoscalers, which act on timers and not on request.
 */
import type { KubeObject } from '#src/api/object.ts';
import type { HorizontalPodAutoscaler } from '#src/api/objects/autoscaling-v2.ts';
import type { Deployment } from '#src/api/objects/workloads.ts';
import { LOADED_KINDS } from '#src/sim/story/load.ts';
import { factsAfterAutoscaler } from './autoscaler-guarantees.ts';
import type { StoryAutoscalers } from './autoscalers.ts';
import { replicasOf } from './guarantees.ts';
import { keyOfStoryObject, type KindFacts } from './kind-facts.ts';
import type { StoryLeader } from './leader.ts';
import { type LaneKind, laneOfKind } from './objects.ts';
import { type StateDraft, storedObjectsOf } from './state.ts';
import type { PossibleStep } from './steps.ts';
import type { StoryUser } from './user.ts';

interface PeriodicSetup {
  readonly kinds: ReadonlySet<LaneKind>;
  readonly leader: StoryLeader;
  readonly user: StoryUser;
  readonly autoscalers: StoryAutoscalers;
}

export class PeriodicControllers {
  readonly models: readonly string[];
  readonly #setup: PeriodicSetup;
  readonly #hasCronJobs: boolean;
  readonly #hasAutoscalers: boolean;

  constructor(setup: PeriodicSetup) {
    this.#setup = setup;
    this.#hasCronJobs = setup.kinds.has('CronJob');
    this.#hasAutoscalers = setup.kinds.has('HorizontalPodAutoscaler');
    this.models = this.#hasAutoscalers ? ['the metrics of Pods'] : [];
  }

  /** A Job may take longer than its CronJob's interval, and that is no fault. So time may pass while only Jobs are at work. */
  slowJobStep(state: StateDraft, steps: readonly PossibleStep[]): PossibleStep | undefined {
    if (!this.#hasCronJobs) return undefined;
    const fair = steps.filter(({ process }) => process !== undefined);
    if (fair.length === 0 || fair.some(({ step }) => step.do !== 'finish')) return undefined;
    const time = this.#setup.leader.timeStep(state, true);
    return time && { ...time, process: undefined };
  }

  endStep(draft: StateDraft, { isEstablished }: { isEstablished: boolean }): void {
    if (!this.#hasCronJobs && !this.#hasAutoscalers) return;
    const { leader, autoscalers } = this.#setup;
    if (isEstablished && draft.history.facts.begunMs === undefined) this.#endSetup(draft);
    if (!this.#hasAutoscalers) return;
    for (const slot of autoscalers.endStep(draft)) leader.wake(draft, slot);
    for (const one of storedObjectsOf<HorizontalPodAutoscaler>(draft, 'HorizontalPodAutoscaler')) {
      const changed = factsAfterAutoscaler(draft.history.facts, one);
      if (changed !== undefined) draft.note(changed);
    }
    this.#noteSizes(draft);
  }

  /** The schedules begin, and the sizes that autoscalers have chosen so far become those that the story begins with. */
  #endSetup(draft: StateDraft): void {
    const { leader, user } = this.#setup;
    const { nowMs, scaledTo = {} } = draft.history.facts;
    for (const { slot } of draft.lanes[laneOfKind('CronJob')]!.cache.versions) leader.wake(draft, slot);
    for (const { slot, object } of draft.lanes.flatMap(({ store }) => store.versions))
      if (keyOfStoryObject(object) in scaledTo) user.asked[0]!.set(slot, [object]);
    draft.note({ begunMs: nowMs, scaledTo: {} });
  }

  #noteSizes(draft: StateDraft): void {
    for (const [slot, asked] of this.#setup.user.asked[draft.history.facts.told]!) {
      const object = draft.stored(slot)?.object as Deployment | undefined;
      if (object === undefined || !LOADED_KINDS.some((kind) => kind === slot.kind)) continue;
      const { scaledTo } = draft.history.facts;
      const sizes = scaledTo?.[keyOfStoryObject(object)] ?? [];
      const size = replicasOf(object);
      if (size !== replicasOf(asked.at(-1) as Deployment | undefined) && !sizes.includes(size))
        draft.note({ scaledTo: { ...scaledTo, [keyOfStoryObject(object)]: [...sizes, size].sort((a, b) => a - b) } });
    }
  }
}

/**
 * Adds the versions that an autoscaler has asked for to those of the user. Their order is not kept, so the user's come
 * before and after them: no guarantee then takes the workload for one that has only grown or only shrunk.
 */
export function withScaledVersions<T extends KubeObject>(
  asked: readonly (T | undefined)[],
  object: T,
  { scaledTo }: KindFacts,
): readonly (T | undefined)[] {
  const sizes = scaledTo?.[keyOfStoryObject(object)];
  if (sizes === undefined) return asked;
  const scaled = sizes.flatMap((replicas) =>
    asked.map((one) => one && { ...one, spec: { ...(one as Deployment).spec, replicas } }),
  );
  return [...asked, ...scaled, ...asked, object];
}
