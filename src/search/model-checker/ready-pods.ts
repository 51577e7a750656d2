/**
 * The availability of Services during a story: the fewest ready Pods behind each, and the check of the file's
 * `expect`.
 */
import type { Pod } from '#src/api/objects/pod.ts';
import type { Service } from '#src/api/objects/service.ts';
import { broken, type CheckAnswer, HOLDS } from '#src/sim/check.ts';
import { titleOfObject, titleOfStep } from '#src/sim/story/steps.ts';
import { countPods, isServingPod, type StoryView } from './guarantees.ts';
import { keyOfStoryObject } from './kind-facts.ts';
import { ACTOR_FAULTS, POD_FAULTS } from './story.ts';

export const READY_PODS = 'readyPods';

export interface ServiceReadiness {
  readonly service: string;
  readonly namespace: string;
  readonly ready: number;
  /** What had happened by then; undefined for a Service that has never been up. */
  readonly after: string | undefined;
}

const servicesOf = (view: StoryView): Service[] =>
  view
    .all<Service>('Service')
    .filter(({ spec }) => Object.keys(spec?.selector ?? {}).length > 0 && spec?.type !== 'ExternalName');

/** A Pod on a lost node serves nobody, although its status says so until the loss is noticed. */
function countReadyPods({ metadata, spec }: Service, view: StoryView): number {
  const selector = Object.entries(spec?.selector ?? {});
  const isSelected = ({ metadata: { namespace, labels } }: Pod): boolean =>
    namespace === metadata.namespace && selector.every(([key, value]) => labels?.[key] === value);
  const isAlive = (pod: Pod): boolean => isServingPod(pod) && !((pod.spec?.nodeName ?? '') in view.facts.lostNodes);
  return view.all<Pod>('Pod').filter((pod) => isSelected(pod) && isAlive(pod)).length;
}

/** Returns the keys of the Services that have a ready Pod. */
export const listServing = (view: StoryView): string[] =>
  servicesOf(view)
    .filter((service) => countReadyPods(service, view) > 0)
    .map(keyOfStoryObject);

/**
 * The first start of its Pods is no outage. So a Service counts from the first rest at which it has a ready Pod, and otherwise
 * at the story's end. `serving` has the keys of those that had one at an earlier rest.
 */
export function measureServices(view: StoryView, serving: readonly string[]): ServiceReadiness[] {
  const isEnd = view.facts.told === view.story.steps.length;
  return servicesOf(view).flatMap((service) => {
    const ready = countReadyPods(service, view);
    const hasServed = serving.includes(keyOfStoryObject(service));
    if (!hasServed && !(view.isQuiet && (ready > 0 || isEnd))) return [];
    const after = hasServed || ready > 0 ? describePast(view) : undefined;
    return { service: titleOfObject(service), namespace: service.metadata.namespace ?? '', ready, after };
  });
}

function describePast({ story, facts: { told, faults } }: StoryView): string {
  const at = story.steps.slice(0, told).findLastIndex((step) => step.do !== 'wait' && step.do !== 'sleep');
  const events = [
    ...(at < 0 ? [] : [`step ${at + 1} (${titleOfStep(story.steps[at]!)})`]),
    ...POD_FAULTS.flatMap((name) => (faults[name] > 0 ? `a ${ACTOR_FAULTS[name]}` : [])),
  ];
  return events.join(' and ') || 'the setup';
}

export const checkReadyPods = ({ service, ready }: ServiceReadiness, expected: number): CheckAnswer =>
  ready >= expected ? HOLDS : broken(`${service} has ${countPods(ready, 'ready ')}, and 'expect' demands ${expected}`);
