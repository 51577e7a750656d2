/** Formats numbers for display. */

const STEP = 1024;
const UNITS = ['B', 'KB', 'MB', 'GB', 'TB'];

export function formatByteSize(bytes: number): string {
  let value = bytes;
  let unit = 0;
  while (value >= STEP && unit < UNITS.length - 1) {
    value /= STEP;
    unit += 1;
  }
  return `${value >= 100 || unit === 0 ? Math.round(value) : value.toFixed(1)} ${UNITS[unit]}`;
}

/** Formats millicores as cores. */
export const formatMillicoresAsCores = (millis: number): string => (millis / 1000).toFixed(millis % 1000 === 0 ? 0 : 1);

export function formatCountWithNoun(count: number, one: string, many = `${one}s`): string {
  return `${count.toLocaleString('en')} ${count === 1 ? one : many}`;
}
