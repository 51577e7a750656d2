/**
 * Tests of the simulated ports beyond their shared contract: virtual time, and crashes whose effects a seed decides.
 */
import test from 'ava';

import { createSimWorld } from '#src/sim/clock.ts';
import { createSimDisk, type SimDisk, type SimDiskOptions } from '#src/sim/disk.ts';
import { createSimLog } from '#src/sim/log.ts';
import { createPrng } from '#src/sim/random.ts';
import { runEvents, runFor, settle } from '#test/support/virtual.ts';

test('a simulated clock that runs fast fires its timers early in world time, and on time by its own reading', async (t) => {
  const world = createSimWorld();
  const fast = world.clock({ driftPpm: 100_000 });
  const fired: number[] = [];
  fast.after(110, () => fired.push(world.nowMs()));
  await runFor(world, 200);
  t.is(Math.round(fired[0] ?? 0), 100);
  t.is(Math.round(fast.monotonicMs()), 220);
});

test('simulated wall clocks can differ by node and jump without affecting monotonic time', (t) => {
  const world = createSimWorld();
  const right = world.clock();
  const wrong = world.clock({ wallOffsetMs: -60_000 });
  t.is(right.wallMs() - wrong.wallMs(), 60_000);
  right.jumpWall(5000);
  t.is(right.wallMs() - wrong.wallMs(), 65_000);
  t.is(right.monotonicMs(), wrong.monotonicMs());
});

test('an endOfTurn callback runs before all other callbacks that are due', async (t) => {
  const world = createSimWorld();
  const clock = world.clock();
  const order: string[] = [];
  clock.after(0, () => {
    order.push('turn');
    clock.soon(() => order.push('soon'));
    clock.endOfTurn(() => order.push('end of turn'));
  });
  clock.after(0, () => order.push('next'));
  await runEvents(world, 10);
  t.deepEqual(order, ['turn', 'end of turn', 'next', 'soon']);
});

test('a paused clock fires its timers in order after it resumes, and a revoked clock never fires them', async (t) => {
  const world = createSimWorld();
  const slow = world.clock();
  const dead = world.clock();
  const fired: string[] = [];
  slow.after(1, () => fired.push('one'));
  slow.after(2, () => fired.push('two'));
  dead.after(1, () => fired.push('dead'));
  slow.pause();
  dead.revoke();
  await runFor(world, 10);
  t.deepEqual(fired, []);
  slow.resume();
  await runFor(world, 1);
  t.deepEqual(fired, ['one', 'two']);
});

test('a clock under simulated load delays all callbacks, keeps their order, and does not split an event-loop turn', async (t) => {
  const world = createSimWorld();
  const clock = world.clock();
  const seen: string[] = [];
  const note = (what: string): void => void seen.push(`${what} ${world.nowMs()}`);
  clock.load(() => 20);
  clock.after(10, () => {
    note('timer');
    clock.endOfTurn(() => note('end'));
    clock.soon(() => note('soon'));
  });
  world.after(15, () => clock.run(() => note('message')));
  clock.after(16, () => note('cancelled')).cancel();
  world.after(70, () => clock.load(undefined));
  clock.after(80, () => note('timer'));
  await runFor(world, 200);
  t.deepEqual(seen, ['timer 30', 'end 30', 'message 30', 'soon 50', 'timer 80']);
});

test('cancelled timers are not counted and do not advance virtual time', (t) => {
  const world = createSimWorld();
  world.after(50, () => undefined).cancel();
  t.is(world.size(), 0);
  t.false(world.runNext());
  t.is(world.nowMs(), 0);
});

test('a forked PRNG depends only on its seed and name, not on the numbers drawn before', (t) => {
  const a = createPrng(42);
  const b = createPrng(42);
  b.uint32();
  t.deepEqual(a.fork('disk').bytes(8), b.fork('disk').bytes(8));
  t.notDeepEqual(a.fork('disk').bytes(8), a.fork('network').bytes(8));
  t.notDeepEqual(createPrng(1).bytes(8), createPrng(2).bytes(8));
});

const pattern = (byte: number, length = 2048): Uint8Array => new Uint8Array(length).fill(byte);

/**
 * Writes and syncs ones, overwrites them with unsynced twos, and crashes. Returns one digit per surviving sector, or
 * '-' if the file is gone.
 */
async function afterCrash(seed: number, kind: 'power' | 'process', options: { nameSynced: boolean }): Promise<string> {
  const world = createSimWorld();
  const base: SimDiskOptions = { clock: world.clock(), prng: createPrng(seed) };
  const disk = createSimDisk(base);
  const write = async (): Promise<void> => {
    const file = await disk.open('f', { create: true });
    await file.write(0, [pattern(1)]);
    await file.sync();
    if (options.nameSynced) await disk.syncDirectory('');
    await file.write(0, [pattern(2)]);
  };
  await settle(world, write());
  const next = createSimDisk({ ...base, clock: world.clock(), medium: disk.crash(kind) });
  return settle(world, digits(next));
}

async function digits(disk: SimDisk): Promise<string> {
  if (!(await disk.exists('f'))) return '-';
  const bytes = await (await disk.open('f')).read(0, 2048);
  return [0, 512, 1024, 1536].map((at) => bytes[at]).join('');
}

test('a simulated power cut keeps synced data, and of unsynced data keeps none, all, a prefix or scattered sectors', async (t) => {
  const seen = new Set<string>();
  for (let seed = 1; seed <= 60; seed += 1) seen.add(await afterCrash(seed, 'power', { nameSynced: true }));
  for (const want of ['1111', '2222']) t.true(seen.has(want), `${want} never happened`);
  t.true(
    [...seen].some((one) => /^2+1+$/.test(one)),
    'never torn in front',
  );
  t.true(
    [...seen].some((one) => /12/.test(one)),
    'never out of order',
  );
  t.true(
    [...seen].every((one) => /^[12]{4}$/.test(one)),
    `something else was read: ${[...seen].join(' ')}`,
  );
  t.is(await afterCrash(5, 'power', { nameSynced: true }), await afterCrash(5, 'power', { nameSynced: true }));
});

test('on the simulated disk, a file name is durable only after its directory is synced', async (t) => {
  const seen = new Set<string>();
  for (let seed = 1; seed <= 30; seed += 1) seen.add(await afterCrash(seed, 'power', { nameSynced: false }));
  t.true(seen.has('-'), 'the name was never lost');
  t.true(seen.size > 1, 'the name was always lost');
});

test('a simulated kill -9 keeps all data that was written to the kernel, even unsynced', async (t) => {
  for (let seed = 1; seed <= 10; seed += 1) t.is(await afterCrash(seed, 'process', { nameSynced: false }), '2222');
});

test('after a failed sync on the simulated disk, a second sync succeeds without making the data durable', async (t) => {
  const seen = new Set<string>();
  for (let seed = 1; seed <= 20; seed += 1) {
    const world = createSimWorld();
    const base: SimDiskOptions = { clock: world.clock(), prng: createPrng(seed) };
    const disk = createSimDisk(base);
    const file = await settle(world, disk.open('f', { create: true }));
    await settle(world, disk.syncDirectory(''));
    await settle(world, file.write(0, [pattern(2)]));
    disk.faults.failSyncs = 1;
    await t.throwsAsync(settle(world, file.sync()), { code: 'DISK_IO' });
    await settle(world, file.sync());
    t.is((await settle(world, file.read(0, 1)))[0], 2, 'readers go on seeing it');
    seen.add(await settle(world, digits(createSimDisk({ ...base, clock: world.clock(), medium: disk.crash() }))));
  }
  t.true([...seen].some((one) => one !== '2222'));
});

test('a crashed simulated disk completes no pending call and does not affect the next incarnation', async (t) => {
  const world = createSimWorld();
  const base: SimDiskOptions = { clock: world.clock(), prng: createPrng(1) };
  const disk = createSimDisk(base);
  const file = await settle(world, disk.open('f', { create: true }));
  const answered: string[] = [];
  void file.write(0, [pattern(1)]).finally(() => answered.push('pending'));
  const next = createSimDisk({ ...base, clock: world.clock(), medium: disk.crash('process') });
  void file.write(0, [pattern(2)]).finally(() => answered.push('later'));
  void disk.remove('f').finally(() => answered.push('remove'));
  await runFor(world, 100);
  t.deepEqual(answered, []);
  t.true(await settle(world, next.exists('f')));
});

test('the simulated log keeps the level, subsystem and fields of the lines of all scopes, in order', (t) => {
  const log = createSimLog(createSimWorld().clock());
  log.scope('raft').info('one', { term: 1 });
  log.warn('two');
  t.like(log.lines, [
    { level: 'info', subsystem: 'raft', message: 'one', fields: { term: 1 } },
    { level: 'warn', subsystem: 'node', message: 'two' },
  ]);
});
