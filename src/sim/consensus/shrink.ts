/**
 * Shrinks a failing simulator run to the smallest run that still fails in the same way: fewer faults, clients, nodes
 * and network failures.
 */
import { type RecordedSimFault, shrinkFailingCase } from '../engine.ts';
import type { SimViolation } from '../history.ts';
import type { ConsensusSimParams } from './knobs.ts';
import { calmPeerNetworkQuality } from './network.ts';
import type { ConsensusSimCase, ConsensusSimResult } from './run.ts';

export interface ConsensusShrinkOptions {
  /** The failed run. */
  failed: ConsensusSimResult;
  run: (played: ConsensusSimCase) => Promise<ConsensusSimResult>;
  runsMax: number;
  note?: (progress: { runs: number; faults: number; clients: number; voters: number }) => void;
}

export interface ShrunkConsensusCase {
  kind: SimViolation['kind'];
  message: string;
  played: ConsensusSimCase;
  runs: number;
}

/** Returns the smallest run that still fails, or undefined if the recorded failure cannot be reproduced. */
export async function shrinkConsensusCase({
  failed,
  run,
  runsMax,
  note,
}: ConsensusShrinkOptions): Promise<ShrunkConsensusCase | undefined> {
  const [violation] = failed.violations;
  if (violation === undefined) return undefined;
  const { kind } = violation;
  const shape = violationSignature(violation.message);
  let runs = 0;
  let { message } = violation;
  const played = await shrinkFailingCase<ConsensusSimCase, RecordedSimFault>(failed.played, {
    async fails(smaller) {
      if (runs >= runsMax) return undefined;
      runs += 1;
      const { violations, played: again } = await run(smaller);
      const [first] = violations;
      if (first?.kind !== kind || violationSignature(first.message) !== shape) return undefined;
      message = first.message;
      const { clients, voters } = again.knobs;
      if (runs > 1)
        note?.({
          runs,
          faults: again.faults?.length ?? 0,
          clients: clients.registers + clients.lists + clients.bank + clients.watchers + clients.locks,
          voters,
        });
      // The replayed run is returned, because its fault list omits the faults that could not begin.
      return again;
    },
    faultsOf: ({ faults = [] }) => faults,
    withFaults: (of, faults) => ({ ...of, faults }),
    simpler: consensusSimParamSimplifiers.map((simpler) => (of) => {
      const knobs = simpler(of.knobs, of.faults ?? []);
      return knobs && { ...of, knobs };
    }),
  });
  return played && { kind, message, played, runs };
}

/** Strips names and numbers from a message, so that it identifies the kind of violation. */
export function violationSignature(message: string): string {
  const [first = ''] = message.split('\n');
  return first.replaceAll(/[a-z]*\d[\d.]*/g, '#').replaceAll(/(#,)+/g, '');
}

/** Each function simplifies one knob, or returns undefined if that knob is already simple. */
export const consensusSimParamSimplifiers: ((
  knobs: ConsensusSimParams,
  faults: readonly RecordedSimFault[],
) => ConsensusSimParams | undefined)[] = [
  (knobs, faults) => {
    const last = faults.at(-1);
    const safetyMs = Math.ceil((last?.atMs ?? 0) + 2 * (last?.lastsMs ?? 0) + 100);
    return safetyMs < knobs.safetyMs ? { ...knobs, safetyMs } : undefined;
  },
  ...(['registers', 'lists', 'bank', 'watchers', 'locks'] as const).flatMap((kind) =>
    [0, 1].map((count) => (knobs: ConsensusSimParams) => {
      const { clients } = knobs;
      return clients[kind] > count ? { ...knobs, clients: { ...clients, [kind]: count } } : undefined;
    }),
  ),
  (knobs) => (knobs.clients.padBytes > 0 ? { ...knobs, clients: { ...knobs.clients, padBytes: 0 } } : undefined),
  (knobs) => (knobs.voters > 1 ? { ...knobs, voters: knobs.voters - 1 } : undefined),
  (knobs) =>
    JSON.stringify(knobs.quality) === JSON.stringify(calmPeerNetworkQuality)
      ? undefined
      : { ...knobs, quality: calmPeerNetworkQuality },
  ...(['dropChance', 'duplicateChance', 'replayChance', 'tailChance'] as const).map(
    (key) => (knobs: ConsensusSimParams) =>
      knobs.quality[key] > 0 ? { ...knobs, quality: { ...knobs.quality, [key]: 0 } } : undefined,
  ),
  (knobs) =>
    knobs.clocks.driftPpm > 0 || knobs.clocks.wallOffsetMs > 0
      ? { ...knobs, clocks: { wallOffsetMs: 0, driftPpm: 0 } }
      : undefined,
  // The weights for random faults are removed, because they have no effect when a fault list is replayed.
  (knobs) => (Object.keys(knobs.weights).length > 0 ? { ...knobs, weights: {} } : undefined),
];
