/** Runs the scenarios on Kontiki in virtual time, and compares them with recordings from a real Kubernetes. */
import test from 'ava';
import { readRecordings } from './recordings.ts';
import { playStory, reportOf, STORIES } from './stories.ts';
import { virtualCluster } from './virtual-cluster.ts';

const recordings = readRecordings();

for (const [name, story] of Object.entries(STORIES)) {
  test.serial(`the scenario ${name} gives the same results as recorded on Kubernetes`, async (t) => {
    const { cluster, run } = await virtualCluster();
    const steps = await run(
      playStory(name, story, { ours: cluster, real: recordings[name] ?? {}, namespace: 'story12345o' }),
    );
    t.deepEqual(reportOf(steps), []);
  });
}
