/**
 * Computes an object's audience: the clusters that may run and change it, and for a Secret those that may read it.
 * Pure.
 *
 * The owner cluster (`home`) derives the audience from its own policies and signs it. The placement, which the
 * federation's leader writes, can only choose among these clusters. Without this limit, a compromised leader could
 * place a Secret on itself and so obtain its content. A Secret's key goes directly only to the clusters that run it.
 * The other eligible clusters are on standby: they get the key from a helper cluster once the Secret is placed there,
 * so failover still works while the owner cluster is down.
 */
import type { ClusterAuthorId } from '#src/federation/identities.ts';
import type { ClusterName } from '#src/federation/shared-records.ts';
import { matchesClusterAffinity } from '../placement/affinity.ts';
import type { PlacementCluster } from '../placement/member.ts';
import type { PropagationSpec } from '../placement/policy.ts';
import { isPlacedInCluster } from './copies.ts';
import type { ClusterPlacementRecord, PropagatedObjectKey, PropagatedObjectRecord } from './records.ts';

/**
 * The maximum number of helper clusters per standby cluster. Each can release a Secret's key to it; several are needed
 * because some may fail together with the owner cluster.
 */
const HELPERS_MAX = 4;

export interface PropagationAudience {
  /**
   * The clusters that the object's policies allow, plus the clusters that still have an earlier copy. The owner cluster
   * is not included.
   */
  sites: ClusterName[];
  /** The key holders; present only for a Secret. */
  keys?: SecretKeyHolders;
}

export interface SecretKeyHolders {
  /** The clusters that can read the Secret, starting with the owner cluster. */
  readers: ClusterAuthorId[];
  /**
   * The standby clusters, which may have to take over while the owner cluster is down, each with its helper clusters. A
   * standby cluster can read the Secret once one of its helpers sees that the Secret is placed in it.
   */
  standby: Record<ClusterAuthorId, ClusterAuthorId[]>;
  /**
   * True if the overrides are encrypted too. This is off if a reader runs an earlier release, which would write them
   * back unencrypted.
   */
  hidesOverrides: boolean;
}

/** What the owner cluster knows about the other clusters. */
export interface KnownFederationMembers {
  authorOf(cluster: ClusterName): ClusterAuthorId | undefined;
  /** Whether the cluster uses the name of an earlier cluster that had a different certificate. */
  isStranger(cluster: ClusterName): boolean;
  isEarlier(cluster: ClusterName): boolean;
}

type Records = Pick<ReadonlyMap<PropagatedObjectKey, PropagatedObjectRecord>, 'get'>;

/**
 * Whether an object may run in this cluster, according to its own policy or to the policy of a workload that depends on
 * it and has the same owner cluster.
 */
export function policyAdmitsCluster(
  record: PropagatedObjectRecord,
  member: PlacementCluster,
  isStranger: boolean,
  records?: Records,
): boolean {
  const users = (record.neededBy ?? []).flatMap((key) => records?.get(key) ?? []);
  return [record, ...users].some(
    ({ home, policy }) => home === record.home && policy !== undefined && policyAdmits(policy.spec, member, isStranger),
  );
}

function policyAdmits({ placement = {} }: PropagationSpec, member: PlacementCluster, isStranger: boolean): boolean {
  const { clusterAffinity, clusterAffinities = [] } = placement;
  const groups = clusterAffinities.flatMap((group) => [group, ...(group.overflowAffinities ?? [])]);
  // A cluster with a changed certificate is not admitted by name, because any member can remove a cluster and admit
  // another under its name.
  const isNamed = (one: { clusterNames?: string[] } | undefined): boolean => (one?.clusterNames ?? []).length > 0;
  return (groups.length > 0 ? groups : [clusterAffinity]).some(
    (one) => matchesClusterAffinity(one, member) && !(isStranger && isNamed(one)),
  );
}

export interface PropagationAudienceInput {
  record: PropagatedObjectRecord;
  /** The shared records of all objects that the owner cluster propagates. */
  records: Records;
  /** The member clusters, excluding witnesses. */
  members: readonly PlacementCluster[];
  hasWitness: boolean;
  placement: ClusterPlacementRecord | undefined;
  /** Whether a cluster reports that it has a copy. */
  hasCopy: (cluster: ClusterName) => boolean;
  /** The set of allowed clusters (the audience) that the owner cluster last signed. */
  before: PropagationAudience | undefined;
  known: KnownFederationMembers;
}

export function computePropagationAudience(input: PropagationAudienceInput): PropagationAudience {
  const { record, records, members, before, hasCopy, known } = input;
  const others = members.filter(({ name }) => name !== record.home);
  const admitted = others.filter((one) => policyAdmitsCluster(record, one, known.isStranger(one.name), records));
  // A cluster that the policy no longer selects stays in the object's audience while it has a copy, so that its edits
  // are still accepted.
  const isLeaving = ({ name }: PlacementCluster): boolean =>
    hasCopy(name) && !known.isStranger(name) && before?.sites.includes(name) === true;
  const sites = others.filter((one) => admitted.includes(one) || isLeaving(one)).map(({ name }) => name);
  if (record.object.kind !== 'Secret') return { sites };
  return { sites, keys: keyHoldersOf(input, others, admitted) };
}

function keyHoldersOf(
  input: PropagationAudienceInput,
  others: PlacementCluster[],
  admitted: PlacementCluster[],
): SecretKeyHolders {
  const { record, placement, before, hasCopy, hasWitness, known } = input;
  const authorsOf = (names: ClusterName[]): ClusterAuthorId[] => names.flatMap((name) => known.authorOf(name) ?? []);
  const readers: ClusterName[] = [];
  const standby: SecretKeyHolders['standby'] = {};
  for (const { name } of admitted) {
    const author = known.authorOf(name);
    if (author === undefined) continue;
    const runsIt =
      (placement !== undefined && isPlacedInCluster(placement, name)) ||
      (hasCopy(name) && before?.keys?.readers.includes(author) === true);
    const helpers = others.map((one) => one.name).filter((one) => one !== name && !known.isEarlier(one));
    // A cluster without helpers gets the Secret's key directly. If the owner cluster went down, the other clusters
    // would still have a majority and could fail over to it, but no cluster could give it the key.
    const isUnaided = helpers.length === 0 && (hasWitness || others.length > 1);
    if (runsIt || isUnaided || known.isEarlier(name)) readers.push(name);
    else standby[author] = authorsOf(helpers).slice(0, HELPERS_MAX);
  }
  const hidesOverrides = !readers.some((name) => known.isEarlier(name));
  return { readers: authorsOf([record.home, ...readers]), standby, hidesOverrides };
}
