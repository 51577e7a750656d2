/** The context of one reconciliation round: the federation's records, read once per round, and the recorder of Events. */
import { deepEqual, type KubeObject } from '#src/api/object.ts';
import type { Crypto } from '#src/base/ports/crypto.ts';
import { TimeSlicer } from '#src/base/slices.ts';
import type { StoreView } from '#src/base/store/view.ts';
import type { CacheSetup } from '#src/client/cache.ts';
import type { Federation } from '#src/federation/federation.ts';
import type { FederatedClusterView } from '#src/federation/own-records.ts';
import type { ClusterName } from '#src/federation/shared-records.ts';
import type { PlacementCluster } from '../placement/member.ts';
import type { PropagatedCopyAuthorizer } from './acceptance.ts';
import { applyClusterLabelChanges, readClusterLabelChanges } from './cluster-labels.ts';
import { readSharedClusterTaints } from './cluster-taints.ts';
import { withPendingEditsApplied } from './edit-log.ts';
import type { FederationRecordEnvelope, VerifiedObjectRecords } from './envelope.ts';
import type { LocalObjectCache } from './local-objects.ts';
import { type ClusterLivenessTimes, toPlacementClusters } from './members.ts';
import type { PropagationErrors } from './object-errors.ts';
import {
  type ClusterPlacementRecord,
  type CopyStatusRecord,
  type PropagatedObjectKey,
  type PropagatedObjectRecord,
  readClusterPlacementRecords,
  readCopyStatusRecords,
  readPropagatedObjectRecords,
  StableValue,
} from './records.ts';

/** The maximum number of objects that are processed in one turn of the event loop. */
const TURN_OBJECTS_MAX = 500;

export interface WorkloadPropagationOptions extends CacheSetup {
  /** The term in which this node leads its cluster; undefined once it no longer leads. */
  term: () => number | undefined;
  /** Signs propagated objects, and encrypts Secrets. */
  crypto: Crypto;
  /** The CRDs that a cluster gets when it joins a federation. */
  definitions: () => Promise<KubeObject[]>;
  /** The time after which an unreachable cluster's replicas are moved to other clusters. */
  graceMs: () => number;
}

export interface FederationSyncContext {
  options: WorkloadPropagationOptions;
  federation: Federation;
  local: LocalObjectCache;
  errors: PropagationErrors;
  envelope: FederationRecordEnvelope;
  acceptance: PropagatedCopyAuthorizer;
  /** Records an Event on the object. */
  note(object: KubeObject | undefined, type: 'Normal' | 'Warning', reason: string, message: string): void;
  /** Requests another reconciliation round soon, because there is more to do. */
  again: () => void;
}

export const createFederationSyncTimeSlicer = ({ options }: FederationSyncContext): TimeSlicer =>
  new TimeSlicer(options.clock, TURN_OBJECTS_MAX);

export interface FederationSyncState extends VerifiedObjectRecords {
  view: StoreView;
  /** The shared records, including the effect of pending edits that their owner clusters have not applied yet. */
  current: Map<PropagatedObjectKey, PropagatedObjectRecord>;
  placements: Map<PropagatedObjectKey, ClusterPlacementRecord>;
  members: PlacementCluster[];
  /** The status that each cluster reports for its shares. */
  reported: Map<ClusterName, Map<PropagatedObjectKey, CopyStatusRecord>>;
}

export class FederationStateReader {
  readonly #context: FederationSyncContext;
  readonly #members = new StableValue<PlacementCluster[]>(deepEqual);
  readonly #current = new WeakMap<PropagatedObjectRecord, PropagatedObjectRecord>();

  constructor(context: FederationSyncContext) {
    this.#context = context;
  }

  async read(view: StoreView, hearing: ClusterLivenessTimes): Promise<FederationSyncState> {
    const slices = createFederationSyncTimeSlicer(this.#context);
    const { envelope } = this.#context;
    const stored = readPropagatedObjectRecords(view);
    const placements = readClusterPlacementRecords(view);
    const members = this.#members.of(toPlacementClusters(this.#clusters(view), hearing, readSharedClusterTaints(view)));
    const reported: FederationSyncState['reported'] = new Map();
    for (const { name } of members) {
      const shares = readCopyStatusRecords(view, name);
      reported.set(name, shares);
      if (slices.isOver(shares.size)) await slices.next();
    }
    const { records, unproven } = await envelope.open({ records: stored, placements, members }, slices);
    const current = new Map([...records].map(([key, record]) => [key, this.#inForce(record)]));
    return { view, records, unproven, current, placements, members, reported };
  }

  /** The member clusters, including the labels that users have given them. */
  #clusters(view: StoreView): FederatedClusterView[] {
    const changes = readClusterLabelChanges(view);
    return this.#context.federation
      .members()
      .map((one) => ({ ...one, labels: applyClusterLabelChanges(one.labels, changes.get(one.name)) }));
  }

  #inForce(record: PropagatedObjectRecord): PropagatedObjectRecord {
    if (record.edits === undefined) return record;
    let current = this.#current.get(record);
    if (current === undefined) this.#current.set(record, (current = withPendingEditsApplied(record)));
    return current;
  }
}

export function reportedCopyStatusesOf(
  { reported }: FederationSyncState,
  key: PropagatedObjectKey,
): Map<ClusterName, CopyStatusRecord> {
  const found = new Map<ClusterName, CopyStatusRecord>();
  for (const [cluster, shares] of reported) {
    const share = shares.get(key);
    if (share !== undefined) found.set(cluster, share);
  }
  return found;
}
