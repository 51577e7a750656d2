/**
 * Holds fixed what a measurement's file sets, such as the leader or the timers, by turning off the mechanisms that
 * would adapt it. What the file leaves out is as in production. Pure.
 */
import type { RaftRules } from '#src/consensus/raft/raft.ts';
import { createPrng } from '#src/sim/random.ts';
import type { ExperimentRun, ExperimentWorld, LabVariant } from '#src/lab/measurement/experiment.ts';
import { hasDistances } from '#src/lab/measurement/nearness.ts';

export const STALLING_FAULTS = /^(?:lossy|slow|hung|full)-/;

/** A file that makes its leader slow by a fault asks what Kontiki does about that. */
export function keepsSlowLeader({
  world: { leader, faults },
  variant,
}: Pick<ExperimentRun, 'world' | 'variant'>): boolean {
  const { slowLeader } = variant.settings;
  if (slowLeader !== undefined || leader === undefined) return slowLeader === 'stays';
  return !faults.some(
    ({ kinds, victims }) =>
      kinds.some((kind) => STALLING_FAULTS.test(kind)) &&
      victims.some((one) => [leader, 'leader', 'any', 'all'].includes(one)),
  );
}

/** A node alone would let three of four members vote, or five of seven. */
export function votersMaxOf({
  world: { members },
  variant,
}: Pick<ExperimentRun, 'world' | 'variant'>): number | undefined {
  const { voters = [1, 3, 5].includes(members) ? undefined : members } = variant.settings;
  return voters as number | undefined;
}

export const setsTimers = ({ settings }: Pick<LabVariant, 'settings'>): boolean =>
  'electionMs' in settings || 'heartbeatMs' in settings;

/** An idle leader would send fewer heartbeats, and the members would wait longer for it, than the settings say. */
export const withSteadyHeartbeats = (rules: Partial<RaftRules> | undefined): Partial<RaftRules> => ({
  rests: () => false,
  ...rules,
});

/** The founder of whole nodes would lead in every run, where an election chooses by chance. */
export function firstLeaderOf(world: ExperimentWorld, seed: number): string | undefined {
  if (world.leader !== undefined || !hasDistances(world)) return world.leader;
  return `n${createPrng(seed, 'lab/leader').below(world.members) + 1}`;
}
