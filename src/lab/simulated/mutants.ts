/** `kontiki sim --mutants`: plants each known bug in turn and measures how long the simulator needs to find it. */
import { REPLICA_PLANTED_BUGS, type ReplicaPlantedBug } from '#src/consensus/replica/replica.ts';
import { evidenceOfMutants, type SimEvidence } from './seed-evidence.ts';
import type { LabFinding } from '#src/lab/verdict/verdict.ts';
import { randomConsensusSimCase } from '#src/sim/consensus/run.ts';
import type { FaultProfile } from '#src/sim/faults.ts';
import type { SimulatedRunPorts } from './ports.ts';

interface MutantFound {
  mutation: ReplicaPlantedBug;
  found: boolean;
  seeds: number;
  /** The CPU time spent searching for this bug. */
  seconds: number;
  /** The seed that exposed the bug. */
  seed: number | undefined;
  profile: FaultProfile | undefined;
  violation: string;
}

const messageLength = 90;
/** The length of each run. Runs are short, so that many different settings are tried. */
const huntMs = 6000;

/** Searches for every planted bug. */
export async function findPlantedBugs(options: {
  /** The real-time budget for all planted bugs together. */
  minutes: number;
  seed: number;
  print: (line: string) => void;
  /** `cpuMs` is processor time, so that the result does not depend on how busy the machine is. */
  ports: Pick<SimulatedRunPorts, 'runConsensusCase' | 'nowMs'> & { cpuMs(): number };
}): Promise<{ evidence: SimEvidence; table: MutantFound[] }> {
  const { minutes, seed, print, ports } = options;
  const table: MutantFound[] = [];
  const unplanted: LabFinding[] = [];
  const models = new Set<string>();
  const endMs = ports.nowMs() + minutes * 60_000;
  // Give each planted bug a short time slice in turn, so that a bug that is hard to find does not use up the time for
  // the other bugs.
  const waiting = new Map(REPLICA_PLANTED_BUGS.map((mutation) => [mutation, { at: seed, seconds: 0 }]));
  const shareMs = 3000;
  while (waiting.size > 0 && ports.nowMs() < endMs) {
    for (const [mutation, spent] of waiting) {
      const startedMs = ports.cpuMs();
      let found: MutantFound | undefined;
      while (found === undefined && ports.cpuMs() - startedMs < shareMs && ports.nowMs() < endMs) {
        const profile: FaultProfile = spent.at % 3 === 0 ? 'flaky' : 'hostile';
        const { violations, models: own } = await ports.runConsensusCase(
          randomConsensusSimCase({ seed: spent.at, profile, safetyMs: huntMs, mutations: [mutation] }),
        );
        for (const name of own) models.add(name);
        spent.at += 1;
        const [first] = violations;
        if (first === undefined) continue;
        // Rerun without the planted bug: a seed that still fails has found a real bug.
        const { violations: baseline } = await ports.runConsensusCase(
          randomConsensusSimCase({ seed: spent.at - 1, profile, safetyMs: huntMs }),
        );
        if (baseline[0] !== undefined) {
          const { kind, message } = baseline[0];
          unplanted.push({
            cause: kind,
            message: `seed ${spent.at - 1} ${profile} fails without a mutation: ${kind}: ${message}`,
          });
          continue;
        }
        const violation = `${first.kind}: ${first.message.split('\n')[0]?.slice(0, messageLength)}`;
        const seeds = spent.at - seed;
        const seconds = spent.seconds + (ports.cpuMs() - startedMs) / 1000;
        found = { mutation, found: true, seeds, seconds, seed: spent.at - 1, profile, violation };
      }
      spent.seconds += (ports.cpuMs() - startedMs) / 1000;
      if (found === undefined) continue;
      waiting.delete(mutation);
      table.push(found);
      print(rowOf(found));
    }
  }
  for (const [mutation, { at, seconds }] of waiting) {
    const missed = {
      mutation,
      found: false,
      seeds: at - seed,
      seconds,
      seed: undefined,
      profile: undefined,
      violation: '',
    };
    table.push(missed);
    print(rowOf(missed));
  }
  return { evidence: evidenceOfMutants(table, { unplanted, models: [...models] }), table };
}

function rowOf({ mutation, found, seeds, seconds, seed, profile, violation }: MutantFound): string {
  const where = found ? `${profile} seed ${seed}  ${violation}` : 'not found';
  return `${found ? '✔' : '✘'} ${mutation.padEnd(32)} ${String(seeds).padStart(5)} seeds ${seconds.toFixed(1).padStart(6)} s  ${where}`;
}
