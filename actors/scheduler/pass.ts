/**
 * One scheduling pass over the ready Pods of the queue: it gets a decision for each, and writes the decisions in
 * batches.
 * Read next: placer.ts (makes the decisions).
 */
import { TimeSlicer } from '#src/base/slices.ts';
import type { PodBinding } from './binder.ts';
import { InFlightBindings } from './in-flight.ts';
import {
  releasePreemptionVictims,
  SchedulingBatchEffects,
  type SchedulingBatchWrites,
  type SchedulingPassSetup,
} from './outcomes.ts';
import type { YieldIfDue } from './placer.ts';
import { DEFAULT_PROFILE } from './profiles.ts';
import type { QueuedPod } from './queue.ts';
import type { LeaderWriteContext } from './write-retries.ts';
import { groupQueuedPods } from './waiting-groups.ts';

/**
 * The maximum number of node checks in one time slice of the scheduler. Under virtual time, where the clock does not
 * advance, this is the only limit on the slice.
 */
export const NODE_CHECKS_PER_TIME_SLICE = 20_000;
/** The maximum number of bindings in one proposal. Each replica of the store applies them in one event-loop turn. */
export const BINDINGS_PER_BATCH = 256;

export interface SchedulingPass {
  /**
   * Schedules until no Pod is ready, or until `isCurrent` returns false. Bindings with an unknown outcome may still be
   * in progress afterwards.
   */
  run(term: number, isCurrent: () => boolean): Promise<void>;
}

export function createSchedulingPass(setup: SchedulingPassSetup): SchedulingPass {
  const { watch, queue, binder, recordAttempt } = setup;
  const inFlight = new InFlightBindings(setup.log);
  const pauses = createPauses(setup);
  /** Returns true while the leader term of the bindings in flight is still current. */
  let isSameOffice = (): boolean => true;

  const decideAll = async (waiters: readonly QueuedPod[], isCurrent: () => boolean): Promise<SchedulingBatchWrites> => {
    const outcomes = new SchedulingBatchEffects(setup, waiters, isCurrent);
    try {
      const groups = groupQueuedPods(waiters, setup);
      pauses.begin();
      const askedMs = setup.clock.monotonicMs();
      const decided = await setup.placer.decide(groups, pauses.between);
      const podCount = groups.reduce((sum, { pods }) => sum + pods.length, 0);
      const seconds = (setup.clock.monotonicMs() - askedMs) / 1000 / Math.max(1, podCount);
      for (const [at, group] of groups.entries()) outcomes.take(group, decided[at], seconds);
      return outcomes.decisions;
    } catch (error) {
      if (isCurrent()) outcomes.undo();
      throw error;
    }
  };

  const send = (bindings: readonly PodBinding[], writeContext: Omit<LeaderWriteContext, 'doubted'>) => {
    const failed = ({ info, node, attempts }: PodBinding) => {
      recordAttempt(info.pod.spec?.schedulerName ?? DEFAULT_PROFILE, 'error');
      // Check the uid: a new Pod of the same name may have its own placement by now.
      if (watch.snapshot.podAt(info.key)?.info.uid === info.uid) watch.forgetAssumed(info.key);
      // Other Pods may have been rejected because of the capacity that this Pod held.
      queue.changed({ type: 'podGone', pod: info, node });
      if (writeContext.isCurrent() && watch.pod(info.key)?.metadata.uid === info.uid) queue.backOff(info, attempts);
    };
    const [withClaims, others] = partition(bindings, ({ info }) => info.devices.length > 0);
    if (others.length > 0) inFlight.send((doubted) => binder.bind(others, { ...writeContext, doubted }, failed));
    if (withClaims.length > 0)
      inFlight.send((doubted) => bindWithClaims(setup, withClaims, { ...writeContext, doubted }, failed));
  };

  return {
    async run(term, isCurrent) {
      // Wait for unresolved bindings of an earlier term, which would conflict with new decisions about the same Pods.
      if (!isSameOffice()) await inFlight.ended();
      isSameOffice = isCurrent;
      while (isCurrent() && queue.hasReady) {
        const waiters = queue.take(binder.batchSize(BINDINGS_PER_BATCH));
        const { bindings, statusWrites, evictions } = await decideAll(waiters, isCurrent);
        send(bindings, { term, isCurrent });
        await binder.report(statusWrites, term);
        if (evictions.length > 0) {
          await binder.evict(evictions, term);
          // From here on the cache shows the victims as terminating.
          releasePreemptionVictims(setup, evictions);
        }
        await inFlight.room();
      }
      await inFlight.answered();
    },
  };
}

/** Creates the function that yields to the event loop once scheduling has used up a time slice. */
function createPauses({ clock, schedulingContext }: SchedulingPassSetup): { begin: () => void; between: YieldIfDue } {
  const { search } = schedulingContext;
  const slice = new TimeSlicer(clock, Infinity);
  const begin = (): void => {
    search.asked = 0;
    slice.restart();
  };
  return {
    begin,
    between() {
      if (search.asked <= NODE_CHECKS_PER_TIME_SLICE && !slice.isOver(0)) return undefined;
      return new Promise<void>((resolve) => clock.soon(resolve)).then(begin);
    },
  };
}

/**
 * Writes the device allocations and then binds the Pods. The order matters, because the kubelet reads the allocation.
 */
async function bindWithClaims(
  { claims, binder }: SchedulingPassSetup,
  bindings: readonly PodBinding[],
  writeContext: LeaderWriteContext,
  failed: (binding: PodBinding) => void,
): Promise<void> {
  const ready = await claims.reserve(bindings, writeContext, (binding, error) =>
    binder.refused(binding, error, failed),
  );
  if (ready.length > 0) await binder.bind(ready, writeContext, failed);
}

function partition<T>(all: readonly T[], isFirst: (one: T) => boolean): [T[], T[]] {
  return [all.filter(isFirst), all.filter((one) => !isFirst(one))];
}
