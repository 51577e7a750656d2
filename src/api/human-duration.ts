/** Ages as kubectl prints them. Source: apimachinery pkg/util/duration 1.36. */

const SECOND = 1000;
const MINUTE = 60 * SECOND;
const HOUR = 60 * MINUTE;
const DAY = 24 * HOUR;
const YEAR = 365 * DAY;

/**
 * Formats an age as kubectl does: `45s`, `5m30s`, `3h`, `2d`, `3y29d`. It uses at most two units, and one for longer
 * ages.
 */
export function formatHumanDuration(ms: number): string {
  if (ms < -SECOND) return '<invalid>';
  if (ms < SECOND) return '0s';
  const seconds = Math.floor(ms / SECOND);
  if (seconds < 60 * 2) return `${seconds}s`;
  const minutes = Math.floor(ms / MINUTE);
  if (minutes < 10) return two(minutes, 'm', Math.floor((ms % MINUTE) / SECOND), 's');
  if (minutes < 60 * 3) return `${minutes}m`;
  const hours = Math.floor(ms / HOUR);
  if (hours < 8) return two(hours, 'h', Math.floor((ms % HOUR) / MINUTE), 'm');
  if (hours < 48) return `${hours}h`;
  const days = Math.floor(ms / DAY);
  if (days < 8) return two(days, 'd', hours % 24, 'h');
  if (days < 365 * 2) return `${days}d`;
  const years = Math.floor(ms / YEAR);
  if (days < 365 * 8) return two(years, 'y', days % 365, 'd');
  return `${years}y`;
}

/** Formats whole milliseconds as Go prints a time.Duration: `250ms`, `1.5s`, `1m20s`, `5m0s`. */
export function formatGoDuration(ms: number): string {
  const whole = Math.floor(ms);
  if (whole === 0) return '0s';
  if (whole < SECOND) return `${whole}ms`;
  const hours = Math.floor(whole / HOUR);
  const minutes = Math.floor((whole % HOUR) / MINUTE);
  const rest = `${(whole % MINUTE) / SECOND}s`;
  if (hours > 0) return `${hours}h${minutes}m${rest}`;
  return minutes > 0 ? `${minutes}m${rest}` : rest;
}

function two(large: number, largeUnit: string, small: number, smallUnit: string): string {
  return small === 0 ? `${large}${largeUnit}` : `${large}${largeUnit}${small}${smallUnit}`;
}

/** Age of an RFC 3339 time; `<unknown>` when there is none. */
export function formatObjectAge(time: string | undefined, nowMs: number): string {
  const then = time === undefined ? Number.NaN : Date.parse(time);
  return Number.isNaN(then) ? '<unknown>' : formatHumanDuration(nowMs - then);
}
