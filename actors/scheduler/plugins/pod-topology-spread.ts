/**
 * Spreads Pods evenly over topology domains. It applies topologySpreadConstraints; without them it scores nodes to
 * spread the Pods of one owner.
 */
import { matchesNodeSelection, toleratesAllTaints } from '#src/api/node-fit.ts';
import type { TopologySpreadConstraint } from '#src/api/objects/placement.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { HOSTNAME_LABEL } from '#src/api/well-known.ts';
import type { TopologyDomainQuery } from '../domain-counts.ts';
import { NODE_SCORE_MAX, type NodeScore, type SchedulerPlugin } from '../framework.ts';
import type { NodeInfo } from '../node-info.ts';
import type { PodInfo } from '../pod-info.ts';
import { compileSpreadSelection } from '../selection.ts';
import type { SchedulerSnapshot } from '../snapshot.ts';

const REASON = "node(s) didn't match pod topology spread constraints";
const NO_LABEL = { reasons: [`${REASON} (missing required label)`], unresolvable: true };
const UNEVEN = { reasons: [REASON], unresolvable: false };

export const podTopologySpreadPlugin: SchedulerPlugin = {
  name: 'PodTopologySpread',
  filter(pod, snapshot) {
    const hard = constraintsOf(pod, 'DoNotSchedule');
    if (hard.length === 0) return undefined;
    const rules = hard.map((constraint) => {
      const selection = compileSpreadSelection(constraint.labelSelector, pod.namespace);
      const counts = snapshot.counts({ selection, ...domainsOf(pod, constraint, hard) });
      const self = selection.selects({ ...pod, isEnding: false }, snapshot.namespaceLabels) ? 1 : 0;
      return { constraint, counts, self };
    });
    return {
      refuse(node) {
        for (const { constraint, counts, self } of rules) {
          const domain = node.domain(constraint.topologyKey);
          if (domain === undefined) return NO_LABEL;
          const least = counts.domains < (constraint.minDomains ?? 1) ? 0 : counts.least;
          if (counts.in(domain) + self - least > constraint.maxSkew) return UNEVEN;
        }
        return undefined;
      },
    };
  },
  score(pod, snapshot, fits) {
    if ((pod.pod.spec?.topologySpreadConstraints ?? []).length === 0) return siblingScore(pod, snapshot, fits);
    const soft = constraintsOf(pod, 'ScheduleAnyway');
    if (soft.length === 0) return undefined;
    const rules = soft.map((constraint) => {
      const { topologyKey, maxSkew, labelSelector } = constraint;
      const selection = compileSpreadSelection(labelSelector, pod.namespace);
      const counts = snapshot.counts({ selection, ...domainsOf(pod, constraint, soft) });
      const domains = topologyKey === HOSTNAME_LABEL ? fits.length : counts.domains;
      return { topologyKey, maxSkew, counts, weight: weightOf(domains) };
    });
    const isIgnored = (node: NodeInfo) => rules.some(({ topologyKey }) => node.domain(topologyKey) === undefined);
    return {
      score(node) {
        let sum = 0;
        for (const { topologyKey, maxSkew, counts, weight } of rules) {
          const domain = node.domain(topologyKey);
          if (domain !== undefined) sum += counts.in(domain) * weight + (maxSkew - 1);
        }
        return Math.round(sum);
      },
      normalize(scores, nodes) {
        normalize(scores, (index) => nodes[index] !== undefined && !isIgnored(nodes[index]));
      },
    };
  },
  mayHelp: (_pod, change) =>
    change.type === 'node' ||
    // Deleting a node may remove its topology domain, which may have been the domain with the fewest Pods.
    change.type === 'nodeGone' ||
    change.type === 'podGone' ||
    change.type === 'podPlaced' ||
    change.type === 'podRelabelled',
  remedy: (_pod, reason) =>
    reason === REASON
      ? 'make room in the domains with the fewest of these Pods, or raise maxSkew'
      : 'give the node the label that topologyKey names',
};

/** The weight of a Pod in a domain grows with the number of domains. */
const weightOf = (domains: number): number => Math.log(domains + 2);

const HOST_SKEW_MAX = 3;
const ZONE_SKEW_MAX = 5;

/**
 * Scores nodes by Kubernetes' default spread constraints. Kubernetes finds a Pod's siblings through Services and
 * controllers; here they are the Pods of the same owner.
 */
function siblingScore(
  { ownerUid }: PodInfo,
  snapshot: SchedulerSnapshot,
  fits: readonly NodeInfo[],
): NodeScore | undefined {
  if (ownerUid === undefined) return undefined;
  const there = snapshot.siblings(ownerUid);
  const hostWeight = weightOf(fits.length);
  const zoneWeight = weightOf(snapshot.zones);
  const inHost = HOST_SKEW_MAX - 1;
  const inZone = ZONE_SKEW_MAX - 1;
  return {
    score({ host, zoneKey }) {
      if (there === undefined) return zoneKey === undefined ? inHost : inHost + inZone;
      const sum = (there.get(host) ?? 0) * hostWeight + inHost;
      if (zoneKey === undefined) return Math.round(sum);
      return Math.round(sum + ((there.get(zoneKey) ?? 0) * zoneWeight + inZone));
    },
    normalize(scores) {
      normalize(scores);
    },
  };
}

/** Inverts the scores, so that the lowest becomes the highest. Nodes for which `counts` is false get 0. */
function normalize(scores: number[], counts?: (index: number) => boolean): void {
  let least = Infinity;
  let most = 0;
  for (let i = 0; i < scores.length; i += 1) {
    if (counts?.(i) === false) continue;
    const score = scores[i] ?? 0;
    if (score < least) least = score;
    if (score > most) most = score;
  }
  for (let i = 0; i < scores.length; i += 1) {
    if (counts?.(i) === false) scores[i] = 0;
    else
      scores[i] = most === 0 ? NODE_SCORE_MAX : Math.floor((NODE_SCORE_MAX * (most + least - (scores[i] ?? 0))) / most);
  }
}

function constraintsOf({ pod }: PodInfo, action: 'DoNotSchedule' | 'ScheduleAnyway'): TopologySpreadConstraint[] {
  return (pod.spec?.topologySpreadConstraints ?? []).filter(
    ({ whenUnsatisfiable }) => (whenUnsatisfiable === 'DoNotSchedule') === (action === 'DoNotSchedule'),
  );
}

/**
 * Returns the domain counts for a constraint. They exclude nodes that lack any of the topology keys, and, if the
 * constraint says so, nodes that the Pod cannot use.
 */
function domainsOf(
  { pod }: PodInfo,
  constraint: TopologySpreadConstraint,
  all: readonly TopologySpreadConstraint[],
): Omit<TopologyDomainQuery, 'selection'> {
  const { topologyKey, nodeAffinityPolicy = 'Honor', nodeTaintsPolicy = 'Ignore' } = constraint;
  const { nodeSelector, affinity, tolerations } = pod.spec ?? {};
  const isSelecting = nodeAffinityPolicy === 'Honor' && (nodeSelector ?? affinity?.nodeAffinity) !== undefined;
  const isTainted = nodeTaintsPolicy === 'Honor';
  const keys = all.map((one) => one.topologyKey).filter((key) => key !== topologyKey && key !== HOSTNAME_LABEL);
  if (!isSelecting && !isTainted && keys.length === 0) return { topologyKey };
  const required = affinity?.nodeAffinity?.requiredDuringSchedulingIgnoredDuringExecution;
  const key = JSON.stringify([keys, isSelecting && [nodeSelector, required], isTainted && [tolerations]]);
  const includes = (node: NodeInfo): boolean =>
    keys.every((one) => node.domain(one) !== undefined) &&
    (!isSelecting || matchesNodeSelection(pod, node.node)) &&
    (!isTainted || toleratesTaints(pod, node));
  return { topologyKey, among: { key, includes } };
}

function toleratesTaints(pod: Pod, { barriers }: NodeInfo): boolean {
  return barriers.length === 0 || toleratesAllTaints(pod.spec?.tolerations, barriers);
}
