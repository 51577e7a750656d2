/**
 * Application failover: an object that has been unhealthy in a cluster for too long moves to other clusters, if its
 * policy says so. It stays away from that cluster until its template changes, since nothing else suggests that it would
 * work there. Pure.
 */
import { formatTime, type KubeObject } from '#src/api/object.ts';
import { sha256, toHex } from '#src/base/sha256.ts';
import type { ClusterName } from '#src/federation/shared-records.ts';
import type { ReplicasByCluster } from '../placement/division.ts';
import type { ApplicationFailover } from '../placement/policy.ts';
import type {
  ApplicationFailure,
  ClusterPlacementRecord,
  CopyStatusRecord,
  PropagatedObjectRecord,
} from './records.ts';

const TOLERATION_SECONDS = 300;
const GRACE_PERIOD_SECONDS = 600;
const DIGEST_DIGITS = 16;

export type FailuresByCluster = Record<ClusterName, ApplicationFailure>;

interface FailoverInput {
  record: PropagatedObjectRecord;
  previous: ClusterPlacementRecord | undefined;
  reported: ReadonlyMap<ClusterName, CopyStatusRecord>;
  nowMs: number;
}

const rulesOf = ({ policy }: PropagatedObjectRecord): ApplicationFailover | undefined =>
  policy?.spec.failover?.application;

/** A digest of all fields that determine whether the object can run. The replica count is excluded. */
function formOf({ object }: PropagatedObjectRecord): string {
  const { replicas: _count, ...spec } = (object as KubeObject & { spec?: { replicas?: number } }).spec ?? {};
  return toHex(sha256(new TextEncoder().encode(JSON.stringify(spec)))).slice(0, DIGEST_DIGITS);
}

/** The clusters in which the object has failed before, and which it must still avoid. */
export function knownApplicationFailures({ record, previous }: FailoverInput): FailuresByCluster {
  if (previous?.failed === undefined || previous.uid !== record.uid || rulesOf(record) === undefined) return {};
  const form = formOf(record);
  return Object.fromEntries(Object.entries(previous.failed).filter(([, failure]) => failure.form === form));
}

/** The clusters in which the object has now been unhealthy for too long. */
export function newApplicationFailures(input: FailoverInput, known: FailuresByCluster): FailuresByCluster {
  const { record, previous, reported, nowMs } = input;
  const rules = rulesOf(record);
  if (rules === undefined || previous?.uid !== record.uid) return {};
  const toleratedMs = (rules.decisionConditions?.tolerationSeconds ?? TOLERATION_SECONDS) * 1000;
  const isOver = (name: ClusterName): boolean => {
    const { health, unhealthySince, uid } = reported.get(name) ?? {};
    if (health !== 'Unhealthy' || unhealthySince === undefined || uid !== record.uid) return false;
    return nowMs - Date.parse(unhealthySince) >= toleratedMs;
  };
  const over = Object.entries(previous.shares).filter(([name]) => known[name] === undefined && isOver(name));
  const failure = { at: formatTime(nowMs), form: formOf(record) };
  return Object.fromEntries(over.map(([name, { replicas }]) => [name, { ...failure, replicas, isKept: true }]));
}

/** Whether another cluster takes over the replicas; otherwise leaving the failed cluster is pointless. */
export const hasFailoverTargetCluster = (
  wanted: ReplicasByCluster,
  previous: ClusterPlacementRecord | undefined,
): boolean =>
  [...wanted].some(
    ([name, replicas]) => previous?.shares[name] === undefined || replicas > previous.shares[name].replicas,
  );

/** Decides when each old copy is deleted, according to its policy. */
export function applyPurgeMode(
  failures: FailuresByCluster,
  wanted: ReplicasByCluster,
  { record, reported, nowMs }: FailoverInput,
): FailuresByCluster {
  const { purgeMode = 'Gracefully', gracePeriodSeconds = GRACE_PERIOD_SECONDS } = rulesOf(record) ?? {};
  const isReplaced = [...wanted.keys()].every((name) => {
    const share = reported.get(name);
    return share?.health === 'Healthy' && share.uid === record.uid && share.available >= (wanted.get(name) ?? 0);
  });
  const isKept = ({ at, isKept: wasKept }: ApplicationFailure): boolean => {
    if (!wasKept || purgeMode === 'Directly' || purgeMode === 'Immediately') return false;
    return purgeMode !== 'Never' && !isReplaced && nowMs - Date.parse(at) < gracePeriodSeconds * 1000;
  };
  const released = purgeMode === 'Never' ? ({ isReleased: true } as const) : {};
  return Object.fromEntries(
    Object.entries(failures).map(([name, one]) => [name, { ...one, isKept: isKept(one), ...released }]),
  );
}

/**
 * Whether the replacement for a failed copy must wait. With `purgeMode: Directly`, it does not start until the old copy
 * is deleted.
 */
export function mustWaitForPurge(failures: FailuresByCluster, { record, reported }: FailoverInput): boolean {
  const mode = rulesOf(record)?.purgeMode;
  if (mode !== 'Directly' && mode !== 'Immediately') return false;
  return Object.keys(failures).some((name) => reported.has(name));
}

/** The labels to put on the replacement copies after a failover, with values from the status of the failed copy. */
export function failoverPreservedLabels(
  failures: FailuresByCluster,
  { record, reported }: FailoverInput,
): Record<string, string> {
  const rules = rulesOf(record)?.statePreservation?.rules ?? [];
  const [name] = Object.keys(failures);
  const status = name === undefined ? undefined : reported.get(name)?.status;
  const values = rules.map(({ aliasLabelName, jsonPath }) => [aliasLabelName, valueAt(status, jsonPath)] as const);
  return Object.fromEntries(values.filter((entry): entry is [string, string] => entry[1] !== undefined));
}

/** The value at a path such as `{.jobStatus.ids[0]}`; undefined if it is not a scalar. */
function valueAt(status: unknown, path: string): string | undefined {
  const steps = path.match(/[^.[\]{}\s'"]+/gu) ?? [];
  let found = status;
  for (const step of steps) {
    if (typeof found !== 'object' || found === null || !Object.hasOwn(found, step)) return undefined;
    found = (found as Record<string, unknown>)[step];
  }
  return ['string', 'number', 'boolean'].includes(typeof found) ? String(found as string) : undefined;
}
