/**
 * The interface of a "world": a simulated system under test, which the simulator's search explores under many
 * configurations ("setups"). A world runs the real code one step at a time and checks it; the search chooses the steps.
 * A run is never copied: the search returns to a situation by replaying the same steps from the beginning. So a setup
 * and a list of steps must always give the same run, and both must be plain JSON, because they are saved for replay.
 * Read next: worlds/replicas.ts (a short example over a simulated group), search.ts.
 */
import type { Prng } from '#src/sim/random.ts';

export interface SearchableSimWorld<Setup = unknown, Step = unknown> {
  /** The world's name, as used in `--world` and in saved runs. */
  readonly name: string;
  /** The rare code branches that this world reports. The simulator's search lists those that it never reached. */
  readonly marks: readonly string[];
  /**
   * The world's kinds of setup (kinds.ts), each as a world that draws only that kind. `--world NAME/KIND` searches one
   * of them.
   */
  readonly kinds?: Readonly<Record<string, SearchableSimWorld>>;
  /**
   * The number of steps, including replayed steps, after which the simulator's search draws another setup. Aim at a
   * second or two.
   */
  readonly stepsPerSetup: number;
  /** Returns the fraction of `stepsPerSetup` that this setup gets. The default is 1. */
  effortFor?(setup: Setup): number;
  /** Draws the conditions of some runs: sizes, settings, kinds of faults. */
  drawSetup(prng: Prng): Setup;
  /** Starts a run. The run must call `mark` for each marked branch that it takes. */
  begin(setup: Setup, mark: (name: string) => void): SimSearchRun<Step> | Promise<SimSearchRun<Step>>;
  /** Describes the setup, for the heading of a failing run's description. */
  describe(setup: Setup): string;
  /** Explains the abbreviations in the description of a failing run. */
  readonly legend?: string;
  /**
   * Returns the signature that a shrunk run must share with the original failure, for rules that can break in several
   * ways. The default is the rule's name.
   */
  signatureOf?(broken: GuaranteeViolation): string;
  /** Returns simpler variants of a setup, used to shrink a failing run. */
  simpler?(setup: Setup): Setup[];
  /** The setups that are small enough for an exhaustive search, smallest first. */
  readonly small?: {
    readonly setups: readonly Setup[];
    begin(setup: Setup, mark: (name: string) => void): CopyableSimState<Step>;
  };
  /** Like `small`, for a world that judges liveness too, and whose counterexamples must be the shortest (graph.ts). */
  readonly graph?: {
    readonly setups: readonly Setup[];
    begin(setup: Setup, mark: (name: string) => void, isOver?: () => boolean): Promise<SimStateGraph<unknown, Step>>;
  };
}

/** A violation of a guarantee. */
export interface GuaranteeViolation {
  /** The display name of the guarantee. */
  rule: string;
  message: string;
  /** The guarantee with the object that it is broken for, if the world tells those apart. */
  cause?: string;
}

export interface SimSearchRun<Step = unknown> {
  /** The first guarantee that was broken. No step is taken after it. */
  readonly broken: GuaranteeViolation | undefined;
  /**
   * Proposes steps from the current state, each after the previous one was taken, and ends when the walk is long
   * enough. It must not change the run. To check liveness or histories, end some walks with a step that repairs
   * everything and checks the result.
   */
  walk(prng: Prng): Iterable<Step>;
  /**
   * Takes a step. Returns false if the step is impossible here and changed nothing, as happens when earlier steps were
   * removed.
   */
  take(step: Step): boolean | Promise<boolean>;
  /** Summarizes the current state; undefined if it is not worth returning to, as after the final check. */
  situation(): SimStateSummary | undefined;
  /** Describes the step that was just taken and its effect. Called only when a run is being described to the user. */
  tell(step: Step): string;
  close?(): void;
}

export interface SimStateSummary {
  /**
   * A coarse summary of the state: roles, which members lack what, and what is in flight. Leave out names, times and
   * counters. The search continues from the summaries that it has tried least. A few thousand per setup work well; with
   * one per state, the search becomes random.
   */
  name: string;
  /**
   * How many times more often the simulator's search continues from this situation than from an ordinary situation. The
   * default is 1.
   */
  worth?: number;
}

/**
 * A run that can be copied, for the exhaustive search. Its steps must also be replayable on a run from the world's
 * `begin`.
 */
export interface CopyableSimState<Step = unknown> {
  readonly broken: GuaranteeViolation | undefined;
  /** A key that is equal for two states that allow the same futures, given equal `options`. */
  readonly key: string;
  /**
   * One bit for each event that may happen but need not, such as the delivery of a message in flight. A state with more
   * bits allows everything that a state with a subset allows.
   */
  readonly options: bigint;
  steps(): Step[];
  /** Returns the state after this step; undefined if the step changes nothing or exceeds the bounds. */
  after(step: Step): CopyableSimState<Step> | undefined;
}

/** All states of a setup and the steps between them, for graph.ts. Its steps must be replayable on a run from `begin`. */
export interface SimStateGraph<State = unknown, Step = unknown> {
  readonly first: State;
  /** The names of all guarantees that can be violated. */
  readonly guarantees: readonly string[];
  /** A violation that was seen while the graph was set up. Such a graph is usually infinite. */
  readonly known?: SimGraphFinding<Step> | undefined;
  /** Returns a key that is equal for two states only if they allow the same futures. */
  keyOf(state: State): string;
  expand(state: State): SimGraphExpansion<State, Step> | Promise<SimGraphExpansion<State, Step>>;
  /** Returns the finding for a path whose last steps form a fair cycle. */
  findingOfCycle(steps: Step[]): SimGraphFinding<Step>;
  /**
   * Tests, after the search, what its result rests on, and throws if that is false. Returns false if `goesOn` has ended the
   * test early.
   */
  confirm?(goesOn: () => boolean): Promise<boolean>;
  /** Says what the states that were expanded so far have covered. */
  coverage(): SimGraphCoverage;
  /** Returns a smaller graph with the same violations, if there is one. */
  reduce?(): ReducedSimGraph<State, Step> | undefined;
  /** Called when the search begins again from `first`, so that no state is counted twice. */
  resetCounts?(): void;
}

/** Its paths are real. It has a fair cycle if the full graph has one, and may also have one otherwise. */
export interface ReducedSimGraph<State, Step> extends Pick<SimStateGraph<State, Step>, 'first' | 'keyOf' | 'expand'> {
  /** True once a step has shown that orders were wrongly left out. The states so far then prove nothing. */
  readonly isRefuted: boolean;
  /** Drops the assumptions that were refuted. */
  revise(): void;
  /** Returns the key of a state that has all the futures of this one. If that is known, this one is not expanded. */
  keyOfSubsuming(state: State): string | undefined;
}

export interface SimGraphExpansion<State, Step> {
  readonly edges: readonly SimGraphEdge<State, Step>[];
  /** The guarantees that the expanded state violates. If it has no fair edge, that includes those about the end. */
  readonly violations: readonly GuaranteeViolation[];
  /** Set if the state is past a bound of the setup, so that its steps are left out. */
  readonly isCutOff?: true;
}

export interface SimGraphEdge<State, Step> {
  readonly step: Step;
  /** In a reduced graph, the steps that are taken at once after `step`. */
  readonly following?: readonly Step[];
  readonly to: State;
  /** The process that takes the step, which a fair run cannot ignore forever; undefined if the step need never happen. */
  readonly process: number | undefined;
  /** In a reduced graph, further processes that act within this edge. */
  readonly serves?: readonly number[];
}

export interface SimGraphCoverage {
  /** The guarantees that have applied to a state. */
  readonly guarantees: readonly string[];
  /** The parts that are models, and not the production code. */
  readonly models: readonly string[];
  /** For each state chart, the transitions that were taken, and those that never were. */
  readonly charts: Readonly<Record<string, { taken: readonly string[]; neverTaken: readonly string[] }>>;
}

export interface SimGraphFinding<Step = unknown> {
  readonly steps: Step[];
  readonly broken: GuaranteeViolation;
}

/** A simulator run that can be saved and replayed: a setup and its steps. */
export interface ReplayableSimCase<Setup = unknown, Step = unknown> {
  world: string;
  setup: Setup;
  steps: Step[];
}

export interface SimCounterexample<Setup = unknown, Step = unknown> extends ReplayableSimCase<Setup, Step> {
  broken: GuaranteeViolation;
}
