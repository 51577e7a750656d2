/**
 * Searches for a stale read under a user's `reads`, the only Raft rule that can break safety. Random faults seldom send
 * a read to a leader that has just been replaced, whereas the search ends each such walk with one.
 * Read next: late-reads.ts.
 */
import type { RaftRules } from '#src/consensus/raft/raft.ts';
import { createRaftCoreSimWorld } from './world.ts';
import { SimSearchCoverage } from '../../coverage.ts';
import { describeSimCase, shrinkSimCounterexample } from '../../finding.ts';
import { runCoverageGuidedSearch } from '../../guided.ts';
import { createPrng } from '#src/sim/random.ts';

// The bounds are counts and not times, so that a seed has the same outcome on every machine.
const SETUPS = 3;
const STATES_PER_SETUP = 2500;
const SHRINK_TRIES_MAX = 400;

export interface ReadRuleSearch {
  states: number;
  /** The stale read, and then the steps that lead to it. Empty if none was found. */
  why: string[];
}

export async function searchForStaleRead(rules: Partial<RaftRules>, seed: number): Promise<ReadRuleSearch> {
  const world = createRaftCoreSimWorld({ rules });
  const coverage = new SimSearchCoverage(world.marks);
  for (let at = 0; at < SETUPS; at += 1) {
    const prng = createPrng(seed, `reads/${at}`);
    const statesMax = coverage.states + STATES_PER_SETUP;
    const isOver = (): boolean => coverage.states >= statesMax;
    const found = await runCoverageGuidedSearch(world, world.drawSetup(prng), { prng, coverage, isOver });
    // The run under random faults judges progress and the rules' answers, with the experiment's own settings.
    if (found?.broken.rule !== 'Linearizable reads') continue;
    let tries = 0;
    const smallest = (await shrinkSimCounterexample(world, found, () => (tries += 1) > SHRINK_TRIES_MAX)) ?? found;
    const { lines } = await describeSimCase(world, smallest);
    const steps = lines.slice(0, -1).map((line) => `  ${line}`);
    return { states: coverage.states, why: [`stale read: ${smallest.broken.message}`, 'found by search:', ...steps] };
  }
  return { states: coverage.states, why: [] };
}
