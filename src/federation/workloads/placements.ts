/** Plans where objects run: what their policies ask for, and how to get there without ever having too few replicas. */
import { deepEqual, formatTime } from '#src/api/object.ts';
import {
  type ClusterName,
  FEDERATION_OBJECTS_PREFIX,
  FEDERATION_PLACEMENTS_PREFIX,
} from '#src/federation/shared-records.ts';
import type { ReplicasByCluster } from '../placement/division.ts';
import type { PlacementCluster } from '../placement/member.ts';
import { placeOnClusters } from '../placement/place.ts';
import type { PropagationSpec } from '../placement/policy.ts';
import { clusterEvictionTimeMs, hasUnreachableTaint } from '../placement/taints.ts';
import {
  applyPurgeMode,
  failoverPreservedLabels,
  type FailuresByCluster,
  hasFailoverTargetCluster,
  knownApplicationFailures,
  mustWaitForPurge,
  newApplicationFailures,
} from './failover.ts';
import {
  type ClusterPlacementRecord,
  type ClusterReplicaShare,
  type CopyStatusRecord,
  KeyedMemo,
  type PropagatedObjectKey,
  type PropagatedObjectRecord,
} from './records.ts';
import {
  desiredWorkloadReplicas,
  hasDividedReplicas,
  replicaResourceRequests,
  replicasKeptInCluster,
} from './replicas.ts';
import {
  type FederationSyncContext,
  type FederationSyncState,
  createFederationSyncTimeSlicer,
  reportedCopyStatusesOf,
} from './round.ts';
import type { FederationStateWriter } from './shared-writes.ts';

/**
 * Decides where objects run. It runs on the cluster that leads the federation, and its writes are fenced by that
 * leader's term.
 */
export class ClusterPlacementPlanner {
  readonly #context: FederationSyncContext;
  readonly #planned = new KeyedMemo<ClusterPlacementRecord | undefined>();

  constructor(context: FederationSyncContext) {
    this.#context = context;
  }

  async place(shared: FederationSyncState, term: number, writes: FederationStateWriter): Promise<void> {
    const { current: records, unproven, placements, members } = shared;
    const fence = { type: 'entryTerm', term } as const;
    const slices = createFederationSyncTimeSlicer(this.#context);
    const names = new Set(members.map(({ name }) => name));
    // Dependencies are planned last, so that they follow the objects that have just been placed.
    const ordered = [...records].toSorted(([, a], [, b]) => (a.neededBy?.length ?? 0) - (b.neededBy?.length ?? 0));
    const now = new Map(placements);
    for (const [key, record] of ordered) {
      if (slices.isOver(1)) await slices.next();
      if (!names.has(record.home)) {
        // The owner cluster has left, so nobody could change or delete the object any more. Its records are removed,
        // and each cluster keeps its copy.
        writes.remove(FEDERATION_OBJECTS_PREFIX + key, fence);
        if (placements.has(key)) writes.remove(FEDERATION_PLACEMENTS_PREFIX + key, fence);
        continue;
      }
      await this.#context.errors.apart('placement', key, () => {
        const next = this.#plan(key, record, { ...shared, placements: now });
        if (next === undefined) return;
        now.set(key, next);
        writes.put(FEDERATION_PLACEMENTS_PREFIX + key, next, fence);
      });
    }
    for (const [key, { home }] of unproven) if (!names.has(home)) writes.remove(FEDERATION_OBJECTS_PREFIX + key, fence);
    for (const key of placements.keys())
      if (!records.has(key) && !unproven.has(key)) writes.remove(FEDERATION_PLACEMENTS_PREFIX + key, fence);
    this.#planned.keep(records);
  }

  #plan(
    key: PropagatedObjectKey,
    record: PropagatedObjectRecord,
    shared: FederationSyncState,
  ): ClusterPlacementRecord | undefined {
    const { placements, members } = shared;
    const previous = placements.get(key);
    const reported = reportedCopyStatusesOf(shared, key);
    const users = (record.neededBy ?? []).map((by) => placements.get(by));
    const inputs = [record, previous, members, ...users, ...reported.values()];
    const nowMs = this.#context.options.clock.wallMs();
    const next = this.#planned.of(key, inputs, () => {
      const needed = new Set(users.flatMap((placement) => Object.keys(placement?.shares ?? {})));
      return planClusterPlacement({ record, members, previous, needed, reported, nowMs });
    });
    // A placement that is waiting to leave a cluster cannot be cached, because it changes when a timeout expires, even
    // if no input does.
    const isPending =
      members.some(({ taints }) => taints.some(({ effect }) => effect === 'NoExecute')) ||
      (record.policy?.spec.failover?.application !== undefined &&
        (previous?.failed !== undefined || [...reported.values()].some(({ health }) => health === 'Unhealthy')));
    if (next !== undefined || isPending) this.#planned.forget(key);
    return next;
  }
}

/** The size of the range of StatefulSet ordinals that each cluster gets. */
const ORDINALS_EACH = 1000;

export interface ClusterPlacementPlanInput {
  record: PropagatedObjectRecord;
  members: PlacementCluster[];
  previous: ClusterPlacementRecord | undefined;
  /** The clusters in which other objects depend on this one. */
  needed?: ReadonlySet<ClusterName>;
  /** The status that each cluster reports for its share. */
  reported: Map<ClusterName, CopyStatusRecord>;
  nowMs: number;
}

/** Plans an object's placement. Returns the record to write, or undefined if the previous one is still valid. */
export function planClusterPlacement(input: ClusterPlacementPlanInput): ClusterPlacementRecord | undefined {
  const { record, members, previous, needed = new Set<ClusterName>(), nowMs } = input;
  const { lost, emptied } = leftClusters(members, record.policy?.spec, nowMs);
  for (const name of returnedWithoutReport(input)) lost.add(name);
  const refused = refusing(input);
  const { placed, failed, preserved } = withoutFailed(input, new Set([...lost, ...emptied, ...refused]));
  const shares = keepReplicasUntilReplaced(
    placed.shares,
    input,
    new Set([...lost, ...Object.keys(failed), ...refused]),
  );
  for (const name of needed) if (!shares.has(name)) shares.set(name, desiredWorkloadReplicas(record.object) ?? 0);
  const missing = Object.entries({ ...previous?.lost, ...previous?.shares }).filter(([name]) => lost.has(name));
  const next: ClusterPlacementRecord = {
    uid: record.uid,
    generation: record.generation,
    shares: sharesOf(shares),
    ...(missing.length === 0 ? {} : { lost: Object.fromEntries(missing) }),
    ...(Object.keys(failed).length === 0 ? {} : { failed }),
    ...(refused.length === 0 ? {} : { refused }),
    ...(Object.keys(preserved).length === 0 ? {} : { preserved }),
    ...ordinalsFor(record, shares, previous),
    reason: placed.reason,
    ...(placed.message === undefined ? {} : { message: placed.message }),
    ...(placed.affinityName === undefined ? {} : { affinityName: placed.affinityName }),
    plannedAt: previous?.plannedAt ?? formatTime(nowMs),
  };
  return previous !== undefined && deepEqual(next, previous) ? undefined : { ...next, plannedAt: formatTime(nowMs) };
}

/**
 * The lost clusters whose last report is about an earlier generation. They stay lost for this object after their return,
 * until they report again: they may have scaled down since, and the old count would remove their replacements.
 */
const returnedWithoutReport = ({ record, previous, reported }: ClusterPlacementPlanInput): ClusterName[] =>
  Object.keys(previous?.lost ?? {}).filter((name) => {
    const report = reported.get(name);
    return report?.uid === record.uid && report.generation < record.generation;
  });

/**
 * The clusters that reject an object whose replicas are divided. For other objects rejections are ignored, since no
 * other cluster can make up for the missing copy.
 */
const refusing = ({ record, reported }: ClusterPlacementPlanInput): ClusterName[] =>
  [...reported]
    .flatMap(([name, { uid, isRefused }]) =>
      isRefused === true && uid === record.uid && hasDividedReplicas(record) ? [name] : [],
    )
    .toSorted();

interface Moved {
  placed: Wanted;
  failed: FailuresByCluster;
  preserved: Record<string, string>;
}

/** The placement that the policy asks for, excluding the clusters in which the object has failed. */
function withoutFailed(input: ClusterPlacementPlanInput, lost: ReadonlySet<ClusterName>): Moved {
  const { previous } = input;
  const known = knownApplicationFailures(input);
  const kept = previous?.uid === input.record.uid ? (previous.preserved ?? {}) : {};
  const found = newApplicationFailures(input, known);
  if (Object.keys(found).length > 0) {
    const failed = { ...known, ...found };
    const placed = placedBy(input, new Set([...lost, ...Object.keys(failed)]));
    if (placed.reason === 'Success' && hasFailoverTargetCluster(placed.shares, previous))
      return begun({ placed, failed, preserved: { ...kept, ...failoverPreservedLabels(found, input) } }, input);
  }
  const away = Object.keys(known);
  if (away.length === 0) return { placed: placedBy(input, lost), failed: {}, preserved: kept };
  const placed = placedBy(input, new Set([...lost, ...away]));
  // If no other cluster can run the object, the clusters in which it failed are used again.
  if (placed.reason !== 'Success') return { placed: placedBy(input, lost), failed: {}, preserved: kept };
  return begun({ placed, failed: known, preserved: kept }, input);
}

function begun({ placed, failed, preserved }: Moved, input: ClusterPlacementPlanInput): Moved {
  const next = { placed, preserved, failed: applyPurgeMode(failed, placed.shares, input) };
  if (!mustWaitForPurge(failed, input)) return next;
  const before = [...placed.shares].flatMap(([name, replicas]): [ClusterName, number][] => {
    const had = input.previous?.shares[name]?.replicas;
    return had === undefined ? [] : [[name, Math.min(had, replicas)]];
  });
  return { ...next, placed: { ...placed, shares: new Map(before) } };
}

/** Whether an object's policy lets it run in this cluster while no placement can be decided. */
export function mayRunWithoutPlacement(record: PropagatedObjectRecord, self: PlacementCluster): boolean {
  const input = { record, members: [self], previous: undefined, reported: new Map(), nowMs: 0 };
  return placedBy(input, new Set()).reason !== 'NoClusterFit';
}

interface Wanted extends Pick<ClusterPlacementRecord, 'reason' | 'message' | 'affinityName'> {
  shares: ReplicasByCluster;
}

/** The placement that the policy asks for. If the clusters lack capacity, the current one stays. */
function placedBy({ record, members, previous }: ClusterPlacementPlanInput, lost: ReadonlySet<ClusterName>): Wanted {
  if (record.policy === undefined) return { reason: 'Success', shares: new Map() };
  const before = standing(previous, lost);
  const placed = placeOnClusters({
    workload: {
      uid: record.uid,
      type: `${record.object.apiVersion}/${record.object.kind}`,
      replicas: desiredWorkloadReplicas(record.object),
      request: replicaResourceRequests(record.object),
    },
    placement: record.policy.spec.placement,
    members,
    current: before,
    left: lost,
    ...(previous?.affinityName === undefined ? {} : { affinityName: previous.affinityName }),
  });
  if (placed.reason === 'Success') return placed;
  return { ...placed, shares: placed.reason === 'Unschedulable' ? before : new Map() };
}

interface Left {
  /** The unreachable clusters, which have lost their replicas. */
  lost: Set<ClusterName>;
  /** The reachable clusters that the object must leave because of a taint. */
  emptied: Set<ClusterName>;
}

function leftClusters(members: PlacementCluster[], spec: PropagationSpec | undefined, nowMs: number): Left {
  const mustLeave = ({ taints }: PlacementCluster): boolean => {
    const at = clusterEvictionTimeMs(taints, spec?.placement?.clusterTolerations);
    return at !== undefined && at <= nowMs;
  };
  const { lost = [], emptied = [] } = Object.groupBy(members.filter(mustLeave), ({ taints }) =>
    hasUnreachableTaint(taints) ? 'lost' : 'emptied',
  );
  const names = (some: PlacementCluster[]): Set<ClusterName> => new Set(some.map(({ name }) => name));
  return { lost: names(lost), emptied: names(emptied) };
}

/**
 * The current placement as input for the planner. A cluster that was unreachable and has returned still runs its
 * replicas, so they are assigned to it again and their replacements are removed.
 */
function standing(previous: ClusterPlacementRecord | undefined, lost: ReadonlySet<ClusterName>): ReplicasByCluster {
  const returned = Object.entries(previous?.lost ?? {}).filter(([name]) => !lost.has(name));
  const held = Object.entries(previous?.shares ?? {}).filter(([name]) => !lost.has(name));
  return new Map([...held, ...returned].map(([name, { replicas }]) => [name, replicas]));
}

const sharesOf = (shares: ReplicasByCluster): Record<ClusterName, ClusterReplicaShare> =>
  Object.fromEntries(
    [...shares].toSorted(([a], [b]) => (a < b ? -1 : 1)).map(([name, replicas]) => [name, { replicas }]),
  );

/**
 * Turns the desired shares into the next safe step. Invariant: moving replicas between clusters never reduces the
 * number that are available. A cluster that is giving up replicas keeps them until the other clusters report that their
 * replacements are available, and releases them gradually as those reports arrive. Applying the desired shares at once
 * would stop the old Pods while the new ones are still starting, or can never start, and cause an outage. Available
 * replicas are kept first, then those that are still starting, because their report may be on its way. Those in lost
 * clusters are not kept.
 */
function keepReplicasUntilReplaced(
  wanted: ReplicasByCluster,
  input: ClusterPlacementPlanInput,
  lost: ReadonlySet<ClusterName>,
): ReplicasByCluster {
  const { record } = input;
  const { reported } = input;
  const previous = input.previous ?? atHome(record);
  const total = desiredWorkloadReplicas(record.object);
  if (total === undefined || previous?.uid !== record.uid) return new Map(wanted);
  // The owner cluster reports status only once it has a share of the replicas, so until then the shared record's
  // initial count `began` is used.
  const began = (name: ClusterName): number => (name === record.home ? (record.began ?? 0) : 0);
  const answering = (name: ClusterName): number => reported.get(name)?.available ?? began(name);
  if (!hasDividedReplicas(record)) {
    const isReady = [...wanted].every(([name, replicas]) => answering(name) >= replicas);
    const left = Object.entries(previous.shares).filter(
      ([name]) => !isReady && !wanted.has(name) && !lost.has(name) && answering(name) > 0,
    );
    return new Map([...wanted, ...left.map(([name, { replicas }]): [ClusterName, number] => [name, replicas])]);
  }
  let missing = total;
  for (const [name, replicas] of wanted) missing -= Math.min(replicas, answering(name));
  const shares = new Map(wanted);
  const placed = Object.entries(previous.shares).flatMap(([name, { replicas }]): [ClusterName, number][] => {
    if (lost.has(name)) return [];
    const { previous: stored } = input;
    return [[name, stored === undefined ? replicas : replicasKeptInCluster(record, stored, name, answering(name))]];
  });
  const available = placed.map(([name, replicas]) => [name, Math.min(replicas, answering(name))] as const);
  for (const [name, replicas] of [...available, ...placed]) {
    const share = shares.get(name) ?? 0;
    const extra = Math.min(missing, replicas - share);
    if (extra <= 0) continue;
    shares.set(name, share + extra);
    missing -= extra;
  }
  return shares;
}

/** The implied previous placement of an object that ran only in its owner cluster before a policy selected it. */
function atHome({
  home,
  uid,
  began,
  object,
}: PropagatedObjectRecord): Pick<ClusterPlacementRecord, 'uid' | 'shares'> | undefined {
  return began === undefined
    ? undefined
    : { uid, shares: { [home]: { replicas: desiredWorkloadReplicas(object) ?? 0 } } };
}

function ordinalsFor(
  { object, home }: PropagatedObjectRecord,
  shares: ReplicasByCluster,
  previous: ClusterPlacementRecord | undefined,
): Pick<ClusterPlacementRecord, 'ordinals'> {
  if (object.kind !== 'StatefulSet') return {};
  const ordinals: Record<ClusterName, number> = { [home]: 0, ...previous?.ordinals };
  for (const name of shares.keys()) {
    ordinals[name] ??= Math.max(...Object.values(ordinals)) + ORDINALS_EACH;
  }
  return { ordinals };
}
