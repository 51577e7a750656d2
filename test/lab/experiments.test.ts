/** The experiments that come with the program: each is read, and played in a short form that ends as it says. */
import { readdirSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import test from 'ava';
import { experimentFrom } from '#src/cli/lab/file.ts';
import { Player } from '#src/cli/lab/player.ts';
import { Campaign } from '#src/lab/campaign.ts';
import type { World } from '#src/lab/experiment.ts';
import { verdictOn } from '#src/lab/results.ts';

const folder = fileURLToPath(new URL('../../cluster-config/experiments/', import.meta.url));
/** Experiments on controllers have tests of their own. */
const files = readdirSync(folder, { recursive: true, encoding: 'utf8' }).filter(
  (path) => path.endsWith('.yaml') && !/^(operators|first-operator|controllers)\//.test(path),
);
/** What shows something wrong does so here, too. */
const VERDICTS: Record<string, Record<string, string>> = {
  'wrong-on-purpose.yaml': { 'trusting-leader': 'unsafe' },
};
const DURATION_MS_MAX = 1500;

for (const file of files)
  test.serial(`${file} runs`, async (t) => {
    const whole = await experimentFrom(`${folder}${file}`);
    const { world, safety, seeds } = whole;
    // Clusters take some seconds of the processor to find together: `npm run test:long` plays them (test/lab/sim/sites.test.ts).
    if (world.tier === 'federation') {
      t.true(whole.variants.length > 1);
      return;
    }
    // Whole nodes take a second of the processor each: one variant shows that the file plays.
    const inShort = (one: World): World => ({ ...one, durationMs: Math.min(DURATION_MS_MAX, one.durationMs) });
    const variants = (world.tier === 'nodes' ? whole.variants.slice(-1) : whole.variants).map((variant) =>
      variant.world === undefined ? variant : { ...variant, world: inShort(variant.world) },
    );
    const campaign = new Campaign({
      ...whole,
      variants,
      world: inShort(world),
      safety: { ...safety, count: 0 },
      seeds: { ...seeds, count: 1 },
    });
    const player = new Player();
    for (let run = campaign.next(); run !== undefined; run = campaign.next()) campaign.done(await player.play(run));
    for (const { name } of variants) {
      const verdict = verdictOn(campaign, name);
      t.is(verdict?.ending as string | undefined, VERDICTS[file]?.[name], verdict?.why.join());
    }
  });
