/**
 * The only path between the reconciliation rounds and the shared records of objects. Outgoing records are signed, and
 * encrypted if they are Secrets. Incoming records reach the rounds only with a verified author, and only with the edits
 * of clusters that may have a copy.
 *
 * The federation's leader can write any record, so each cluster verifies this for itself, against the certificates that
 * it has pinned. Otherwise a compromised leader could forge an object in another cluster's name and have it run
 * everywhere. A record that fails verification is not the same as a deleted one: it is reported as `UnverifiedObjectRecord`, and
 * existing copies stay unchanged, so that a damaged record cannot take a workload down.
 * Read next: audience.ts (which clusters may have an object), sealed-secrets.ts, known-clusters.ts (clusters that do
 * not sign yet).
 */
import type { KubeObject } from '#src/api/object.ts';
import { isRecord } from '#src/base/is-record.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Random } from '#src/base/ports/random.ts';
import type { Crypto } from '#src/base/ports/crypto.ts';
import type { TimeSlicer } from '#src/base/slices.ts';
import type { StoreView } from '#src/base/store/view.ts';
import type { Federation } from '#src/federation/federation.ts';
import { clusterOfAuthorId, type ClusterAuthorId } from '#src/federation/identities.ts';
import type { ClusterName } from '#src/federation/shared-records.ts';
import type { PlacementCluster } from '../placement/member.ts';
import { policyAdmitsCluster, type KnownFederationMembers, type PropagationAudience } from './audience.ts';
import { isPlacedInCluster } from './copies.ts';
import type { LocalClusterWriter } from './default-access.ts';
import {
  readEditAuthorship,
  withEditAuthorship,
  withoutEditAuthorship,
  addClusterEditToPropagatedRecord,
} from './edit-log.ts';
import type { CopyEditToReport } from './edits.ts';
import { SecretKeyExchange } from './key-exchange.ts';
import { KnownClusters } from './known-clusters.ts';
import {
  type ClusterPlacementRecord,
  type PropagatedObjectKey,
  propagatedObjectKeyOf,
  type PropagatedObjectRecord,
  type StoredPropagatedObject,
} from './records.ts';
import {
  secretKeyHoldersOf,
  SecretRecordCipher,
  unencryptedPartOfSecret,
  type SecretEncryptionKey,
} from './sealed-secrets.ts';
import { LegacySecretKeys } from './secret-keys.ts';
import { ClusterSignatures, type SignedStatement } from './signatures.ts';

/** The number of records that are verified concurrently. Some of them have to wait for another cluster. */
const BATCH_RECORDS = 8;

/** A record that failed verification. It is treated as absent, except that nothing is deleted because of it. */
export interface UnverifiedObjectRecord {
  /** The owner cluster that the record claims. */
  home: ClusterName;
  why: string;
}

export interface VerifiedObjectRecords {
  records: Map<PropagatedObjectKey, PropagatedObjectRecord>;
  unproven: Map<PropagatedObjectKey, UnverifiedObjectRecord>;
}

export interface RawFederationRecords {
  records: ReadonlyMap<PropagatedObjectKey, StoredPropagatedObject>;
  placements: ReadonlyMap<PropagatedObjectKey, ClusterPlacementRecord>;
  members: readonly PlacementCluster[];
}

/** The results of verifying a record, apart from its content. */
export interface ObjectRecordVerification {
  /** The signed audience; undefined if an earlier release wrote the record. */
  audience: PropagationAudience | undefined;
  /** The reasons why edits were rejected. */
  rejected: string[];
  /** True if an edit names an author whose certificate is not known yet. */
  isUndecided: boolean;
}

interface Reading extends ObjectRecordVerification {
  stored: StoredPropagatedObject;
  record: PropagatedObjectRecord;
  /** The shared record including its rejected edits, which the owner cluster may still be able to verify. */
  whole: PropagatedObjectRecord;
  key?: SecretEncryptionKey;
}

export class FederationRecordEnvelope {
  readonly known: KnownFederationMembers;
  readonly #federation: Federation;
  readonly #signatures: ClusterSignatures;
  readonly #clusters: KnownClusters;
  readonly #secrets: SecretRecordCipher;
  readonly #earlier = new LegacySecretKeys();
  readonly #exchange: SecretKeyExchange;
  /** Records with a verified author, still encrypted and with all edits. */
  readonly #verified = new WeakMap<StoredPropagatedObject, PropagatedObjectRecord>();
  /** The cached verification results that can no longer change. */
  readonly #final = new WeakMap<StoredPropagatedObject, Reading>();
  readonly #readings = new WeakMap<PropagatedObjectRecord, Reading>();

  constructor(options: { crypto: Crypto; clock: Clock; random: Random }, federation: Federation) {
    const { crypto, clock } = options;
    const signatures = new ClusterSignatures(crypto, federation);
    const clusters = new KnownClusters(clock, federation, signatures);
    this.#federation = federation;
    this.#signatures = signatures;
    this.#clusters = clusters;
    this.#secrets = new SecretRecordCipher(options, signatures);
    this.#exchange = new SecretKeyExchange({
      clock,
      federation,
      signatures,
      secrets: this.#secrets,
      earlier: this.#earlier,
      isSigned: (key, stored) => this.#isSigned(key, stored),
    });
    this.known = {
      authorOf: (cluster) => signatures.authorOf(cluster),
      isStranger: (cluster) => clusters.isStranger(cluster),
      isEarlier: (cluster) => clusters.isEarlier(cluster),
    };
  }

  /** Whether everything that this cluster has written is signed; undefined if that is not known yet. */
  get signs(): boolean | undefined {
    const { hasUnsigned } = this.#earlier;
    return hasUnsigned === undefined ? undefined : !hasUnsigned;
  }

  get author(): ClusterAuthorId {
    return this.#signatures.authorOf(this.#federation.self) ?? '';
  }

  /**
   * Updates certificates and keys before each reconciliation round. Returns true if another cluster has released a
   * Secret's key.
   */
  async prepare(
    view: StoreView,
    writer: LocalClusterWriter,
    writes: { put(key: string, record: object): void },
  ): Promise<boolean> {
    this.#signatures.refresh();
    await this.#earlier.load(writer);
    await this.#clusters.learn(view, writer);
    if (this.signs === true) await this.#clusters.announce(view, writes);
    return await this.#exchange.fetchEarlier(writer);
  }

  /**
   * Marks this cluster's upgrade to signed records as complete, and returns true, if all of its shared records are
   * signed. The given records must be up to date.
   */
  async finishUpgrade({ records }: VerifiedObjectRecords, writer: LocalClusterWriter): Promise<boolean> {
    if (this.signs !== false) return false;
    const { self } = this.#federation;
    for (const record of records.values()) {
      if (record.home === self && this.originOf(record).audience === undefined) return false;
      if (record.heard?.[self] !== undefined && record.edits?.some((one) => readEditAuthorship(one) === undefined))
        return false;
    }
    await this.#earlier.retire(writer);
    return true;
  }

  // ── in ────────────────────────────────────────────────────────────────────

  async open(state: RawFederationRecords, slices: TimeSlicer): Promise<VerifiedObjectRecords> {
    this.#signatures.refresh();
    this.#exchange.keep(state.records);
    const found = new Map<PropagatedObjectKey, Reading | string>();
    const due = [...state.records].filter(([, stored]) => !this.#final.has(stored));
    for (let at = 0; at < due.length; at += BATCH_RECORDS) {
      const lot = due.slice(at, at + BATCH_RECORDS).map(async ([key, stored]) => {
        // Errors are caught per shared record, because other clusters can write arbitrary content.
        found.set(key, await this.#read(key, stored, state).catch((error: unknown) => errorMessageOf(error)));
      });
      await Promise.all(lot);
      if (slices.isOver(lot.length)) await slices.next();
    }
    const opened: VerifiedObjectRecords = { records: new Map(), unproven: new Map() };
    for (const [key, stored] of state.records) {
      const reading = found.get(key) ?? this.#final.get(stored)!;
      if (typeof reading === 'string') opened.unproven.set(key, { home: stored.home, why: reading });
      else opened.records.set(key, reading.record);
    }
    return opened;
  }

  /** The verification results of a record that `open` has returned. */
  originOf(record: PropagatedObjectRecord): ObjectRecordVerification {
    return this.#readings.get(record)!;
  }

  /** Verifies and decrypts one record. Returns a string with the reason if the record is rejected. */
  async #read(
    objectKey: PropagatedObjectKey,
    stored: StoredPropagatedObject,
    state: RawFederationRecords,
  ): Promise<Reading | string> {
    const proven = this.#verified.get(stored) ?? (await this.#verify(objectKey, stored));
    if (typeof proven === 'string') return proven;
    const audience = audienceIn(stored);
    let whole = proven;
    let key: SecretEncryptionKey | undefined;
    if (stored.sealed !== undefined) {
      const placement = state.placements.get(objectKey);
      key = await this.#exchange.keyFor(objectKey, stored, {
        isPlacedHere: placement !== undefined && isPlacedInCluster(placement, this.#federation.self),
        fits: (one) => this.#decrypt(objectKey, stored, one) !== undefined,
      });
      whole = (key && this.#decrypt(objectKey, stored, key)) ?? proven;
    }
    const { edits: all, ...rest } = whole;
    const { edits, ...verdict } = await this.#verifyEdits(objectKey, whole, { audience, members: state.members });
    const isComplete = edits.length === (all?.length ?? 0);
    const record = isComplete ? whole : { ...rest, ...(edits.length > 0 && { edits }) };
    const reading = { stored, record, whole, audience, ...verdict, ...(key && { key }) };
    this.#readings.set(record, reading);
    if (isComplete && (record.sealed === undefined || record.isWithheld === true)) this.#final.set(stored, reading);
    return reading;
  }

  async #verify(key: PropagatedObjectKey, stored: StoredPropagatedObject): Promise<PropagatedObjectRecord | string> {
    const { signature, sites, access, isWithheld: _local, ...record } = stored;
    const { home, sealed } = record;
    if (!isWellFormed(stored)) return 'it is damaged';
    if (signature !== undefined) {
      if (!(await this.#isSigned(key, stored))) return `its signature is not that of cluster ${home}`;
    } else if (sites !== undefined || access !== undefined || !(await this.#mayBeUnsigned(home))) {
      return `cluster ${home} has not signed it`;
    }
    const { edits: _edits, refused: _refused, ...outside } = record;
    const proven: PropagatedObjectRecord =
      sealed === undefined
        ? record
        : {
            ...outside,
            object: unencryptedPartOfSecret(record.object),
            ...(this.#exchange.isWithheld(stored) && { isWithheld: true }),
          };
    this.#verified.set(stored, proven);
    return proven;
  }

  async #isSigned(key: PropagatedObjectKey, stored: StoredPropagatedObject): Promise<boolean> {
    // A Secret's name is signed only as part of its record key, so the two must match.
    if (stored.sealed !== undefined && (stored.access === undefined || propagatedObjectKeyOf(stored.object) !== key))
      return false;
    return await this.#signatures.verify(stored.home, objectRecordSigningPayload(key, stored), stored.signature);
  }

  async #mayBeUnsigned(cluster: ClusterName): Promise<boolean> {
    return cluster === this.#federation.self ? this.signs === false : await this.#clusters.mayBeUnsigned(cluster);
  }

  /**
   * Decrypts a Secret's shared record. Returns undefined if the key is wrong, or if the content is not what the owner
   * cluster signed; the owner cluster then writes the record again.
   */
  #decrypt(
    objectKey: PropagatedObjectKey,
    stored: StoredPropagatedObject,
    key: SecretEncryptionKey,
  ): PropagatedObjectRecord | undefined {
    try {
      const record = this.#secrets.open(objectKey, this.#verified.get(stored)!, key);
      const isIntact = stored.access === undefined || this.#secrets.digestOf(record, key) === stored.access.digest;
      return isIntact && isWellFormed(record) ? record : undefined;
    } catch {
      return undefined;
    }
  }

  async #verifyEdits(
    key: PropagatedObjectKey,
    record: PropagatedObjectRecord,
    { audience, members }: { audience: PropagationAudience | undefined; members: readonly PlacementCluster[] },
  ): Promise<Pick<ObjectRecordVerification, 'rejected' | 'isUndecided'> & { edits: object[] }> {
    const { edits = [] } = record;
    const verdict = { edits: [] as object[], rejected: [] as string[], isUndecided: false };
    // An owner cluster that runs an earlier release applies edits from any cluster.
    if (audience === undefined || edits.length === 0) return { ...verdict, edits };
    const editors = members
      .filter(
        (one) => audience.sites.includes(one.name) || policyAdmitsCluster(record, one, this.known.isStranger(one.name)),
      )
      .map(({ name }) => name)
      .filter((name) => name !== record.home);
    for (const edit of edits) {
      const stamp = readEditAuthorship(edit);
      verdict.isUndecided ||= stamp !== undefined && this.#signatures.isArriving(clusterOfAuthorId(stamp.author));
      const why = await this.#whyRejected(key, record, edit, editors);
      if (why === undefined) verdict.edits.push(edit);
      else verdict.rejected.push(why);
    }
    return verdict;
  }

  async #whyRejected(
    key: PropagatedObjectKey,
    record: PropagatedObjectRecord,
    edit: object,
    editors: ClusterName[],
  ): Promise<string | undefined> {
    const stamp = readEditAuthorship(edit);
    if (stamp === undefined) {
      const may = await Promise.all(editors.map((name) => this.#mayBeUnsigned(name)));
      return may.includes(true) ? undefined : 'no cluster has signed it';
    }
    const cluster = clusterOfAuthorId(stamp.author);
    const statement = editSigningPayload(key, record, withoutEditAuthorship(edit), stamp);
    const isAuthor = this.#signatures.authorOf(cluster) === stamp.author;
    if (!isAuthor || !(await this.#signatures.verify(cluster, statement, stamp.signature)))
      return 'its signature is not that of a cluster of the federation';
    return editors.includes(cluster) ? undefined : `the policy does not let the object run in cluster ${cluster}`;
  }

  // ── out ───────────────────────────────────────────────────────────────────

  /** Signs a record of this cluster for the shared state, and encrypts it if it is a Secret. */
  async close(
    key: PropagatedObjectKey,
    record: PropagatedObjectRecord,
    { sites, keys }: PropagationAudience,
  ): Promise<StoredPropagatedObject> {
    const stored = { ...(keys === undefined ? record : this.#secrets.sealAnew(key, record, keys)), sites };
    return { ...stored, signature: await this.#signatures.sign(objectRecordSigningPayload(key, stored)) };
  }

  /**
   * Adds this cluster's signed edit to another cluster's record, and returns its stored form. `record` is a decrypted
   * record that `open` has returned.
   */
  async report(
    objectKey: PropagatedObjectKey,
    record: PropagatedObjectRecord,
    { change, id }: CopyEditToReport,
  ): Promise<StoredPropagatedObject> {
    const { stored, whole, key } = this.#readings.get(record)!;
    const stamp = { author: this.author, id };
    const signature = change && (await this.#signatures.sign(editSigningPayload(objectKey, record, change, stamp)));
    const next = addClusterEditToPropagatedRecord(
      whole,
      stamp,
      change && withEditAuthorship(change, { ...stamp, signature: signature! }),
    );
    const { heard = {}, edits } = next;
    if (key === undefined) return { ...stored, heard, ...(edits && { edits }) };
    const { sealed } = this.#secrets.seal(objectKey, next, key, stored.access?.hidesOverrides === true);
    return { ...stored, heard, sealed: sealed! };
  }
}

const audienceIn = ({ sites, access }: StoredPropagatedObject): PropagationAudience | undefined =>
  sites && { sites, ...(access && { keys: secretKeyHoldersOf(access) }) };

/**
 * The fields that the owner's signature does not cover: other clusters write `edits` and `heard`, and the store writes
 * `revision`.
 */
const UNSIGNED = ['edits', 'heard', 'signature', 'revision'];
/** For a Secret the content is not signed directly either; `access.digest` covers it. */
const UNSIGNED_OF_SECRETS = [...UNSIGNED, 'sealed', 'object', 'overrides'];

export function objectRecordSigningPayload(key: PropagatedObjectKey, stored: StoredPropagatedObject): SignedStatement {
  const unsigned = stored.sealed === undefined ? UNSIGNED : UNSIGNED_OF_SECRETS;
  const fields = Object.entries(stored).filter(([name, value]) => value !== undefined && !unsigned.includes(name));
  return ['object', key, stored.sealed?.key ?? null, fields.toSorted(([a], [b]) => (a < b ? -1 : 1))];
}

export const editSigningPayload = (
  key: PropagatedObjectKey,
  { uid }: PropagatedObjectRecord,
  patch: object,
  { author, id }: { author: ClusterAuthorId; id: string },
): SignedStatement => ['edit', key, uid, author, id, patch];

function isWellFormed({ home, object, overrides, edits = [], heard = {}, sealed }: PropagatedObjectRecord): boolean {
  const { apiVersion, kind, metadata } = (isRecord(object) ? object : {}) as KubeObject;
  const texts = [home, apiVersion, kind, ...(sealed === undefined ? [] : [sealed.key, sealed.text])];
  return (
    texts.every((text) => typeof text === 'string') &&
    [metadata, heard].every(isRecord) &&
    [overrides, edits].every((list) => Array.isArray(list) && list.every(isRecord))
  );
}
