/** Shortens Kubernetes messages by removing the parts that only programs read. */

/**
 * Matches "back-off 5m0s restarting failed container=web pod=web-1_default(282600bb-…)", which is shortened because the
 * page already names the object.
 */
const BACK_OFF = /back-off (\d+\w*) restarting failed container=\S+ pod=[^;\s]+/g;
/** Matches the part in which the scheduler explains why preemption would not help either. */
const PREEMPTION = / (?:no new claims to deallocate, )?preemption: .*$/;

export const shortenStatusMessage = (text: string): string =>
  text.replace(BACK_OFF, 'next restart after $1').replace(PREEMPTION, '');

/** Whether an Event's message adds nothing to the state shown next to it. */
export const isRedundantWarning = (text: string): boolean => text.startsWith('Back-off restarting failed container');

/** Returns the plural of a kind's name: Ingresses, NetworkPolicies. */
export function pluralizeKind(kind: string): string {
  if (/(s|x|ch)$/.test(kind) && kind !== 'Endpoints') return `${kind}es`;
  return kind.endsWith('y') && !/[aeiou]y$/.test(kind)
    ? `${kind.slice(0, -1)}ies`
    : kind === 'Endpoints'
      ? kind
      : `${kind}s`;
}
