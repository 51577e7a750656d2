import test from 'ava';
import type { TakenDiskEvents } from '#src/base/crash-states.ts';
import { DivertedDisks } from '#src/volumes/process/crash-states/diverted-disks.ts';
import { MemoryDisk } from '#src/volumes/process/crash-states/memory-disk.ts';
import type { FuseFileRequestHandler } from '#src/volumes/process/devices/fuse.ts';
import fc, { runs } from '#test/support/fast-check.ts';
import { byHand } from '#test/support/hand-clock.ts';

const BLOCK = 4096;
const filled = (byte: number, length = BLOCK): Buffer => Buffer.alloc(length, byte);

/** Two diverted volumes. `answers` has what the kernel was told last about each request. */
async function twoDisks() {
  const mounted = new Set<string>();
  const { clock, move } = byHand();
  const overtaken = Promise.withResolvers<void>();
  const pageCache = { writeBack: () => Promise.resolve(), overtake: () => overtaken.promise };
  const disks = new DivertedDisks({ clock, pageCache, isServed: (id) => mounted.has(id) });
  await disks.answer({ type: 'divert', volumes: ['a', 'b'] });
  await disks.answer({ type: 'reset', record: 'late' });
  const answers = new Map<number, Uint8Array | 'done' | 'failed'>();
  const mount = (id: string): FuseFileRequestHandler => {
    const real = (): never => {
      throw new Error('the request has reached the real volume');
    };
    const requests = { write: real, read: real, discard: real, flush: real };
    const file = {
      answer: (request: number, data?: Uint8Array) => void answers.set(request, data ?? 'done'),
      fail: (request: number) => void answers.set(request, 'failed'),
      free: () => undefined,
    };
    disks.divert({ id, requests, file })!.noteMount(id);
    return requests;
  };
  const take = async (): Promise<TakenDiskEvents> => (await disks.answer({ type: 'take' }))!;
  return { move, overtaken, disks, mounted, answers, take, a: mount('a'), b: mount('b') };
}

const shown = ({ events }: TakenDiskEvents): string[] =>
  events.map((event) => `${event.type} ${event.disk}${event.type === 'write' ? `/${event.block}` : ''}`);

test('the requests to all disks are recorded in one order, block by block, and each event is taken once', async (t) => {
  const { a, b, take } = await twoDisks();
  a.write(2, BLOCK, filled(1, 2 * BLOCK));
  b.write(4, 0, filled(2));
  a.flush(6);
  t.deepEqual(shown(await take()), ['write 0/1', 'write 0/2', 'write 1/0', 'flush 0']);
  a.write(8, 0, filled(3, 600 * BLOCK));
  t.deepEqual([(await take()).left, (await take()).left, (await take()).events.length], [88, 0, 0]);
});

test('only the named volumes are diverted, and only until the end', async (t) => {
  const { disks } = await twoDisks();
  t.deepEqual([disks.has('a'), disks.has('c')], [true, false]);
  await disks.answer({ type: 'end' });
  t.false(disks.has('a'));
});

test('a reset returns to the loaded content, and is refused while a volume is mounted', async (t) => {
  const { disks, mounted, answers, a } = await twoDisks();
  await disks.answer({ type: 'load', blocks: [{ disk: 0, block: 3, data: filled(7).toString('base64') }] });
  a.write(2, 3 * BLOCK, filled(8, 2 * BLOCK));
  mounted.add('b');
  await t.throwsAsync(disks.answer({ type: 'reset' }), { message: 'the volume b is still mounted' });
  mounted.clear();
  await disks.answer({ type: 'reset' });
  a.read(4, 3 * BLOCK, 2 * BLOCK);
  t.deepEqual(answers.get(4), Buffer.concat([filled(7), filled(0)]));
  await t.throwsAsync(disks.answer({ type: 'load', blocks: [{ disk: 2, block: 0 }] }), { code: 'VOLUME_FAULT' });
});

test('the request that is made to fail changes nothing and is not recorded, and the next one passes', async (t) => {
  const { disks, answers, take, a } = await twoDisks();
  await disks.answer({ type: 'fail', after: 1 });
  a.flush(2);
  a.write(4, BLOCK, filled(1));
  a.flush(6);
  a.read(8, BLOCK, BLOCK);
  t.deepEqual([...answers.values()], ['done', 'failed', 'done', filled(0)]);
  const taken = await take();
  t.deepEqual([shown(taken), taken.failed], [['flush 0', 'flush 0'], { type: 'write', disk: 0, block: 1 }]);
});

test('a held flush is recorded and answered when its time is over, or when it is released', async (t) => {
  const { disks, answers, take, move, a } = await twoDisks();
  await disks.answer({ type: 'hold', flushMs: 100 });
  for (const [request, release] of [
    [2, () => move(1)],
    [6, () => disks.answer({ type: 'hold' })],
  ] as const) {
    a.write(request, 0, filled(1));
    a.flush(request + 1);
    move(99);
    t.deepEqual([shown(await take()), answers.has(request + 1)], [['write 0/0'], false]);
    await release();
    t.deepEqual([shown(await take()), answers.has(request + 1)], [['flush 0'], true]);
  }
});

test('a write that cannot be overtaken is answered all the same, and ends the record', async (t) => {
  const { disks, answers, take, overtaken, a } = await twoDisks();
  await disks.answer({ type: 'hold', overtakingFiles: 1 });
  a.write(2, 0, filled(1));
  a.write(4, BLOCK, filled(2));
  t.deepEqual([...answers.keys()], [4]);
  overtaken.reject(new Error('dd is missing'));
  await disks.answer({ type: 'hold' });
  t.is(answers.get(2), 'done');
  await t.throwsAsync(take, { message: /leave 'reordered' out of crashStates.commits: dd is missing/ });
});

test("a disk is prepared before the Pod's first container only", async (t) => {
  const { disks, take } = await twoDisks();
  await Promise.all([disks.answer({ type: 'prepare' }), disks.answer({ type: 'prepare' })]);
  t.deepEqual(shown(await take()), ['prepared 0', 'prepared 1']);
});

test('a volume process that has restarted refuses to go on, instead of serving the real volumes', async (t) => {
  await t.throwsAsync(new DivertedDisks({ ...byHand(), isServed: () => false }).answer({ type: 'reset' }), {
    message: /has restarted/,
  });
});

test('a disk in memory reads as a plain buffer does, after any writes and discards of sectors', async (t) => {
  const range = fc.record({ sector: fc.nat(40), count: fc.integer({ min: 1, max: 23 }), byte: fc.nat(3) });
  const property = fc.property(fc.array(range), range, (changes, read) => {
    const disk = new MemoryDisk();
    const plain = Buffer.alloc(64 * 512);
    for (const { sector, count, byte } of changes) {
      if (byte === 3) disk.discard(sector * 512, count * 512);
      else disk.write(sector * 512, filled(byte, count * 512));
      plain.fill(byte % 3, sector * 512, (sector + count) * 512);
    }
    const at = read.sector * 512;
    const length = read.count * 512;
    return disk.read(at, length).equals(plain.subarray(at, at + length));
  });
  await t.notThrowsAsync(fc.assert(property, { numRuns: runs(1600) }));
});

test('a trim of a petabyte touches only the blocks that hold data', (t) => {
  const disk = new MemoryDisk();
  disk.write(2 ** 45, filled(1));
  t.deepEqual(disk.discard(0, 2 ** 50), [{ block: 2 ** 33, data: undefined }]);
});
