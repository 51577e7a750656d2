/**
 * Deletes Pods that no other controller would: those of nodes that are gone, those that end without ever having had a node, and
 * the oldest of very many that have ended. After kubernetes/pkg/controller/podgc, 1.36.
 */
import type { Pod, PodCondition } from '#src/api/objects/pod.ts';
import { hasEnded, isEnding } from '#src/api/pod-state.ts';
import type { Timer } from '#src/base/ports/clock.ts';
import { messageOf } from '#src/base/fault.ts';
import type { Write, Client } from '#src/client/client.ts';
import type { ControllerContext } from './context.ts';
import { everySweep, keyedLoop, type ControlLoop } from './control-loop.ts';
import { NODE } from './informers.ts';
import { removePods, findStored } from './pod-writes.ts';
import { NODES, PODS, split, EVENTS } from '#src/api/resources.ts';
import { findCondition, formatTime, withCondition } from '#src/api/object.ts';
import type { Event } from '#src/api/objects/event.ts';
import { objectKey } from '#src/client/object-copy.ts';

/** Deleted per sweep of each sort. */
const PODS_PER_SWEEP = 500;
/** A node that vanished may be about to come back (Kubernetes' quarantine). */
export const ORPHAN_QUARANTINE_MS = 40_000;

export function collectPods(context: ControllerContext): ControlLoop {
  const { informers, client, clock, config } = context;
  const missingSinceMs = new Map<string, number>();
  /** The timers of deleted nodes, at whose end their Pods are deleted. */
  const timers = new Map<string, Timer>();
  let leading: number | undefined;
  informers.nodes.onChange((type, { metadata }) => {
    const { name = '' } = metadata;
    timers.get(name)?.cancel();
    timers.delete(name);
    if (type !== 'DELETED') {
      missingSinceMs.delete(name);
      return;
    }
    missingSinceMs.set(name, clock.monotonicMs());
    if (leading === undefined) return;
    // A node that still answers creates its Node object anew. If it does not answer, it was deleted because it is gone for
    // good.
    const delayMs = config.isHeard?.(name) === false ? 0 : ORPHAN_QUARANTINE_MS;
    timers.set(
      name,
      clock.after(delayMs, () => void forsake(name)),
    );
  });

  async function forsake(name: string): Promise<void> {
    timers.delete(name);
    const term = leading;
    if (term === undefined) return;
    try {
      if ((await findStored(client, NODES, { name })) !== undefined) return;
      await removeOrphans(informers.pods.byIndex(NODE, name).slice(0, PODS_PER_SWEEP), term);
    } catch (error) {
      context.log.scope('sweeps').info('the Pods of a node that is gone wait for the next sweep', {
        node: name,
        error: messageOf(error),
      });
    }
  }

  const writer =
    (term: number) =>
    async (writes: readonly Write[]): Promise<void> => {
      if (writes.length > 0) await client.batch([...writes], { term });
    };

  async function removeOrphans(pods: readonly Pod[], term: number): Promise<void> {
    const why = { reason: 'DeletionByPodGC', message: 'PodGC: node no longer exists', nowMs: clock.wallMs() };
    await removePods(pods, writer(term), why);
  }

  /** Nodes of Pods that have been gone for the quarantine. */
  const goneNodes = (): string[] => {
    const names = new Set(informers.pods.list().map((pod) => pod.spec?.nodeName ?? ''));
    names.delete('');
    for (const name of missingSinceMs.keys()) if (!names.has(name)) missingSinceMs.delete(name);
    return [...names].filter((name) => {
      if (informers.nodes.get(undefined, name) !== undefined) {
        missingSinceMs.delete(name);
        return false;
      }
      const sinceMs = missingSinceMs.get(name) ?? clock.monotonicMs();
      missingSinceMs.set(name, sinceMs);
      return clock.monotonicMs() - sinceMs >= ORPHAN_QUARANTINE_MS;
    });
  };
  const orphaned = async (): Promise<Pod[]> => {
    const pods: Pod[] = [];
    for (const name of goneNodes()) {
      if (pods.length >= PODS_PER_SWEEP) break;
      if ((await findStored(client, NODES, { name })) === undefined) pods.push(...informers.pods.byIndex(NODE, name));
    }
    return pods;
  };
  const endsNowhere = (): Pod[] =>
    informers.pods.byIndex(NODE, '').filter(({ metadata }) => metadata.deletionTimestamp !== undefined);
  const endedLongAgo = (): Pod[] => {
    const ended = informers.pods.list().filter(hasEnded);
    const surplus = ended.length - config.endedPodsMax;
    return surplus <= 0 ? [] : ended.toSorted(byAge).slice(0, surplus);
  };

  const sweeps = everySweep(context, 'pods', async (term) => {
    await removeOrphans((await orphaned()).slice(0, PODS_PER_SWEEP), term);
    await removePods([...endsNowhere(), ...endedLongAgo()].slice(0, PODS_PER_SWEEP), writer(term));
  });
  return {
    start(term) {
      leading = term;
      sweeps.start(term);
    },
    stop() {
      leading = undefined;
      for (const timer of timers.values()) timer.cancel();
      timers.clear();
      sweeps.stop();
    },
  };
}

function byAge(a: Pod, b: Pod): number {
  return (a.metadata.creationTimestamp ?? '') < (b.metadata.creationTimestamp ?? '') ? -1 : 1;
}

/** The component that announces a disruption deletes the Pod right after; later than this the announcement is stale. */
export const STALE_AFTER_MS = 120_000;
/** A Pod that a kubelet evicts may take any time to end. */
const BY_KUBELET = 'TerminationByKubelet';

/**
 * A Pod that was said to go, and has not been deleted, is not going: the condition is taken back, or a later failure of its own
 * would count as one that others caused. After pkg/controller/disruption (stalePodDisruption), 1.36.
 */
export function endStaleDisruptions(context: ControllerContext): ControlLoop {
  const { informers, clock, write } = context;
  /** The time until a DisruptionTarget condition is stale; undefined: there is none, or it is true. */
  const staleInMs = (pod: Pod): number | undefined => {
    const condition = findCondition(pod.status?.conditions, 'DisruptionTarget');
    if (condition?.status !== 'True' || condition.reason === BY_KUBELET || isEnding(pod) || hasEnded(pod))
      return undefined;
    return (Date.parse(condition.lastTransitionTime ?? '') || 0) + STALE_AFTER_MS - clock.wallMs();
  };
  const loop = keyedLoop(context, {
    name: 'stale-disruptions',
    *keys() {
      for (const pod of informers.pods.list()) if (staleInMs(pod) !== undefined) yield objectKey(pod);
    },
    async handle(key, term) {
      const pod = informers.pods.get(...split(key));
      const leftMs = pod && staleInMs(pod);
      if (pod === undefined || leftMs === undefined) return;
      if (leftMs > 0) {
        loop.lookAfter(key, leftMs);
        return;
      }
      const condition: PodCondition = { type: 'DisruptionTarget', status: 'False' };
      const conditions = withCondition(pod.status?.conditions, condition, formatTime(clock.wallMs()));
      // Conditional on what was seen: it may be deleted just now.
      const object: Pod = { ...pod, status: { ...pod.status, conditions } };
      await write(term, { verb: 'update', resource: PODS, subresource: 'status', object });
    },
  });
  informers.pods.onChange((type, pod) => {
    if (type !== 'DELETED' && staleInMs(pod) !== undefined) loop.look(objectKey(pod));
  });
  return loop;
}

// Events that are old go in bounded sweeps; what is left is the next sweep's.

/** Deleted per sweep. */
export const EVENTS_PER_SWEEP = 5_000;
export const EVENTS_PER_PAGE = 500;
/** The oldest that a look at all Events leaves in memory: about 5 MB. */
export const EVENTS_REMEMBERED = 20_000;
/** The clock of a machine may be ahead by so much. */
const AHEAD_MS_MAX = 600_000;

interface Remembered {
  readonly seenMs: number;
  readonly namespace: string;
  readonly name: string;
  /** A repetition makes it young again. */
  readonly resourceVersion: string;
}

interface Oldest {
  /** The oldest first. */
  readonly events: Remembered[];
  /** Events that are not among them were seen later than this, or written since. */
  readonly throughMs: number;
}

/**
 * Deletes Events older than the setting, and the oldest ones beyond the greatest number, in bounded sweeps. The result of one
 * look at all Events serves the sweeps until the oldest that it found are gone, so that a sweep costs as much as it deletes,
 * not as much as there is.
 */
export function expireEvents(context: ControllerContext): ControlLoop {
  const { client, clock, config } = context;
  let oldest: Oldest = { events: [], throughMs: 0 };
  return everySweep(context, 'events', async (term) => {
    const nowMs = clock.wallMs();
    const oldMs = nowMs - config.eventTtlMs;
    const surplus = (await countEvents(client)) - config.eventsMax;
    const isShort = oldest.throughMs < oldMs || oldest.events.length < surplus;
    if (isShort && oldest.events.length < EVENTS_PER_SWEEP) oldest = await findOldest(client, nowMs);
    const { events } = oldest;
    const young = events.findIndex(({ seenMs }) => seenMs >= oldMs);
    const due = Math.max(young < 0 ? events.length : young, surplus);
    for (let left = Math.min(due, events.length, EVENTS_PER_SWEEP); left > 0; left -= EVENTS_PER_PAGE) {
      const lot = events.slice(0, Math.min(left, EVENTS_PER_PAGE));
      const writes = lot.map(({ namespace, name, resourceVersion }): Write => {
        const options = { preconditions: { resourceVersion } };
        return { verb: 'delete', resource: EVENTS, namespace, name, options };
      });
      await client.batch(writes, { term });
      events.splice(0, lot.length);
    }
  });
}

async function countEvents(client: Client): Promise<number> {
  const { items, metadata } = await client.list<Event>(EVENTS, { limit: 1, isLean: true });
  return items.length + (metadata.remainingItemCount ?? 0);
}

/** Looks at all: young ones that come first in order of their keys must not hide the old ones behind them. */
async function findOldest(client: Client, nowMs: number): Promise<Oldest> {
  let events: Remembered[] = [];
  let throughMs = nowMs;
  const keepOldest = (): void => {
    events.sort((a, b) => a.seenMs - b.seenMs);
    if (events.length <= EVENTS_REMEMBERED) return;
    events = events.slice(0, EVENTS_REMEMBERED);
    throughMs = events.at(-1)?.seenMs ?? nowMs;
  };
  let next: string | undefined;
  do {
    const options = { limit: EVENTS_PER_PAGE, isLean: true, ...(next === undefined ? {} : { continue: next }) };
    const page = await client.list<Event>(EVENTS, options);
    for (const event of page.items) {
      const { namespace = '', name = '', resourceVersion = '' } = event.metadata;
      const seenMs = Math.min(lastSeenMs(event, nowMs), nowMs);
      if (seenMs <= throughMs) events.push({ seenMs, namespace, name, resourceVersion });
    }
    if (events.length >= 2 * EVENTS_REMEMBERED) keepOldest();
    next = page.metadata.continue;
  } while (next !== undefined && next !== '');
  keepOldest();
  return { events, throughMs };
}

/** The time of the Event as its writer says; but a time far in the future would keep the Event for ever. */
function lastSeenMs({ series, lastTimestamp, eventTime, metadata }: Event, nowMs: number): number {
  const createdMs = Date.parse(metadata.creationTimestamp ?? '') || 0;
  const toldMs = Date.parse(series?.lastObservedTime ?? lastTimestamp ?? eventTime ?? '') || createdMs;
  return toldMs > nowMs + AHEAD_MS_MAX ? createdMs : toldMs;
}
