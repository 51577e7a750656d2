/**
 * Decides in which clusters an object runs, and with how many replicas. Pure: the same input gives the same result in every
 * cluster.
 * Read next: policy.ts (what users write).
 */
import { matchesClusterAffinity } from './affinity.ts';
import {
  applySpreadConstraints,
  type CandidateCluster,
  clusterIneligibilityReason,
  type ClusterSelectionRequest,
  sortCandidateClusters,
} from './choose.ts';
import { divideByWeight, type ReplicasByCluster, totalPlacedReplicas, type WeightedCluster } from './division.ts';
import { type FreeNodeResources, type PlacementCluster, replicasThatFit } from './member.ts';
import type { ClusterAffinity, ClusterAffinityGroup, PropagationPolicyPlacement, ReplicaScheduling } from './policy.ts';

export interface PlacementWorkload {
  uid: string;
  /** The object's `apiVersion/kind`. */
  type: string;
  /**
   * The number of replicas. Undefined for kinds without replicas, where each chosen cluster gets a full copy of the
   * object.
   */
  replicas: number | undefined;
  /** The resource requests of one replica. */
  request: FreeNodeResources;
}

export interface ClusterPlacementInput {
  workload: PlacementWorkload;
  placement: PropagationPolicyPlacement | undefined;
  members: PlacementCluster[];
  /** The current replicas in each cluster. A kind without replicas has 0 in each. */
  current: ReplicasByCluster;
  /** The group of `clusterAffinities` that is in use. Earlier groups are not tried again. */
  affinityName?: string;
  /** The clusters from which the object was evicted, and which may still have the old copy. */
  left?: ReadonlySet<string>;
  /** If true, replicas are divided from scratch instead of staying where they run. */
  isFresh?: boolean;
}

export type ClusterPlacementResult =
  | { reason: 'Success'; shares: ReplicasByCluster; affinityName?: string }
  /** No cluster is eligible, so the object is removed everywhere. */
  | { reason: 'NoClusterFit'; message: string }
  /** The clusters lack capacity, so the current placement stays. */
  | { reason: 'Unschedulable'; message: string };

const DUPLICATED: ReplicaScheduling = { replicaSchedulingType: 'Duplicated' };

export function placeOnClusters(input: ClusterPlacementInput): ClusterPlacementResult {
  const placement = input.placement ?? {};
  const groups = placement.clusterAffinities;
  if (groups === undefined || groups.length === 0) return placeIn(input, placement, placement.clusterAffinity);
  const from = Math.max(
    0,
    groups.findIndex(({ affinityName }) => affinityName === input.affinityName),
  );
  let first: ClusterPlacementResult | undefined;
  for (const group of groups.slice(from)) {
    const placed = placeIn(input, placement, group);
    if (placed.reason === 'Success') return { ...placed, affinityName: group.affinityName };
    first ??= placed;
  }
  return first ?? { reason: 'NoClusterFit', message: 'clusterAffinities has no group' };
}

function placeIn(
  input: ClusterPlacementInput,
  placement: PropagationPolicyPlacement,
  affinity: ClusterAffinity | ClusterAffinityGroup | undefined,
): ClusterPlacementResult {
  const { workload, current, left = new Set() } = input;
  const scheduling = schedulingOf(placement);
  const divided = isDivided(scheduling) ? workload.replicas : undefined;
  const wanted: ClusterSelectionRequest = { placement, type: workload.type, divided, left };
  const found = candidates(input, wanted, affinity);
  if (typeof found === 'string') return { reason: 'NoClusterFit', message: found };
  // Static weights determine exactly how much each cluster gets, so spread constraints are not applied.
  const chosen = hasStaticWeights(scheduling) && divided !== undefined ? found : applySpreadConstraints(found, wanted);
  if (typeof chosen === 'string') return { reason: 'NoClusterFit', message: chosen };
  if (workload.replicas === undefined) return success(new Map(chosen.map(({ member }) => [member.name, 0])));
  if (divided === undefined) return success(new Map(chosen.map(({ member }) => [member.name, workload.replicas ?? 0])));
  return divide({ replicas: divided, chosen, scheduling, current, uid: workload.uid, isFresh: input.isFresh === true });
}

const success = (shares: ReplicasByCluster): ClusterPlacementResult => ({ reason: 'Success', shares });

/**
 * The replica scheduling of a placement. If `replicaScheduling` is omitted, each cluster gets all replicas. If it has
 * no type, the replicas are divided, which is Karmada's default.
 */
const schedulingOf = (placement: PropagationPolicyPlacement): ReplicaScheduling =>
  placement.replicaScheduling ?? DUPLICATED;
const isDivided = (one: ReplicaScheduling): boolean => one.replicaSchedulingType !== 'Duplicated';
const hasStaticWeights = ({ replicaDivisionPreference = 'Weighted', weightPreference }: ReplicaScheduling): boolean =>
  replicaDivisionPreference === 'Weighted' && weightPreference?.dynamicWeight === undefined;

function candidates(
  { workload, members, current }: ClusterPlacementInput,
  wanted: ClusterSelectionRequest,
  affinity: ClusterAffinity | ClusterAffinityGroup | undefined,
): CandidateCluster[] | string {
  const tiers: (ClusterAffinity | undefined)[] = [affinity, ...overflowOf(affinity)];
  const reasons: string[] = [];
  const found = members.flatMap((member): CandidateCluster[] => {
    const isHolder = current.has(member.name);
    const against = tiers.map((tier) => clusterIneligibilityReason(member, tier, wanted, isHolder));
    const tier = against.indexOf(undefined);
    if (tier === -1) {
      reasons.push(`${member.name}: ${against[0]}`);
      return [];
    }
    const room = replicasThatFit(member, workload.request) + (current.get(member.name) ?? 0);
    return [{ member, room, isHolder, tier }];
  });
  if (found.length > 0) return found;
  return reasons.length === 0 ? 'the federation has no cluster' : `no cluster can run it: ${reasons.join('; ')}`;
}

const overflowOf = (affinity: ClusterAffinity | ClusterAffinityGroup | undefined): ClusterAffinity[] =>
  affinity !== undefined && 'overflowAffinities' in affinity ? (affinity.overflowAffinities ?? []) : [];

interface Division {
  replicas: number;
  chosen: CandidateCluster[];
  scheduling: ReplicaScheduling;
  current: ReplicasByCluster;
  uid: string;
  isFresh: boolean;
}

function divide(division: Division): ClusterPlacementResult {
  const { replicas, chosen, scheduling, current, uid, isFresh } = division;
  if (hasStaticWeights(scheduling))
    return success(withoutZeros(divideByWeight(replicas, staticWeights(chosen, scheduling), uid)));
  const names = new Set(chosen.map(({ member }) => member.name));
  const kept: ReplicasByCluster = isFresh ? new Map() : new Map([...current].filter(([name]) => names.has(name)));
  const has = totalPlacedReplicas(kept);
  if (has === replicas && has > 0) return success(withoutZeros(kept));
  const isAggregated = scheduling.replicaDivisionPreference === 'Aggregated';
  if (has > replicas) return success(withoutZeros(scaledDown(replicas, kept, { uid, isAggregated })));
  const free = sortCandidateClusters(chosen).map((one) => ({
    ...one,
    room: one.room - (kept.get(one.member.name) ?? 0),
  }));
  return scaledUp(replicas - has, free, { kept, uid, isAggregated });
}

const withoutZeros = (shares: ReplicasByCluster): ReplicasByCluster =>
  new Map([...shares].filter(([, count]) => count > 0));

/**
 * Each cluster gets the highest weight of the rules that match it. If no rule matches any cluster, all have the same
 * weight.
 */
function staticWeights(chosen: CandidateCluster[], { weightPreference }: ReplicaScheduling): WeightedCluster[] {
  const rules = weightPreference?.staticWeightList ?? [];
  const weights = chosen.map(({ member }) => ({
    name: member.name,
    weight: Math.max(
      0,
      ...rules.filter((rule) => matchesClusterAffinity(rule.targetCluster, member)).map(({ weight }) => weight),
    ),
  }));
  return weights.some(({ weight }) => weight > 0) ? weights : weights.map(({ name }) => ({ name, weight: 1 }));
}

interface Dividing {
  uid: string;
  isAggregated: boolean;
}

/**
 * Scales down in proportion to each cluster's current replicas. With `Aggregated`, the clusters with the most replicas
 * are scaled down last, so that fewer clusters remain.
 */
function scaledDown(replicas: number, kept: ReplicasByCluster, { uid, isAggregated }: Dividing): ReplicasByCluster {
  const having = [...kept].map(([name, weight]) => ({ name, weight }));
  if (!isAggregated) return divideByWeight(replicas, having, uid);
  return divideByWeight(
    replicas,
    shortestThatHolds(
      replicas,
      having.toSorted((a, b) => b.weight - a.weight),
    ),
    uid,
  );
}

/**
 * Scales up: running replicas stay where they are, and only the increase is divided by free capacity. Earlier overflow
 * tiers are filled first.
 */
function scaledUp(
  more: number,
  free: CandidateCluster[],
  options: Dividing & { kept: ReplicasByCluster },
): ClusterPlacementResult {
  const { kept, uid, isAggregated } = options;
  const shares = new Map(kept);
  let left = more;
  for (const tier of new Set(free.map((one) => one.tier).toSorted((a, b) => a - b))) {
    const rooms = free
      .filter((one) => one.tier === tier && one.room > 0)
      .map(({ member, room }) => ({ name: member.name, weight: room }));
    const now = Math.min(
      left,
      rooms.reduce((sum, { weight }) => sum + weight, 0),
    );
    const users = isAggregated ? shortestThatHolds(now, usedFirst(rooms, shares)) : rooms;
    for (const [name, count] of divideByWeight(now, users, uid)) shares.set(name, (shares.get(name) ?? 0) + count);
    left -= now;
  }
  if (left > 0) return { reason: 'Unschedulable', message: `the clusters have no room for ${left} of the replicas` };
  return success(withoutZeros(shares));
}

const usedFirst = (rooms: WeightedCluster[], shares: ReplicasByCluster): WeightedCluster[] =>
  rooms.toSorted((a, b) => Number(shares.has(b.name)) - Number(shares.has(a.name)) || b.weight - a.weight);

function shortestThatHolds(replicas: number, ordered: WeightedCluster[]): WeightedCluster[] {
  let held = 0;
  const needed = ordered.findIndex(({ weight }) => (held += weight) >= replicas);
  return needed === -1 ? ordered : ordered.slice(0, needed + 1);
}
