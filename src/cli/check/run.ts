/** One run of `kontiki check`: its namespace, its deadline, and how its tests wait and create objects. */
import { setTimeout as sleep } from 'node:timers/promises';
import { isKontikiError } from '#src/base/errors.ts';
import { requestFailureReason } from '#src/base/http-errors.ts';
import type { AdminApiClient } from './api.ts';
import { type ClusterCheckResult, failedCheckResult, PASSED_CHECK_RESULT } from './results.ts';

const PAUSE_MS = 200;
/** The minimum time limit of a step, even if it started late after waiting for another node's Pod. */
const STEP_MS_MIN = 1500;

export interface ClusterCheckRun {
  api: AdminApiClient;
  namespace: string;
  /** A random secret. The check's Pods run probes only for requests that carry it. */
  key: string;
  /** The time limit of each step: starting a container, starting its program, or running a test. */
  timeoutMs: number;
  /** The deadline of the current step, as a `performance.now()` value. A step that has not passed by then fails. */
  deadlineMs: number;
  /** How long the Pods may run before their kubelets stop them, in case the command is killed. */
  lifeSeconds: number;
  signal: AbortSignal;
}

/**
 * Returns the `kontiki check` run with a fresh deadline, so that a slow step does not use up the time of the next step.
 */
export const withFreshDeadline = (run: ClusterCheckRun): ClusterCheckRun => ({
  ...run,
  deadlineMs: performance.now() + run.timeoutMs,
});

/** An error that stops the retries of `retryUntilDeadline` immediately, because waiting would not help. */
export class NonRetryableError extends Error {}

/**
 * Retries `attempt` until it succeeds. @throws the last error once the deadline has passed, or the abort reason after
 * an interruption.
 */
export async function retryUntilDeadline<T>(
  { deadlineMs, signal }: Pick<ClusterCheckRun, 'deadlineMs' | 'signal'>,
  attempt: () => Promise<T>,
): Promise<T> {
  const endMs = Math.max(deadlineMs, performance.now() + STEP_MS_MIN);
  for (;;) {
    signal.throwIfAborted();
    try {
      return await attempt();
    } catch (error) {
      if (error instanceof NonRetryableError || performance.now() >= endMs) throw error;
    }
    await sleep(PAUSE_MS);
  }
}

/** Runs a test and returns its result. The test passes unless it throws or returns a different result. */
export async function runClusterCheckTest(test: () => Promise<ClusterCheckResult | void>): Promise<ClusterCheckResult> {
  try {
    return (await test()) ?? PASSED_CHECK_RESULT;
  } catch (error) {
    return failedCheckResult(requestFailureReason(error));
  }
}

/** The path of a collection in the namespace of the run. */
export const clusterCheckCollectionPath = (
  { namespace }: ClusterCheckRun,
  resource: string,
  apiVersion = 'v1',
): string => `/${apiVersion === 'v1' ? 'api' : 'apis'}/${apiVersion}/namespaces/${namespace}/${resource}`;

export interface ClusterCheckManifest {
  apiVersion: string;
  kind: string;
  metadata: { name: string; labels?: Record<string, string>; annotations?: Record<string, string> };
  spec?: object;
}

/**
 * Creates an object and returns the stored version. If it already exists, an earlier attempt created it and the
 * response was lost.
 */
export async function createClusterCheckObject<T>(
  run: ClusterCheckRun,
  path: string,
  object: ClusterCheckManifest,
): Promise<T> {
  return await retryUntilDeadline(run, async () => {
    try {
      return JSON.parse(await run.api.text('POST', path, object)) as T;
    } catch (error) {
      if (!isKontikiError(error, 'CLI_EXISTS')) throw error;
      return await run.api.get<T>(`${path}/${object.metadata.name}`);
    }
  });
}
