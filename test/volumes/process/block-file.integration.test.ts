/** Tests of a copy's blocks and their checksums, on the real disk. */
import { execFileSync } from 'node:child_process';
import { closeSync, mkdirSync, mkdtempSync, openSync, readFileSync, rmSync, writeSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { crc32 } from 'node:zlib';
import test, { type ExecutionContext } from 'ava';
import type { VolumeDisk } from '#src/base/ports/volume-disk.ts';
import { volumeDisk } from '#src/drivers/volume-disk.ts';
import type { VolumeCopyFiles } from '#src/volumes/process/copies/copy-files.ts';
import {
  VOLUME_BLOCK_BYTES as BLOCK,
  VOLUME_REGION_BYTES,
  type VolumeDiskResult,
} from '#src/volumes/replication/messages.ts';
import { openCopyFiles } from '../copy-files.ts';

/** A copy whose region 0 has the mark 5. It counts as settled if `even` is higher. */
class Copy {
  readonly folder: string;
  files!: VolumeCopyFiles;

  constructor(t: ExecutionContext) {
    const root = mkdtempSync(join(tmpdir(), 'kt-blocks-'));
    this.folder = join(root, 'copies', 'v');
    t.teardown(async () => {
      await this.files.close();
      rmSync(root, { recursive: true });
    });
  }

  static async create(t: ExecutionContext, syncedMark = 5): Promise<Copy> {
    const copy = new Copy(t);
    await copy.open();
    const head = { generation: 1, syncedMark, bootId: volumeDisk.bootId(), writers: [] };
    await new Promise((resolve) => copy.files.writeMarks(head, [[0, 5]], resolve));
    await copy.write(0, Buffer.alloc(3 * BLOCK, 'a'));
    return copy;
  }

  async open(overrides?: Partial<VolumeDisk>): Promise<void> {
    await this.files?.close();
    this.files = await openCopyFiles(this.folder, overrides);
  }

  write(at: number, data: Buffer): Promise<VolumeDiskResult> {
    return new Promise((resolve) => this.files.blocks.write({ at, length: data.length, data }, resolve));
  }

  /** Returns the byte at this offset as a letter, with `?` if it is unverified, or the error. */
  async read(at: number): Promise<string> {
    const { data, error, isUnverified } = await new Promise<VolumeDiskResult>((resolve) =>
      this.files.blocks.read(at, 1, resolve),
    );
    return error ?? `${String.fromCharCode(data![0]!)}${isUnverified === true ? '?' : ''}`;
  }

  /** Changes a file behind the copy's back. */
  overwrite(name: string, at: number, bytes: Buffer): void {
    const file = openSync(join(this.folder, name), 'r+');
    writeSync(file, bytes, 0, bytes.length, at);
    closeSync(file);
  }

  rot(at: number): void {
    this.overwrite('data', at, Buffer.from('X'));
  }
}

test('a block that has just been written fails its checksum when it rots, even for a read of one other byte', async (t) => {
  const copy = await Copy.create(t);
  copy.rot(100);
  await copy.write(BLOCK, Buffer.alloc(BLOCK, 'b'));
  t.deepEqual([await copy.read(0), await copy.read(BLOCK)], ['damaged', 'b']);
  await copy.open();
  t.is(await copy.read(0), 'damaged', 'a restart of the process keeps the checksums');
});

test('a write of a part of a block keeps it verified, and does not make a damaged block valid', async (t) => {
  const copy = await Copy.create(t);
  copy.rot(BLOCK + 3000);
  await Promise.all([0, 512, BLOCK].map((at) => copy.write(at, Buffer.alloc(512, 'b'))));
  await copy.open();
  t.deepEqual([await copy.read(512), await copy.read(1024), await copy.read(BLOCK)], ['b', 'a', 'damaged']);
  await copy.write(BLOCK, Buffer.alloc(BLOCK, 'c'));
  t.is(await copy.read(BLOCK), 'c');
});

for (const [steps, letter] of [
  [1, 'a'],
  [2, 'b'],
] as const)
  test(`a write that is interrupted after step ${steps} of 3 leaves its block verified, also a second time`, async (t) => {
    const copy = await Copy.create(t);
    const interrupted = (count: number): Partial<VolumeDisk> => ({
      write: (writes, done) => volumeDisk.write(writes.slice(0, count), () => done(new Error('killed'), count)),
    });
    await copy.open();
    await copy.open(interrupted(steps));
    await copy.write(0, Buffer.alloc(BLOCK, 'b'));
    await copy.open(interrupted(1));
    await copy.write(0, Buffer.alloc(BLOCK, 'c'));
    await copy.open();
    t.is(await copy.read(0), letter);
    copy.rot(0);
    t.is(await copy.read(0), 'damaged');
  });

test('after a power cut, only a recently written region has unverified blocks, and new writes are protected', async (t) => {
  const recent = await Copy.create(t);
  const settled = await Copy.create(t, 6);
  for (const copy of [recent, settled]) {
    copy.rot(0);
    await copy.open({ bootId: () => 'the next boot' });
  }
  t.deepEqual([await recent.read(0), await recent.read(BLOCK), await settled.read(0)], ['X?', 'a', 'damaged']);
  await recent.write(0, Buffer.alloc(BLOCK, 'b'));
  for (const at of [0, BLOCK]) recent.rot(at);
  t.deepEqual([await recent.read(0), await recent.read(BLOCK)], ['damaged', 'damaged']);
});

test('rot in a checksum harms no block, and lost checksums make blocks unverified', async (t) => {
  const copy = await Copy.create(t);
  copy.overwrite('checksums', 3, Buffer.from('X'));
  await copy.open();
  t.is(await copy.read(0), 'a');
  rmSync(join(copy.folder, 'checksums'));
  await copy.open();
  t.is(await copy.read(0), 'a?');
});

for (const name of ['marks', 'regions'])
  for (const bootId of [volumeDisk.bootId(), 'the next boot'])
    test(`a zeroed sector of ${name} leaves its regions marked as written, ${bootId === 'the next boot' ? 'after a power cut' : 'in the same boot'}`, async (t) => {
      const copy = await Copy.create(t);
      const before = readFileSync(join(copy.folder, name)).subarray(2 * BLOCK, 2 * BLOCK + 8);
      copy.overwrite(name, 2 * BLOCK, Buffer.alloc(512));
      await copy.open({ bootId: () => bootId });
      t.deepEqual([copy.files.stored!.marks[0], await copy.read(0)], [5, 'a']);
      t.deepEqual(readFileSync(join(copy.folder, name)).subarray(2 * BLOCK, 2 * BLOCK + 8), before, 'it is repaired');
    });

test('a damaged block is healed only with the content that its checksum describes', async (t) => {
  const copy = await Copy.create(t);
  copy.rot(0);
  await copy.read(0);
  await copy.files.blocks.heal(0, Buffer.alloc(BLOCK, 'b'));
  t.is(await copy.read(0), 'damaged');
  await copy.files.blocks.heal(0, Buffer.alloc(BLOCK, 'a'));
  t.is(await copy.read(0), 'a');
});

test('the checksums of release 0.3 protect a copy until it has new ones', async (t) => {
  const copy = new Copy(t);
  const fixture = fileURLToPath(new URL('../../fixtures/volume-copies-3.tgz', import.meta.url));
  mkdirSync(copy.folder, { recursive: true });
  execFileSync('tar', ['-xzf', fixture, '-C', copy.folder, '--strip-components=4', 'n1']);
  copy.rot(VOLUME_REGION_BYTES + 100);
  await copy.open();
  t.deepEqual([await copy.read(0), await copy.read(VOLUME_REGION_BYTES)], ['T', 'damaged']);
  const head = { ...copy.files.stored!.head, bootId: volumeDisk.bootId(), origin: undefined };
  await new Promise((resolve) => copy.files.writeMarks(head, [], resolve));
  rmSync(join(copy.folder, 'sums'));
  copy.rot(0);
  await copy.open();
  t.deepEqual([await copy.read(0), await copy.read(VOLUME_REGION_BYTES)], ['damaged', 'damaged']);
});

test('what an earlier release has written after a downgrade is unverified, and not damaged', async (t) => {
  const copy = await Copy.create(t, 6);
  // That release stores the same header under the next sequence number.
  const slot = readFileSync(join(copy.folder, 'marks')).subarray(BLOCK, 2 * BLOCK);
  slot.writeDoubleLE(2, 0);
  slot.writeUInt32LE(crc32(slot.subarray(16, 16 + slot.readUInt32LE(8)), 2), 12);
  copy.overwrite('marks', 0, slot);
  copy.overwrite('data', 0, Buffer.from('o'));
  await copy.open();
  t.deepEqual([await copy.read(0), await copy.read(BLOCK)], ['o?', 'a']);
});
