/** Manages the snapshot files next to the log. Each is written under a temporary name, verified, and then renamed. */
import { KontikiError, isKontikiError } from '#src/base/errors.ts';
import { freeBuffer } from '#src/base/free-buffer.ts';
import type { WalSnapshotRecord } from './format.ts';
import type { PartialSnapshot, SnapshotOffer, WalSnapshotReader } from './interface.ts';
import { isPartialSnapshotName, partialSnapshotName, walTemporaryFileSuffix } from './names.ts';
import type { WalContext } from './safeguards.ts';
import {
  readPartialSnapshotFile,
  readSnapshotFile,
  type RunWithDiskSpace,
  type SnapshotChunks,
  type SnapshotFileChecksums,
  writeSnapshotFile,
} from './snapshot-file.ts';

export class WalSnapshotFiles {
  readonly #context: WalContext;
  readonly #finding: RunWithDiskSpace;

  constructor(context: WalContext, finding: RunWithDiskSpace) {
    this.#context = context;
    this.#finding = finding;
  }

  async partial({ sha256, bytes }: SnapshotOffer): Promise<PartialSnapshot> {
    const read = (bytesMax: number): AsyncGenerator<Uint8Array> =>
      readPartialSnapshotFile(this.#context.disk, this.#path(partialSnapshotName(sha256)), bytesMax);
    let held = 0;
    for await (const block of read(bytes)) held += block.length;
    return { bytes: held, read: () => read(held) };
  }

  open(record: WalSnapshotRecord): WalSnapshotReader {
    const { meta, bytes, sha256 } = record;
    const read = (): AsyncIterable<Uint8Array> => readSnapshotFile(this.#context.disk, this.#path(record.file), record);
    return { meta, bytes, sha256, read };
  }

  async write(file: string, chunks: SnapshotChunks, offer: SnapshotOffer | undefined): Promise<SnapshotFileChecksums> {
    const { disk, directory } = this.#context;
    const name = offer === undefined ? file + walTemporaryFileSuffix : partialSnapshotName(offer.sha256);
    const temporary = this.#path(name);
    // Remove partial files of other snapshots, which no leader will offer again once this snapshot exists.
    for (const other of await disk.list(directory))
      if (isPartialSnapshotName(other) && other !== name) await disk.remove(this.#path(other));
    let isKept = offer !== undefined;
    try {
      const facts = await writeSnapshotFile(disk, temporary, chunks, {
        over: offer !== undefined,
        finding: this.#finding,
      });
      isKept = false;
      if (offer !== undefined && (facts.bytes !== offer.bytes || facts.sha256 !== offer.sha256))
        throw mismatch(offer, facts);
      // Read the file back and verify its checksums, as a later start will. A snapshot from a leader has also been
      // compared with its hash above.
      for await (const block of readSnapshotFile(disk, temporary, facts)) freeBuffer(block);
      await this.#finding(() => disk.rename(temporary, this.#path(file)));
      await disk.syncDirectory(directory);
      return facts;
    } catch (error) {
      // Keep the received part for the next attempt, unless the disk needs the space or the data is wrong.
      if (!isKept || isKontikiError(error, 'DISK_FULL')) await disk.remove(temporary);
      throw error;
    }
  }

  async remove(file: string): Promise<void> {
    await this.#context.disk.remove(this.#path(file));
  }

  #path(name: string): string {
    return `${this.#context.directory}/${name}`;
  }
}

function mismatch(offer: SnapshotOffer, { bytes, sha256 }: SnapshotFileChecksums): KontikiError {
  const message = `the snapshot was offered as ${offer.bytes} bytes with SHA-256 ${offer.sha256}, and ${bytes} bytes with ${sha256} came; requesting it again`;
  return new KontikiError('WAL_SNAPSHOT_MISMATCH', message, 'later');
}
