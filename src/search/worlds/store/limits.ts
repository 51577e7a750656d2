/** Fills a separate store up to one of its limits, which the model is too slow to reach. */
import { FIRST_KEY_RANGE_READ } from '#src/base/store/view.ts';
import type { StoreOperation, TransactionResult } from '#src/base/store/command.ts';
import { encodeStoreCommand } from '#src/consensus/store/codec.ts';
import { KEYS_PER_STORE_LEASE_MAX, LEASE_TTL_MS_MIN, STORE_LEASES_MAX } from '#src/consensus/store/leases.ts';
import { SESSION_RESULTS_MAX } from '#src/consensus/store/sessions.ts';
import { createStore } from '#src/consensus/store/store.ts';
import { DELETE_RANGE_KEYS_MAX } from '#src/consensus/store/transaction.ts';
import type { Prng } from '#src/sim/random.ts';
import { assertEqualToModel, pickWithPrng } from '../../modelled.ts';
import { ALL_KEYS_RANGE } from './transactions.ts';

const RULE = 'Limits';
const NOTHING = new Uint8Array();

const grant = (lease: string): StoreOperation => ({ type: 'grantLease', lease, ttlMs: LEASE_TTL_MS_MIN });
const put = (key: string): StoreOperation & { type: 'put' } => ({ type: 'put', key, head: NOTHING, tail: NOTHING });
const times = <T>(count: number, make: (name: string) => T): T[] =>
  Array.from({ length: count }, (_, at) => make(`${at}`));

export function checkStoreLimit(prng: Prng): void {
  const store = createStore();
  const apply = (command: Parameters<typeof encodeStoreCommand>[0]) =>
    store.apply({ index: store.appliedIndex + 1, term: 1, data: encodeStoreCommand(command) });
  apply({ version: 2, type: 'setVersion', to: 2 });
  apply({ version: 1, type: 'openSession', session: 's' });
  let sequence = 0;
  const execute = (...lists: StoreOperation[][]): TransactionResult[] => {
    const transactions = lists.map((operations) => ({ conditions: [], operations }));
    const { outcome } = apply({
      version: 2,
      type: 'batch',
      items: [{ session: 's', sequence: (sequence += 1), transactions }],
    })[0]!;
    return outcome.type === 'done' ? outcome.results : [];
  };
  const successes = (...lists: StoreOperation[][]): boolean[] => execute(...lists).map(({ ok }) => ok);
  const checks = {
    'the keys of a lease'() {
      const leased = (key: string): StoreOperation => ({ ...put(key), lease: 'l' });
      const found = successes(
        [grant('l')],
        times(KEYS_PER_STORE_LEASE_MAX, leased),
        [leased('more')],
        [leased('0')],
        [put('more')],
      );
      const [deletion] = execute([{ type: 'deleteRange', ...ALL_KEYS_RANGE, limit: 2 * DELETE_RANGE_KEYS_MAX }]);
      const left = store.range({ ...ALL_KEYS_RANGE, ...FIRST_KEY_RANGE_READ }).count;
      apply({ version: 1, type: 'compact', revision: store.revision });
      for (let entries = 0; entries < 20; entries += 1) execute();
      return {
        found: [found, deletion?.ok === true && deletion.deleted, left, store.keyCount],
        wanted: [[true, true, false, true, true], [DELETE_RANGE_KEYS_MAX], 1, 2],
      };
    },
    leases: () => ({ found: successes(times(STORE_LEASES_MAX, grant), [grant('more')]), wanted: [true, false] }),
    'the results of a session'() {
      const kept = (): unknown[] => [1, 2, 3].map((one) => store.outcomeOf('s', one)?.type);
      for (const count of [SESSION_RESULTS_MAX - 1, 1]) execute(...times(count, () => []));
      const atLimit = kept();
      execute([]);
      return {
        found: [atLimit, kept()],
        wanted: [
          ['done', 'done', undefined],
          ['unknown', 'done', 'done'],
        ],
      };
    },
  };
  const [what, check] = pickWithPrng(Object.entries<() => { found: unknown; wanted: unknown }>(checks), prng);
  assertEqualToModel(RULE, `the outcome at the limit of ${what}`, check());
}
