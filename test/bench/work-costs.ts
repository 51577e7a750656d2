/**
 * `node test/bench/work-costs.ts` fits the costs of `work: fitted` (src/sim/work-costs.ts) to real nodes on this machine.
 * It keeps five members busy, and measures the processor time of the main threads for each write. It needs Linux.
 * All loads take turns on one cluster, since two clusters in a row differ by more than the smaller costs.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseExperimentText } from '#src/lab/real/file.ts';
import { runExperimentLocally } from '#src/lab/real/nodes/local.ts';
import { ExperimentRunner } from '#src/lab/real/simulation/player.ts';
import type { Experiment, ExperimentRunOutcome } from '#src/lab/measurement/experiment.ts';
import { FITTED_WORK_COSTS, type WorkCosts } from '#src/sim/work-costs.ts';
import { arithmeticMean } from '#src/lab/measurement/statistics.ts';

/** The first of the ports that the nodes take. */
const PORT = 27_443;
const CLIENTS = 16;
const SMALL_BYTES = 100;
/** Each write makes an object, and all of them must fit into one list at the end. */
const LARGE_BYTES = 5000;
/** The first half of the rounds is left out, because the nodes' code is still being compiled. */
const ROUNDS = 8;
const ROUND_SECONDS = 2;
/** The costs depend on each other, so all are fitted this often. */
const SWEEPS = 4;
const BISECTIONS = 7;
/** The share by which the fitted model may miss a figure that it was fitted to. */
const MISFIT_MAX = 0.2;

interface Load {
  members: number;
  valueBytes: number;
  clients?: number;
  readers?: number;
  /** True if the clients ask all members, and not only the leader. */
  isSpread?: boolean;
}

/** With three members, messages are too small a part of the work to be told from noise. */
const WRITES: Load = { members: 5, valueBytes: SMALL_BYTES };
export const LOADS = {
  writes: WRITES,
  single: { ...WRITES, clients: 1 },
  large: { ...WRITES, valueBytes: LARGE_BYTES },
  reads: { ...WRITES, readers: CLIENTS - 1 },
  spread: { ...WRITES, readers: 7, isSpread: true },
} satisfies Record<string, Load>;

/**
 * Each cost is fitted to the figure that depends on it most, up to `shareMax` of the leader's work for a write. Messages need
 * clients at all members, which forward each request: a leader with its own clients batches messages, whatever they cost.
 * A single client shows the cost of a turn, since nothing is batched.
 */
const FITS = [
  { cost: 'requestMs', load: 'writes', figure: 'mostMs', shareMax: 1 },
  { cost: 'kilobyteMs', load: 'large', figure: 'mostMs', shareMax: 0.1 },
  { cost: 'applyMs', load: 'writes', figure: 'leastMs', shareMax: 1 },
  { cost: 'turnMs', load: 'single', figure: 'leastMs', shareMax: 1 },
  { cost: 'readMs', load: 'reads', figure: 'mostMs', shareMax: 1 },
  { cost: 'messageMs', load: 'spread', figure: 'mostMs', shareMax: 0.5 },
] as const;

/** The processor time of the busiest and of the least busy member for each write. */
interface Work {
  mostMs: number;
  leastMs: number;
}

function experimentOf(
  { members, valueBytes, clients = CLIENTS, readers = 0, isSpread }: Load,
  seconds: number,
): Experiment {
  const load = { writers: clients - readers, readers, valueBytes, via: isSpread ? 'all' : 'n1' };
  return parseExperimentText(
    'work.yaml',
    JSON.stringify({ members, leader: 'n1', load, warmup: '200ms', duration: `${seconds}s` }),
  );
}

function workOf({ values, why }: ExperimentRunOutcome): Work {
  const { workPerWriteMs: mostMs, leastWorkPerWriteMs: leastMs } = values;
  if (mostMs === undefined || leastMs === undefined) throw new Error(`nothing was measured: ${why.join('; ')}`);
  return { mostMs, leastMs };
}

/** Plays the loads in turns on one cluster, and returns the mean work of each in the later half of the rounds. */
export async function realWorkOf<Name extends string>(loads: Record<Name, Load>): Promise<Record<Name, Work>> {
  const folder = mkdtempSync(join(tmpdir(), 'kontiki-work-'));
  try {
    const all = Object.values<Load>(loads).map((load) => experimentOf(load, ROUND_SECONDS));
    const outcomes = await runExperimentLocally(
      { ...all[0]!, seeds: { first: 0, count: ROUNDS * all.length } },
      {
        data: join(folder, 'cluster'),
        port: PORT,
        note: () => undefined,
        loadOf: ({ seed }) => all[seed % all.length]!.world.load,
      },
    );
    const means = Object.keys(loads).map((load, at) => {
      const works = outcomes
        .filter(({ seed }) => seed % all.length === at)
        .map(workOf)
        .slice(ROUNDS / 2);
      const mean = (name: keyof Work): number => arithmeticMean(works.map((work) => work[name]));
      return [load, { mostMs: mean('mostMs'), leastMs: mean('leastMs') }];
    });
    return Object.fromEntries(means) as Record<Name, Work>;
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}

export async function simulatedWorkOf(load: Load, work: WorkCosts): Promise<Work> {
  const { world, variants } = experimentOf(load, 0.5);
  return workOf(await new ExperimentRunner().play({ world: { ...world, work }, variant: variants[0]!, seed: 1 }));
}

export async function fitWorkCosts(real: Record<keyof typeof LOADS, Work>): Promise<typeof FITTED_WORK_COSTS> {
  const costs = { ...FITTED_WORK_COSTS };
  const misfitOf = async ({ load, figure }: (typeof FITS)[number]): Promise<number> =>
    (await simulatedWorkOf(LOADS[load], costs))[figure] / real[load][figure] - 1;
  for (let sweep = 0; sweep < SWEEPS; sweep += 1)
    for (const fit of FITS) {
      const rangeMs = fit.shareMax * real.writes.mostMs;
      costs[fit.cost] = rangeMs / 2;
      for (let step = 1; step <= BISECTIONS; step += 1)
        costs[fit.cost] -= (Math.sign(await misfitOf(fit)) * rangeMs) / 2 ** (step + 1);
    }
  for (const fit of FITS)
    if (Math.abs(await misfitOf(fit)) > MISFIT_MAX)
      throw new Error(`no ${fit.cost} fits the work ${JSON.stringify(real)}; measure again on a quiet machine`);
  return costs;
}

if (import.meta.main) {
  const costs = await fitWorkCosts(await realWorkOf(LOADS));
  for (const { cost } of FITS)
    console.log(`  ${cost}: ${costs[cost].toPrecision(2)}, // shipped: ${FITTED_WORK_COSTS[cost]}`);
}
