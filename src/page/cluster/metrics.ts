/** Runs PromQL queries against the cluster's metrics (docs/metrics.md). */
import { ask, Refusal } from './request.ts';

/** Whether a request failed because the path does not exist or is forbidden for this user. */
export const isClosed = (error: unknown): boolean => error instanceof Refusal && [403, 404].includes(error.status);

export async function askFirst<T>(
  [root, ...others]: readonly string[],
  path: string,
  signal?: AbortSignal,
): Promise<T> {
  try {
    return await ask<T>(`${root}${path}`, { signal });
  } catch (error) {
    if (others.length === 0 || !isClosed(error)) throw error;
    return await askFirst(others, path, signal);
  }
}

export interface Sample {
  metric: Readonly<Record<string, string>>;
  value: [seconds: number, value: string];
}

/** Runs an instant query: the newest samples, or those at `atMs`. */
export async function samplesOf(
  query: string,
  { roots, atMs, signal }: { roots: readonly string[]; atMs?: number | undefined; signal?: AbortSignal },
): Promise<readonly Sample[]> {
  const asked = new URLSearchParams({ query, ...(atMs === undefined ? {} : { time: String(atMs / 1000) }) });
  const answer = await askFirst<{ data?: { result?: Sample[] } }>(roots, `/query?${asked.toString()}`, signal);
  return answer.data?.result ?? [];
}
