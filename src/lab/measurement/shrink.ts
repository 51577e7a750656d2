/**
 * Shrinks a failing run to the smallest run that still ends in the same way: fewer faults, a shorter time, fewer
 * requests, fewer members, a more reliable network. This works with any target. Safety runs are shrunk by
 * src/sim/consensus/run.ts.
 */
import { shrinkFailingCase } from '#src/sim/engine.ts';
import { generateTimedFaults } from './chance.ts';
import type { ExperimentRun, ExperimentRunOutcome, ExperimentWorld, FaultTimelineEntry } from './experiment.ts';
import type { ShrunkFailingRun } from './results.ts';

const RUNS_MAX = 60;

/** Returns the smallest run that still fails, or undefined if the failure cannot be reproduced. */
export async function shrinkFailingRun(
  run: ExperimentRun,
  play: (run: ExperimentRun) => Promise<ExperimentRunOutcome>,
  isOver: () => boolean,
): Promise<ShrunkFailingRun | undefined> {
  const first = await play(run);
  if (first.ending === 'measured') return undefined;
  const kind = kindOf(first);
  let outcome = first;
  let runs = 0;
  const world = await shrinkFailingCase<ExperimentWorld, FaultTimelineEntry>(spelledOut(run), {
    async fails(smaller) {
      if (runs >= RUNS_MAX || isOver()) return undefined;
      runs += 1;
      const found = await play({ ...run, world: smaller });
      if (found.ending !== first.ending || kindOf(found) !== kind) return undefined;
      outcome = found;
      return smaller;
    },
    faultsOf: ({ faults }) => faults,
    withFaults: (of, faults) => ({ ...of, faults }),
    simpler: SIMPLER.map((simpler) => (of) => {
      const next = simpler(of);
      return JSON.stringify(next) === JSON.stringify(of) ? undefined : next;
    }),
  });
  if (world === undefined) return undefined;
  const smaller = { ...run, world };
  return { message: outcome.why[0] ?? outcome.ending, story: storyOf(smaller, outcome), run: smaller };
}

const kindOf = ({ why }: ExperimentRunOutcome): string => why[0]?.split(':')[0] ?? '';

/** Expands the planned faults into one entry each, so that the shrinker can remove them individually. */
function spelledOut({ world, seed }: ExperimentRun): ExperimentWorld {
  const faults = generateTimedFaults(world, seed).map(
    ({ kind, victims, atMs, lastsMs, amount, awaitsSuccessor, staysDown, restarts }) => ({
      kinds: [kind],
      victims,
      atMs,
      lastsMs,
      amount,
      ...(awaitsSuccessor && { awaitsSuccessor }),
      ...(staysDown && { staysDown }),
      ...(restarts !== undefined && { restarts }),
    }),
  );
  return { ...world, faults };
}

const SIMPLER: ((world: ExperimentWorld) => ExperimentWorld)[] = [
  (world) => ({ ...world, durationMs: Math.max(100, Math.round(world.durationMs / 2)) }),
  ({ load, ...world }) => ({ ...world, load: { ...load, writesPerSecond: load.writesPerSecond / 2 } }),
  ({ load, ...world }) => ({ ...world, load: { ...load, readsPerSecond: load.readsPerSecond / 2 } }),
  ({ load, ...world }) => ({ ...world, load: { ...load, keys: 1, valueBytes: 0 } }),
  (world) =>
    world.load.groups === undefined
      ? world
      : { ...world, load: { ...world.load, groups: world.load.groups.slice(0, -1) } },
  (world) => (world.members > 1 ? { ...world, members: world.members - 1 } : world),
  ({ network, ...world }) => ({ ...world, network: { ...network, jitterMs: 0, loss: 0 } }),
];

function storyOf({ world }: ExperimentRun, outcome: ExperimentRunOutcome): string[] {
  const { writesPerSecond, readsPerSecond, clients, groups = [] } = world.load;
  return [
    `${world.members} members, ${writesPerSecond} writes and ${readsPerSecond} reads a second`,
    ...(clients === undefined ? [] : [`${clients.writers} writers and ${clients.readers} readers that wait`]),
    ...groups.map(({ name }) => `the clients of the group ${name}`),
    ...world.faults.map(
      ({ atMs = 0, kinds, victims, lastsMs, staysDown }) =>
        `${atMs.toFixed(0)} ms: ${kinds.join()} ${victims.join(', ')} for ${staysDown ? 'good' : `${lastsMs} ms`}`,
    ),
    ...outcome.why,
  ];
}
