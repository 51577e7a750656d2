/**
 * `kontiki sim --search`: looks for a run of the real code that breaks a guarantee, and prefers situations that it has
 * rarely seen. It explores a "world": one part of Kontiki in a simulated environment, with its checks. A "setup" is one
 * configuration of a world, such as its sizes and kinds of faults.
 * Owns: the choice of steps, and the count of what was covered. It knows nothing of what a world contains.
 * Read next: world.ts (the interface), guided.ts, exhaustive.ts, graph.ts, finding.ts; the worlds:
 * worlds/core/world.ts, worlds/replicas.ts.
 */
import { createPrng } from '#src/sim/random.ts';
import { SimSearchCoverage } from './coverage.ts';
import { exploreStatesExhaustively } from './exhaustive.ts';
import { exploreStateGraph, type SimGraphOptions } from './graph.ts';
import { runCoverageGuidedSearch } from './guided.ts';
import type { SearchableSimWorld, SimCounterexample, SimGraphCoverage, SimGraphFinding } from './world.ts';

export interface SimSearchOptions {
  seed: number;
  /** The processor time for all worlds together. */
  seconds: number;
  /** The processor time that this process has used. */
  usedSeconds: () => number;
  /**
   * The number of setups per world. A search that ends by this limit, and not by time, gives the same result on every
   * machine.
   */
  setups?: number;
  /** The signal that aborts the simulator's search early. */
  signal?: AbortSignal;
  /** Awaited after each setup, so that the caller can print progress and handle signals. */
  between?: (searched: readonly SimWorldSearchStats[]) => Promise<void>;
}

/** The statistics of the simulator's search for one simulated world. */
export interface SimWorldSearchStats {
  readonly world: SearchableSimWorld;
  readonly coverage: SimSearchCoverage;
  seconds: number;
  /** For an exhaustive search: the setup, and whether all its states were visited. */
  bounds?: { setup: unknown; isComplete: boolean };
  /** For the search of a graph: what it has checked, found and covered. */
  graph?: SimGraphCoverage & {
    edges: number;
    cutOff: number;
    isReduced: boolean;
    findings: readonly SimGraphFinding[];
  };
}

export interface SimSearchOutcome {
  searched: SimWorldSearchStats[];
  /** The first run that violated a guarantee, not yet shrunk. */
  finding: SimCounterexample | undefined;
  /** True if no shorter run violates a guarantee, so that there is nothing to shrink. */
  isShortest?: boolean;
}

/**
 * Runs the guided search, giving each simulated world an equal share of the time until the first violation. A world's
 * setups follow from the seed and its name.
 */
export async function searchSimWorldsByCoverage(
  worlds: readonly SearchableSimWorld[],
  options: SimSearchOptions,
): Promise<SimSearchOutcome> {
  const { seed, seconds, usedSeconds, setups = Infinity, signal, between } = options;
  const endSeconds = usedSeconds() + seconds;
  const isOver = (): boolean => usedSeconds() >= endSeconds || signal?.aborted === true;
  const searched: SimWorldSearchStats[] = worlds.map((world) => ({
    world,
    coverage: new SimSearchCoverage(world.marks),
    seconds: 0,
  }));
  while (!isOver()) {
    const [next] = searched.filter(({ coverage }) => coverage.setups < setups).sort((a, b) => a.seconds - b.seconds);
    if (next === undefined) break;
    const { world, coverage } = next;
    const prng = createPrng(seed, `${world.name}/${coverage.setups}`);
    const beganSeconds = usedSeconds();
    const finding = await runCoverageGuidedSearch(world, world.drawSetup(prng), { prng, coverage, isOver });
    next.seconds += usedSeconds() - beganSeconds;
    if (finding !== undefined) return { searched, finding };
    await between?.(searched);
  }
  return { searched, finding: undefined };
}

export interface SimExhaustiveOptions extends Pick<SimSearchOptions, 'seconds' | 'usedSeconds' | 'signal'> {
  /** Awaited now and then during the search of a graph, so that the caller can print progress and handle signals. */
  during?: (progress: { states: number; waiting: number; playedRuns?: number }) => Promise<void>;
}

/** Visits all states of each small setup of these simulated worlds, until the first violation or the time limit. */
export async function searchSimWorldsExhaustively(
  worlds: readonly SearchableSimWorld[],
  options: SimExhaustiveOptions & { onSearched?: (stats: SimWorldSearchStats) => void },
): Promise<SimSearchOutcome> {
  const { seconds, usedSeconds, signal, onSearched } = options;
  const endSeconds = usedSeconds() + seconds;
  const isOver = (): boolean => usedSeconds() >= endSeconds || signal?.aborted === true;
  const searched: SimWorldSearchStats[] = [];
  for (const world of worlds) {
    const { small, graph } = world;
    for (const setup of small?.setups ?? []) {
      const coverage = new SimSearchCoverage(world.marks);
      const beganSeconds = usedSeconds();
      const { isComplete, found } = exploreStatesExhaustively(small!.begin(setup, coverage.mark), { coverage, isOver });
      searched.push({ world, coverage, seconds: usedSeconds() - beganSeconds, bounds: { setup, isComplete } });
      onSearched?.(searched.at(-1)!);
      if (found !== undefined) return { searched, finding: { world: world.name, setup, ...found } };
    }
    for (const setup of graph?.setups ?? []) {
      const stats = await searchSimGraph(world, setup, { ...options, seconds: endSeconds - usedSeconds() });
      searched.push(stats);
      onSearched?.(stats);
      const [found] = stats.graph.findings;
      if (found !== undefined) return { searched, finding: { world: world.name, setup, ...found }, isShortest: true };
    }
  }
  return { searched, finding: undefined };
}

/** Visits the states of one setup of a world that has a `graph`. */
export async function searchSimGraph(
  world: SearchableSimWorld,
  setup: unknown,
  { seconds, usedSeconds, signal, during, judgesAll = false }: SimExhaustiveOptions & { judgesAll?: boolean },
): Promise<Required<SimWorldSearchStats>> {
  const coverage = new SimSearchCoverage(world.marks);
  const beganSeconds = usedSeconds();
  const isOver = (): boolean => usedSeconds() >= beganSeconds + seconds || signal?.aborted === true;
  const graph = await world.graph!.begin(setup, coverage.mark, isOver);
  const poll: SimGraphOptions['poll'] = async (progress) => {
    await during?.(progress);
    return !isOver();
  };
  const { states, edges, cutOff, isComplete, isReduced, findings } = await exploreStateGraph(graph, {
    poll,
    judgesAll,
  });
  const isConfirmed = !(isComplete || findings.length > 0) || (await graph.confirm?.(() => signal?.aborted !== true));
  coverage.setups = 1;
  coverage.states = states;
  return {
    world,
    coverage,
    seconds: usedSeconds() - beganSeconds,
    bounds: { setup, isComplete: isComplete && isConfirmed !== false },
    graph: { edges, cutOff, isReduced, findings, ...graph.coverage() },
  };
}
