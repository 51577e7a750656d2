/**
 * The reduced state graph, for a story whose full graph (../model.ts) is too large. Its paths are paths of the full
 * graph, so its findings are real. Up to generated names it has every content of the store and every state at rest,
 * which is all that guarantees read.
 *
 * Independent steps are appended to the edge before them, and every state that is kept has all its steps. So no cycle
 * can postpone a step forever, which is the cycle condition of a partial-order reduction. Fairness does not survive
 * merged steps and names, so this graph only rules endless runs out. If it cannot, the full graph decides.
 * Read next: independence.ts, symmetry.ts; test/search/model-checker/reduced-graph.sim.test.ts compares both graphs.
 */
import { NO_OBLIGATION } from '#src/search/fair-cycles.ts';
import type { ReducedSimGraph, SimGraphEdge, SimGraphExpansion } from '#src/search/world.ts';
import type { StoryLeader } from '../leader.ts';
import { type ActorsState, keyOfActorsState, type StateDraft } from '../state.ts';
import type { ActorStep, PossibleStep } from '../steps.ts';
import type { ActorStory } from '../story.ts';
import type { ReadFootprints } from './footprints.ts';
import { IndependentSteps } from './independence.ts';
import { allowsPodSymmetry, PodSymmetry } from './symmetry.ts';

export const STORY_REDUCTIONS = ['independence', 'symmetry', 'leaderChanges'] as const;
export type StoryReduction = (typeof STORY_REDUCTIONS)[number];

/**
 * The controllers that read nothing but their caches and the time, and the steps that act only when they are taken. CronJobs,
 * autoscalers and drains also use the store or the history, where no footprint shows it.
 */
const REDUCIBLE_KINDS = new Set(
  'Deployment ReplicaSet StatefulSet DaemonSet Job Pod Service Node PersistentVolumeClaim PodDisruptionBudget'.split(
    ' ',
  ),
);
const REDUCIBLE_STEPS = new Set(['apply', 'patch', 'scale', 'image', 'undo', 'delete', 'lose', 'wait']);

export const isStoryReducible = ({ steps }: ActorStory, kinds: ReadonlySet<string>): boolean =>
  kinds.isSubsetOf(REDUCIBLE_KINDS) && steps.every((step) => REDUCIBLE_STEPS.has(step.do));

type Edge = SimGraphEdge<ActorsState, ActorStep>;
type Expansion = SimGraphExpansion<ActorsState, ActorStep>;

interface ReductionSetup {
  readonly story: ActorStory;
  readonly first: ActorsState;
  readonly kinds: ReadonlySet<string>;
  readonly reductions: readonly StoryReduction[];
  readonly leader: StoryLeader;
  readonly footprints: ReadFootprints;
  readonly apply: (state: ActorsState, step: PossibleStep) => StateDraft;
  /** Judges a state, and makes an edge of each of its steps. */
  readonly expand: (
    state: ActorsState,
    edgeOf: (step: PossibleStep) => Edge | undefined,
  ) => Expansion | Promise<Expansion>;
}

export class ReducedStoryGraph implements ReducedSimGraph<ActorsState, ActorStep> {
  readonly first: ActorsState;
  readonly #setup: ReductionSetup;
  readonly #independent: IndependentSteps | undefined;
  readonly #reducesLeaderChanges: boolean;
  #symmetry: PodSymmetry | undefined;

  constructor(setup: ReductionSetup) {
    const { story, kinds, reductions } = setup;
    this.#setup = setup;
    this.first = setup.first;
    if (reductions.includes('independence')) this.#independent = new IndependentSteps(setup);
    if (reductions.includes('symmetry') && allowsPodSymmetry(story, kinds)) this.#symmetry = new PodSymmetry();
    // A user's invariant can read the number of leader changes, and no built-in guarantee does.
    this.#reducesLeaderChanges = reductions.includes('leaderChanges') && story.invariants === undefined;
  }

  get isRefuted(): boolean {
    return this.#independent?.isRefuted === true || this.#symmetry?.isRefuted === true;
  }

  revise(): void {
    this.#independent?.forgetReliance();
    if (this.#symmetry?.isRefuted === true) this.#symmetry = this.#symmetry.weaken();
  }

  keyOf(state: ActorsState): string {
    return keyOfActorsState(state, this.#symmetry?.addPodsToKey);
  }

  /** The same state with a leader change to spare can do all that this one can. */
  keyOfSubsuming(state: ActorsState): string | undefined {
    if (!this.#reducesLeaderChanges || state.history.facts.faults.leaderChanges === 0) return undefined;
    const history = state.history.after('spare a leader change', ({ faults }) => ({
      faults: { ...faults, leaderChanges: faults.leaderChanges - 1 },
    }));
    return this.keyOf({ ...state, history });
  }

  expand(state: ActorsState): Expansion | Promise<Expansion> {
    const lagging: number[] = [];
    state.lanes.forEach(({ unseen }, lane) => unseen.length > 0 && lagging.push(lane));
    return this.#setup.expand(state, (possible) => {
      const { step, actor } = possible;
      // A new leader catches up and forgets all actors, so the old one may as well have caught up first.
      if (step.do === 'change-leader' && lagging.length > 0 && this.#reducesLeaderChanges) return undefined;
      const after = this.#setup.apply(state, possible);
      this.#independent?.observe(state, possible, after);
      if (step.do === 'reconcile') this.#symmetry?.observeDecision(after, actor!);
      const following: ActorStep[] = [];
      const to = this.#independent?.takeAll(after, possible, following) ?? after;
      // An actor that was not woken here may have been in an order that is left out, so its step can be part of a fair run.
      if (possible.process === undefined && step.do !== 'reconcile') return { step, following, to, process: undefined };
      // The only fairness that is demanded here: a cache that lags sees its next change sooner or later.
      const serves = lagging.filter((lane) => to.lanes[lane]!.unseen[0] !== state.lanes[lane]!.unseen[0]);
      return { step, following, to, process: serves.pop() ?? NO_OBLIGATION, serves };
    });
  }
}
