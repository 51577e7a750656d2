/** Each safeguard that is switched off in the production host has a counterexample, which can be saved and replayed. */
import { join } from 'node:path';
import test from 'ava';
import { readSavedSimulationCase } from '#src/lab/real/simulation/saved-case.ts';
import { loadSimWorld } from '#src/lab/real/simulation/worlds.ts';
import { describeSimCase, replaySimCase } from '#src/search/finding.ts';
import { PLANTED_HOST_BUGS } from '#src/search/worlds/host/world.ts';
import { searchSimWorldsByCoverage } from '#src/search/search.ts';

const LIMITS = { seed: 1, seconds: 1, usedSeconds: () => 0 };

for (const [mutation, safeguard] of Object.entries(PLANTED_HOST_BUGS))
  test.serial(`a sample finds ${mutation}, and its steps break nothing without it`, async (t) => {
    const world = await loadSimWorld('host', { mutation });
    const { finding } = await searchSimWorldsByCoverage([world], { ...LIMITS, setups: 60 });
    t.is(finding?.broken.rule, safeguard);
    t.is((await replaySimCase(await loadSimWorld('host', {}), finding!)).broken, undefined);
  });

test.serial('a saved case of the host replays to the same violation', async (t) => {
  const saved = await readSavedSimulationCase(join(import.meta.dirname, '../../fixtures/host-case-1.json'));
  const { lines } = await describeSimCase(await loadSimWorld(saved.world, saved.code), saved);
  t.regex(lines.join('\n'), /a request of term 1 arrives: create .*\n✘ fence: a write of term 1 is applied in term 2/);
});
