/** Explains a HorizontalPodAutoscaler that cannot scale, or may not scale further. */
import { findCondition } from '#src/api/object.ts';
import type { HorizontalPodAutoscaler } from '#src/api/objects/autoscaling-v2.ts';
import type { ActorReport, ExplanationSources, ObjectDiagnosis } from './finding.ts';
import { failure, START_MS, timeOrCreationMs, warning } from './problem.ts';
import type { ExplainerObjectReader } from './read-objects.ts';
import { foreignText, words } from './wording.ts';

export async function explainAutoscaler(
  scaler: HorizontalPodAutoscaler,
  _look: ExplainerObjectReader,
  said: ActorReport | undefined,
  { nowMs }: ExplanationSources,
): Promise<ObjectDiagnosis> {
  const conditions = scaler.status?.conditions;
  for (const type of ['AbleToScale', 'ScalingActive']) {
    const { status, reason, message = '', lastTransitionTime } = findCondition(conditions, type) ?? {};
    // A workload that a user has scaled to zero is deliberately not autoscaled.
    if (status !== 'False' || reason === 'ScalingDisabled') continue;
    const sinceMs = timeOrCreationMs(lastTransitionTime, scaler);
    return {
      state: said?.state ?? `not ${type}`,
      waitsFor: `${type}: ${message}`,
      remedy:
        type === 'AbleToScale'
          ? 'check its `scaleTargetRef`'
          : 'check its `metrics`; a target of utilization needs `resources.requests` in each container',
      // New Pods have no metrics yet.
      problem:
        nowMs - sinceMs < START_MS
          ? undefined
          : failure('NotScaling', foreignText(message, words`it cannot scale (${reason})`), { sinceMs }),
    };
  }
  const state = said?.state ?? 'OK';
  const { status, reason, message = '', lastTransitionTime } = findCondition(conditions, 'ScalingLimited') ?? {};
  if (status !== 'True' || reason !== 'TooManyReplicas') return { state };
  const sinceMs = timeOrCreationMs(lastTransitionTime, scaler);
  return {
    state,
    remedy: 'raise its `maxReplicas`',
    problem: warning('AtMaximum', foreignText(message, words`it has reached \`maxReplicas\``), { sinceMs }),
  };
}
