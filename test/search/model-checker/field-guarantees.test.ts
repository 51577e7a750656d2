/** The shipped stories of single fields hold, and each finds a controller that gets its field wrong. */
import test from 'ava';
import { readActorStories, shippedStoriesPath } from '#src/lab/real/simulation/actor-stories.ts';
import type { PlantedActorBug } from '#src/search/model-checker/planted-bugs.ts';
import type { ActorStory } from '#src/search/model-checker/story.ts';
import { findByWholeRuns, withBystander } from './distractions.ts';
import { patchStep, searchStory } from './support.ts';

const STORIES = readActorStories(shippedStoriesPath('fields.yaml'));
const storyOf = (rule: string): ActorStory => STORIES.find(({ require }) => require?.includes(rule))!;

const misreading = (kind: string, spec: object): PlantedActorBug => ({
  misread: (object) =>
    object.kind === kind ? { ...object, spec: { ...(object as { spec?: object }).spec, ...spec } } : object,
});
const countsReadyAsAvailable: PlantedActorBug = {
  misread(object) {
    const { status } = object as { status?: { readyReplicas?: number } };
    return object.kind === 'ReplicaSet'
      ? { ...object, status: { ...status, availableReplicas: status?.readyReplicas ?? 0 } }
      : object;
  },
};

for (const story of STORIES)
  test.serial(`${story.name} holds, and reaches its guarantee`, async (t) => {
    const { result, model } = await searchStory(story);
    t.is(result, 'holds');
    const idle = model.tally.checks().filter(({ isRequired, applied }) => isRequired && applied === 0);
    t.deepEqual(idle, []);
  });

const MISTAKES: [rule: string, message: RegExp, bug: PlantedActorBug, fields?: Partial<ActorStory>][] = [
  ['terminating', /as a ready endpoint/, misreading('Service', { publishNotReadyAddresses: true })],
  [
    'claims',
    /retention policy/,
    misreading('StatefulSet', { persistentVolumeClaimRetentionPolicy: { whenDeleted: 'Delete' } }),
    { steps: [{ do: 'delete', target: 'StatefulSet/db' }] },
  ],
  ['partition', /has updated db-0/, misreading('StatefulSet', { updateStrategy: { rollingUpdate: { partition: 0 } } })],
  ['order', /db-0 is not ready/, misreading('StatefulSet', { podManagementPolicy: 'Parallel' })],
  ['minReadySeconds', /0 Pods ready for 10 s/, countsReadyAsAvailable, { waive: ['converges', 'wakeUps'] }],
  ['backoffLimit', /gives up after 1 failed Pod/, misreading('Job', { backoffLimit: 0 })],
  ['backoffLimit', /has not failed after 2/, misreading('Job', { backoffLimit: 2 }), { waive: ['failures'] }],
  [
    'selector',
    /has not adopted stray/,
    { lifecycle: { ReplicaSet: { guards: { hasPodsToClaim: () => false } } } },
    { waive: ['converges'] },
  ],
];
for (const [rule, message, bug, fields] of MISTAKES)
  test.serial(`${rule} finds a mistake: ${message.source}`, async (t) => {
    const { result } = await searchStory({ ...storyOf(rule), ...fields }, { bug });
    t.regex(result, new RegExp(`^${rule}: .*${message.source}`));
    t.regex(await findByWholeRuns(withBystander({ ...storyOf(rule), ...fields }), bug), new RegExp(`^${rule}: `));
  });

test.serial('restartPolicy blames a Pod that has ended, unless its kubelet gives a reason', async (t) => {
  const resultWith = async (status: object): Promise<string> => {
    const step = { ...patchStep('Pod/stray', { status }), subresource: 'status' };
    return (await searchStory({ ...storyOf('selector'), steps: [step] })).result;
  };
  t.regex(await resultWith({ phase: 'Failed' }), /^restartPolicy: /);
  t.is(await resultWith({ phase: 'Failed', reason: 'DeadlineExceeded' }), 'holds');
});
