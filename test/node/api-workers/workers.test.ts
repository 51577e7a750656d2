/**
 * Tests of the copy of the store from which an API worker serves requests. test/e2e/one-cluster.test.ts tests real
 * worker processes.
 */
import test from 'ava';
import fc from '#test/support/fast-check.ts';
import type { StoreReader, StoreView } from '#src/base/store/view.ts';
import { byHand } from '#test/support/hand-clock.ts';
import { drained } from '#test/support/virtual.ts';
import type { StoreOperation } from '#src/base/store/command.ts';
import { KontikiError } from '#src/base/errors.ts';
import { encodeStoreCommand } from '#src/consensus/store/codec.ts';
import { createStore, type KeyValueStore } from '#src/consensus/store/store.ts';
import {
  createWorkerStateFeed,
  type StateFeedToWorker,
  type WorkerStateFeed,
  WorkerStoreReader,
} from '#src/node/api-workers/feed.ts';
import { createApiWorkers, defaultApiWorkerCount } from '#src/node/api-workers/workers.ts';
import type { ToApiWorker } from '#src/node/api-workers/worker.ts';
import type { ServerContext } from '#src/node/shared-parts.ts';
import { createMetrics } from '#src/base/metrics.ts';
import type { HelperProcesses } from '#src/base/ports/companions.ts';
import { createSimLog } from '#src/sim/log.ts';

const ALL = { from: '', to: '\uffff', limit: 0, bytesMax: Infinity };
const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);

class Server {
  readonly store: KeyValueStore = createStore();
  readonly clock = byHand();
  #sequence = 0;
  /** Confirms a read. It resolves at once by default; a test may replace it. */
  confirmed: () => Promise<StoreView> = () => Promise.resolve(this.store);

  constructor() {
    this.#apply(encodeStoreCommand({ version: 1, type: 'openSession', session: 's' }));
    this.#apply(encodeStoreCommand({ version: 2, type: 'setVersion', to: 2 }));
  }

  #apply(data: Uint8Array): void {
    this.store.apply({ index: this.store.appliedIndex + 1, term: 1, data });
  }

  run(...operations: StoreOperation[]): void {
    const items = [{ session: 's', sequence: ++this.#sequence, transactions: [{ conditions: [], operations }] }];
    this.#apply(encodeStoreCommand({ version: 2, type: 'batch', items }));
  }

  put(key: string, value: string): void {
    this.run({ type: 'put', key, head: bytes(`{"v":"${value}","rv":"`), tail: bytes('"}') });
  }

  /** Compacts the store as the leader does. */
  compact(revision: number): void {
    const floors = this.store.floorsThrough(revision);
    if (floors !== undefined) this.run(...floors.operations);
    this.#apply(encodeStoreCommand({ version: 1, type: 'compact', revision }));
  }

  /** Connects a worker's reader. Messages arrive as they do between processes: copied, and asynchronously. */
  feed(): { reader: WorkerStoreReader; feed: WorkerStateFeed; failures: string[] } {
    const failures: string[] = [];
    const later = (give: () => void): void => void Promise.resolve().then(give);
    const reader = new WorkerStoreReader(this.clock.clock, (message) => later(() => feed.receive(message)));
    const feed = createWorkerStateFeed({
      store: this.store,
      reader: { confirm: () => this.confirmed(), local: () => this.store, ageMs: () => 5 } satisfies StoreReader,
      clock: this.clock.clock,
      outage: () => undefined,
      send(message) {
        const copy = structuredClone(message) as StateFeedToWorker;
        later(() => reader.receive(copy));
      },
      failed: (why) => void failures.push(why),
    });
    return { reader, feed, failures };
  }
}

const kinds = fc.constantFrom('pods', 'nodes', 'leases');
const key = fc.tuple(kinds, fc.constantFrom('a', 'b', 'c')).map(([kind, name]) => `/registry/core/${kind}/${name}`);
const step = fc.oneof(
  { weight: 6, arbitrary: fc.record({ type: fc.constant('put' as const), key, value: fc.string({ maxLength: 5 }) }) },
  { weight: 3, arbitrary: fc.record({ type: fc.constant('delete' as const), key }) },
  { weight: 1, arbitrary: fc.record({ type: fc.constant('clear' as const), kind: kinds }) },
  {
    weight: 2,
    arbitrary: fc.record({ type: fc.constant('compact' as const), part: fc.double({ min: 0, max: 1, noNaN: true }) }),
  },
  { weight: 4, arbitrary: fc.constant({ type: 'wait' as const }) },
);

async function play(server: Server, one: typeof step extends fc.Arbitrary<infer T> ? T : never): Promise<void> {
  const { store } = server;
  if (one.type === 'put') server.put(one.key, one.value);
  else if (one.type === 'delete') server.run({ type: 'delete', key: one.key });
  else if (one.type === 'clear')
    server.run({
      type: 'deleteRange',
      from: `/registry/core/${one.kind}/`,
      to: `/registry/core/${one.kind}0`,
      limit: 9,
    });
  else if (one.type === 'wait') await drained();
  else {
    const { compactedRevision: from, revision: to } = store;
    const revision = from + Math.floor((to - from) * one.part);
    if (revision > from) server.compact(revision);
    // The server reports compaction to the worker once a second.
    server.clock.move(1000);
    await drained();
  }
}

function stateAt(view: StoreView, atRevision: number): unknown {
  return view
    .range({ ...ALL, atRevision })
    .items.map(({ key, value }) => [key, value.createRevision, new TextDecoder().decode(value.bytes)]);
}

async function eventsSince(view: StoreView, kind: string, afterRevision: number): Promise<unknown> {
  try {
    const range = { from: `/registry/core/${kind}/`, to: `/registry/core/${kind}0` };
    const watch = view.watch({ ...range, afterRevision, queueBytesMax: 1e6 });
    const next = watch.next();
    next.catch(() => undefined);
    await drained();
    watch.cancel();
    return (await next)?.map(({ type, revision, value }) => [type, revision, new TextDecoder().decode(value.bytes)]);
  } catch (error) {
    return (error as KontikiError).code;
  }
}

test("an API worker's copy matches the server's store for current reads, past revisions and watches", async (t) => {
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 20 }), fc.array(step, { maxLength: 30 }), async (before, after) => {
      const server = new Server();
      for (const one of before) await play(server, one);
      const { reader, feed, failures } = server.feed();
      for (const one of after) await play(server, one);
      server.clock.move(1000);
      await drained();
      feed.stop();
      t.deepEqual(failures, []);
      const ours = server.store;
      const copy = reader.local();
      t.is(copy.revision, ours.revision);
      t.is(copy.compactedRevision, ours.compactedRevision);
      for (let atRevision = ours.compactedRevision; atRevision <= ours.revision; atRevision += 1)
        t.deepEqual(stateAt(copy, atRevision), stateAt(ours, atRevision));
      for (const kind of ['pods', 'nodes'])
        for (let revision = 0; revision <= ours.revision; revision += 1)
          t.deepEqual(await eventsSince(copy, kind, revision), await eventsSince(ours, kind, revision));
    }),
    { numRuns: 60, endOnFailure: true },
  );
});

test("an API worker's read sees all earlier acknowledged writes, and reads in one event-loop turn share one confirmation request", async (t) => {
  const server = new Server();
  server.put('/registry/core/pods/a', 'old');
  const { reader, feed } = server.feed();
  await reader.ready;
  let questions = 0;
  server.confirmed = () => {
    questions += 1;
    return Promise.resolve(server.store);
  };
  // This write has not been sent to the worker yet.
  server.put('/registry/core/pods/a', 'new');
  const held: (() => void)[] = [];
  const turn = { ...server.clock.clock, endOfTurn: (fire: () => void) => void held.push(fire) };
  const grouped = new WorkerStoreReader(turn, (message) => feed.receive(message));
  t.is(grouped.ageMs(), undefined);
  const view = await reader.confirm({ type: 'linearizable' }, { deadlineMs: 1000 });
  t.regex(new TextDecoder().decode(view.get('/registry/core/pods/a')?.bytes), /new/);
  const asked = Array.from({ length: 5 }, () => grouped.confirm({ type: 'linearizable' }, { deadlineMs: 1000 }));
  t.is(held.length, 1);
  questions = 0;
  held[0]!();
  t.is(questions, 1);
  for (const read of asked) read.catch(() => undefined);

  // While one confirmation request goes unanswered, later reads must still send their own.
  let silent = 0;
  server.confirmed = () => {
    silent += 1;
    return new Promise(() => undefined);
  };
  for (let read = 1; read <= 4; read += 1) {
    reader.confirm({ type: 'linearizable' }, { deadlineMs: 1000 }).catch(() => undefined);
    await drained();
    t.is(silent, Math.min(read, 2));
  }
  server.clock.move(50);
  await drained();
  t.is(silent, 3, 'two reads in one question');

  server.confirmed = () => Promise.reject(new KontikiError('REPLICA_NO_LEADER', 'nobody leads', 'later'));
  const refused = reader.confirm({ type: 'linearizable' }, { deadlineMs: 1000 });
  server.clock.move(50);
  await t.throwsAsync(refused, { code: 'REPLICA_NO_LEADER' });
  const future = reader.confirm({ type: 'atLeast', revision: 99 }, { deadlineMs: 1000 });
  server.clock.move(1001);
  await t.throwsAsync(future, { code: 'REPLICA_FUTURE_REVISION' });
  feed.stop();
});

test('connections are handed only to live API workers, a hung worker is replaced, and the server serves in the meantime', async (t) => {
  const server = new Server();
  const { clock, move } = server.clock;
  const processes: { on: Parameters<HelperProcesses['start']>[1]; told: [string, unknown][]; isEnded: boolean }[] = [];
  const companions: HelperProcesses = {
    logFile: (name) => name,
    folder: (name) => name,
    start(_command, on) {
      const one: (typeof processes)[number] = { on, told: [], isEnded: false };
      processes.push(one);
      return {
        send: (message, connection) => void one.told.push([(message as ToApiWorker).type, connection]),
        end: () => void (one.isEnded = true),
      };
    },
  };
  const log = createSimLog(clock);
  const ground = {
    options: {
      config: { api: { workers: 1 }, hostShare: { index: 0, count: 1 } },
      host: {},
      ports: { clock, companions, log },
    },
    own: { identity: {}, keys: { clusterKey: 'one' } },
    replica: { store: server.store, reads: { ageMs: () => 0 }, members: { status: () => ({ leader: 'a' }) } },
    metrics: createMetrics(),
    addresses: {},
  } as unknown as ServerContext;
  const workers = createApiWorkers(ground, { auditLog: undefined });
  const client = {};
  const isTaken = (): boolean => workers.helpers!.take(client);
  workers.start();
  await drained();
  t.is(processes.length, 1);
  t.false(isTaken(), 'it reads the state');
  const say = (type: string): void => processes.at(-1)!.on.message({ type, counted: [] });
  say('ready');
  t.true(isTaken());
  t.deepEqual(processes[0]!.told.at(-1), ['serve', client]);

  const looks = async (count: number): Promise<void> => {
    for (let look = 0; look < count; look += 1) {
      move(1000);
      await drained();
    }
  };
  await looks(5);
  t.false(isTaken(), 'it is silent');
  say('counted');
  t.true(isTaken());
  (ground.own.keys as { clusterKey: string }).clusterKey = 'two';
  await looks(1);
  t.is(processes[0]!.told.at(-1)?.[0], 'keys', 'it learns of new keys');
  await looks(31);
  t.true(processes[0]!.isEnded);
  t.like(log.problems.list(), [{ part: 'api-worker' }], 'one hang is a problem');
  t.is(processes.length, 2);
  t.false(isTaken());
  say('ready');
  t.true(isTaken());
  processes[1]!.on.ended('killed');
  t.false(isTaken());
  workers.stop();
});

test('by default there are no API workers on a machine with few cores or little memory, or that several nodes share', (t) => {
  const usual = (cores: number, count = 1, memoryBytes = 8e9): number =>
    defaultApiWorkerCount({ cpuMillis: cores * 1000, memoryBytes }, { index: 0, count });
  t.deepEqual(
    [1, 2, 3, 4, 8, 16, 64].map((cores) => usual(cores)),
    [0, 0, 1, 1, 2, 4, 4],
  );
  t.is(usual(4, 1, 2e9), 0);
  t.is(usual(16, 3), 0);
});
