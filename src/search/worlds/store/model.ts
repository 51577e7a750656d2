/** A minimal reference model of the store: it retains every event and encodes nothing. */
import type {
  StoreEvent,
  StoreOperation,
  Transaction,
  TransactionCondition,
  TransactionResult,
} from '#src/base/store/command.ts';
import { LEASE_ID_LENGTH_MAX, LEASE_TTL_MS_MAX, LEASE_TTL_MS_MIN } from '#src/consensus/store/leases.ts';

export type StoreModelValue = { text: string; modRevision: number; createRevision: number };
export type StoreModelEvent = {
  type: StoreEvent['type'];
  key: string;
  revision: number;
  text: string;
  previous: string | undefined;
};
type Version = { revision: number; value: (StoreModelValue & { head: string; tail: string }) | undefined };
type Effects = { revisions: number[]; deleted: number[]; index: number };

const decoder = new TextDecoder();

export class StoreModel {
  floor = 0;
  /** All events. The event of revision r is at index r - 1. */
  readonly events: StoreModelEvent[] = [];
  counters = new Map<string, number>();
  leases = new Map<string, { ttlMs: number; renewedAt: number; keys: Set<string> }>();
  /** Revisions that end a transaction. */
  readonly ends = new Set<number>();
  readonly #versions = new Map<string, Version[]>();

  get revision(): number {
    return this.events.length;
  }

  valueAt(key: string, revision = this.revision): Version['value'] {
    return this.#versions.get(key)?.findLast((version) => version.revision <= revision)?.value;
  }

  keys(from: string, to: string, revision = this.revision): string[] {
    return [...this.#versions.keys()].filter((key) => key >= from && key < to && this.valueAt(key, revision)).sort();
  }

  /** The number of keys that are live, or were deleted at or above the compaction floor. */
  get retainedKeys(): number {
    const newest = [...this.#versions.values()].flatMap((versions) => versions.at(-1) ?? []);
    return newest.filter(({ value, revision }) => value !== undefined || revision >= this.floor).length;
  }

  execute({ conditions, operations }: Transaction, term: number, index: number): TransactionResult {
    for (const [at, condition] of conditions.entries()) {
      const actual = 'key' in condition ? (this.valueAt(condition.key)?.modRevision ?? 0) : 0;
      if (!this.#holds(condition, { actual, term }))
        return { ok: false, failed: { type: 'condition', index: at }, actualRevision: actual };
    }
    const before = { revision: this.revision, counters: new Map(this.counters) };
    const leases = new Map([...this.leases].map(([id, one]) => [id, { ...one, keys: new Set(one.keys) }]));
    const effects: Effects = { revisions: [], deleted: [], index };
    for (const [at, operation] of operations.entries()) {
      if (this.#perform(operation, effects)) continue;
      for (const { key } of this.events.splice(before.revision)) this.#versions.get(key)!.pop();
      this.counters = before.counters;
      this.leases = leases;
      return { ok: false, failed: { type: 'operation', index: at }, actualRevision: 0 };
    }
    this.ends.add(this.revision);
    return { ok: true, revisions: effects.revisions, deleted: effects.deleted };
  }

  #holds(condition: TransactionCondition, { actual, term }: { actual: number; term: number }): boolean {
    if (condition.type === 'entryTerm') return condition.term === term;
    if (condition.type === 'leaseRenewed') return this.leases.get(condition.lease)?.renewedAt === condition.index;
    if (condition.type === 'modRevision') return actual === condition.revision;
    return condition.type === 'exists' ? actual > 0 : actual === 0;
  }

  #perform(operation: StoreOperation, effects: Effects): boolean {
    const { revisions, index } = effects;
    switch (operation.type) {
      case 'put': {
        if (operation.lease !== undefined && !this.leases.has(operation.lease)) return false;
        this.#write(operation.key, { head: decoder.decode(operation.head), tail: decoder.decode(operation.tail) });
        if (operation.lease !== undefined) this.leases.get(operation.lease)!.keys.add(operation.key);
        revisions.push(this.revision);
        return true;
      }
      case 'delete':
        if (this.valueAt(operation.key) === undefined) return false;
        this.#write(operation.key, undefined);
        revisions.push(this.revision);
        return true;
      case 'deleteRange':
        this.#deleteAll(this.keys(operation.from, operation.to).slice(0, operation.limit), effects);
        return true;
      case 'addBounded': {
        const sum = (this.counters.get(operation.key) ?? 0) + operation.delta;
        if (sum < 0 || sum > operation.max) return false;
        this.counters.set(operation.key, sum);
        revisions.push(0);
        return true;
      }
      case 'grantLease': {
        const { lease, ttlMs } = operation;
        if (this.leases.has(lease) || lease === '' || lease.length > LEASE_ID_LENGTH_MAX) return false;
        if (ttlMs < LEASE_TTL_MS_MIN || ttlMs > LEASE_TTL_MS_MAX) return false;
        this.leases.set(lease, { ttlMs, renewedAt: index, keys: new Set() });
        revisions.push(0);
        return true;
      }
      case 'keepAlive': {
        const lease = this.leases.get(operation.lease);
        if (lease === undefined) return false;
        lease.renewedAt = index;
        revisions.push(0);
        return true;
      }
      case 'revokeLease': {
        const lease = this.leases.get(operation.lease);
        if (lease === undefined) return false;
        this.#deleteAll([...lease.keys].sort(), effects);
        this.leases.delete(operation.lease);
        return true;
      }
    }
  }

  #deleteAll(keys: readonly string[], { revisions, deleted }: Effects): void {
    for (const key of keys) this.#write(key, undefined);
    revisions.push(keys.length === 0 ? 0 : this.revision);
    deleted.push(keys.length);
  }

  /**
   * Writes a key, or deletes it if `parts` is undefined. A delete event carries the last value, with the deletion's
   * revision between its head and tail.
   */
  #write(key: string, parts: { head: string; tail: string } | undefined): void {
    for (const { keys } of this.leases.values()) keys.delete(key);
    const old = this.valueAt(key);
    const revision = this.revision + 1;
    const { head, tail } = parts ?? old!;
    const text = `${head}${revision}${tail}`;
    const value = parts && { ...parts, text, modRevision: revision, createRevision: old?.createRevision ?? revision };
    if (!this.#versions.has(key)) this.#versions.set(key, []);
    this.#versions.get(key)!.push({ revision, value });
    this.events.push({ type: parts ? 'put' : 'delete', key, revision, text, previous: old?.text });
  }
}
