/**
 * Tracks the alerts of one rule. An element of the rule's result becomes a pending alert, which fires after a while,
 * and is resolved when the result no longer contains it. Pure.
 * Source: Prometheus 3, rules/alerting.go.
 */
import { errorMessageOf } from '#src/base/errors.ts';
import { isPeriodicWorkDue, isInFuture } from '#src/base/stored-time.ts';
import type { MetricSample, SeriesLabels } from '../series/series.ts';
import type { AlertTemplateData } from './alert-texts.ts';
import type { PrometheusRule } from './groups.ts';
import { prometheusGraphLink } from './template/functions.ts';

export interface Alert {
  labels: SeriesLabels;
  annotations: SeriesLabels;
  value: number;
  state: 'pending' | 'firing' | 'resolved';
  activeAtMs: number;
  /** The time when the alert began to fire. */
  firedAtMs?: number;
  /** The time since which the rule has no longer matched, while the alert keeps firing. */
  keepFiringSinceMs?: number;
  resolvedAtMs?: number;
  /** True if the alert fired before this process evaluated it, so its receivers were already notified. */
  wasFiring?: boolean;
  /** The URL of a page with the rule's expression, if an external URL is configured. */
  sourceUrl?: string;
}

/** The state that an alert had on another node, or before this process restarted. */
export interface PreviousAlertState {
  activeAtMs: number;
  wasFiring: boolean;
}

export interface PrometheusRuleSample {
  labels: SeriesLabels;
  value: number;
}

/** How long a resolved alert is resent, in case a receiver was down. */
export const RESOLVED_ALERT_RESEND_MS = 15 * 60_000;

const ALERTS = 'ALERTS';
/** The name of the series that records since when an alert has been active. */
export const ALERTS_FOR_STATE_METRIC = 'ALERTS_FOR_STATE';

export const alertKey = (labels: SeriesLabels): string =>
  JSON.stringify(Object.entries(labels).toSorted(([a], [b]) => (a < b ? -1 : 1)));

/**
 * Returns the alerts after one evaluation. `earlier` returns the state that an alert had on another node, or before
 * this process restarted.
 * @throws Error if two elements map to the same alert
 */
export function alertsAfterEvaluation<E>(
  rule: Pick<PrometheusRule<E>, 'name' | 'texts' | 'forMs' | 'keepFiringForMs'> & { query?: string },
  before: ReadonlyMap<string, Alert>,
  {
    found,
    nowMs,
    earlier,
    texts,
  }: {
    found: readonly PrometheusRuleSample[];
    nowMs: number;
    earlier?: (labels: SeriesLabels) => PreviousAlertState | undefined;
    /** The data that alert templates may use in addition to the labels and value of the query result. */
    texts?: Omit<AlertTemplateData, 'labels' | 'value' | 'nowMs'>;
  },
): Map<string, Alert> {
  const next = new Map<string, Alert>();
  const { externalUrl = '' } = texts ?? {};
  const source = externalUrl !== '' &&
    rule.query !== undefined && { sourceUrl: externalUrl + prometheusGraphLink(rule.query, 1) };
  for (const element of found) {
    const { labels, annotations } = described(rule, element, { ...texts, nowMs });
    const key = alertKey(labels);
    if (next.has(key)) throw new Error('two results have the same labels after the labels of the rule are applied');
    const known = before.get(key);
    const isNew = known === undefined || known.state === 'resolved';
    const past = isNew ? earlier?.(labels) : undefined;
    const sinceMs = isNew ? (past?.activeAtMs ?? nowMs) : known.activeAtMs;
    // An alert with a start time in the future would stay pending until then.
    const activeAtMs = isInFuture(sinceMs, nowMs) ? nowMs : sinceMs;
    const isFiring = (!isNew && known.state === 'firing') || nowMs - activeAtMs >= rule.forMs;
    next.set(key, {
      labels,
      annotations,
      activeAtMs,
      value: element.value,
      state: isFiring ? 'firing' : 'pending',
      ...source,
      ...(isFiring && { firedAtMs: (isNew ? undefined : known.firedAtMs) ?? nowMs }),
      ...((past ?? known)?.wasFiring === true && !(known?.state === 'resolved') && { wasFiring: true }),
    });
  }
  for (const [key, alert] of before) {
    if (next.has(key) || alert.state === 'pending') continue;
    const { keepFiringSinceMs = nowMs } = alert;
    if (alert.state === 'firing' && !isPeriodicWorkDue(keepFiringSinceMs, rule.keepFiringForMs, nowMs))
      next.set(key, { ...alert, keepFiringSinceMs });
    else if (alert.state === 'firing') next.set(key, { ...alert, state: 'resolved', resolvedAtMs: nowMs });
    else if (!isPeriodicWorkDue(alert.resolvedAtMs ?? 0, RESOLVED_ALERT_RESEND_MS, nowMs)) next.set(key, alert);
  }
  return next;
}

/** Returns the ALERTS and ALERTS_FOR_STATE samples of pending and firing alerts. */
export function alertStateSamples(alerts: ReadonlyMap<string, Alert>): MetricSample[] {
  const live = [...alerts.values()].filter(({ state }) => state !== 'resolved');
  return live.flatMap(({ labels, state: alertstate, activeAtMs }) => [
    { labels: { ...labels, __name__: ALERTS, alertstate }, value: 1 },
    { labels: { ...labels, __name__: ALERTS_FOR_STATE_METRIC }, value: activeAtMs / 1000 },
  ]);
}

/**
 * Renders the labels and annotations of an alert. A template error is rendered as a message in its place, because the
 * alert matters more.
 */
function described<E>(
  { name, texts }: Pick<PrometheusRule<E>, 'name' | 'texts'>,
  { labels, value }: PrometheusRuleSample,
  around: Omit<AlertTemplateData, 'labels' | 'value'>,
): { labels: SeriesLabels; annotations: SeriesLabels } {
  const { __name__: _metric, ...own } = labels;
  const filled = (templates: PrometheusRule<E>['texts']['labels']): [string, string][] =>
    Object.entries(templates).map(([key, template]) => {
      try {
        return [key, template({ ...around, labels: own, value })];
      } catch (error) {
        return [key, `<error expanding template: ${errorMessageOf(error)}>`];
      }
    });
  // An empty label of the rule removes the series' label of that name.
  const all = { ...own, ...Object.fromEntries(filled(texts.labels)), alertname: name };
  return {
    labels: Object.fromEntries(Object.entries(all).filter(([, text]) => text !== '')),
    annotations: Object.fromEntries(filled(texts.annotations)),
  };
}
