/** Evaluates and executes one transaction atomically. */
import { assertUnreachable } from '#src/base/errors.ts';
import type {
  LeaseId,
  StoreKey,
  StoreOperation,
  Transaction,
  TransactionCondition,
  TransactionResult,
} from '#src/base/store/command.ts';
import { mixNumberIntoHash, mixStringIntoHash } from './hash.ts';
import type { StoreState } from './state.ts';

/**
 * The maximum number of keys that one deleteRange deletes, whatever its limit. Its result has the count, so the caller
 * can continue.
 */
export const DELETE_RANGE_KEYS_MAX = 10_000;

/**
 * Executes a transaction from the log entry `entry`, and appends its events to the state's history.
 *
 * All conditions are checked first. The operations are then applied directly to the state, one by one, because a later
 * operation must see the effects of an earlier one. An operation can still fail, for example by deleting a missing key.
 * In that case everything that the transaction did is undone, including its revisions, counters and lease changes.
 * Otherwise a failed transaction would leave partial writes behind, and watchers would receive events for a write that
 * the caller was told had failed.
 */
export function executeTransaction(
  state: StoreState,
  transaction: Transaction,
  entry: AppliedEntryId,
): TransactionResult {
  const { conditions, operations } = transaction;
  for (let index = 0; index < conditions.length; index++) {
    const condition = conditions[index]!;
    if (holds(state, condition, entry)) continue;
    const actualRevision = 'key' in condition ? revisionOf(state, condition.key) : 0;
    return { ok: false, failed: { type: 'condition', index }, actualRevision };
  }
  const run = new Run(state, entry.index);
  for (let index = 0; index < operations.length; index++) {
    if (run.perform(operations[index]!)) continue;
    run.undo();
    return { ok: false, failed: { type: 'operation', index }, actualRevision: 0 };
  }
  run.finish();
  return { ok: true, revisions: run.revisions, deleted: run.deleted };
}

function holds(state: StoreState, condition: TransactionCondition, entry: AppliedEntryId): boolean {
  switch (condition.type) {
    case 'modRevision':
      return revisionOf(state, condition.key) === condition.revision;
    case 'exists':
      return revisionOf(state, condition.key) !== 0;
    case 'absent':
      return revisionOf(state, condition.key) === 0;
    case 'entryTerm':
      return condition.term === entry.term;
    case 'leaseRenewed':
      return state.leases.get(condition.lease)?.renewedAt === condition.index;
    default:
      return assertUnreachable(condition);
  }
}

/** Returns the modRevision of a key's live value, or 0 if the key does not exist. */
function revisionOf(state: StoreState, key: StoreKey): number {
  const latest = state.index.get(key)?.latest;
  return latest === undefined || latest.deleted ? 0 : latest.modRevision;
}

export type AppliedEntryId = { readonly index: number; readonly term: number };

/** A change to a lease: the function that undoes it, and the data to mix into the state hash. */
type LeaseChange = { undo: () => void; text: string; number: number };

class Run {
  #revisions: number[] | undefined;
  readonly deleted: number[] = [];
  readonly #state: StoreState;
  readonly #entryIndex: number;
  readonly #firstRevision: number;
  /** The counters before their changes, oldest first; undefined until one changes. */
  #counters: { key: StoreKey; before: number | undefined }[] | undefined;
  #leaseChanges: LeaseChange[] | undefined;

  constructor(state: StoreState, entryIndex: number) {
    this.#state = state;
    this.#entryIndex = entryIndex;
    this.#firstRevision = state.revision + 1;
  }

  get revisions(): number[] {
    return this.#revisions ?? [];
  }

  /** Applies one operation. Returns false if it fails. */
  perform(operation: StoreOperation): boolean {
    switch (operation.type) {
      case 'put':
        if (!this.#attach(operation.key, operation.lease)) return false;
        this.#wrote(this.#state.put(operation.key, operation.head, operation.tail).revision);
        return true;
      case 'delete':
        if (revisionOf(this.#state, operation.key) === 0) return false;
        this.#wrote(this.#delete(operation.key));
        return true;
      case 'deleteRange':
        this.#deleteRange(operation);
        return true;
      case 'addBounded':
        return this.#addBounded(operation);
      case 'grantLease':
        return this.#grant(operation);
      case 'keepAlive':
        return this.#keepAlive(operation.lease);
      case 'revokeLease':
        return this.#revoke(operation.lease);
      default:
        return assertUnreachable(operation);
    }
  }

  /**
   * Records an operation's revision. Most transactions write once, and an array that grows from empty allocates
   * seventeen slots.
   */
  #wrote(revision: number): void {
    if (this.#revisions === undefined) this.#revisions = [revision];
    else this.#revisions.push(revision);
  }

  finish(): void {
    const state = this.#state;
    state.seal(this.#firstRevision);
    for (const { key } of this.#counters ?? []) {
      state.hash = mixNumberIntoHash(mixStringIntoHash(state.hash, key), state.counters.get(key) ?? 0);
    }
    for (const { text, number } of this.#leaseChanges ?? []) {
      state.hash = mixNumberIntoHash(mixStringIntoHash(state.hash, text), number);
    }
  }

  undo(): void {
    while (this.#state.revision >= this.#firstRevision) this.#state.undo();
    for (const { undo } of (this.#leaseChanges ?? []).reverse()) undo();
    for (const { key, before } of (this.#counters ?? []).reverse()) {
      if (before === undefined) this.#state.counters.delete(key);
      else this.#state.counters.set(key, before);
    }
  }

  #deleteRange(operation: { from: StoreKey; to: StoreKey; limit: number }): void {
    const limit = Math.min(operation.limit, DELETE_RANGE_KEYS_MAX);
    const keys: StoreKey[] = [];
    if (limit > 0) {
      this.#state.index.scan(operation.from, operation.to, (record) => {
        if (!record.latest.deleted) keys.push(record.key);
        return keys.length < limit;
      });
    }
    let revision = 0;
    for (const key of keys) revision = this.#delete(key);
    this.#wrote(revision);
    this.deleted.push(keys.length);
  }

  #delete(key: StoreKey): number {
    this.#attach(key, undefined);
    return this.#state.delete(key).revision;
  }

  /** Attaches a key to a lease. Returns false if the lease does not exist or is full. */
  #attach(key: StoreKey, lease: LeaseId | undefined): boolean {
    const { leases } = this.#state;
    if (leases.size === 0) return lease === undefined;
    const before = leases.of(key);
    if (before === lease) return true;
    if (lease !== undefined && !leases.mayAttach(lease)) return false;
    leases.attach(key, lease);
    this.#leaseChanged({ undo: () => leases.attach(key, before), text: `${key} ${lease ?? ''}`, number: 0 });
    return true;
  }

  #grant({ lease, ttlMs }: { lease: LeaseId; ttlMs: number }): boolean {
    const { leases } = this.#state;
    if (!leases.grant(lease, ttlMs, this.#entryIndex)) return false;
    this.#leaseChanged({ undo: () => leases.remove(lease), text: lease, number: ttlMs });
    this.#wrote(0);
    return true;
  }

  #keepAlive(id: LeaseId): boolean {
    const lease = this.#state.leases.get(id);
    if (lease === undefined) return false;
    const before = lease.renewedAt;
    lease.renewedAt = this.#entryIndex;
    this.#leaseChanged({ undo: () => (lease.renewedAt = before), text: id, number: this.#entryIndex });
    this.#wrote(0);
    return true;
  }

  #revoke(id: LeaseId): boolean {
    const { leases } = this.#state;
    const lease = leases.get(id);
    if (lease === undefined) return false;
    let revision = 0;
    const keys = [...lease.keys].sort();
    for (const key of keys) revision = this.#delete(key);
    leases.remove(id);
    this.#leaseChanged({ undo: () => leases.restore(id, lease), text: id, number: -1 });
    this.#wrote(revision);
    this.deleted.push(keys.length);
    return true;
  }

  #leaseChanged(change: LeaseChange): void {
    (this.#leaseChanges ??= []).push(change);
  }

  #addBounded({ key, delta, max }: { key: StoreKey; delta: number; max: number }): boolean {
    const before = this.#state.counters.get(key);
    const sum = (before ?? 0) + delta;
    if (sum < 0 || sum > max) return false;
    (this.#counters ??= []).push({ key, before });
    // A counter at 0 is removed, so that counters of deleted objects take no memory.
    if (sum === 0) this.#state.counters.delete(key);
    else this.#state.counters.set(key, sum);
    this.#wrote(0);
    return true;
  }
}
