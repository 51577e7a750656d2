/**
 * The commands of the store. They are the format of the replicated log, so there are few forms, and they have versions. Values are opaque
 * bytes with one gap: when the store applies a put it writes the decimal revision of the write between `head` and `tail`, since only then
 * is it known.
 */

export type Key = string;
/** The caller that grants a lease chooses its id, unique among all leases; 1 to LEASE_ID_LENGTH_MAX characters. */
export type LeaseId = string;

export type Condition =
  | { type: 'modRevision'; key: Key; revision: number }
  | { type: 'exists'; key: Key }
  | { type: 'absent'; key: Key }
  /** The fence of a former leader: holds when the entry with this transaction is of this term. */
  | { type: 'entryTerm'; term: number }
  /** Version 2. Holds when the lease exists and was last granted or kept alive by the entry of this index: nobody was faster. */
  | { type: 'leaseRenewed'; lease: LeaseId; index: number };

export type Operation =
  /** `lease` (version 2): the key is deleted with that lease, which must be there. Without one a put ends an older attachment. */
  | { type: 'put'; key: Key; head: Uint8Array; tail: Uint8Array; lease?: LeaseId }
  /** Watches get the last value, with the revision of the deletion in its gap. */
  | { type: 'delete'; key: Key }
  /** Delete at most `limit` keys in [from, to), in key order. */
  | { type: 'deleteRange'; from: Key; to: Key; limit: number }
  /** counter += delta; the transaction fails when the sum would leave [0, max]. Counters have no history. */
  | { type: 'addBounded'; key: Key; delta: number; max: number }
  /** Version 2. Fails when the lease already exists, or a bound of leases.ts is reached. */
  | { type: 'grantLease'; lease: LeaseId; ttlMs: number }
  /** Version 2. Fails ("not found") when there is no such lease. */
  | { type: 'keepAlive'; lease: LeaseId }
  /** Version 2. Deletes the attached keys, in key order. Fails when there is no such lease. */
  | { type: 'revokeLease'; lease: LeaseId };

/** Atomic: all conditions hold and all operations happen, or nothing does. Every put or deleted key costs one revision. */
export type Transaction = { conditions: Condition[]; operations: Operation[] };

export type TransactionResult =
  | {
      ok: true;
      /**
       * The revision of each operation that wrote, in order (deleteRange and revokeLease: that of the last deleted key, or 0 without one;
       * others: 0).
       */
      revisions: number[];
      /** The number of keys that each deleteRange and revokeLease has deleted, in order. */
      deleted: number[];
    }
  | {
      ok: false;
      /** The first condition that failed, or the operation that could not happen (delete of an absent key, bound). */
      failed: { type: 'condition'; index: number } | { type: 'operation'; index: number };
      /** The modRevision of the key concerned when the transaction was evaluated; 0 when the key was absent. */
      actualRevision: number;
    };

/**
 * Independent transactions of one proposer, each with its own result. Retries come under the same (session, sequence) and get the
 * first outcome (Raft §8).
 */
export type BatchItem = { session: string; sequence: number; transactions: Transaction[] };

/** One log entry. */
export type Command =
  /** Version 2 when a transaction uses something that version 1 does not have (`versionNeeded`). */
  | { version: CommandVersion; type: 'batch'; items: BatchItem[] }
  | { version: 1; type: 'openSession'; session: string }
  | { version: 1; type: 'compact'; revision: number }
  /** The cluster's command version becomes `to`: up, or down when no state of a higher version is left. */
  | { version: 2; type: 'setVersion'; to: number }
  /** Replicas note the hash of their state here, and compare it; `deep`: the hash of all bytes, not only the running one. */
  | { version: 2; type: 'checkpoint'; deep: boolean };

/** Every release knows a range of versions; a cluster uses one that all its members know (`Store.commandVersion`). */
export type CommandVersion = 1 | 2 | 3;

/**
 * This key exists while values may be stored encrypted, which programs below command version 3 cannot read: the version does not
 * go below 3 before it is deleted.
 */
export const SEALED_KEY: Key = '/kontiki/sealed';

/** Says which key of the cluster seals the private keys in the store (cluster/own-key.ts). */
export const OWN_KEY: Key = '/kontiki/cluster-key';

/** The outcome of a batch item. `unknown`: the sequence is below the window, or the session is not known; the item was not executed. */
export type Outcome = { type: 'done'; results: TransactionResult[] } | { type: 'unknown' };

/** A stored value as ready bytes. `revisionAt`/`revisionLength` locate the digits inside `bytes`. */
export type Value = {
  bytes: Uint8Array;
  revisionAt: number;
  revisionLength: number;
  modRevision: number;
  createRevision: number;
  /** Only an encrypted value has it: what is known without decrypting. Reading `bytes` of such a value decrypts it. */
  readonly outline?: Outline;
};

export interface Outline {
  byteLength: number;
  /** The members that lists select by most often; undefined when the value is no object in the usual form. */
  members: object | undefined;
}

/** The length of a value's bytes. It decrypts nothing. */
export const byteLengthOf = (value: Value): number => value.outline?.byteLength ?? value.bytes.length;

/** The objects and pointers that a key needs in memory. */
const KEY_OVERHEAD_BYTES = 256;

/** What a key with a value of this length adds to the size of the state. */
export const storedBytesOf = (key: Key, valueBytes: number): number => key.length + valueBytes + KEY_OVERHEAD_BYTES;

export type StoreEvent =
  | { type: 'put'; key: Key; revision: number; value: Value; previous: Value | undefined }
  /** `value` is the last value, with the deletion's revision in its gap. */
  | { type: 'delete'; key: Key; revision: number; value: Value; previous: Value };

/** The one way of writes into the cluster. Only voters and standbys have it. */
export interface Proposer {
  /**
   * Replicate independent transactions as one batch item and wait until this node has applied it.
   * Retries under one (session, sequence) across leader changes until the deadline.
   * Faults: REPLICA_OVERLOADED (queue full; not proposed), REPLICA_NO_LEADER (deadline passed and it was
   * certainly not proposed), REPLICA_OUTCOME_UNKNOWN (it may or may not happen), REPLICA_TOO_LARGE.
   */
  propose(transactions: Transaction[], options: { deadlineMs: number }): Promise<TransactionResult[]>;
}
