/**
 * Store leases: a key is deleted when nobody keeps its lease alive (docs/developers/raft-traps.md A3.22). The store has
 * no clock, and records only the index of the entry that last renewed a lease. The leader times leases with its own
 * clock and proposes a revocation that is conditional on its term and on that index. So the log order alone decides the
 * outcome.
 */
import { assert } from '#src/base/errors.ts';
import type { LeaseId, StoreKey } from '#src/base/store/command.ts';

/** The maximum number of leases in the store. Granting a further lease fails. */
export const STORE_LEASES_MAX = 10_000;
/** The maximum number of keys per lease; a put that exceeds it fails. This bounds what one revocation deletes. */
export const KEYS_PER_STORE_LEASE_MAX = 10_000;
export const LEASE_ID_LENGTH_MAX = 128;
/**
 * The shortest lease TTL. The leader checks leases only a few times a second, so a shorter TTL could not be honoured.
 */
export const LEASE_TTL_MS_MIN = 1000;
export const LEASE_TTL_MS_MAX = 7 * 24 * 3600 * 1000;

export type StoreLease = {
  readonly ttlMs: number;
  /** The index of the entry that granted or last renewed the lease. */
  renewedAt: number;
  readonly keys: Set<StoreKey>;
};

export class StoreLeaseTable {
  readonly #leases = new Map<LeaseId, StoreLease>();
  readonly #byKey = new Map<StoreKey, LeaseId>();

  get size(): number {
    return this.#leases.size;
  }

  get(id: LeaseId): StoreLease | undefined {
    return this.#leases.get(id);
  }

  /** The lease to which a key is attached. */
  of(key: StoreKey): LeaseId | undefined {
    return this.#byKey.get(key);
  }

  [Symbol.iterator](): IterableIterator<[LeaseId, StoreLease]> {
    return this.#leases.entries();
  }

  /** Creates a lease. Returns false if it already exists or a limit is exceeded. */
  grant(id: LeaseId, ttlMs: number, index: number): boolean {
    const fits = id.length > 0 && id.length <= LEASE_ID_LENGTH_MAX;
    if (!fits || ttlMs < LEASE_TTL_MS_MIN || ttlMs > LEASE_TTL_MS_MAX) return false;
    if (this.#leases.has(id) || this.#leases.size >= STORE_LEASES_MAX) return false;
    this.#leases.set(id, { ttlMs, renewedAt: index, keys: new Set() });
    return true;
  }

  /** Removes a lease that has no keys. */
  remove(id: LeaseId): void {
    const lease = this.#leases.get(id);
    assert(lease !== undefined && lease.keys.size === 0, `lease ${id} is not there or has keys`);
    this.#leases.delete(id);
  }

  restore(id: LeaseId, lease: StoreLease): void {
    this.#leases.set(id, lease);
    for (const key of lease.keys) this.#byKey.set(key, id);
  }

  /**
   * Attaches a key to a lease, or detaches it if `id` is undefined. The lease must exist and not be full (`mayAttach`).
   */
  attach(key: StoreKey, id: LeaseId | undefined): void {
    const before = this.#byKey.get(key);
    if (before === id) return;
    if (before !== undefined) this.#leases.get(before)!.keys.delete(key);
    if (id === undefined) {
      this.#byKey.delete(key);
      return;
    }
    this.#leases.get(id)!.keys.add(key);
    this.#byKey.set(key, id);
  }

  mayAttach(id: LeaseId): boolean {
    const lease = this.#leases.get(id);
    return lease !== undefined && lease.keys.size < KEYS_PER_STORE_LEASE_MAX;
  }

  /**
   * Returns a copy of all leases, sorted by id and with sorted keys, so that it is identical on all replicas however
   * they got their state.
   */
  capture(): { id: LeaseId; ttlMs: number; renewedAt: number; keys: StoreKey[] }[] {
    const captured = [...this.#leases].map(([id, { ttlMs, renewedAt, keys }]) => {
      return { id, ttlMs, renewedAt, keys: [...keys].sort() };
    });
    return captured.sort((a, b) => (a.id < b.id ? -1 : 1));
  }
}
