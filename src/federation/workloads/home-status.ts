/**
 * Writes what users see of a propagated object in its owner cluster: its aggregated status, its ResourceBinding, and
 * Events.
 */
import { isPropagationSuspended } from '#src/api/policy-selection.ts';
import { localClusterView } from '#src/api/local-share.ts';
import { deepEqual, type KubeObject } from '#src/api/object.ts';
import type { ClusterName } from '#src/federation/shared-records.ts';
import { msUntilRetentionExpires, watchClockJumps, type ClockReading } from '#src/base/stored-time.ts';
import { removeStaleBindings } from './cluster-objects.ts';
import type { LocalClusterWriter } from './default-access.ts';
import { performPropagatedCopyStep, writeAggregatedStatus, writeResourceBinding } from './local-writes.ts';
import {
  apiVersionKindOf,
  type ClusterPlacementRecord,
  type CopyStatusRecord,
  type PropagatedObjectKey,
  type PropagatedObjectRecord,
} from './records.ts';
import { desiredWorkloadReplicas } from './replicas.ts';
import {
  type FederationSyncContext,
  type FederationSyncState,
  createFederationSyncTimeSlicer,
  reportedCopyStatusesOf,
} from './round.ts';
import { aggregateCopyStatuses } from './status-summary.ts';

export class OwnerClusterStatusWriter {
  readonly #context: FederationSyncContext;
  /** The last written text of each binding, so that it is written only when it changes. Empty during a write. */
  readonly #bindings = new Map<PropagatedObjectKey, string>();
  /** True at first, because an earlier leader may have ended before it deleted them. */
  #mayHaveStaleBindings = true;
  /** The inputs of each object's last status write. While they are unchanged, the status is not compared again. */
  readonly #done = new Map<PropagatedObjectKey, readonly unknown[]>();

  /** The warnings from other clusters that have already been reported. */
  readonly #warned = new Map<PropagatedObjectKey, ReadonlySet<string>>();

  readonly #readClock: () => ClockReading;

  constructor(context: FederationSyncContext) {
    this.#context = context;
    this.#readClock = watchClockJumps(context.options.clock);
  }

  async show(shared: FederationSyncState, writer: LocalClusterWriter): Promise<void> {
    const { federation, local, errors } = this.#context;
    const slices = createFederationSyncTimeSlicer(this.#context);
    const objects = local.objects();
    for (const [key, record] of shared.current) {
      if (slices.isOver(1)) await slices.next();
      const placement = shared.placements.get(key);
      const object = objects.get(key);
      if (record.home !== federation.self || placement === undefined || object === undefined) continue;
      if (placement.shares[federation.self] === undefined && isTtlExpired(object, this.#readClock())) {
        await errors.apart('end', key, () => this.#remove(writer, key, object));
        continue;
      }
      const reported = reportedCopyStatusesOf(shared, key);
      const inputs = [object, record, placement, ...reported.values()];
      const done = this.#done.get(key);
      if (done?.length === inputs.length && done.every((one, i) => one === inputs[i])) continue;
      await errors.apart('status', key, async () => {
        await this.#showOne(writer, key, object, { record, placement, reported });
        this.#done.set(key, inputs);
      });
    }
    for (const key of this.#bindings.keys()) {
      if (shared.current.has(key)) continue;
      this.#bindings.delete(key);
      this.#mayHaveStaleBindings = true;
    }
    for (const key of this.#warned.keys()) if (!shared.current.has(key)) this.#warned.delete(key);
    for (const key of this.#done.keys()) if (!shared.current.has(key)) this.#done.delete(key);
    if (!this.#mayHaveStaleBindings) return;
    await errors.apart('cleanup', 'ResourceBindings', async () => {
      await removeStaleBindings(writer, shared.current);
      this.#mayHaveStaleBindings = false;
    });
  }

  async #remove(writer: LocalClusterWriter, key: PropagatedObjectKey, object: KubeObject): Promise<void> {
    const resource = this.#context.local.resourceOf(apiVersionKindOf(object));
    if (resource !== undefined)
      await performPropagatedCopyStep(writer, resource, { type: 'delete', key, copy: object });
  }

  /** Records the warnings from other clusters as Events of the original object, once for each text. */
  #recordWarnings(key: PropagatedObjectKey, object: KubeObject, { reported }: PropagatedObject): void {
    const before = this.#warned.get(key) ?? new Set<string>();
    const now = new Set<string>();
    for (const [cluster, { warnings = [], applied, message: why }] of reported) {
      const refusals = applied || why === undefined ? [] : [{ reason: 'NotApplied', message: why }];
      for (const { reason, message } of [...refusals, ...warnings]) {
        const text = `cluster ${cluster}: ${message}`;
        now.add(text);
        if (!before.has(text)) this.#context.note(object, 'Warning', reason, text);
      }
    }
    if (now.size > 0) this.#warned.set(key, now);
    else this.#warned.delete(key);
  }

  async #showOne(
    writer: LocalClusterWriter,
    key: PropagatedObjectKey,
    object: KubeObject & { status?: unknown },
    spread: PropagatedObject,
  ): Promise<void> {
    this.#recordWarnings(key, object, spread);
    const resource = this.#context.local.resourceOf(apiVersionKindOf(object));
    const status = aggregatedOwnerStatus(spread) ?? (localClusterView(object).status as object | undefined);
    if (resource !== undefined && status !== undefined && !deepEqual(status, object.status ?? {})) {
      await writeAggregatedStatus(writer, resource, object, status);
    }
    const binding = buildResourceBinding(spread);
    const text = JSON.stringify(binding);
    if (this.#bindings.get(key) === text) return;
    this.#bindings.set(key, '');
    await writeResourceBinding(writer, binding);
    this.#bindings.set(key, text);
    const { reason, message = '', shares } = spread.placement;
    if (reason === 'Success') {
      this.#context.note(object, 'Normal', 'Spread', `runs in ${Object.keys(shares).join(', ') || 'no cluster'}`);
    } else this.#context.note(object, 'Warning', reason, message);
  }
}

interface Finished extends KubeObject {
  spec?: { ttlSecondsAfterFinished?: number };
  status?: { conditions?: { type: string; status: string; lastTransitionTime?: string }[] };
}

/**
 * Whether a Job's TTL has expired in all clusters. If part of the Job runs in the owner cluster, the controller there
 * deletes it.
 */
function isTtlExpired({ kind, spec, status }: Finished, now: ClockReading): boolean {
  const seconds = spec?.ttlSecondsAfterFinished;
  if (kind !== 'Job' || seconds === undefined) return false;
  const end = status?.conditions?.find((one) => ['Complete', 'Failed'].includes(one.type) && one.status === 'True');
  return (
    end?.lastTransitionTime !== undefined &&
    msUntilRetentionExpires(Date.parse(end.lastTransitionTime), seconds * 1000, now) === 0
  );
}

export interface PropagatedObject {
  record: PropagatedObjectRecord;
  placement: ClusterPlacementRecord;
  reported: Map<ClusterName, CopyStatusRecord>;
}

/**
 * The kinds whose status in the owner cluster is aggregated by the federation and not written by their controllers. The
 * status of other kinds describes a single cluster.
 */
const SUMMED = new Set(['Deployment', 'ReplicaSet', 'StatefulSet', 'DaemonSet', 'Job', 'CronJob']);
export const hasAggregatedStatus = ({ kind = '' }: KubeObject): boolean => SUMMED.has(kind);

/** The aggregated status of the original object; undefined if the federation does not write it. */
export function aggregatedOwnerStatus({
  record,
  reported,
  placement,
}: PropagatedObject): Record<string, unknown> | undefined {
  if (!hasAggregatedStatus(record.object)) return undefined;
  const copies = Object.keys(placement.shares).map((cluster) => {
    const share = reported.get(cluster);
    return {
      cluster,
      status: share?.status ?? {},
      isObserved: share?.uid === record.uid && share.generation >= record.generation,
    };
  });
  return aggregateCopyStatuses(record.object.kind ?? '', copies, record.generation);
}

export function buildResourceBinding({ record, placement, reported }: PropagatedObject): KubeObject {
  const { apiVersion = '', kind = '', metadata = {} } = record.object;
  const { name = '', namespace } = metadata;
  const inNamespace = namespace === undefined ? {} : { namespace };
  const replicas = desiredWorkloadReplicas(record.object);
  const clusters = Object.entries(placement.shares).map(([cluster, share]) => ({
    name: cluster,
    ...(replicas === undefined ? {} : { replicas: share.replicas }),
  }));
  const isApplied =
    clusters.length > 0 &&
    placement.refused === undefined &&
    clusters.every((one) => reported.get(one.name)?.applied === true);
  const asked = [...new Set([...Object.keys(placement.shares), ...(placement.refused ?? [])])];
  const refusal = asked.map((name) => reported.get(name)).find((share) => share?.applied === false)?.message;
  const condition = (type: string, isTrue: boolean, reason: string, message = ''): object => ({
    type,
    reason,
    message,
    status: isTrue ? 'True' : 'False',
    lastTransitionTime: placement.plannedAt,
  });
  const owner = { apiVersion, kind, name, uid: record.uid, controller: true, blockOwnerDeletion: true };
  const binding = {
    apiVersion: 'work.karmada.io/v1alpha2',
    kind: namespace === undefined ? 'ClusterResourceBinding' : 'ResourceBinding',
    metadata: { name: `${name}-${kind.toLowerCase()}`.replaceAll(':', '.'), ...inNamespace, ownerReferences: [owner] },
    spec: {
      resource: { apiVersion, kind, name, ...inNamespace, uid: record.uid },
      clusters,
      ...(replicas === undefined ? {} : { replicas }),
      ...evictions(placement),
    },
    status: {
      conditions: [
        condition('Scheduled', placement.reason === 'Success', placement.reason, placement.message),
        condition('FullyApplied', isApplied, isApplied ? 'FullyAppliedSuccess' : 'FullyAppliedFailed', refusal),
      ],
      aggregatedStatus: asked.map((name) =>
        aggregated(name, reported.get(name), isPropagationSuspended(record.policy?.spec ?? {}, name)),
      ),
      schedulerObservedGeneration: 1,
      ...(placement.affinityName === undefined ? {} : { schedulerObservingAffinityName: placement.affinityName }),
    },
  };
  return binding;
}

/** The clusters in which the object has failed, as Karmada's eviction tasks. */
function evictions({ failed }: ClusterPlacementRecord): object {
  if (failed === undefined) return {};
  const gracefulEvictionTasks = Object.entries(failed).map(
    ([fromCluster, { at, replicas, isKept, isReleased = false }]) => ({
      fromCluster,
      replicas,
      reason: 'ApplicationFailure',
      producer: 'kontiki',
      creationTimestamp: at,
      suppressDeletion: isKept || isReleased,
    }),
  );
  return { gracefulEvictionTasks };
}

function aggregated(clusterName: ClusterName, share: CopyStatusRecord | undefined, isSuspended: boolean): object {
  if (share === undefined) {
    const appliedMessage = isSuspended ? 'its policy suspends it there' : 'the cluster has not answered yet';
    return { clusterName, applied: false, appliedMessage, health: 'Unknown' };
  }
  const { applied, message, health, status } = share;
  return {
    clusterName,
    applied,
    health,
    ...(message === undefined ? {} : { appliedMessage: message }),
    ...(status && { status }),
  };
}
