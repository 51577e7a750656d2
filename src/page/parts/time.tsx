/** Shows times in everyday wording, with the exact time in the title. */
import type { JSX } from 'preact';
import { ObservableValue, useObservableValue } from './store.ts';

const SECOND = 1000;
const MINUTE = 60 * SECOND;
const HOUR = 60 * MINUTE;
const DAY = 24 * HOUR;
/** The formatter is created only once, because a list shows hundreds of times. */
const EXACT = new Intl.DateTimeFormat(undefined, { dateStyle: 'medium', timeStyle: 'medium' });
/** The interval at which ages are re-rendered. */
const TICK_MS = 5 * SECOND;

export const pageClock = new ObservableValue(Date.now());
setInterval(() => document.visibilityState === 'visible' && pageClock.set(Date.now()), TICK_MS);

/** Formats an age as kubectl does: 45s, 12m, 5h, 3d. */
export function formatShortAge(sinceMs: number, nowMs: number): string {
  const ms = Math.max(0, nowMs - sinceMs);
  if (!Number.isFinite(ms)) return '';
  if (ms < 2 * MINUTE) return `${Math.floor(ms / SECOND)}s`;
  if (ms < 2 * HOUR) return `${Math.floor(ms / MINUTE)}m`;
  if (ms < 2 * DAY) return `${Math.floor(ms / HOUR)}h`;
  return `${Math.floor(ms / DAY)}d`;
}

export function LiveAge({ since }: { since: number | string | undefined }): JSX.Element | null {
  const nowMs = useObservableValue(pageClock);
  const ms = typeof since === 'number' ? since : Date.parse(since ?? '');
  if (!Number.isFinite(ms)) return null;
  return (
    <time class="age" dateTime={new Date(ms).toISOString()} title={EXACT.format(ms)}>
      {formatShortAge(ms, nowMs)}
    </time>
  );
}
