/** Tests each named guarantee that the store gives its readers, and checks that a planted bug breaks it. */
import test from 'ava';
import fc, { runs } from '#test/support/fast-check.ts';
import { type StoreWatch, UNLIMITED_RANGE_READ } from '#src/base/store/view.ts';
import { commandVersionNeeded, encodeStoreCommand } from '#src/consensus/store/codec.ts';
import type { StoreCommand, StoreEvent, StoreOperation, Transaction } from '#src/base/store/command.ts';
import { KEYS_PER_STORE_LEASE_MAX, LEASE_TTL_MS_MIN, STORE_LEASES_MAX } from '#src/consensus/store/leases.ts';
import { STORE_COVERAGE_MARKS } from '#src/consensus/store/marks.ts';
import { PROPOSER_SESSIONS_MAX, SESSION_RESULTS_MAX } from '#src/consensus/store/sessions.ts';
import { createStore } from '#src/consensus/store/store.ts';
import type { KeyValueStore, StorePlantedBug } from '#src/consensus/store/store.ts';

const ALL = { from: '', to: '\uffff', queueBytesMax: 1024 * 1024 };
const put = (key: string, lease?: string): StoreOperation => ({
  type: 'put',
  key,
  head: new Uint8Array(4),
  tail: new Uint8Array(0),
  ...(lease === undefined ? {} : { lease }),
});
const remove = (key: string): StoreOperation => ({ type: 'delete', key });

class Subject {
  readonly store: KeyValueStore;
  index = 0;
  sequence = 0;

  constructor(mutations: StorePlantedBug[] = [], store?: KeyValueStore) {
    this.store = store ?? createStore({ mutations: new Set(mutations) });
    this.entry({ version: 1, type: 'openSession', session: 's' });
  }

  entry(command: StoreCommand) {
    return this.store.apply({ index: ++this.index, term: 1, data: encodeStoreCommand(command) });
  }

  run(...operations: StoreOperation[]) {
    const transactions: Transaction[] = [{ conditions: [], operations }];
    const items = [{ session: 's', sequence: ++this.sequence, transactions }];
    const outcome = this.entry({ version: commandVersionNeeded(transactions), type: 'batch', items })[0]!.outcome;
    if (outcome.type !== 'done') throw new Error('not executed');
    return outcome.results[0]!;
  }

  compact(revision: number): void {
    this.entry({ version: 1, type: 'compact', revision });
  }
}

/** A client that watches one replica, and fails over to another from the last revision it has seen. */
class Client {
  seen: StoreEvent[] = [];
  bookmark = 0;
  wrong: string[] = [];
  #watch: StoreWatch | undefined;

  async turn(store: KeyValueStore, ends: ReadonlySet<number>): Promise<'on' | 'compacted'> {
    try {
      this.#watch ??= store.watch({ ...ALL, afterRevision: this.bookmark });
      const waiting = this.#watch.next();
      const events = await Promise.race([waiting, Promise.resolve().then(() => 'none' as const)]);
      if (events === 'none') {
        // No event is pending, so the client cancels the watch, as it would when switching servers.
        this.#bookmarked(this.#watch.progress());
        this.#watch.cancel();
        this.#watch = undefined;
        return 'on';
      }
      for (const event of events ?? []) {
        const last = this.seen.at(-1)?.revision ?? 0;
        if (event.revision <= last) this.wrong.push(`${event.revision} after ${last}: not ordered and unique`);
        if (event.revision <= this.bookmark) this.wrong.push(`${event.revision} after the bookmark ${this.bookmark}`);
        this.seen.push(event);
      }
      const last = events?.at(-1)?.revision;
      if (last !== undefined && !ends.has(last)) this.wrong.push(`${last} cuts a transaction: not atomic`);
      this.#bookmarked(this.#watch.progress());
      return 'on';
    } catch (error) {
      if ((error as { code?: string }).code !== 'STORE_COMPACTED') throw error;
      this.#watch = undefined;
      return 'compacted';
    }
  }

  leave(): void {
    this.#watch?.cancel();
    this.#watch = undefined;
  }

  #bookmarked(revision: number): void {
    if (revision < this.bookmark) this.wrong.push(`bookmark ${revision} after ${this.bookmark}`);
    this.bookmark = revision;
  }
}

const step = fc.oneof(
  {
    weight: 6,
    arbitrary: fc.record({
      do: fc.constant('write' as const),
      keys: fc.array(fc.constantFrom('a', 'b', 'c', 'd'), { minLength: 1, maxLength: 4 }),
    }),
  },
  { weight: 4, arbitrary: fc.constant({ do: 'read' as const }) },
  { weight: 1, arbitrary: fc.record({ do: fc.constant('compact' as const), back: fc.nat(8) }) },
  { weight: 1, arbitrary: fc.constant({ do: 'install' as const }) },
  { weight: 1, arbitrary: fc.constant({ do: 'failover' as const }) },
);

/** Runs a client against two replicas, and returns the violations that it observed. */
async function watched(
  steps: readonly (typeof step extends fc.Arbitrary<infer T> ? T : never)[],
  mutations: StorePlantedBug[] = [],
) {
  const replicas = [new Subject(mutations), new Subject(mutations)];
  const client = new Client();
  const ends = new Set<number>();
  const all: StoreEvent[] = [];
  const recording = replicas[0]!.store.watch({ ...ALL, afterRevision: 0 });
  let at = 0;
  let from = 0;
  for (const one of steps) {
    const subject = replicas[at]!;
    if (one.do === 'write') {
      for (const each of replicas) {
        each.run(
          ...[...new Set(one.keys)].flatMap((key) =>
            each.store.get(key) === undefined || key < 'c' ? [put(key)] : [remove(key)],
          ),
        );
      }
      ends.add(replicas[0]!.store.revision);
      all.push(...((await recording.next()) ?? []));
    } else if (one.do === 'compact') {
      for (const each of replicas) each.compact(Math.max(0, each.store.revision - one.back));
    } else if (one.do === 'install') {
      subject.store.restore(replicas[1 - at]!.store.snapshot().chunks());
    } else {
      if (one.do === 'failover') {
        client.leave();
        at = 1 - at;
      }
      if ((await client.turn(replicas[at]!.store, ends)) === 'compacted') {
        // After a 410 the client lists again and restarts at the newest revision.
        if (client.bookmark >= replicas[at]!.store.compactedRevision) client.wrong.push('expired without need');
        client.seen = [];
        client.bookmark = from = replicas[at]!.store.revision;
      }
    }
  }
  for (let more = 0; client.bookmark < replicas[at]!.store.revision && more < 50; more++) {
    if ((await client.turn(replicas[at]!.store, ends)) === 'on') continue;
    client.seen = [];
    client.bookmark = from = replicas[at]!.store.revision;
  }
  const want = all.filter(({ revision }) => revision > from).map(({ revision, key }) => `${revision} ${key}`);
  const got = client.seen.map(({ revision, key }) => `${revision} ${key}`);
  if (want.join() !== got.join()) client.wrong.push(`got ${got.join()}, happened ${want.join()}`);
  if (replicas[0]!.store.deepHash() !== replicas[1]!.store.deepHash()) client.wrong.push('states differ');
  return client.wrong;
}

test('watches are ordered, unique, atomic, reliable, resumable and bookmarkable through compaction, install and failover', async (t) => {
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 40 }), async (steps) => {
      t.deepEqual(await watched(steps), []);
    }),
    { numRuns: runs(200) },
  );
});

test('etcd #15220: a bookmark does not overtake a queued event, except with the planted bug', async (t) => {
  const progressOf = async (mutations: StorePlantedBug[]): Promise<number> => {
    const subject = new Subject(mutations);
    subject.run(put('a'));
    const watch = subject.store.watch({ ...ALL, afterRevision: 0 });
    await watch.next();
    void watch.next();
    subject.run(put('a'));
    await Promise.resolve();
    subject.run(put('b'));
    return watch.progress();
  };
  t.is(await progressOf([]), 2, 'event 3 waits for its reader');
  t.is(await progressOf(['bookmark-overtakes-events']), 3);
});

test('etcd #18089: compaction keeps live keys and the tombstone at its revision, and the planted bug drops a key', (t) => {
  const left = (mutations: StorePlantedBug[]): unknown => {
    const subject = new Subject(mutations);
    subject.run(put('a'));
    subject.run(put('b'));
    subject.run(remove('b'));
    subject.compact(3);
    subject.run(put('c'));
    return subject.store.get('a')?.modRevision;
  };
  t.is(left([]), 1);
  t.is(left(['compaction-drops-live-key']), undefined);
});

test('etcd #17780: no revision is reused after a snapshot install, compacted or not, except with the planted bug', (t) => {
  const next = (mutations: StorePlantedBug[], floor: number): number => {
    const source = new Subject();
    source.run(put('a'));
    source.run(put('b'));
    source.run(remove('b'));
    source.compact(floor);
    const target = new Subject(mutations);
    target.store.restore(source.store.snapshot().chunks());
    target.index = source.index;
    target.sequence = source.sequence;
    target.run(put('c'));
    return target.store.get('c')!.modRevision;
  };
  for (const floor of [0, 2, 3]) t.is(next([], floor), 4, `floor ${floor}`);
  t.is(next(['revision-reset-after-install'], 2), 3);
});

test('etcd #20221: a watch fails with STORE_FUTURE_REVISION for a future revision and STORE_COMPACTED for a compacted one', (t) => {
  const subject = new Subject();
  for (let at = 0; at < 5; at++) subject.run(put('a'));
  subject.compact(3);
  t.throws(() => subject.store.watch({ ...ALL, afterRevision: 6 }), { code: 'STORE_FUTURE_REVISION' });
  t.throws(() => subject.store.watch({ ...ALL, afterRevision: 2 }), { code: 'STORE_COMPACTED' });
  t.notThrows(() => subject.store.watch({ ...ALL, afterRevision: 3 }));
  t.notThrows(() => subject.store.watch({ ...ALL, afterRevision: 5 }));
});

test('a transaction of many keys reaches every watch in one batch, including a late watch and one with a narrow range', async (t) => {
  const subject = new Subject();
  const live = subject.store.watch({ ...ALL, afterRevision: 0 });
  const first = live.next();
  const many = Array.from({ length: 3000 }, (_, at) => put(`k${String(at).padStart(4, '0')}`));
  subject.run(...many);
  t.is((await first)!.length, 3000, 'waiting reader');
  const late = subject.store.watch({ ...ALL, afterRevision: 0, queueBytesMax: 10_000 });
  t.is((await late.next())!.length, 3000, 'catching up, whatever its queue');
  const narrow = subject.store.watch({ ...ALL, from: 'k0001', to: 'k0003', afterRevision: 0 });
  t.is((await narrow.next())!.length, 2);
  t.is(narrow.progress(), 3000);
});

test('beyond SESSIONS_MAX the least recently used session is dropped, and its repeated request is not executed', (t) => {
  const subject = new Subject();
  subject.run(put('a'));
  for (let at = 0; at < PROPOSER_SESSIONS_MAX; at++)
    subject.entry({ version: 1, type: 'openSession', session: `s${at}` });
  const again = subject.entry({
    version: 1,
    type: 'batch',
    items: [{ session: 's', sequence: 1, transactions: [{ conditions: [], operations: [put('a')] }] }],
  });
  t.deepEqual(again[0]!.outcome, { type: 'unknown' });
  t.is(subject.store.revision, 1);
});

test('store leases enforce their limits, a key belongs to the lease of its last put, and a revoke deletes only attached keys', (t) => {
  const subject = new Subject();
  subject.entry({ version: 2, type: 'setVersion', to: 2 });
  const grant = (lease: string, ttlMs = 5000): StoreOperation => ({ type: 'grantLease', lease, ttlMs });
  const revoke = (lease: string): StoreOperation => ({ type: 'revokeLease', lease });
  t.false(subject.run(grant('l', LEASE_TTL_MS_MIN - 1)).ok);
  t.false(subject.run(grant('x'.repeat(129))).ok);
  t.false(subject.run(put('a', 'l')).ok, 'no such lease');
  t.is(subject.store.get('a'), undefined);
  t.true(subject.run(grant('l')).ok);
  t.false(subject.run(grant('l')).ok, 'granted already');
  subject.run(put('a', 'l'), put('b', 'l'), put('c', 'l'), put('d', 'l'));
  subject.run(put('a'));
  subject.run(remove('b'));
  subject.run(put('b'));
  subject.run(grant('m'), put('c', 'm'));
  t.false(subject.run(revoke('l'), remove('nobody')).ok, 'undone');
  t.truthy(subject.store.get('d'));
  t.like(subject.run(revoke('l')), { ok: true, deleted: [1] });
  t.deepEqual(
    subject.store.range({ from: '', to: 'z', ...UNLIMITED_RANGE_READ }).items.map(({ key }) => key),
    ['a', 'b', 'c'],
  );
  t.false(subject.run({ type: 'keepAlive', lease: 'l' }).ok, 'not found');
  t.true(STORE_LEASES_MAX <= 10_000 && KEYS_PER_STORE_LEASE_MAX <= 10_000);
  const copy = createStore();
  copy.restore(subject.store.snapshot().chunks());
  t.deepEqual(
    [...copy.leases].map(([id, { keys }]) => [id, [...keys]]),
    [['m', ['c']]],
  );
  subject.entry({ version: 2, type: 'setVersion', to: 1 });
  t.is(subject.store.commandVersion, 2, 'not lowered while a lease is left');
  subject.run(revoke('m'));
  subject.entry({ version: 2, type: 'setVersion', to: 1 });
  t.is(subject.store.commandVersion, 1);
  t.throws(() => subject.run(grant('l')), { name: 'AssertionFailure', message: /version 2, the cluster is at 1/ });
});

test('a recently used session is not evicted, however long ago it was opened', (t) => {
  const subject = new Subject();
  const open = (session: string): unknown => subject.entry({ version: 1, type: 'openSession', session });
  for (let at = 1; at < PROPOSER_SESSIONS_MAX; at++) open(`s${at}`);
  subject.run(put('a'));
  open('one more');
  t.true(subject.run(put('a')).ok);
});

test('a session keeps at most SESSION_RESULTS_MAX results, covering its most recent requests', (t) => {
  const subject = new Subject();
  const count = 1000;
  const nothing: StoreOperation = { type: 'addBounded', key: 'c', delta: 0, max: 1 };
  const ask = (sequence: number): string => {
    const transactions = Array.from({ length: count }, () => ({ conditions: [], operations: [nothing] }));
    const items = [{ session: 's', sequence, transactions }];
    return subject.entry({ version: 1, type: 'batch', items })[0]!.outcome.type;
  };
  const last = (3 * SESSION_RESULTS_MAX) / count;
  for (let sequence = 1; sequence < last; sequence++) ask(sequence);
  t.is(ask(Math.floor(last) - 10), 'done');
  t.is(ask(1), 'unknown');
});

test('a failed transaction does not renew a lease', (t) => {
  const subject = new Subject();
  subject.entry({ version: 2, type: 'setVersion', to: 2 });
  t.true(subject.run({ type: 'grantLease', lease: 'l', ttlMs: 5000 }).ok);
  const renewedAt = (): number | undefined => [...subject.store.leases][0]?.[1].renewedAt;
  const before = renewedAt();
  t.false(subject.run({ type: 'keepAlive', lease: 'l' }, remove('nobody')).ok);
  t.is(renewedAt(), before);
  t.true(subject.run({ type: 'keepAlive', lease: 'l' }).ok);
  t.not(renewedAt(), before);
});

test('a cancelled watch queues no further events', async (t) => {
  const told: string[] = [];
  const store = createStore({ mark: (mark) => told.push(mark) });
  const subject = new Subject([], store);
  const watch = store.watch({ ...ALL, queueBytesMax: 100, afterRevision: 0 });
  void watch.next();
  watch.cancel();
  for (let at = 0; at < 20; at++) subject.run(put('a'));
  t.deepEqual(told, []);
  t.is(await watch.next(), undefined);
});

test("a watch of an unchanged key survives a snapshot install whose history starts at this replica's revision", async (t) => {
  const here = new Subject();
  const there = new Subject();
  const waiting = here.store.watch({ ...ALL, from: 'q', afterRevision: 0 }).next();
  for (const each of [here, there]) for (let at = 0; at < 10; at++) each.run(put('a'));
  there.compact(10);
  there.run(put('a'));
  there.run(put('q'));
  here.store.restore(there.store.snapshot().chunks());
  t.like(await waiting, [{ key: 'q', revision: 12 }]);
});

test('a watch that catches up receives at most its queue size plus one transaction per batch', async (t) => {
  const subject = new Subject();
  for (let at = 0; at < 50; at++) subject.run(put('a'), put('b'));
  const watch = subject.store.watch({ ...ALL, afterRevision: 0, queueBytesMax: 100 });
  t.is((await watch.next())!.length, 2);
});

test('every coverage mark of the store can be reached', async (t) => {
  const marks = new Set<string>();
  const subject = new Subject([], createStore({ mark: (mark) => marks.add(mark) }));
  const { store } = subject;
  const send = (session: string, sequence: number, transaction: Transaction) =>
    subject.entry({ version: 1, type: 'batch', items: [{ session, sequence, transactions: [transaction] }] });
  const write = { conditions: [], operations: [put('a')] };

  subject.run(put('a'));
  send('s', subject.sequence, write);
  send('never opened', 1, write);
  send('s', ++subject.sequence, { ...write, conditions: [{ type: 'entryTerm', term: 0 }] });

  subject.entry({ version: 2, type: 'setVersion', to: 2 });
  subject.run({ type: 'grantLease', lease: 'l', ttlMs: LEASE_TTL_MS_MIN }, put('b', 'l'));
  subject.run({ type: 'revokeLease', lease: 'l' });
  subject.run(put('c'), { type: 'keepAlive', lease: 'l' });
  subject.entry({ version: 2, type: 'setVersion', to: 1 });

  const slow = store.watch({ ...ALL, afterRevision: store.revision, queueBytesMax: 1 });
  const first = slow.next();
  subject.run(put('a'));
  await first;
  for (let at = 0; at < 3; at++) subject.run(put('a'));
  slow.cancel();

  const snapshot = store.snapshot();
  subject.compact(store.revision);
  snapshot.release();

  const ahead = new Subject();
  for (let at = 0; at < 50; at++) ahead.run(put('a'));
  ahead.compact(50);
  const overtaken = store.watch({ ...ALL, afterRevision: store.revision });
  store.restore(ahead.store.snapshot().chunks());
  await t.throwsAsync(overtaken.next(), { code: 'STORE_COMPACTED' });

  t.deepEqual([...marks].toSorted(), STORE_COVERAGE_MARKS.toSorted());
});
