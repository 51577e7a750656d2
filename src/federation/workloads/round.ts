/** The context of one reconciliation round: the federation's records, read once per round, and the recorder of Events. */
import { deepEqual, type KubeObject } from '#src/api/object.ts';
import type { Crypto } from '#src/base/ports/crypto.ts';
import { TimeSlicer } from '#src/base/slices.ts';
import type { StoreView } from '#src/base/store/view.ts';
import type { CacheSetup } from '#src/client/cache.ts';
import type { Federation } from '#src/federation/federation.ts';
import type { ClusterView } from '#src/federation/own-records.ts';
import type { ClusterName } from '#src/federation/shared-records.ts';
import type { Member } from '../placement/member.ts';
import type { Acceptance } from './acceptance.ts';
import { labelChanges, labelled } from './cluster-labels.ts';
import { sharedTaints } from './cluster-taints.ts';
import { inForce } from './edit-log.ts';
import type { Envelope, Opened } from './envelope.ts';
import type { LocalObjects } from './local-objects.ts';
import { type Hearing, plannedMembers } from './members.ts';
import type { ObjectErrors } from './object-errors.ts';
import {
  type ObjectKey,
  type ObjectRecord,
  objectRecords,
  type PlacementRecord,
  placementRecords,
  type ShareRecord,
  shareRecords,
  Steady,
} from './records.ts';

/** The maximum number of objects that are processed in one turn of the event loop. */
const TURN_OBJECTS_MAX = 500;

export interface WorkloadsOptions extends CacheSetup {
  /** The term in which this node leads its cluster; undefined once it no longer leads. */
  term: () => number | undefined;
  /** Signs propagated objects, and encrypts Secrets. */
  crypto: Crypto;
  /** The CRDs that a cluster gets when it joins a federation. */
  definitions: () => Promise<KubeObject[]>;
  /** A cluster that is unreachable for this long loses its replicas to the others. */
  graceMs: () => number;
}

export interface RoundContext {
  options: WorkloadsOptions;
  federation: Federation;
  local: LocalObjects;
  errors: ObjectErrors;
  envelope: Envelope;
  acceptance: Acceptance;
  /** Records an Event on the object. */
  note(object: KubeObject | undefined, type: 'Normal' | 'Warning', reason: string, message: string): void;
  /** Requests another round soon, because there is more to do. */
  again: () => void;
}

export const slicesOf = ({ options }: RoundContext): TimeSlicer => new TimeSlicer(options.clock, TURN_OBJECTS_MAX);

export interface Shared extends Opened {
  view: StoreView;
  /** The records with their pending edits applied, which their owner clusters have not applied yet. */
  current: Map<ObjectKey, ObjectRecord>;
  placements: Map<ObjectKey, PlacementRecord>;
  members: Member[];
  /** The status that each cluster reports for its shares. */
  reported: Map<ClusterName, Map<ObjectKey, ShareRecord>>;
}

export class SharedReader {
  readonly #context: RoundContext;
  readonly #members = new Steady<Member[]>(deepEqual);
  readonly #current = new WeakMap<ObjectRecord, ObjectRecord>();

  constructor(context: RoundContext) {
    this.#context = context;
  }

  async read(view: StoreView, hearing: Hearing): Promise<Shared> {
    const slices = slicesOf(this.#context);
    const { envelope } = this.#context;
    const stored = objectRecords(view);
    const placements = placementRecords(view);
    const members = this.#members.of(plannedMembers(this.#clusters(view), hearing, sharedTaints(view)));
    const reported: Shared['reported'] = new Map();
    for (const { name } of members) {
      const shares = shareRecords(view, name);
      reported.set(name, shares);
      if (slices.isOver(shares.size)) await slices.next();
    }
    const { records, unproven } = await envelope.open({ records: stored, placements, members }, slices);
    const current = new Map([...records].map(([key, record]) => [key, this.#inForce(record)]));
    return { view, records, unproven, current, placements, members, reported };
  }

  /** The member clusters, including the labels that users have given them. */
  #clusters(view: StoreView): ClusterView[] {
    const changes = labelChanges(view);
    return this.#context.federation
      .members()
      .map((one) => ({ ...one, labels: labelled(one.labels, changes.get(one.name)) }));
  }

  #inForce(record: ObjectRecord): ObjectRecord {
    if (record.edits === undefined) return record;
    let current = this.#current.get(record);
    if (current === undefined) this.#current.set(record, (current = inForce(record)));
    return current;
  }
}

export function reportedSharesOf({ reported }: Shared, key: ObjectKey): Map<ClusterName, ShareRecord> {
  const found = new Map<ClusterName, ShareRecord>();
  for (const [cluster, shares] of reported) {
    const share = shares.get(key);
    if (share !== undefined) found.set(cluster, share);
  }
  return found;
}
