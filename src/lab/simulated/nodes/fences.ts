/**
 * Fencing tokens for leaders that have no Raft term: the leader of a plug-in consensus protocol, and controllers that
 * are elected by a lease. Such a leader writes a key when it takes over, and its "term" names that key and the revision
 * of that write. A write with this term is applied only while the key still has that revision, which is what
 * `entryTerm` promises for a term of Raft.
 */
import type { StoreKey, Transaction, TransactionCondition } from '#src/base/store/command.ts';

export const FENCE_KEYS = { leader: '/kontiki/lab/leader', actors: '/kontiki/lab/actors' } as const;
const KEYS: readonly StoreKey[] = Object.values(FENCE_KEYS);
/** Terms of Raft, and revisions, stay below this in every run. */
const SPAN = 2 ** 32;

export const storedTermOf = (key: StoreKey, revision: number): number => (KEYS.indexOf(key) + 1) * SPAN + revision;

/** Replaces each stored term by its condition. The conditions keep their places, by which a refusal is explained. */
export function withStoredFences(transactions: readonly Transaction[]): Transaction[] {
  const translated = (condition: TransactionCondition): TransactionCondition =>
    condition.type === 'entryTerm' && condition.term >= SPAN
      ? { type: 'modRevision', key: KEYS[Math.floor(condition.term / SPAN) - 1]!, revision: condition.term % SPAN }
      : condition;
  return transactions.map(({ conditions, operations }) => ({ conditions: conditions.map(translated), operations }));
}

/** Returns a write that only gives a key a new revision. */
export const touchOf = (key: StoreKey): Transaction['operations'][number] => ({
  type: 'put',
  key,
  head: new Uint8Array(),
  tail: new Uint8Array(),
});
