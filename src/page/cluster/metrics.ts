/** Runs PromQL queries against the cluster's metrics (docs/metrics.md). */
import { ApiRejectionError, fetchClusterJson } from './request.ts';

/** Whether a request failed because the path does not exist or is forbidden for this user. */
export const isForbiddenOrNotFound = (error: unknown): boolean =>
  error instanceof ApiRejectionError && [403, 404].includes(error.status);

export async function fetchFromFirstAllowedBasePath<T>(
  [root, ...others]: readonly string[],
  path: string,
  signal?: AbortSignal,
): Promise<T> {
  try {
    return await fetchClusterJson<T>(`${root}${path}`, { signal });
  } catch (error) {
    if (others.length === 0 || !isForbiddenOrNotFound(error)) throw error;
    return await fetchFromFirstAllowedBasePath(others, path, signal);
  }
}

export interface InstantQuerySample {
  metric: Readonly<Record<string, string>>;
  value: [seconds: number, value: string];
}

/** Runs an instant query: the newest samples, or those at `atMs`. */
export async function queryInstantSamples(
  query: string,
  { roots, atMs, signal }: { roots: readonly string[]; atMs?: number | undefined; signal?: AbortSignal },
): Promise<readonly InstantQuerySample[]> {
  const asked = new URLSearchParams({ query, ...(atMs === undefined ? {} : { time: String(atMs / 1000) }) });
  const answer = await fetchFromFirstAllowedBasePath<{ data?: { result?: InstantQuerySample[] } }>(
    roots,
    `/query?${asked.toString()}`,
    signal,
  );
  return answer.data?.result ?? [];
}
