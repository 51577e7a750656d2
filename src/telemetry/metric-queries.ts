/**
 * Translates requests to custom.metrics.k8s.io and external.metrics.k8s.io into PromQL. Pure.
 * A metric name refers to the series of that name or, failing that, to the rate of a counter: `requests` also means the
 * rate of `requests_total`, and `requests_per_second` the rate of `requests_total` or `requests`. A name that ends in
 * `_total` is always a rate.
 */
import { ApiError } from '#src/api/api-error.ts';
import { type LabelRequirement, parseLabelSelector } from '#src/api/selectors.ts';

/** The window for rates. It holds four samples at a scrape interval of 30 seconds. */
const RATE_WINDOW = '2m';
const COUNTER = '_total';
const PER_SECOND = '_per_second';

/**
 * A request for one sum per value of the label `by`, or for a single overall sum. `selector` is a label selector for
 * series.
 */
export interface MetricSumRequest {
  metric: string;
  selector: string | undefined;
  by?: string;
  /** Restricts the sum to series whose label has this value. */
  only?: { label: string; value: string };
}

/** Builds the PromQL query for a sum. @throws ApiError 400 for an invalid selector. */
export function buildMetricSumQuery({ metric, selector, by, only }: MetricSumRequest): string {
  const matchers = matchersOf(selector);
  if (only !== undefined) matchers.push(`${quoted(only.label)}=${quoted(only.value)}`);
  // The kubelet also reports entire Pods, without a container name; summing both would count twice.
  const parts = metric.startsWith('container_') ? ['container!=""', 'container=""'] : [undefined];
  const sums = readings(metric).flatMap((reading) =>
    parts.map((part) => `sum by (${by ?? ''}) (${reading(part === undefined ? matchers : [...matchers, part])})`),
  );
  return sums.join(' or ');
}

/**
 * Builds the PromQL query for individual series, using the first interpretation of the name that finds any. @throws
 * ApiError 400 for an invalid selector.
 */
export function buildMetricSeriesQuery(metric: string, selector: string | undefined): string {
  const matchers = matchersOf(selector);
  return readings(metric)
    .map((reading) => reading(matchers))
    .join(' or on () ');
}

type Reading = (matchers: readonly string[]) => string;

const valueOf =
  (name: string): Reading =>
  (matchers) =>
    `{${[quoted(name), ...matchers].join(',')}}`;

const rateOf =
  (name: string): Reading =>
  (matchers) =>
    `rate(${valueOf(name)(matchers)}[${RATE_WINDOW}])`;

/** Returns the possible interpretations of a metric name, most likely first. */
function readings(metric: string): Reading[] {
  if (metric.endsWith(COUNTER)) return [rateOf(metric)];
  const found = [valueOf(metric), rateOf(metric + COUNTER)];
  const counted = metric.endsWith(PER_SECOND) ? metric.slice(0, -PER_SECOND.length) : '';
  if (counted !== '') found.push(...[counted + COUNTER, counted].map((name) => rateOf(name)));
  return found;
}

/** Quotes a PromQL string. JSON uses the same escaping. */
const quoted = (text: string): string => JSON.stringify(text);

function matchersOf(selector: string | undefined): string[] {
  return parseLabelSelector(selector).requirements.map(matcherOf);
}

/** Converts a selector requirement into a PromQL matcher. In PromQL a missing label equals an empty one. */
function matcherOf({ key, operator, values }: LabelRequirement): string {
  const name = quoted(key);
  const oneOf = quoted(values.map((value) => value.replaceAll('.', '\\.')).join('|'));
  switch (operator) {
    case 'In':
      return `${name}=~${oneOf}`;
    case 'NotIn':
      return `${name}!~${oneOf}`;
    case 'Exists':
      return `${name}!=""`;
    case 'DoesNotExist':
      return `${name}=""`;
    case 'Gt':
    case 'Lt':
      throw new ApiError(
        400,
        'BadRequest',
        `the selector compares ${key} with '<' or '>'; metrics are chosen by =, !=, in and notin`,
      );
  }
}
