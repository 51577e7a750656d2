/**
 * Compiles the namespace and label selectors of an affinity term, once for all Pods with the same term. Equal
 * selections have equal keys, so that their Pods need to be counted only once (domain-counts.ts).
 */
import type { PodAffinityTerm } from '#src/api/objects/placement.ts';
import type { LabelSelector } from '#src/api/objects/reference.ts';
import { labelSelectorMatcher, lenientSelectorMatcher } from '#src/api/selectors.ts';
import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';

export type LabelValues = Readonly<Record<string, string>>;

/** The fields of a Pod that a selection reads. */
export interface SelectablePod {
  readonly namespace: string;
  readonly labels: LabelValues;
  readonly isEnding: boolean;
}

/** The labels of a namespace; undefined if it is not known. */
export type NamespaceLabels = (name: string) => LabelValues | undefined;

export interface PodSelection {
  readonly key: string;
  selects(pod: SelectablePod, namespaces: NamespaceLabels): boolean;
}

export interface AffinityTerm extends PodSelection {
  readonly topologyKey: string;
}

/** The cache of compiled terms, so that all Pods of one template share them. */
const compiled = new BoundedCache<string, AffinityTerm>({ bytesMax: 16 * MIB });
/** The estimated memory of a compiled term, with its selectors and matchers, per character of its key. */
const BYTES_PER_CHARACTER = 12;

/** Compiles an affinity term. `namespace` is that of the term's Pod, which applies if the term names none. */
export function compileAffinityTerm(term: PodAffinityTerm, namespace: string): AffinityTerm {
  const { labelSelector, namespaceSelector, topologyKey } = term;
  const named = term.namespaces ?? [];
  const namespaces = named.length === 0 && namespaceSelector === undefined ? [namespace] : named;
  const key = JSON.stringify([topologyKey, namespaces, namespaceSelector, labelSelector]);
  const known = compiled.get(key);
  if (known !== undefined) return known;
  const pods = lenientSelectorMatcher(labelSelector);
  const places = namespaceSelector === undefined ? undefined : lenientSelectorMatcher(namespaceSelector);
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

/** Returns the selection for a spread constraint: the matching Pods of one namespace that are not terminating. */
export function compileSpreadSelection(selector: LabelSelector | undefined, namespace: string): PodSelection {
  const matcher = labelSelectorMatcher(selector);
  return {
    key: `spread ${namespace} ${JSON.stringify(selector)}`,
    selects: (pod) => !pod.isEnding && pod.namespace === namespace && matcher.matches(pod.labels),
  };
}
