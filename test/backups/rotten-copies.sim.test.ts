/**
 * Follows one block from the files of two real copies into a backup and back. Whatever has happened to the block and its
 * checksum on either copy, the backup has the bytes that were written, or names the block as lost.
 */
import { closeSync, mkdtempSync, openSync, rmSync, writeSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { indexNameOf } from '#src/backups/format/backup-names.ts';
import { uploadVolume, type VolumeUploadContext } from '#src/backups/write/volume-upload.ts';
import { readVolumeBackupContent } from '#src/backups/format/volume-content.ts';
import { readVolumeBackupIndex } from '#src/backups/format/volumes.ts';
import { KontikiError } from '#src/base/errors.ts';
import { createClock } from '#src/drivers/clock.ts';
import { CHECKSUMS_FILE } from '#src/volumes/process/checksums/checksum-epochs.ts';
import { createChecksumPageCache } from '#src/volumes/process/checksums/checksum-file.ts';
import { CHECKSUM_SLOT_BYTES } from '#src/volumes/process/checksums/checksum-page.ts';
import { createLinuxVolumeStoragePorts } from '#src/volumes/process/linux.ts';
import { LocalVolumeCopy } from '#src/volumes/process/copies/local-copy.ts';
import type { VolumeRecord, VolumeSnapshotRecord } from '#src/volumes/record.ts';
import {
  type MessageToVolumeCopy,
  VOLUME_BLOCK_BYTES,
  VOLUME_REGION_BYTES,
} from '#src/volumes/replication/messages.ts';
import { memoryStore } from './memory-place.ts';

const BLOCK = 5;
const AT = BLOCK * VOLUME_BLOCK_BYTES;
const RIGHT = Buffer.alloc(VOLUME_BLOCK_BYTES, 'right');
const storage = await createLinuxVolumeStoragePorts(createClock());
/** No test here loses power, and syncs would take most of the time. */
const disk: typeof storage.disk = {
  ...storage.disk,
  syncFolder: () => Promise.resolve(),
  open: async (path, mode) =>
    Object.assign(await storage.disk.open(path, mode), {
      sync: (done: (error: null) => void) => setImmediate(done, null),
    }),
};

/** What happens to a copy behind its back. An unverified block has lost its checksum, as after a power cut. */
const FATES = ['intact', 'rotten', 'unverified', 'unverified and rotten'] as const;
type Fate = (typeof FATES)[number];
type Node = 'reader' | 'other';
const NODES = ['reader', 'other'] as const;

/** A volume of one region. Backups are read from the copy `reader`. */
class TwoCopies {
  isOtherSilent = false;
  readonly #root = mkdtempSync(join(tmpdir(), 'kt-rotten-'));
  readonly #copies = new Map<Node, LocalVolumeCopy>();
  readonly #store = memoryStore(new Map());
  #snapshots: VolumeSnapshotRecord[] = [];
  #mark = 1;
  #session = 0;
  #changed = (): void => undefined;

  static async open(t: ExecutionContext): Promise<TwoCopies> {
    const volume = new TwoCopies();
    t.teardown(async () => {
      for (const copy of volume.#copies.values()) await copy.close();
      rmSync(volume.#root, { recursive: true });
    });
    await volume.#reopen();
    await volume.write(0, Buffer.alloc(16 * VOLUME_BLOCK_BYTES, 'old'));
    return volume;
  }

  async #reopen(): Promise<void> {
    for (const node of NODES) {
      await this.#copies.get(node)?.close();
      const copy = await LocalVolumeCopy.open(
        { ...storage, disk },
        {
          folder: join(this.#root, node, 'v'),
          bytes: VOLUME_REGION_BYTES,
          incarnation: '',
          checksumPages: createChecksumPageCache(),
          holders: {
            nodesWith: () => NODES.filter((one) => one !== node),
            readRegion: (holder, { name, region }) => {
              if (this.isOtherSilent) throw new KontikiError('VOLUME_LINK', 'no answer', 'later');
              return this.#copies.get(holder as Node)!.snapshots.readRegion(name, region);
            },
          },
          changed: () => this.#changed(),
          log: () => undefined,
        },
      );
      this.#copies.set(node, copy);
    }
    this.#session += 1;
    await this.#send({ type: 'hello' });
  }

  async #send(fields: object, nodes: readonly Node[] = NODES): Promise<void> {
    const message = { generation: 1, session: this.#session, id: 1, ...fields } as MessageToVolumeCopy;
    for (const node of nodes) await new Promise((resolve) => this.#copies.get(node)!.receive('w', message, resolve));
  }

  write(at: number, data: Buffer, nodes?: Node[]): Promise<void> {
    return this.#send({ type: 'write', mark: this.#mark, at, length: data.length, data }, nodes);
  }

  /** Both copies rot differently, unless `isAlike` is set. They are opened again, since they cache checksums. */
  async suffer(fates: Partial<Record<Node, Fate>>, isAlike = false): Promise<void> {
    for (const [node, fate] of Object.entries(fates)) {
      const overwrite = (name: string, at: number, bytes: Buffer): void => {
        const file = openSync(join(this.#root, node, 'v', name), 'r+');
        writeSync(file, bytes, 0, bytes.length, at);
        closeSync(file);
      };
      if (fate.includes('rotten')) overwrite('data', AT, Buffer.from(isAlike ? 'ROT' : `ROT on ${node}`));
      if (fate.includes('unverified'))
        overwrite(CHECKSUMS_FILE, BLOCK * CHECKSUM_SLOT_BYTES, Buffer.alloc(CHECKSUM_SLOT_BYTES));
    }
    await this.#reopen();
  }

  async snapshot(): Promise<void> {
    this.#mark += 2;
    const id = `backup-${this.#mark}000`;
    const data = Buffer.from(JSON.stringify({ name: id, revision: 1 }));
    await this.#send({ type: 'settle', syncedMark: this.#mark - 1, hot: 0, data });
    this.#snapshots.push({ id, at: '', bytes: VOLUME_REGION_BYTES, nodes: [...NODES], mark: this.#mark });
  }

  /** Uploads the newest snapshot, and tells what a restore of that backup gets for the block. */
  async upload(): Promise<'right' | 'lost' | 'wrong'> {
    const { id: name, at, bytes } = this.#snapshots.at(-1)!;
    const time = `20260101T0000${String(this.#mark).padStart(2, '0')}Z`;
    const context = { store: this.#store, content: this.#content, random: { uuid: () => time } };
    const { lostBlocks } = await uploadVolume(context, { volume: 'v', time, snapshot: { name, at, bytes } });
    if (lostBlocks !== undefined) return 'lost';
    const image = Buffer.alloc(bytes);
    const index = await readVolumeBackupIndex(this.#store, indexNameOf(time));
    for await (const piece of readVolumeBackupContent(this.#store, index)) image.set(piece.bytes, piece.offset);
    return RIGHT.equals(image.subarray(AT, AT + VOLUME_BLOCK_BYTES)) ? 'right' : 'wrong';
  }

  async backUp(): ReturnType<TwoCopies['upload']> {
    await this.snapshot();
    return await this.upload();
  }

  readonly #content: VolumeUploadContext['content'] = {
    list: () => Promise.resolve(this.#snapshots),
    read: ({ name, since, ...options }) => {
      const older = this.#snapshots.find(({ id }) => id === since);
      return this.#copies.get('reader')!.snapshots.read(name, older && { name: older.id, mark: older.mark! }, options);
    },
    digests: ({ name, since, ...regions }) => {
      const older = this.#snapshots.find(({ id }) => id === since);
      return this.#copies
        .get('reader')!
        .snapshots.digests(name, older && { name: older.id, mark: older.mark! }, regions);
    },
    drop: (_volume, name) => Promise.resolve(void (this.#snapshots = this.#snapshots.filter(({ id }) => id !== name))),
    release: async (_volume, name) => {
      this.#snapshots = this.#snapshots.map((one) => (one.id === name ? { ...one, isReleased: true } : one));
      for (const { snapshots } of this.#copies.values()) {
        snapshots.learn({ revision: 1, snapshots: this.#snapshots } as VolumeRecord);
        while (snapshots.has(name)) await new Promise<void>((resolve) => (this.#changed = resolve));
      }
    },
  };
}

/** The block survives on a copy that has not rotted, unless nothing shows which of two unverified contents is right. */
function expectedOf(reader: Fate, other: Fate): 'right' | 'lost' {
  const fates = [reader, other];
  if (fates.includes('intact')) return 'right';
  return fates.includes('unverified') && !fates.includes('unverified and rotten') ? 'right' : 'lost';
}

for (const kind of ['full', 'incremental'])
  for (const isOverwritten of [false, true])
    test(`a ${kind === 'full' ? 'full' : 'later'} backup never has wrong bytes of a block that ${isOverwritten ? 'is overwritten after the snapshot' : 'stays in the volume'}`, async (t) => {
      const surprises: string[] = [];
      for (const reader of FATES)
        for (const other of FATES) {
          const volume = await TwoCopies.open(t);
          if (kind === 'incremental') await volume.backUp();
          await volume.write(AT, RIGHT);
          await volume.snapshot();
          await volume.suffer({ reader, other });
          if (isOverwritten) await volume.write(AT, Buffer.alloc(VOLUME_BLOCK_BYTES, 'newer'));
          const got = await volume.upload();
          if (got !== expectedOf(reader, other)) surprises.push(`${got}: ${reader} here, ${other} on the other copy`);
        }
      t.deepEqual(surprises, []);
    });

test('a block that rots alike on both copies is lost in each backup, until it is written again', async (t) => {
  const volume = await TwoCopies.open(t);
  await volume.backUp();
  await volume.write(AT, RIGHT);
  await volume.suffer({ reader: 'rotten', other: 'rotten' }, true);
  t.is(await volume.backUp(), 'lost');
  t.is(await volume.backUp(), 'lost');
  await volume.write(AT, RIGHT);
  t.is(await volume.backUp(), 'right');
});

for (const [first, second] of [NODES, NODES.toReversed()] as [Node, Node][])
  test(`a backup is good and right if the ${first}'s block is repaired before the ${second}'s rots`, async (t) => {
    const volume = await TwoCopies.open(t);
    await volume.backUp();
    await volume.write(AT, RIGHT);
    await volume.suffer({ [first]: 'rotten' }, true);
    await volume.write(AT, RIGHT, [first]);
    await volume.suffer({ [second]: 'rotten' }, true);
    t.is(await volume.backUp(), 'right');
  });

test('a backup is good and right if a block rots on both copies after an earlier backup has stored it', async (t) => {
  const volume = await TwoCopies.open(t);
  await volume.write(AT, RIGHT);
  await volume.backUp();
  await volume.suffer({ reader: 'rotten', other: 'rotten' }, true);
  await volume.write(0, Buffer.alloc(VOLUME_BLOCK_BYTES, 'its neighbour'));
  t.is(await volume.backUp(), 'right');
});

test('a backup fails while the only node that could confirm an unverified block does not answer', async (t) => {
  const volume = await TwoCopies.open(t);
  await volume.write(AT, RIGHT);
  await volume.snapshot();
  await volume.suffer({ reader: 'unverified and rotten' });
  volume.isOtherSilent = true;
  await t.throwsAsync(volume.upload(), { code: 'VOLUME_DAMAGED', message: /MiB 0 .* has no trusted checksums/ });
  volume.isOtherSilent = false;
  t.is(await volume.upload(), 'right');
});
