/** The plugin for spec.nodeSelector and node affinity: the nodes that a Pod requires, and those that it prefers. */
import { matchesNodeSelection, matchesNodeSelectorTerm } from '#src/api/node-fit.ts';
import type { NodeSelectorTerm } from '#src/api/objects/placement.ts';
import { FIXED_TEXTS } from '#src/base/fixed-texts.ts';
import { normalizeByMax, type SchedulerPlugin } from '../framework.ts';

const NO_MATCH = { reasons: [FIXED_TEXTS.podNodeAffinity], unresolvable: true };

export const nodeAffinityPlugin: SchedulerPlugin = {
  name: 'NodeAffinity',
  remembered: ['filter'],
  filter({ pod }) {
    const required = pod.spec?.affinity?.nodeAffinity?.requiredDuringSchedulingIgnoredDuringExecution;
    if (required === undefined && Object.keys(pod.spec?.nodeSelector ?? {}).length === 0) return undefined;
    const only = required === undefined ? undefined : namesOf(required.nodeSelectorTerms);
    return {
      refuse: ({ node }) => (matchesNodeSelection(pod, node) ? undefined : NO_MATCH),
      ...(only === undefined ? {} : { only }),
    };
  },
  score({ pod }) {
    const preferred = pod.spec?.affinity?.nodeAffinity?.preferredDuringSchedulingIgnoredDuringExecution ?? [];
    if (preferred.length === 0) return undefined;
    return {
      score: ({ node }) =>
        preferred.reduce(
          (sum, { preference, weight }) => sum + (matchesNodeSelectorTerm(preference, node) ? weight : 0),
          0,
        ),
      normalize: (scores) => normalizeByMax(scores),
    };
  },
  mayHelp: ({ pod }, change) => change.type === 'node' && matchesNodeSelection(pod, change.node.node),
  remedy: ({ pod }) =>
    Object.keys(pod.spec?.nodeSelector ?? {}).length > 0
      ? `give a node the labels ${Object.entries(pod.spec?.nodeSelector ?? {})
          .map(([key, value]) => `${key}=${value}`)
          .join(',')}`
      : 'give a node the labels that its nodeAffinity requires',
};

/**
 * Returns the node names if every term selects nodes by name, as in DaemonSet Pods. No other node then needs to be
 * checked.
 */
function namesOf(terms: readonly NodeSelectorTerm[]): string[] | undefined {
  const names: string[] = [];
  for (const { matchFields = [] } of terms) {
    const field = matchFields.find(({ key, operator }) => key === 'metadata.name' && operator === 'In');
    if (field === undefined) return undefined;
    names.push(...(field.values ?? []));
  }
  return [...new Set(names)];
}

const OTHER_NODE = { reasons: ["node(s) didn't match the requested node name"], unresolvable: true };

/** The plugin that restricts a Pod with spec.nodeName to that node. */
export const nodeNamePlugin: SchedulerPlugin = {
  name: 'NodeName',
  remembered: ['filter'],
  filter({ pod }) {
    const wanted = pod.spec?.nodeName ?? '';
    return wanted === '' ? undefined : { refuse: ({ name }) => (name === wanted ? undefined : OTHER_NODE) };
  },
  mayHelp: (_pod, change) => change.type === 'node' && change.isNew,
};
