/** Deletes old Events in bounded sweeps. The next sweep handles whatever is left. */
import type { Event } from '#src/api/objects/event.ts';
import { EVENTS } from '#src/api/resources.ts';
import { batchSizeOf, type Client, type Write } from '#src/client/client.ts';
import { expiryCutoffMs, isInFuture, watchClockJumps } from '#src/base/stored-time.ts';
import type { ControllerContext } from './context.ts';
import { type ControlLoop, createSweepLoop } from './control-loop.ts';

/** The maximum number of Events deleted per sweep. */
export const EVENT_DELETIONS_PER_SWEEP = 5_000;
export const EVENTS_PER_PAGE = 500;
/** How many of the oldest Events a full scan keeps in memory: about 5 MB. */
export const OLDEST_EVENTS_CACHED_MAX = 20_000;
/** How far an Event's timestamp may lie in the future because of clock skew. */
const AHEAD_MS_MAX = 600_000;

interface Remembered {
  readonly seenMs: number;
  readonly namespace: string;
  readonly name: string;
  /**
   * The Event's resourceVersion at the time of the scan. If the Event has recurred since, it has a newer version and is
   * no longer old.
   */
  readonly resourceVersion: string;
}

interface Oldest {
  /** The oldest Events, oldest first. */
  readonly events: Remembered[];
  /** Every Event that is not in `events` was last seen after this time, or was written after the scan. */
  readonly throughMs: number;
}

/**
 * Deletes Events older than the TTL, and the oldest ones beyond the maximum count, in bounded sweeps. The result of one
 * full scan is reused until the Events that it found are deleted, so the cost of a sweep depends on how many Events it
 * deletes, not on how many exist.
 */
export function expireEvents(context: ControllerContext): ControlLoop {
  const { client, clock, config } = context;
  const readClock = watchClockJumps(clock);
  let oldest: Oldest = { events: [], throughMs: 0 };
  return createSweepLoop(context, 'events', async (term) => {
    const now = readClock();
    const { nowMs } = now;
    const oldMs = expiryCutoffMs(config.eventTtlMs, now);
    // Discard a scan made while the clock was ahead: it would wrongly claim to cover all Events up to that future time.
    if (isInFuture(oldest.throughMs, nowMs)) oldest = { events: [], throughMs: 0 };
    const surplus = (await countEvents(client)) - config.eventsMax;
    const isShort = oldest.throughMs < oldMs || oldest.events.length < surplus;
    if (isShort && oldest.events.length < EVENT_DELETIONS_PER_SWEEP) oldest = await findOldest(client, nowMs);
    const { events } = oldest;
    const young = events.findIndex(({ seenMs }) => seenMs >= oldMs);
    const due = Math.max(young < 0 ? events.length : young, surplus);
    for (let left = Math.min(due, events.length, EVENT_DELETIONS_PER_SWEEP); left > 0;) {
      const lot = events.slice(0, batchSizeOf(client, Math.min(left, EVENTS_PER_PAGE)));
      left -= lot.length;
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

/** Scans all Events for the oldest ones. A partial scan would miss old Events whose keys sort after recent ones. */
async function findOldest(client: Client, nowMs: number): Promise<Oldest> {
  let events: Remembered[] = [];
  let throughMs = nowMs;
  const keepOldest = (): void => {
    events.sort((a, b) => a.seenMs - b.seenMs);
    if (events.length <= OLDEST_EVENTS_CACHED_MAX) return;
    events = events.slice(0, OLDEST_EVENTS_CACHED_MAX);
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
    if (events.length >= 2 * OLDEST_EVENTS_CACHED_MAX) keepOldest();
    next = page.metadata.continue;
  } while (next !== undefined && next !== '');
  keepOldest();
  return { events, throughMs };
}

/**
 * Returns the time that the Event's writer reported. A time far in the future would keep the Event forever, so the
 * creation time is used instead.
 */
function lastSeenMs({ series, lastTimestamp, eventTime, metadata }: Event, nowMs: number): number {
  const createdMs = Date.parse(metadata.creationTimestamp ?? '') || 0;
  const reportedMs = Date.parse(series?.lastObservedTime ?? lastTimestamp ?? eventTime ?? '') || createdMs;
  return reportedMs > nowMs + AHEAD_MS_MAX ? createdMs : reportedMs;
}
