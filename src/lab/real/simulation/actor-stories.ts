/**
 * Loads the scenarios ("stories") for the controllers' model checker, from a user's file or from those that come with
 * Kontiki.
 */
import { fileURLToPath } from 'node:url';
import { readStories } from '#src/lab/story/read.ts';
import type { ActorStory } from '#src/search/model-checker/story.ts';
import { experimentPath, readExperimentFileText, storyFilesBeside } from '../file.ts';

export const shippedStoriesPath = (name: string): string =>
  fileURLToPath(new URL(`../../../../cluster-config/experiments/actors/${name}`, import.meta.url));

const BUILT_IN_STORY_FILES = [
  'small.yaml',
  'fields.yaml',
  'daemon-sets.yaml',
  'budgets.yaml',
  'cron-jobs.yaml',
  'autoscalers.yaml',
  'volumes.yaml',
  'deployments.yaml',
  'stateful-sets.yaml',
  'jobs.yaml',
  'services.yaml',
  'nodes.yaml',
  'daemon-set-fields.yaml',
  'budget-fields.yaml',
  'cron-job-fields.yaml',
  'autoscaler-fields.yaml',
  'volume-fields.yaml',
];

/** The stories of `kontiki sim --search --world actors --exhaustive`. */
export const readBuiltInStories = (): ActorStory[] =>
  BUILT_IN_STORY_FILES.flatMap((name) => readActorStories(shippedStoriesPath(name)));

/** @throws UsageError, LAB_FILE. */
export function readActorStories(given: string): ActorStory[] {
  const path = experimentPath(given);
  const file = { path, text: readExperimentFileText(path) };
  const stories = readStories(file, { engine: 'exhaustive', files: storyFilesBeside(path) });
  for (const note of stories.flatMap(({ idleNotes }) => idleNotes)) console.error(note);
  return stories.map(({ story }) => story);
}
