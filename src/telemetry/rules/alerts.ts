/**
 * The alerts of one rule. An element that the rule finds becomes a pending alert, which fires after a while, and is resolved when the rule
 * no longer finds it. Pure.
 * Source: Prometheus 3, rules/alerting.go.
 */
import { messageOf } from '#src/base/fault.ts';
import type { Labels, Sample } from '../series/series.ts';
import { linkTo, FUNCTIONS } from './template/functions.ts';
import type { Found } from '#src/base/go-template/go.ts';
import { parseTemplate } from '#src/base/go-template/parse.ts';
import { runTemplate } from '#src/base/go-template/run.ts';
import { Struct } from '#src/base/go-template/values.ts';
import { durationMsOf } from '#src/telemetry/durations.ts';
import type { GivenRule, GivenGroup } from '#src/telemetry/settings-object.ts';

export interface Alert {
  labels: Labels;
  annotations: Labels;
  value: number;
  state: 'pending' | 'firing' | 'resolved';
  activeAtMs: number;
  /** The time when it began to fire. */
  firedAtMs?: number;
  /** The time since when it is no longer found, while it goes on firing. */
  keepFiringSinceMs?: number;
  resolvedAtMs?: number;
  /** True when the alert fired before this process evaluated it: its receivers have been told already. */
  wasFiring?: boolean;
  /** The page with the rule's expression, if people have set an address for such pages. */
  sourceUrl?: string;
}

/** The state of an alert that was known before. */
export interface Earlier {
  activeAtMs: number;
  wasFiring: boolean;
}

export interface Element {
  labels: Labels;
  value: number;
}

/** The time in which receivers are told again of a resolved alert, in case one was away. */
export const RESOLVED_MS_MAX = 15 * 60_000;

const ALERTS = 'ALERTS';
/** The series that tells since when an alert is active. */
export const SINCE = 'ALERTS_FOR_STATE';

export const alertKey = (labels: Labels): string =>
  JSON.stringify(Object.entries(labels).toSorted(([a], [b]) => (a < b ? -1 : 1)));

/**
 * Returns the alerts after one evaluation. `earlier` gives the state of an alert that another node, or this process before its start, knew
 * already.
 * @throws Error when two elements become the same alert
 */
export function nextAlerts<E>(
  rule: Pick<Rule<E>, 'name' | 'texts' | 'forMs' | 'keepFiringForMs'> & { query?: string },
  before: ReadonlyMap<string, Alert>,
  {
    found,
    nowMs,
    earlier,
    texts,
  }: {
    found: readonly Element[];
    nowMs: number;
    earlier?: (labels: Labels) => Earlier | undefined;
    /** What texts may name beside the element. */
    texts?: Omit<TemplateData, 'labels' | 'value' | 'nowMs'>;
  },
): Map<string, Alert> {
  const next = new Map<string, Alert>();
  const { externalUrl = '' } = texts ?? {};
  const source = externalUrl !== '' && rule.query !== undefined && { sourceUrl: externalUrl + linkTo(rule.query, 1) };
  for (const element of found) {
    const { labels, annotations } = described(rule, element, { ...texts, nowMs });
    const key = alertKey(labels);
    if (next.has(key)) throw new Error('two results have the same labels after the labels of the rule are applied');
    const known = before.get(key);
    const isNew = known === undefined || known.state === 'resolved';
    const past = isNew ? earlier?.(labels) : undefined;
    const activeAtMs = isNew ? (past?.activeAtMs ?? nowMs) : known.activeAtMs;
    const isFiring = (!isNew && known.state === 'firing') || nowMs - activeAtMs >= rule.forMs;
    next.set(key, {
      ...{ labels, annotations, activeAtMs, value: element.value, state: isFiring ? 'firing' : 'pending' },
      ...source,
      ...(isFiring && { firedAtMs: (isNew ? undefined : known.firedAtMs) ?? nowMs }),
      ...((past ?? known)?.wasFiring === true && !(known?.state === 'resolved') && { wasFiring: true }),
    });
  }
  for (const [key, alert] of before) {
    if (next.has(key) || alert.state === 'pending') continue;
    const { keepFiringSinceMs = nowMs } = alert;
    if (alert.state === 'firing' && nowMs - keepFiringSinceMs < rule.keepFiringForMs)
      next.set(key, { ...alert, keepFiringSinceMs });
    else if (alert.state === 'firing') next.set(key, { ...alert, state: 'resolved', resolvedAtMs: nowMs });
    else if (nowMs - (alert.resolvedAtMs ?? 0) < RESOLVED_MS_MAX) next.set(key, alert);
  }
  return next;
}

/** The series about alerts that wait or fire. */
export function samplesOf(alerts: ReadonlyMap<string, Alert>): Sample[] {
  const live = [...alerts.values()].filter(({ state }) => state !== 'resolved');
  return live.flatMap(({ labels, state: alertstate, activeAtMs }) => [
    { labels: { ...labels, __name__: ALERTS, alertstate }, value: 1 },
    { labels: { ...labels, __name__: SINCE }, value: activeAtMs / 1000 },
  ]);
}

/** Fills in the texts of an alert. A text with an error becomes a message about it, since the alert is more important. */
function described<E>(
  { name, texts }: Pick<Rule<E>, 'name' | 'texts'>,
  { labels, value }: Element,
  around: Omit<TemplateData, 'labels' | 'value'>,
): { labels: Labels; annotations: Labels } {
  const { __name__: _metric, ...own } = labels;
  const filled = (templates: Rule<E>['texts']['labels']): [string, string][] =>
    Object.entries(templates).map(([key, template]) => {
      try {
        return [key, template({ ...around, labels: own, value })];
      } catch (error) {
        return [key, `<error expanding template: ${messageOf(error)}>`];
      }
    });
  // An empty label of the rule removes the series' label of that name.
  const all = { ...own, ...Object.fromEntries(filled(texts.labels)), alertname: name };
  return {
    labels: Object.fromEntries(Object.entries(all).filter(([, text]) => text !== '')),
    annotations: Object.fromEntries(filled(texts.annotations)),
  };
}

// Fills in the texts of alerts: `{{ $labels.pod }} uses {{ $value | humanizePercentage }}`. They are templates of Go with Prometheus' functions.
// Source: Prometheus 3, rules/alerting.go.
// Read next: template/parse.ts, template/run.ts, template/functions.ts.

export { TemplateProblem } from '#src/base/go-template/values.ts';
export type { Found } from '#src/base/go-template/go.ts';

export interface TemplateData {
  labels: Readonly<Record<string, string>>;
  value: number;
  externalLabels?: Readonly<Record<string, string>>;
  /** The address at which people find Prometheus. */
  externalUrl?: string;
  nowMs?: number;
  /** Answers a query. What it throws leaves the template as it is. */
  query?: (text: string) => readonly Found[];
}

type Template = (data: TemplateData) => string;

/** The variables that Prometheus sets. */
const GIVEN = ['$labels', '$value', '$externalLabels', '$externalURL'];

/** Compiles a text. @throws TemplateProblem for a text that cannot be read. The template throws it for a text that cannot be computed. */
export function compileTemplate(text: string): Template {
  if (!text.includes('{{')) return () => text;
  const parsed = parseTemplate(text, FUNCTIONS, GIVEN);
  return ({ labels, value, externalLabels = {}, externalUrl = '', nowMs = 0, query = () => [] }) => {
    const data = new Struct({ Labels: labels, Value: value, ExternalLabels: externalLabels, ExternalURL: externalUrl });
    const variables = { $labels: labels, $value: value, $externalLabels: externalLabels, $externalURL: externalUrl };
    return runTemplate(parsed, { nowMs, externalUrl, query }, data, variables);
  };
}

// Reads groups of rules, as Prometheus has them in files and PrometheusRule objects. One bad rule leaves its whole object out, as the
// operator does; the message names the rule.
// Source: Prometheus 3, model/rulefmt; prometheus-operator 0.93.

/** The rules of one object, as the node reads them. */
export interface RuleSource {
  /** The name of the object as NAMESPACE/NAME. */
  file: string;
  groups: GivenGroup[];
}

/** A rule whose expression has been read; `E` is the type of the expression. */
export interface Rule<E> {
  name: string;
  isAlert: boolean;
  query: string;
  expression: E;
  labels: Labels;
  annotations: Labels;
  /** The labels and annotations of an alert as templates. */
  texts: { labels: Record<string, Template>; annotations: Record<string, Template> };
  forMs: number;
  keepFiringForMs: number;
}

export interface Group<E> {
  name: string;
  file: string;
  intervalMs: number;
  /** The most series that one rule may yield; 0 means any number. */
  limit: number;
  offsetMs: number;
  rules: Rule<E>[];
}

export const INTERVAL_MS = 30_000;
const INTERVAL_MS_MIN = 5000;
/** The most rules of all objects together. */
export const RULES_MAX = 5000;
const METRIC = /^[a-zA-Z_:][\w:]*$/;
const LABEL = /^[a-zA-Z_]\w*$/;

/** Reads the groups of one object. @throws Error that names the group and the rule. */
export function groupsOf<E>({ file, groups }: RuleSource, read: (query: string) => E): Group<E>[] {
  if (!Array.isArray(groups)) throw new Error(`${file}: groups must be a list`);
  const names = new Set<string>();
  return groups.map((group) => {
    const { name = '', rules = [] } = group;
    if (name === '') throw new Error(`${file}: a group has no name`);
    if (names.has(name)) throw new Error(`${file}: there are two groups '${name}'`);
    names.add(name);
    const where = `${file}, group '${name}'`;
    return {
      ...{ name, file, limit: group.limit ?? 0 },
      intervalMs: Math.max(INTERVAL_MS_MIN, duration(group.interval, where, 'interval') || INTERVAL_MS),
      offsetMs: duration(group.query_offset, where, 'query_offset'),
      rules: rules.map((rule) => ruleOf(rule, { where, common: group.labels ?? {}, read })),
    };
  });
}

function duration(text: string | undefined, where: string, field: string): number {
  if (text === undefined || text === '') return 0;
  const ms = durationMsOf(text);
  if (ms === undefined) throw new Error(`${where}: ${field} is '${text}'; it must be a duration such as 5m`);
  return ms;
}

function ruleOf<E>(
  rule: GivenRule,
  { where, common, read }: { where: string; common: Record<string, string>; read: (query: string) => E },
): Rule<E> {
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
  try {
    const { annotations = {} } = rule;
    return {
      ...{ name, isAlert, query, labels, annotations, expression: read(query) },
      texts: isAlert
        ? { labels: templates(labels), annotations: templates(annotations) }
        : { labels: {}, annotations: {} },
      forMs: duration(rule.for, at, 'for'),
      keepFiringForMs: duration(rule.keep_firing_for, at, 'keep_firing_for'),
    };
  } catch (error) {
    const why = messageOf(error);
    throw new Error(why.startsWith(at) ? why : `${at}: ${why}`);
  }
}

const templates = (texts: Record<string, string>): Record<string, Template> =>
  Object.fromEntries(Object.entries(texts).map(([name, text]) => [name, compileTemplate(String(text))]));
