/** Leaf values in canonical form: times in UTC, quantities shortened, base64 without line breaks. */
import { isInt64 } from '#src/base/exact-integers.ts';
import { formatQuantity, isQuantity, isQuantityStoredVerbatim, parseQuantity, QUANTITY_PATTERN } from './quantity.ts';

/** The reason why a leaf value is refused; the caller adds its path. */
export class InvalidScalarError extends Error {
  override readonly name = 'ScalarProblem';
}

const RFC3339 = /^(\d{4})-(\d\d)-(\d\d)T(\d\d):(\d\d):(\d\d)(?:[.,](\d{1,9}))?(Z|[+-]\d\d:\d\d)$/;
const SECONDS_LAYOUT = '2006-01-02T15:04:05Z07:00';
const MICROS_LAYOUT = '2006-01-02T15:04:05.000000Z07:00';

/**
 * Converts RFC 3339 with any offset to UTC, in whole seconds or with six decimals. @throws `InvalidScalarError` with Go's
 * message.
 */
export function canonicalTime(text: string, digits: 0 | 6): string {
  const match = RFC3339.exec(text);
  const wrong = match === null ? undefined : outOfRange(match);
  if (wrong !== undefined) throw new InvalidScalarError(`parsing time ${JSON.stringify(text)}: ${wrong} out of range`);
  if (digits === 0 && match?.[8] === 'Z' && match[7] === undefined) return text;
  const fraction = (match?.[7] ?? '').padEnd(6, '0').slice(0, 6);
  const ms = match === null ? Number.NaN : Date.parse(`${text.slice(0, 19)}${match[8]}`);
  if (Number.isNaN(ms) || new Date(ms).getUTCFullYear() > 9999 || new Date(ms).getUTCFullYear() < 0) {
    const layout = digits === 0 ? SECONDS_LAYOUT : MICROS_LAYOUT;
    throw new InvalidScalarError(
      `parsing time ${JSON.stringify(text)} as ${JSON.stringify(layout)}: cannot parse ${JSON.stringify(text)} as "2006"`,
    );
  }
  return timeFromUnix(ms / 1000, Number(fraction), digits);
}

/**
 * Returns the name of the out-of-range part of a well-formed time, as Go reports it. Date.parse would accept 30
 * February as 2 March.
 */
function outOfRange([, year, month, day, hour, minute, second]: readonly string[]): string | undefined {
  if (Number(month) < 1 || Number(month) > 12) return 'month';
  const days = new Date(Date.UTC(Number(year), Number(month), 0)).getUTCDate();
  if (Number(day) < 1 || Number(day) > days) return 'day';
  if (Number(hour) > 23) return 'hour';
  if (Number(minute) > 59) return 'minute';
  return Number(second) > 59 ? 'second' : undefined;
}

export function timeFromUnix(seconds: number, micros: number, digits: 0 | 6): string {
  const ms = seconds * 1000;
  // RFC 3339 has only the years 0 to 9999; Date could hold more.
  if (!(ms >= -62167219200000 && ms <= 253402300799000)) {
    throw new InvalidScalarError(`the time ${seconds} s since 1970 has no year between 0 and 9999`);
  }
  const text = new Date(ms).toISOString().slice(0, 19);
  return digits === 0 ? `${text}Z` : `${text}.${String(micros).padStart(6, '0')}Z`;
}

/**
 * Returns a quantity in the form that Kubernetes stores: `1000m` becomes `1`, and `1.125` is unchanged. @throws
 * `InvalidScalarError` with Kubernetes' message.
 */
export function canonicalQuantity(value: string | number | bigint): string {
  const text = String(value).trim();
  if (!isQuantity(text)) {
    throw new InvalidScalarError(`quantities must match the regular expression '${QUANTITY_PATTERN}'`);
  }
  return isQuantityStoredVerbatim(text) ? text : formatQuantity(parseQuantity(text));
}

/** Returns standard padded base64 with line breaks removed. @throws `InvalidScalarError` with Go's message. */
export function canonicalBase64(text: string): string {
  const joined = text.includes('\n') || text.includes('\r') ? text.replaceAll(/[\r\n]/g, '') : text;
  if (isPaddedBase64(joined)) return joined;
  // Search once for an invalid character. A pattern with repeated groups would need memory for every group.
  const wrong = joined.search(/[^A-Za-z0-9+/]/);
  throw new InvalidScalarError(`illegal base64 data at input byte ${wrong < 0 ? joined.length : wrong}`);
}

/**
 * Returns true for valid padded base64. It decodes the text, which is ten times as fast as a regular expression. The
 * decoder skips blanks and accepts missing padding, so the length is checked to detect both.
 */
function isPaddedBase64(text: string): boolean {
  if (text.length % 4 !== 0) return false;
  const padding = text.endsWith('==') ? 2 : text.endsWith('=') ? 1 : 0;
  try {
    return atob(text).length === (text.length / 4) * 3 - padding;
  } catch {
    return false; // The text contains a character that is invalid in base64.
  }
}

/** Returns true if the value is an integer of the given width. An int64 beyond 2^53 is a bigint (strict-json.ts). */
export function isIntegerOfWidth(value: number | bigint, bits: 32 | 64): boolean {
  if (bits === 32) return Number.isInteger(value) && value >= -2147483648 && value <= 2147483647;
  return isInt64(value);
}

const DURATION = /^[+-]?(?:\d+(?:\.\d*)?|\.\d+)(?:ns|us|µs|ms|s|m|h)/;

/** Returns true for a Go duration such as `1h30m`. Durations are stored as written. */
export function isGoDuration(text: string): boolean {
  let rest = text.replace(/^[+-]/, '');
  if (rest === '0') return true;
  while (rest !== '') {
    const match = DURATION.exec(rest);
    if (match === null) return false;
    rest = rest.slice(match[0].length);
  }
  return text !== '';
}

/**
 * The sysctls that a Pod may set without harming other Pods, each with the minor version of the Pod Security Standards
 * that first allows it.
 */
export const SAFE_SYSCTLS: readonly (readonly [sinceMinor: number, name: string])[] = [
  [0, 'kernel.shm_rmid_forced'],
  [0, 'net.ipv4.ip_local_port_range'],
  [0, 'net.ipv4.tcp_syncookies'],
  [0, 'net.ipv4.ping_group_range'],
  [0, 'net.ipv4.ip_unprivileged_port_start'],
  [27, 'net.ipv4.ip_local_reserved_ports'],
  [29, 'net.ipv4.tcp_keepalive_time'],
  [29, 'net.ipv4.tcp_fin_timeout'],
  [29, 'net.ipv4.tcp_keepalive_intvl'],
  [29, 'net.ipv4.tcp_keepalive_probes'],
  [32, 'net.ipv4.tcp_rmem'],
  [32, 'net.ipv4.tcp_wmem'],
  [37, 'net.ipv4.tcp_slow_start_after_idle'],
  [37, 'net.ipv4.tcp_notsent_lowat'],
];
