/** Each guarantee of idle states finds a controller that misreads its field. */
import test from 'ava';
import { readBuiltInStories } from '#src/lab/real/simulation/actor-stories.ts';
import { STORY_GUARANTEES } from '#src/search/model-checker/checks.ts';
import type { PlantedActorBug } from '#src/search/model-checker/planted-bugs.ts';
import { findByWholeRuns, withBystander } from './distractions.ts';
import { searchStory } from './support.ts';

const STORIES = readBuiltInStories();
const storyOf = (name: string) => STORIES.find((one) => one.name === name)!;

const MISTAKES: [rule: string, story: string, kind: string, spec: object][] = [
  ['counts', 'other ordinals', 'StatefulSet', { minReadySeconds: 60 }],
  ['conditions', 'a cordon', 'Node', { unschedulable: false }],
  ['revisionHistoryLimit', "a StatefulSet's history", 'StatefulSet', { revisionHistoryLimit: 0 }],
  ['revisionHistoryLimit', "a DaemonSet's history", 'DaemonSet', { revisionHistoryLimit: 5 }],
  ['paused', 'a pause that stops the deadline', 'Deployment', { paused: false }],
  ['progressDeadlineSeconds', 'a stuck rollout that is undone', 'Deployment', { progressDeadlineSeconds: 60 }],
  ['onDelete', 'OnDelete', 'StatefulSet', { updateStrategy: { type: 'RollingUpdate' } }],
  ['identity', 'other ordinals', 'StatefulSet', { serviceName: 'other' }],
  ['suspend', 'a suspended Job', 'Job', { suspend: false }],
  ['activeDeadlineSeconds', 'a deadline', 'Job', { activeDeadlineSeconds: 10 }],
  ['ttlSecondsAfterFinished', 'a finished Job that expires', 'Job', { ttlSecondsAfterFinished: 10 }],
  ['indexes', 'fewer indexes', 'Job', { completions: 2, parallelism: 2 }],
  ['failures', 'an exit code that fails the Job', 'Job', { podFailurePolicy: undefined }],
  ['backoffLimitPerIndex', 'a retry for each index', 'Job', { backoffLimitPerIndex: 0 }],
  ['successPolicy', 'success policies', 'Job', { successPolicy: { rules: [{ succeededCount: 1 }] } }],
  ['podReplacementPolicy', 'a Pod that is replaced while it terminates', 'Job', { podReplacementPolicy: 'Failed' }],
  ['endpointFields', 'named ports', 'Service', { ports: [{ port: 80, targetPort: 80, protocol: 'TCP' }] }],
  ['trafficDistribution', 'hints for zones and nodes', 'Service', { trafficDistribution: undefined }],
  ['tolerations', 'a taint that evicts', 'Pod', { tolerations: [] }],
];
for (const [rule, name, kind, spec] of MISTAKES)
  test.serial(`${rule} finds a controller that reads ${JSON.stringify(spec)} in ${name}`, async (t) => {
    const bug: PlantedActorBug = {
      misread: (one) => (one.kind === kind ? { ...one, spec: { ...(one as { spec?: object }).spec, ...spec } } : one),
    };
    const waive = ['waits', ...STORY_GUARANTEES.map((one) => one.name)].filter((other) => other !== rule);
    t.regex((await searchStory({ ...storyOf(name), waive }, { bug })).result, new RegExp(`^${rule}: `));
    t.regex(await findByWholeRuns(withBystander({ ...storyOf(name), waive }), bug), new RegExp(`^${rule}: `));
  });

test.serial("a user's invariant keeps its name when a later release has a guarantee of that name", async (t) => {
  const loadModule = () => Promise.resolve({ default: { counts: () => 'mine is asked' } });
  const { result, model } = await searchStory({ ...storyOf('a cordon'), invariants: 'mine.js' }, { loadModule });
  t.is(result, 'counts: mine is asked');
  t.regex([...model.tally.notes].join(), /'counts' replaces the built-in guarantee/);
});
