/** The checks of runs with replicas, nodes or sites. Each is counted where it runs. */
import type { CheckCount } from './check.ts';

const RUN_CHECKS = {
  raft: { name: "Raft's invariants", unit: 'state' },
  decisions: { name: 'equal decisions', unit: 'decision' },
  states: { name: 'equal stores', unit: 'comparison' },
  revisions: { name: 'one value for each revision', unit: 'answer' },
  writes: { name: 'no lost write', unit: 'write' },
  reads: { name: 'no stale read', unit: 'read' },
  readRule: { name: 'no stale read in a search', unit: 'state' },
  registers: { name: 'linearizability', unit: 'register' },
  transactions: { name: 'serializability', unit: 'transaction' },
  watches: { name: 'complete watches', unit: 'event' },
  recovery: { name: 'recovery after the faults', unit: 'run' },
  replicas: { name: 'no needless loss of replicas', unit: 'state' },
  placements: { name: 'lasting placements', unit: 'comparison' },
} as const;

export type RunCheckCounts = Partial<Record<keyof typeof RUN_CHECKS, number>>;

export function countRunCheck(counts: RunCheckCounts, check: keyof RunCheckCounts, times = 1): void {
  counts[check] = (counts[check] ?? 0) + times;
}

/** Lists the checks that have applied in any of these runs. */
export const listRunChecks = (runs: readonly RunCheckCounts[]): CheckCount[] =>
  Object.entries(RUN_CHECKS)
    .map(([key, check]) => ({
      ...check,
      applied: runs.reduce((sum, run) => sum + (run[key as keyof RunCheckCounts] ?? 0), 0),
    }))
    .filter(({ applied }) => applied > 0);
