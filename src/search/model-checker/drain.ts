/** The step `drain` in the search. Each eviction is a step of its own, and the real registry decides whether it is allowed. */
import type { KubeObject } from '#src/api/object.ts';
import { describeStuckDrain, evictionOf, isDrainedFrom } from '#src/sim/story/drain.ts';
import { factsAfterEviction } from './budget-guarantees.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { noteExcuse } from './excuses.ts';
import { laneOfKind, type ObjectTable, type ObjectVersion, POD_LANE } from './objects.ts';
import type { ActorsState, StateDraft } from './state.ts';
import { type PossibleStep, processOf } from './steps.ts';
import type { StoryStore } from './store.ts';

/** What an eviction reads. */
const LANES = (['Pod', 'PodDisruptionBudget', 'ReplicaSet', 'Deployment', 'StatefulSet'] as const).map(laneOfKind);

export class StoryDrain {
  readonly #store: StoryStore;

  constructor(store: StoryStore) {
    this.#store = store;
  }

  /** Like kubectl, it lists the node's Pods once, after the cordon. */
  begin(draft: StateDraft, node: string): void {
    const pods = draft.lanes[POD_LANE]!.store.versions.filter(({ object }) => isDrainedFrom(object as Pod, node));
    noteDraining(draft, pods);
  }

  /** Forgets the Pods that have gone. It also learns the answer to each eviction, so that a survey need not wait for it. */
  endStep(draft: StateDraft): void {
    if (draft.history.facts.draining === undefined) return;
    noteDraining(draft, podsLeft(draft));
    this.#evictions(draft);
  }

  /** A refused eviction changes nothing, and is sent again. So it is no step, and a drain that is stuck comes to rest. */
  addSteps(state: StateDraft, steps: PossibleStep[]): void {
    if (state.history.facts.draining === undefined) return;
    for (const { pod, outcome } of this.#evictions(state)) {
      if (outcome instanceof Error) continue;
      const take = (to: StateDraft): void => {
        const objects = tablesOfEviction(to).flatMap(({ versions }) =>
          versions.map(({ object }): KubeObject => object),
        );
        to.note(factsAfterEviction(to.history.facts, pod.object as Pod, objects));
        noteExcuse(to, 'takenPods', [pod.object]);
        for (const change of outcome) to.commit(change.slot, change.to);
      };
      // No controller has actors for Pods, so that process is free.
      steps.push({ step: { do: 'evict', of: pod.slot.title }, process: processOf(pod.slot, 'actor'), take });
    }
  }

  /** Says what the drain under way waits for; undefined if there is none. */
  lackOf(state: StateDraft): string | undefined {
    if (state.history.facts.draining === undefined) return undefined;
    const { pod = podsLeft(state)[0]!, outcome } = this.#evictions(state)[0] ?? {};
    return describeStuckDrain(pod.object as Pod, outcome instanceof Error ? outcome : undefined);
  }

  #evictions(state: StateDraft) {
    return podsLeft(state)
      .filter(({ object }) => object.metadata?.deletionTimestamp === undefined)
      .map((pod) => {
        const { namespace, name } = pod.slot;
        const write = { verb: 'evict', namespace, name, eviction: evictionOf(pod.object as Pod) } as const;
        return { pod, outcome: this.#store.outcomeAmong(state, write, tablesOfEviction(state)) };
      });
  }
}

export const tablesOfEviction = ({ lanes }: ActorsState): ObjectTable[] => LANES.map((lane) => lanes[lane]!.store);

const podsLeft = ({ lanes, history }: ActorsState): ObjectVersion[] =>
  lanes[POD_LANE]!.store.versions.filter(({ object }) => history.facts.draining?.includes(object.metadata?.uid ?? ''));

function noteDraining(draft: StateDraft, pods: readonly ObjectVersion[]): void {
  if (pods.length === (draft.history.facts.draining?.length ?? 0)) return;
  draft.note({ draining: pods.length === 0 ? undefined : pods.map(({ object }) => object.metadata?.uid ?? '') });
}
