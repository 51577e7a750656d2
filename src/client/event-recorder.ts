/**
 * Writes the Events that `kubectl describe` shows. A repeated Event is one object with a count, a source that repeats
 * itself is rate-limited, and no Event delays another write: they wait in a bounded queue and are written as one batch.
 * The scheduler, the kubelet and the control loops use it.
 * Imports: base, ports, api, the Client.
 */
import { formatTime, type KubeObject } from '#src/api/object.ts';
import type { Event } from '#src/api/objects/event.ts';
import type { ObjectReference } from '#src/api/objects/reference.ts';
import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';
import type { Clock, Timer } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Random } from '#src/base/ports/random.ts';
import { RateLimiter } from '#src/base/rate-limiter.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { ResourceRef } from '#src/api/resources.ts';
import { batchSizeOf, type Write, type Client } from './client.ts';

export const EVENTS_RESOURCE: ResourceRef = { group: '', version: 'v1', resource: 'events' };
/** Time for which Events are collected into one batch. */
export const EVENT_FLUSH_MS = 200;
export const EVENT_BATCH_MAX = 200;
/** The maximum number of Events waiting to be written. Further Events are dropped. */
export const EVENT_QUEUE_MAX = 1_000;
/** The memory limit for remembering recent Events, so that repetitions can be counted. */
const EVENT_MEMORY_BYTES_MAX = 16 * MIB;
/**
 * The time within which a repeated Event increases the existing Event's count. A later repetition becomes a new Event
 * object.
 */
export const EVENT_AGGREGATION_MS = 600_000;
const NS_PER_MS = 1_000_000n;
const STAMP_STEP_NS = 1_000;
/**
 * Each object may have a burst of Events of each type, then one every five minutes (the spam filter of Kubernetes). So the starts
 * of many containers do not crowd out a Pod's warnings.
 */
export const EVENT_RATE_LIMIT_BURST = 25;
export const EVENT_RATE_LIMIT_REFILL_MS = 300_000;
/** The API's limit on Event.message. */
export const EVENT_MESSAGE_CHARS_MAX = 1_024;

export interface EventInput {
  type: 'Normal' | 'Warning';
  /** The reason in CamelCase, such as `FailedScheduling`. */
  reason: string;
  message: string;
  /** The part of the object that the Event is about, such as `spec.containers{web}` for a container. */
  fieldPath?: string;
}

/** The object that an Event is about. It needs apiVersion and kind, which listed objects may lack. */
export type EventSubject = KubeObject & { apiVersion: string; kind: string };

export interface EventRecorder {
  /** Queues an Event. Never throws and never blocks. */
  record(subject: EventSubject, note: EventInput): void;
  /** Drops the waiting Events and cancels the timer. */
  stop(): void;
}

interface Remembered {
  name: string;
  namespace: string;
  event: Event;
  lastMs: number;
  stored: boolean;
}

export interface EventRecorderSetup {
  client: Client;
  clock: Clock;
  log: Log;
  random: Random;
  /** The reporting component, such as `kubelet`, `default-scheduler` or `replicaset-controller`. */
  component: string;
  /** The name of the node, for a kubelet. */
  host?: string;
}

export function createEventRecorder(setup: EventRecorderSetup): EventRecorder {
  const { clock } = setup;
  const log = setup.log.scope('events');
  const remembered = new BoundedCache<string, Remembered>({
    bytesMax: EVENT_MEMORY_BYTES_MAX,
    idle: { clock, ms: EVENT_AGGREGATION_MS },
  });
  // Token buckets for rate limiting. An idle bucket can be dropped once it would be full again, since a new one starts
  // full.
  const limiter = new RateLimiter(() => clock.monotonicMs(), {
    bytesMax: 2 * MIB,
    idle: { clock, ms: EVENT_RATE_LIMIT_BURST * EVENT_RATE_LIMIT_REFILL_MS },
  });
  const queue = new Map<string, Remembered>();
  let timer: Timer | undefined;
  let dropped = 0;

  const allowed = (key: string): boolean =>
    limiter.take(key, { count: 1, periodMs: EVENT_RATE_LIMIT_REFILL_MS, burst: EVENT_RATE_LIMIT_BURST });

  /**
   * Kubernetes puts a nanosecond timestamp into Event names, and Events of the same second are shown in name order. The
   * clock here has only milliseconds, so the remaining digits are random, which makes collisions between recorders
   * rare. Within one recorder the stamps always increase.
   */
  let lastStamp = 0n;
  const nextStamp = (): bigint => {
    const drawn = BigInt(Math.floor(clock.wallMs())) * NS_PER_MS + BigInt(setup.random.below(Number(NS_PER_MS)));
    lastStamp = drawn > lastStamp ? drawn : lastStamp + 1n + BigInt(setup.random.below(STAMP_STEP_NS));
    return lastStamp;
  };

  /** Writes one batch at a time. Events that the cluster cannot accept yet wait in the bounded queue. */
  const flush = async () => {
    const due = timer;
    for (let left = Math.min(queue.size, EVENT_BATCH_MAX); left > 0 && timer === due;) {
      const size = batchSizeOf(setup.client, left);
      await write(queue.entries().take(size).toArray());
      left -= size;
    }
    if (timer !== due) return;
    timer = undefined;
    if (queue.size > 0) schedule();
  };

  const write = async (batch: [string, Remembered][]) => {
    for (const [key] of batch) queue.delete(key);
    const writes = batch.map(([, entry]): Write => ({
      verb: entry.stored ? 'update' : 'create',
      resource: EVENTS_RESOURCE,
      namespace: entry.namespace,
      object: { ...entry.event },
    }));
    try {
      const results = await setup.client.batch(writes);
      results.forEach((result, index) => {
        const [key, entry] = batch[index] ?? [];
        if (entry === undefined || key === undefined) return;
        if (result.ok) entry.stored = true;
        // The old Event has expired or was rejected, so the next repetition creates a new Event.
        else remembered.delete(key);
      });
    } catch (error) {
      // Drop the batch: when the cluster is failing, Events are the least important writes.
      dropped += batch.length;
      for (const [key] of batch) remembered.delete(key);
      log.debug('failed to write Events; dropped them', { count: batch.length, dropped, error: errorMessageOf(error) });
    }
  };

  const schedule = () => {
    timer ??= clock.after(EVENT_FLUSH_MS, () => void flush());
  };

  return {
    record(subject, note) {
      const uid = subject.metadata?.uid ?? '';
      const message = note.message.slice(0, EVENT_MESSAGE_CHARS_MAX);
      const key = [uid, note.type, note.reason, note.fieldPath ?? '', message].join('\n');
      if (!allowed(`${uid} ${note.type}`) || (queue.size >= EVENT_QUEUE_MAX && !queue.has(key))) {
        dropped += 1;
        return;
      }
      const nowMs = clock.monotonicMs();
      const known = remembered.get(key);
      const entry =
        known === undefined || nowMs - known.lastMs > EVENT_AGGREGATION_MS
          ? newEntry(setup, subject, { ...note, message }, nextStamp())
          : repeated(known, clock.wallMs());
      entry.lastMs = nowMs;
      if (entry !== known) remembered.set(key, entry);
      queue.set(key, entry);
      schedule();
    },
    stop() {
      timer?.cancel();
      timer = undefined;
      queue.clear();
    },
  };
}

/** Builds the reference to the involved object for an Event. */
export function eventObjectReference(subject: EventSubject, fieldPath?: string): ObjectReference {
  const { metadata } = subject;
  return {
    apiVersion: subject.apiVersion,
    kind: subject.kind,
    ...(metadata?.namespace === undefined ? {} : { namespace: metadata.namespace }),
    name: metadata?.name ?? '',
    uid: metadata?.uid ?? '',
    ...(metadata?.resourceVersion === undefined ? {} : { resourceVersion: metadata.resourceVersion }),
    ...(fieldPath === undefined ? {} : { fieldPath }),
  };
}

function newEntry(setup: EventRecorderSetup, subject: EventSubject, note: EventInput, stamp: bigint): Remembered {
  const now = formatTime(setup.clock.wallMs());
  const namespace = subject.metadata?.namespace ?? 'default';
  // A name has at most 253 characters, and no dash before a dot.
  const prefix = (subject.metadata?.name ?? 'unknown').slice(0, 230).replace(/[.-]+$/, '');
  const name = `${prefix}.${stamp.toString(16)}`;
  const event: Event = {
    apiVersion: 'v1',
    kind: 'Event',
    metadata: { name, namespace },
    involvedObject: eventObjectReference(subject, note.fieldPath),
    reason: note.reason,
    message: note.message,
    source: { component: setup.component, ...(setup.host === undefined ? {} : { host: setup.host }) },
    firstTimestamp: now,
    lastTimestamp: now,
    count: 1,
    type: note.type,
    reportingComponent: setup.component,
    reportingInstance: setup.host ?? '',
  };
  return { name, namespace, event, lastMs: 0, stored: false };
}

function repeated(entry: Remembered, wallMs: number): Remembered {
  entry.event = { ...entry.event, count: (entry.event.count ?? 1) + 1, lastTimestamp: formatTime(wallMs) };
  return entry;
}
