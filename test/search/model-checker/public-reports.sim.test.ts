/** Situations that users have reported as github.com/kubernetes/kubernetes/issues/N, as stories. Each has a control. */
import test from 'ava';
import type { Pod } from '#src/api/objects/pod.ts';
import { storedObjectsOf } from '#src/search/model-checker/state.ts';
import { ACTOR_STORY_DEFAULTS, type ActorStory } from '#src/search/model-checker/story.ts';
import { applyStep, budgetWith, objectWith, taintStep } from './drawn-stories.ts';
import { modelOf, searchStory, workloadWith } from './support.ts';

const resultOf = async (story: Partial<ActorStory>, own?: (live: Pod[]) => boolean): Promise<string> => {
  const mine = ({ pods }: { pods: Pod[] }) =>
    own!(
      pods.filter(({ metadata, status }) => metadata.deletionTimestamp === undefined && status?.phase !== 'Succeeded'),
    );
  const loadModule = () => Promise.resolve({ default: { mine } });
  return (await searchStory({ ...story, ...(own && { invariants: 'mine' }) }, { loadModule })).result;
};
const tolerating = (tolerationSeconds?: number) => ({
  tolerations: [{ key: 'NoExecute', operator: 'Exists', effect: 'NoExecute', tolerationSeconds }],
});

test.serial('66385: to apply a manifest with replicas undoes what an autoscaler has done', async (t) => {
  const scaleTargetRef = { apiVersion: 'apps/v1', kind: 'Deployment', name: 'web' };
  const autoscaler = objectWith('autoscaling/v1', 'HorizontalPodAutoscaler', {
    scaleTargetRef,
    minReplicas: 2,
    maxReplicas: 3,
  });
  const storyWith = (spec: object) => ({
    setup: [workloadWith({ spec }), autoscaler],
    steps: [applyStep(workloadWith({ spec }))],
  });
  t.regex(await resultOf(storyWith({ replicas: 1 }), ({ length }) => length >= 2), /^mine: /);
  t.is(await resultOf(storyWith({}), ({ length }) => length >= 2), 'holds');
  t.is(await resultOf(storyWith({ replicas: 1 })), 'holds');
});

test.serial('66811: the budget of a single Pod stops a drain for good', async (t) => {
  const steps = [{ do: 'drain', target: 'Node/node-1' }] as const;
  const drain = (spec: object) => resultOf({ setup: [workloadWith({}), budgetWith(spec)], steps });
  t.regex(await drain({ minAvailable: 1 }), /^waits: the drain of Node\/node-1 cannot evict .* needs 1 healthy pods/);
  t.is(await drain({ maxUnavailable: 1 }), 'holds');
});

test.serial('58748: a Job that outlasts its interval meets the next one, unless that is forbidden', async (t) => {
  const template = { spec: { restartPolicy: 'Never', containers: [{ name: 'main', image: 'app:1' }] } };
  const run = (concurrencyPolicy: string) => {
    const spec = {
      schedule: '0 3 * * *',
      timeZone: 'Europe/Oslo',
      concurrencyPolicy,
      jobTemplate: { spec: { template } },
    };
    return resultOf({ setup: [objectWith('batch/v1', 'CronJob', spec)] }, ({ length }) => length <= 1);
  };
  t.regex(await run('Allow'), /^mine: /);
  t.is(await run('Forbid'), 'holds');
});

test.serial(
  '117520: a Pod that tolerates a taint for a while is evicted and scheduled again without end',
  async (t) => {
    const storyWith = (seconds?: number) => ({
      ...ACTOR_STORY_DEFAULTS,
      name: 'a taint',
      nodes: 1,
      setup: [workloadWith({ kind: 'StatefulSet', pod: tolerating(seconds) })],
      steps: [taintStep('Node/node-1', 'NoExecute')],
    });
    // The time differs in each round, so the graph has no cycle. The calm run before the search finds this.
    t.like((await modelOf(storyWith(5))).known?.broken, { rule: 'converges', cause: 'endless work' });
    t.is(await resultOf(storyWith()), 'holds');
  },
);

test.serial('90794: no eviction begins once the taint is gone', async (t) => {
  const setup = [objectWith('v1', 'Pod', { ...tolerating(5), containers: [{ name: 'main', image: 'app:1' }] })];
  const steps = [taintStep('Node/node-1', 'NoExecute'), taintStep('Node/node-1')];
  const { model } = await searchStory({ nodes: 1, setup, steps });
  /** Takes so many steps of the user before any time passes, and returns the Pods that are left in the end. */
  const podsAfter = async (count: number): Promise<number> => {
    let state = model.first;
    while (state.history.facts.told < count)
      state = await model.after(
        state,
        model.survey(state).steps.find(({ step }) => step.do !== 'pass-time')!,
      );
    return storedObjectsOf((await model.heal(state)).state, 'Pod').length;
  };
  t.deepEqual([await podsAfter(1), await podsAfter(2)], [0, 1]);
});
