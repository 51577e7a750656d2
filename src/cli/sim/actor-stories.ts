/** The stories of the world `actors`, from a user's file or from those that come with Kontiki. */
import { fileURLToPath } from 'node:url';
import { readStories } from '#src/lab/story/read.ts';
import type { ActorStory } from '#src/search/actors/story.ts';
import { experimentPath, readExperimentFileText, storyFilesBeside } from '../lab/file.ts';

export const shippedStoriesPath = (name: string): string =>
  fileURLToPath(new URL(`../../../cluster-config/experiments/actors/${name}`, import.meta.url));

/** Faults: UsageError, LAB_FILE. */
export function readActorStories(given: string): ActorStory[] {
  const path = experimentPath(given);
  const file = { path, text: readExperimentFileText(path) };
  return readStories(file, { engine: 'exhaustive', files: storyFilesBeside(path) }).map(({ story }) => story);
}
