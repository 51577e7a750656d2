/** For the law that every planted bug is tested on: an unrelated object, or an earlier finished step, never turns ✘ into ✔. */
import type { KubeObject } from '#src/api/object.ts';
import type { Deployment } from '#src/api/objects/workloads.ts';
import { searchByLevels } from '#src/lab/exhaustive/levels.ts';
import type { PlantedActorBug } from '#src/search/model-checker/planted-bugs.ts';
import type { ActorStory } from '#src/search/model-checker/story.ts';
import { type StoryStep, titleOfObject } from '#src/sim/story/steps.ts';
import { modelOf, patchStep } from './support.ts';

/** Its annotation has words that a search of the story's text would take for fields. */
const BYSTANDER = {
  apiVersion: 'v1',
  kind: 'Pod',
  metadata: { name: 'bystander', annotations: { publishNotReadyAddresses: 'true' } },
  spec: { containers: [{ name: 'main', image: 'tool:1' }] },
} as KubeObject;

export const afterSteps = (story: ActorStory, ...steps: StoryStep[]): ActorStory => ({
  ...story,
  steps: [...steps, ...story.steps],
});

/** The story first creates, changes and deletes a Pod that is none of its business. */
export const withBystander = (story: ActorStory): ActorStory =>
  afterSteps(
    story,
    { do: 'apply', objects: [BYSTANDER] },
    patchStep('Pod/bystander', { metadata: { labels: { seen: 'yes' } } }),
    { do: 'delete', target: 'Pod/bystander' },
  );

/** The story first scales each workload of its setup to these sizes, and back. */
export const afterScaling = (story: ActorStory, ...sizes: number[]): ActorStory =>
  afterSteps(
    story,
    ...(story.setup as Deployment[])
      .filter(({ kind }) => kind === 'Deployment' || kind === 'StatefulSet')
      .flatMap((one) =>
        [...sizes, one.spec?.replicas ?? 1].map((replicas) => ({
          do: 'scale' as const,
          target: titleOfObject(one),
          replicas,
        })),
      ),
  );

/** Returns the first finding of the whole runs as `rule: message`, or `holds`. */
export async function findByWholeRuns(story: ActorStory, bug?: PlantedActorBug, depth = 3): Promise<string> {
  const { finding } = await searchByLevels(await modelOf(story, { bug }), { depth, isOver: () => false });
  return finding === undefined ? 'holds' : `${finding.broken.rule}: ${finding.broken.message}`;
}
