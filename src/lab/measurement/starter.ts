/** The texts that `kontiki lab init` writes: a complete experiment, and a module with a rule to change. */
import { EXPERIMENT_FAULTS } from './experiment.ts';
import { FAULT_DESCRIPTIONS } from '#src/sim/fault-kinds.ts';
import { EXPERIMENT_MEASURES } from './measures.ts';

function listed(entries: [string, string][]): string {
  const width = Math.max(...entries.map(([name]) => name.length));
  return entries.map(([name, meaning]) => `#   ${name.padEnd(width)} ${meaning}`).join('\n');
}

export const starterExperimentText = (
  rules: string,
): string => `# An experiment: one world, what is tried in it, and what is measured. Run it with
#   kontiki lab compare THIS-FILE --html report.html
name: my-first-experiment
question: Is a new leader there sooner when members wait less before an election?

# The world. For a given seed, all variants get the same faults, requests and delays.
members: 5
network: { delay: 0.5ms, jitter: 0.5ms, loss: 0 }      # one way
disk: { sync: 1ms }
load: { writesPerSecond: 50, readsPerSecond: 20 }
duration: 20s

# A time line: 'at' a moment, or 'every' so often at a moment that the seed draws. There are:
${listed(EXPERIMENT_FAULTS.map((kind) => [kind, FAULT_DESCRIPTIONS[kind]]))}
# and the victims n1 to n9, leader, follower, any, all.
faults:
  - { every: 2s, power: leader, for: 1s }

# What is tried: every combination of these.
vary:
  rules: [today, ./${rules}]

seeds: 20

# Measured are:
${listed(Object.entries(EXPERIMENT_MEASURES).map(([name, { meaning }]) => [name, meaning]))}
measures: [failoverMs, elections, writeMs]

# What you think that comes out.
expect:
  - { measure: failoverMs, of: p99, below: 1000 }
`;

export const STARTER_RAFT_RULES_MODULE = `/**
 * The rules that differ from today's. Each is a function of the member that asks; leave one out, and it stays as it is.
 * All of them, with today's: src/consensus/raft/rules.ts.
 */
export default {
  /** Ticks of silence before this member stands for election. Today: from electionTicks to twice that. */
  electionWait: ({ electionTicks, randomBelow }) => Math.round(electionTicks * 0.6) + randomBelow(electionTicks),
};
`;
