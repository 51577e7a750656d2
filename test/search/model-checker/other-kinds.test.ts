/** Visits every state of the small stories about Services, StatefulSets, Jobs and Nodes. */
import test from 'ava';
import { assertHolds, patchStep, searchStory, SMALL_STORIES, workloadWith } from './support.ts';

for (const story of SMALL_STORIES.slice(3))
  test.serial(`every guarantee holds in all states of ${story.name}`, (t) => assertHolds(t, story));

test.serial('a DaemonSet whose rollout is undone is not rolled out while its Pod terminates', async (t) => {
  const steps = ['app:2', 'app:1'].map((image) =>
    patchStep('DaemonSet/web', { spec: { template: { spec: { containers: [{ name: 'main', image }] } } } }),
  );
  t.is((await searchStory({ setup: [workloadWith({ kind: 'DaemonSet' })], steps, nodes: 1 })).result, 'holds');
});
