/**
 * Breadth-first model checking: visits every state of a small configuration of a simulated system, and keeps the state
 * graph. Unlike exhaustive.ts it finds the shortest counterexample, and it judges liveness; in return it needs memory
 * for every state and every fair step.
 * Read next: fair-cycles.ts (liveness), model-checker/model.ts (a graph).
 */
import { assert } from '#src/base/errors.ts';
import { type FairCycle, FairStepGraph, Int32List } from './fair-cycles.ts';
import type {
  GuaranteeViolation,
  ReducedSimGraph,
  SimGraphExpansion,
  SimGraphFinding,
  SimStateGraph,
} from './world.ts';

/** The default bound on the number of states, which take about 1.5 GB. A search that reaches it is incomplete. */
export const GRAPH_STATES_MAX = 5_000_000;
/** The number of states in which a shorter counterexample is sought if the graph has come with one. */
const STATES_AFTER_KNOWN = 20_000;
const STATES_PER_POLL = 512;
/** Up to this size the full graph is searched, which gives the shortest counterexample and teaches a reduction who reads what. */
const STATES_BEFORE_REDUCING = 20_000;
/** Each refutation drops an assumption for good. After this many, the full graph is searched. */
const REFUTATIONS_MAX = 50;
/** Cycles are sought whenever the graph has grown by this factor, which adds a third to the cost of the last such search. */
const GROWTH_PER_CYCLE_SEARCH = 4;

export interface SimGraphResult<Step = unknown> {
  readonly states: number;
  readonly edges: number;
  /** True if every state was expanded. Only then does a guarantee without a finding hold. */
  readonly isComplete: boolean;
  /** The states that were past a bound of the setup. What follows them is unknown, so the search is not complete. */
  readonly cutOff: number;
  /** True if these are the states of a reduced graph. A finding may then have more steps than it needs. */
  readonly isReduced: boolean;
  /** The nearest violation of each violated guarantee, nearest first. */
  readonly findings: SimGraphFinding<Step>[];
}

export interface SimGraphOptions {
  statesMax?: number;
  /** The number of states after which the search turns to the reduced graph. */
  reducesAfter?: number;
  /** If true, the search goes on after a violation, to judge the other guarantees too. */
  judgesAll?: boolean;
  /** The search ends when this many guarantees are violated; by default one. */
  violationsMax?: number;
  /** Awaited now and then with the numbers of expanded and of waiting states. The search ends if it returns false. */
  poll?: (progress: { states: number; waiting: number }) => boolean | Promise<boolean>;
}

export async function exploreStateGraph<State, Step>(
  graph: SimStateGraph<State, Step>,
  options: SimGraphOptions = {},
): Promise<SimGraphResult<Step>> {
  const { statesMax = GRAPH_STATES_MAX, reducesAfter = STATES_BEFORE_REDUCING, judgesAll = false, poll } = options;
  const limit = graph.known === undefined ? statesMax : Math.min(statesMax, STATES_AFTER_KNOWN);
  // A waived cycle must not end the search, or it would hide the other findings.
  const endsAtCycle = (): boolean => !judgesAll && graph.guarantees.includes(graph.findingOfCycle([]).broken.rule);
  const bounds = {
    limit,
    poll,
    endsAtCycle,
    violationsMax: judgesAll ? graph.guarantees.length : (options.violationsMax ?? 1),
  };
  const reduced = judgesAll || graph.known !== undefined || limit <= reducesAfter ? undefined : graph.reduce?.();
  let full = new ExploredGraph(graph);
  const end = await full.explore({ ...bounds, limit: reduced === undefined ? limit : reducesAfter });
  if (reduced !== undefined && end === 'limit') {
    const result = await exploreReducedGraph(graph, reduced, bounds);
    if (result !== undefined) return result;
    graph.resetCounts?.();
    full = new ExploredGraph(graph);
    await full.explore(bounds);
  }
  const result = await full.result();
  if (full.violations.size >= bounds.violationsMax) return result;
  // A fair cycle among the expanded states is a counterexample even if the search was cut short.
  const cycle = full.findCycle();
  const endless = cycle ? graph.findingOfCycle(await full.stepsTo(cycle.entry, cycle.hops)) : graph.known;
  if (endless && graph.guarantees.includes(endless.broken.rule) && !full.violations.has(endless.broken.rule))
    result.findings.push(endless);
  return result;
}

/** Returns undefined if only the full graph can decide. */
async function exploreReducedGraph<State, Step>(
  graph: SimStateGraph<State, Step>,
  reduced: ReducedSimGraph<State, Step>,
  bounds: ExplorationBounds,
): Promise<SimGraphResult<Step> | undefined> {
  for (let refutations = 0; refutations < REFUTATIONS_MAX; refutations += 1) {
    graph.resetCounts?.();
    reduced.revise();
    const explored = new ExploredGraph(reduced);
    const end = await explored.explore(bounds);
    if (end === 'refuted') continue;
    if (end === 'cycle' || (end === 'complete' && explored.findCycle() && bounds.endsAtCycle())) return undefined;
    return { ...(await explored.result()), isReduced: true };
  }
  return undefined;
}

interface ExplorationBounds {
  readonly limit: number;
  readonly violationsMax: number;
  readonly endsAtCycle: () => boolean;
  readonly poll: SimGraphOptions['poll'];
}

type WalkedGraph<State, Step> = Pick<SimStateGraph<State, Step>, 'first' | 'keyOf' | 'expand'> &
  Partial<ReducedSimGraph<State, Step>>;

/** States are numbered in the order in which they are found, which is also the order in which they are expanded. */
class ExploredGraph<State, Step> {
  /** The first state that violates each guarantee. */
  readonly violations = new Map<string, { id: number; broken: GuaranteeViolation }>();
  expanded = 0;
  edges = 0;
  cutOff = 0;
  readonly #graph: WalkedGraph<State, Step>;
  readonly #ids = new Map<string, number>();
  readonly #parents = new Int32List();
  readonly #fair = new FairStepGraph();
  /** The waiting states of this depth, the next one last. Of expanded states only the key is kept. */
  #level: State[] = [];
  #nextLevel: State[] = [];

  constructor(graph: WalkedGraph<State, Step>) {
    this.#graph = graph;
    this.#idOf(graph.first, -1);
  }

  get waiting(): number {
    return this.#ids.size - this.expanded;
  }

  /** Expands states, and returns why it has stopped. */
  async explore({ limit, violationsMax, endsAtCycle, poll }: ExplorationBounds) {
    for (let nextCycleSearch = 2 * STATES_PER_POLL; this.waiting > 0;) {
      if (this.expanded >= limit) return 'limit';
      // Most expansions need nothing that is asynchronous, and are several times faster without `await`.
      const expanding = this.#expandNext();
      if (expanding !== undefined) await expanding;
      if (this.#graph.isRefuted === true) return 'refuted';
      if (this.violations.size >= violationsMax) return 'violated';
      if (this.expanded % STATES_PER_POLL !== 0 || this.waiting === 0) continue;
      if ((await poll?.({ states: this.expanded, waiting: this.waiting })) === false) return 'stopped';
      if (this.expanded < nextCycleSearch) continue;
      if (this.findCycle() !== undefined && endsAtCycle()) return 'cycle';
      nextCycleSearch *= GROWTH_PER_CYCLE_SEARCH;
    }
    return 'complete';
  }

  async result(): Promise<SimGraphResult<Step>> {
    const findings: SimGraphFinding<Step>[] = [];
    for (const { id, broken } of this.violations.values()) findings.push({ steps: await this.stepsTo(id), broken });
    const { expanded: states, edges, cutOff } = this;
    return { states, edges, cutOff, isComplete: this.waiting === 0 && cutOff === 0, isReduced: false, findings };
  }

  #expandNext(): Promise<void> | undefined {
    if (this.#level.length === 0) [this.#level, this.#nextLevel] = [this.#nextLevel.reverse(), []];
    const expansion = this.#graph.expand(this.#level.pop()!);
    if (expansion instanceof Promise) return expansion.then((done) => this.#record(done));
    this.#record(expansion);
    return undefined;
  }

  #record({ edges, violations, isCutOff }: SimGraphExpansion<State, Step>): void {
    const id = this.expanded;
    for (const broken of violations)
      if (!this.violations.has(broken.rule)) this.violations.set(broken.rule, { id, broken });
    for (const { to, process, serves } of edges) {
      const target = this.#idOf(to, id);
      if (process !== undefined) this.#fair.addStep(target, process);
      serves?.forEach((one) => this.#fair.addStep(target, one));
    }
    this.#fair.endState();
    this.edges += edges.length;
    if (isCutOff) this.cutOff += 1;
    this.expanded += 1;
  }

  #idOf(state: State, parent: number): number {
    const key = this.#graph.keyOf(state);
    const known = this.#ids.get(key);
    if (known !== undefined) return known;
    const subsumingKey = this.#graph.keyOfSubsuming?.(state);
    const subsuming = subsumingKey === undefined ? undefined : this.#ids.get(subsumingKey);
    if (subsuming !== undefined) return subsuming;
    this.#ids.set(key, this.#ids.size);
    this.#parents.push(parent);
    this.#nextLevel.push(state);
    return this.#ids.size - 1;
  }

  findCycle(): FairCycle | undefined {
    return this.#fair.findFairCycle();
  }

  /** Recomputes the steps of the shortest path to a state, and of the given hops from there. */
  async stepsTo(id: number, then: readonly { to: number; process?: number }[] = []): Promise<Step[]> {
    const hops = [...then];
    for (let at = id; at > 0; at = this.#parents.at(at)) hops.unshift({ to: at });
    const steps: Step[] = [];
    let state = this.#graph.first;
    for (const hop of hops) {
      const edge = (await this.#graph.expand(state)).edges.find(
        ({ to, process }) => this.#ids.get(this.#graph.keyOf(to)) === hop.to && (hop.process ?? process) === process,
      );
      assert(edge !== undefined, `state ${hop.to} is reached again by the steps that first led to it`);
      steps.push(edge.step, ...(edge.following ?? []));
      state = edge.to;
    }
    return steps;
  }
}
