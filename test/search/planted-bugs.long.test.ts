/** Tests that the simulator's search finds each planted bug, as `kontiki sim --search --mutants` does in one long run. */
import { setImmediate } from 'node:timers/promises';
import test from 'ava';
import { usedCpuSeconds } from '#src/cli/sim/search.ts';
import { loadSimWorld, SIM_SEARCH_WORLDS, simWorldsSupporting } from '#src/cli/sim/worlds.ts';
import { searchForPlantedBug } from '#src/lab/exhaustive/mutants.ts';
import { replaySimCase } from '#src/search/finding.ts';

const LIMITS = { seed: 1, seconds: 600, usedSeconds: usedCpuSeconds, between: () => setImmediate() };
/** A limit that docs/developers/simulator.md names. volumes.sim.test.ts finds this bug with chosen faults. */
const OUT_OF_REACH = 'flush-without-refused-write';

for (const mutation of new Set(Object.values(SIM_SEARCH_WORLDS).flatMap(({ mutations }) => mutations))) {
  if (mutation === OUT_OF_REACH) continue;
  const names = simWorldsSupporting({ mutation });
  test.serial(`${names[0]}: the search finds ${mutation}, by steps that pass without it`, async (t) => {
    const worlds = await Promise.all(names.map((name) => loadSimWorld(name, { mutation })));
    const finding = await searchForPlantedBug(worlds, LIMITS);
    t.truthy(finding, 'it was not found');
    t.is((await replaySimCase(await loadSimWorld(finding!.world, {}), finding!)).broken, undefined);
  });
}
