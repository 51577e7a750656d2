/**
 * An excuse is an event for which a workload's controller is not to blame, such as a Pod lost to a fault, and which
 * relaxes the checks. Each belongs to one workload, and ends when that has recovered (recovery.ts). An excuse without
 * an owner or an end would let a Pod that was deleted anywhere hide every later mistake.
 */
import { controllerOf, type KubeObject } from '#src/api/object.ts';
import type { Deployment } from '#src/api/objects/workloads.ts';
import { labelSelectorMatcher } from '#src/api/selectors.ts';
import { manifestsOfStory, type TargetedStep, titleOfObject } from '#src/sim/story/steps.ts';
import type { StoryFacts, WorkloadExcuses } from './history.ts';
import { keyOfStoryObject } from './kind-facts.ts';
import { type StateDraft, storedObjectsOf } from './state.ts';
import type { StoryView } from './view.ts';

const WORKLOAD_KINDS = ['Deployment', 'StatefulSet', 'DaemonSet', 'Job'] as const;
const NONE: WorkloadExcuses = { takenPods: 0, crashes: 0, lostAnswers: 0, editedSets: 0, stuckSets: 0 };

export const excusesOf = (workload: KubeObject, { facts }: Pick<StoryView, 'facts'>): WorkloadExcuses =>
  facts.excuses[keyOfStoryObject(workload)] ?? NONE;

/** The number of its Pods that faults and the user have taken away or crashed. */
export const countDisturbedPods = (workload: KubeObject, view: StoryView): number =>
  excusesOf(workload, view).takenPods + excusesOf(workload, view).crashes;

/** The number of the user's steps when the workload was last rolled out and at rest; undefined if not since the setup. */
export const settledStepOf = (workload: KubeObject, { facts }: StoryView): number | undefined =>
  facts.settled[keyOfStoryObject(workload)];

/** The versions that its controller may still act on: the one that was last rolled out, and all later ones. */
export const recentVersionsOf = <T extends KubeObject>(workload: T, view: StoryView): readonly (T | undefined)[] =>
  view.asked(workload, settledStepOf(workload, view));

/** Adds one excuse for each of `hit` to its workload. `store` has at least the workloads and ReplicaSets. */
export function factsAfterExcuse(
  facts: StoryFacts,
  why: keyof WorkloadExcuses,
  { hit, store }: { hit: readonly KubeObject[]; store: readonly KubeObject[] },
): Pick<StoryFacts, 'excuses'> {
  const excuses = { ...facts.excuses };
  for (const key of hit.flatMap((object) => workloadsOf(object, store)).map(keyOfStoryObject)) {
    const before = excuses[key] ?? NONE;
    // Only the number of Pods matters. To count the others would multiply the states.
    excuses[key] = { ...before, [why]: why === 'takenPods' || why === 'crashes' ? before[why] + 1 : 1 };
  }
  return { excuses };
}

/** The same for a state of the search. */
export function noteExcuse(draft: StateDraft, why: keyof WorkloadExcuses, hit: readonly KubeObject[]): void {
  const store = storedObjectsOf(draft, 'ReplicaSet', ...WORKLOAD_KINDS);
  draft.note(factsAfterExcuse(draft.history.facts, why, { hit, store }));
}

/** Returns those of `candidates` that are this object, or that it controls. */
export const selfAndChildren = (object: KubeObject, candidates: readonly KubeObject[]): KubeObject[] =>
  candidates.filter((one) => [one.metadata?.uid, controllerOf(one)?.uid].includes(object.metadata?.uid));

const isWorkload = ({ kind }: KubeObject): boolean => WORKLOAD_KINDS.some((one) => one === kind);

const selects = (workload: KubeObject, { metadata }: KubeObject): boolean =>
  workload.metadata?.namespace === (metadata?.namespace ?? 'default') &&
  labelSelectorMatcher((workload as Deployment).spec?.selector).matches(metadata?.labels);

/** An object without an owner concerns each workload that may adopt it. */
function workloadsOf(object: KubeObject, store: readonly KubeObject[]): KubeObject[] {
  const ownerOf = (one: KubeObject) => store.find(({ metadata }) => metadata?.uid === controllerOf(one)?.uid);
  if (isWorkload(object)) return [object];
  if (object.kind !== 'Pod' && object.kind !== 'ReplicaSet') return [];
  const parent = ownerOf(object) ?? object;
  const top = parent.kind === 'ReplicaSet' ? (ownerOf(parent) ?? parent) : parent;
  return isWorkload(top) ? [top] : store.filter((one) => isWorkload(one) && selects(one, object));
}

/** A controller names a Pod, a ReplicaSet, a revision or a Job after its owner, and a claim after its template and its Pod. */
function isNamedAfter(owner: KubeObject, title: string): boolean {
  const name = RegExp.escape(owner.metadata?.name ?? '');
  return new RegExp(`^(?:PersistentVolumeClaim/.+-|\\w+/)${name}-[a-z\\d]+(?:-[a-z\\d]{5})?$`).test(title);
}

/** Returns the story's own manifests of this kind that the workload may adopt, also after a patch, or whose name it needs. */
export function listAdoptable(workload: KubeObject, kind: string, { story }: StoryView): KubeObject[] {
  return manifestsOfStory(story).filter((one) => {
    if (one.kind !== kind || (one.metadata?.namespace ?? 'default') !== workload.metadata?.namespace) return false;
    const title = titleOfObject(one);
    if (selects(workload, one) || (isNamedAfter(workload, title) && /-\d+$/.test(title))) return true;
    const labels = { ...one.metadata?.labels };
    return story.steps.some((step) => {
      if (step.do !== 'patch' || ![kind, title].includes(step.target)) return false;
      Object.assign(labels, (JSON.parse(step.patch) as KubeObject).metadata?.labels);
      return selects(workload, { metadata: { ...one.metadata, labels } });
    });
  });
}

/** Returns true if the user has brought or changed one of the workload's objects. That need not look as a controller makes it. */
export function hasUserWritten(workload: KubeObject, kind: string, view: StoryView): boolean {
  const brought = new Set(manifestsOfStory(view.story).map(titleOfObject));
  const isItsOwn = ({ target, namespace = workload.metadata?.namespace }: TargetedStep): boolean =>
    namespace === workload.metadata?.namespace &&
    (target === kind || (target.startsWith(`${kind}/`) && !brought.has(target) && isNamedAfter(workload, target)));
  // A deleted Pod leaves no trace. Its excuse is counted, and ends.
  const leavesTrace = (step: TargetedStep): boolean => step.do !== 'wait' && !(step.do === 'delete' && kind === 'Pod');
  return (
    listAdoptable(workload, kind, view).length > 0 ||
    view.story.steps.slice(0, view.facts.told).some((step) => 'target' in step && leavesTrace(step) && isItsOwn(step))
  );
}
