/**
 * The history that the checks of drains, CronJobs and autoscalers need in addition to the stored objects. Objects are
 * keyed by `keyOfStoryObject`.
 */
import type { AutoscalerSync } from '#actors/autoscaler/autoscalers.ts';
import type { KubeObject } from '#src/api/object.ts';

export interface KindFacts {
  /** The uids of the Pods that the drain under way has found on its node, and that still exist. */
  readonly draining?: readonly string[] | undefined;
  /** For each budget, the eviction that came nearest to its limit: the ready Pods that it left, and had to leave. */
  readonly evictions?: Readonly<Record<string, { left: number; needed: number }>>;
  /** In a search with CronJobs or autoscalers: the time at which the setup had come to rest. */
  readonly begunMs?: number;
  /** On whole nodes: a time shortly before the last rest. */
  readonly restedMs?: number;
  /** By uid, the time at which the controller saw a CronJob's schedule change. */
  readonly rescheduledMs?: Readonly<Record<string, number>>;
  /** By its key in a cache, what the leader remembers of each autoscaler. */
  readonly syncs?: Readonly<Record<string, RememberedSync>>;
  /** In a search with autoscalers: the sizes that each workload has had without the user's asking. */
  readonly scaledTo?: Readonly<Record<string, readonly number[]>>;
  /** By uid, the last time that an autoscaler added Pods because of a metric. */
  readonly scaleUps?: Readonly<Record<string, { atMs: number; replicas: number }>>;
}

export interface RememberedSync {
  readonly sync: AutoscalerSync;
  /** The number of leader changes before it. */
  readonly term: number;
  /** Set if further syncs repeat this one, as long as they have these inputs and come before this monotonic time. */
  readonly steady?: { inputs: string; untilMs?: number } | undefined;
}

export const keyOfStoryObject = ({ kind, metadata }: KubeObject): string =>
  `${metadata?.namespace}/${kind}/${metadata?.name}`;
