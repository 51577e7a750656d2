/**
 * Plans a HorizontalPodAutoscaler: computes a replica count, a status and Events from the scale of its target, its
 * metrics and its Pods. Pure.
 * Source: Kubernetes 1.36 pkg/controller/podautoscaler/horizontal.go.
 * Read next: metrics.ts (one metric), replicas.ts (the arithmetic).
 */
import type { PlannedEvent } from '#actors/plan.ts';
import { formatTime, isConditionTrue, withCondition } from '#src/api/object.ts';
import type {
  HorizontalPodAutoscaler,
  HorizontalPodAutoscalerCondition,
  HorizontalPodAutoscalerStatus,
  MetricStatus,
  HorizontalPodAutoscalerBehavior,
  HPAScalingRules,
} from '#src/api/objects/autoscaling-v2.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import {
  type EvaluatedAutoscalerMetric,
  evaluateMetric,
  type FailedAutoscalerMetric,
  type MetricReading,
  type ScaleTargetReplicas,
} from './metrics.ts';

export const EMPTY_SCALING_HISTORY: ScalingHistory = { recommendations: [], changes: [] };

export interface TargetScale extends ScaleTargetReplicas {
  /** The label selector for the target's Pods, as text; '' if the target has none. */
  selector: string;
}

export interface AutoscalerInput {
  autoscaler: HorizontalPodAutoscaler;
  /** The scale of the target, or the error from reading that scale. */
  scale: TargetScale | { error: string };
  /** The Pods that the scale target selects. */
  pods: readonly Pod[];
  /** A reading for each metric of the spec. */
  readings: readonly MetricReading[];
  /** `namespace/name` of every autoscaler that selects these Pods, if more than one does. */
  rivals: readonly string[];
  history: ScalingHistory;
  nowMs: number;
}

export interface ScalingDecision {
  /** The change of the target's scale; undefined if there is none. */
  rescale: { from: number; to: number; reason: string } | undefined;
  status: HorizontalPodAutoscalerStatus;
  events: readonly PlannedEvent[];
  history: ScalingHistory;
}

type Conditions = readonly HorizontalPodAutoscalerCondition[];

const warning = (reason: string, message: string): PlannedEvent => ({ type: 'Warning', reason, message });

function set(
  conditions: Conditions,
  nowMs: number,
  [type, status, reason, message]: [string, 'True' | 'False', string, string],
): Conditions {
  return withCondition(conditions, { type, status, reason, message }, formatTime(nowMs));
}

/** Records whether the autoscaler has scaled its target to zero. Only one that has ever done so has the condition. */
function withScaledToZero(conditions: Conditions, isZero: boolean, nowMs: number): Conditions {
  if (isZero)
    return set(conditions, nowMs, [
      'ScaledToZero',
      'True',
      'ScaledToZero',
      'the HPA controller scaled the workload to zero',
    ]);
  if (!isConditionTrue(conditions, 'ScaledToZero')) return conditions;
  const message = 'the HPA controller did not scale the workload to zero';
  return set(conditions, nowMs, ['ScaledToZero', 'False', 'NotScaledToZero', message]);
}

export function decideScaling(facts: AutoscalerInput): ScalingDecision {
  const { autoscaler, scale, nowMs } = facts;
  const { spec, status } = autoscaler;
  const before: HorizontalPodAutoscalerStatus = { ...status, desiredReplicas: status?.desiredReplicas ?? 0 };
  const conditions = before.conditions ?? [];
  if ('error' in scale) {
    const message = `the HPA controller was unable to get the target's current scale: ${scale.error}`;
    const updated = set(conditions, nowMs, ['AbleToScale', 'False', 'FailedGetScale', message]);
    const events = [warning('FailedGetScale', scale.error)];
    return { rescale: undefined, status: { ...before, conditions: [...updated] }, events, history: facts.history };
  }
  const message = "the HPA controller was able to get the target's current scale";
  const { replicas: current } = scale;
  // If someone else has scaled the target up from zero, the next zero may be theirs too.
  const known = current > 0 ? withScaledToZero(conditions, false, nowMs) : conditions;
  const able = set(known, nowMs, ['AbleToScale', 'True', 'SucceededGetScale', message]);
  const history: ScalingHistory =
    facts.history.recommendations.length > 0
      ? facts.history
      : { ...facts.history, recommendations: [{ atMs: nowMs, replicas: current }] };
  const { minReplicas: min = 1, maxReplicas: max = 1 } = spec ?? {};
  const plain = (to: number, reason: string): ScalingDecision => ({
    rescale: to === current ? undefined : { from: current, to, reason },
    status: statusOf(before, { current, desired: to, metrics: undefined, conditions: able }),
    events: [],
    history,
  });
  // A target that someone else has scaled to zero is paused (KEP-2021).
  if (current === 0 && !isConditionTrue(conditions, 'ScaledToZero')) {
    const why = 'scaling is disabled since the replica count of the target is zero';
    const disabled = set(able, nowMs, ['ScalingActive', 'False', 'ScalingDisabled', why]);
    const disabledStatus = statusOf(before, { current, desired: 0, metrics: undefined, conditions: disabled });
    return { rescale: undefined, status: disabledStatus, events: [], history };
  }
  if (current > max) return plain(max, 'Current number of replicas above Spec.MaxReplicas');
  if (current < min) return plain(min, 'Current number of replicas below Spec.MinReplicas');
  return byMetrics({ ...facts, scale, history }, { before, able, min, max });
}

function statusOf(
  { lastScaleTime }: HorizontalPodAutoscalerStatus,
  now: { current: number; desired: number; metrics: readonly MetricStatus[] | undefined; conditions: Conditions },
): HorizontalPodAutoscalerStatus {
  return {
    ...(lastScaleTime === undefined ? {} : { lastScaleTime }),
    ...(now.current === 0 ? {} : { currentReplicas: now.current }),
    desiredReplicas: now.desired,
    ...(now.metrics === undefined ? {} : { currentMetrics: [...now.metrics] }),
    conditions: [...now.conditions],
  };
}

function byMetrics(
  facts: AutoscalerInput & { scale: TargetScale },
  { before, able, min, max }: { before: HorizontalPodAutoscalerStatus; able: Conditions; min: number; max: number },
): ScalingDecision {
  const { autoscaler, scale, history, nowMs } = facts;
  const { replicas: current } = scale;
  const found = checkSelector(facts) ?? proposalOf(facts);
  const noted = found.refusals.map(({ reason, message }) => warning(reason, message));
  const summary = found.summary === undefined ? [] : [warning('FailedComputeMetricsReplicas', found.summary)];
  if (found.best === undefined) {
    const [first] = found.refusals;
    const { reason, message } = found.condition ?? {
      reason: first?.reason ?? '',
      message: `the HPA was unable to compute the replica count: ${first?.message}`,
    };
    const conditions = set(able, nowMs, ['ScalingActive', 'False', reason, message]);
    const status = { ...before, currentReplicas: current, conditions: [...conditions] };
    return { rescale: undefined, status, events: [...noted, ...summary], history };
  }
  const { replicas: wanted, name } = found.best;
  const valid = `the HPA was able to successfully calculate a replica count from ${name}`;
  const bounds = limitScalingRate({ wanted, current, min, max, behavior: autoscaler.spec?.behavior, history, nowMs });
  const conditions = [
    ['ScalingActive', 'True', 'ValidMetricFound', valid],
    ['AbleToScale', 'True', bounds.able.reason, bounds.able.message],
    ['ScalingLimited', limitedStatus(bounds.limited), bounds.limited.reason, bounds.limited.message],
  ] as const;
  const { replicas: to } = bounds;
  const reason = wanted > current ? `${name} above target` : 'All metrics below target';
  return {
    rescale: to === current ? undefined : { from: current, to, reason },
    status: statusOf(before, {
      current,
      desired: to,
      metrics: found.statuses,
      conditions: conditions.reduce<Conditions>((all, one) => set(all, nowMs, [...one]), able),
    }),
    events: noted,
    history: bounds.history,
  };
}

const limitedStatus = ({ held }: Verdict): 'True' | 'False' => (held ? 'True' : 'False');

interface Found {
  best?: EvaluatedAutoscalerMetric;
  statuses: MetricStatus[];
  refusals: FailedAutoscalerMetric[];
  /** The reason why no replica count could be computed. */
  summary?: string;
  /** The status condition, if its text differs from the Event's. */
  condition?: { reason: string; message: string };
}

function checkSelector({ scale, rivals }: AutoscalerInput & { scale: TargetScale }): Found | undefined {
  const trouble = (reason: string, message: string): Found => {
    const refusals = [{ reason, message, summary: message }];
    return { statuses: [], refusals, summary: message, condition: { reason, message } };
  };
  if (scale.selector === '')
    return {
      ...trouble('SelectorRequired', 'selector is required'),
      condition: { reason: 'InvalidSelector', message: "the HPA target's scale is missing a selector" },
    };
  if (rivals.length < 2) return undefined;
  const message = `pods by selector ${scale.selector} are controlled by multiple HPAs: [${rivals.join(' ')}]`;
  return trouble('AmbiguousSelector', message);
}

/**
 * Returns the largest replica count that any metric proposes. If any metric fails, the remaining metrics may not scale
 * the target down.
 */
function proposalOf({ autoscaler, readings, ...facts }: AutoscalerInput & { scale: TargetScale }): Found {
  const specs = autoscaler.spec?.metrics ?? [];
  const judged = specs.map((metric, i) =>
    evaluateMetric(metric, { ...facts, autoscaler, reading: readings[i] ?? { error: 'it was not asked for' } }),
  );
  const good = judged.filter((one): one is EvaluatedAutoscalerMetric => 'status' in one);
  const refusals = judged.filter((one): one is FailedAutoscalerMetric => 'summary' in one);
  const [first] = refusals;
  const best = good.reduce<EvaluatedAutoscalerMetric | undefined>(
    (top, one) => (top && top.replicas >= one.replicas ? top : one),
    undefined,
  );
  const statuses = judged.map((one): MetricStatus => ('status' in one ? one.status : { type: '' }));
  if (best !== undefined && (first === undefined || best.replicas >= facts.scale.replicas))
    return { best, statuses, refusals };
  const summary = `invalid metrics (${refusals.length} invalid out of ${specs.length}), first error is: ${first?.summary}`;
  return { statuses, refusals, summary };
}

/** Completes the decision after the write of the scale succeeded, or failed with `error`. */
export function completeScalingDecision(
  { rescale, ...decision }: ScalingDecision,
  nowMs: number,
  error?: string,
): Omit<ScalingDecision, 'rescale'> {
  if (rescale === undefined) return decision;
  const { from, to, reason } = rescale;
  const { status, events, history } = decision;
  const conditions = status.conditions ?? [];
  if (error !== undefined) {
    const message = `the HPA controller was unable to update the target scale: ${error}`;
    const updated = set(conditions, nowMs, ['AbleToScale', 'False', 'FailedUpdateScale', message]);
    const note = warning('FailedRescale', `New size: ${to}; reason: ${reason}; error: ${error}`);
    return {
      status: { ...status, desiredReplicas: from, conditions: [...updated] },
      events: [...events, note],
      history,
    };
  }
  const message = `the HPA controller was able to update the target scale to ${to}`;
  const rescaled = set(conditions, nowMs, ['AbleToScale', 'True', 'SucceededRescale', message]);
  const updated = withScaledToZero(rescaled, to === 0, nowMs);
  const note: PlannedEvent = {
    type: 'Normal',
    reason: 'SuccessfulRescale',
    message: `New size: ${to}; reason: ${reason}`,
  };
  return {
    status: { ...status, lastScaleTime: formatTime(nowMs), conditions: [...updated] },
    events: [...events, note],
    history: recordScaleChange(history, to - from, nowMs),
  };
}

/** The default stabilization window for scaling down. The highest recommendation within it applies. */
const DOWNSCALE_WINDOW_SECONDS = 300;
/** The default scale-up limit: one step may multiply the replicas by `factor`, and may always reach `minimum`. */
const SCALE_UP = { factor: 2, minimum: 4 };

/** The recent recommendations and scale changes of an autoscaler. A new leader starts without this history. */
export interface ScalingHistory {
  readonly recommendations: readonly { atMs: number; replicas: number }[];
  /** Recent rescales. `by` is the change in replicas, positive when scaling up. */
  readonly changes: readonly { atMs: number; by: number }[];
}

interface Verdict {
  readonly reason: string;
  readonly message: string;
  /** True if a limit changed the desired replica count, which the condition reports. */
  readonly held: boolean;
}

interface Limited {
  replicas: number;
  /** The content of the AbleToScale condition. */
  able: Verdict;
  /** The content of the ScalingLimited condition. */
  limited: Verdict;
  history: ScalingHistory;
}

interface Wanted {
  wanted: number;
  current: number;
  min: number;
  max: number;
  behavior: HorizontalPodAutoscalerBehavior | undefined;
  history: ScalingHistory;
  nowMs: number;
}

const READY: Verdict = { reason: 'ReadyForNewScale', message: 'recommended size matches current size', held: false };
const WITHIN: Verdict = {
  reason: 'DesiredWithinRange',
  message: 'the desired count is within the acceptable range',
  held: false,
};
const STABILIZED = {
  up: {
    reason: 'ScaleUpStabilized',
    message: 'recent recommendations were lower than current one, applying the lowest recent recommendation',
    held: true,
  },
  down: {
    reason: 'ScaleDownStabilized',
    message: 'recent recommendations were higher than current one, applying the highest recent recommendation',
    held: true,
  },
};
const held = (reason: string, message: string): Verdict => ({ reason, message, held: true });
const TOO_FAST = held('ScaleUpLimit', 'the desired replica count is increasing faster than the maximum scale rate');
const TOO_FAST_DOWN = held(
  'ScaleDownLimit',
  'the desired replica count is decreasing faster than the maximum scale rate',
);
const TOO_MANY = held('TooManyReplicas', 'the desired replica count is more than the maximum replica count');
const TOO_FEW = held('TooFewReplicas', 'the desired replica count is less than the minimum replica count');

/**
 * Limits how fast the replica count may change: the stabilization window applies first, then the scaling policies of
 * each period, and the spec's minimum and maximum last. Pure.
 * Source: Kubernetes 1.36 pkg/controller/podautoscaler/horizontal.go.
 */
export function limitScalingRate(asked: Wanted): Limited {
  const { wanted, nowMs, behavior, history, current } = asked;
  const windows = stabilizationWindowsOf(behavior);
  const within = (seconds: number): number[] =>
    history.recommendations.filter(({ atMs }) => atMs > nowMs - seconds * 1000).map(({ replicas }) => replicas);
  const lowest = Math.min(wanted, ...within(windows.up));
  const highest = Math.max(wanted, ...within(windows.down));
  // Without `spec.behavior`, only scaling down is stabilized.
  const stable = behavior === undefined ? highest : Math.min(Math.max(current, lowest), highest);
  const way = behavior === undefined || wanted < current ? 'down' : 'up';
  const [replicas, verdict] = behavior === undefined ? bounded(stable, asked) : paced(stable, asked, behavior);
  const oldestMs = nowMs - Math.max(windows.up, windows.down) * 1000;
  return {
    replicas,
    able: stable === wanted ? READY : STABILIZED[way],
    limited: replicas === stable ? WITHIN : verdict,
    history: {
      changes: history.changes,
      recommendations: [
        ...history.recommendations.filter(({ atMs }) => atMs > oldestMs),
        { atMs: nowMs, replicas: wanted },
      ],
    },
  };
}

/** In seconds. */
export const stabilizationWindowsOf = (behavior: HorizontalPodAutoscalerBehavior | undefined) => ({
  up: behavior?.scaleUp?.stabilizationWindowSeconds ?? 0,
  down: behavior?.scaleDown?.stabilizationWindowSeconds ?? DOWNSCALE_WINDOW_SECONDS,
});

function bounded(wanted: number, { current, min, max }: Wanted): [number, Verdict] {
  const fastest = Math.max(SCALE_UP.factor * current, SCALE_UP.minimum);
  if (wanted < min) return [min, TOO_FEW];
  if (wanted > Math.min(max, fastest)) return max > fastest ? [fastest, TOO_FAST] : [max, TOO_MANY];
  return [wanted, WITHIN];
}

function paced(wanted: number, asked: Wanted, behavior: HorizontalPodAutoscalerBehavior): [number, Verdict] {
  const { current, min, max } = asked;
  if (wanted > current) {
    const fastest = Math.max(current, reachable(asked, behavior.scaleUp, 1));
    if (wanted > Math.min(max, fastest)) return max > fastest ? [fastest, TOO_FAST] : [max, TOO_MANY];
  } else if (wanted < current) {
    const fastest = Math.min(current, reachable(asked, behavior.scaleDown, -1));
    if (wanted < Math.max(min, fastest)) return min < fastest ? [fastest, TOO_FAST_DOWN] : [min, TOO_FEW];
  }
  return [wanted, WITHIN];
}

/**
 * Returns the furthest replica count that the scaling policies allow, counted from the start of each policy's period.
 */
function reachable({ current, history, nowMs }: Wanted, rules: HPAScalingRules | undefined, way: 1 | -1): number {
  const { selectPolicy = 'Max', policies = [] } = rules ?? {};
  if (selectPolicy === 'Disabled') return current;
  const ends = policies.map(({ type, value, periodSeconds }) => {
    const changed = history.changes.filter(({ atMs }) => atMs > nowMs - periodSeconds * 1000);
    const start = current - changed.reduce((total, { by }) => total + by, 0);
    if (type === 'Pods') return start + way * value;
    // The result is rounded up when scaling up. Otherwise a small percentage would never turn one Pod into two.
    const end = (start * (100 + way * value)) / 100;
    return way === 1 ? Math.ceil(end) : Math.floor(end);
  });
  const isFurthest = selectPolicy !== 'Min';
  return isFurthest === (way === 1) ? Math.max(...ends) : Math.min(...ends);
}

/** Adds a scale change to the history. Changes older than an hour are dropped, since no policy's period is longer. */
export function recordScaleChange(history: ScalingHistory, by: number, nowMs: number): ScalingHistory {
  const changes = history.changes.filter(({ atMs }) => atMs > nowMs - 3_600_000);
  return { ...history, changes: [...changes, { atMs: nowMs, by }] };
}
