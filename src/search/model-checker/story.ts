/**
 * A story is the model checker's input, a scenario for Kontiki's own controllers or a user's reconciler: the objects
 * that exist, what the user does to them, and the faults that may happen.
 */
import type { HostSafeguardName } from '#actors/safeguards.ts';
import type { KubeObject } from '#src/api/object.ts';
import { KontikiError } from '#src/base/errors.ts';
import { recordWithSameValue } from '#src/search/case-fields.ts';
import type { OperatorFault } from '#src/sim/story/operator-faults.ts';
import { manifestsOfStory, titleOfStep, type StoryStep } from '#src/sim/story/steps.ts';

/** The faults that may happen at any step, each with its name in a sentence. Caches may lag in every story. */
export const ACTOR_FAULTS = {
  leaderChanges: 'leader change',
  refusedWrites: 'refused write',
  lostAnswers: 'lost answer',
  earlyTimers: 'early timer',
  crashes: 'container crash',
  lostPods: 'lost Pod',
  lostNodes: 'lost node',
} as const;
export type ActorFaultCounts = Readonly<Record<keyof typeof ACTOR_FAULTS, number>>;
export const ACTOR_FAULT_NAMES = Object.keys(ACTOR_FAULTS) as (keyof ActorFaultCounts)[];
/** Those that take ready Pods away. */
export const POD_FAULTS = ['crashes', 'lostPods', 'lostNodes'] as const;
export const NO_ACTOR_FAULTS: ActorFaultCounts = recordWithSameValue(ACTOR_FAULT_NAMES, 0);

/** A user's reconcile function, behind a program that speaks the protocol of reconciler/protocol.ts. */
export interface StoryReconcilerSpec {
  readonly command: readonly string[];
  readonly directory: string;
  readonly env: Readonly<Record<string, string>>;
  /** The experiment's file in `directory`, and its variant. Older findings lack them. */
  readonly origin?: { readonly file: string; readonly variant: string };
  /** Set once it has shown that its answers cannot be remembered (reconciler/live-calls.ts). */
  readonly isLive?: boolean;
  /** In a saved finding: the one check that its replay asks, such as `leaks of Secret/a`. */
  readonly only?: string;
  /** Each run has at most one of them. */
  readonly faults: readonly OperatorFault[];
  /** The differences from a calm run that are no finding. */
  readonly ignore: readonly { object: string; field: string; faults?: OperatorFault[] }[];
}

export interface ActorStory {
  readonly name: string;
  /** The objects that exist, and have come to rest, when the search begins. */
  readonly setup: readonly KubeObject[];
  /** The user's steps. They happen in this order, each at any moment after the one before. */
  readonly steps: readonly StoryStep[];
  /** How often each fault may happen at most. */
  readonly faults: ActorFaultCounts;
  /** Set if the file has `exhaustive`. It then passes only by the full search. */
  readonly needsAllStates?: boolean;
  /** The most changes by which a cache may lag; by default any number. */
  readonly lag?: number;
  /** A state with more Pods in the store is judged, but not continued. Without it, some broken controllers have no end. */
  readonly maxPods?: number;
  /** How many times of its schedule each CronJob has in the search; by default `DEFAULT_SCHEDULES`. */
  readonly schedules?: number;
  /** If set, a budget's status is written at any moment, and not only when all else is done (budgets.ts). */
  readonly budgets?: 'stepwise';
  /** If set, the production controllers bind claims, also where nothing in the story needs that (volumes.ts). */
  readonly claims?: 'stepwise';
  /** Set once a search has shown that an invariant reads the Pods' nodes, so that its findings can be replayed. */
  readonly triesEveryNode?: boolean;
  /** Among equally good nodes, the scheduler begins with the one of this name; by default with the first. */
  readonly firstNode?: string;
  /** On whole nodes, faults are spread over all of a large rollout. Saved runs of 0.8.0 lack it, and keep their moments. */
  readonly spansRollouts?: boolean;
  /** By `Service/name`, the fewest ready Pods that the file's `expect` allows. */
  readonly readyPods?: Readonly<Record<string, number>>;
  /** The number of nodes. */
  readonly nodes: number;
  /** With `instant`, a Pod is bound and starts in one step, and stops and is removed in one. Only real nodes take `real`. */
  readonly pods: 'instant' | 'stepwise' | 'real';
  /** The images whose Pods never become ready. */
  readonly neverReady: readonly string[];
  readonly without: readonly HostSafeguardName[];
  /** The guarantees that are not checked. */
  readonly waive: readonly string[];
  /** The guarantees that must apply for the story to pass. */
  readonly require?: readonly string[];
  /** The causes of violations that are known, and do not end the search. */
  readonly accept?: readonly string[];
  /** The path of a module with guards, actions and delays (actors/lifecycles.ts). */
  readonly lifecycle?: string;
  /** The path of a module with further invariants. */
  readonly invariants?: string;
  /** If set, the story is about this reconciler, and `lag` about its caches. Those of Kontiki's controllers do not lag. */
  readonly reconciler?: StoryReconcilerSpec;
}

export const ACTOR_STORY_DEFAULTS = {
  setup: [],
  steps: [],
  faults: NO_ACTOR_FAULTS,
  nodes: 2,
  pods: 'instant',
  neverReady: [],
  without: [],
  waive: [],
} as const satisfies Partial<ActorStory>;

/** The second run is the first that can meet another. */
export const DEFAULT_SCHEDULES = 2;

export const storyNodeName = (index: number): string => `node-${index + 1}`;

export function neverBecomesReady(
  { neverReady }: ActorStory,
  spec: Partial<Record<'containers' | 'initContainers', readonly { image?: string }[]>> | undefined,
): boolean {
  return [...(spec?.initContainers ?? []), ...(spec?.containers ?? [])].some(({ image = '' }) =>
    neverReady.includes(image),
  );
}

export function describeUserStep(step: StoryStep): string {
  switch (step.do) {
    case 'apply':
      return `applies ${step.objects.map(({ kind, metadata }) => `${kind}/${metadata?.name}`).join(', ')}`;
    case 'patch':
      return `patches ${step.target} with ${step.patch}`;
    case 'scale':
      return `scales ${step.target} to ${step.replicas}`;
    case 'image':
      return `sets the image of ${step.target} to ${step.to}`;
    case 'undo':
      return `undoes the rollout of ${step.target}`;
    case 'delete':
      return `deletes ${step.target}`;
    case 'lose':
      return `switches ${step.target} off`;
    case 'drain':
      return `drains ${step.target}`;
    case 'load':
      return `puts a load of ${step.cpuMillis}m${step.memoryBytes > 0 ? ` and ${Math.round(step.memoryBytes / 2 ** 20)}Mi` : ''} on ${step.target}`;
    default:
      return `takes the step '${titleOfStep(step)}'`;
  }
}

/** Describes a story with its bounds. */
export function describeActorStory(story: ActorStory): string {
  const { name, faults, lag, maxPods, schedules = DEFAULT_SCHEDULES, without, waive, reconciler } = story;
  const hasCronJobs = reconciler === undefined && manifestsOfStory(story).some(({ kind }) => kind === 'CronJob');
  const counted = ACTOR_FAULT_NAMES.filter((fault) => faults[fault] > 0).map((fault) => {
    const plural = faults[fault] === 1 ? '' : fault === 'crashes' ? 'es' : 's';
    return `${faults[fault]} ${ACTOR_FAULTS[fault]}${plural}`;
  });
  return [
    `${name}, with ${lag === undefined ? 'any lag' : `a lag of up to ${lag}`}`,
    counted.length > 0 ? ` and up to ${counted.join(', ')}` : '',
    reconciler?.faults.length ? ` and one of the faults ${reconciler.faults.join(', ')}` : '',
    maxPods === undefined ? '' : `, up to ${maxPods} ${maxPods === 1 ? 'Pod' : 'Pods'}`,
    hasCronJobs ? `, ${schedules} scheduled ${schedules === 1 ? 'time' : 'times'} of each CronJob` : '',
    without.length > 0 ? `, without ${without.join(', ')}` : '',
    waive.length > 0 ? `, not checking ${waive.join(', ')}` : '',
  ].join('');
}

export const storyError = (story: ActorStory, why: string): KontikiError =>
  new KontikiError('SIM_STORY', `story '${story.name}': ${why}`, 'never');
