/**
 * Visits every state of a small setup breadth first, and keeps the graph between them. Unlike exhaustive.ts it finds the
 * shortest counterexample, and it judges liveness; in return it needs memory for every state and every fair step.
 * Read next: fair-cycles.ts (liveness), actors/model.ts (a graph).
 */
import { assert } from '#src/base/fault.ts';
import { FairStepGraph, Int32List } from './fair-cycles.ts';
import type { GuaranteeViolation, SimGraphExpansion, SimGraphFinding, SimStateGraph } from './world.ts';

/** The default bound on the number of states, which take about 1.5 GB. A search that reaches it is incomplete. */
export const GRAPH_STATES_MAX = 5_000_000;
/** The number of states in which a shorter counterexample is sought if the graph has come with one. */
const STATES_AFTER_KNOWN = 20_000;
const STATES_PER_POLL = 512;

export interface SimGraphResult<Step = unknown> {
  readonly states: number;
  readonly edges: number;
  /** True if every state was expanded. Only then does a guarantee without a finding hold. */
  readonly isComplete: boolean;
  /** The states that were past a bound of the setup. What follows them is unknown, so the search is not complete. */
  readonly cutOff: number;
  /** The nearest violation of each violated guarantee, nearest first. */
  readonly findings: SimGraphFinding<Step>[];
}

export interface SimGraphOptions {
  statesMax?: number;
  /** If true, the search goes on after a violation, to judge the other guarantees too. */
  judgesAll?: boolean;
  /** Awaited now and then with the numbers of expanded and of waiting states. The search ends if it returns false. */
  poll?: (progress: { states: number; waiting: number }) => boolean | Promise<boolean>;
}

export async function exploreStateGraph<State, Step>(
  graph: SimStateGraph<State, Step>,
  { statesMax = GRAPH_STATES_MAX, judgesAll = false, poll }: SimGraphOptions = {},
): Promise<SimGraphResult<Step>> {
  const limit = graph.known === undefined ? statesMax : Math.min(statesMax, STATES_AFTER_KNOWN);
  const explored = new ExploredGraph(graph);
  const { violations } = explored;
  const isDecided = (): boolean => violations.size >= (judgesAll ? graph.guarantees.length : 1);
  while (explored.waiting > 0 && explored.expanded < limit && !isDecided()) {
    // Most expansions need nothing that is asynchronous, and are several times faster without `await`.
    const expanding = explored.expandNext();
    if (expanding !== undefined) await expanding;
    if (explored.expanded % STATES_PER_POLL !== 0) continue;
    if ((await poll?.({ states: explored.expanded, waiting: explored.waiting })) === false) break;
  }
  const findings: SimGraphFinding<Step>[] = [];
  for (const { id, broken } of violations.values()) findings.push({ steps: await explored.stepsTo(id), broken });
  // A fair cycle among the expanded states is a counterexample even if the search was cut short.
  const endless = isDecided() ? undefined : ((await explored.findCycle()) ?? graph.known);
  if (endless !== undefined && graph.guarantees.includes(endless.broken.rule) && !violations.has(endless.broken.rule))
    findings.push(endless);
  const { expanded: states, edges, cutOff } = explored;
  return { states, edges, cutOff, isComplete: explored.waiting === 0 && cutOff === 0, findings };
}

/** States are numbered in the order in which they are found, which is also the order in which they are expanded. */
class ExploredGraph<State, Step> {
  /** The first state that violates each guarantee. */
  readonly violations = new Map<string, { id: number; broken: GuaranteeViolation }>();
  expanded = 0;
  edges = 0;
  cutOff = 0;
  readonly #graph: SimStateGraph<State, Step>;
  readonly #ids = new Map<string, number>();
  readonly #parents = new Int32List();
  readonly #fair = new FairStepGraph();
  /** The waiting states of this depth, the next one last. Of expanded states only the key is kept. */
  #level: State[] = [];
  #nextLevel: State[] = [];

  constructor(graph: SimStateGraph<State, Step>) {
    this.#graph = graph;
    this.#idOf(graph.first, -1);
  }

  get waiting(): number {
    return this.#ids.size - this.expanded;
  }

  expandNext(): Promise<void> | undefined {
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
    for (const { to, process } of edges) {
      const target = this.#idOf(to, id);
      if (process !== undefined) this.#fair.addStep(target, process);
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
    this.#ids.set(key, this.#ids.size);
    this.#parents.push(parent);
    this.#nextLevel.push(state);
    return this.#ids.size - 1;
  }

  async findCycle(): Promise<SimGraphFinding<Step> | undefined> {
    const cycle = this.#fair.findFairCycle();
    return cycle && this.#graph.findingOfCycle(await this.stepsTo(cycle.entry, cycle.hops));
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
      steps.push(edge.step);
      state = edge.to;
    }
    return steps;
  }
}
