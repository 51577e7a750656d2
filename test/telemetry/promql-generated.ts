/** Generates well-typed PromQL expressions from a seed, over the series of promql-data.ts. */
import { createPrng, type Prng } from '#src/sim/random.ts';

const COUNTERS = [
  'apiserver_request_total{job="apiserver"}',
  'apiserver_request_total{code=~"2..|4..", verb!="POST"}',
  'container_cpu_usage_seconds_total{image!=""}',
  'node_cpu_seconds_total{mode!="idle"}',
  'kubelet_pleg_relist_duration_seconds_bucket',
];
const GAUGES = [
  'node_memory_MemAvailable_bytes',
  'container_memory_working_set_bytes{container="main"}',
  'container_memory_working_set_bytes',
  'node_filesystem_avail_bytes{mountpoint=~"/|/var"}',
  'kube_pod_container_resource_requests{resource="cpu"}',
];
const STATES = ['up', 'kube_pod_status_phase', 'kube_node_status_condition', 'node_filesystem_readonly'];
const LABELS = ['namespace', 'pod', 'instance', 'job', 'node', 'container', 'verb', 'code', 'cluster'];
const RANGES = ['1m', '2m30s', '5m', '10m', '30m'];
const OF_COUNTERS = ['rate', 'increase', 'irate', 'resets', 'changes'];
const OF_GAUGES = ['avg', 'min', 'max', 'sum', 'count', 'last', 'stddev', 'stdvar', 'present'].map(
  (name) => `${name}_over_time`,
);
const OF_VALUES = [
  'abs',
  'ceil',
  'floor',
  'sqrt',
  'ln',
  'log2',
  'log10',
  'sgn',
  'exp',
  'round',
  'sort',
  'sort_desc',
  'timestamp',
];
const AGGREGATIONS = ['sum', 'avg', 'min', 'max', 'count', 'group', 'stddev', 'stdvar'];

export function generateExpressions(seed: number, count: number): string[] {
  const root = createPrng(seed);
  const found: string[] = [];
  for (let index = 0; found.length < count; index++) {
    const text = vector(root.fork(String(index)), 3);
    if (!DIFFERS.some((pattern) => pattern.test(text))) found.push(text);
  }
  return found;
}

/**
 * Matches the expressions for which Prometheus 2 gives different results: nested subqueries (the left edge), and
 * deviations of infinite values.
 */
const DIFFERS = [/:[^\]]*\].*:[^\]]*\]/, /std(?:dev|var)\b.*(?: \/ on|ln|log|exp)/];

function pick<T>(prng: Prng, list: readonly T[]): T {
  return list[prng.below(list.length)] as T;
}

function grouping(prng: Prng): string {
  const labels = LABELS.filter(() => prng.chance(0.3)).join(', ');
  return prng.chance(0.25) ? '' : ` ${prng.chance(0.75) ? 'by' : 'without'} (${labels})`;
}

function shift(prng: Prng): string {
  const offset = prng.chance(0.15) ? ` offset ${prng.chance(0.3) ? '-' : ''}${pick(prng, ['30s', '5m', '20m'])}` : '';
  return `${prng.chance(0.05) ? pick(prng, [' @ end()', ' @ start()', ' @ 1780268000']) : ''}${offset}`;
}

function leaf(prng: Prng): string {
  const range = `[${pick(prng, RANGES)}]${shift(prng)}`;
  switch (prng.below(6)) {
    case 0:
      return `${pick(prng, STATES)}${shift(prng)}`;
    case 1:
      return `${pick(prng, GAUGES)}${shift(prng)}`;
    case 2:
      return `${pick(prng, OF_GAUGES)}(${pick(prng, [...GAUGES, ...STATES])}${range})`;
    case 3:
      return `${pick(prng, ['delta', 'idelta', 'deriv'])}(${pick(prng, GAUGES)}${range})`;
    default:
      return `${pick(prng, OF_COUNTERS)}(${pick(prng, COUNTERS)}${range})`;
  }
}

function scalar(prng: Prng): string {
  return pick(prng, ['2', '0.5', '1e6', '-3', 'time()', 'scalar(sum(up))', '100', '(1 + 1)']);
}

function vector(prng: Prng, depth: number): string {
  if (depth === 0) return leaf(prng);
  const inner = (): string => vector(prng, depth - 1);
  switch (prng.below(12)) {
    case 0:
    case 1:
    case 2: {
      const name = pick(prng, AGGREGATIONS);
      // For a group of one NaN or infinity, Prometheus 2 gives a deviation of 0, and Prometheus 3 gives NaN.
      const operand = (): string => (name.startsWith('std') ? `(${inner()}) > -Inf < +Inf` : inner());
      return `${name}${grouping(prng)} (${operand()})`;
    }
    case 3:
      return `(${inner()}) ${pick(prng, ['+', '-', '*', '/'])} ${scalar(prng)}`;
    case 4:
      return `(${inner()}) ${pick(prng, ['>', '<', '>=', '<=', '!=', '> bool', '== bool'])} ${scalar(prng)}`;
    case 5:
      return `${pick(prng, OF_VALUES)}(${inner()})`;
    case 6: {
      const labels = LABELS.filter(() => prng.chance(0.3)).join(', ');
      const side = (): string => `${pick(prng, ['sum', 'max'])} by (${labels}) (${inner()})`;
      return `${side()} ${pick(prng, ['+', '-', '*', '/', '>', '<', '> bool'])} on (${labels}) ${side()}`;
    }
    case 7:
      return `(${inner()}) * on (namespace, pod) group_left (node) max by (namespace, pod, node) (kube_pod_info)`;
    case 8:
      return `(${inner()}) ${pick(prng, ['and', 'or', 'unless'])} on (${pick(prng, LABELS)}) (${inner()})`;
    case 9:
      return `${pick(prng, ['max', 'min', 'avg', 'sum', 'count'])}_over_time((${inner()})[${pick(prng, ['5m', '12m'])}:${pick(prng, ['', '1m', '45s'])}])`;
    case 10:
      return `quantile${grouping(prng)} (${pick(prng, ['0.5', '0.9', '0', '1'])}, ${inner()})`;
    default:
      return leaf(prng);
  }
}
