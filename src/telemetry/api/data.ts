/** The data of a Prometheus API response, before it is serialized as JSON. */
import type { Params } from './params.ts';

export const ANSWER_MS_MAX = 30_000;

export interface Data {
  data: unknown;
  warnings?: string[];
  /** The nodes that did not respond. */
  missing?: string[];
}

/** Truncates a list to the request's `limit` parameter. */
export function limited<T>(all: readonly T[], params: Params): { found: readonly T[]; warnings: string[] } {
  const limit = params.limit();
  if (limit === 0 || all.length <= limit) return { found: all, warnings: [] };
  return { found: all.slice(0, limit), warnings: ['results truncated due to limit'] };
}
