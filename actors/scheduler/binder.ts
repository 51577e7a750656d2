/**
 * Writes the scheduler's decisions (bindings, unschedulable reasons and evictions) in batched proposals, and records
 * their Events.
 */
import { isApiError } from '#src/api/api-error.ts';
import type { Pod, PodCondition } from '#src/api/objects/pod.ts';
import { observedGenerationOf } from '#src/api/pod-state.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Random } from '#src/base/ports/random.ts';
import { batchSizeOf, type Write, type Client } from '#src/client/client.ts';
import { createEventRecorder, type EventInput, type EventRecorder } from '#src/client/event-recorder.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { PodInfo } from './pod-info.ts';
import { DEFAULT_PROFILE } from './profiles.ts';
import { writeUntilOutcomeKnown, type LeaderWriteContext } from './write-retries.ts';
import { formatTime } from '#src/api/object.ts';
import type { ResourceRef } from '#src/api/resources.ts';
import { PREEMPTION_BY_SCHEDULER_REASON } from './preemption.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';
import { objectCacheKey } from '#src/client/object-copy.ts';

const NOT_BOUND: ExpiringProblemKind = {
  part: 'scheduler',
  effect: 'Some Pods stay Pending though a node has room.',
  afterMs: 30_000,
  expiresMs: 30_000,
  needsLeader: true,
};

/**
 * The longest time that capacity stays reserved for a binding whose outcome is unknown. A leader without a quorum steps
 * down long before that.
 */
const DOUBT_MS_MAX = 120_000;

export interface PodBinding {
  readonly info: PodInfo;
  readonly node: string;
  readonly attempts: number;
}

export interface PreemptionEviction {
  readonly victim: PodInfo;
  readonly by: PodInfo;
  readonly node: string;
}

export interface PodBinder {
  /** The number of Pods to bind in the next proposal, at most `most`. */
  batchSize(most: number): number;
  /** Writes all bindings in one proposal. `failed` is called for each binding that was certainly not written. */
  bind(
    bindings: readonly PodBinding[],
    writeContext: LeaderWriteContext,
    failed: (binding: PodBinding) => void,
  ): Promise<void>;
  /** Handles a binding that could not be attempted: logs the error and calls `failed`. */
  refused(binding: PodBinding, error: unknown, failed: (binding: PodBinding) => void): void;
  /**
   * Writes the scheduler's status updates of Pods. Errors are only logged, because a later pass repeats the updates.
   */
  report(writes: readonly Write[], term: number): Promise<void>;
  evict(evictions: readonly PreemptionEviction[], term: number): Promise<void>;
  record(pod: Pod, note: EventInput): void;
  stop(): void;
}

export function createPodBinder(setup: { client: Client; clock: Clock; log: Log; random: Random }): PodBinder {
  const { client, clock, log } = setup;
  /** Event recorders by scheduler profile: an Event names the scheduler that it comes from. */
  const recorders = new Map<string, EventRecorder>();
  const record = (pod: Pod, note: EventInput) => {
    const component = pod.spec?.schedulerName ?? DEFAULT_PROFILE;
    const recorder = recorders.get(component) ?? createEventRecorder({ ...setup, component });
    recorders.set(component, recorder);
    recorder.record({ ...pod, apiVersion: 'v1', kind: 'Pod' }, note);
  };
  const report = async (writes: readonly Write[], term: number): Promise<void> => {
    if (writes.length === 0) return;
    try {
      const results = await client.batch([...writes], { term });
      const failed = results.find((result) => !result.ok);
      if (failed?.ok === false) log.debug('failed to update a Pod', { error: errorMessageOf(failed.error) });
    } catch (error) {
      log.debug('failed to update a batch of Pods', { error: errorMessageOf(error) });
    }
  };
  const refused: PodBinder['refused'] = (binding, error, failed) => {
    if (!isApiError(error, 'NotFound'))
      log.warn('failed to bind a Pod to its node', { pod: binding.info.key, error: errorMessageOf(error) }, NOT_BOUND);
    failed(binding);
  };
  /** Sends all bindings in `open`, and removes a binding from that set once its outcome is known. */
  const attempt = async (open: Set<PodBinding>, term: number, isInDoubt: boolean, settle: Settle): Promise<void> => {
    const sent = [...open];
    const writes = sent.map(({ info, node }) => buildBindWrite(info.pod, node));
    const results = await client.batch(writes, { term });
    const refusals: [PodBinding, Error][] = [];
    for (const [index, binding] of sent.entries()) {
      const result = results[index];
      if (result?.ok === false) refusals.push([binding, result.error]);
      else settle(binding);
    }
    const isDone = await Promise.all(refusals.map(async ([binding]) => isInDoubt && (await isBound(client, binding))));
    for (const [index, [binding, error]] of refusals.entries())
      settle(binding, isDone[index] === true ? undefined : error);
  };
  return {
    batchSize: (most) => batchSizeOf(client, most),
    record,
    report,
    refused,
    /**
     * A Pod can be bound only once, so the response to a retry shows whether an earlier attempt took effect or never
     * will.
     */
    async bind(bindings, writeContext, failed) {
      const open = new Set(bindings);
      const settle: Settle = (binding, error) => {
        open.delete(binding);
        if (error !== undefined) return refused(binding, error, failed);
        const message = `Successfully assigned ${objectCacheKey(binding.info.pod)} to ${binding.node}`;
        record(binding.info.pod, { type: 'Normal', reason: 'Scheduled', message });
      };
      const onDoubt = (error: unknown): void => {
        const pods = [...open].slice(0, 10).map(({ info }) => info.key);
        log.warn('the outcome of Pod bindings is unknown; their resources stay reserved', {
          pods: pods.join(', '),
          error: errorMessageOf(error),
        });
      };
      const write = (isInDoubt: boolean) => attempt(open, writeContext.term, isInDoubt, settle);
      try {
        await writeUntilOutcomeKnown(write, writeContext, { clock, onDoubt, mostMs: DOUBT_MS_MAX });
      } catch (error) {
        for (const binding of open) settle(binding, error);
      }
    },
    async evict(evictions, term) {
      const writes = evictions.map(({ victim, by }) =>
        buildPreemptionWrites(victim.pod, clock.wallMs(), by.pod.spec?.schedulerName ?? DEFAULT_PROFILE),
      );
      const reasons = writes.map(([reason]) => reason);
      const deletions = writes.map(([, deletion]) => deletion);
      // Write the conditions before the deletions, because a Pod without a grace period disappears as soon as it is
      // deleted.
      await report(reasons, term);
      await report(deletions, term);
      for (const { victim, by, node } of evictions) {
        const message = `Preempted by pod ${by.uid} on node ${node}`;
        record(victim.pod, { type: 'Normal', reason: 'Preempted', message });
      }
    },
    stop() {
      for (const recorder of recorders.values()) recorder.stop();
    },
  };
}

/** Called when the outcome of a binding is known. An error means that the binding was not written. */
type Settle = (binding: PodBinding, error?: unknown) => void;

/**
 * Reads the Pod from the store to check whether it is bound, since a retry may be rejected because an earlier attempt
 * succeeded.
 */
async function isBound(client: Client, { info, node }: PodBinding): Promise<boolean> {
  const { namespace = '', name = '' } = info.pod.metadata;
  try {
    const { metadata, spec } = await client.get<Pod>(PODS_RESOURCE, name, { namespace });
    return metadata.uid === info.uid && spec?.nodeName === node;
  } catch (error) {
    if (isApiError(error, 'NotFound')) return false;
    throw error;
  }
}

export const PODS_RESOURCE: ResourceRef = { group: '', version: 'v1', resource: 'pods' };

const idOf = ({ metadata }: Pod) => ({ namespace: metadata.namespace ?? '', name: metadata.name ?? '' });

export function buildBindWrite(pod: Pod, node: string): Write {
  return { verb: 'bind', ...idOf(pod), uid: pod.metadata.uid ?? '', node };
}

/**
 * Builds the writes that evict a preemption victim: a condition with the reason, then a deletion with the Pod's own
 * grace period.
 */
export function buildPreemptionWrites(victim: Pod, nowMs: number, scheduler: string): [Write, Write] {
  const condition: PodCondition = {
    type: 'DisruptionTarget',
    status: 'True',
    reason: PREEMPTION_BY_SCHEDULER_REASON,
    message: `${scheduler}: preempting to accommodate a higher priority pod`,
    lastTransitionTime: formatTime(nowMs),
    ...observedGenerationOf(victim),
  };
  const { namespace, name } = idOf(victim);
  const preconditions = { uid: victim.metadata.uid ?? '' };
  const body = { metadata: { uid: victim.metadata.uid }, status: { conditions: [condition] } };
  return [
    {
      verb: 'patch',
      resource: PODS_RESOURCE,
      namespace,
      name,
      patch: { type: 'strategic', body },
      subresource: 'status',
    },
    { verb: 'delete', resource: PODS_RESOURCE, namespace, name, options: { preconditions } },
  ];
}
