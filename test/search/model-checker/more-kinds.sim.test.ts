/** The shipped stories of DaemonSets, budgets, CronJobs, autoscalers and volumes hold, and find a controller that gets a field wrong. */
import test from 'ava';
import type { KubeObject } from '#src/api/object.ts';
import { readActorStories, shippedStoriesPath } from '#src/lab/real/simulation/actor-stories.ts';
import type { PlantedActorBug } from '#src/search/model-checker/planted-bugs.ts';
import { findByWholeRuns, withBystander } from './distractions.ts';
import { searchStory } from './support.ts';

const STORIES = ['daemon-sets', 'budgets', 'cron-jobs', 'autoscalers', 'volumes']
  .flatMap((name) => readActorStories(shippedStoriesPath(`${name}.yaml`)))
  .map((story) => ({ lag: Infinity, ...story }));

for (const story of STORIES)
  test.serial(`${story.name}: no guarantee is broken, and the required ones apply`, async (t) => {
    const { result, model } = await searchStory(story);
    t.is(result, 'holds');
    t.deepEqual(
      model.tally.checks().filter(({ isRequired, applied }) => isRequired && applied === 0),
      [],
    );
  });

const misreading = (kind: string, spec: object): PlantedActorBug => ({
  misread: (object): KubeObject =>
    object.kind === kind
      ? ({ ...object, spec: { ...(object as { spec?: object }).spec, ...spec } } as KubeObject)
      : object,
});
const deaf = (name: string, ignores: 'Node' | 'Pod' | 'Job'): PlantedActorBug => ({
  plant: (kind) => (kind.kind === name ? { ...kind, ignores } : kind),
});
const rolling = (rollingUpdate: object) => misreading('DaemonSet', { updateStrategy: { rollingUpdate } });
const autoscaler = (spec: object) => misreading('HorizontalPodAutoscaler', spec);
const policies = [{ type: 'Pods', value: 4, periodSeconds: 15 }];
const cpu = (averageUtilization: number) => ({
  metrics: [{ type: 'Resource', resource: { name: 'cpu', target: { type: 'Utilization', averageUtilization } } }],
});

const MISTAKES: [story: string, bug: PlantedActorBug, finding: RegExp][] = [
  ["DaemonSet's rollout", rolling({ maxUnavailable: 2 }), /^maxUnavailable: .* on 2 of 2 nodes/],
  ["DaemonSet's rollout", rolling({ maxSurge: 1 }), /^maxSurge: .*no maxSurge/],
  [
    "DaemonSet's rollout",
    misreading('DaemonSet', { updateStrategy: { type: 'OnDelete' } }),
    /^converges: .*up to date/,
  ],
  ['surges', rolling({ maxSurge: 2 }), /^maxSurge: .* on 2 nodes/],
  ['surges', misreading('DaemonSet', { minReadySeconds: 0 }), /^minReadySeconds: /],
  ['OnDelete', rolling({ maxUnavailable: 1 }), /^maxUnavailable: /],
  ['labels and taints', deaf('DaemonSet', 'Node'), /^wakeUps: DaemonSet/],
  ['follows its workload', deaf('PodDisruptionBudget', 'Pod'), /^wakeUps: PodDisruptionBudget/],
  ['follows its workload', misreading('PodDisruptionBudget', { minAvailable: '100%' }), /^converges: .*allows 0/],
  ['Forbid', misreading('CronJob', { concurrencyPolicy: 'Allow' }), /^concurrencyPolicy: .*Forbid/],
  ['Forbid', misreading('CronJob', { successfulJobsHistoryLimit: 2 }), /^historyLimit: .*keeps 2/],
  ['Forbid', misreading('CronJob', { successfulJobsHistoryLimit: 0 }), /^historyLimit: .*last successful/],
  ['Forbid', misreading('CronJob', { suspend: true }), /^converges: .*has not run/],
  ['Forbid', deaf('CronJob', 'Job'), /^wakeUps: CronJob/],
  ['Replace', misreading('CronJob', { concurrencyPolicy: 'Allow' }), /^concurrencyPolicy: .*Replace/],
  ['resumed', misreading('CronJob', { suspend: false }), /^schedule: .*suspended/],
  ['comes and goes', autoscaler({ maxReplicas: 3 }), /^replicaRange: .*to 3/],
  ['comes and goes', autoscaler(cpu(200)), /^converges: .*at 1, where its load needs 3/],
  ['comes and goes', autoscaler(cpu(10)), /^converges: .*at 2, where its load needs 1/],
  [
    'comes and goes',
    autoscaler({ behavior: { scaleUp: { policies }, scaleDown: { policies, stabilizationWindowSeconds: 0 } } }),
    /^stabilization: /,
  ],
  [
    'one volume',
    misreading('PersistentVolumeClaim', { resources: { requests: { storage: '1Gi' } } }),
    /^binding: .*large/,
  ],
];
for (const [title, bug, finding] of MISTAKES)
  test.serial(`the story '${title}' finds ${finding.source}`, async (t) => {
    const story = STORIES.find(({ name }) => name.includes(title))!;
    t.regex((await searchStory(story, { bug })).result, finding);
    t.regex(await findByWholeRuns(withBystander(story), bug), finding);
  });
