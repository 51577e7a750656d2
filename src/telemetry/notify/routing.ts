/**
 * Decides which receivers of AlertmanagerConfigs get an alert, using routes, inhibitions and time intervals. Pure.
 * Sources: Alertmanager 0.34, dispatch/route.go and inhibit; prometheus-operator 0.93, AlertmanagerConfig.
 * Read next: router.ts (the notification log).
 */
import { compileRegexp, type Regexp } from '#src/base/re2.ts';
import type { Alert } from '../rules/alerts.ts';
import type { SeriesLabels } from '../series/series.ts';
import type { AlertDestination } from './destinations.ts';
import type { AlertTimeInterval } from './times.ts';

export interface AlertLabelMatcher {
  name: string;
  type: '=' | '!=' | '=~' | '!~';
  value: string;
}

/** A route, with all inherited fields filled in. */
export interface AlertRoute {
  matchers: readonly AlertLabelMatcher[];
  receiver: string;
  /** The labels by which alerts are grouped; `...` means all. */
  groupBy: readonly string[];
  groupWaitMs: number;
  groupIntervalMs: number;
  repeatMs: number;
  /** Alertmanager's `continue`: if true, the following sibling routes also get the alert. */
  goesOn: boolean;
  routes: readonly AlertRoute[];
  muteTimes: readonly string[];
  activeTimes: readonly string[];
}

export interface AlertInhibitRule {
  source: readonly AlertLabelMatcher[];
  target: readonly AlertLabelMatcher[];
  equal: readonly string[];
}

/** The routing configuration of one AlertmanagerConfig. */
export interface AlertRouting {
  /** The AlertmanagerConfig, as NAMESPACE/NAME. */
  name: string;
  /** The namespace whose alerts this config receives. If absent, it receives all alerts. */
  namespace?: string;
  route: AlertRoute;
  receivers: Readonly<Record<string, readonly AlertDestination[]>>;
  inhibitions: readonly AlertInhibitRule[];
  times: Readonly<Record<string, readonly AlertTimeInterval[]>>;
}

/** A cache of compiled matcher expressions, which are tested against every alert after every rule evaluation. */
const compiled = new WeakMap<AlertLabelMatcher, Regexp>();

function expressionOf(test: AlertLabelMatcher): Regexp {
  const known = compiled.get(test) ?? compileRegexp(`^(?s:${test.value})$`);
  compiled.set(test, known);
  return known;
}

export function matchesAlertMatchers(tests: readonly AlertLabelMatcher[], labels: SeriesLabels): boolean {
  return tests.every((one) => {
    const own = labels[one.name] ?? '';
    const fits = one.type.endsWith('~') ? expressionOf(one).test(own) : own === one.value;
    return fits === !one.type.startsWith('!');
  });
}

/** Returns the deepest routes that match an alert. */
export function matchingAlertRoutes(route: AlertRoute, labels: SeriesLabels): AlertRoute[] {
  if (!matchesAlertMatchers(route.matchers, labels)) return [];
  const found: AlertRoute[] = [];
  for (const child of route.routes) {
    const deeper = matchingAlertRoutes(child, labels);
    found.push(...deeper);
    if (deeper.length > 0 && !child.goesOn) break;
  }
  return found.length > 0 ? found : [route];
}

/** Returns the labels by which a route groups an alert. */
export function alertGroupLabels({ groupBy }: AlertRoute, labels: SeriesLabels): SeriesLabels {
  if (groupBy.includes('...')) return labels;
  return Object.fromEntries(groupBy.flatMap((name) => (labels[name] === undefined ? [] : [[name, labels[name]]])));
}

/** Removes the alerts that another firing alert inhibits. */
export function withoutInhibitedAlerts(alerts: readonly Alert[], inhibitions: readonly AlertInhibitRule[]): Alert[] {
  const firing = alerts.filter(({ state }) => state === 'firing');
  return alerts.filter(({ labels, state }) => {
    if (state !== 'firing') return true;
    return !inhibitions.some(({ source, target, equal }) => {
      if (!matchesAlertMatchers(target, labels)) return false;
      // An alert that matches both source and target cannot be inhibited by another alert that also matches both.
      const isSource = matchesAlertMatchers(source, labels);
      return firing.some(
        (other) =>
          matchesAlertMatchers(source, other.labels) &&
          !(isSource && matchesAlertMatchers(target, other.labels)) &&
          equal.every((name) => (other.labels[name] ?? '') === (labels[name] ?? '')),
      );
    });
  });
}
