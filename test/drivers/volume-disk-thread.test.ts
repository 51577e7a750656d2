/** Tests of the thread that writes and syncs the files of volumes. test/base/ports/volume-disk.integration.test.ts tests its calls. */
import { closeSync, mkdtempSync, openSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { freeBuffer } from '#src/base/free-buffer.ts';
import { DiskThread } from '#src/drivers/volume-disk-thread.ts';

test('a disk thread stops only while it is free, and the next call starts it again', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'kt-thread-'));
  const descriptor = openSync(join(folder, 'a'), 'w');
  t.teardown(() => {
    closeSync(descriptor);
    rmSync(folder, { recursive: true });
  });
  const thread = new DiskThread();
  const write = (at: number, data: Buffer): Promise<unknown> =>
    new Promise((resolve) => thread.submit([{ descriptor, call: { at, data } }], resolve));
  // Small data is copied, and large data is passed by its address.
  const parts = [Buffer.alloc(10, 'a'), Buffer.alloc(100_001, 'bcd').subarray(1)];
  for (const [index, data] of parts.entries()) {
    const written = write(10 * index, data);
    t.false(thread.stopIfFree());
    t.is(await written, null);
    t.true(thread.stopIfFree());
    t.false(thread.isFree);
  }
  t.true(readFileSync(join(folder, 'a')).equals(Buffer.concat(parts)));
});

test('a disk thread refuses a write outside a file, and data that is freed', (t) => {
  const freed = Buffer.allocUnsafeSlow(100_000);
  freeBuffer(freed);
  const data = Buffer.alloc(100_000);
  for (const call of [
    { at: -1, data },
    { at: 0.5, data },
    { at: 2 ** 53, data },
    { at: 0, zeros: -1 },
    { at: 0, data: freed },
  ])
    t.throws(() => new DiskThread().submit([{ descriptor: -1, call }], () => undefined), { message: /invariant/ });
});
