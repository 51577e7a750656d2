/** Plans where objects run: what their policies ask for, and how to get there without ever having too few replicas. */
import { deepEqual, formatTime } from '#src/api/object.ts';
import { type ClusterName, OBJECTS, PLACEMENTS } from '#src/federation/shared-records.ts';
import type { Shares } from '../placement/division.ts';
import type { Member } from '../placement/member.ts';
import { place } from '../placement/place.ts';
import type { PropagationSpec } from '../placement/policy.ts';
import { isSilent, mustLeaveAtMs } from '../placement/taints.ts';
import {
  afterwards,
  type Failures,
  isTakenOver,
  knownFailures,
  mustWait,
  newFailures,
  preservedLabels,
} from './failover.ts';
import {
  type ObjectKey,
  type ObjectRecord,
  type PlacementRecord,
  Remembered,
  type Share,
  type ShareRecord,
} from './records.ts';
import { isDivided, keptReplicas, replicasOf, requestOf } from './replicas.ts';
import { type RoundContext, type Shared, slicesOf, reportedSharesOf } from './round.ts';
import type { SharedWrites } from './shared-writes.ts';

/**
 * Decides where objects run. It runs on the cluster that leads the federation, and its writes are fenced by that
 * leader's term.
 */
export class Planner {
  readonly #context: RoundContext;
  readonly #planned = new Remembered<PlacementRecord | undefined>();

  constructor(context: RoundContext) {
    this.#context = context;
  }

  async place(shared: Shared, term: number, writes: SharedWrites): Promise<void> {
    const { current: records, unproven, placements, members } = shared;
    const fence = { type: 'entryTerm', term } as const;
    const slices = slicesOf(this.#context);
    const names = new Set(members.map(({ name }) => name));
    // Dependencies are planned last, so that they follow the objects that have just been placed.
    const ordered = [...records].toSorted(([, a], [, b]) => (a.neededBy?.length ?? 0) - (b.neededBy?.length ?? 0));
    const now = new Map(placements);
    for (const [key, record] of ordered) {
      if (slices.isOver(1)) await slices.next();
      if (!names.has(record.home)) {
        // The owner cluster has left, so nobody could change or delete the object any more. Its records are removed,
        // and each cluster keeps its copy.
        writes.remove(OBJECTS + key, fence);
        if (placements.has(key)) writes.remove(PLACEMENTS + key, fence);
        continue;
      }
      await this.#context.errors.apart('placement', key, () => {
        const next = this.#plan(key, record, { ...shared, placements: now });
        if (next === undefined) return;
        now.set(key, next);
        writes.put(PLACEMENTS + key, next, fence);
      });
    }
    for (const [key, { home }] of unproven) if (!names.has(home)) writes.remove(OBJECTS + key, fence);
    for (const key of placements.keys())
      if (!records.has(key) && !unproven.has(key)) writes.remove(PLACEMENTS + key, fence);
    this.#planned.keep(records);
  }

  #plan(key: ObjectKey, record: ObjectRecord, shared: Shared): PlacementRecord | undefined {
    const { placements, members } = shared;
    const previous = placements.get(key);
    const reported = reportedSharesOf(shared, key);
    const users = (record.neededBy ?? []).map((by) => placements.get(by));
    const inputs = [record, previous, members, ...users, ...reported.values()];
    const nowMs = this.#context.options.clock.wallMs();
    const next = this.#planned.of(key, inputs, () => {
      const needed = new Set(users.flatMap((placement) => Object.keys(placement?.shares ?? {})));
      return planPlacement({ record, members, previous, needed, reported, nowMs });
    });
    // A placement that must leave a cluster moves after a timeout, without any other change, so it cannot be cached.
    const isPending =
      members.some(({ taints }) => taints.some(({ effect }) => effect === 'NoExecute')) ||
      (record.policy?.spec.failover?.application !== undefined &&
        (previous?.failed !== undefined || [...reported.values()].some(({ health }) => health === 'Unhealthy')));
    if (next !== undefined || isPending) this.#planned.forget(key);
    return next;
  }
}

/** The distance between a StatefulSet's ordinal ranges in different clusters. */
const ORDINALS_EACH = 1000;

export interface PlanInput {
  record: ObjectRecord;
  members: Member[];
  previous: PlacementRecord | undefined;
  /** The clusters in which other objects depend on this one. */
  needed?: ReadonlySet<ClusterName>;
  /** The status that each cluster reports for its share. */
  reported: Map<ClusterName, ShareRecord>;
  nowMs: number;
}

/** Plans an object's placement. Returns the record to write, or undefined if the previous one is still valid. */
export function planPlacement(input: PlanInput): PlacementRecord | undefined {
  const { record, members, previous, needed = new Set<ClusterName>(), nowMs } = input;
  const { lost, emptied } = leftClusters(members, record.policy?.spec, nowMs);
  const refused = refusing(input);
  const { placed, failed, preserved } = withoutFailed(input, new Set([...lost, ...emptied, ...refused]));
  const shares = settled(placed.shares, input, new Set([...lost, ...Object.keys(failed), ...refused]));
  for (const name of needed) if (!shares.has(name)) shares.set(name, replicasOf(record.object) ?? 0);
  const missing = Object.entries({ ...previous?.lost, ...previous?.shares }).filter(([name]) => lost.has(name));
  const next: PlacementRecord = {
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
 * The clusters that reject a divided object. An undivided object is simply missing in such a cluster, since no other
 * cluster can make up for it.
 */
const refusing = ({ record, reported }: PlanInput): ClusterName[] =>
  [...reported]
    .flatMap(([name, { uid, isRefused }]) =>
      isRefused === true && uid === record.uid && isDivided(record) ? [name] : [],
    )
    .toSorted();

interface Moved {
  placed: Wanted;
  failed: Failures;
  preserved: Record<string, string>;
}

/** The placement that the policy asks for, excluding the clusters in which the object has failed. */
function withoutFailed(input: PlanInput, lost: ReadonlySet<ClusterName>): Moved {
  const { previous } = input;
  const known = knownFailures(input);
  const kept = previous?.uid === input.record.uid ? (previous.preserved ?? {}) : {};
  const found = newFailures(input, known);
  if (Object.keys(found).length > 0) {
    const failed = { ...known, ...found };
    const placed = placedBy(input, new Set([...lost, ...Object.keys(failed)]));
    if (placed.reason === 'Success' && isTakenOver(placed.shares, previous))
      return begun({ placed, failed, preserved: { ...kept, ...preservedLabels(found, input) } }, input);
  }
  const away = Object.keys(known);
  if (away.length === 0) return { placed: placedBy(input, lost), failed: {}, preserved: kept };
  const placed = placedBy(input, new Set([...lost, ...away]));
  // If no other cluster can run the object, one where it failed is better than none.
  if (placed.reason !== 'Success') return { placed: placedBy(input, lost), failed: {}, preserved: kept };
  return begun({ placed, failed: known, preserved: kept }, input);
}

function begun({ placed, failed, preserved }: Moved, input: PlanInput): Moved {
  const next = { placed, preserved, failed: afterwards(failed, placed.shares, input) };
  if (!mustWait(failed, input)) return next;
  const before = [...placed.shares].flatMap(([name, replicas]): [ClusterName, number][] => {
    const had = input.previous?.shares[name]?.replicas;
    return had === undefined ? [] : [[name, Math.min(had, replicas)]];
  });
  return { ...next, placed: { ...placed, shares: new Map(before) } };
}

/** Whether an object's policy lets it run in this cluster while no placement can be decided. */
export function mayRunAlone(record: ObjectRecord, self: Member): boolean {
  const input = { record, members: [self], previous: undefined, reported: new Map(), nowMs: 0 };
  return placedBy(input, new Set()).reason !== 'NoClusterFit';
}

interface Wanted extends Pick<PlacementRecord, 'reason' | 'message' | 'affinityName'> {
  shares: Shares;
}

/** The placement that the policy asks for. If the clusters lack capacity, the current one stays. */
function placedBy({ record, members, previous }: PlanInput, lost: ReadonlySet<ClusterName>): Wanted {
  if (record.policy === undefined) return { reason: 'Success', shares: new Map() };
  const before = standing(previous, lost);
  const placed = place({
    workload: {
      uid: record.uid,
      type: `${record.object.apiVersion}/${record.object.kind}`,
      replicas: replicasOf(record.object),
      request: requestOf(record.object),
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

function leftClusters(members: Member[], spec: PropagationSpec | undefined, nowMs: number): Left {
  const mustLeave = ({ taints }: Member): boolean => {
    const at = mustLeaveAtMs(taints, spec?.placement?.clusterTolerations);
    return at !== undefined && at <= nowMs;
  };
  const { lost = [], emptied = [] } = Object.groupBy(members.filter(mustLeave), ({ taints }) =>
    isSilent(taints) ? 'lost' : 'emptied',
  );
  const names = (some: Member[]): Set<ClusterName> => new Set(some.map(({ name }) => name));
  return { lost: names(lost), emptied: names(emptied) };
}

/**
 * The current placement as the planner should see it. A lost cluster that is reachable again still has its replicas, so
 * they return to it and their replacements are removed.
 */
function standing(previous: PlacementRecord | undefined, lost: ReadonlySet<ClusterName>): Shares {
  const returned = Object.entries(previous?.lost ?? {}).filter(([name]) => !lost.has(name));
  const held = Object.entries(previous?.shares ?? {}).filter(([name]) => !lost.has(name));
  return new Map([...held, ...returned].map(([name, { replicas }]) => [name, replicas]));
}

const sharesOf = (shares: Shares): Record<ClusterName, Share> =>
  Object.fromEntries(
    [...shares].toSorted(([a], [b]) => (a < b ? -1 : 1)).map(([name, replicas]) => [name, { replicas }]),
  );

/**
 * Turns the desired shares into the next safe step. Invariant: moving replicas between clusters never reduces the
 * number that are available. A cluster that is giving up replicas keeps them until the other clusters report that their
 * replacements are available, and releases them gradually as those reports arrive. Applying the desired shares at once
 * would stop the old Pods while the new ones are still starting, or can never start, and cause an outage. Replicas that
 * are not available, including those in lost clusters, are not kept, since they serve nothing.
 */
function settled(wanted: Shares, input: PlanInput, lost: ReadonlySet<ClusterName>): Shares {
  const { record } = input;
  const { reported } = input;
  const previous = input.previous ?? atHome(record);
  const total = replicasOf(record.object);
  if (total === undefined || previous?.uid !== record.uid) return new Map(wanted);
  // The owner cluster reports on its share only once it has one, so until then the record's `began` count is used.
  const began = (name: ClusterName): number => (name === record.home ? (record.began ?? 0) : 0);
  const answering = (name: ClusterName): number => reported.get(name)?.available ?? began(name);
  if (!isDivided(record)) {
    const isReady = [...wanted].every(([name, replicas]) => answering(name) >= replicas);
    const left = Object.entries(previous.shares).filter(
      ([name]) => !isReady && !wanted.has(name) && !lost.has(name) && answering(name) > 0,
    );
    return new Map([...wanted, ...left.map(([name, { replicas }]): [ClusterName, number] => [name, replicas])]);
  }
  let missing = total;
  for (const [name, replicas] of wanted) missing -= Math.min(replicas, answering(name));
  const shares = new Map(wanted);
  for (const [name, { replicas }] of Object.entries(previous.shares)) {
    const target = wanted.get(name) ?? 0;
    const had = input.previous === undefined ? replicas : keptReplicas(record, input.previous, name, answering(name));
    if (lost.has(name) || had <= target) continue;
    const extra = Math.min(Math.max(0, missing), Math.max(0, Math.min(had, answering(name)) - target));
    if (extra > 0) shares.set(name, target + extra);
    missing -= extra;
  }
  return shares;
}

/** The implied previous placement of an object that ran only in its owner cluster before a policy selected it. */
function atHome({ home, uid, began, object }: ObjectRecord): Pick<PlacementRecord, 'uid' | 'shares'> | undefined {
  return began === undefined ? undefined : { uid, shares: { [home]: { replicas: replicasOf(object) ?? 0 } } };
}

function ordinalsFor(
  { object, home }: ObjectRecord,
  shares: Shares,
  previous: PlacementRecord | undefined,
): Pick<PlacementRecord, 'ordinals'> {
  if (object.kind !== 'StatefulSet') return {};
  const ordinals: Record<ClusterName, number> = { [home]: 0, ...previous?.ordinals };
  for (const name of shares.keys()) {
    ordinals[name] ??= Math.max(...Object.values(ordinals)) + ORDINALS_EACH;
  }
  return { ordinals };
}
