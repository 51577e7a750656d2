/** Stories and searches for the tests of the world `actors`. */
import type { ExecutionContext } from 'ava';
import { readActorStories, shippedStoriesPath } from '#src/lab/real/simulation/actor-stories.ts';
import { waitForPromisesToSettle } from '#src/lab/real/simulation/event-loop.ts';
import type { KubeObject } from '#src/api/object.ts';
import { StoryModel, type StoryModelOptions } from '#src/search/model-checker/model.ts';
import { ACTOR_STORY_DEFAULTS, type ActorStory } from '#src/search/model-checker/story.ts';
import { exploreStateGraph } from '#src/search/graph.ts';
import type { StoryStep } from '#src/sim/story/steps.ts';

export const SMALL_STORIES = readActorStories(shippedStoriesPath('small.yaml'));
export const storiesOf = (file: string): ActorStory[] => readActorStories(`${import.meta.dirname}/${file}`);

export const modelOf = (story: ActorStory, options: Partial<StoryModelOptions> = {}): Promise<StoryModel> =>
  StoryModel.create(story, { settle: waitForPromisesToSettle, ...options });

/** Asserts that all states of a story are visited, and that none violates a guarantee. */
export async function assertHolds(t: ExecutionContext, story: ActorStory): Promise<void> {
  const { isComplete, findings, states } = await exploreStateGraph(await modelOf(story));
  t.deepEqual(
    findings.map(({ broken }) => broken),
    [],
    'kontiki sim --search --exhaustive --file FILE tells the steps',
  );
  t.true(isComplete);
  t.true(states > 100, `it has only ${states} states`);
}

interface Anything extends KubeObject {
  spec?: { replicas?: number; nodeName?: string; template?: Anything; containers?: { image: string }[] };
  status?: Record<string, unknown> & { conditions?: { type: string; status: string }[] };
  endpoints?: { conditions?: { ready?: boolean } }[] | null;
}

/** Returns what matters of an object, without generated names, uids, times or addresses; '' if nothing does. */
export function essenceOf(object: KubeObject | undefined): string {
  if (object === undefined) return '';
  const { kind = '', metadata = {}, spec, status = {}, endpoints } = object as Anything;
  const image = (spec?.template?.spec ?? spec)?.containers?.[0]?.image;
  const conditions = (status.conditions ?? []).filter((one) => one.status === 'True').map(({ type }) => type);
  if (kind === 'EndpointSlice')
    return `${kind} ${(endpoints ?? []).filter((one) => one.conditions?.ready).length} ready`;
  if (kind === 'Pod') {
    const isDeleted = metadata.deletionTimestamp !== undefined;
    const flags = {
      bound: spec?.nodeName !== undefined,
      ready: !isDeleted && conditions.includes('Ready'),
      deleted: isDeleted,
      ended: status['phase'] === 'Succeeded' || status['phase'] === 'Failed',
      held: (metadata.finalizers ?? []).length > 0,
    };
    const ordinal = metadata.labels?.['apps.kubernetes.io/pod-index'] ?? '';
    return [kind, image, ordinal, ...Object.entries(flags).flatMap(([name, is]) => (is ? name : []))].join(' ');
  }
  if (!['Deployment', 'ReplicaSet', 'StatefulSet', 'Job'].includes(kind)) return '';
  const counts = Object.entries(status).filter(([, value]) => typeof value === 'number' && value > 0);
  const uncounted = Object.values(status['uncountedTerminatedPods'] ?? {}).flat().length;
  return [
    kind,
    image,
    spec?.replicas,
    ...counts.map((one) => one.join('=')).sort(),
    uncounted,
    ...conditions.sort(),
  ].join(' ');
}

/** Searches a story that has these fields, and returns its first finding as `rule: message`, or `holds`. */
export async function searchStory(
  fields: Partial<ActorStory>,
  options: Partial<StoryModelOptions> = {},
): Promise<{ result: string; states: number; model: StoryModel }> {
  const model = await modelOf({ ...ACTOR_STORY_DEFAULTS, name: 'a test', lag: 0, ...fields }, options);
  const { findings, isComplete, states } = await exploreStateGraph(model, { statesMax: 20_000 });
  const { rule, message } = findings[0]?.broken ?? {};
  return { result: rule === undefined ? (isComplete ? 'holds' : 'incomplete') : `${rule}: ${message}`, states, model };
}

/** Returns the workload `web`, with further fields of its spec, of its Pods and of their container. */
export const workloadWith = ({ kind = 'Deployment', spec = {}, pod = {}, container = {} }): KubeObject =>
  ({
    apiVersion: 'apps/v1',
    kind,
    metadata: { name: 'web' },
    spec: {
      selector: { matchLabels: { app: 'web' } },
      template: {
        metadata: { labels: { app: 'web' } },
        spec: { containers: [{ name: 'main', image: 'app:1', ...container }], ...pod },
      },
      ...spec,
    },
  }) as KubeObject;

export const patchStep = (target: string, patch: object): StoryStep => ({
  do: 'patch',
  target,
  patch: JSON.stringify(patch),
});
