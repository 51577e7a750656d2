/**
 * A bucket as the destination of backups.
 * Read next: s3-client.ts (requests), s3-retention.ts (versions, locks and lifecycle rules).
 */
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import type { Crypto } from '#src/base/ports/crypto.ts';
import type { BackupSource } from '../format/backup.ts';
import { ownNameTestOf } from './own-names.ts';
import { isFinalRefusal, S3_READ_BYTES, S3Client, type S3ClientOptions, xmlOf } from './s3-client.ts';
import { type XmlContent, xmlElements, xmlValues } from './s3-xml.ts';
import { S3Retention } from './s3-retention.ts';
import {
  backupAbsentError,
  type BackupTarget,
  type LockRenewals,
  type PlaceFindings,
  verifyWrittenBackup,
} from './target.ts';

/** The size of one part of a multipart upload. S3 allows at most 10,000 parts, which limits a backup to 160 GB. */
const PART_BYTES = 16 * 1024 * 1024;
const PARTS_MAX = 10_000;
/** What the first request for an object reads: enough for the header of a backup. */
const HEAD_BYTES = 64 * 1024;
const RANGE_NOT_SATISFIABLE = 416;
const FORBIDDEN = 403;
const NOT_IMPLEMENTED = 501;

/**
 * Stores backups as objects of a bucket, using the S3 protocol. A backup is sent as a multipart upload, so its name
 * exists only once the server has assembled all parts.
 */
export const createS3BackupTarget = (options: S3ClientOptions): BackupTarget => new S3BackupTarget(options);

class S3BackupTarget implements BackupTarget {
  readonly place: string;
  readonly #client: S3Client;
  readonly #retention: S3Retention;
  readonly #crypto: Pick<Crypto, 'sha256'>;
  /** Whether uploads carry a checksum. A bucket with Object Lock requires one, but some servers do not support it. */
  #isSummed = false;
  #mayNotSweep = false;

  constructor(options: S3ClientOptions) {
    this.#client = new S3Client(options);
    this.#retention = new S3Retention(this.#client, options.crypto);
    this.#crypto = options.crypto;
    this.place = this.#client.url;
  }

  async write(name: string, chunks: AsyncIterable<Uint8Array>): Promise<number> {
    const size = await this.#upload(name, chunks);
    try {
      await verifyWrittenBackup(await this.open(name));
    } catch (error) {
      // The original error is more useful than a failure to clean up.
      await this.remove(name).catch(() => undefined);
      throw error;
    }
    return size;
  }

  /** No read-back is needed, because the server verifies the bytes against the checksum in the signature. */
  async put(name: string, body: Uint8Array): Promise<void> {
    const send = (): Promise<unknown> =>
      this.#client.object(name, { method: 'PUT', headers: this.#checksumHeader(body), body });
    await send().catch(async (error: unknown) => {
      this.#switchToChecksums(error);
      await send();
    });
  }

  async open(name: string): Promise<BackupSource> {
    const get = (from: number, to: number): ReturnType<S3Client['object']> =>
      this.#client.object(name, { method: 'GET', headers: { range: `bytes=${from}-${to - 1}` } });
    const head = await get(0, HEAD_BYTES).catch((error: unknown) => {
      if (isFinalRefusal(error) && error.status === RANGE_NOT_SATISFIABLE) return undefined; // The object is empty.
      const isAbsent = isFinalRefusal(error) && error.status === 404 && error.reason !== 'NoSuchBucket';
      throw isAbsent ? backupAbsentError(this.place, name) : error;
    });
    let held = { from: 0, bytes: head?.body ?? new Uint8Array() };
    const size = Number(/\/(\d+)$/.exec(head?.headers['content-range'] ?? '')?.[1] ?? held.bytes.length);
    return {
      size,
      async read(offset, length) {
        const end = Math.min(size, offset + length);
        if (offset < held.from || end > held.from + held.bytes.length) {
          // Read ahead, since each request costs a round trip, but not for a reader that wants only the beginning.
          const to = offset === 0 ? end : Math.min(size, Math.max(end, offset + S3_READ_BYTES));
          held = { from: offset, bytes: (await get(offset, to)).body };
        }
        return held.bytes.subarray(offset - held.from, end - held.from);
      },
    };
  }

  async list(): Promise<string[]> {
    return await this.#namesBelow('');
  }

  async names(folder: string): Promise<string[]> {
    return (await this.#namesBelow(`${folder}/`)).filter(ownNameTestOf(folder));
  }

  async sizes(folder: string, suffix: string): Promise<Map<string, number>> {
    const { length } = `${await this.#client.keyPrefix()}${folder}/`;
    const sizes = new Map<string, number>();
    const isOwn = ownNameTestOf(folder);
    for await (const page of this.#listingOf(`${folder}/`))
      for (const object of xmlElements(page, 'Contents')) {
        const name = xmlValues(object, 'Key')[0]?.slice(length) ?? '';
        if (name.endsWith(suffix) && isOwn(name)) sizes.set(name, Number(xmlValues(object, 'Size')[0]));
      }
    return sizes;
  }

  async remove(name: string): Promise<void> {
    await this.#retention.remove(name, 'hide');
  }

  async removeUnlessLocked(name: string): Promise<'removed' | 'locked'> {
    return await this.#retention.remove(name, 'keep');
  }

  async renewLocks(name: string, needed: () => Promise<string[]>, renewals: LockRenewals): Promise<void> {
    await this.#retention.renewLocks(name, needed, renewals);
  }

  async findings(): Promise<PlaceFindings> {
    const { warnings, notes } = await this.#retention.findings();
    const unswept =
      "the bucket's key lacks s3:ListBucketMultipartUploads or s3:AbortMultipartUpload, so the parts of an interrupted backup stay";
    return { warnings, notes: [...notes, ...(this.#mayNotSweep ? [unswept] : [])] };
  }

  async sweep(isOurs: (name: string) => boolean): Promise<void> {
    const { length } = await this.#client.keyPrefix();
    const next = { 'key-marker': 'NextKeyMarker', 'upload-id-marker': 'NextUploadIdMarker' };
    try {
      for await (const page of this.#client.pages('', { uploads: '' }, next))
        for (const upload of xmlElements(page, 'Upload')) {
          const name = xmlValues(upload, 'Key')[0]?.slice(length) ?? '';
          const query = { uploadId: xmlValues(upload, 'UploadId')[0] ?? '' };
          if (isOurs(name)) await this.#client.object(name, { method: 'DELETE', query });
        }
    } catch (error) {
      this.#mayNotSweep = isFinalRefusal(error) && error.status === FORBIDDEN;
      if (this.#mayNotSweep) return;
      // Some servers cannot list unfinished uploads; they remove them by themselves.
      if (!isFinalRefusal(error) || error.status !== NOT_IMPLEMENTED) throw error;
    }
  }

  #listingOf(below: string): AsyncIterable<XmlContent> {
    const query = { 'list-type': '2', delimiter: '/' };
    return this.#client.pages(below, query, { 'continuation-token': 'NextContinuationToken' });
  }

  /** Lists the names below a prefix, up to the next '/'. */
  async #namesBelow(below: string): Promise<string[]> {
    const { length } = (await this.#client.keyPrefix()) + below;
    const names: string[] = [];
    for await (const page of this.#listingOf(below))
      for (const key of [...xmlValues(page, 'Key'), ...xmlValues(page, 'Prefix')])
        if (key.length > length) names.push(key.slice(length).replace(/\/$/, ''));
    return names;
  }

  async #upload(name: string, chunks: AsyncIterable<Uint8Array>): Promise<number> {
    let uploadId = await this.#beginUpload(name);
    // A failure to abort is ignored, because the original error is more useful. `sweep` removes leftover parts later.
    const abort = (): Promise<unknown> =>
      this.#client.object(name, { method: 'DELETE', query: { uploadId } }).catch(() => undefined);
    try {
      const parts: string[] = [];
      let size = 0;
      for await (const body of inParts(chunks, PART_BYTES)) {
        if (parts.length === PARTS_MAX)
          throw new KontikiError(
            'BACKUP_S3',
            `the backup has more than ${PARTS_MAX} parts of ${PART_BYTES} bytes`,
            'never',
          );
        const send = (): Promise<string> => this.#uploadPart(name, { uploadId, number: parts.length + 1, body });
        const part = await send().catch(async (error: unknown) => {
          if (parts.length > 0) throw error;
          this.#switchToChecksums(error);
          await abort();
          uploadId = await this.#beginUpload(name);
          return await send();
        });
        parts.push(part);
        size += body.length;
      }
      const body = new TextEncoder().encode(`<CompleteMultipartUpload>${parts.join('')}</CompleteMultipartUpload>`);
      await this.#client.object(name, { method: 'POST', query: { uploadId }, body }).catch((error: unknown) => {
        // The upload is gone if an earlier try completed it and its response was lost. The read-back decides.
        if (!isFinalRefusal(error) || error.reason !== 'NoSuchUpload') throw error;
      });
      return size;
    } catch (error) {
      await abort();
      throw error;
    }
  }

  async #beginUpload(name: string): Promise<string> {
    const headers: Record<string, string> = this.#isSummed ? { 'x-amz-checksum-algorithm': 'SHA256' } : {};
    const answer = await this.#client.object(name, { method: 'POST', query: { uploads: '' }, headers });
    return xmlValues(xmlOf(answer), 'UploadId')[0] ?? '';
  }

  /** Sends one part, and returns its element for the request that completes the upload. */
  async #uploadPart(name: string, part: { uploadId: string; number: number; body: Uint8Array }): Promise<string> {
    const { uploadId, number, body } = part;
    const headers = this.#checksumHeader(body);
    const query = { partNumber: String(number), uploadId };
    const { etag = '' } = (await this.#client.object(name, { method: 'PUT', query, headers, body })).headers;
    const sum = Object.values(headers).map((value) => `<ChecksumSHA256>${value}</ChecksumSHA256>`);
    return `<Part><PartNumber>${number}</PartNumber><ETag>${etag}</ETag>${sum.join('')}</Part>`;
  }

  #checksumHeader(body: Uint8Array): Record<string, string> {
    return this.#isSummed ? { 'x-amz-checksum-sha256': this.#crypto.sha256(body).toBase64() } : {};
  }

  /** Turns checksums on if the error asks for them, and otherwise rethrows it. */
  #switchToChecksums(error: unknown): void {
    if (this.#isSummed || !/content-md5|checksum/i.test(errorMessageOf(error))) throw error;
    this.#isSummed = true;
  }
}

/** Regroups chunks into parts of this size; the last part is smaller. */
async function* inParts(chunks: AsyncIterable<Uint8Array>, bytes: number): AsyncGenerator<Uint8Array> {
  let pieces: Uint8Array[] = [];
  let used = 0;
  for await (const chunk of chunks) {
    for (let at = 0; at < chunk.length;) {
      // A copy, since the source may use its buffer again.
      const piece = new Uint8Array(chunk.subarray(at, at + bytes - used));
      pieces.push(piece);
      at += piece.length;
      used += piece.length;
      if (used < bytes) continue;
      yield Buffer.concat(pieces);
      pieces = [];
      used = 0;
    }
  }
  if (used > 0) yield Buffer.concat(pieces);
}
