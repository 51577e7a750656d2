/**
 * Per-kind compaction floors, which determine how far back a watch of one kind may start.
 *
 * History is compacted for all keys at one revision, but a kind with no writes in the compacted span has lost no
 * events. Without floors, a watch that resumes on a quiet kind would expire and force a needless relist. So the store
 * remembers each kind's newest compacted revision as its floor. A watch may resume at or above it, and cannot miss an
 * event.
 *
 * The floors are store counters, which every release replicates and includes in its snapshots. The data format is
 * therefore unchanged, and members of older releases take part without knowing. The leader writes the floors before it
 * compacts (replica/state/retention.ts). A leader that does not know about floors leaves a gap between `through` and
 * the compacted revision, and nothing is guaranteed below that gap.
 */
import type { StoreKey, StoreOperation, Transaction } from '#src/base/store/command.ts';
import type { StoreState } from './state.ts';

const PREFIX = '/kontiki/floors/';
/**
 * The counters that bound the validity of the per-kind compaction floors. The floors cover everything written after
 * `since` and up to `through`.
 */
const SINCE: StoreKey = `${PREFIX}since`;
const THROUGH: StoreKey = `${PREFIX}through`;
const OF = `${PREFIX}of`;

/**
 * The maximum number of kinds with their own compaction floor. Above it, the kinds that have had no writes for longest
 * lose their floor and are treated as recently written.
 */
export const COMPACTION_FLOORS_MAX = 4096;
/**
 * The maximum number of cluster restores that the compaction floors track. Above it, everything before the last restore
 * is forgotten.
 */
const LIVES_MAX = 64;

const lifeKeys = (life: number): { known: StoreKey; begins: StoreKey } => ({
  known: `${PREFIX}lives/${life}/known`,
  begins: `${PREFIX}lives/${life}/begins`,
});

type Counters = ReadonlyMap<StoreKey, number>;
type Range = { from: StoreKey; to: StoreKey };

/**
 * Returns the prefix of a key's kind, such as `/registry/apps/deployments/`, or undefined for a key that belongs to no
 * kind.
 */
export function kindPrefixOf(key: StoreKey): string | undefined {
  let at = 0;
  for (let slashes = 1; slashes < 4; slashes++) {
    at = key.indexOf('/', at + 1);
    if (at < 0) return undefined;
  }
  return key[0] === '/' ? key.slice(0, at + 1) : undefined;
}

/** Returns true if nothing in the range was written after `revision` and up to the compacted revision. */
export function isRangeUnchangedSince(state: StoreState, { from, to }: Range, revision: number): boolean {
  const { counters, compactedRevision } = state;
  const prefix = kindPrefixOf(from);
  // '0' is the code unit after '/'.
  if (prefix === undefined || to > `${prefix.slice(0, -1)}0`) return false;
  if ((counters.get(THROUGH) ?? 0) < compactedRevision) return false;
  const floor = Math.max(counters.get(SINCE) ?? 0, counters.get(OF + prefix) ?? 0);
  return revision >= floor && !isOfLostLife(counters, revision);
}

/** Returns true if a revision lies between a backup and the restore from that backup, so that its write may be lost. */
function isOfLostLife(counters: Counters, revision: number): boolean {
  for (let life = 1; ; life++) {
    const { known, begins } = lifeKeys(life);
    const begun = counters.get(begins);
    if (begun === undefined) return false;
    if (revision > (counters.get(known) ?? 0) && revision < begun) return true;
  }
}

/**
 * Returns the transaction that updates the floors before history is compacted up to `through`, or undefined if they are
 * already up to date.
 */
export function buildCompactionFloorsUpdate(state: StoreState, through: number): Transaction | undefined {
  const raised = raisedFloors(state, through);
  if (raised === undefined) return undefined;
  const operations = [...raised].map(([key, revision]): StoreOperation => {
    const before = state.counters.get(key) ?? 0;
    // Never lower a floor. If another leader has raised it in the meantime, adding `delta` exceeds `max` and the
    // transaction has no effect.
    return { type: 'addBounded', key, delta: revision - before, max: Math.max(revision, before) };
  });
  return { conditions: [], operations };
}

/** Returns the floor counters that change, with their new values. A value of 0 removes a counter. */
function raisedFloors(
  { counters, compactedRevision, history }: StoreState,
  through: number,
): Map<StoreKey, number> | undefined {
  const known = counters.get(THROUGH) ?? 0;
  if (known >= through) return undefined;
  const raised = new Map<StoreKey, number>([[THROUGH, through]]);
  if (known < compactedRevision) raised.set(SINCE, compactedRevision);
  let prefix = '\0';
  let newest = 0;
  const note = (): void => {
    if (newest > 0) raised.set(OF + prefix, newest);
  };
  for (let revision = Math.max(known, compactedRevision) + 1; revision <= through; revision++) {
    const { key } = history.at(revision)!;
    // Writes of one kind often come together, so the previous key's prefix is tried first.
    if (!key.startsWith(prefix)) {
      note();
      newest = 0;
      const next = kindPrefixOf(key);
      if (next === undefined) {
        prefix = '\0';
        continue;
      }
      prefix = next;
    }
    newest = revision;
  }
  note();
  forgetQuietest(counters, raised);
  return raised;
}

function forgetQuietest(counters: Counters, raised: Map<StoreKey, number>): void {
  const floors = new Map<StoreKey, number>();
  for (const from of [counters, raised])
    for (const [key, value] of from) if (key.startsWith(OF)) floors.set(key, value);
  const tooMany = floors.size - COMPACTION_FLOORS_MAX;
  if (tooMany <= 0) return;
  const quietest = [...floors].sort(([, a], [, b]) => a - b).slice(0, tooMany);
  for (const [key, value] of quietest) {
    if (counters.has(key)) raised.set(key, 0);
    else raised.delete(key);
    raised.set(SINCE, Math.max(raised.get(SINCE) ?? counters.get(SINCE) ?? 0, value));
  }
}

/**
 * Returns the compaction floor counters for a restored cluster that starts at revision `begins` with this state. Up to
 * `known`, the old and the restored cluster have the same history; writes that clients saw after it may be lost.
 */
export function compactionFloorsAfterRestore(
  state: StoreState,
  { known, begins }: { known: number; begins: number },
): [StoreKey, number][] {
  const counters = new Map(state.counters);
  for (const [key, revision] of raisedFloors(state, state.revision) ?? []) {
    if (revision === 0) counters.delete(key);
    else counters.set(key, revision);
  }
  counters.set(THROUGH, begins);
  let life = 1;
  while (counters.has(lifeKeys(life).begins)) life++;
  if (life > LIVES_MAX) {
    for (let past = 1; past < life; past++) for (const key of Object.values(lifeKeys(past))) counters.delete(key);
    counters.set(SINCE, begins);
    return [...counters];
  }
  const keys = lifeKeys(life);
  if (known > 0) counters.set(keys.known, known);
  counters.set(keys.begins, begins);
  return [...counters];
}
