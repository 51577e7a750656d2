/**
 * Merges matchLabelKeys and mismatchLabelKeys into the adjacent label selector when a Pod is created, using the values
 * of the Pod's own labels, as in Kubernetes (KEP-3633, KEP-3243). The scheduler therefore reads only selectors.
 */
import type { PodAffinityTerm } from './objects/placement.ts';
import type { Pod } from './objects/pod.ts';
import type { LabelSelector } from './objects/reference.ts';

interface Selecting {
  labelSelector?: LabelSelector;
  matchLabelKeys?: string[];
  mismatchLabelKeys?: string[];
}

/** Adds a term's label keys to its selector. A key for which the Pod has no label has no effect. */
function merge(term: Selecting, labels: Readonly<Record<string, string>>): void {
  const { labelSelector, matchLabelKeys = [], mismatchLabelKeys = [] } = term;
  if (labelSelector === undefined) return;
  const added = (keys: string[], operator: string): NonNullable<LabelSelector['matchExpressions']> =>
    keys.flatMap((key) => (labels[key] === undefined ? [] : [{ key, operator, values: [labels[key]] }]));
  const expressions = [...added(matchLabelKeys, 'In'), ...added(mismatchLabelKeys, 'NotIn')];
  if (expressions.length === 0) return;
  term.labelSelector = {
    ...labelSelector,
    matchExpressions: [...(labelSelector.matchExpressions ?? []), ...expressions],
  };
}

function termsOf({ spec }: Pod): PodAffinityTerm[] {
  const { podAffinity, podAntiAffinity } = spec?.affinity ?? {};
  return [podAffinity, podAntiAffinity].flatMap((one) => [
    ...(one?.requiredDuringSchedulingIgnoredDuringExecution ?? []),
    ...(one?.preferredDuringSchedulingIgnoredDuringExecution ?? []).map(({ podAffinityTerm }) => podAffinityTerm),
  ]);
}

/** Merges matchLabelKeys and mismatchLabelKeys into the Pod's selectors, in place. */
export function mergeMatchLabelKeys(pod: Pod): void {
  const labels = pod.metadata.labels ?? {};
  for (const term of [...termsOf(pod), ...(pod.spec?.topologySpreadConstraints ?? [])]) merge(term, labels);
}
