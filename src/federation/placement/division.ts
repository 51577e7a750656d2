/** Divides a number of replicas between clusters. */
import { fnvBytes } from '#src/base/fnv1a.ts';

export interface WeightedCluster {
  name: string;
  weight: number;
}

export type ReplicasByCluster = Map<string, number>;

/** Breaks ties between clusters. The order depends on the object, so that remainders do not all go to one cluster. */
export function clusterTieBreaker(uid: string): (a: string, b: string) => number {
  const hash = fnvBytes(new TextEncoder().encode(uid));
  const direction = (hash & 1) === 0 ? 1 : -1;
  return (a, b) => (a < b ? -direction : a > b ? direction : 0);
}

interface Claim extends WeightedCluster {
  received: number;
}

/**
 * Divides replicas by the Webster/Sainte-Laguë method: each replica in turn goes to the cluster with the highest weight
 * ÷ (2 × received + 1). Clusters without weight get nothing.
 */
export function divideByWeight(replicas: number, clusters: WeightedCluster[], uid: string): ReplicasByCluster {
  const before = clusterTieBreaker(uid);
  const isFirst = (a: Claim, b: Claim): boolean => {
    const difference = a.weight * (2 * b.received + 1) - b.weight * (2 * a.received + 1);
    if (difference !== 0) return difference > 0;
    return a.received === b.received ? before(a.name, b.name) < 0 : a.received < b.received;
  };
  const claims = certainParts(
    replicas,
    clusters.filter(({ weight }) => weight > 0),
  );
  if (claims.length === 0) return new Map();
  for (let left = replicas - total(claims); left > 0; left -= 1) {
    claims.reduce((best, one) => (isFirst(one, best) ? one : best)).received += 1;
  }
  return new Map(claims.map(({ name, received }) => [name, received]));
}

/**
 * The replicas that each cluster is certain to get: the Webster method never assigns less than the exact quota minus
 * half the number of clusters. These are assigned at once, so that a million replicas do not need a million steps.
 */
function certainParts(replicas: number, clusters: WeightedCluster[]): Claim[] {
  const weights = clusters.reduce((sum, { weight }) => sum + weight, 0);
  return clusters.map((one) => {
    const exact = (replicas * one.weight) / weights;
    return { ...one, received: Math.max(0, Math.floor(exact) - clusters.length) };
  });
}

const total = (claims: Claim[]): number => claims.reduce((sum, { received }) => sum + received, 0);

export const totalPlacedReplicas = (shares: ReplicasByCluster): number =>
  [...shares.values()].reduce((sum, count) => sum + count, 0);
