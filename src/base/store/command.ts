/**
 * The commands of the store. They are the format of the replicated log, so they are few and versioned. A value is
 * opaque bytes with one gap: when the store applies a put, it inserts the write's revision in decimal between `head`
 * and `tail`, because the revision is not known earlier.
 */

export type StoreKey = string;
/** The caller that grants a lease chooses its id, unique among all leases; 1 to LEASE_ID_LENGTH_MAX characters. */
export type LeaseId = string;

export type TransactionCondition =
  | { type: 'modRevision'; key: StoreKey; revision: number }
  | { type: 'exists'; key: StoreKey }
  | { type: 'absent'; key: StoreKey }
  /** Fences off a former leader: true only if the log entry that contains this transaction has the given term. */
  | { type: 'entryTerm'; term: number }
  /**
   * Command version 2. True if the lease exists and was last granted or renewed by the log entry at `index`, that is,
   * it has not been renewed since.
   */
  | { type: 'leaseRenewed'; lease: LeaseId; index: number };

export type StoreOperation =
  /**
   * Writes a key. With `lease` (command version 2), the key is deleted together with that lease, which must exist. A
   * put without `lease` detaches the key from any earlier lease.
   */
  | { type: 'put'; key: StoreKey; head: Uint8Array; tail: Uint8Array; lease?: LeaseId }
  /** Deletes a key. Watchers receive its last value, with the deletion's revision inserted as the value's revision. */
  | { type: 'delete'; key: StoreKey }
  /** Delete at most `limit` keys in [from, to), in key order. */
  | { type: 'deleteRange'; from: StoreKey; to: StoreKey; limit: number }
  /**
   * Adds `delta` to a counter. The transaction fails if the sum would leave [0, max]. Counters have no revision
   * history.
   */
  | { type: 'addBounded'; key: StoreKey; delta: number; max: number }
  /** Creates a lease (command version 2). Fails if the lease already exists or a limit in leases.ts is reached. */
  | { type: 'grantLease'; lease: LeaseId; ttlMs: number }
  /** Renews a lease (command version 2). Fails with "not found" if the lease does not exist. */
  | { type: 'keepAlive'; lease: LeaseId }
  /** Deletes a lease and its attached keys, in key order (command version 2). Fails if the lease does not exist. */
  | { type: 'revokeLease'; lease: LeaseId };

/**
 * An atomic transaction: if all conditions hold, all operations are applied; otherwise none is. Each key that is put or
 * deleted consumes one revision.
 */
export type Transaction = { conditions: TransactionCondition[]; operations: StoreOperation[] };

export type TransactionResult =
  | {
      ok: true;
      /**
       * The revision written by each operation, in order. For deleteRange and revokeLease it is the revision of the
       * last deleted key, or 0 if none was deleted. It is 0 for operations that write no key.
       */
      revisions: number[];
      /** The number of keys that each deleteRange and revokeLease has deleted, in order. */
      deleted: number[];
    }
  | {
      ok: false;
      /**
       * The first condition that was false, or the operation that failed (such as deleting a missing key or exceeding a
       * counter's bound).
       */
      failed: { type: 'condition'; index: number } | { type: 'operation'; index: number };
      /** The modRevision of the key concerned when the transaction was evaluated; 0 when the key was absent. */
      actualRevision: number;
    };

/**
 * A group of independent transactions from one proposer, each with its own result. A retry uses the same (session,
 * sequence) and receives the outcome of the first attempt (Raft §8).
 */
export type TransactionBatchItem = { session: string; sequence: number; transactions: Transaction[] };

/** The store command that one Raft log entry contains. */
export type StoreCommand =
  /**
   * A batch of transactions. Its version is 2 if a transaction uses a feature that version 1 lacks
   * (`commandVersionNeeded`).
   */
  | { version: StoreCommandVersion; type: 'batch'; items: TransactionBatchItem[] }
  | { version: 1; type: 'openSession'; session: string }
  | { version: 1; type: 'compact'; revision: number }
  /**
   * Sets the cluster's command version to `to`. A downgrade is allowed only if no state of a higher version remains.
   */
  | { version: 2; type: 'setVersion'; to: number }
  /**
   * Makes every replica record a hash of its state at this entry, for comparison. With `deep`, all bytes are hashed in
   * addition to the running hash.
   */
  | { version: 2; type: 'checkpoint'; deep: boolean };

/**
 * The version of the command format. Each release supports a range of versions, and a cluster uses a version that all
 * its members support (`Store.commandVersion`).
 */
export type StoreCommandVersion = 1 | 2 | 3;

/**
 * A marker key that exists while the store may contain encrypted values. Releases below command version 3 cannot read
 * such values, so the version cannot be lowered below 3 until this key is deleted.
 */
export const ENCRYPTION_MARKER_KEY: StoreKey = '/kontiki/sealed';

/** The store key that records which cluster key encrypts the private keys in the store (cluster/own-key.ts). */
export const CLUSTER_KEY_STORE_KEY: StoreKey = '/kontiki/cluster-key';

/**
 * The outcome of a batch item. `unknown` means that the item was not executed, because its sequence number is older
 * than the session's window or the session does not exist.
 */
export type BatchItemOutcome = { type: 'done'; results: TransactionResult[] } | { type: 'unknown' };

/**
 * A stored value, with its revision already inserted. `revisionAt` and `revisionLength` locate the revision's digits
 * inside `bytes`.
 */
export type StoredValue = {
  bytes: Uint8Array;
  revisionAt: number;
  revisionLength: number;
  modRevision: number;
  createRevision: number;
  /**
   * Information about an encrypted value that is available without decrypting it; absent for plain values. Reading
   * `bytes` of an encrypted value decrypts it.
   */
  readonly outline?: EncryptedValueSummary;
};

export interface EncryptedValueSummary {
  byteLength: number;
  /**
   * The object fields that list requests most often filter by. Undefined if the value is not an object in the usual
   * form.
   */
  members: object | undefined;
}

/** Returns the byte length of a value without decrypting it. */
export const storedValueByteLength = (value: StoredValue): number => value.outline?.byteLength ?? value.bytes.length;

/** The estimated memory overhead per key, for its objects and pointers. */
const KEY_OVERHEAD_BYTES = 256;

/** Returns how many bytes a key with a value of this length adds to the size of the store's state. */
export const storeEntrySizeBytes = (key: StoreKey, valueBytes: number): number =>
  key.length + valueBytes + KEY_OVERHEAD_BYTES;

export type StoreEvent =
  | { type: 'put'; key: StoreKey; revision: number; value: StoredValue; previous: StoredValue | undefined }
  /** A deletion. `value` is the key's last value, with the deletion's revision inserted as its revision. */
  | { type: 'delete'; key: StoreKey; revision: number; value: StoredValue; previous: StoredValue };

/** The interface through which all writes enter the cluster. Only voters and standbys (Raft learners) have one. */
export interface Proposer {
  /**
   * Replicate independent transactions as one batch item and wait until this node has applied it.
   * Retries under one (session, sequence) across leader changes until the deadline.
   * @throws REPLICA_OVERLOADED (queue full; not proposed), REPLICA_NO_LEADER (deadline passed and it was
   * certainly not proposed), REPLICA_OUTCOME_UNKNOWN (it may or may not happen), REPLICA_TOO_LARGE.
   */
  propose(transactions: Transaction[], options: { deadlineMs: number }): Promise<TransactionResult[]>;
}
