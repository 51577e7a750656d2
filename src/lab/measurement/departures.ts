/**
 * Reports where a variant's runs departed from the configured conditions, as by an unplanned change of leader, and from
 * when. Pure.
 */
import { LEADER_FAULTS } from '#src/sim/fault-injector.ts';
import { generateTimedFaults } from './chance.ts';
import { hasDistances } from './nearness.ts';
import type { ExperimentRunOutcome, ExperimentWorld } from './experiment.ts';

const CEASED = {
  voters: 'fewer members voted than at the beginning',
  agentsVia: 'an agent was with another server than its own',
  actorsOn: "the actors were not where 'actorsOn' says",
};

export function describeDepartures(outcomes: readonly ExperimentRunOutcome[], world: ExperimentWorld): string[] {
  const all = outcomes.flatMap(({ adaptations }) => adaptations ?? []);
  // A timeout that nothing has put to the test is in no figure.
  const tested = outcomes.filter(({ values }) => world.faults.length > 0 || (values['elections'] ?? 0) > 0);
  const stretched = tested.flatMap(({ adaptations }) => (adaptations?.electionMs ? [adaptations.electionMs] : []));
  const longestMs = stretched.reduce((most, [, ms]) => Math.max(most, ms), 0);
  const early = all.reduce((sum, { earlyReturns = 0 }) => sum + earlyReturns, 0);
  const runs = (count: number): string => `in ${count} of ${outcomes.length} runs`;
  const since = (timesMs: number[], what: string): string | false =>
    timesMs.length > 0 &&
    `${runs(timesMs.length)} ${what}, at the earliest after ${timesMs.reduce((a, b) => Math.min(a, b)).toFixed(0)} ms`;
  return [
    since(
      outcomes.flatMap((one) => unaskedTakeoverMs(one, world) ?? []),
      `another member took over from ${world.leader}, which no fault had hit itself`,
    ),
    ...(['voters', 'agentsVia', 'actorsOn'] as const).map((field) =>
      since(
        // Where the file names no server and all are equally near, it does not matter which an agent has.
        field === 'agentsVia' && world.agentsVia === undefined && !hasDistances(world)
          ? []
          : all.flatMap(({ ceasedMs }) => ceasedMs?.[field] ?? []),
        CEASED[field],
      ),
    ),
    stretched.length > 0 &&
      `${runs(stretched.length)} members stretched the election timeout from ${stretched[0]![0]} to as much as ${longestMs} ms; 'timeoutStretchMax: 1' prevents that`,
    early > 0 && `crashed leaders that were back before there was a new one: ${early}; without 'for' they wait`,
  ].filter((note) => note !== false);
}

/** Returns when another member took over from the file's leader, unless a fault had hit that leader before. */
function unaskedTakeoverMs({ leaders = [], seed }: ExperimentRunOutcome, world: ExperimentWorld): number | undefined {
  const { leader } = world;
  const takenMs = leaders.find(([member, fromMs]) => fromMs > 0 && member !== leader)?.[1];
  if (leader === undefined || takenMs === undefined) return undefined;
  const wasHit = generateTimedFaults(world, seed).some(
    ({ atMs, kind, victims }) =>
      atMs <= takenMs &&
      (LEADER_FAULTS.includes(kind) || victims.some((one) => [leader, 'leader', 'all'].includes(one))),
  );
  return wasHit ? undefined : takenMs;
}
