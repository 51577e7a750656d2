/** What the parts of a round share: how they read the records of the federation, once for each round, and how they speak to people. */
import { deepEqual, type KubeObject } from '#src/api/object.ts';
import type { Federation } from '#src/federation/federation.ts';
import type { ClusterName, ClusterView } from '#src/federation/own-records.ts';
import { Slices } from '#src/base/slices.ts';
import type { StoreView, Condition, Operation, Transaction } from '#src/base/store/command.ts';
import type { Member } from '../placement/member.ts';
import type { Acceptance } from './acceptance.ts';
import { labelChanges, labelled, sharedTaints, plannedMembers, type Hearing } from './cluster-labels.ts';
import { inForce } from './edit-log.ts';
import type { Envelope, Opened } from './envelope.ts';
import type { LocalObjects } from './local-objects.ts';
import {
  objectRecords,
  placementRecords,
  shareRecords,
  type ObjectKey,
  type ObjectRecord,
  type PlacementRecord,
  type ShareRecord,
  Steady,
} from './records.ts';
import { isApiError } from '#src/api/api-error.ts';
import type { Log } from '#src/base/ports/clock.ts';
import { isFault, messageOf } from '#src/base/fault.ts';
import { DEADLINE_MS, putRecord } from '#src/cluster/record-data.ts';
import type { CacheSetup } from '#src/client/cache.ts';
import type { Crypto } from '#src/base/ports/crypto.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';

const OBJECT_WAITS: ExpiringProblemKind = {
  part: 'federation',
  effect: 'That object does not reach its desired state in this cluster.',
  afterMs: 30_000,
  expiresMs: 60_000,
  needsLeader: true,
};

/** Objects that are looked at in one turn of the event loop, at most. */
const TURN_OBJECTS_MAX = 500;

export interface WorkloadsOptions extends CacheSetup {
  /** The term in which this node leads its cluster; undefined at its end. */
  term: () => number | undefined;
  /** Signs what is spread, and encrypts Secrets. */
  crypto: Crypto;
  /** The kinds that a cluster gets with the federation. */
  definitions: () => Promise<KubeObject[]>;
  /** A cluster that is silent for so long loses its replicas to the others. */
  graceMs: () => number;
}

export interface Desk {
  options: WorkloadsOptions;
  federation: Federation;
  local: LocalObjects;
  troubles: Troubles;
  envelope: Envelope;
  acceptance: Acceptance;
  /** An Event of the object. */
  note(object: KubeObject | undefined, type: 'Normal' | 'Warning', reason: string, message: string): void;
  /** There is more to do: the next round comes soon. */
  again: () => void;
}

export const slicesOf = ({ options }: Desk): Slices => new Slices(options.clock, TURN_OBJECTS_MAX);

export interface Shared extends Opened {
  view: StoreView;
  /** The records with the changes that their homes have not taken over yet. */
  current: Map<ObjectKey, ObjectRecord>;
  placements: Map<ObjectKey, PlacementRecord>;
  members: Member[];
  /** What each cluster tells of its shares. */
  told: Map<ClusterName, Map<ObjectKey, ShareRecord>>;
}

export class SharedReader {
  readonly #desk: Desk;
  readonly #members = new Steady<Member[]>(deepEqual);
  readonly #current = new WeakMap<ObjectRecord, ObjectRecord>();

  constructor(desk: Desk) {
    this.#desk = desk;
  }

  async read(view: StoreView, hearing: Hearing): Promise<Shared> {
    const slices = slicesOf(this.#desk);
    const { envelope } = this.#desk;
    const stored = objectRecords(view);
    const placements = placementRecords(view);
    const members = this.#members.of(plannedMembers(this.#clusters(view), hearing, sharedTaints(view)));
    const told: Shared['told'] = new Map();
    for (const { name } of members) {
      const shares = shareRecords(view, name);
      told.set(name, shares);
      if (slices.isOver(shares.size)) await slices.next();
    }
    const { records, unproven } = await envelope.open({ records: stored, placements, members }, slices);
    const current = new Map([...records].map(([key, record]) => [key, this.#inForce(record)]));
    return { view, records, unproven, current, placements, members, told };
  }

  /** With the labels that people have given them. */
  #clusters(view: StoreView): ClusterView[] {
    const changes = labelChanges(view);
    return this.#desk.federation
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

export function toldOf({ told }: Shared, key: ObjectKey): Map<ClusterName, ShareRecord> {
  const found = new Map<ClusterName, ShareRecord>();
  for (const [cluster, shares] of told) {
    const share = shares.get(key);
    if (share !== undefined) found.set(cluster, share);
  }
  return found;
}

/** What goes wrong with single objects in the rounds of a leader: it does not hold up the others, is tried again, and is logged once. */
export class Troubles {
  readonly #log: Log;
  readonly #isLeading: () => boolean;
  #before: ReadonlyMap<string, string> = new Map();
  #now = new Map<string, string>();
  #isOver = false;

  constructor(log: Log, isLeading: () => boolean) {
    this.#log = log;
    this.#isLeading = isLeading;
  }

  beginRound(): void {
    this.#before = this.#now;
    this.#now = new Map();
  }

  /** A round that is under way does nothing more. */
  stop(): void {
    this.#isOver = true;
  }

  /** Does the work for one object. Throws what concerns all of them. */
  async apart(what: string, key: string, work: () => unknown): Promise<void> {
    try {
      await this.attempt(work);
    } catch (error) {
      if (!this.isOfOne(error)) throw error;
      const why = messageOf(error);
      this.#now.set(`${what} ${key}`, why);
      this.#log.problems.failed(OBJECT_WAITS, why, key);
      if (this.#before.get(`${what} ${key}`) === why) return;
      this.#log.warn('an object of the federation waits', { object: key, what, why });
    }
  }

  async attempt<T>(work: () => T): Promise<Awaited<T>> {
    if (this.#isOver) throw new Error('this node does not speak for its cluster any more');
    return await work();
  }

  /** Without a leader or a majority there is no use in trying the next object. */
  isOfOne(error: unknown): boolean {
    if (this.#isOver || !this.#isLeading()) return false;
    if (isApiError(error)) return error.status !== 503 && error.status !== 504;
    return !isFault(error) || error.retry === 'never';
  }
}

/** Of one proposal. A record that is larger has one of its own. */
const WRITES_MAX = 500;
const BYTES_MAX = 512 * 1024;

/** Changes of the shared state that a round wants, written in a few batches. A record that somebody else has changed is left to the next round. */
export class SharedWrites {
  readonly #federation: Federation;
  readonly #view: StoreView;
  readonly #revision: number;
  readonly #transactions: Transaction[] = [];
  /** Somebody has written a record while the change of it was worked out. */
  #isOutrun = false;

  /** Is made before the records are read from which the changes are worked out. The view goes on with the state. */
  constructor(federation: Federation, view: StoreView) {
    this.#federation = federation;
    this.#view = view;
    this.#revision = view.revision;
  }

  put(key: string, record: object, ...conditions: Condition[]): void {
    this.#add(key, conditions, putRecord(key, record));
  }

  remove(key: string, ...conditions: Condition[]): void {
    this.#add(key, conditions, { type: 'delete', key });
  }

  #add(key: string, conditions: Condition[], operation: Operation): void {
    const value = this.#view.get(key);
    const isNewer = value === undefined ? this.#wasThere(key) : value.modRevision > this.#revision;
    if (isNewer) {
      this.#isOutrun = true;
      return;
    }
    const unchanged: Condition =
      value === undefined ? { type: 'absent', key } : { type: 'modRevision', key, revision: value.modRevision };
    this.#transactions.push({ conditions: [...conditions, unchanged], operations: [operation] });
  }

  #wasThere(key: string): boolean {
    if (this.#view.revision === this.#revision) return false;
    try {
      return this.#view.getAt(key, this.#revision) !== undefined;
    } catch (error) {
      if (isFault(error, 'STORE_COMPACTED')) return true;
      throw error;
    }
  }

  /** Returns true when all was written. Faults: those of the proposer; one record that is too large does not keep back the others. */
  async send(): Promise<boolean> {
    let isWhole = !this.#isOutrun;
    let tooLarge: unknown;
    for (const batch of batchesOf(this.#transactions)) {
      try {
        const results = await this.#federation.proposer.propose(batch, { deadlineMs: DEADLINE_MS });
        isWhole &&= results.every(({ ok }) => ok);
      } catch (error) {
        if (batch.length > 1 || !isFault(error, 'REPLICA_TOO_LARGE')) throw error;
        tooLarge = error;
      }
    }
    if (tooLarge !== undefined) throw tooLarge;
    return isWhole;
  }
}

function batchesOf(transactions: Transaction[]): Transaction[][] {
  const batches: Transaction[][] = [];
  let bytes = 0;
  for (const one of transactions) {
    const size = one.operations.reduce((sum, put) => sum + (put.type === 'put' ? put.head.length : 0), 0);
    const batch = batches.at(-1);
    if (batch === undefined || batch.length >= WRITES_MAX || bytes + size > BYTES_MAX) {
      batches.push([one]);
      bytes = size;
    } else {
      batch.push(one);
      bytes += size;
    }
  }
  return batches;
}
