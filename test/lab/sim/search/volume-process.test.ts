/**
 * Tests that the simulator's search over real volume processes finds no violation in the current code, and that its
 * runs replay.
 */
import test from 'ava';
import { createSimHost } from '#src/cli/sim/event-loop.ts';
import { createPrng } from '#src/lab/sim/random.ts';
import { replaySimCase } from '#src/lab/sim/search/finding.ts';
import { createVolumeProcessSimWorld } from '#src/lab/sim/volumes/process/run.ts';
import {
  VOLUME_SCENARIO_NAMES,
  type VolumeProcessSimSetup,
  type VolumeProcessSimStep,
} from '#src/lab/sim/volumes/process/setup.ts';

const SETUP: VolumeProcessSimSetup = {
  kind: 'process',
  seed: 1,
  nodes: 3,
  agents: 1,
  copies: 2,
  regions: 2,
  load: 'mixed',
  hasFixedPorts: true,
  faults: [],
  actions: [],
};

for (const story of VOLUME_SCENARIO_NAMES)
  test.serial(`the simulated volume process scenario ${story} violates no guarantee`, async (t) => {
    const { broken } = await replaySimCase(createVolumeProcessSimWorld(createSimHost), {
      setup: SETUP,
      steps: [{ do: 'story', story }],
    });
    t.is(broken, undefined);
  });

test.serial(
  'a random walk of the volume processes with faults breaks no guarantee, and replays to the same events',
  async (t) => {
    const found: string[] = [];
    const replayed: string[] = [];
    const world = createVolumeProcessSimWorld(createSimHost, (line) => found.push(line));
    const prng = createPrng(3);
    const setup = world.drawSetup(prng);
    const run = await world.begin(setup, () => undefined);
    const steps: VolumeProcessSimStep[] = [];
    for (const step of run.walk(prng)) if (await run.take(step)) steps.push(step);
    run.close?.();
    t.is(run.broken, undefined);
    t.true(found.some((line) => line.includes('fault: ')));
    await replaySimCase(
      createVolumeProcessSimWorld(createSimHost, (line) => replayed.push(line)),
      { setup, steps },
    );
    const events = (lines: string[]): string[] => lines.filter((line) => !line.includes(' step: '));
    t.deepEqual(events(replayed), events(found));
  },
);
