/** The stories on Kontiki in virtual time, compared with what a real Kubernetes showed when they were recorded. */
import test from 'ava';
import { readRecordings } from './recordings.ts';
import { playStory, reportOf, STORIES } from './stories.ts';
import { virtualCluster } from './virtual-cluster.ts';

const recordings = readRecordings();

for (const [name, story] of Object.entries(STORIES)) {
  test.serial(`${name} ends as in Kubernetes`, async (t) => {
    const { cluster, run } = await virtualCluster();
    const steps = await run(
      playStory(name, story, { ours: cluster, real: recordings[name] ?? {}, namespace: 'story12345o' }),
    );
    t.deepEqual(reportOf(steps), []);
  });
}
