/**
 * The part of a model checker's state that is in no API object: the user's steps and the faults so far, and the time.
 */
import type { Taint } from '#src/api/objects/node.ts';
import type { OperatorFault } from '#src/sim/story/operator-faults.ts';
import type { KindFacts } from './kind-facts.ts';
import { type Mentions, remembered, sortedJson, uidsIn } from './objects.ts';
import { type ActorFaultCounts, NO_ACTOR_FAULTS } from './story.ts';

export const STORY_EPOCH_MS = Date.UTC(2026, 0, 1);

/** What has happened to one workload since it last recovered (excuses.ts). */
export interface WorkloadExcuses {
  /** The Pods that faults and the user have taken away. */
  readonly takenPods: number;
  readonly crashes: number;
  /** 1 if its controller, or that of one of its ReplicaSets, has not learned the outcome of a write. */
  readonly lostAnswers: number;
  /** 1 if the user has changed one of its ReplicaSets. */
  readonly editedSets: number;
  /** 1 if one of its ReplicaSets has reported a failure while it had more Pods than it should. */
  readonly stuckSets: number;
}

export interface StoryFacts extends KindFacts {
  /** The number of the user's steps that were taken. */
  readonly told: number;
  readonly faults: ActorFaultCounts;
  /** The one fault that a user's reconciler has had. */
  readonly reconcilerFault?: OperatorFault;
  /** The time. It stands still except when it jumps to a timer. */
  readonly nowMs: number;
  /** The time at which each lost node fell silent. */
  readonly lostNodes: Readonly<Record<string, number>>;
  /** By `keyOfNodeTaint`, the time at which the user last added each NoExecute taint. */
  readonly taintedAtMs: Readonly<Record<string, number>>;
  /** The time of the last election after a node was lost or tainted. A new leader measures both from its election. */
  readonly electedMs: number;
  /** By `keyOfStoryObject`, like the next two. */
  readonly excuses: Readonly<Record<string, WorkloadExcuses>>;
  /** For each workload, `told` when it was last rolled out and at rest. Earlier edits excuse nothing. */
  readonly settled: Readonly<Record<string, number>>;
  /** The Services that have had a ready Pod at rest. The search leaves out those that had one after the setup. */
  readonly serving: readonly string[];
  /** By the uid of a Job, the completion index ('' if it has none) of each Pod that has really succeeded. */
  readonly completions: Readonly<Record<string, readonly string[]>>;
  /** The keys of the Pods that were removed from the store while their containers may still run. */
  readonly abandoned: readonly string[];
  /** The uids of the workloads outside `setup` that were rolled out when the user took a step. */
  readonly rolledOut: readonly string[];
  /** The number of names and uids given out, in a search without reductions; otherwise 0. */
  readonly named: number;
}

export const FIRST_STORY_FACTS: StoryFacts = {
  told: 0,
  faults: NO_ACTOR_FAULTS,
  nowMs: STORY_EPOCH_MS,
  lostNodes: {},
  taintedAtMs: {},
  electedMs: 0,
  excuses: {},
  settled: {},
  serving: [],
  completions: {},
  abandoned: [],
  rolledOut: [],
  named: 0,
};

export const keyOfNodeTaint = (node: string, { key, value = '', effect }: Taint): string =>
  `${node} ${key}=${value}:${effect}`;

export class StoryHistory {
  readonly id: number;
  readonly facts: StoryFacts;
  readonly mentions: Mentions;
  readonly #pool: Map<string, StoryHistory>;
  readonly #next = new Map<string, StoryHistory>();

  static first(): StoryHistory {
    return new StoryHistory(new Map(), FIRST_STORY_FACTS);
  }

  private constructor(pool: Map<string, StoryHistory>, facts: StoryFacts) {
    const text = sortedJson(facts);
    this.id = pool.size;
    this.facts = facts;
    this.mentions = new Set(uidsIn(text));
    this.#pool = pool.set(text, this);
  }

  /** Returns the history after a change. `label` must identify the change, since its result is remembered under it. */
  after(label: string, change: (facts: StoryFacts) => Partial<StoryFacts>): StoryHistory {
    return remembered(this.#next, label, () => {
      const facts = { ...this.facts, ...change(this.facts) };
      return this.#pool.get(sortedJson(facts)) ?? new StoryHistory(this.#pool, facts);
    });
  }

  afterFault(fault: keyof ActorFaultCounts): StoryHistory {
    return this.after(fault, ({ faults }) => ({ faults: { ...faults, [fault]: faults[fault] + 1 } }));
  }

  afterReconcilerFault(reconcilerFault: OperatorFault): StoryHistory {
    return this.after(`reconciler ${reconcilerFault}`, () => ({ reconcilerFault }));
  }

  afterTime(nowMs: number): StoryHistory {
    return this.after(`time ${nowMs}`, () => ({ nowMs }));
  }
}
