/**
 * Computes the run times of a cron schedule in its time zone. It follows robfig/cron v3, including across daylight
 * saving changes.
 */
import type { CronSchedule } from './cron.ts';

const MINUTE_MS = 60_000;
const HOUR_MS = 3_600_000;
const DAY_MS = 86_400_000;
/**
 * The number of days after which the search for the next run time gives up. A schedule for 30 February never has one.
 */
const SEARCH_DAYS_MAX = 5 * 366;

interface Local {
  month: number;
  day: number;
  weekday: number;
  hour: number;
  minute: number;
}

/** Returns true if the IANA database has a zone of this name. */
export function isTimeZone(zone: string): boolean {
  try {
    asUtc(0, zone);
    return true;
  } catch {
    return false;
  }
}

/** Returns the first scheduled time after `afterMs`; undefined if there is none. `zone` is an IANA time zone name. */
export function nextCronTime(schedule: CronSchedule, afterMs: number, zone = 'UTC'): number | undefined {
  if (schedule.type === 'every') return Math.floor(afterMs / 1000) * 1000 + schedule.seconds * 1000;
  // Time zones differ by whole minutes.
  let atMs = Math.floor(afterMs / MINUTE_MS) * MINUTE_MS + MINUTE_MS;
  const endMs = atMs + SEARCH_DAYS_MAX * DAY_MS;
  while (atMs < endMs) {
    const local = localTime(atMs, zone);
    // In a month that is not scheduled, skip ahead to day 27, which every month has.
    if (!schedule.months.has(local.month) && local.day < 27) atMs += (27 - local.day) * DAY_MS;
    else if (!schedule.months.has(local.month) || !isDay(schedule, local)) atMs = nextMidnight(atMs, local, zone);
    else if (!schedule.hours.has(local.hour)) atMs += HOUR_MS - local.minute * MINUTE_MS;
    else if (!schedule.minutes.has(local.minute)) atMs += minutesUntil(schedule.minutes, local.minute) * MINUTE_MS;
    else return atMs;
  }
  return undefined;
}

/**
 * Returns the minutes until the next scheduled minute, or until the next full hour, when daylight saving time may
 * change.
 */
function minutesUntil(minutes: ReadonlySet<number>, minute: number): number {
  let next = minute + 1;
  while (next < 60 && !minutes.has(next)) next += 1;
  return next - minute;
}

/**
 * Returns the latest scheduled time up to `nowMs`, given that `fromMs` is a scheduled time. It uses binary search,
 * because stepping through the hours of half a year would take most of a second.
 */
export function newestCronTime(schedule: CronSchedule, fromMs: number, nowMs: number, zone = 'UTC'): number {
  if (schedule.type === 'every') return nowMs - ((nowMs - fromMs) % (schedule.seconds * 1000));
  let newestMs = fromMs;
  // Invariant: no scheduled time lies between `endMs` and `nowMs`.
  let endMs = nowMs;
  while (endMs - newestMs >= MINUTE_MS) {
    const middleMs = newestMs + Math.floor((endMs - newestMs) / 2);
    const nextMs = nextCronTime(schedule, middleMs, zone);
    if (nextMs !== undefined && nextMs <= nowMs) newestMs = nextMs;
    else endMs = middleMs;
  }
  return newestMs;
}

function isDay({ days, weekdays, anyDay }: CronSchedule & { type: 'fields' }, { day, weekday }: Local): boolean {
  return anyDay ? days.has(day) || weekdays.has(weekday) : days.has(day) && weekdays.has(weekday);
}

/** Returns the start of the next local day. A day may have 23 or 25 hours, and may begin at 1 o'clock. */
function nextMidnight(atMs: number, { hour, minute, day }: Local, zone: string): number {
  const nextMs = atMs + DAY_MS - hour * HOUR_MS - minute * MINUTE_MS;
  const next = localTime(nextMs, zone);
  if (next.day === day) return nextMs + (24 - next.hour) * HOUR_MS;
  const earlierMs = nextMs - next.hour * HOUR_MS;
  return next.hour > 0 && localTime(earlierMs, zone).day === next.day ? earlierMs : nextMs;
}

/** RFC 3339 in whole seconds, with the offset of the zone: `2026-07-01T09:00:00+02:00`. */
export function formatZonedTime(atMs: number, zone: string): string {
  const minuteMs = Math.floor(atMs / MINUTE_MS) * MINUTE_MS;
  const offsetMinutes = (asUtc(minuteMs, zone) - minuteMs) / MINUTE_MS;
  const shown = new Date(atMs + offsetMinutes * MINUTE_MS).toISOString().slice(0, 'YYYY-MM-DDTHH:MM:SS'.length);
  if (offsetMinutes === 0) return `${shown}Z`;
  const two = (value: number): string => String(Math.floor(value)).padStart(2, '0');
  const size = Math.abs(offsetMinutes);
  return `${shown}${offsetMinutes < 0 ? '-' : '+'}${two(size / 60)}:${two(size % 60)}`;
}

function localTime(atMs: number, zone: string): Local {
  const shiftedMs = zone === 'UTC' ? atMs : asUtc(atMs, zone);
  const date = new Date(shiftedMs);
  return {
    month: date.getUTCMonth() + 1,
    day: date.getUTCDate(),
    weekday: date.getUTCDay(),
    hour: date.getUTCHours(),
    minute: date.getUTCMinutes(),
  };
}

/**
 * Returns the zone's local time as if it were UTC. It avoids Intl, whose first use of a zone blocks the event loop long
 * enough for a leader on a busy machine to lose leadership.
 */
function asUtc(atMs: number, zone: string): number {
  const { offsetNanoseconds } = Temporal.Instant.fromEpochMilliseconds(atMs).toZonedDateTimeISO(zone);
  return atMs + offsetNanoseconds / 1_000_000;
}
