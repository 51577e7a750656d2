/** The point in time that the page shows, as given in its URL, and how far back each kind of history reaches. */
import { useEffect, useState } from 'preact/hooks';
import type { ReadableRevisionsResponse } from '#src/dashboard/answers.ts';
import { navigateTo, viewHref } from '../route.ts';

export interface HistoryTimeSpan {
  id: string;
  title: string;
  ms: number;
  /** The size of one step of the slider. */
  stepMs: number;
}

const SECOND_MS = 1_000;
const MINUTE_MS = 60 * SECOND_MS;
export const HISTORY_TIME_SPANS: readonly [HistoryTimeSpan, ...HistoryTimeSpan[]] = [
  { id: '5m', title: '5 minutes', ms: 5 * MINUTE_MS, stepMs: SECOND_MS },
  { id: '1h', title: 'hour', ms: 60 * MINUTE_MS, stepMs: 10 * SECOND_MS },
  { id: '24h', title: '24 hours', ms: 24 * 60 * MINUTE_MS, stepMs: 5 * MINUTE_MS },
];

export type HistoryViewQuery = Readonly<Record<string, string>>;

export const selectedTimeSpan = ({ span }: HistoryViewQuery): HistoryTimeSpan =>
  HISTORY_TIME_SPANS.find(({ id }) => id === span) ?? HISTORY_TIME_SPANS[0];

/** Returns the selected time; undefined for the present, and for an invalid time. */
export function selectedTimeMs({ at = '' }: HistoryViewQuery): number | undefined {
  const ms = Date.parse(at);
  return Number.isFinite(ms) ? ms : undefined;
}

/** Returns the later time with which the selected time is compared; undefined for the present. */
export function comparisonTimeMs({ until = '' }: HistoryViewQuery, atMs: number): number | undefined {
  const ms = Date.parse(until);
  return ms > atMs ? ms : undefined;
}

export function updateHistoryViewUrl(
  query: HistoryViewQuery,
  part: { span?: string; atMs?: number | undefined; kind?: string; ns?: string; until?: string },
): void {
  const { atMs, ...others } = part;
  const at = 'atMs' in part ? (atMs === undefined ? undefined : new Date(atMs).toISOString()) : query['at'];
  navigateTo(viewHref('time', { ...query, ...others, at }), { isSame: true });
}

/** Returns the newest revision that existed at the given time; undefined if the store no longer has it. */
export function storeRevisionAtTime({ moments }: ReadableRevisionsResponse, atMs: number): number | undefined {
  return moments.findLast((moment) => moment.atMs <= atMs)?.revision;
}

/** Debounces a value: returns it once it has been stable for `ms`, so that dragging a slider sends no requests. */
export function useDebouncedValue<T>(value: T, ms: number): T {
  const [settled, setSettled] = useState(value);
  useEffect(() => {
    const timer = setTimeout(() => setSettled(value), ms);
    return () => clearTimeout(timer);
  }, [value, ms]);
  return settled;
}

const CLOCK = new Intl.DateTimeFormat(undefined, { hour: '2-digit', minute: '2-digit', second: '2-digit' });
const DAY_AND_CLOCK = new Intl.DateTimeFormat(undefined, { dateStyle: 'medium', timeStyle: 'medium' });

const HOUR = new Intl.DateTimeFormat(undefined, { hour: '2-digit', minute: '2-digit' });
export const formatHourMinute = (ms: number): string => HOUR.format(ms);

export const formatClockTime = (ms: number): string =>
  (new Date(ms).toDateString() === new Date().toDateString() ? CLOCK : DAY_AND_CLOCK).format(ms);
