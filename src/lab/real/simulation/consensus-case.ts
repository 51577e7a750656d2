/**
 * Runs one test case of the consensus simulation, with the replaced Raft rules and the plug-in protocol ("core") that
 * it names.
 */
import type { RaftRules } from '#src/consensus/raft/raft.ts';
import { loadRaftRules } from '#src/host/rules-module.ts';
import {
  type ConsensusSimCase,
  type ConsensusSimResult,
  type RaftGroupRunObserver,
  simulateConsensusCase,
} from '#src/sim/consensus/run.ts';
import { type ModuleCalls, withCountedRules } from '#src/sim/module-calls.ts';
import { loadConsensusCore } from './cores.ts';
import { createSimHost } from './event-loop.ts';

export async function runConsensusCase(
  run: ConsensusSimCase,
  { ruleCalls = {} }: { ruleCalls?: ModuleCalls } = {},
): Promise<ConsensusSimResult> {
  return runConsensusCaseWithRules(run, withCountedRules(await loadRaftRules(run.rules), ruleCalls));
}

export async function runConsensusCaseWithRules(
  run: ConsensusSimCase,
  rules: Partial<RaftRules> | undefined,
  watch?: RaftGroupRunObserver,
): Promise<ConsensusSimResult> {
  const host = createSimHost();
  try {
    return await simulateConsensusCase(run, host, { rules, core: await loadConsensusCore(run.core, { rules }), watch });
  } finally {
    host.close();
  }
}
