/**
 * Parses rule groups, as Prometheus has them in files and PrometheusRule objects. As in the Prometheus operator, one
 * invalid rule excludes its whole object. The error message names the rule.
 * Source: Prometheus 3, model/rulefmt; prometheus-operator 0.93.
 */
import { errorMessageOf } from '#src/base/errors.ts';
import { parsePrometheusDuration } from '#src/telemetry/durations.ts';
import type { PrometheusRuleGroupSpec, PrometheusRuleSpec } from '#src/telemetry/settings-object.ts';
import type { SeriesLabels } from '../series/series.ts';
import { type AlertTemplate, compileAlertTemplate } from './alert-texts.ts';

/** The rules of one object, as the node reads them. */
export interface PrometheusRuleSource {
  /** The name of the object as NAMESPACE/NAME. */
  file: string;
  groups: PrometheusRuleGroupSpec[];
}

/** A rule with a parsed expression of type `E`. */
export interface PrometheusRule<E> {
  name: string;
  isAlert: boolean;
  query: string;
  expression: E;
  labels: SeriesLabels;
  annotations: SeriesLabels;
  /** The labels and annotations of an alert as templates. */
  texts: { labels: Record<string, AlertTemplate>; annotations: Record<string, AlertTemplate> };
  forMs: number;
  keepFiringForMs: number;
}

export interface PrometheusRuleGroup<E> {
  name: string;
  file: string;
  intervalMs: number;
  /** The maximum number of series that one rule may yield. 0 means no limit. */
  limit: number;
  offsetMs: number;
  rules: PrometheusRule<E>[];
}

export const RULE_EVALUATION_MS_DEFAULT = 30_000;
const INTERVAL_MS_MIN = 5000;
/** The maximum number of rules across all objects. */
export const PROMETHEUS_RULES_MAX = 5000;
const METRIC = /^[a-zA-Z_:][\w:]*$/;
const LABEL = /^[a-zA-Z_]\w*$/;

/** Reads the groups of one object. @throws Error that names the group and the rule. */
export function parsePrometheusRuleGroups<E>(
  { file, groups }: PrometheusRuleSource,
  read: (query: string) => E,
): PrometheusRuleGroup<E>[] {
  if (!Array.isArray(groups)) throw new Error(`${file}: groups must be a list`);
  const names = new Set<string>();
  return groups.map((group) => {
    const { name = '', rules = [] } = group;
    if (name === '') throw new Error(`${file}: a group has no name`);
    if (names.has(name)) throw new Error(`${file}: there are two groups '${name}'`);
    names.add(name);
    const where = `${file}, group '${name}'`;
    return {
      name,
      file,
      limit: group.limit ?? 0,
      intervalMs: Math.max(INTERVAL_MS_MIN, duration(group.interval, where, 'interval') || RULE_EVALUATION_MS_DEFAULT),
      offsetMs: duration(group.query_offset, where, 'query_offset'),
      rules: rules.map((rule) => ruleOf(rule, { where, common: group.labels ?? {}, read })),
    };
  });
}

function duration(text: string | undefined, where: string, field: string): number {
  if (text === undefined || text === '') return 0;
  const ms = parsePrometheusDuration(text);
  if (ms === undefined) throw new Error(`${where}: ${field} is '${text}'; it must be a duration such as 5m`);
  return ms;
}

function ruleOf<E>(
  rule: PrometheusRuleSpec,
  { where, common, read }: { where: string; common: Record<string, string>; read: (query: string) => E },
): PrometheusRule<E> {
  const { record = '', alert = '' } = rule;
  const name = record || alert;
  if ((record === '') === (alert === '')) throw new Error(`${where}: a rule needs either 'record' or 'alert'`);
  const at = `${where}, rule '${name}'`;
  const isAlert = alert !== '';
  if (!isAlert && !METRIC.test(record)) throw new Error(`${at}: '${record}' is no name of a metric`);
  if (!isAlert && (rule.for ?? rule.keep_firing_for ?? rule.annotations) !== undefined)
    throw new Error(`${at}: only alerts have 'for', 'keep_firing_for' and 'annotations'`);
  const query = String(rule.expr ?? '').trim();
  const labels = { ...common, ...rule.labels };
  for (const label of Object.keys(labels))
    if (!LABEL.test(label) || label === '__name__') throw new Error(`${at}: '${label}' is no name of a label`);
  const forMs = duration(rule.for, at, 'for');
  const keepFiringForMs = duration(rule.keep_firing_for, at, 'keep_firing_for');
  try {
    const { annotations = {} } = rule;
    return {
      name,
      isAlert,
      query,
      labels,
      annotations,
      expression: read(query),
      texts: isAlert
        ? { labels: templates(labels), annotations: templates(annotations) }
        : { labels: {}, annotations: {} },
      forMs,
      keepFiringForMs,
    };
  } catch (error) {
    throw new Error(`${at}: ${errorMessageOf(error)}`, { cause: error });
  }
}

const templates = (texts: Record<string, string>): Record<string, AlertTemplate> =>
  Object.fromEntries(Object.entries(texts).map(([name, text]) => [name, compileAlertTemplate(String(text))]));
