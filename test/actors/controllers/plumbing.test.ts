/** Tests the infrastructure of the controllers: informers, the Event recorder and work queues. */
import test from 'ava';
import { ApiError } from '#src/api/api-error.ts';
import type { Event } from '#src/api/objects/event.ts';
import type { ConfigMap } from '#src/api/objects/namespace.ts';
import { CONFIG_MAPS, EVENTS } from '#src/api/resources.ts';
import {
  createWorkQueue,
  QUEUE_KEY_INTERVAL_MS,
  QUEUE_KEY_INTERVAL_MS_MAX,
  QUEUE_RETRY_MIN_MS,
} from '#actors/controllers/work-queue.ts';
import type { Client } from '#src/client/client.ts';
import { createEventRecorder, EVENT_FLUSH_MS, EVENT_RATE_LIMIT_BURST } from '#src/client/event-recorder.ts';
import { createInformer, INFORMER_RETRY_MIN_MS } from '#src/client/informer.ts';
import { IndexedObjectCache, LABEL_INDICES_MAX } from '#src/client/object-copy.ts';
import { createPrng, createSimRandom } from '#src/sim/random.ts';
import { KontikiError } from '#src/base/errors.ts';
import { pause } from '#src/base/loop.ts';
import { busyClock } from '#test/support/busy-clock.ts';
import { objectsFixture, type ObjectsFixture } from '#test/support/objects-fixture.ts';
import { drained, runFor } from '#test/support/virtual.ts';
import { memoryLog } from '#test/support/memory-log.ts';

const map = (name: string, labels: Record<string, string> = {}): ConfigMap => ({
  apiVersion: 'v1',
  kind: 'ConfigMap',
  metadata: { name, namespace: 'default', labels },
});

async function fixture(wrap: (client: Client) => Client = (client) => client) {
  const api = objectsFixture();
  const random = createSimRandom(createPrng(5));
  const informer = createInformer<ConfigMap>({
    client: wrap(api.admin),
    clock: api.clock,
    log: api.log,
    random,
    resource: CONFIG_MAPS,
    options: { namespace: 'default', indices: { app: ({ metadata }) => [metadata.labels?.['app'] ?? ''] } },
  });
  const changes: string[] = [];
  informer.onChange((type, object) => changes.push(`${type} ${object.metadata.name}`));
  return { ...api, random, informer, changes, pass: (ms: number) => runFor(api.world, ms) };
}
const names = (objects: ConfigMap[]) => objects.map(({ metadata }) => metadata.name);
const create = (api: ObjectsFixture, object: ConfigMap) => api.run(api.admin.create(CONFIG_MAPS, object));

test('an informer lists, watches and indexes objects, and replays existing objects to a handler added later', async (t) => {
  const f = await fixture();
  await create(f, map('a', { app: 'web' }));
  t.false(f.informer.isSynced());
  f.informer.start();
  await f.run(f.informer.synced());
  await create(f, map('b', { app: 'web' }));
  await f.run(
    f.admin.patch(
      CONFIG_MAPS,
      'a',
      { type: 'merge', body: { metadata: { labels: { app: 'db' } } } },
      { namespace: 'default' },
    ),
  );
  await f.run(f.admin.delete(CONFIG_MAPS, 'b', { namespace: 'default' }));
  await f.pass(10);
  t.deepEqual(f.changes, ['ADDED a', 'ADDED b', 'MODIFIED a', 'DELETED b']);
  t.deepEqual(names(f.informer.byIndex('app', 'db')), ['a']);
  t.deepEqual(f.informer.byIndex('app', 'web'), []);
  t.deepEqual(names(f.informer.withLabels('default', { app: 'db' })), ['a']);
  t.is(Number(f.informer.resourceVersion()), f.replica.store.revision);
  const late: string[] = [];
  f.informer.onChange((type, object) => late.push(`${type} ${object.metadata.name}`));
  t.deepEqual(late, ['ADDED a']);
});

test('the informer cache finds objects by any labels, however many different label keys are queried', (t) => {
  const copy = new IndexedObjectCache<ConfigMap>((error) => t.fail(String(error)));
  const found = (labels: Record<string, string>, namespace = 'default') => names(copy.withLabels(namespace, labels));
  copy.put(map('a', { app: 'web', tier: 'x' }));
  t.deepEqual(found({ app: 'web' }), ['a']);
  copy.put(map('b', { app: 'web', constructor: 'y' }));
  t.deepEqual(found({ app: 'web' }), ['a', 'b']);
  t.deepEqual(found({ app: 'web', tier: 'x' }), ['a']);
  t.deepEqual(found({ constructor: 'y' }), ['b']);
  t.deepEqual(found({ app: 'web' }, 'other'), []);
  t.deepEqual(found({}), ['a', 'b']);
  for (let i = 0; i <= LABEL_INDICES_MAX; i += 1) t.deepEqual(found({ [`other-${i}`]: 'z' }), []);
  copy.put(map('c', { last: 'z', app: 'db' }));
  t.deepEqual(found({ last: 'z' }), ['c'], 'there is no index of it');
  copy.drop('default/c');
  t.deepEqual(found({ last: 'z' }), []);
  t.deepEqual(found({ app: 'db' }), []);
});

test('an informer resumes a closed watch, and after compaction lists again and reports the objects deleted meanwhile', async (t) => {
  let broken = false;
  let listing = true;
  const failing = new ApiError(503, 'ServiceUnavailable', 'no quorum');
  let current: { cancel(): void } | undefined;
  const f = await fixture((client) => ({
    ...client,
    list: async (...args) => {
      if (!listing) throw failing;
      return (await client.list(...args)) as never;
    },
    watch: async (...args) => {
      if (broken) throw failing;
      const watch = await client.watch(...args);
      current = watch;
      return watch as never;
    },
  }));
  f.informer.start();
  await f.run(f.informer.synced());
  await create(f, map('a'));
  await f.pass(10);
  current?.cancel();
  await create(f, map('b'));
  await f.pass(1_000);
  t.deepEqual(f.changes, ['ADDED a', 'ADDED b'], 'nothing twice, nothing lost');

  broken = true;
  current?.cancel();
  await f.pass(INFORMER_RETRY_MIN_MS * 4);
  await f.run(f.admin.delete(CONFIG_MAPS, 'a', { namespace: 'default' }));
  await create(f, map('c'));
  f.replica.compact(f.replica.store.revision);
  broken = false;
  listing = false;
  await f.pass(5_000);
  t.false(f.informer.isSynced(), 'who begins now has to wait');
  listing = true;
  await f.pass(60_000);
  t.true(f.informer.isSynced());
  t.deepEqual(f.changes.slice(2), ['ADDED c', 'DELETED a']);
  f.informer.stop();
  await create(f, map('d'));
  await f.pass(1_000);
  t.deepEqual(names(f.informer.list()), ['b', 'c'], 'stopped, it keeps what it has');
});

test("an informer's cache never looks incomplete while a new list replaces its content", async (t) => {
  let isCut = false;
  let current: { cancel(): void } | undefined;
  const f = await fixture((client) => ({
    ...client,
    watch: async (...args) => {
      if (isCut) throw new ApiError(503, 'ServiceUnavailable', 'no quorum');
      current = await client.watch(...args);
      return current as never;
    },
  }));
  const COUNT = 300;
  const all = (prefix: string) => Array.from({ length: COUNT }, (_, at) => map(`${prefix}${at}`));
  await f.run(f.admin.batch(all('old').map((object) => ({ verb: 'create', resource: CONFIG_MAPS, object }))));
  f.informer.start();
  await f.run(f.informer.synced());
  isCut = true;
  current?.cancel();
  await f.pass(INFORMER_RETRY_MIN_MS * 4);
  const gone = all('old').map(({ metadata: { name = '', namespace = '' } }) => ({ name, namespace }));
  await f.run(f.admin.batch(gone.map((place) => ({ verb: 'delete', resource: CONFIG_MAPS, ...place }))));
  await f.run(f.admin.batch(all('new').map((object) => ({ verb: 'create', resource: CONFIG_MAPS, object }))));
  f.replica.compact(f.replica.store.revision);
  isCut = false;
  const seen: number[] = [];
  const look = (): void => {
    seen.push(f.informer.list().length);
    if (!f.informer.isSynced() || seen.length < 10) f.clock.soon(look);
  };
  f.informer.onChange((_type, { metadata }) => {
    if (metadata.name === 'new0') look();
  });
  await f.pass(60_000);
  t.is(f.informer.list().length, COUNT);
  t.true(seen.length > 2 && Math.min(...seen) >= COUNT, seen.join());
  f.informer.stop();
});

test('an informer that waited a long time for a leader syncs within seconds of an election', async (t) => {
  let hasLeader = false;
  const f = await fixture((client) => ({
    ...client,
    list: async (...args) => {
      if (!hasLeader) throw new KontikiError('REPLICA_NO_LEADER', 'nobody leads', 'later');
      return (await client.list(...args)) as never;
    },
  }));
  f.informer.start();
  await f.pass(600_000);
  hasLeader = true;
  await f.pass(5_000);
  t.true(f.informer.isSynced());
  f.informer.stop();
});

test('the Event recorder merges equal Events into one with a count, and rate-limits a noisy source', async (t) => {
  const f = await fixture();
  const recorder = createEventRecorder({
    client: f.admin,
    clock: f.clock,
    log: f.log,
    random: f.random,
    component: 'tester',
  });
  const subject = { ...(await create(f, map('a'))), apiVersion: 'v1', kind: 'ConfigMap' };
  const events = async () => (await f.run(f.admin.list<Event>(EVENTS, { namespace: 'default' }))).items;
  for (let i = 0; i < 3; i += 1) recorder.record(subject, { type: 'Warning', reason: 'Odd', message: 'again' });
  await f.pass(EVENT_FLUSH_MS + 50);
  recorder.record(subject, { type: 'Warning', reason: 'Odd', message: 'again' });
  await f.pass(EVENT_FLUSH_MS + 50);
  t.is((await events()).length, 1);
  t.like((await events())[0], {
    count: 4,
    type: 'Warning',
    reason: 'Odd',
    message: 'again',
    involvedObject: { kind: 'ConfigMap', name: 'a', uid: subject.metadata.uid },
    source: { component: 'tester' },
  });
  for (let i = 0; i < 100; i += 1) recorder.record(subject, { type: 'Normal', reason: 'Chat', message: `number ${i}` });
  await f.pass(2_000);
  const all = await events();
  t.is(all.length, 1 + EVENT_RATE_LIMIT_BURST, 'the warnings have a burst of their own');
  // kubectl shows Events of the same second in list order, so their names must sort by creation.
  t.deepEqual(
    all.slice(1).map(({ message }) => message),
    Array.from({ length: EVENT_RATE_LIMIT_BURST }, (_, i) => `number ${i}`),
  );
  recorder.stop();
});

test('a work queue gives a key to one worker at a time, coalesces repeated adds, and retries a failure with backoff', async (t) => {
  const { world, clock, log } = objectsFixture();
  const handled: number[] = [];
  let inside = 0;
  let fail = false;
  const queue = createWorkQueue({
    name: 'test',
    clock,
    log,
    handle: async () => {
      inside += 1;
      t.is(inside, 1);
      handled.push(clock.monotonicMs());
      await new Promise<void>((resolve) => void clock.after(10, resolve));
      inside -= 1;
      if (fail) throw new Error('refused');
    },
  });
  queue.add('a');
  await runFor(world, 100);
  t.deepEqual(handled, [], 'not before it is started');
  queue.start();
  for (let i = 0; i < 20; i += 1) {
    queue.add('a');
    await runFor(world, 1);
  }
  await runFor(world, 500);
  t.is(handled.length, 2, 'twenty changes in one wave are one more look');
  t.true((handled[1] ?? 0) - (handled[0] ?? 0) >= QUEUE_KEY_INTERVAL_MS);
  fail = true;
  queue.add('a');
  await runFor(world, QUEUE_RETRY_MIN_MS * 4);
  t.is(handled.length, 5, 'at 0, 110 and 320 ms');
  queue.stop();
  const before = handled.length;
  await runFor(world, 60_000);
  t.is(handled.length, before);
  t.is(queue.length, 0);
});

test('a work queue reports a key that keeps failing as a Problem of the node until the key succeeds', async (t) => {
  const { world, clock } = objectsFixture();
  const log = memoryLog(clock);
  let isBroken = true;
  const handle = (key: string): Promise<void> =>
    isBroken && key === 'shop/web' ? Promise.reject(new Error('refused')) : Promise.resolve();
  const queue = createWorkQueue({ name: 'test', clock, log, handle });
  queue.start();
  for (const key of ['shop/db', 'shop/web']) queue.add(key);
  await runFor(world, 10_000);
  t.deepEqual(log.problems.list(), []);
  await runFor(world, 20_000);
  t.like(log.problems.list(), [{ part: 'controller test', cause: 'shop/web: refused' }]);
  isBroken = false;
  await runFor(world, 60_000);
  t.deepEqual(log.problems.list(), []);
  queue.stop();
});

test('a work queue with thousands of keys that need no work yields to the event loop every few milliseconds', async (t) => {
  const { world, clock, log } = objectsFixture();
  let workedMs = 0;
  const queue = createWorkQueue({
    name: 'test',
    clock: {
      monotonicMs: () => clock.monotonicMs() + workedMs,
      wallMs: () => clock.wallMs(),
      after: (delayMs, fire) => clock.after(delayMs, fire),
      soon: (fire) => clock.soon(fire),
      endOfTurn: (fire) => clock.endOfTurn(fire),
    },
    log,
    handle: () => {
      workedMs += 1;
      return Promise.resolve();
    },
  });
  queue.start();
  for (let i = 0; i < 100; i += 1) queue.add(`${i}`);
  await drained();
  t.true(workedMs < 10, `${workedMs} ms of one turn`);
  await runFor(world, 1);
  t.is(workedMs, 100);
  t.is(queue.length, 0);
  // Enumerating the keys also takes time, so `addAll` must yield too.
  let found = 0;
  const names = function* (): Generator<string> {
    for (; found < 100; found += 1, workedMs += 1) yield `${found}`;
  };
  const added = queue.addAll(names());
  await drained();
  t.true(found < 10, `${found} in one turn`);
  await runFor(world, 1);
  await added;
  t.deepEqual([found, workedMs, queue.length], [100, 300, 0]);
  queue.stop();
});

test('a work queue waits longer between reconciles of a constantly changing key while the event loop is busy', async (t) => {
  const { world, log, ...api } = objectsFixture();
  const { clock, setBusy } = busyClock(api.clock);
  const beganMs: number[] = [];
  const handle = async (key: string): Promise<void> => {
    beganMs.push(clock.monotonicMs());
    await pause(clock, 200);
    queue.add(key);
  };
  const queue = createWorkQueue({ name: 'test', clock, log, handle });
  const lastRestMs = (): number => Math.round(beganMs.at(-1)! - beganMs.at(-2)! - 200);
  queue.start();
  queue.add('a');
  await runFor(world, 2000);
  t.is(lastRestMs(), QUEUE_KEY_INTERVAL_MS);
  setBusy(true);
  await runFor(world, 2000);
  t.is(lastRestMs(), QUEUE_KEY_INTERVAL_MS_MAX);
  queue.stop();
});
