/** The reductions of the search lose no content of the store, and add none. */
import test from 'ava';
import type { StoryModel } from '#src/search/model-checker/model.ts';
import type { ActorsState } from '#src/search/model-checker/state.ts';
import { essenceOf, modelOf, storiesOf } from './support.ts';

const storeOf = ({ lanes }: ActorsState): string =>
  lanes
    .flatMap(({ store }) => store.versions.map(({ object }) => essenceOf(object)))
    .sort()
    .join(', ');

/** Returns the number of states, and each change of the store that some step makes. */
async function explore(model: StoryModel): Promise<{ states: number; changes: string[] }> {
  const states = new Map([[model.keyOf(model.first), model.first]]);
  const changes = new Set<string>();
  for (const state of states.values()) {
    const from = storeOf(state);
    for (const { to } of (await model.expand(state)).edges) {
      if (storeOf(to) !== from) changes.add(`${from} → ${storeOf(to)}`);
      if (!states.has(model.keyOf(to))) states.set(model.keyOf(to), to);
    }
  }
  return { states: states.size, changes: [...changes].sort() };
}

for (const story of storiesOf('tiny.yaml'))
  test.serial(`the store changes in the same ways with and without the reductions in ${story.name}`, async (t) => {
    t.timeout(300_000);
    const reduced = await explore(await modelOf(story));
    const whole = await explore(await modelOf(story, { isReduced: false }));
    t.deepEqual(reduced.changes, whole.changes);
    t.true(reduced.changes.length > 10);
    t.true(whole.states > reduced.states, 'the reductions were off');
    t.log(`${reduced.states} states instead of ${whole.states}`);
  });
