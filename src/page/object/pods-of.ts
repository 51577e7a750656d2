/** Finds the Pods that belong to an object, as a selector for a list. */
import type { DashboardKubeObject } from '../cluster/live-object.ts';

interface Selector {
  matchLabels?: Record<string, string>;
  matchExpressions?: { key: string; operator: string; values?: string[] }[];
}

const WORKLOADS = ['Deployment', 'ReplicaSet', 'StatefulSet', 'DaemonSet', 'Job', 'ReplicationController', 'Service'];
const OPERATORS: Record<string, string> = { In: 'in', NotIn: 'notin' };

/** Returns the label selector for an object's Pods; undefined if the object has no Pods. */
export function podSelectorOf({ kind = '', spec }: DashboardKubeObject): string | undefined {
  if (!WORKLOADS.includes(kind)) return undefined;
  const selector = spec?.['selector'] as Selector | Record<string, string> | undefined;
  if (selector === undefined) return undefined;
  // The selectors of Services and ReplicationControllers are plain labels.
  const isPlain = kind === 'Service' || kind === 'ReplicationController';
  const { matchLabels = {}, matchExpressions = [] } = isPlain
    ? { matchLabels: selector as Record<string, string> }
    : (selector as Selector);
  const parts = [
    ...Object.entries(matchLabels).map(([key, value]) => `${key}=${value}`),
    ...matchExpressions.map(({ key, operator, values = [] }) => {
      if (operator === 'Exists') return key;
      return operator === 'DoesNotExist' ? `!${key}` : `${key} ${OPERATORS[operator]} (${values.join(',')})`;
    }),
  ];
  return parts.length === 0 ? undefined : parts.join(',');
}
