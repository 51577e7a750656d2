/**
 * The state graph that the model checker explores for one scenario ("story"), on the production code of the controllers
 * and the API registry. An actor is the controller of one object; the models are scheduler, kubelets and garbage
 * collector.
 *
 *    user ──write──▶ store ──unseen changes──▶ caches ──wake, observe──▶ actors
 *  models ──write──▶   ▲                                                   │
 *                      └─────────────── proposals in flight ◀──────────────┘
 *
 * Each arrow is a step of its own, and any order of steps is possible.
 * Read next: state.ts, leader.ts (the controllers' steps), surroundings.ts (the models), guarantees.ts.
 */
import { containerMachine } from '#actors/container/container.ts';
import { buildLifecycle } from '#actors/life.ts';
import { loadStateMachineOverrides } from '#actors/lifecycles.ts';
import { podMachine } from '#actors/pod/pod.ts';
import { hostSafeguardsWithout } from '#actors/safeguards.ts';
import { assert, isKontikiError } from '#src/base/errors.ts';
import type {
  GuaranteeViolation,
  SimGraphCoverage,
  SimGraphEdge,
  SimGraphExpansion,
  SimGraphFinding,
  SimStateGraph,
} from '#src/search/world.ts';
import { whenLearned } from './answers.ts';
import { deferBudgetSteps, writesBudgetsLast } from './budgets.ts';
import { ChartCoverage } from './charts.ts';
import { CONVERGES, StoryChecks } from './checks.ts';
import { StoryControllers } from './controllers.ts';
import { StoryHistory } from './history.ts';
import { StoryJudge } from './judge.ts';
import { StoryKinds } from './kinds.ts';
import { KUBELET_MACHINES } from './kubelet.ts';
import { StoryLeader } from './leader.ts';
import { LANE_COUNT, LANE_KINDS, type LaneKind, ObjectPool, POD_LANE } from './objects.ts';
import { PeriodicControllers } from './periodic.ts';
import type { PlantedActorBug } from './planted-bugs.ts';
import { listDefaultObjects } from './reconciler/default-objects.ts';
import type { EndComparer } from './reconciler/end-comparison.ts';
import { ReconcilerGuarantees } from './reconciler/guarantees.ts';
import { type ReconcilerPorts, reconcilerUnjudged } from './reconciler/protocol.ts';
import { findMostWritten } from './reconciler/write-counts.ts';
import { StoryReconciler } from './reconciler/reconciler.ts';
import type { ReadFootprints } from './reduction/footprints.ts';
import { isStoryReducible, ReducedStoryGraph, STORY_REDUCTIONS, type StoryReduction } from './reduction/reduction.ts';
import { StoryScheduler } from './scheduler.ts';
import { type ActorsState, keyOfActorsState, StateDraft, type StepEvent } from './state.ts';
import { type ActorStep, type PossibleStep, removeWaitingSteps } from './steps.ts';
import { StoryStore } from './store.ts';
import { type ActorStory, describeUserStep, storyError } from './story.ts';
import { StorySurroundings } from './surroundings.ts';
import { type StateJudgement, StoryTally } from './tally.ts';
import { controlledKindsOf, StoryUser } from './user.ts';
import { inCalmOrder } from './whole-runs/deviations.ts';

export interface StoryModelOptions {
  /** Resolves when every promise that can settle has settled. */
  readonly settle: () => Promise<void>;
  /** Returns the exports of a module that the story names. */
  readonly loadModule?: (path: string) => Promise<Record<string, unknown>>;
  /** What a story with a user's reconciler needs. */
  readonly reconcilers?: ReconcilerPorts & {
    readonly endComparerOf: (story: ActorStory, tally: StoryTally) => EndComparer;
  };
  readonly bug?: PlantedActorBug | undefined;
  /** Where the visited states are counted, if several models of one story count together. */
  readonly tally?: StoryTally;
  /** Says that the search's time is up. A user's reconciler can spend it before the first state. */
  readonly isOver?: (() => boolean) | undefined;
  readonly mark?: (name: string) => void;
  /**
   * For the test of the reductions. If false, names and resourceVersions never return, a reconcile that does nothing is
   * a step, failures are counted further, and no decision is remembered.
   */
  readonly isReduced?: boolean;
  /** The further reductions of a large graph; by default all. */
  readonly reductions?: readonly StoryReduction[];
}

/** The number of fair steps within which a story must come to rest. The largest that fit the search take some hundred. */
const HEALING_STEPS_MAX = 3000;
/** With a user's reconciler, this many of them are in the calm order, which is not fair but calls it far less often. */
const CALM_HEALING_STEPS = 1000;
/** Its resourceVersions never repeat, so its endless work is no cycle. It shows in the number of writes of one object. */
const HEALING_WRITES = { calmMax: 50, max: 200 };

export const NEVER_HEALS: GuaranteeViolation = {
  rule: CONVERGES,
  cause: 'endless work',
  message: `the controllers are still at work after ${HEALING_STEPS_MAX} steps without a fault`,
};
export const FAIR_CYCLE: GuaranteeViolation = {
  rule: CONVERGES,
  cause: 'endless work',
  message: 'the last steps can repeat forever, although everything that can happen does happen',
};

/** What is possible in a state, and what is wrong with it. */
export interface StateSurvey extends StateJudgement {
  readonly steps: readonly PossibleStep[];
}

interface HealedState {
  state: ActorsState;
  /** The first violation on the way. */
  broken?: GuaranteeViolation;
  /** Set if the work has not ended. */
  endless?: GuaranteeViolation;
}

type StoryEdge = SimGraphEdge<ActorsState, ActorStep>;
type StoryExpansion = SimGraphExpansion<ActorsState, ActorStep>;

export class StoryModel implements SimStateGraph<ActorsState, ActorStep> {
  readonly story: ActorStory;
  first: ActorsState;
  known: SimGraphFinding<ActorStep> | undefined;
  /** The first violation of the run without faults with which the model was prepared. */
  calmFinding: SimGraphFinding<ActorStep> | undefined;
  mark: (name: string) => void;
  readonly guarantees: readonly string[];
  readonly tally: StoryTally;
  readonly keyOf = keyOfActorsState;
  readonly #kinds: ReadonlySet<LaneKind>;
  readonly #reductions: readonly StoryReduction[];
  readonly #footprints: ReadFootprints;
  readonly #leader: StoryLeader;
  readonly #surroundings: StorySurroundings;
  readonly #user: StoryUser;
  readonly #periodic: PeriodicControllers;
  readonly #writesBudgetsLast: boolean;
  readonly #judge: StoryJudge;
  readonly #pool: ObjectPool;
  readonly #store: StoryStore;
  readonly #empty: ActorsState;
  #own: { reconciler: StoryReconciler; guarantees: ReconcilerGuarantees; hasCalmRuns: boolean } | undefined;
  #isPreparationOver: (() => boolean) | undefined;
  readonly #kubeletCharts = {
    Pod: new ChartCoverage(buildLifecycle(podMachine)),
    container: new ChartCoverage(buildLifecycle(containerMachine)),
  };

  readonly #userStep: PossibleStep = {
    step: { do: 'user' },
    process: undefined,
    take: (to) => {
      this.#judge.noteRollouts(to);
      this.#user.takeStep(to);
    },
  };

  /** @throws SIM_STORY, LAB_INVARIANT, LAB_LIFECYCLE and those of `loadModule`, for a story that cannot be played. */
  static async create(story: ActorStory, options: StoryModelOptions): Promise<StoryModel> {
    const load = async (path: string | undefined) => (path === undefined ? undefined : options.loadModule?.(path));
    const model = new StoryModel(story, options, {
      lifecycle: (await load(story.lifecycle))?.['default'],
      invariants: await load(story.invariants),
    });
    if (story.reconciler !== undefined) model.#isPreparationOver = options.isOver;
    await model.#prepare(options);
    model.#isPreparationOver = undefined;
    const { tally } = model;
    // A story without steps has not asked its invariants yet.
    if (story.invariants !== undefined) model.survey(model.first);
    if (tally.nodeChoice.isSkipped && tally.nodeChoice.isRead && story.reconciler === undefined) {
      // The calm run has shown that an invariant reads the Pods' nodes. The next model tries all, so it skips no choice.
      tally.nodeChoice.isSkipped = false;
      return await StoryModel.create(story, { ...options, tally });
    }
    return model;
  }

  private constructor(
    story: ActorStory,
    options: StoryModelOptions,
    modules: { lifecycle: unknown; invariants: Record<string, unknown> | undefined },
  ) {
    const { settle, bug, isReduced = true } = options;
    const pool = new ObjectPool(new StoryKinds(), { countsWrites: story.reconciler !== undefined });
    const store = new StoryStore(pool, { settle, isReduced, createsPrerequisites: story.reconciler !== undefined });
    const kinds = controlledKindsOf(story);
    this.tally = options.tally ?? new StoryTally(story);
    const calls = this.tally.lifecycleCalls;
    const machines = {
      ...(bug?.lifecycle && loadStateMachineOverrides(bug.lifecycle)),
      ...(story.lifecycle !== undefined && loadStateMachineOverrides(modules.lifecycle, { calls })),
    };
    this.story = story;
    this.mark = options.mark ?? (() => undefined);
    this.#kinds = kinds;
    this.#pool = pool;
    this.#store = store;
    const controllers = new StoryControllers(pool, {
      story,
      kinds,
      machines,
      plant: bug?.plant,
      misread: bug?.misread,
    });
    const without = [...story.without, ...(bug?.without ?? [])];
    // The reductions rest on the safeguards, and know nothing of a reconciler's caches.
    const isReducible = isReduced && without.length === 0 && story.reconciler === undefined;
    this.#reductions = isReducible ? (options.reductions ?? STORY_REDUCTIONS) : [];
    this.#footprints = controllers.footprints;
    this.#leader = new StoryLeader({
      pool,
      store,
      settle,
      isReduced,
      controllers,
      safeguards: hostSafeguardsWithout(without),
      faults: story.faults,
      notes: this.tally.notes,
      lag: story.reconciler === undefined ? (story.lag ?? Infinity) : 0,
      mark: (name) => this.mark(name),
    });
    const { pod, container } = { ...KUBELET_MACHINES, ...bug?.kubelet };
    this.#surroundings = new StorySurroundings({
      machines: {
        pod: this.#kubeletCharts.Pod.watching(pod),
        container: this.#kubeletCharts.container.watching(container),
      },
      pool,
      store,
      story,
      scheduler: new StoryScheduler({
        story,
        tally: this.tally,
        storesNodes: kinds.has('Node'),
      }),
      wake: (to, slot) => this.#leader.wake(to, slot),
    });
    this.#user = new StoryUser({ story, pool, store, surroundings: this.#surroundings });
    this.#periodic = new PeriodicControllers({
      kinds,
      leader: this.#leader,
      user: this.#user,
      autoscalers: controllers.autoscalers,
    });
    for (const part of [store, this.#leader, this.#surroundings, this.#periodic])
      for (const name of part.models) this.tally.models.add(name);
    this.#writesBudgetsLast = writesBudgetsLast(story);
    if (this.#writesBudgetsLast) this.tally.models.add("the moment at which a budget's status is written");
    const checks = new StoryChecks(story, modules.invariants, this.tally);
    this.guarantees = checks.names;
    this.#judge = new StoryJudge({
      story,
      pool,
      user: this.#user,
      surroundings: this.#surroundings,
      checks,
      tally: this.tally,
    });
    const lanes = Array.from({ length: LANE_COUNT }, () => ({
      cache: pool.table([]),
      unseen: [],
      store: pool.table([]),
    }));
    this.#empty = { lanes, actors: [], late: [], openNames: [], history: StoryHistory.first() };
    this.first = this.#empty;
  }

  /**
   * Brings the objects of `setup` to rest, and then plays the story once, calmly. That finds its mistakes before a long
   * search, and controllers that fight by ever new versions, whose graph has no end and no cycle.
   */
  async #prepare(options: StoryModelOptions): Promise<void> {
    await this.#user.createFixedObjects(await listDefaultObjects(this.story, options.reconcilers));
    await this.#startReconciler(options);
    const isRight = await this.#playCalmly(await this.#playSetup());
    if (this.#own === undefined) return;
    // What differs in a varied run is random, such as a password, and is not compared.
    if (isRight) await this.#playCalmly(await this.#playSetup({ isVaried: true }));
    this.#own.hasCalmRuns = isRight;
    for (const [at, step] of this.story.steps.entries()) {
      if (!isRight || at === 0 || step.do === 'wait') continue;
      const { state, endless } = await this.heal((await this.#playSetup()).state, { goesOn: true, hastensTo: at + 1 });
      if (endless === undefined) this.#own.guarantees.ends.noteHastyState(new StateDraft(state));
    }
    await this.restart();
  }

  /** The search of a user's reconciler goes on after a finding, so only endless work ends its calm run. */
  #endingViolationOf({ broken, endless }: HealedState): GuaranteeViolation | undefined {
    return this.#own === undefined ? broken : endless;
  }

  /** Makes `first` anew, which for a live reconciler starts a new process. */
  async restart(): Promise<this> {
    await this.#playSetup();
    await this.learnOf(this.first);
    return this;
  }

  async #playSetup({ isVaried = false } = {}): ReturnType<StoryModel['heal']> {
    const reconciler = this.#own?.reconciler;
    this.#judge.isEstablished = false;
    const create = () => {
      const take = (to: StateDraft): void => {
        this.#user.createSetup(to, this.#kinds.has('Node'));
        reconciler?.start(to);
      };
      return this.after({ ...this.#empty, reconciler: reconciler?.reset({ isVaried }) }, { take });
    };
    const healed = await this.heal(await create(), { goesOn: reconciler !== undefined });
    if (this.#endingViolationOf(healed) === undefined) {
      this.#judge.establish(healed.state);
      this.first = await this.after(healed.state, { take: () => undefined });
      return { state: this.first };
    }
    // If the setup itself goes wrong, the search begins before it, and so finds the steps that lead there.
    this.first = await create();
    return healed;
  }

  async #startReconciler({ reconcilers: ports }: StoryModelOptions): Promise<void> {
    const { story } = this;
    if (story.reconciler === undefined) return;
    assert(ports !== undefined, 'a story with a reconciler gets the ports that start it');
    const setup = { spec: story.reconciler, ports, pool: this.#pool, store: this.#store, lag: story.lag ?? Infinity };
    const objectsAtStart = await whenLearned(() => {
      const draft = new StateDraft(this.#empty);
      this.#user.createSetup(draft, true);
      return draft;
    });
    const reconciler = await StoryReconciler.create({ ...setup, objectsAtStart });
    for (const part of reconciler.idleParts)
      this.tally.notes.add(`! this part of the operator does not run here: ${part}`);
    for (const name of reconciler.models) this.tally.models.add(name);
    const guarantees = new ReconcilerGuarantees(story, reconciler, ports.endComparerOf(story, this.tally), {
      notes: this.tally.notes,
      allocations: this.#store.allocations,
    });
    this.#own = { reconciler, guarantees, hasCalmRuns: false };
  }

  /** Takes each step of the user when all is at rest. Returns false if a violation has spoilt the run. */
  async #playCalmly(from: HealedState): Promise<boolean> {
    const steps: ActorStep[] = from.broken === undefined ? [] : [{ do: 'heal' }];
    let isWrong = false;
    for (let healed = from; ;) {
      const { told } = healed.state.history.facts;
      const ending = this.#endingViolationOf(healed);
      if (ending !== undefined && ending.cause === NEVER_HEALS.cause && !isWrong)
        this.known = { steps: [...steps], broken: ending };
      if (healed.broken !== undefined) this.calmFinding ??= { steps: [...steps], broken: healed.broken };
      isWrong ||= ending !== undefined;
      const draft = new StateDraft(healed.state);
      if (!isWrong) this.#own?.guarantees.ends.noteCalmState(draft);
      const step = this.story.steps[told];
      // A live process is no longer where a setup that went wrong has left it.
      if (step === undefined || (isWrong && this.story.reconciler?.isLive === true)) return !isWrong;
      if (!this.#user.canTakeStep(draft)) {
        // After a violation the search tells why. A wait that fails by itself is such a violation too.
        if (this.calmFinding !== undefined || this.#user.waitOf(draft) !== undefined) return !isWrong;
        throw storyError(this.story, `step ${told + 1} (${describeUserStep(step)}): there is no such object by then`);
      }
      healed = await this.heal(
        await this.after(healed.state, isWrong ? this.#userStep : this.#fromRest(this.#userStep)),
        { goesOn: true },
      );
      steps.push({ do: 'user' }, { do: 'heal' });
    }
  }

  /** Lets a user's reconciler run as far as `survey` needs it for this state. Otherwise that throws `NotLearnedYet`. */
  learnOf(state: ActorsState): Promise<unknown> | undefined {
    const survey = this.#own && whenLearned(() => this.survey(state));
    return survey instanceof Promise ? survey : undefined;
  }

  /** With `order`, the caller promises to take the next step of the calm order, and the later ones need not be exact. */
  survey(state: ActorsState, order?: { slow: readonly string[] }): StateSurvey {
    const draft = state instanceof StateDraft ? state : new StateDraft(state);
    const steps: PossibleStep[] = [];
    this.#leader.addSteps(draft, steps);
    this.#surroundings.addSteps(draft, steps);
    this.#user.drain.addSteps(draft, steps);
    this.#own?.reconciler.addSteps(draft, steps, order?.slow);
    if (this.#own !== undefined) removeWaitingSteps(steps);
    if (this.#writesBudgetsLast) deferBudgetSteps(steps);
    const isQuiet = steps.every(({ process }) => process === undefined);
    // A timer may wake the actor in the end, but that can take minutes, and hides a handler that misses a change.
    const asleep = isQuiet ? steps.find(({ step }) => step.do === 'reconcile') : undefined;
    const time =
      this.#periodic.slowJobStep(draft, steps) ??
      this.#leader.timeStep(draft, isQuiet) ??
      (isQuiet ? this.#own?.reconciler.timeStep(draft) : undefined);
    if (time !== undefined) steps.push(time);
    if (this.#user.canTakeStep(draft) && (isQuiet || this.#isAdmittedNow(draft))) steps.push(this.#userStep);
    const rest = { isIdle: isQuiet, isQuiet: isQuiet && time === undefined, asleep: asleep?.step.of };
    if (rest.isQuiet) steps.forEach((one, at) => (steps[at] = this.#fromRest(one)));
    const own = this.#own;
    const ofReconciler = own && (rest.isQuiet ? own.guarantees.askAtRest(draft, own.hasCalmRuns) : []);
    return { steps, ...this.#judge.judge(draft, { ...rest, ofReconciler }) };
  }

  /** A webhook may refuse a change while its operator is at work. The user then tries again later. */
  #isAdmittedNow(state: StateDraft): boolean {
    if (this.#store.webhooks === undefined) return true;
    // The calm runs record what the user asks for, and take no step before its time.
    if (this.#own?.hasCalmRuns !== true) return false;
    try {
      this.#user.takeStep(new StateDraft(state));
      return true;
    } catch (error) {
      if (isKontikiError(error, 'SIM_STORY')) return false;
      throw error;
    }
  }

  /** A rest enters the history only when a step leaves it that can cost a Pod. Noted at once, it would add a state to each rest. */
  #fromRest(possible: PossibleStep): PossibleStep {
    if (!['user', 'crash', 'lose-pod', 'lose-node'].includes(possible.step.do)) return possible;
    const take = (to: StateDraft): void => {
      this.#judge.noteRest(to);
      possible.take(to);
    };
    return { ...possible, take };
  }

  /** Surveys a state, and counts it as examined. */
  visit(state: ActorsState, order?: { slow: readonly string[] }): StateSurvey {
    const survey = this.survey(state, order);
    this.tally.count(survey, state.history.facts);
    return survey;
  }

  /** Returns the state after a step. What the step does is appended to `events`. */
  after(
    state: ActorsState,
    step: Pick<PossibleStep, 'take'>,
    events?: StepEvent[],
  ): ActorsState | Promise<ActorsState> {
    return whenLearned(() => this.#apply(state, step, events));
  }

  #apply(state: ActorsState, step: Pick<PossibleStep, 'take'>, events?: StepEvent[]): StateDraft {
    const draft = new StateDraft(state, events && []);
    step.take(draft);
    this.#user.drain.endStep(draft);
    this.#periodic.endStep(draft, this.#judge);
    this.#leader.endStep(draft);
    this.#own?.reconciler.endStep(draft);
    const { unseenDeletions } = this.tally;
    for (const wait of unseenDeletions) if (this.#user.has(draft, wait)) unseenDeletions.delete(wait);
    if (this.#judge.isEstablished) this.#user.endWaits(draft);
    events?.push(...draft.events!);
    return draft;
  }

  expand(state: ActorsState): StoryExpansion | Promise<StoryExpansion> {
    return this.#expand(state, (one) => ({ step: one.step, to: this.#apply(state, one), process: one.process }));
  }

  #expand(state: ActorsState, edgeOf: (step: PossibleStep) => StoryEdge | undefined): ReturnType<StoryModel['expand']> {
    const edges: StoryEdge[] = [];
    let survey: StateSurvey | undefined;
    let taken = 0;
    // After something was learned, this goes on with the step that needed it.
    return whenLearned((): StoryExpansion => {
      const { steps, violations } = (survey ??= this.visit(state));
      if (state.lanes[POD_LANE]!.store.versions.length > (this.story.maxPods ?? Infinity))
        return { edges, violations, isCutOff: true };
      for (; taken < steps.length; taken += 1) {
        const edge = edgeOf(steps[taken]!);
        if (edge !== undefined) edges.push(edge);
      }
      return { edges, violations };
    });
  }

  /** Returns the graph without some steps, which must be such as need not happen. */
  without(isLeftOut: (step: ActorStep, state: ActorsState) => boolean): SimStateGraph<ActorsState, ActorStep> {
    const edgeOf = (state: ActorsState, one: PossibleStep): StoryEdge | undefined =>
      isLeftOut(one.step, state) ? undefined : { step: one.step, to: this.#apply(state, one), process: one.process };
    return {
      first: this.first,
      guarantees: this.guarantees,
      keyOf: this.keyOf,
      expand: (state) => this.#expand(state, (one) => edgeOf(state, one)),
      findingOfCycle: (steps) => this.findingOfCycle(steps),
      coverage: () => this.coverage(),
    };
  }

  reduce(): ReducedStoryGraph | undefined {
    if (this.#reductions.length === 0 || !isStoryReducible(this.story, this.#kinds)) return undefined;
    return new ReducedStoryGraph({
      story: this.story,
      first: this.first,
      kinds: this.#kinds,
      reductions: this.#reductions,
      leader: this.#leader,
      footprints: this.#footprints,
      apply: (state, step) => this.#apply(state, step),
      expand: (state, edgeOf) => this.#expand(state, edgeOf),
    });
  }

  resetCounts(): void {
    this.tally.resetCounts();
  }

  /**
   * Takes fair steps, each process in its turn, until none is left. Returns the first violation on the way, and stops
   * there unless it `goesOn`. The user takes each step up to the number `hastensTo` as soon as possible.
   */
  async heal(from: ActorsState, { goesOn = false, hastensTo = 0 } = {}): Promise<HealedState> {
    const served = new Map<number | undefined, number>();
    const turnOf = ({ process }: PossibleStep): number => served.get(process) ?? -1;
    const nameOf = ({ step }: PossibleStep): string => `${step.do} ${step.of}`;
    let state = from;
    let endless = NEVER_HEALS;
    let broken: GuaranteeViolation | undefined;
    for (let count = 0; count < HEALING_STEPS_MAX; count += 1) {
      if (this.#isPreparationOver?.() === true)
        throw reconcilerUnjudged(`a run without faults was stopped after ${count} steps; give more --seconds`);
      const busiest = findMostWritten(from, state);
      if (busiest.count > HEALING_WRITES.max) {
        endless = {
          ...NEVER_HEALS,
          message: `${busiest.title} has changed ${HEALING_WRITES.max} times without a fault, and still changes`,
        };
        break;
      }
      const isCalm = this.#own !== undefined && count < CALM_HEALING_STEPS && busiest.count < HEALING_WRITES.calmMax;
      const { steps, violations } = await whenLearned(() => this.survey(state, isCalm ? { slow: [] } : undefined));
      broken ??= violations[0];
      // The order of `steps` depends on what the model has met before, and a replay must take the same ones.
      const [fair] = isCalm
        ? inCalmOrder(steps)
        : steps
            .filter(({ process, isAlternative }) => process !== undefined && isAlternative !== true)
            .sort((a, b) => turnOf(a) - turnOf(b) || (nameOf(a) < nameOf(b) ? -1 : 1));
      const next = (state.history.facts.told < hastensTo && steps.find(({ step }) => step.do === 'user')) || fair;
      if (next === undefined || (broken !== undefined && !goesOn)) return { state, ...(broken && { broken }) };
      served.set(next.process, count);
      state = await this.after(state, next);
    }
    if (!this.guarantees.includes(CONVERGES)) return { state, ...(broken && { broken }) };
    return { state, broken: broken ?? endless, endless };
  }

  get reconcilerWaitMs(): number {
    return this.#own?.reconciler.calls.waitedMs ?? 0;
  }

  get reconcilerWork(): StoryTally['reconciler'] {
    if (this.#own === undefined) return undefined;
    const { calls, worker } = this.#own.reconciler;
    return {
      runCount: calls.runCount,
      writtenKinds: [...worker.writtenKinds].map(({ kind }) => kind),
      neverSucceeded: this.#own.guarantees.listNeverSucceeded(),
    };
  }

  async confirm(goesOn: () => boolean, sampleSize?: number): Promise<boolean> {
    if (this.#own === undefined) return true;
    this.tally.reconciler = this.reconcilerWork;
    return await this.#own.reconciler.confirm(goesOn, sampleSize);
  }

  findingOfCycle(steps: ActorStep[]): SimGraphFinding<ActorStep> {
    return { steps: [...steps, { do: 'repeat' }], broken: FAIR_CYCLE };
  }

  coverage(): SimGraphCoverage {
    const charts = this.#leader.decisions.flatMap((one, lane) =>
      one ? [[LANE_KINDS[lane]!, one.coverage.report()] as const] : [],
    );
    return {
      guarantees: this.guarantees.filter((rule) =>
        this.tally.checks().some(({ name, applied }) => name === rule && applied > 0),
      ),
      models: [...this.tally.models],
      charts: {
        ...Object.fromEntries(charts),
        Pod: this.#kubeletCharts.Pod.report(),
        container: this.#kubeletCharts.container.report(),
      },
    };
  }
}
