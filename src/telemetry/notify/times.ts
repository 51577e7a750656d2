/**
 * The time intervals during which alert routes are muted, or outside which they are muted. Always UTC. Pure.
 * Source: Alertmanager 0.34, timeinterval.
 */

/** An inclusive range from the first value to the last. */
export type TimeFieldRange = readonly [first: number, last: number];

/** A time interval. A time is inside it if every field that is present has a range that contains the time. */
export interface AlertTimeInterval {
  /** Ranges of minutes of the day. The end is exclusive. */
  minutes?: readonly TimeFieldRange[];
  /** Ranges of weekdays, where 0 is Sunday. */
  weekdays?: readonly TimeFieldRange[];
  /** Ranges of days of the month, starting at 1. -1 is the last day. */
  days?: readonly TimeFieldRange[];
  months?: readonly TimeFieldRange[];
  years?: readonly TimeFieldRange[];
}

export function isInAlertTimeIntervals(spans: readonly AlertTimeInterval[], ms: number): boolean {
  const date = new Date(ms);
  const year = date.getUTCFullYear();
  const month = date.getUTCMonth();
  const day = date.getUTCDate();
  const length = new Date(Date.UTC(year, month + 1, 0)).getUTCDate();
  const minute = date.getUTCHours() * 60 + date.getUTCMinutes();
  const has = (list: readonly TimeFieldRange[] | undefined, value: number): boolean =>
    list === undefined || list.some(([first, last]) => value >= first && value <= last);
  const fromEnd = (value: number): number => (value < 0 ? length + value + 1 : value);
  return spans.some(
    ({ minutes, weekdays, days, months, years }) =>
      (minutes === undefined || minutes.some(([first, end]) => minute >= first && minute < end)) &&
      has(weekdays, date.getUTCDay()) &&
      has(
        days?.map(([first, last]) => [fromEnd(first), fromEnd(last)] as const),
        day,
      ) &&
      has(months, month + 1) &&
      has(years, year),
  );
}

const WEEKDAYS = ['sunday', 'monday', 'tuesday', 'wednesday', 'thursday', 'friday', 'saturday'];
const MONTHS = ['january', 'february', 'march', 'april', 'may', 'june'].concat([
  ...['july', 'august', 'september', 'october', 'november', 'december'],
]);

/** A time interval as it is written in an AlertmanagerConfig. */
export interface AlertTimeIntervalSpec {
  times?: { startTime?: string; endTime?: string }[];
  weekdays?: string[];
  daysOfMonth?: { start?: number; end?: number }[];
  months?: string[];
  years?: string[];
}

/** Parses a time interval. @throws Error that names the field and its value. */
export function parseAlertTimeInterval({
  times,
  weekdays,
  daysOfMonth,
  months,
  years,
}: AlertTimeIntervalSpec): AlertTimeInterval {
  return {
    ...(times?.length && {
      minutes: times.map(({ startTime, endTime }) => [minutesOf(startTime), minutesOf(endTime)]),
    }),
    ...(weekdays?.length && { weekdays: weekdays.map((text) => spanOf('weekdays', text, WEEKDAYS, 0)) }),
    ...(daysOfMonth?.length && { days: daysOfMonth.map(({ start = 1, end = start }) => [start, end]) }),
    ...(months?.length && { months: months.map((text) => spanOf('months', text, MONTHS, 1)) }),
    ...(years?.length && { years: years.map((text) => spanOf('years', text, [], 0)) }),
  };
}

function minutesOf(text = ''): number {
  const [, hours, minutes] = /^(\d\d):(\d\d)$/.exec(text) ?? [];
  const value = Number(hours) * 60 + Number(minutes);
  if (!(value <= 24 * 60)) throw new Error(`times has '${text}'; it must be HH:MM, from 00:00 to 24:00`);
  return value;
}

/** Parses `monday:friday`, `march` or `2026:2027`. The first entry of `names` has the value `base`. */
function spanOf(field: string, text: string, names: readonly string[], base: number): TimeFieldRange {
  const [first = '', last = first] = text.toLowerCase().split(':');
  const valueOf = (part: string): number =>
    names.includes(part) ? names.indexOf(part) + base : Number(part || Number.NaN);
  const span: TimeFieldRange = [valueOf(first), valueOf(last)];
  if (span.some((value) => !Number.isInteger(value)) || span[0] > span[1])
    throw new Error(`${field} has '${text}'; it must be such as ${names[1] ?? '2026'}:${names[5] ?? '2027'}`);
  return span;
}
