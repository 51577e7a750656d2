/**
 * Tests of the HorizontalPodAutoscaler's decisions as pure functions, with the examples from the Kubernetes
 * documentation and Kubernetes' messages.
 */
import test from 'ava';

import {
  limitScalingRate,
  recordScaleChange,
  type ScalingHistory,
  completeScalingDecision,
  decideScaling,
  EMPTY_SCALING_HISTORY,
  type AutoscalerInput,
  type ScalingDecision,
} from '#actors/autoscaler/plan.ts';
import type { MetricReading } from '#actors/autoscaler/metrics.ts';
import type { HorizontalPodAutoscalerSpec, MetricSpec } from '#src/api/objects/autoscaling-v2.ts';
import type { Pod } from '#src/api/objects/pod.ts';

const NOW = Date.parse('2026-12-20T12:00:00Z');
const at = (secondsAgo: number): string => new Date(NOW - secondsAgo * 1000).toISOString();

interface PodState {
  /** The Pod's usage, against requests of 200m and 100Mi. Undefined if the Pod has no metric. */
  used?: number;
  ready?: boolean;
  phase?: string;
  ageSeconds?: number;
}

const pods = (states: readonly PodState[]): Pod[] =>
  states.map(({ ready = true, phase = 'Running', ageSeconds = 3600 }, i) => ({
    metadata: { name: `web-${i}`, namespace: 'shop' },
    spec: { containers: [{ name: 'c', image: 'i', resources: { requests: { cpu: '200m', memory: '100Mi' } } }] },
    status: {
      phase,
      startTime: at(ageSeconds),
      conditions: [{ type: 'Ready', status: ready ? 'True' : 'False', lastTransitionTime: at(ageSeconds - 5) }],
    },
  })) as Pod[];

const readings = (states: readonly PodState[]): MetricReading => ({
  pods: new Map(
    states.flatMap(({ used }, i) =>
      used === undefined ? [] : [[`web-${i}`, { value: used, atMs: NOW - 1000, windowMs: 15_000 }]],
    ),
  ),
});

const cpu = (averageUtilization: number): MetricSpec => ({
  type: 'Resource',
  resource: { name: 'cpu', target: { type: 'Utilization', averageUtilization } },
});

function look(
  states: readonly PodState[],
  more: Partial<AutoscalerInput> & { spec?: Partial<HorizontalPodAutoscalerSpec> } = {},
): ScalingDecision {
  const { spec, ...facts } = more;
  const metrics = spec?.metrics ?? [cpu(50)];
  return decideScaling({
    autoscaler: {
      metadata: { name: 'web', namespace: 'shop' },
      spec: { scaleTargetRef: { kind: 'Deployment', name: 'web' }, minReplicas: 1, maxReplicas: 100, metrics, ...spec },
    },
    scale: { replicas: states.length, present: states.length, selector: 'app=web' },
    pods: pods(states),
    readings: metrics.map(() => readings(states)),
    rivals: ['shop/web'],
    history: EMPTY_SCALING_HISTORY,
    nowMs: NOW,
    ...facts,
  });
}

const wanted = (decision: ScalingDecision): number | undefined => decision.rescale?.to;
const conditionOf = ({ status }: Pick<ScalingDecision, 'status'>, type: string): string => {
  const found = status.conditions?.find((one) => one.type === type);
  return `${found?.status} ${found?.reason}: ${found?.message}`;
};
const many = (count: number, state: PodState): PodState[] => Array.from({ length: count }, () => state);

test('an HPA doubles the Pods at twice the target, halves them at half the target, and ignores a deviation of 10%', (t) => {
  t.is(wanted(look(many(3, { used: 200 }))), 6);
  t.is(wanted(look(many(4, { used: 50 }), { history: longAgo })), 2);
  for (const used of [91, 100, 110]) t.is(wanted(look(many(10, { used }))), undefined, `${used}m`);
  t.is(wanted(look(many(10, { used: 112 }))), 12);
});

const longAgo: ScalingHistory = { recommendations: [{ atMs: NOW - 301_000, replicas: 9 }], changes: [] };

test("an HPA's status and Events report the measured metrics and the rescale", (t) => {
  const decision = look(many(1, { used: 500 }));
  t.like(decision.rescale, { from: 1, to: 4 });
  const done = completeScalingDecision(decision, NOW);
  t.is(
    done.events.map(({ type, reason, message }) => `${type} ${reason} ${message}`).join(),
    'Normal SuccessfulRescale New size: 4; reason: cpu resource utilization (percentage of request) above target',
  );
  t.like(done.status, { currentReplicas: 1, desiredReplicas: 4, lastScaleTime: '2026-12-20T12:00:00Z' });
  t.deepEqual(done.status.currentMetrics, [
    { type: 'Resource', resource: { name: 'cpu', current: { averageUtilization: 250, averageValue: '500m' } } },
  ]);
  t.is(
    conditionOf(done, 'AbleToScale'),
    'True SucceededRescale: the HPA controller was able to update the target scale to 4',
  );
  t.is(
    conditionOf(done, 'ScalingActive'),
    'True ValidMetricFound: the HPA was able to successfully calculate a replica count from cpu resource utilization (percentage of request)',
  );
  t.is(
    conditionOf(done, 'ScalingLimited'),
    'True ScaleUpLimit: the desired replica count is increasing faster than the maximum scale rate',
  );
  const refused = completeScalingDecision(decision, NOW, 'it is locked');
  t.is(
    refused.events[0]?.message,
    'New size: 4; reason: cpu resource utilization (percentage of request) above target; error: it is locked',
  );
  t.is(refused.status.desiredReplicas, 1);
});

test('an HPA counts Pods without metrics as idle when scaling up and as busy when scaling down', (t) => {
  t.is(wanted(look([...many(2, { used: 300 }), {}])), 6);
  t.is(wanted(look([...many(2, { used: 140 }), {}])), undefined);
  t.is(wanted(look([...many(3, { used: 50 }), {}], { history: longAgo })), undefined);
});

test('an HPA does not scale up because of the CPU usage of Pods that are still starting', (t) => {
  const starting = { used: 900, ready: false, ageSeconds: 20 };
  t.is(wanted(look([...many(2, { used: 100 }), starting])), undefined);
  t.is(wanted(look([...many(2, { used: 200 }), ...many(2, { phase: 'Pending' })])), undefined);
});

test('an HPA without metrics reports FailedGetResourceMetric and does not scale', (t) => {
  const decision = look(many(2, {}), { readings: [{ error: 'no metrics returned from resource metrics API' }] });
  t.is(wanted(decision), undefined);
  const why =
    'failed to get cpu utilization: unable to get metrics for resource cpu: no metrics returned from resource metrics API';
  t.is(
    conditionOf(decision, 'ScalingActive'),
    `False FailedGetResourceMetric: the HPA was unable to compute the replica count: ${why}`,
  );
  t.deepEqual(
    decision.events.map(({ reason, message }) => `${reason}: ${message}`),
    [
      `FailedGetResourceMetric: ${why}`,
      `FailedComputeMetricsReplicas: invalid metrics (1 invalid out of 1), first error is: failed to get cpu resource metric value: ${why}`,
    ],
  );
});

const words: [title: string, facts: Parameters<typeof look>[1], condition: string, what: string][] = [
  [
    'a missing target',
    { scale: { error: 'deployments.apps "web" not found' } },
    'AbleToScale',
    'False FailedGetScale: the HPA controller was unable to get the target\'s current scale: deployments.apps "web" not found',
  ],
  [
    'two HPAs that select the same Pods',
    { rivals: ['shop/a', 'shop/web'] },
    'ScalingActive',
    'False AmbiguousSelector: pods by selector app=web are controlled by multiple HPAs: [shop/a shop/web]',
  ],
  [
    'a target without a selector',
    { scale: { replicas: 1, present: 1, selector: '' } },
    'ScalingActive',
    "False InvalidSelector: the HPA target's scale is missing a selector",
  ],
  [
    'a target that was set to zero by hand',
    { scale: { replicas: 0, present: 0, selector: 'app=web' } },
    'ScalingActive',
    'False ScalingDisabled: scaling is disabled since the replica count of the target is zero',
  ],
  [
    'a Pod without a request',
    { pods: [{ ...pods([{}])[0]!, spec: { containers: [{ name: 'c', image: 'i' }] } }] },
    'ScalingActive',
    'False FailedGetResourceMetric: the HPA was unable to compute the replica count: failed to get cpu utilization: missing request for cpu in container c of Pod web-0',
  ],
];

for (const [title, facts, condition, what] of words)
  test(`an HPA condition has the same reason and message as in Kubernetes: ${title}`, (t) => {
    t.is(conditionOf(look([{ used: 100 }], facts), condition), what);
  });

test('an HPA scales a target outside minReplicas and maxReplicas to the nearest bound, whatever the metrics are', (t) => {
  t.is(wanted(look(many(5, { used: 900 }), { spec: { maxReplicas: 3 } })), 3);
  t.is(wanted(look(many(1, { used: 0 }), { spec: { minReplicas: 2 } })), 2);
});

test('an HPA with several metrics uses the largest replica count, and does not scale down while one metric fails', (t) => {
  const requests: MetricSpec = {
    type: 'Pods',
    pods: { metric: { name: 'requests' }, target: { type: 'AverageValue', averageValue: '1k' } },
  };
  const spec = { metrics: [cpu(50), requests] };
  const states = many(4, { used: 50 });
  const busy: MetricReading = {
    pods: new Map(states.map((_, i) => [`web-${i}`, { value: 2_000_000, atMs: NOW, windowMs: 1 }])),
  };
  const grown = look(states, { spec, readings: [readings(states), busy] });
  t.like(grown.rescale, { to: 8, reason: 'pods metric requests above target' });
  const failing: MetricReading = { error: 'no custom metrics API (custom.metrics.k8s.io) registered' };
  t.is(wanted(look(states, { spec, history: longAgo, readings: [readings(states), failing] })), undefined);
  const rising = many(4, { used: 200 });
  t.is(wanted(look(rising, { spec, readings: [readings(rising), failing] })), 8);
});

test('an HPA scales on External and Object metrics with a target value or averageValue', (t) => {
  const queue = (target: object): MetricSpec[] => [
    {
      type: 'External',
      external: { metric: { name: 'queue', selector: { matchLabels: { q: 'a' } } }, target: { type: 'x', ...target } },
    },
  ];
  const facts = { readings: [{ total: 300_000 }], history: longAgo };
  const shared = look(many(2, {}), { ...facts, spec: { metrics: queue({ averageValue: '30' }) } });
  t.is(wanted(shared), 4);
  t.regex(
    shared.rescale?.reason ?? '',
    /^external metric queue\(&LabelSelector\{MatchLabels:map\[string\]string\{q: a,\},/,
  );
  t.is(wanted(look(many(2, {}), { ...facts, spec: { metrics: queue({ value: '200' }) } })), 3);
  const object = {
    describedObject: { kind: 'Ingress', name: 'main' },
    metric: { name: 'hits' },
    target: { type: 'Value', value: '100' },
  };
  t.is(wanted(look(many(1, {}), { ...facts, spec: { metrics: [{ type: 'Object', object }] } })), 3);
});

test('an HPA scales on the ContainerResource metric of a single container', (t) => {
  const source = { name: 'memory', container: 'c', target: { type: 'AverageValue', averageValue: '50Mi' } };
  const states = many(2, { used: 100 * 2 ** 20 * 1000 });
  const decision = look(states, { spec: { metrics: [{ type: 'ContainerResource', containerResource: source }] } });
  t.is(wanted(decision), 4);
  t.is(decision.status.currentMetrics?.[0]?.containerResource?.current.averageValue, '100Mi');
});

const BASE = { min: 1, max: 100, history: EMPTY_SCALING_HISTORY, nowMs: NOW };

test('an HPA scales down only to the highest recommendation of the last five minutes', (t) => {
  const history: ScalingHistory = {
    changes: [],
    recommendations: [
      { atMs: NOW - 200_000, replicas: 7 },
      { atMs: NOW - 400_000, replicas: 10 },
    ],
  };
  const held = limitScalingRate({ ...BASE, wanted: 2, current: 10, history, behavior: undefined });
  t.is(held.replicas, 7);
  t.is(held.able.reason, 'ScaleDownStabilized');
});

test('HPA scaleDown policies from the Kubernetes documentation remove 10% or four Pods a minute, whichever is more', (t) => {
  const policies = [
    { type: 'Pods', value: 4, periodSeconds: 60 },
    { type: 'Percent', value: 10, periodSeconds: 60 },
  ];
  const behavior = { scaleDown: { stabilizationWindowSeconds: 0, selectPolicy: 'Max', policies } };
  let history = EMPTY_SCALING_HISTORY;
  let current = 80;
  const steps: number[] = [];
  for (let minute = 0; minute < 8; minute += 1) {
    const nowMs = NOW + minute * 61_000;
    const next = limitScalingRate({ ...BASE, wanted: 10, current, history, nowMs, behavior });
    // Within the same minute nothing more is allowed.
    const again = limitScalingRate({
      ...BASE,
      wanted: 10,
      current: next.replicas,
      nowMs: nowMs + 1000,
      behavior,
      history: recordScaleChange(next.history, next.replicas - current, nowMs),
    });
    t.is(again.replicas, next.replicas);
    history = recordScaleChange(next.history, next.replicas - current, nowMs);
    current = next.replicas;
    steps.push(current);
  }
  t.deepEqual(steps, [72, 64, 57, 51, 45, 40, 36, 32]);
});

test('HPA scaleUp honors selectPolicy Max, Min and Disabled, and the stabilization window', (t) => {
  const rules = {
    stabilizationWindowSeconds: 0,
    policies: [
      { type: 'Pods', value: 2, periodSeconds: 15 },
      { type: 'Percent', value: 100, periodSeconds: 15 },
    ],
  };
  const up = (scaleUp: object, history = EMPTY_SCALING_HISTORY) =>
    limitScalingRate({ ...BASE, wanted: 50, current: 10, history, behavior: { scaleUp } });
  t.is(up({ ...rules, selectPolicy: 'Max' }).replicas, 20);
  t.is(up({ ...rules, selectPolicy: 'Min' }).replicas, 12);
  t.is(up({ ...rules, selectPolicy: 'Disabled' }).replicas, 10);
  const slow = up(
    { ...rules, stabilizationWindowSeconds: 60 },
    { changes: [], recommendations: [{ atMs: NOW - 30_000, replicas: 13 }] },
  );
  t.is(slow.replicas, 13);
  t.is(slow.able.reason, 'ScaleUpStabilized');
});

test('an HPA scales a Deployment that runs in several clusters by the metrics of the local Pods', (t) => {
  const scale = { replicas: 6, present: 6, selector: 'app=web', everywhere: 3 };
  t.is(look([{ used: 200 }, { used: 200 }], { scale }).rescale?.to, 12);
  t.is(look([{ used: 100 }, { used: 100 }], { scale }).rescale, undefined);
});
