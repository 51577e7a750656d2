/** The read-only view of one cluster state that a check gets, in the model checker and on simulated or real nodes. */
import type { KubeObject } from '#src/api/object.ts';
import type { StoryFacts } from './history.ts';
import type { LaneKind } from './objects.ts';
import type { ActorStory } from './story.ts';

/** Only whole nodes play a ReplicationController. */
export type GuaranteedKind = LaneKind | 'ReplicationController';

/** The store in one state, with what is known of its past. */
export interface StoryView {
  readonly story: ActorStory;
  readonly facts: StoryFacts;
  /** True if nothing more happens without a fault or a step of the user. */
  readonly isQuiet: boolean;
  /** True if only a timer can act without them. Undefined on whole nodes, which do not show that. */
  readonly isIdle?: boolean;
  all<T extends KubeObject>(kind: GuaranteedKind): readonly T[];
  /**
   * The versions of this object that the user has asked for so far; undefined stands for a deletion. With `sinceStep`, they
   * begin with the one that it had after so many steps.
   */
  asked<T extends KubeObject>(object: T, sinceStep?: number): readonly (T | undefined)[];
  /** True if the object was at rest, with all its Pods, when the search began. */
  isEstablished(object: KubeObject): boolean;
}
