/** The full graph judges the reduced one: both have the same stores, the same ends, the same violations and endless runs. */
import test, { type ExecutionContext } from 'ava';
import { loadActorsSimWorld } from '#src/lab/real/simulation/worlds.ts';
import { drawActorStory } from '#src/search/model-checker/draw.ts';
import { FAIR_CYCLE, type StoryModelOptions } from '#src/search/model-checker/model.ts';
import type { ObjectTable } from '#src/search/model-checker/objects.ts';
import { PLANTED_ACTOR_BUGS } from '#src/search/model-checker/planted-bugs.ts';
import { STORY_REDUCTIONS } from '#src/search/model-checker/reduction/reduction.ts';
import { type ActorStory, NO_ACTOR_FAULTS } from '#src/search/model-checker/story.ts';
import { replaySimCase } from '#src/search/finding.ts';
import { exploreStateGraph } from '#src/search/graph.ts';
import { createPrng } from '#src/sim/random.ts';
import { isLong } from '#test/sim/seeds.ts';
import { modelOf, SMALL_STORIES, storiesOf } from './support.ts';

const STORIES = storiesOf('reduced-graph.yaml');
const GENERATED = /-([a-z\d])\1{4}\b|[\da-f]{8}-0000-4000-8000-\d{12}|"10\.[\d.]+"|"resourceVersion":"\d+"/g;

/** Lists may be ordered by generated names, so they are sorted. */
const anonymous = (value: unknown): string =>
  JSON.stringify(value, (_, inner: unknown) =>
    Array.isArray(inner) ? inner.map(anonymous).sort().join().replaceAll('"', '') : inner,
  ).replace(GENERATED, '');

/** Returns all that guarantees can read in each state, with their violations, and whether the state is an end. */
async function survey(story: ActorStory, options: Partial<StoryModelOptions>, statesMax = 50_000) {
  const model = await modelOf({ ...story, accept: ['*'] }, options);
  const seen = new Set<string>();
  const texts = new Map<object, number>();
  const visit = model.visit.bind(model);
  const numberOf = (key: object, value: () => unknown): number =>
    texts.getOrInsertComputed(key, () => NUMBERS.getOrInsert(anonymous(value()), NUMBERS.size));
  const numberOfTable = (store: ObjectTable): number => numberOf(store, () => store.versions.map((one) => one.object));
  model.resetCounts = () => seen.clear();
  model.visit = (state) => {
    const found = visit(state);
    const { facts } = state.history;
    const history = numberOf(facts, () => ({ ...facts, faults: { ...facts.faults, leaderChanges: 0 } }));
    const isEnd = found.steps.every(({ process }) => process === undefined);
    const stores = state.lanes.map(({ store }) => numberOfTable(store));
    seen.add([history, isEnd, ...stores, ...found.accepted.map(({ cause }) => cause)].join());
    return found;
  };
  return { ...(await exploreStateGraph(model, { reducesAfter: 0, statesMax })), seen };
}
const NUMBERS = new Map<string, number>();

type Survey = Awaited<ReturnType<typeof survey>>;

/** A state that only leads to an end need not be kept, if that end has the same store. */
const lacking = (from: Survey, other: Survey): string[] =>
  [...from.seen.difference(other.seen)].filter((one) => !other.seen.has(one.replace('false', 'true')));

function assertSame(t: ExecutionContext, reduced: Survey, full: Survey): void {
  t.like(reduced, { isComplete: true, isReduced: true });
  t.like(full, { isComplete: true, isReduced: false });
  t.is(lacking(full, reduced).length, 0, 'the reduced graph lacks nothing');
  t.is(lacking(reduced, full).length, 0, 'the reduced graph invents nothing');
  t.log(`${reduced.states} states instead of ${full.states}`);
}

for (const story of STORIES)
  test.serial(`the reduced graph has the stores and the ends of the full one in ${story.name}`, async (t) => {
    t.timeout(300_000);
    const full = await survey(story, { reductions: [] });
    const alone = story === STORIES[0] ? STORY_REDUCTIONS.map((one) => [one]) : [];
    for (const reductions of [STORY_REDUCTIONS, ...alone]) {
      const reduced = await survey(story, { reductions });
      assertSame(t, reduced, full);
      t.true(reduced.states < full.states, `${reductions.join()} has left something out`);
    }
  });

test.serial('the reduced graph has the stores and the ends of the full one in drawn stories', async (t) => {
  t.timeout(3_600_000);
  let compared = 0;
  for (let seed = 1; seed <= (isLong ? 300 : 16); seed += 1) {
    const drawn = drawActorStory(createPrng(seed));
    const faults = Object.entries(drawn.faults).filter(([, count]) => count > 0);
    const [fault = 'leaderChanges'] = faults[seed % faults.length] ?? [];
    const text = JSON.stringify(drawn).replace(/("(?:replicas|completions)":)[3-9]/g, '$11');
    const story = { ...(JSON.parse(text) as ActorStory), faults: { ...NO_ACTOR_FAULTS, [fault]: 1 }, nodes: 2 };
    const small = { ...story, steps: story.steps.slice(0, 1 + (seed % 2)) };
    const full = await survey(small, { reductions: [] }, isLong ? 20_000 : 3000);
    if (!full.isComplete) continue;
    t.log(`seed ${seed}`);
    assertSame(t, await survey(small, {}), full);
    compared += 1;
  }
  t.true(compared >= 5, `only ${compared} stories were small enough`);
});

test.serial(
  'the search begins again when a controller chooses by name among Pods that differ, and only then',
  async (t) => {
    const countBeginnings = async (story: ActorStory): Promise<number> => {
      const model = await modelOf({ ...story, faults: NO_ACTOR_FAULTS }, { reductions: ['symmetry'] });
      let count = 0;
      model.resetCounts = () => void (count += 1);
      await exploreStateGraph(model, { reducesAfter: 0, statesMax: 3000 });
      return count;
    };
    t.is(await countBeginnings(STORIES[0]!), 1);
    t.is(await countBeginnings(STORIES.find(({ name }) => name.includes('chooses'))!), 2);
  },
);

const smallStory = (name: string): ActorStory => SMALL_STORIES.find((story) => story.name === name)!;

for (const [mutation, name, rule] of [
  ['rollout-does-not-wait', 'a rollout of two Pods', 'maxSurge'],
  ['replicaset-keeps-surplus', 'a rollout of two Pods', 'converges'],
  ['statefulset-reports-early', "a StatefulSet's rollout", 'status'],
  ['service-misses-pods', 'a Service', 'wakeUps'],
] as const)
  test.serial(`the reduced graph finds ${mutation}, by steps that replay in the full one`, async (t) => {
    const setup = smallStory(name);
    const model = await modelOf(setup, { bug: PLANTED_ACTOR_BUGS[mutation] });
    const { findings, isReduced } = await exploreStateGraph(model, { reducesAfter: 0 });
    const { steps, broken } = findings[0]!;
    t.deepEqual([isReduced, broken.rule], [true, rule]);
    t.like(await replaySimCase(loadActorsSimWorld({ mutation }, [setup]), { setup, steps }), { broken, skipped: 0 });
  });

for (const [title, flips] of [
  ['changes its status back and forth', true],
  ['writes the same status again and again', false],
] as const)
  test.serial(`a StatefulSet that ${title} is an endless run, although all its steps are merged`, async (t) => {
    const plant: NonNullable<StoryModelOptions['bug']>['plant'] = (kind) => ({
      ...kind,
      observe(key, failure) {
        const facts = kind.observe(key, failure);
        const { status = {} } = kind.object(key) as {
          status?: { updatedReplicas?: number; observedGeneration?: number };
        };
        if (facts === undefined || status.observedGeneration !== 2) return facts;
        return {
          ...facts,
          intents: [],
          status: { ...status, ...(flips && { updatedReplicas: status.updatedReplicas ? 0 : 1 }) },
        };
      },
    });
    const model = await modelOf({ ...smallStory("a StatefulSet's rollout"), accept: ['* of *'] }, { bug: { plant } });
    // The calm run has seen it too, and the search must not need that.
    model.known = undefined;
    const { findings } = await exploreStateGraph(model, { reducesAfter: 0, statesMax: 20_000 });
    t.is(findings[0]?.broken, FAIR_CYCLE);
  });
