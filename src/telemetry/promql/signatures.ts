/**
 * The arguments and results of all functions, and the reasons why some functions are missing.
 * Read next: call.ts (what the functions do).
 */
import type { PromqlValueType } from './tree.ts';

export interface PromqlFunctionSignature {
  readonly args: readonly PromqlValueType[];
  /** The number of arguments at the end that may be left out. */
  readonly optional?: number;
  /** The last argument may be repeated. */
  readonly repeats?: true;
  readonly gives: PromqlValueType;
}

const each = (names: string, signature: PromqlFunctionSignature): [string, PromqlFunctionSignature][] =>
  names.split(' ').map((name) => [name, signature]);

export const PROMQL_FUNCTION_SIGNATURES: ReadonlyMap<string, PromqlFunctionSignature> = new Map([
  ...each(
    'abs absent acos acosh asin asinh atan atanh ceil cos cosh deg exp floor ln log10 log2 rad sgn sin sinh sort sort_desc sqrt tan tanh timestamp',
    { args: ['vector'], gives: 'vector' },
  ),
  ...each('day_of_month day_of_week day_of_year days_in_month hour minute month year', {
    args: ['vector'],
    optional: 1,
    gives: 'vector',
  }),
  ...each(
    'absent_over_time avg_over_time changes count_over_time delta deriv first_over_time idelta increase irate last_over_time mad_over_time max_over_time min_over_time present_over_time rate resets stddev_over_time stdvar_over_time sum_over_time ts_of_first_over_time ts_of_last_over_time ts_of_max_over_time ts_of_min_over_time',
    { args: ['matrix'], gives: 'vector' },
  ),
  ...each('clamp', { args: ['vector', 'scalar', 'scalar'], gives: 'vector' }),
  ...each('clamp_max clamp_min', { args: ['vector', 'scalar'], gives: 'vector' }),
  ...each('double_exponential_smoothing', { args: ['matrix', 'scalar', 'scalar'], gives: 'vector' }),
  ...each('histogram_fraction', { args: ['scalar', 'scalar', 'vector'], gives: 'vector' }),
  ...each('histogram_quantile', { args: ['scalar', 'vector'], gives: 'vector' }),
  ...each('label_join', {
    args: ['vector', 'string', 'string', 'string'],
    optional: 1,
    repeats: true,
    gives: 'vector',
  }),
  ...each('label_replace', { args: ['vector', 'string', 'string', 'string', 'string'], gives: 'vector' }),
  ...each('pi time', { args: [], gives: 'scalar' }),
  ...each('predict_linear', { args: ['matrix', 'scalar'], gives: 'vector' }),
  ...each('quantile_over_time', { args: ['scalar', 'matrix'], gives: 'vector' }),
  ...each('round', { args: ['vector', 'scalar'], optional: 1, gives: 'vector' }),
  ...each('scalar', { args: ['vector'], gives: 'scalar' }),
  ...each('sort_by_label sort_by_label_desc', {
    args: ['vector', 'string'],
    optional: 1,
    repeats: true,
    gives: 'vector',
  }),
  ...each('vector', { args: ['scalar'], gives: 'vector' }),
]);

const NATIVE =
  'reads native histograms, which this store does not keep; for a classic histogram use its series _bucket, _count and _sum';
const EXPERIMENT = 'is an experiment of Prometheus and not supported here';

/** The reasons why some of Prometheus' functions are not supported, keyed by function name. */
export const UNSUPPORTED_PROMQL_FUNCTIONS: ReadonlyMap<string, string> = new Map([
  ...['histogram_avg', 'histogram_count', 'histogram_sum', 'histogram_stddev', 'histogram_stdvar'].map(
    (name): [string, string] => [name, NATIVE],
  ),
  ...['histogram_quantiles', 'info', 'start', 'end', 'range', 'step', 'start_timestamp', 'min_of', 'max_of'].map(
    (name): [string, string] => [name, EXPERIMENT],
  ),
  ['holt_winters', 'has been renamed: use double_exponential_smoothing'],
]);
