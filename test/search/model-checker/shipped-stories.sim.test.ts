/** The built-in stories hold and reach their guarantees, and no guarantee blames a sound story of another shape. */
import test from 'ava';
import { readBuiltInStories } from '#src/lab/real/simulation/actor-stories.ts';
import { StoryRun } from '#src/search/model-checker/run.ts';
import { exploreStateGraph } from '#src/search/graph.ts';
import { createPrng } from '#src/sim/random.ts';
import { modelOf, SMALL_STORIES, storiesOf } from './support.ts';
import { varyStory } from './varied-stories.ts';

/** The quick tests have the small ones. */
const STORIES = readBuiltInStories().slice(SMALL_STORIES.length);

for (const story of [...STORIES, ...storiesOf('unusual.yaml')])
  test.serial(`every guarantee holds in all states of ${story.name}`, async (t) => {
    const model = await modelOf(story);
    const { findings, isComplete } = await exploreStateGraph(model);
    t.is(findings[0]?.broken.message, undefined);
    t.true(isComplete);
    const unapplied = model.tally.checks().filter(({ isRequired, applied }) => isRequired && applied === 0);
    t.deepEqual([...unapplied, ...model.tally.doubts()], []);
  });

// A Job that expires may be gone before its edit. Without its last steps, a story need not converge.
for (const story of STORIES.filter(
  ({ require }) => require !== undefined && !require.includes('ttlSecondsAfterFinished'),
))
  test.serial(`no guarantee blames other edits and faults in ${story.name}`, async (t) => {
    const prng = createPrng(1, story.name);
    const model = await modelOf({ ...varyStory(story, prng), waive: [...story.waive, 'converges', 'waits'] });
    for (let walks = 0; walks < 3; walks += 1) {
      const run = new StoryRun(model);
      for (const step of run.walk(prng)) if (run.broken === undefined) await run.take(step);
      t.is(run.broken, undefined);
    }
  });
