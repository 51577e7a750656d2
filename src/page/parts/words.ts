/** Shortens messages of Kubernetes by the parts that only programs read. */

/** Matches "back-off 5m0s restarting failed container=web pod=web-1_default(282600bb-…)": the page names the object beside it. */
const BACK_OFF = /back-off (\d+\w*) restarting failed container=\S+ pod=[^;\s]+/g;
/** Matches the part in which the scheduler explains why preemption would not help either. */
const PREEMPTION = / (?:no new claims to deallocate, )?preemption: .*$/;

export const plainWords = (text: string): string =>
  text.replace(BACK_OFF, 'next restart after $1').replace(PREEMPTION, '');

/** Whether an Event's message says no more than the state beside it. */
export const isEmptyWarning = (text: string): boolean => text.startsWith('Back-off restarting failed container');

/** Returns the plural of a kind's name: Ingresses, NetworkPolicies. */
export function plural(kind: string): string {
  if (/(s|x|ch)$/.test(kind) && kind !== 'Endpoints') return `${kind}es`;
  return kind.endsWith('y') && !/[aeiou]y$/.test(kind)
    ? `${kind.slice(0, -1)}ies`
    : kind === 'Endpoints'
      ? kind
      : `${kind}s`;
}

// Formats numbers for people.

const STEP = 1024;
const UNITS = ['B', 'KB', 'MB', 'GB', 'TB'];

export function bytesText(bytes: number): string {
  let value = bytes;
  let unit = 0;
  while (value >= STEP && unit < UNITS.length - 1) {
    value /= STEP;
    unit += 1;
  }
  return `${value >= 100 || unit === 0 ? Math.round(value) : value.toFixed(1)} ${UNITS[unit]}`;
}

/** Formats thousandths of a core as cores. */
export const coresText = (millis: number): string => (millis / 1000).toFixed(millis % 1000 === 0 ? 0 : 1);

export function countText(count: number, one: string, many = `${one}s`): string {
  return `${count.toLocaleString('en')} ${count === 1 ? one : many}`;
}

/** Saves a file on the user's machine. */
export function save(content: Blob, name: string): void {
  const link = document.createElement('a');
  link.href = URL.createObjectURL(content);
  link.download = name;
  link.click();
  URL.revokeObjectURL(link.href);
}
