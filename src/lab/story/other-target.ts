/**
 * Adapts the story of a finding for a replay on simulated or real nodes, which may be another `--target` than the
 * one that found it.
 */
import type { ActorStep } from '#src/search/model-checker/steps.ts';
import { type ActorFaultCounts, type ActorStory, storyError } from '#src/search/model-checker/story.ts';
import { STORY_FAULT_COUNTERS, whyEngineRefuses } from './engines.ts';

const FAULT_STEPS: Record<keyof ActorFaultCounts, readonly ActorStep['do'][]> = {
  leaderChanges: ['change-leader'],
  refusedWrites: ['refuse'],
  lostAnswers: ['lose-answer', 'lose-request'],
  // On nodes, timers fire when their time has come.
  earlyTimers: [],
  crashes: ['crash'],
  lostPods: ['lose-pod'],
  lostNodes: ['lose-node'],
};

/** With the `steps` of a counterexample, only the faults that it has needed remain. @throws SIM_STORY. */
export function storyForNodes(
  story: ActorStory,
  target: 'simulator' | 'local',
  steps?: readonly ActorStep[],
): ActorStory {
  const faults = { ...story.faults };
  const needs = (part: 'fields' | 'steps' | 'faults', name: string): void => {
    if (whyEngineRefuses(target, part, name) !== undefined)
      throw storyError(story, `this finding needs '${name}', which --target ${target} does not take`);
  };
  for (const [name, counter] of Object.entries(STORY_FAULT_COUNTERS)) {
    if (steps !== undefined) faults[counter] = steps.filter((step) => FAULT_STEPS[counter].includes(step.do)).length;
    if (faults[counter] > 0) needs('faults', name);
  }
  for (const step of story.steps) needs('steps', step.do);
  if (story.lifecycle !== undefined) needs('fields', 'lifecycle');
  if (story.without.length > 0) needs('fields', 'without');
  if (story.pods === 'real') needs('fields', 'pods');
  return { ...story, faults };
}
