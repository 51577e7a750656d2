/**
 * Decides which receivers of AlertmanagerConfigs get an alert, using routes, inhibitions and time intervals. Pure.
 * Sources: Alertmanager 0.34, dispatch/route.go and inhibit; prometheus-operator 0.93, AlertmanagerConfig.
 * Read next: router.ts (the notification log).
 */
import { compileRegexp, type Regexp } from '#src/base/re2.ts';
import type { Alert } from '../rules/alerts.ts';
import type { Labels } from '../series/series.ts';
import type { Destination } from './destinations.ts';
import type { TimeSpan } from './times.ts';

export interface LabelTest {
  name: string;
  type: '=' | '!=' | '=~' | '!~';
  value: string;
}

/** A route, with all inherited fields filled in. */
export interface Route {
  matchers: readonly LabelTest[];
  receiver: string;
  /** The labels by which alerts are grouped; `...` means all. */
  groupBy: readonly string[];
  groupWaitMs: number;
  groupIntervalMs: number;
  repeatMs: number;
  /** Alertmanager's `continue`: if true, the following sibling routes also get the alert. */
  goesOn: boolean;
  routes: readonly Route[];
  muteTimes: readonly string[];
  activeTimes: readonly string[];
}

export interface Inhibition {
  source: readonly LabelTest[];
  target: readonly LabelTest[];
  equal: readonly string[];
}

/** The routing configuration of one AlertmanagerConfig. */
export interface Routing {
  /** The AlertmanagerConfig, as NAMESPACE/NAME. */
  name: string;
  /** The namespace whose alerts this config receives. If absent, it receives all alerts. */
  namespace?: string;
  route: Route;
  receivers: Readonly<Record<string, readonly Destination[]>>;
  inhibitions: readonly Inhibition[];
  times: Readonly<Record<string, readonly TimeSpan[]>>;
}

/** A cache of compiled matcher expressions, which are tested against every alert in every round. */
const compiled = new WeakMap<LabelTest, Regexp>();

function expressionOf(test: LabelTest): Regexp {
  const known = compiled.get(test) ?? compileRegexp(`^(?s:${test.value})$`);
  compiled.set(test, known);
  return known;
}

export function isMatch(tests: readonly LabelTest[], labels: Labels): boolean {
  return tests.every((one) => {
    const own = labels[one.name] ?? '';
    const fits = one.type.endsWith('~') ? expressionOf(one).test(own) : own === one.value;
    return fits === !one.type.startsWith('!');
  });
}

/** Returns the deepest routes that match an alert. */
export function routesOf(route: Route, labels: Labels): Route[] {
  if (!isMatch(route.matchers, labels)) return [];
  const found: Route[] = [];
  for (const child of route.routes) {
    const deeper = routesOf(child, labels);
    found.push(...deeper);
    if (deeper.length > 0 && !child.goesOn) break;
  }
  return found.length > 0 ? found : [route];
}

/** Returns the labels by which a route groups an alert. */
export function groupLabels({ groupBy }: Route, labels: Labels): Labels {
  if (groupBy.includes('...')) return labels;
  return Object.fromEntries(groupBy.flatMap((name) => (labels[name] === undefined ? [] : [[name, labels[name]]])));
}

/** Removes the alerts that another firing alert inhibits. */
export function withoutInhibited(alerts: readonly Alert[], inhibitions: readonly Inhibition[]): Alert[] {
  const firing = alerts.filter(({ state }) => state === 'firing');
  return alerts.filter(({ labels, state }) => {
    if (state !== 'firing') return true;
    return !inhibitions.some(({ source, target, equal }) => {
      if (!isMatch(target, labels)) return false;
      // An alert that matches both source and target cannot be inhibited by another alert that also matches both.
      const isSource = isMatch(source, labels);
      return firing.some(
        (other) =>
          isMatch(source, other.labels) &&
          !(isSource && isMatch(target, other.labels)) &&
          equal.every((name) => (other.labels[name] ?? '') === (labels[name] ?? '')),
      );
    });
  });
}
