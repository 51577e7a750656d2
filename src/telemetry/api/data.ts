/** The data of a Prometheus API response, before it is serialized as JSON. */
import type { PrometheusParams } from './params.ts';

export const METRICS_RESPONSE_MS_MAX = 30_000;

export interface PrometheusResponseData {
  data: unknown;
  warnings?: string[];
  /** The nodes that did not respond. */
  missing?: string[];
}

/** Truncates a list to the request's `limit` parameter. */
export function truncateToLimit<T>(
  all: readonly T[],
  params: PrometheusParams,
): { found: readonly T[]; warnings: string[] } {
  const limit = params.limit();
  if (limit === 0 || all.length <= limit) return { found: all, warnings: [] };
  return { found: all.slice(0, limit), warnings: ['results truncated due to limit'] };
}
