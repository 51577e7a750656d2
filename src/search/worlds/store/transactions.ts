/** Generates random keys, ranges and transactions for the simulation of the store (`--world store`). */
import {
  ENCRYPTION_MARKER_KEY,
  type TransactionCondition,
  type StoreOperation,
  type Transaction,
} from '#src/base/store/command.ts';
import { LEASE_ID_LENGTH_MAX, LEASE_TTL_MS_MAX, LEASE_TTL_MS_MIN } from '#src/consensus/store/leases.ts';
import type { Prng } from '#src/sim/random.ts';
import { pickWithPrng } from '../../modelled.ts';
import type { StoreModel } from './model.ts';

export interface StoreSimSizes {
  /** The number of distinct keys. With 1, every write goes to one hot key. */
  keys: number;
  valueBytesMax: number;
}

export interface SimKeyRange {
  from: string;
  to: string;
}

/** The key prefixes of the simulated kinds. The last is seldom written, so its watches outlive compactions. */
export const STORE_SIM_KIND_PREFIXES = [
  '/registry/core/pods/',
  '/registry/apps/sets/',
  '/registry/core/quiet/',
] as const;
export const ALL_KEYS_RANGE: SimKeyRange = { from: '', to: '\uffff' };
export const STORE_SIM_COUNTERS = ['a', 'b', 'zähler'];
const LEASES = ['l1', 'l2', 'l3'];
const encoder = new TextEncoder();

export const keyRangeOfPrefix = (prefix: string): SimKeyRange => ({ from: prefix, to: `${prefix.slice(0, -1)}0` });

export class TransactionGenerator {
  readonly #sizes: StoreSimSizes;
  readonly #model: StoreModel;
  readonly #prng: Prng;

  constructor(sizes: StoreSimSizes, model: StoreModel, prng: Prng) {
    this.#sizes = sizes;
    this.#model = model;
    this.#prng = prng;
  }

  key(): string {
    const prng = this.#prng;
    const number = prng.below(this.#sizes.keys);
    if (prng.chance(0.02))
      return pickWithPrng([`${STORE_SIM_KIND_PREFIXES[2]}a`, 'of no kind', '/größe/€', ENCRYPTION_MARKER_KEY], prng);
    return `${STORE_SIM_KIND_PREFIXES[number % 2]}${number}`;
  }

  range(): SimKeyRange {
    const prng = this.#prng;
    const [from = '', to = ''] = [this.key(), this.key()].sort();
    return pickWithPrng(
      [
        ALL_KEYS_RANGE,
        keyRangeOfPrefix(pickWithPrng(STORE_SIM_KIND_PREFIXES, prng)),
        { from, to },
        { from, to: `${from}\0` },
      ],
      prng,
    );
  }

  /** Draws a transaction. `hasLeases` is true if the command version allows leases. */
  transaction({ hasLeases, term }: { hasLeases: boolean; term: number }): Transaction {
    const prng = this.#prng;
    return {
      conditions: Array.from({ length: pickWithPrng([0, 0, 1, 2], prng) }, () => this.#condition(hasLeases, term)),
      operations: Array.from({ length: pickWithPrng([0, 1, 1, 2, 3, 6], prng) }, () => this.#operation(hasLeases)),
    };
  }

  put(): StoreOperation & { type: 'put' } {
    const prng = this.#prng;
    const head = encoder.encode(prng.chance(0.1) ? '' : `${prng.below(1000)}|`);
    const tail = new Uint8Array(prng.below(this.#sizes.valueBytesMax + 1)).fill(97 + prng.below(26));
    return { type: 'put', key: this.key(), head, tail };
  }

  #condition(hasLeases: boolean, term: number): TransactionCondition {
    const prng = this.#prng;
    const key = this.key();
    const lease = pickWithPrng(LEASES, prng);
    const error = prng.chance(0.2) ? 1 : 0;
    const conditions: TransactionCondition[] = [
      { type: 'modRevision', key, revision: (this.#model.valueAt(key)?.modRevision ?? 0) + error },
      { type: 'exists', key },
      { type: 'absent', key },
      { type: 'entryTerm', term: term + error },
      { type: 'leaseRenewed', lease, index: (this.#model.leases.get(lease)?.renewedAt ?? 0) + error },
    ];
    return pickWithPrng(hasLeases ? conditions : conditions.slice(0, -1), prng);
  }

  #operation(hasLeases: boolean): StoreOperation {
    const prng = this.#prng;
    const dice = prng.below(hasLeases ? 16 : 10);
    const lease = pickWithPrng(LEASES, prng);
    if (dice < 5) return this.put();
    if (dice < 7) return { type: 'delete', key: this.key() };
    if (dice < 8) return { type: 'deleteRange', ...this.range(), limit: pickWithPrng([0, 1, 2, 3, 3, 700], prng) };
    if (dice < 10) {
      const scale = pickWithPrng([1, 1, 1, 2 ** 33], prng);
      return {
        type: 'addBounded',
        key: pickWithPrng(STORE_SIM_COUNTERS, prng),
        delta: (prng.below(7) - 3) * scale,
        max: 5 * scale,
      };
    }
    if (dice < 12) return { ...this.put(), lease };
    if (dice < 13) return { type: 'keepAlive', lease };
    if (dice < 14) return { type: 'revokeLease', lease };
    if (prng.chance(0.8))
      return { type: 'grantLease', lease, ttlMs: pickWithPrng([LEASE_TTL_MS_MIN, LEASE_TTL_MS_MAX], prng) };
    return {
      type: 'grantLease',
      lease: pickWithPrng([lease, '', 'l'.repeat(LEASE_ID_LENGTH_MAX + 1)], prng),
      ttlMs: pickWithPrng([LEASE_TTL_MS_MIN - 1, LEASE_TTL_MS_MIN, LEASE_TTL_MS_MAX + 1], prng),
    };
  }
}
