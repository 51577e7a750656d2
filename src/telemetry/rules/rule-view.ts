/** Writes the state of a rule as Prometheus' API shows it. */
import type { PrometheusRuleView } from '../api/views.ts';
import type { Alert } from './alerts.ts';
import type { PrometheusRule } from './groups.ts';

export interface PrometheusRuleHealth {
  health: PrometheusRuleView['health'];
  error: string;
  /** The duration of the last evaluation, and its time. */
  seconds: number;
  atMs: number;
}

export function toPrometheusRuleView({
  rule,
  alerts,
  health,
  error,
  seconds,
  atMs,
}: PrometheusRuleHealth & { rule: PrometheusRule<unknown>; alerts: ReadonlyMap<string, Alert> }): PrometheusRuleView {
  const { name, isAlert, query, labels, annotations, forMs, keepFiringForMs } = rule;
  const common = {
    name,
    query,
    labels,
    health,
    evaluationTime: seconds,
    lastEvaluation: new Date(atMs).toISOString(),
    ...(error !== '' && { lastError: error }),
  };
  if (!isAlert) return { type: 'recording', ...common };
  const live = [...alerts.values()].flatMap(({ state, ...alert }) =>
    state === 'resolved'
      ? []
      : {
          labels: alert.labels,
          annotations: alert.annotations,
          state,
          activeAt: new Date(alert.activeAtMs).toISOString(),
          value: alert.value.toExponential().replace(/e([+-])(\d)$/, 'e$10$2'),
        },
  );
  const state = live.some((one) => one.state === 'firing') ? 'firing' : live.length > 0 ? 'pending' : 'inactive';
  return {
    type: 'alerting',
    ...common,
    annotations,
    state,
    alerts: live,
    duration: forMs / 1000,
    keepFiringFor: keepFiringForMs / 1000,
  };
}
