/** One run of `kontiki check`: its namespace, its deadline, and how its tests wait and create objects. */
import { setTimeout as sleep } from 'node:timers/promises';
import { isFault } from '#src/base/fault.ts';
import { reasonOf } from '../local/admin.ts';
import type { Api } from './api.ts';
import { failed, PASSED, type Result } from './results.ts';

const PAUSE_MS = 200;
/** A step that begins late, because another node's Pod was waited for, still gets this long. */
const STEP_MS_MIN = 1500;

export interface Run {
  api: Api;
  namespace: string;
  /** Random. The Pods of the check take orders only with it. */
  key: string;
  /** The time limit of each step: the start of a container, that of its program, and a test. */
  timeoutMs: number;
  /** Of `performance.now()`: a step that has not passed by then has failed. */
  deadlineMs: number;
  /** The kubelets end the Pods after this long, should the command be killed. */
  lifeSeconds: number;
  signal: AbortSignal;
}

/** The run with the whole time limit from now on, so that a slow step takes no time from the next. */
export const nextStep = (run: Run): Run => ({ ...run, deadlineMs: performance.now() + run.timeoutMs });

/** Ends the attempts of `until` at once: waiting would not help. */
export class Hopeless extends Error {}

/** Tries until the attempt no longer throws. @throws its last error at the deadline, and the reason of an interruption. */
export async function until<T>(
  { deadlineMs, signal }: Pick<Run, 'deadlineMs' | 'signal'>,
  attempt: () => Promise<T>,
): Promise<T> {
  const endMs = Math.max(deadlineMs, performance.now() + STEP_MS_MIN);
  for (;;) {
    signal.throwIfAborted();
    try {
      return await attempt();
    } catch (error) {
      if (error instanceof Hopeless || performance.now() >= endMs) throw error;
    }
    await sleep(PAUSE_MS);
  }
}

/** A test has passed unless it throws or returns another result. */
export async function resultOf(test: () => Promise<Result | void>): Promise<Result> {
  try {
    return (await test()) ?? PASSED;
  } catch (error) {
    return failed(reasonOf(error));
  }
}

/** The path of a collection in the namespace of the run. */
export const pathOf = ({ namespace }: Run, resource: string, apiVersion = 'v1'): string =>
  `/${apiVersion === 'v1' ? 'api' : 'apis'}/${apiVersion}/namespaces/${namespace}/${resource}`;

export interface Manifest {
  apiVersion: string;
  kind: string;
  metadata: { name: string; labels?: Record<string, string>; annotations?: Record<string, string> };
  spec?: object;
}

/** Returns the stored object. One that exists is from an attempt whose answer was lost. */
export async function create<T>(run: Run, path: string, object: Manifest): Promise<T> {
  return await until(run, async () => {
    try {
      return JSON.parse(await run.api.text('POST', path, object)) as T;
    } catch (error) {
      if (!isFault(error, 'CLI_EXISTS')) throw error;
      return await run.api.get<T>(`${path}/${object.metadata.name}`);
    }
  });
}
