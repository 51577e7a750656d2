/**
 * Runs each shipped experiment that has an `expect`, with the seeds from which the manual takes its figures
 * (docs/reference/experiments.md).
 */
import { readdirSync, readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import test from 'ava';
import { experimentKindOf } from '#src/lab/lab.ts';
import { loadExperimentFile } from '#src/lab/real/file.ts';
import { ExperimentRunner } from '#src/lab/real/simulation/player.ts';
import { ExperimentCampaign, worldAndVariantOf } from '#src/lab/measurement/campaign.ts';
import { checkExpectations, disqualifyingOutcome } from '#src/lab/measurement/results.ts';
import { arithmeticMean } from '#src/lab/measurement/statistics.ts';

const folder = fileURLToPath(new URL('../../cluster-config/experiments/', import.meta.url));
/** Experiments on controllers and applications have tests of their own. */
const files = readdirSync(folder, { recursive: true, encoding: 'utf8' })
  .filter(
    (path) =>
      path.endsWith('.yaml') &&
      !/^(operators|first-operator|reconcilers|controllers|applications|services|crash-states|clients|real-programs)\//.test(
        path,
      ),
  )
  .filter((path) => {
    const text = readFileSync(folder + path, 'utf8');
    return text.includes('\nexpect:') && experimentKindOf(text) === 'measurement';
  });

const SEEDS_BY_TIER = { consensus: 4, scheduler: 4, nodes: 2, federation: 1 };
const SEEDS_BY_FILE: Record<string, number> = { 'raft-figure-16.yaml': 12, 'incidents/half-a-partition.yaml': 10 };

for (const file of files)
  test.serial(`the experiment ${file} gives the figures that it expects`, async (t) => {
    t.timeout(1_800_000);
    const whole = await loadExperimentFile(folder + file);
    const count = SEEDS_BY_FILE[file] ?? SEEDS_BY_TIER[whole.world.tier];
    const experiment = { ...whole, safety: { ...whole.safety, count: 0 }, seeds: { ...whole.seeds, count } };
    const campaign = new ExperimentCampaign(experiment);
    const runner = new ExperimentRunner();
    for (let run = campaign.next(); run !== undefined; run = campaign.next()) campaign.done(await runner.play(run));
    const results = checkExpectations({ experiment, outcomes: campaign.sorted() });
    for (const { text } of results) t.log(text);
    t.deepEqual(
      experiment.variants.flatMap(({ name }) => disqualifyingOutcome(campaign, name)?.why ?? []),
      [],
    );
    t.deepEqual(
      results.filter(({ holds }) => !holds),
      [],
    );
  });

test.serial('a new leader of LeaseGuard answers the share of skewed reads that its authors give', async (t) => {
  t.timeout(600_000);
  const experiment = await loadExperimentFile(`${folder}published/skewed-lease-reads.yaml`);
  const offered = experiment.world.load.readsPerSecond;
  /** By seed: the first interval after the reads that had waited for a leader. All variants have the same election. */
  const starts = new Map<number, number>();
  for (const [at, published] of [0.905, 0.501, 0.068].entries()) {
    const rates: number[] = [];
    for (let seed = 1; seed <= SEEDS_BY_TIER.consensus; seed += 1) {
      const { throughput } = await new ExperimentRunner().play({
        ...worldAndVariantOf(experiment, experiment.variants[at]!),
        seed,
      });
      // Until 1.08 s, the inherited lease holds.
      const reads = throughput!.reads.slice(0, 90);
      const start = starts.getOrInsertComputed(seed, () => reads.findLastIndex((rate) => rate > 5 * offered) + 1);
      rates.push(...reads.slice(start));
    }
    const share = arithmeticMean(rates) / offered;
    t.log(share);
    t.true(Math.abs(share - published) < 0.05);
  }
});
