/** The law of distractions.ts with a user's own limits: the default depth, and a time that a large bystander uses up. */
import test from 'ava';
import type { KubeObject } from '#src/api/object.ts';
import { searchStory } from '#src/lab/exhaustive/exhaustive.ts';
import { loadActorsSimWorld } from '#src/lab/real/simulation/worlds.ts';
import { NO_ACTOR_FAULTS } from '#src/search/model-checker/story.ts';
import { SMALL_STORIES } from './support.ts';

/** The search asks for the time once a step, so this makes its limit a count, which every machine reaches at the same run. */
const STEPS_A_SECOND = 700;
const labels = { app: 'large' };
const LARGE = [
  {
    apiVersion: 'apps/v1',
    kind: 'StatefulSet',
    metadata: { name: 'large' },
    spec: {
      replicas: 2,
      selector: { matchLabels: labels },
      template: { metadata: { labels }, spec: { containers: [{ name: 'main', image: 'large:1' }] } },
    },
  },
  { apiVersion: 'v1', kind: 'Service', metadata: { name: 'large' }, spec: { selector: labels, ports: [{ port: 80 }] } },
];

function searchBesideLarge(crashes: number) {
  const small = SMALL_STORIES.find(({ name }) => name === 'a rollout of two Pods')!;
  const steps = [{ do: 'image', target: 'StatefulSet/large', to: 'large:2' } as const, ...small.steps];
  const story = {
    ...small,
    steps,
    needsAllStates: false,
    setup: [...small.setup, ...(LARGE as KubeObject[])],
    faults: { ...NO_ACTOR_FAULTS, crashes },
    invariants: `${import.meta.dirname}/web-stays-ready.mjs`,
  };
  let count = 0;
  return searchStory(loadActorsSimWorld({}, [story]), story, {
    depth: 'usual',
    seconds: 60,
    usedSeconds: () => (count += 1) / STEPS_A_SECOND,
    save: () => Promise.resolve(''),
  });
}

test.serial('a violation that needs two crashes is found although a bystander has used up the time', async (t) => {
  const { extent, findings = [] } = await searchBesideLarge(2);
  t.regex(extent, /runs with up to one deviation/);
  t.regex(
    findings[0]?.lines?.join('\n') ?? '',
    /^in the story with only Deployment\/\w+:\ndeviations: .*crash.*; .*crash/,
  );
});

test.serial('with one crash, the parts of the story have no finding', async (t) => {
  const { findings, doubts, notes = [] } = await searchBesideLarge(1);
  t.deepEqual([findings, doubts], [[], []]);
  t.regex(notes.join('\n'), /two deviations were also tried with: only Deployment/);
});
