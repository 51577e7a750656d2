/**
 * Splits a story into one for each workload, which the model checker searches separately. The number of runs with
 * two deviations from the fault-free order grows with the square of a story's size, so a large workload would use up
 * the time in which a small one's bug is found. Pure.
 */
import type { KubeObject } from '#src/api/object.ts';
import type { Deployment } from '#src/api/objects/workloads.ts';
import { manifestsOfStory, type StoryStep, titleOfObject } from '#src/sim/story/steps.ts';
import type { ActorStory } from './story.ts';

const WORKLOAD_KINDS = ['Deployment', 'StatefulSet', 'DaemonSet', 'ReplicaSet', 'Job', 'CronJob', 'Pod'];

export interface StoryPart {
  /** Such as `only Deployment/web`. */
  readonly title: string;
  readonly story: ActorStory;
}

/** Returns a story for each workload; or, beside a user's reconciler, one without any. None if there is nothing to leave out. */
export function listStoryParts(story: ActorStory): StoryPart[] {
  const workloads = manifestsOfStory(story).filter(({ kind = '' }) => WORKLOAD_KINDS.includes(kind));
  const titles = [...new Set(workloads.map(titleOfObject))];
  if (story.reconciler !== undefined)
    return titles.length === 0 ? [] : [{ title: 'none of its workloads', story: without(story, titles) }];
  if (titles.length < 2) return [];
  return titles.map((kept) => ({
    title: `only ${kept}`,
    story: without(
      story,
      titles.filter((one) => one !== kept),
    ),
  }));
}

function without(story: ActorStory, workloads: readonly string[]): ActorStory {
  const manifests = manifestsOfStory(story);
  const gone = manifests.filter((one) => workloads.includes(titleOfObject(one)));
  const kept = manifests.filter((one) => WORKLOAD_KINDS.includes(one.kind ?? '') && !gone.includes(one));
  const dependents = manifests.filter(
    (one) => gone.some((workload) => isFor(one, workload)) && !kept.some((workload) => isFor(one, workload)),
  );
  const titles = new Set([...workloads, ...dependents.map(titleOfObject)]);
  const stays = (one: KubeObject): boolean => !titles.has(titleOfObject(one));
  // A step may name a Pod or a claim of a workload, such as Pod/db-0.
  const isOfGone = (target: string): boolean =>
    titles.has(target) ||
    (!manifests.some((one) => titleOfObject(one) === target) &&
      gone.some(({ metadata }) => target.includes(`${metadata?.name}-`)));
  const steps = story.steps.flatMap((step): StoryStep[] => {
    if (step.do !== 'apply') return 'target' in step && isOfGone(step.target) ? [] : [step];
    const withNulls = step.withNulls && JSON.stringify((JSON.parse(step.withNulls) as KubeObject[]).filter(stays));
    const objects = step.objects.filter(stays);
    return objects.length === 0 ? [] : [{ ...step, objects, ...(withNulls && { withNulls }) }];
  });
  return { ...story, setup: story.setup.filter(stays), steps };
}

/** Whether a Service, a budget or an autoscaler is for a workload. */
function isFor(object: KubeObject, workload: KubeObject): boolean {
  const { selector, scaleTargetRef } = (object as { spec?: DependentSpec }).spec ?? {};
  if (scaleTargetRef !== undefined) return `${scaleTargetRef.kind}/${scaleTargetRef.name}` === titleOfObject(workload);
  if (object.kind !== 'Service' && object.kind !== 'PodDisruptionBudget') return false;
  const wanted = Object.entries((object.kind === 'Service' ? selector : selector?.['matchLabels']) ?? {});
  const labels = ((workload as Deployment).spec?.template ?? workload).metadata?.labels;
  return wanted.length > 0 && wanted.every(([key, value]) => labels?.[key] === value);
}

interface DependentSpec {
  selector?: Record<string, unknown>;
  scaleTargetRef?: { kind: string; name: string };
}
