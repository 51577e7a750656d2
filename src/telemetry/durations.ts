/** Durations in Prometheus' notation, such as `1h30m`: units in descending order, without fractions. */

const UNITS = { y: 365 * 86_400_000, w: 7 * 86_400_000, d: 86_400_000, h: 3_600_000, m: 60_000, s: 1000, ms: 1 };
const FORM = /^(?:(\d+)y)?(?:(\d+)w)?(?:(\d+)d)?(?:(\d+)h)?(?:(\d+)m)?(?:(\d+)s)?(?:(\d+)ms)?$/;

/** Parses a duration into milliseconds. Returns undefined if the text is not a duration. */
export function parsePrometheusDuration(text: string): number | undefined {
  if (text === '0') return 0;
  const found = text === '' ? null : FORM.exec(text);
  if (found === null) return undefined;
  return Object.values(UNITS).reduce((sum, unit, i) => sum + unit * Number(found[i + 1] ?? 0), 0);
}

/** Writes a duration in its shortest form: `1h30m`. */
export function formatPrometheusDuration(ms: number): string {
  let rest = Math.round(ms);
  let text = '';
  for (const [name, unit] of Object.entries(UNITS)) {
    if (name === 'y' || name === 'w') continue;
    const count = Math.floor(rest / unit);
    if (count > 0) text += `${count}${name}`;
    rest %= unit;
  }
  return text || '0s';
}
