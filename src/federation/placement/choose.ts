/** Selects the clusters that a placement may use, their order and their number, by filters and spread constraints. */
import { clusterFieldValues, matchesClusterAffinity } from './affinity.ts';
import type { PlacementCluster } from './member.ts';
import type {
  ClusterAffinity,
  ClusterSpreadConstraint,
  ClusterSpreadField,
  PropagationPolicyPlacement,
} from './policy.ts';
import { isClusterTaintTolerated } from './taints.ts';

/**
 * The score that a region gets for each of its clusters that can hold all replicas. It is large, so that the scores of
 * single clusters only break ties.
 */
const REGION_WEIGHT = 1000;
/** The maximum number of region combinations that are tried. Beyond it, the best regions are taken one by one. */
const COMBINATIONS_MAX = 20_000;

export interface CandidateCluster {
  member: PlacementCluster;
  /** How many replicas the cluster could hold, including those that it already has. */
  room: number;
  /** True if the object already runs in the cluster. */
  isHolder: boolean;
  /**
   * The cluster's position in the policy's `overflowAffinities`, counted from 1; 0 for a cluster that the primary
   * affinity selects.
   */
  tier: number;
}

export interface ClusterSelectionRequest {
  placement: PropagationPolicyPlacement;
  /** `apiVersion/kind` of the object. */
  type: string;
  /**
   * The number of replicas to divide among clusters. Undefined for objects without replicas, and when each cluster runs
   * the full replica count.
   */
  divided: number | undefined;
  /** The clusters from which the object was evicted. */
  left: ReadonlySet<string>;
}

/**
 * The reason why a cluster cannot run the object; undefined if it can. Taints and a missing API are ignored where the
 * object already runs.
 */
export function clusterIneligibilityReason(
  member: PlacementCluster,
  affinity: ClusterAffinity | undefined,
  wanted: ClusterSelectionRequest,
  isHolder: boolean,
): string | undefined {
  const { placement, type, left } = wanted;
  if (member.isLeaving) return 'it is leaving the federation';
  if (left.has(member.name)) return 'the object had to leave it, or is not accepted there';
  if (!matchesClusterAffinity(affinity, member)) return 'the affinity does not match it';
  const lacking = constraintFields(placement).find((field) => clusterFieldValues(member, field).length === 0);
  if (lacking !== undefined) return `it has no ${lacking}, which spreadConstraints name`;
  if (isHolder) return undefined;
  const taint = member.taints.find((one) => !isClusterTaintTolerated(one, placement.clusterTolerations));
  if (taint !== undefined) return `its taint ${taint.key}:${taint.effect} is not tolerated`;
  if (member.serves !== undefined && !member.serves.has(type)) return `it does not serve ${type}`;
  return undefined;
}

const constraintFields = ({ spreadConstraints = [] }: PropagationPolicyPlacement): ClusterSpreadField[] =>
  spreadConstraints.map(({ spreadByField = 'cluster' }) => spreadByField);

/** Sorts candidates, the best first: by overflow tier, whether they already run the object, capacity, and name. */
export function sortCandidateClusters(candidates: CandidateCluster[]): CandidateCluster[] {
  return candidates.toSorted(
    (a, b) =>
      a.tier - b.tier ||
      Number(b.isHolder) - Number(a.isHolder) ||
      b.room - a.room ||
      (a.member.name < b.member.name ? -1 : 1),
  );
}

interface Groups {
  min: number;
  max: number;
}

function groupsOf(constraints: ClusterSpreadConstraint[] | undefined, field: ClusterSpreadField): Groups | undefined {
  const found = constraints?.find(({ spreadByField = 'cluster' }) => spreadByField === field);
  if (found === undefined) return undefined;
  // An omitted `maxGroups` means "no limit" here, which is what users intend. Karmada selects no cluster in that case.
  return {
    min: found.minGroups ?? 1,
    max: found.maxGroups === undefined || found.maxGroups === 0 ? Infinity : found.maxGroups,
  };
}

/** The clusters that satisfy the spread constraints, or a message that names the constraint that cannot be met. */
export function applySpreadConstraints(
  candidates: CandidateCluster[],
  wanted: ClusterSelectionRequest,
): CandidateCluster[] | string {
  const constraints = wanted.placement.spreadConstraints;
  const byCluster = groupsOf(constraints, 'cluster') ?? { min: 1, max: Infinity };
  const byRegion = groupsOf(constraints, 'region');
  const ordered = sortCandidateClusters(candidates);
  if (ordered.length < byCluster.min) return tooFew('cluster', byCluster.min, ordered.length);
  if (byRegion !== undefined) return spreadByRegion(ordered, { byRegion, byCluster, divided: wanted.divided });
  return withCapacity(ordered, byCluster.max, wanted.divided);
}

const tooFew = (field: string, wanted: number, found: number): string =>
  `spreadConstraints ask for at least ${wanted} ${field}s, and ${found} can be used`;

/**
 * Selects the first `max` clusters. If they cannot hold all replicas, the last selected clusters are replaced by the
 * clusters with the most capacity.
 */
function withCapacity(ordered: CandidateCluster[], max: number, replicas: number | undefined): CandidateCluster[] {
  const chosen = ordered.slice(0, max);
  if (replicas === undefined) return chosen;
  const rest = ordered.slice(chosen.length).toSorted((a, b) => b.room - a.room);
  const room = (): number => chosen.reduce((sum, one) => sum + one.room, 0);
  for (let last = chosen.length - 1; last >= 0 && room() < replicas; last -= 1) {
    const [other] = rest;
    const given = chosen[last];
    if (other === undefined || given === undefined || other.room <= given.room) continue;
    chosen[last] = other;
    rest.shift();
  }
  return chosen;
}

interface Region {
  name: string;
  members: CandidateCluster[];
  score: number;
}

interface RegionConstraint {
  byRegion: Groups;
  byCluster: Groups;
  divided: number | undefined;
}

function spreadByRegion(ordered: CandidateCluster[], wish: RegionConstraint): CandidateCluster[] | string {
  const { byRegion, byCluster } = wish;
  const regions = regionsOf(ordered, wish);
  if (regions.length < byRegion.min) return tooFew('region', byRegion.min, regions.length);
  const chosen = bestRegions(regions, wish);
  if (chosen === undefined)
    return `no ${byRegion.min} to ${byRegion.max} regions have ${byCluster.min} clusters that can be used`;
  // The best cluster of each region is taken first, then the best of the rest.
  const first = chosen.flatMap(({ members }) => members.slice(0, 1));
  const rest = sortCandidateClusters(chosen.flatMap(({ members }) => members.slice(1)));
  return [...first, ...withCapacity(rest, Math.max(0, byCluster.max - first.length), needed(wish.divided, first))];
}

const needed = (replicas: number | undefined, first: CandidateCluster[]): number | undefined =>
  replicas === undefined ? undefined : Math.max(0, replicas - first.reduce((sum, { room }) => sum + room, 0));

function regionsOf(ordered: CandidateCluster[], { byRegion, divided }: RegionConstraint): Region[] {
  const byName = Map.groupBy(ordered, ({ member }) => member.region ?? '');
  const part = divided === undefined ? 0 : Math.ceil(divided / Math.max(1, byRegion.min));
  return [...byName].map(([name, members]) => {
    const room = members.reduce((sum, one) => sum + one.room, 0);
    const held = divided === undefined ? members.length : Math.min(room, part);
    const mean = members.reduce((sum, one) => sum + (one.isHolder ? 100 : 0), 0) / members.length;
    return { name, members, score: held * REGION_WEIGHT + mean };
  });
}

/** The highest-scoring set of regions that has enough clusters; fewer regions if those suffice. */
function bestRegions(regions: Region[], { byRegion, byCluster }: RegionConstraint): Region[] | undefined {
  const ordered = regions.toSorted((a, b) => b.score - a.score || (a.name < b.name ? -1 : 1));
  const fits = (some: Region[]): boolean => some.reduce((sum, one) => sum + one.members.length, 0) >= byCluster.min;
  const most = Math.min(byRegion.max, byCluster.max, ordered.length);
  const found: Region[][] = [];
  for (let size = Math.max(1, byRegion.min); size <= most; size += 1) {
    const best = searched(ordered, size, fits);
    if (best !== undefined) found.push(best);
  }
  const score = (some: Region[]): number => some.reduce((sum, one) => sum + one.score, 0);
  const best = found.toSorted((a, b) => score(b) - score(a))[0];
  return best && (found.find((fewer) => fewer.every((one) => best.includes(one))) ?? best);
}

/**
 * Finds the first combination of regions that fits, with a bounded search. Better regions are tried first, so the
 * result is the best or close to it.
 */
function searched(ordered: Region[], size: number, fits: (some: Region[]) => boolean): Region[] | undefined {
  let tried = 0;
  const extend = (chosen: Region[], from: number): Region[] | undefined => {
    if (chosen.length === size) return (tried += 1) <= COMBINATIONS_MAX && fits(chosen) ? chosen : undefined;
    for (let next = from; next < ordered.length && tried < COMBINATIONS_MAX; next += 1) {
      const one = ordered[next];
      const found = one === undefined ? undefined : extend([...chosen, one], next + 1);
      if (found !== undefined) return found;
    }
    return undefined;
  };
  return extend([], 0);
}
