/** Seeded tests of federations with workloads, running the real code of whole clusters in several sites. */
import { fileURLToPath } from 'node:url';
import test from 'ava';
import { loadExperimentFile } from '#src/lab/real/file.ts';
import { ExperimentRunner } from '#src/lab/real/simulation/player.ts';
import { runAsyncSimulation } from '#src/lab/real/simulation/event-loop.ts';
import { PLANTED_SITE_BUGS, type PlantedSiteBug, SITE_BUG_VIOLATION_KINDS } from '#src/sim/sites/planted-bugs.ts';
import { MultiSiteSimRun, runMultiSiteSimulation } from '#src/sim/sites/run.ts';
import { definitions } from '../../.build/generators/federation/definitions.ts';
import { isLong, seedsOf } from './seeds.ts';

const federationKinds = definitions();

test.serial(
  'a federation keeps all acknowledged edits when sites fail and return, and each planted bug is found',
  async (t) => {
    await runAsyncSimulation(async (settle) => {
      // Use one simulation for all checks, because startup takes most of the time. This seed runs quickly.
      const run = new MultiSiteSimRun({ seed: 4, rounds: 1, federationKinds, settle });
      await run.play();
      const { violations, story, edits } = run.result();
      t.deepEqual(violations, [], story.join('\n'));
      t.true(edits > 0);
      for (const mistake of Object.keys(PLANTED_SITE_BUGS) as PlantedSiteBug[]) {
        const kinds = (await run.violationsOf(mistake)).map(({ kind }) => kind);
        t.true(kinds.includes(SITE_BUG_VIOLATION_KINDS[mistake]), `${mistake}\n${story.join('\n')}`);
      }
    });
  },
);

if (isLong) {
  for (const [seed, title] of [
    [8_158_282, 'a scale that meets a 404 while the home is cut off is not reported as lost'],
    [20_270_131, "a StatefulSet's Pods beyond its share do not count as being in place"],
    [20_270_168, 'a cluster that returns keeps the replicas that a user has just added there'],
    [20_270_177, "a lost cluster's last report does not remove its replacements when it returns"],
  ] as const)
    test.serial(title, async (t) => {
      const { violations, story } = await runAsyncSimulation((settle) =>
        runMultiSiteSimulation({ seed, profile: 'hostile', federationKinds, settle }),
      );
      t.deepEqual(violations, [], story.join('\n'));
    });

  test.serial('federation simulations with further flaky and hostile seeds have no violation', async (t) => {
    for (let seed = 1; seed <= seedsOf(0.1); seed += 1) {
      const profile = seed % 2 === 0 ? 'flaky' : 'hostile';
      const { violations, story } = await runAsyncSimulation((settle) =>
        runMultiSiteSimulation({ seed, profile, federationKinds, settle }),
      );
      const again = `npm run -s kontiki -- sim --tier federation --seed ${seed} --profile ${profile}`;
      t.deepEqual(violations, [], `${again}\n${story.join('\n')}`);
    }
  });

  test.serial('an experiment measures how long replicas are missing after the loss of a site', async (t) => {
    const path = fileURLToPath(new URL('../../cluster-config/experiments/loss-of-a-site.yaml', import.meta.url));
    const { world, variants } = await loadExperimentFile(path);
    const worlds = new Set<string>();
    for (const variant of variants) {
      const { ending, why, samples, worldHash } = await new ExperimentRunner().play({ world, variant, seed: 1 });
      t.is(ending, 'measured', why.join());
      // Replicas that are packed into few clusters may not be on the lost site at all.
      const isSpread = variant.settings['replicaDivisionPreference'] === 'Weighted';
      const [replacedMs = 0] = samples['replacedMs'] ?? [];
      if (isSpread)
        t.true(replacedMs > Number(variant.settings['clusterGraceMs']), `${variant.name}: ${replacedMs} ms`);
      worlds.add(worldHash);
    }
    t.is(worlds.size, 1, 'all variants meet the same');
  });
}
