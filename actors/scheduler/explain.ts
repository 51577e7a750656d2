/**
 * Explains, for the command `kontiki why`, why a Pod does or does not fit on each node. It checks all nodes and changes
 * nothing.
 */
import type { Pod } from '#src/api/objects/pod.ts';
import type { SchedulerProfile } from './framework.ts';
import type { NodeInfo } from './node-info.ts';
import { prepareNodeFilters, rankFeasibleNodes } from './place.ts';
import { buildPodInfo } from './pod-info.ts';
import { profileOf } from './profiles.ts';
import type { SchedulerSnapshot } from './snapshot.ts';

export interface PlacementExplanation {
  /** The feasible nodes, best first. `parts` holds the weighted score of each plugin; they add up to `score`. */
  readonly fits: readonly { node: string; score: number; parts: Record<string, number> }[];
  /**
   * The rejection reasons with their nodes, the most common first. A node that fails for two reasons is listed under
   * both.
   */
  readonly refused: readonly { reason: string; nodes: string[]; remedy?: string }[];
}

/**
 * Explains the placement of a Pod. `profile` defaults to that of the Pod's schedulerName. A bound Pod is explained as
 * if it were unscheduled.
 */
export function explainPodPlacement(
  pod: Pod,
  snapshot: SchedulerSnapshot,
  profile: SchedulerProfile | undefined = profileOf(pod.spec?.schedulerName),
): PlacementExplanation {
  if (profile === undefined) {
    const reason = `no scheduler here is called '${pod.spec?.schedulerName}'`;
    return {
      fits: [],
      refused: [{ reason, nodes: [], remedy: 'leave out spec.schedulerName, or run that scheduler' }],
    };
  }
  const { nodeName, ...spec } = pod.spec ?? { containers: [] };
  const info = buildPodInfo({ ...pod, spec });
  const here = nodeName === undefined || snapshot.nodeOf(info.key) === undefined ? undefined : nodeName;
  const placed = here === undefined ? undefined : snapshot.node(here)?.pods.find(({ key }) => key === info.key);
  // Remove the Pod from the snapshot, so that its own requests and host ports do not make its current node appear full.
  if (placed !== undefined) snapshot.removePod(info.key);
  try {
    const checks = prepareNodeFilters(info, snapshot, profile);
    const nodes = snapshot.nodes.map(({ name }) => name);
    if (checks.obstacle !== undefined) return { fits: [], refused: [{ reason: checks.obstacle, nodes }] };
    const fits: NodeInfo[] = [];
    const groups = new Map<string, string[]>();
    const speakers = new Map<string, string>();
    for (const node of snapshot.nodes) {
      const refusal = checks.refuse(node);
      if (refusal === undefined) fits.push(node);
      for (const reason of refusal?.reasons ?? []) {
        const group = groups.get(reason);
        if (group !== undefined) group.push(node.name);
        else {
          groups.set(reason, [node.name]);
          speakers.set(reason, checks.lastBy() ?? '');
        }
      }
    }
    const refused = [...groups].map(([reason, names]) => {
      const plugin = profile.filters.find(({ name }) => name === speakers.get(reason));
      const remedy = plugin?.remedy?.(info, reason, snapshot);
      return { reason, nodes: names.toSorted(), ...(remedy === undefined ? {} : { remedy }) };
    });
    return {
      fits: rankFeasibleNodes(info, snapshot, profile, fits).map(({ node, score, parts }) => ({
        node: node.name,
        score,
        parts,
      })),
      refused: refused.toSorted((a, b) => b.nodes.length - a.nodes.length || (a.reason < b.reason ? -1 : 1)),
    };
  } finally {
    if (placed !== undefined && here !== undefined) snapshot.place(placed, here);
  }
}
