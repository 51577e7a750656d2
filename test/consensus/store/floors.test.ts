/**
 * Tests how far back a watch of one kind may start. Each kind has its own compaction floor, and no watch may silently
 * miss events.
 */
import test from 'ava';
import fc from '#test/support/fast-check.ts';
import { encodeStoreCommand } from '#src/consensus/store/codec.ts';
import type { StoreCommand, StoreOperation, Transaction } from '#src/base/store/command.ts';
import { COMPACTION_FLOORS_MAX, kindPrefixOf } from '#src/consensus/store/floors.ts';
import { createStore, type KeyValueStore, REVISION_JUMP_AFTER_RESTORE } from '#src/consensus/store/store.ts';
import { drained } from '#test/support/virtual.ts';
import { isLong } from '#test/sim/seeds.ts';

const put = (key: string): StoreOperation => ({ type: 'put', key, head: new Uint8Array(0), tail: new Uint8Array(0) });
const remove = (key: string): StoreOperation => ({ type: 'delete', key });
const kindRange = (kind: string) => ({ from: `/registry/core/${kind}/`, to: `/registry/core/${kind}0` });

class Subject {
  store: KeyValueStore = createStore();
  #sequence = 0;

  constructor() {
    this.entry({ version: 1, type: 'openSession', session: 's' });
  }

  entry(command: StoreCommand) {
    return this.store.apply({ index: this.store.appliedIndex + 1, term: 1, data: encodeStoreCommand(command) });
  }

  run(...operations: StoreOperation[]): boolean {
    return this.transact({ conditions: [], operations });
  }

  transact(transaction: Transaction): boolean {
    const items = [{ session: 's', sequence: ++this.#sequence, transactions: [transaction] }];
    const [applied] = this.entry({ version: 1, type: 'batch', items });
    return applied?.outcome.type === 'done' && applied.outcome.results[0]!.ok;
  }

  /** Compacts as a leader does. A leader of an older release does not write the per-kind floors. */
  compact(revision: number, { isOldRelease } = { isOldRelease: false }): void {
    const floors = isOldRelease ? undefined : this.store.floorsThrough(revision);
    if (floors !== undefined) this.transact(floors);
    this.entry({ version: 1, type: 'compact', revision });
  }

  /** Reloads the store from a snapshot, as after a restart or a snapshot install. */
  reload(): void {
    const next = createStore();
    next.restore(this.store.snapshot().chunks());
    this.store = next;
  }

  /** Replaces the store with a restored one, as after `kontiki snapshot restore`. */
  relive(known: number): void {
    const next = createStore();
    next.restore(this.store.snapshotAfterJump({ known }).chunks());
    this.store = next;
    this.entry({ version: 1, type: 'openSession', session: 's' });
  }

  /** Returns the revisions that a watch after `afterRevision` receives, or undefined if that revision has expired. */
  async watch(kind: string, afterRevision: number): Promise<number[] | undefined> {
    const got: number[] = [];
    try {
      const watch = this.store.watch({ ...kindRange(kind), afterRevision, queueBytesMax: 1e9 });
      // `watch.next()` blocks once the reader has received everything.
      const read = async () => await Promise.race([watch.next(), drained()]);
      for (let events = await read(); Array.isArray(events); events = await read())
        got.push(...events.map(({ revision }) => revision));
      watch.cancel();
      return got;
    } catch (error) {
      if ((error as { code?: string }).code === 'STORE_COMPACTED') return undefined;
      throw error;
    }
  }
}

test('a watch of an unchanged kind never expires, but one of a kind with a compacted write or deletion does', async (t) => {
  const subject = new Subject();
  subject.run(put('/registry/core/quiet/a'));
  subject.run(put('/registry/core/busy/a'));
  subject.run(put('/registry/core/fading/a'));
  const before = subject.store.revision;
  subject.run(remove('/registry/core/fading/a'));
  for (let n = 0; n < 10; n++) subject.run(put('/registry/core/busy/a'));
  subject.compact(subject.store.revision);
  for (const reload of [false, true]) {
    if (reload) subject.reload();
    const watches = ['quiet', 'never', 'busy', 'fading'].map(async (kind) => [kind, await subject.watch(kind, before)]);
    t.deepEqual(Object.fromEntries(await Promise.all(watches)), {
      quiet: [],
      never: [],
      busy: undefined,
      fading: undefined,
    });
    const all = { from: '', to: '\uffff', afterRevision: before, queueBytesMax: 1000 };
    t.throws(() => subject.store.watch(all), { code: 'STORE_COMPACTED' });
  }
});

test("history compacted by an older release's leader expires watches of all kinds, but later revisions stay usable", async (t) => {
  const subject = new Subject();
  subject.run(put('/registry/core/quiet/a'));
  const first = subject.store.revision;
  subject.run(put('/registry/core/busy/a'));
  subject.compact(subject.store.revision, { isOldRelease: true });
  t.is(await subject.watch('quiet', first), undefined);
  const second = subject.store.revision;
  subject.run(put('/registry/core/busy/a'));
  subject.compact(subject.store.revision);
  t.is(await subject.watch('never', first), undefined);
  t.deepEqual(await subject.watch('never', second), []);
});

test('after a restore, a watch of an unchanged kind can start at a revision of the backup, but not at a later, lost revision', async (t) => {
  const subject = new Subject();
  subject.run(put('/registry/core/quiet/a'));
  for (let life = 1; life < 4; life++) {
    const written = subject.store.revision;
    subject.run(put('/registry/core/busy/a'));
    subject.relive(written + 1);
    const { revision } = subject.store;
    t.deepEqual(await subject.watch('none', written), []);
    t.is(await subject.watch('none', written + 2), undefined, 'the backup did not have it');
    t.is(await subject.watch('none', revision - 1), undefined);
    t.deepEqual(await subject.watch('none', revision), []);
    t.is(await subject.watch('busy', written), undefined);
    t.deepEqual(await subject.watch('quiet', 1), []);
  }
  t.true(subject.store.revision > 3 * REVISION_JUMP_AFTER_RESTORE);
});

test('the store keeps at most COMPACTION_FLOORS_MAX per-kind floors, and drops those of the longest-unchanged kinds first', async (t) => {
  const subject = new Subject();
  for (let n = 0; n < COMPACTION_FLOORS_MAX + 10; n++) subject.run(put(`/registry/many/k${n}/a`));
  subject.compact(subject.store.revision);
  const watch = (n: number, afterRevision: number) =>
    subject.store.watch({
      from: `/registry/many/k${n}/`,
      to: `/registry/many/k${n}0`,
      afterRevision,
      queueBytesMax: 1,
    });
  t.notThrows(() => watch(10, 11));
  t.throws(() => watch(9, 9), { code: 'STORE_COMPACTED' });
  t.deepEqual(
    [kindPrefixOf('/registry/many/k1/a/b'), kindPrefixOf('/kontiki/x'), kindPrefixOf('a/b/c/d/e')],
    ['/registry/many/k1/', undefined, undefined],
  );
});

test('property: a watch from any revision either is rejected or receives every later event', async (t) => {
  const kinds = ['p', 'q', 'r', 's'];
  const step = fc.oneof(
    { weight: 6, arbitrary: fc.record({ kind: fc.constantFrom('p', 'p', 'p', 'q', 'r'), name: fc.nat(2) }) },
    {
      weight: 2,
      arbitrary: fc.record({ compact: fc.nat(8), isOldRelease: fc.constantFrom(false, false, false, true) }),
    },
    { weight: 1, arbitrary: fc.constantFrom('reload' as const, 'relive' as const) },
  );
  const met = { expired: 0, below: 0 };
  await fc.assert(
    fc.property(fc.array(step, { minLength: 5, maxLength: 40, size: 'max' }), async (steps) => {
      const subject = new Subject();
      const events: { kind: string; revision: number }[] = [];
      const lost: { from: number; to: number }[] = [];
      let isSound = true;
      for (const one of steps) {
        const { store } = subject;
        if (one === 'reload') subject.reload();
        else if (one === 'relive') {
          lost.push({ from: store.revision, to: store.revision + REVISION_JUMP_AFTER_RESTORE });
          subject.relive(store.revision);
        } else if ('compact' in one) {
          subject.compact(Math.max(0, store.revision - one.compact), one);
          isSound &&= !one.isOldRelease;
        } else {
          const key = `/registry/core/${one.kind}/${one.name}`;
          subject.run(store.get(key) === undefined ? put(key) : remove(key));
          events.push({ kind: one.kind, revision: subject.store.revision });
        }
      }
      const { compactedRevision } = subject.store;
      for (const kind of kinds) {
        const own = events.filter((event) => event.kind === kind).map(({ revision }) => revision);
        for (const from of [0, ...events.map(({ revision }) => revision), ...lost.map(({ to }) => to - 1)]) {
          const got = await subject.watch(kind, from);
          const isOfLostLife = lost.some((life) => from > life.from && from < life.to);
          const isQuiet = !isOfLostLife && !own.some((revision) => revision > from && revision <= compactedRevision);
          if (got === undefined) {
            met.expired += 1;
            t.true(from < compactedRevision && (!isSound || !isQuiet), `${kind} from ${from} expired`);
          } else {
            if (from < compactedRevision) met.below += 1;
            t.true(isQuiet || from >= compactedRevision, `${kind} from ${from} has a gap`);
            t.deepEqual(
              got,
              own.filter((revision) => revision > from),
            );
          }
        }
      }
    }),
    { numRuns: isLong ? 150 : 60, seed: 17 },
  );
  t.true(met.expired > 500 && met.below > 500, JSON.stringify(met));
});
