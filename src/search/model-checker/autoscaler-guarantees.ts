/** The guarantees of a HorizontalPodAutoscaler, written from Kubernetes' documentation. */
import { findCondition, type KubeObject } from '#src/api/object.ts';
import type { HorizontalPodAutoscaler, MetricSpec } from '#src/api/objects/autoscaling-v2.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { Deployment } from '#src/api/objects/workloads.ts';
import { parseQuantity, quantityMilliValue } from '#src/api/quantity.ts';
import { broken, type CheckAnswer, excused, HOLDS, notApplicable } from '#src/sim/check.ts';
import { loadAfter, LOADED_KINDS, type StoryUsage } from '#src/sim/story/load.ts';
import { listUserVersions, titleOfObject } from '#src/sim/story/steps.ts';
import {
  guarantee,
  type Guarantee,
  isLive,
  isServingPod,
  podsOf,
  replicasOf,
  type StoryView,
  WAITS_FOR_POD,
  whenQuiet,
} from './guarantees.ts';
import type { KindFacts } from './kind-facts.ts';

export const AUTOSCALER_GUARANTEES: readonly Guarantee[] = [
  guarantee('replicaRange', 'HorizontalPodAutoscaler', checkRange),
  guarantee('stabilization', 'HorizontalPodAutoscaler', checkStabilization),
  guarantee('converges', 'HorizontalPodAutoscaler', whenQuiet(checkAtRest)),
];

export const DEFAULT_STABILIZATION_SECONDS = 300;
const DEFAULT_TOLERANCE = '0.1';
/** Timestamps have whole seconds, and a rescale is dated when its write has returned. */
const CLOCK_SLACK_MS = 5000;

const milli = (quantity: string | undefined): number => quantityMilliValue(parseQuantity(quantity ?? '0'));

export const isScaleTargetOf = ({ metadata, spec }: HorizontalPodAutoscaler, object: KubeObject): boolean =>
  object.metadata?.namespace === metadata.namespace &&
  titleOfObject(object) === `${spec?.scaleTargetRef.kind}/${spec?.scaleTargetRef.name}`;

/** Returns the change that the autoscaler's last sync has made, if it made one. */
function rescaleOf({ status }: HorizontalPodAutoscaler): { from: number; to: number; atMs: number } | undefined {
  if (status === undefined || findCondition(status.conditions, 'AbleToScale')?.reason !== 'SucceededRescale')
    return undefined;
  return {
    from: status.currentReplicas ?? 0,
    to: status.desiredReplicas,
    atMs: Date.parse(status.lastScaleTime ?? ''),
  };
}

/** Call this with each stored version of an autoscaler. Returns undefined if it adds nothing. */
export function factsAfterAutoscaler(
  { scaleUps }: KindFacts,
  autoscaler: HorizontalPodAutoscaler,
): KindFacts | undefined {
  const { uid = '' } = autoscaler.metadata;
  const { from = 0, to = 0, atMs = 0 } = rescaleOf(autoscaler) ?? {};
  if (to <= from || !autoscaler.status?.currentMetrics?.length || scaleUps?.[uid]?.atMs === atMs) return undefined;
  // Without `behavior` it also restores an earlier recommendation, whose window has begun earlier.
  return to <= (scaleUps?.[uid]?.replicas ?? 0)
    ? undefined
    : { scaleUps: { ...scaleUps, [uid]: { atMs, replicas: to } } };
}

function checkRange(autoscaler: HorizontalPodAutoscaler, view: StoryView): CheckAnswer {
  const { to } = rescaleOf(autoscaler) ?? {};
  if (to === undefined) return notApplicable('it never scaled');
  const specs = view.asked(autoscaler).flatMap((one) => one?.spec ?? []);
  return specs.some(({ minReplicas = 1, maxReplicas }) => minReplicas <= to && to <= maxReplicas)
    ? HOLDS
    : broken(`has scaled to ${to}, outside its minReplicas and maxReplicas`);
}

/** A scale-up shows a recommendation, which holds for the whole window. */
function checkStabilization(autoscaler: HorizontalPodAutoscaler, view: StoryView): CheckAnswer {
  const up = view.facts.scaleUps?.[autoscaler.metadata.uid ?? ''];
  const down = rescaleOf(autoscaler);
  if (up === undefined || down === undefined || down.to >= Math.min(down.from, up.replicas))
    return notApplicable('it never scaled up and down again');
  const { kind = '', name = '' } = autoscaler.spec?.scaleTargetRef ?? {};
  const target = { kind, metadata: { ...autoscaler.metadata, name } };
  const taken = view.story.steps.slice(0, view.facts.told);
  const isScaled = taken.some((step) => step.do === 'scale' && [kind, titleOfObject(target)].includes(step.target));
  if (isScaled || [autoscaler, target].some((one) => listUserVersions(one, taken).length > 0))
    return excused('the user may have changed it or the replicas');
  if (view.facts.faults.earlyTimers > 0) return notApplicable('a timer was early');
  const { stabilizationWindowSeconds: seconds = DEFAULT_STABILIZATION_SECONDS } =
    autoscaler.spec?.behavior?.scaleDown ?? {};
  return down.atMs - up.atMs + CLOCK_SLACK_MS >= 1000 * seconds
    ? HOLDS
    : broken(`has scaled down ${(down.atMs - up.atMs) / 1000} s after it scaled up, and its window is ${seconds} s`);
}

function checkAtRest(autoscaler: HorizontalPodAutoscaler, view: StoryView): CheckAnswer {
  const { minReplicas = 1, maxReplicas = 1, metrics = [], behavior, scaleTargetRef } = autoscaler.spec ?? {};
  const kind = LOADED_KINDS.find((one) => one === scaleTargetRef?.kind);
  if (kind === undefined) return notApplicable('its target is no built-in workload');
  const target = view.all<Deployment>(kind).find((one) => isScaleTargetOf(autoscaler, one));
  if (target === undefined) return notApplicable(`there is no ${kind}/${scaleTargetRef?.name}`);
  const replicas = replicasOf(target);
  const leaves = `leaves ${titleOfObject(target)} at ${replicas}`;
  if (replicas === 0) return notApplicable('its target was scaled to zero');
  if (replicas < minReplicas || replicas > maxReplicas)
    return broken(`${leaves}, outside ${minReplicas} to ${maxReplicas}`);
  const load = loadAfter(view.story.steps.slice(0, view.facts.told), target);
  if (load === undefined) return notApplicable("no step gives its target a 'load'");
  if (metrics.some(({ resource, containerResource }) => (resource ?? containerResource) === undefined))
    return notApplicable('no load has one of its metrics');
  const pods = podsOf(target, view).filter(isLive);
  if (pods.length !== replicas || !pods.every(isServingPod)) return WAITS_FOR_POD;
  const inactive = autoscaler.status?.conditions?.find(
    ({ type, status }) => type !== 'ScalingLimited' && type !== 'ScaledToZero' && status === 'False',
  );
  if (inactive !== undefined) return broken(`cannot scale (${inactive.message})`);
  const needs = metrics.map((metric) => podsNeededBy(metric, load, pods));
  const least = Math.max(...needs.map(({ count, slack }) => count - slack));
  const most = Math.max(...needs.map(({ count, slack }) => count + slack));
  const { scaleUp, scaleDown } = behavior ?? {};
  const toleranceOf = (rules: typeof scaleUp): number =>
    rules?.selectPolicy === 'Disabled' ? Infinity : milli(rules?.tolerance ?? DEFAULT_TOLERANCE) / 1000;
  const hasTooFew = replicas < maxReplicas && least > replicas * (1 + toleranceOf(scaleUp));
  const hasTooMany =
    replicas > Math.max(minReplicas, Math.ceil(most)) && most < replicas * (1 - toleranceOf(scaleDown));
  return hasTooFew || hasTooMany ? broken(`${leaves}, where its load needs ${Math.max(1, Math.ceil(least))}`) : HOLDS;
}

/** Returns the number of Pods at which the metric is on target, and by how much the rounding of usage and percent can move it. */
function podsNeededBy({ resource, containerResource }: MetricSpec, load: StoryUsage, pods: readonly Pod[]) {
  const { name, target } = (resource ?? containerResource)!;
  const { containers = [], initContainers = [], resources } = pods[0]?.spec ?? {};
  const only = containerResource?.container;
  const counted = [...containers, ...initContainers.filter(({ restartPolicy }) => restartPolicy === 'Always')].filter(
    (one) => (only ?? one.name) === one.name,
  );
  const request =
    milli(only === undefined ? resources?.requests?.[name] : undefined) ||
    counted.reduce((sum, one) => sum + milli(one.resources?.requests?.[name]), 0);
  const used = counted[0] !== containers[0] ? 0 : name === 'cpu' ? load.cpuMillis : 1000 * load.memoryBytes;
  const { averageUtilization, averageValue } = target;
  const perPod = averageValue === undefined ? (request * (averageUtilization ?? 0)) / 100 : milli(averageValue);
  return { count: used / perPod, slack: (pods.length * (1 + request / 100)) / perPod };
}
