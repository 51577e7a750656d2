/**
 * Decides how deep the model checker searches. Level N has every complete run with N deviations (such as a fault, a
 * slow cache or an early step) from the fault-free order. The last level visits all states.
 */
import type { StoryModel } from '#src/search/model-checker/model.ts';
import type { ActorStep } from '#src/search/model-checker/steps.ts';
import { describeDeviation, isFaultStep } from '#src/search/model-checker/whole-runs/deviations.ts';
import { WholeRuns, type WholeRunsOptions } from '#src/search/model-checker/whole-runs/whole-runs.ts';
import { exploreStateGraph, GRAPH_STATES_MAX, type SimGraphResult } from '#src/search/graph.ts';
import type { SimExhaustiveOptions } from '#src/search/search.ts';
import type { SimGraphFinding } from '#src/search/world.ts';
import type { FindingEntries } from './entries.ts';
import { searchControlGraph, searchGraphForEntries } from './entry-graph.ts';

/**
 * - `usual`: two deviations, and what else is cheap. Its limits are counts, so that all machines give the same verdict.
 * - `time`: as far as the time allows.
 * - `all`: the full search, without which there is no pass.
 * - A number: exactly that many deviations.
 */
export type SearchDepth = 'usual' | 'time' | 'all' | number;

export const USUAL_DEVIATIONS = 2;
/** There is no pass without the first level, so it gets this many times the default time. Live runs share no steps. */
const FIRST_LEVEL_SHARE = { usual: 5, live: 30 };
/** A further level is cheap if it has at most this many runs. */
const CHEAP_RUNS_MAX = 10_000;
/** The full search is tried unasked up to this many states, if the runs with one deviation have had at most that many. */
const CHEAP_GRAPH = { statesMax: 30_000, firstLevelStatesMax: 1000 };
/** Such a graph costs no more than the second level, which it makes needless. */
const TINY_GRAPH = { statesMax: 2000, firstLevelStatesMax: 250 };
/** The part of the time that the second level may take from a full search that was asked for. */
const SHARE_BEFORE_FULL_SEARCH = 0.2;
/** This many of a reconciler's runs are repeated in new processes, after the calm run and at the end. */
const CONFIRMED_RUNS = 24;
const RUNS_PER_POLL = 32;

export interface LevelOptions extends WholeRunsOptions, Pick<SimExhaustiveOptions, 'signal' | 'during'> {
  readonly depth: SearchDepth;
  /** Gets all findings. The result then has one only if that has ended the search. */
  readonly entries?: FindingEntries | undefined;
  /** Says whether this share of the time is used up; by default all of it. */
  readonly isOver: (share?: number) => boolean;
}

export interface ExplainedFinding extends SimGraphFinding<ActorStep> {
  /** How its run differs from the calm one. */
  readonly causes: readonly string[];
}

export interface SearchedLevels {
  readonly runs: WholeRuns;
  /** Set if the full search was tried. */
  readonly graph?: SimGraphResult<ActorStep> | undefined;
  readonly finding: ExplainedFinding | undefined;
}

export const searchByLevels = (model: StoryModel, options: LevelOptions): Promise<SearchedLevels> =>
  new LevelSearch(model, options).search();

class LevelSearch {
  readonly #model: StoryModel;
  readonly #options: LevelOptions;
  readonly #runs: WholeRuns;
  #graph: SimGraphResult<ActorStep> | undefined;

  constructor(model: StoryModel, options: LevelOptions) {
    this.#model = model;
    this.#options = options;
    const { entries } = options;
    this.#runs = new WholeRuns(model, { ...options, goesOnAfter: entries && ((found) => entries.note(found)) });
  }

  async search(): Promise<SearchedLevels> {
    const runs = this.#runs;
    const finding = (await this.#playCalmRun()) ?? (await this.#preferExpected(await this.#playDeviations()));
    // A proof rests on every answer of a reconciler.
    await this.#confirm(finding === undefined && this.#graph?.isComplete === true ? Infinity : CONFIRMED_RUNS);
    return { runs, graph: this.#graph, finding };
  }

  /** The model has played a run without faults too, in another order. The finding of ours tells each step, and so is preferred. */
  async #playCalmRun(): Promise<ExplainedFinding | undefined> {
    const { calmFinding, known, story } = this.#model;
    // A reconciler's endless work has no cycle that ours could tell.
    if (known !== undefined && story.reconciler !== undefined) return { ...known, causes: [] };
    await this.#playUpTo(0);
    const { finding } = this.#runs;
    const { entries } = this.#options;
    if (entries !== undefined && finding === undefined) {
      const unseen = calmFinding && entries.isNew(calmFinding.broken, undefined) && { ...calmFinding, causes: [] };
      return unseen && !entries.note({ ...unseen, deviations: [] }) ? unseen : undefined;
    }
    const isTold = finding !== undefined && finding.steps.at(-1)?.do !== 'heal';
    return isTold || calmFinding === undefined ? finding : { ...calmFinding, causes: [] };
  }

  async #playDeviations(): Promise<ExplainedFinding | undefined> {
    const { depth, restart } = this.#options;
    const runs = this.#runs;
    await this.#confirm(CONFIRMED_RUNS);
    await this.#playUpTo(1, depth === 'usual' ? FIRST_LEVEL_SHARE[restart === undefined ? 'usual' : 'live'] : 1);
    if (runs.level < 1) return runs.finding;
    if (typeof depth === 'number') await this.#playUpTo(depth);
    // No two runs share a step in live processes, so a second level would never fit into the usual time.
    else if (depth !== 'usual' || restart === undefined) await this.#goOn(depth);
    const [found] = this.#graph?.findings ?? [];
    return runs.finding ?? (found && (await this.#explain(found)));
  }

  async #goOn(depth: Exclude<SearchDepth, number>): Promise<void> {
    const runs = this.#runs;
    const isSmall = runs.stateCount <= CHEAP_GRAPH.firstLevelStatesMax;
    if (runs.stateCount <= TINY_GRAPH.firstLevelStatesMax) await this.#searchGraph(TINY_GRAPH.statesMax);
    if (this.#isDecided()) return;
    await this.#playUpTo(USUAL_DEVIATIONS, depth === 'all' ? SHARE_BEFORE_FULL_SEARCH : 1);
    if (depth === 'all') return await this.#searchGraph(GRAPH_STATES_MAX);
    if (isSmall) await this.#searchGraph(CHEAP_GRAPH.statesMax);
    const isWanted = (): boolean => depth === 'time' || this.#model.tally.hasUnreachedParts();
    await this.#playWhile(() => !this.#isDecided() && (runs.waitingCount <= CHEAP_RUNS_MAX || isWanted()));
    if (isWanted()) await this.#searchGraph(GRAPH_STATES_MAX);
  }

  #isDecided(): boolean {
    const graph = this.#graph;
    return this.#runs.finding !== undefined || (graph !== undefined && (graph.isComplete || graph.findings.length > 0));
  }

  async #playUpTo(level: number, share = 1): Promise<void> {
    while (this.#runs.level < level) if (!(await this.#playLevel(share))) return;
  }

  async #playWhile(goesOn: () => boolean): Promise<void> {
    while (this.#runs.waitingCount > 0 && goesOn()) if (!(await this.#playLevel(1))) return;
  }

  #playLevel(share: number): Promise<boolean> {
    const { isOver, during, restart } = this.#options;
    const runs = this.#runs;
    // Runs from the start share no states, and may take seconds each.
    if (restart !== undefined)
      return runs.playLevel(
        () => isOver(share),
        () => during?.({ states: 0, waiting: runs.waitingCount, playedRuns: runs.furtherRunCount + runs.missedCount }),
      );
    let count = 0;
    return runs.playLevel(
      () => isOver(share),
      () =>
        ++count % RUNS_PER_POLL === 0 ? during?.({ states: runs.stateCount, waiting: runs.waitingCount }) : undefined,
    );
  }

  readonly #poll = async (progress: { states: number; waiting: number }): Promise<boolean> => {
    await this.#options.during?.(progress);
    return !this.#options.isOver();
  };

  async #searchGraph(statesMax: number): Promise<void> {
    if (this.#isDecided() || this.#options.isOver() || this.#options.restart !== undefined) return;
    const model = this.#model;
    const { entries } = this.#options;
    const bounds = { statesMax, poll: this.#poll };
    if (entries !== undefined) await searchControlGraph(model, entries, bounds);
    const restoreCounts = model.tally.resetCounts();
    const graph = await (entries ? searchGraphForEntries(model, entries, bounds) : exploreStateGraph(model, bounds));
    if (!graph.isComplete) restoreCounts();
    const collects = entries !== undefined && !entries.stopsAtFirst;
    this.#graph = collects ? { ...graph, findings: [] } : graph;
    if (!collects || graph.findings.length === 0) return;
    for (const found of graph.findings) entries.note(withFaultsAsCauses(found));
    // A whole run that shows the same takes the place of such a path.
    await this.#playWhile(() => this.#runs.waitingCount <= CHEAP_RUNS_MAX);
  }

  /**
   * The shortest path often has a needless fault, since a restart fills all caches in one step. So this looks for a whole run
   * that fails, and then for a path without faults.
   */
  async #explain(shortest: SimGraphFinding<ActorStep>): Promise<ExplainedFinding> {
    const runs = this.#runs;
    await this.#playWhile(() => runs.waitingCount <= CHEAP_RUNS_MAX);
    if (runs.finding !== undefined) return runs.finding;
    const mayBeNeedless = shortest.steps.some(isFaultStep) && this.#options.playsFaultsFirst !== true;
    const bounds = { statesMax: CHEAP_GRAPH.statesMax, poll: this.#poll };
    const calmer = mayBeNeedless ? await exploreStateGraph(this.#model.without(isFaultStep), bounds) : undefined;
    return withFaultsAsCauses(calmer?.findings[0] ?? shortest);
  }

  /** A story that expects a fault is also right if the shortest path has it, although a longer run fails without one. */
  async #preferExpected(found: ExplainedFinding | undefined): Promise<ExplainedFinding | undefined> {
    const { playsFaultsFirst = false, restart } = this.#options;
    if (found === undefined || !playsFaultsFirst || restart !== undefined || found.steps.some(isFaultStep))
      return found;
    const [shortest] = (await exploreStateGraph(this.#model, { poll: this.#poll })).findings;
    return shortest?.steps.some(isFaultStep) === true ? withFaultsAsCauses(shortest) : found;
  }

  async #confirm(sampleSize: number): Promise<void> {
    await this.#model.confirm(() => this.#options.signal?.aborted !== true, sampleSize);
  }
}

function withFaultsAsCauses(found: SimGraphFinding<ActorStep>): ExplainedFinding {
  const faults = found.steps.flatMap((step, index) => (isFaultStep(step) ? describeDeviation({ step }, index) : []));
  return { ...found, causes: [...faults, 'an order of steps that only the full search has reached'] };
}
