import test from 'ava';
import {
  type Alert,
  alertsAfterEvaluation,
  type PrometheusRuleSample,
  RESOLVED_ALERT_RESEND_MS,
} from '#src/telemetry/rules/alerts.ts';
import { parsePrometheusRuleGroups } from '#src/telemetry/rules/groups.ts';
import type { PrometheusRuleSpec } from '#src/telemetry/settings-object.ts';

const ruleOf = (rule: PrometheusRuleSpec) => {
  const [group] = parsePrometheusRuleGroups(
    { file: 'shop/rules', groups: [{ name: 'g', rules: [{ expr: 'x', ...rule }] }] },
    (query) => query,
  );
  return group!.rules[0]!;
};
const MINUTE = 60_000;
const one: PrometheusRuleSample = { labels: { __name__: 'x', pod: 'a' }, value: 2 };

/** Returns the alert's state at each minute. `found` says whether the expression has a result in that minute. */
function states(rule: PrometheusRuleSpec, found: readonly boolean[]): string[] {
  let alerts = new Map<string, Alert>();
  return found.map((isFound, minute) => {
    alerts = alertsAfterEvaluation(ruleOf(rule), alerts, { found: isFound ? [one] : [], nowMs: minute * MINUTE });
    return [...alerts.values()].map(({ state }) => state).join() || '-';
  });
}

test('an alert is pending for its `for` duration, then fires, and resolves when its expression has no result', (t) => {
  t.deepEqual(states({ alert: 'A' }, [true, false]), ['firing', 'resolved']);
  t.deepEqual(states({ alert: 'A', for: '2m' }, [true, true, true, false]), [
    'pending',
    'pending',
    'firing',
    'resolved',
  ]);
  t.deepEqual(states({ alert: 'A', for: '2m' }, [true, false, true, true]), ['pending', '-', 'pending', 'pending']);
  const kept = states({ alert: 'A', keep_firing_for: '2m' }, [true, false, false, true, false, false, false]);
  t.deepEqual(kept, ['firing', 'firing', 'firing', 'firing', 'firing', 'firing', 'resolved']);
});

test('a resolved alert is remembered for a while, and counts as new if it fires again', (t) => {
  const rule = ruleOf({ alert: 'A' });
  const step = (before: Map<string, Alert>, found: PrometheusRuleSample[], nowMs: number) =>
    alertsAfterEvaluation(rule, before, { found, nowMs });
  const resolved = step(step(new Map(), [one], 0), [], MINUTE);
  t.is(step(resolved, [], RESOLVED_ALERT_RESEND_MS).size, 1);
  t.is(step(resolved, [], MINUTE + RESOLVED_ALERT_RESEND_MS).size, 0);
  t.like([...step(resolved, [one], 5 * MINUTE).values()][0], {
    state: 'firing',
    activeAtMs: 5 * MINUTE,
    firedAtMs: 5 * MINUTE,
  });
});

test('alert labels and annotations are templates, and a failing template does not suppress the alert', (t) => {
  const rule = ruleOf({
    alert: 'A',
    labels: { severity: 'page', at: '{{ $labels.pod }}', pod: '' },
    annotations: { summary: '{{ $labels.pod }}: {{ $value }}', broken: '{{ parseDuration "x" }}' },
  });
  const [alert] = alertsAfterEvaluation(rule, new Map(), { found: [one], nowMs: 0 }).values();
  t.deepEqual(alert?.labels, { alertname: 'A', severity: 'page', at: 'a' });
  t.is(alert?.annotations['summary'], 'a: 2');
  t.regex(alert?.annotations['broken'] ?? '', /error expanding template/);
  const two = [one, { labels: { pod: 'b' }, value: 1 }];
  t.throws(
    () => alertsAfterEvaluation(ruleOf({ alert: 'A', labels: { pod: 'x' } }), new Map(), { found: two, nowMs: 0 }),
    {
      message: /the same labels/,
    },
  );
});

test('an alert that was already firing on another node keeps its start time and state', (t) => {
  const rule = ruleOf({ alert: 'A', for: '10m' });
  const how = { found: [one], nowMs: 20 * MINUTE, earlier: () => ({ activeAtMs: 5 * MINUTE, wasFiring: true }) };
  t.like([...alertsAfterEvaluation(rule, new Map(), how).values()][0], {
    state: 'firing',
    activeAtMs: 5 * MINUTE,
    wasFiring: true,
  });
});

for (const [rule, want] of [
  [{ expr: 'x' }, /group 'g': a rule needs either 'record' or 'alert'/],
  [{ record: 'a', alert: 'b' }, /either/],
  [{ record: 'a-b' }, /rule 'a-b': 'a-b' is no name of a metric/],
  [{ record: 'a', for: '5m' }, /only alerts have 'for'/],
  [{ alert: 'A', for: '5 minutes' }, /rule 'A': for is '5 minutes'; it must be a duration/],
  [{ alert: 'A', labels: { 'a-b': '' } }, /'a-b' is no name of a label/],
  [{ alert: 'A', annotations: { x: '{{ if }}' } }, /rule 'A'/],
] as const)
  test(`the invalid rule ${JSON.stringify(rule)} is rejected`, (t) => {
    t.throws(() => ruleOf(rule), { message: want });
  });

test("an alert's source URL links to its rule's expression under the configured external URL", (t) => {
  const rule = ruleOf({
    alert: 'A',
    expr: 'x > 1',
    annotations: { at: '{{ $externalURL }} {{ $externalLabels.site }}' },
  });
  const texts = { externalUrl: 'https://metrics.example', externalLabels: { site: 'eu' } };
  const [alert] = alertsAfterEvaluation(rule, new Map(), { found: [one], nowMs: 0, texts }).values();
  t.is(alert?.sourceUrl, 'https://metrics.example/graph?g0.expr=x+%3E+1&g0.tab=1');
  t.is(alert?.annotations['at'], 'https://metrics.example eu');
});

test('an alert that began or ended while the clock was ahead fires and resolves on time after the clock is corrected', (t) => {
  const rule = ruleOf({ alert: 'A', for: '2m', keep_firing_for: '2m' });
  const aheadMs = 20 * 24 * 60 * MINUTE;
  let alerts = new Map<string, Alert>();
  const stateAt = (nowMs: number, found: PrometheusRuleSample[]): string | undefined => {
    alerts = alertsAfterEvaluation(rule, alerts, { found, nowMs });
    return [...alerts.values()][0]?.state;
  };
  t.is(stateAt(aheadMs, [one]), 'pending');
  t.is(stateAt(MINUTE, [one]), 'pending');
  t.is(stateAt(3 * MINUTE, [one]), 'firing');
  t.is(stateAt(aheadMs, []), 'firing');
  t.is(stateAt(5 * MINUTE, []), 'resolved');
});
