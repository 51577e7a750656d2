/**
 * What the search needs of a world. A world runs the real code, one step at a time, and checks it. The search chooses the steps.
 * A run is never copied: the search reaches a situation again by playing the same steps from the beginning. So a setup and a list of steps
 * must always give the same run, and both must be plain JSON, since they are saved as a case.
 * Read next: replicas.ts (a short example over a simulated group), search.ts.
 */
import type { Prng } from '../random.ts';

export interface World<Setup = unknown, Step = unknown> {
  /** The name in `--world` and in saved cases. */
  readonly name: string;
  /** The rare branches that the code in this world reports. The search lists those that it never reached. */
  readonly marks: readonly string[];
  /** Its kinds of setups (kinds.ts), as worlds that draw only those. `--world NAME/KIND` searches one. */
  readonly kinds?: Readonly<Record<string, World>>;
  /** The number of steps, replayed ones included, after which the search draws another setup. Aim at a second or two. */
  readonly stepsPerSetup: number;
  /** The part of `stepsPerSetup` that this setup gets. Default: 1. */
  effortFor?(setup: Setup): number;
  /** Draws the conditions of some runs: sizes, settings, kinds of faults. */
  drawSetup(prng: Prng): Setup;
  /** `mark` is to be called for each marked branch that the run takes. */
  begin(setup: Setup, mark: (name: string) => void): Run<Step> | Promise<Run<Step>>;
  /** The setup in words, for the head of a story. */
  describe(setup: Setup): string;
  /** Explains the short forms in a story. */
  readonly legend?: string;
  /** What a shrunk finding must have in common with the first one, if a rule has several ways to break. Default: the rule. */
  signatureOf?(broken: Broken): string;
  /** Setups that are simpler than this one, to shrink a finding. */
  simpler?(setup: Setup): Setup[];
  /** Setups whose states can all be visited, from the smallest on. */
  readonly small?: {
    readonly setups: readonly Setup[];
    begin(setup: Setup, mark: (name: string) => void): Branching<Step>;
  };
}

/** A guarantee that does not hold. */
export interface Broken {
  /** The name of the guarantee, as it is shown. */
  rule: string;
  message: string;
}

export interface Run<Step = unknown> {
  /** The first guarantee that was broken. No step is taken after it. */
  readonly broken: Broken | undefined;
  /**
   * Proposes steps from the present state on, each after the one before was taken, and ends when the walk is long enough. It must not change
   * the run. To check liveness or histories, end some walks with a step that repairs everything and checks the result.
   */
  walk(prng: Prng): Iterable<Step>;
  /** False: the step is not possible here and changed nothing, as happens when steps before it were left out. */
  take(step: Step): boolean | Promise<boolean>;
  /** Undefined: nothing worth coming back to, as after the final check. */
  situation(): Situation | undefined;
  /** The step that was just taken and its effect, in words. Called only for a story. */
  tell(step: Step): string;
  close?(): void;
}

export interface Situation {
  /**
   * A coarse sketch of the state: roles, who lacks what, what is under way. Leave out names, times and counters. The search
   * continues from the sketches that it has tried least. Some thousands for each setup are useful; with one for each state the
   * search is a random one.
   */
  name: string;
  /** How many times more often the search continues from here than from a dull situation. Default: 1. */
  worth?: number;
}

/** A run that can be copied, for the exhaustive search. Its steps must also replay on `World.begin`. */
export interface Branching<Step = unknown> {
  readonly broken: Broken | undefined;
  /** Equal for two states that allow the same futures, if their `options` are equal. */
  readonly key: string;
  /** One bit for each thing that may happen but need not, such as a message under way. More bits allow all that fewer allow. */
  readonly options: bigint;
  steps(): Step[];
  /** The state after this step; undefined: the step changes nothing, or leaves the bounds. */
  after(step: Step): Branching<Step> | undefined;
}

/** A run that can be played again. */
export interface Case<Setup = unknown, Step = unknown> {
  world: string;
  setup: Setup;
  steps: Step[];
}

export interface Finding<Setup = unknown, Step = unknown> extends Case<Setup, Step> {
  broken: Broken;
}
