/**
 * The Pods that an affinity term selects, by namespaces and labels, compiled once for all Pods with the same term. Equal
 * selections have equal keys, so that their Pods can be counted once (domain-counts.ts).
 */
import type { PodAffinityTerm } from '#src/api/objects/placement.ts';
import type { LabelSelector } from '#src/api/objects/reference.ts';
import { labelSelectorMatcher, storedSelectorMatcher } from '#src/api/selectors.ts';
import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';

export type Labels = Readonly<Record<string, string>>;

/** The fields of a Pod that a selection reads. */
export interface Selectable {
  readonly namespace: string;
  readonly labels: Labels;
  readonly isEnding: boolean;
}

/** The labels of a namespace; undefined if it is not known. */
export type NamespaceLabels = (name: string) => Labels | undefined;

export interface PodSelection {
  readonly key: string;
  selects(pod: Selectable, namespaces: NamespaceLabels): boolean;
}

export interface AffinityTerm extends PodSelection {
  readonly topologyKey: string;
}

/** The terms of all Pods of one template are one. */
const compiled = new BoundedCache<string, AffinityTerm>({ bytesMax: 16 * MIB });
/** A compiled term keeps its selectors and their matchers. */
const BYTES_PER_CHARACTER = 12;

/** A term of a Pod of this namespace, which is meant where the term names none. */
export function affinityTerm(term: PodAffinityTerm, namespace: string): AffinityTerm {
  const { labelSelector, namespaceSelector, topologyKey } = term;
  const named = term.namespaces ?? [];
  const namespaces = named.length === 0 && namespaceSelector === undefined ? [namespace] : named;
  const key = JSON.stringify([topologyKey, namespaces, namespaceSelector, labelSelector]);
  const known = compiled.get(key);
  if (known !== undefined) return known;
  const pods = storedSelectorMatcher(labelSelector);
  const places = namespaceSelector === undefined ? undefined : storedSelectorMatcher(namespaceSelector);
  const isHere = (name: string, labelsOf: NamespaceLabels): boolean =>
    namespaces.includes(name) || (places !== undefined && (places.everything || places.matches(labelsOf(name) ?? {})));
  const made: AffinityTerm = {
    key,
    topologyKey,
    selects: (pod, labelsOf) => pods.matches(pod.labels) && isHere(pod.namespace, labelsOf),
  };
  compiled.set(key, made, key.length * BYTES_PER_CHARACTER);
  return made;
}

/** Pods to spread among: of one namespace, and not about to go. */
export function spreadSelection(selector: LabelSelector | undefined, namespace: string): PodSelection {
  const matcher = labelSelectorMatcher(selector);
  return {
    key: `spread ${namespace} ${JSON.stringify(selector)}`,
    selects: (pod) => !pod.isEnding && pod.namespace === namespace && matcher.matches(pod.labels),
  };
}
