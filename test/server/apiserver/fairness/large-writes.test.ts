/**
 * Tests that large writes wait for a share of the byte budget before their bodies are read, and that they delay no
 * other requests.
 */
import test from 'ava';
import { pause } from '#src/base/loop.ts';
import { createSimWorld } from '#src/sim/clock.ts';
import { FAIRNESS_QUEUE_WAIT_MS_MAX } from '#src/server/apiserver/fairness/fairness.ts';
import {
  LARGE_WRITE_TOTAL_BYTES_MAX,
  LARGE_WRITE_USER_BYTES_MAX,
  LARGE_WRITE_THROTTLE_MS,
  LargeWriteLimiter,
  SMALL_WRITE_TARGET_MS,
  STALLED_WRITE_CHECK_MS,
  STALLED_WRITE_USER_BYTES_MAX,
  QUEUED_WRITE_USER_BYTES_MAX,
} from '#src/server/apiserver/fairness/large-writes.ts';
import { serverFixture } from '#test/support/server-fixture.ts';
import { runFor } from '#test/support/virtual.ts';

const MIB = 1024 * 1024;
const MAPS = '/api/v1/namespaces/default/configmaps';

test('large writes are admitted round-robin between users when the byte budget is exhausted', async (t) => {
  const world = createSimWorld();
  const writes = new LargeWriteLimiter(world.clock());
  const holders = Array.from({ length: LARGE_WRITE_TOTAL_BYTES_MAX / MIB }, (_, at) =>
    writes.admit(`holder-${at}`, MIB),
  );
  const started: string[] = [];
  for (const user of ['a', 'a', 'a', 'b', 'b']) void writes.admit(user, MIB / 4).then(() => started.push(user));
  await runFor(world, 1);
  t.deepEqual(started, []);
  for (const release of await Promise.all(holders)) release();
  await runFor(world, 1);
  t.deepEqual(started, ['a', 'b', 'a', 'b', 'a']);
});

test('a large write that waits too long or finds the queue full is rejected, and holds none of the byte budget', async (t) => {
  const world = createSimWorld();
  const writes = new LargeWriteLimiter(world.clock());
  const release = await writes.admit('a', LARGE_WRITE_USER_BYTES_MAX);
  const waiting = Promise.allSettled(
    Array.from({ length: QUEUED_WRITE_USER_BYTES_MAX / MIB }, () => writes.admit('a', MIB)),
  );
  await t.throwsAsync(writes.admit('a', MIB), { code: 'API_TooManyRequests' });
  await runFor(world, FAIRNESS_QUEUE_WAIT_MS_MAX);
  t.true((await waiting).every(({ status }) => status === 'rejected'));
  release();
  await t.notThrowsAsync(writes.admit('a', LARGE_WRITE_USER_BYTES_MAX));
});

test("a user's hanging large writes block only that user's large writes, including patches of a large object", async (t) => {
  const f = await serverFixture();
  const create = (name: string, bytes: number) => {
    const body = JSON.stringify({ metadata: { name }, data: { a: 'x'.repeat(bytes) } });
    return { method: 'POST', url: MAPS, body, headers: { 'content-length': String(body.length) } };
  };
  t.is((await f.ask(create('large', 100_000))).status, 201);
  const hanging = { method: 'POST', url: MAPS, bodyless: true, headers: { 'content-length': String(MIB) } };
  for (let at = 0; at < LARGE_WRITE_USER_BYTES_MAX / MIB; at += 1) f.open(hanging);
  const headers = { 'content-type': 'application/merge-patch+json' };
  const patch = f.open({ method: 'PATCH', url: `${MAPS}/large`, headers, body: { data: { b: '' } } });

  t.is((await f.ask(create('small', 100))).status, 201);
  const client = { commonName: 'other', organizations: ['system:masters'] };
  t.is((await f.ask({ ...create('others', 100_000), client })).status, 201);
  t.is(patch.status, 0);
  await runFor(f.world, FAIRNESS_QUEUE_WAIT_MS_MAX);
  t.is(patch.status, 429);
});

test('a create without Content-Length waits only if its body is large, and frees its bytes when it ends', async (t) => {
  const f = await serverFixture();
  const create = (name: string, bytes: number) => ({
    method: 'POST',
    url: MAPS,
    body: { metadata: { name }, data: { a: 'x'.repeat(bytes) } },
  });
  for (const name of ['first', 'second']) t.is((await f.ask(create(name, 100_000))).status, 201);
  f.open({ method: 'POST', url: MAPS, bodyless: true, headers: { 'content-length': String(MIB / 2) } });
  const large = f.open(create('large', 100_000));

  t.is((await f.ask(create('small', 100))).status, 201);
  t.is(large.status, 0);
  await runFor(f.world, FAIRNESS_QUEUE_WAIT_MS_MAX);
  t.is(large.status, 429);
});

test('a burst of large writes leaves the thread half of its time, but only while small writes are slow', async (t) => {
  const f = await serverFixture();
  f.clock.busyMs = () => f.clock.monotonicMs();
  const commitMs = 2 * SMALL_WRITE_TARGET_MS;
  const propose = f.replica.proposer.propose.bind(f.replica.proposer);
  f.replica.proposer.propose = (...given) => pause(f.clock, commitMs).then(() => propose(...given));
  const create = (bytes: number) => {
    const body = JSON.stringify({ metadata: { generateName: 'm' }, data: { a: 'x'.repeat(bytes) } });
    return f.open({ method: 'POST', url: MAPS, body, headers: { 'content-length': String(body.length) } }).done;
  };
  /** Returns the time of three large writes, in units of one commit. */
  async function timeBurst(): Promise<number> {
    const beganMs = f.clock.monotonicMs();
    await f.run(Promise.all([600_000, 600_000, 600_000].map(create)));
    return Math.round((f.clock.monotonicMs() - beganMs) / commitMs);
  }
  t.is(await timeBurst(), 3);
  await f.run(create(10));
  t.is(await timeBurst(), 5);
  await runFor(f.world, LARGE_WRITE_THROTTLE_MS);
  t.is(await timeBurst(), 3);
});

test("large writes that wait for a webhook let the user's next ones start, up to a limit whose error says why", async (t) => {
  const world = createSimWorld();
  const writes = new LargeWriteLimiter(world.clock());
  const count = STALLED_WRITE_USER_BYTES_MAX / MIB;
  const started: (() => void)[] = [];
  const write = (isWaiting: boolean) => writes.admit('a', MIB, { isWaiting }).then((release) => started.push(release));
  for (let at = 0; at < count; at += 1) void write(true);
  const refused = t.throwsAsync(write(true), { message: /slow admission webhook/ });
  await runFor(world, count * STALLED_WRITE_CHECK_MS);
  t.is(started.length, count);
  await runFor(world, FAIRNESS_QUEUE_WAIT_MS_MAX);
  await refused;

  for (let at = 0; at < 2; at += 1) void write(false);
  for (const release of started.splice(0)) release();
  await runFor(world, count * STALLED_WRITE_CHECK_MS);
  t.is(started.length, 1, 'writes that do not wait have the usual share');
});
