/** Whole runs that share their states are judged by the same runs played one by one from the start. */
import test from 'ava';
import { loadActorsSimWorld } from '#src/lab/real/simulation/worlds.ts';
import { searchByLevels } from '#src/lab/exhaustive/levels.ts';
import { describeExtent, whyTooShallow } from '#src/lab/exhaustive/extent.ts';
import { PLANTED_ACTOR_BUGS } from '#src/search/model-checker/planted-bugs.ts';
import { playDeviations } from '#src/search/model-checker/whole-runs/play.ts';
import { WholeRuns } from '#src/search/model-checker/whole-runs/whole-runs.ts';
import { replaySimCase } from '#src/search/finding.ts';
import { modelOf, SMALL_STORIES } from './support.ts';

const storyOf = (name: string) => SMALL_STORIES.find((one) => one.name === name)!;
const never = (): boolean => false;

test.serial('merging runs loses none of the states that they reach from the start', async (t) => {
  const model = await modelOf(storyOf("a StatefulSet's rollout"));
  const visit = model.visit.bind(model);
  const statesOf = async (runs: WholeRuns): Promise<Set<string>> => {
    const keys = new Set<string>();
    model.visit = (state) => {
      keys.add(model.keyOf(state));
      return visit(state);
    };
    for (let level = 0; level <= 2; level += 1) t.true(await runs.playLevel(never));
    t.is(runs.missedCount, 0);
    return keys;
  };
  const merged = await statesOf(new WholeRuns(model));
  const apart = await statesOf(new WholeRuns(model, { restart: () => Promise.resolve(model) }));
  t.true(merged.size > 100);
  t.is(merged.symmetricDifference(apart).size, 0);
});

test.serial('several players share the runs of a level, and play the same ones as one', async (t) => {
  const model = await modelOf(storyOf("a StatefulSet's rollout"));
  const countsOf = async (further: number): Promise<number[]> => {
    const counts = Array.from({ length: further + 1 }, () => 0);
    const [restart, ...others] = counts.map((_, at) => () => Promise.resolve(model).finally(() => (counts[at]! += 1)));
    const runs = new WholeRuns(model, { restart, furtherPlayers: () => Promise.resolve(others) });
    for (let level = 0; level <= 1; level += 1) t.true(await runs.playLevel(never));
    return [runs.runCount, Math.min(...counts)];
  };
  const [alone] = await countsOf(0);
  const [together, fewest = 0] = await countsOf(3);
  t.is(together, alone);
  t.true(fewest > 0);
});

test.serial('a finding has no needless fault, and comes back by its steps and by its deviations', async (t) => {
  const mutation = 'rollout-does-not-wait';
  const setup = storyOf('a rollout of two Pods');
  const model = await modelOf(setup, { bug: PLANTED_ACTOR_BUGS[mutation] });
  const { runs } = await searchByLevels(model, { depth: 'usual', isOver: never });
  const { steps, broken, deviations, causes } = runs.finding!;
  t.regex(causes.join('; '), /^the controller of ReplicaSet\/\S+ is slow \(from step \d+\)$/);
  t.like(await replaySimCase(loadActorsSimWorld({ mutation }, [setup]), { setup, steps }), { broken, skipped: 0 });
  t.like(await playDeviations(model, deviations), { finding: { broken, steps } });
  t.deepEqual(await playDeviations(model, []), { is: 'passed' });
});

test.serial(
  'a level that time cuts short is named, and a pass needs the first level and all that was asked for',
  async (t) => {
    const model = await modelOf(storyOf('a rollout of two Pods'));
    const cutAfter = (polls: number) => {
      let left = polls;
      return searchByLevels(model, { depth: 2, isOver: () => (left -= 1) < 0 });
    };
    t.regex(whyTooShallow(await cutAfter(5), 'usual')!, /^time ran out in the calm run/);
    t.regex(whyTooShallow(await cutAfter(200), 'usual')!, /^the calm run has no finding, but time ran out/);
    const cut = await cutAfter(3000);
    t.regex(
      describeExtent(cut),
      /^all \d+ runs with up to one deviation \(time ran out after \d+ runs with two deviations\)$/,
    );
    t.is(whyTooShallow(cut, 'usual'), undefined);
    for (const depth of ['all', 2] as const) t.regex(whyTooShallow(cut, depth)!, /--deviations 1 asks only for/);
  },
);
