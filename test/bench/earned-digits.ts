/** Rounds a measured figure for the manual. The kept runs have all digits. */

const WITH_INTERVAL = /^([\d.]+) \(([\d.]+) to ([\d.]+)\)$/;
/** Runs on a quiet machine differ by 10 to 20 %, so a figure without an interval has no third digit. */
const DIGITS_MAX = 2;

/** Other cells than a number, a ratio with its interval, or seconds stay as they are. */
export function withEarnedDigits(cell: string): string {
  const [ratio, low, high] = WITH_INTERVAL.exec(cell)?.slice(1).map(Number) ?? [];
  if (ratio === undefined || low === undefined || high === undefined)
    return /^\d+(?:\.\d+)?(?: s(?: \([\d.]+\))?)?$/.test(cell) ? cell.replaceAll(/[\d.]+/g, shorten) : cell;
  const nearest = Math.min(ratio - low, high - ratio);
  const decimals = nearest < 0.15 ? 2 : nearest < 1.5 ? 1 : 0;
  // Outwards, so that an interval never seems to exclude 1 by its rounding.
  const bound = (value: number, round: (scaled: number) => number): string =>
    (round(Number(`${value}e${decimals}`)) / 10 ** decimals).toFixed(decimals);
  return `${ratio.toFixed(decimals)} (${bound(low, Math.floor)} to ${bound(high, Math.ceil)})`;
}

function shorten(figure: string): string {
  if (figure.replaceAll(/^[0.]+|\./g, '').length <= DIGITS_MAX) return figure;
  const rounded = Number(figure).toPrecision(DIGITS_MAX);
  return rounded.includes('e') ? String(Number(rounded)) : rounded;
}
