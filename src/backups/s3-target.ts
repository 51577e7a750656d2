/**
 * A bucket as the destination of backups.
 * Read next: s3-signature.ts.
 */
import { backoffMs } from '#src/base/backoff.ts';
import { pause } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import { errorMessageOf, Fault } from '#src/base/fault.ts';
import { type S3Credentials, encodeS3Component, signS3Request } from './s3-signature.ts';
import type { S3Settings } from './settings.ts';
import { type BackupTarget, verifyWrittenBackup, backupAbsentFault } from './target.ts';
import type { Crypto } from '#src/base/ports/crypto.ts';
import type { Http, HttpFetchResult } from '#src/base/ports/http.ts';

/** The size of one part of a multipart upload. S3 allows at most 10,000 parts, which limits a backup to 160 GB. */
const PART_BYTES = 16 * 1024 * 1024;
const PARTS_MAX = 10_000;
const READ_BYTES = 8 * 1024 * 1024;
const REQUEST_MS = 120_000;
const ANSWER_BYTES_MAX = READ_BYTES + 1024 * 1024;
const TRIES = 3;
const RETRY_MS = 1000;
/** The status codes of a busy server (SlowDown), which gets about two minutes to recover. */
const BUSY: ReadonlySet<number> = new Set([429, 503]);
const BUSY_TRIES = 8;
const BUSY_MS_MAX = 30_000;
/** The status with which a server rejects an operation that it does not support. */
const NOT_IMPLEMENTED = 501;
/** The maximum number of pages of a listing, each with up to 1000 names. A volume of 15 TiB has two million packs. */
const PAGES_MAX = 2000;
/** The maximum size of an error document. A longer response is never one. */
const ERROR_BYTES_MAX = 16 * 1024;
const NOTHING: Uint8Array = new Uint8Array();

interface S3Request {
  method: string;
  /** The name of an object. If absent, the request is for the bucket. */
  name?: string;
  query?: Record<string, string>;
  headers?: Record<string, string>;
  body?: Uint8Array;
}

/**
 * Stores backups as objects of a bucket, using the S3 protocol. The bucket is the first part of the path, which AWS and
 * most other servers support, or of the host name. A backup is sent as a multipart upload, so its name exists only once
 * the server has assembled all parts.
 */
export function createS3BackupTarget(options: {
  settings: Omit<S3Settings, 'accessKeyId' | 'secretAccessKey'>;
  credentials: S3Credentials;
  http: Pick<Http, 'fetch'>;
  crypto: Pick<Crypto, 'sha256'>;
  clock: Clock;
}): BackupTarget {
  const { settings, credentials, http, crypto, clock } = options;
  const { bucket, prefix, authority, virtualHost = false } = settings;
  const endpoint = virtualHost ? settings.endpoint.replace('://', `://${bucket}.`) : settings.endpoint;
  const inPath = virtualHost ? '' : `/${bucket}`;
  const place = `${endpoint.replace(/\/$/, '')}${inPath}/${prefix}`;
  /**
   * Whether uploads carry a checksum. A bucket with Object Lock requires a checksum, but some other S3 servers do not
   * support it.
   */
  let isSummed = false;

  async function once({ method, name, query = {}, headers = {}, body = NOTHING }: S3Request): Promise<HttpFetchResult> {
    const key = name === undefined ? '' : `/${(prefix + name).split('/').map(encodeS3Component).join('/')}`;
    const url = new URL(`${inPath}${key}` || '/', endpoint);
    const request = { method, url, query, headers, body, atMs: clock.wallMs() };
    const { url: asked, headers: own } = signS3Request(request, credentials, (bytes) => crypto.sha256(bytes));
    return await http.fetch({
      method,
      url: asked,
      headers: own,
      timeoutMs: REQUEST_MS,
      bodyBytesMax: ANSWER_BYTES_MAX,
      ...(body.length === 0 ? {} : { body }),
      ...(authority === undefined ? { systemAuthorities: true } : { authorityPem: authority }),
    });
  }

  /** Sends a request with retries; all requests are idempotent. Faults: BACKUP_S3, and those of `fetch`. */
  async function requestWithRetries(what: S3Request): Promise<HttpFetchResult> {
    for (let attempt = 1; ; attempt += 1) {
      const answer = await once(what).catch((error: unknown) => {
        if (attempt >= TRIES) throw error;
      });
      const status = answer && statusOf(answer);
      if (answer !== undefined && status !== undefined) {
        if (status < 300) return answer;
        const isFinal = (status < 500 && !BUSY.has(status)) || status === NOT_IMPLEMENTED;
        if (isFinal || attempt >= (BUSY.has(status) ? BUSY_TRIES : TRIES)) throw refused(what, answer, place);
      }
      await pause(clock, backoffMs({ firstMs: RETRY_MS, maxMs: BUSY_MS_MAX }, attempt));
    }
  }

  const begin = async (name: string): Promise<string> => {
    const headers: Record<string, string> = isSummed ? { 'x-amz-checksum-algorithm': 'SHA256' } : {};
    return (
      valuesIn(await requestWithRetries({ method: 'POST', name, query: { uploads: '' }, headers }), 'UploadId')[0] ?? ''
    );
  };

  async function upload(name: string, chunks: AsyncIterable<Uint8Array>): Promise<number> {
    let uploadId = await begin(name);
    const drop = (): Promise<unknown> =>
      requestWithRetries({ method: 'DELETE', name, query: { uploadId } }).catch(() => undefined);
    try {
      const parts: string[] = [];
      let size = 0;
      for await (const body of inParts(chunks, PART_BYTES)) {
        if (parts.length === PARTS_MAX)
          throw new Fault('BACKUP_S3', `the backup has more than ${PARTS_MAX} parts of ${PART_BYTES} bytes`, 'never');
        const number = parts.length + 1;
        const put = async (): Promise<string> => {
          const sum = isSummed ? crypto.sha256(body).toBase64() : undefined;
          const headers: Record<string, string> = sum === undefined ? {} : { 'x-amz-checksum-sha256': sum };
          const query = { partNumber: String(number), uploadId };
          const { etag = '' } = (await requestWithRetries({ method: 'PUT', name, query, headers, body })).headers;
          return `<ETag>${etag}</ETag>${sum === undefined ? '' : `<ChecksumSHA256>${sum}</ChecksumSHA256>`}`;
        };
        const facts = await put().catch(async (error: unknown) => {
          if (isSummed || number > 1 || !/content-md5|checksum/i.test(errorMessageOf(error))) throw error;
          await drop();
          isSummed = true;
          uploadId = await begin(name);
          return await put();
        });
        parts.push(`<Part><PartNumber>${number}</PartNumber>${facts}</Part>`);
        size += body.length;
      }
      const body = new TextEncoder().encode(`<CompleteMultipartUpload>${parts.join('')}</CompleteMultipartUpload>`);
      await requestWithRetries({ method: 'POST', name, query: { uploadId }, body });
      return size;
    } catch (error) {
      // Abort the upload and ignore a failure to do so, because the original error is more useful. `sweep` removes
      // leftover parts later.
      await drop();
      throw error;
    }
  }

  const remove = async (name: string): Promise<void> => void (await requestWithRetries({ method: 'DELETE', name }));

  async function* pagesOf(
    query: Record<string, string>,
    next: Record<string, string>,
  ): AsyncGenerator<HttpFetchResult> {
    let from: Record<string, string> = {};
    for (let page = 0; page < PAGES_MAX; page += 1) {
      const answer = await requestWithRetries({ method: 'GET', query: { prefix, ...query, ...from } });
      yield answer;
      if (valuesIn(answer, 'IsTruncated')[0] !== 'true') return;
      from = Object.fromEntries(Object.entries(next).map(([name, field]) => [name, valuesIn(answer, field)[0] ?? '']));
      if (Object.values(from).every((value) => value === ''))
        throw new Fault('BACKUP_S3', `the list of ${place} is truncated, and the server names no next page`, 'later');
    }
    const message = `the list of ${query['prefix'] ?? prefix} in ${place} has more than ${PAGES_MAX} pages`;
    throw new Fault('BACKUP_S3', `${message}; keep fewer backups, or use another prefix`, 'never');
  }

  /** Lists the names below a prefix, up to the next '/'. */
  async function namesIn(below: string): Promise<string[]> {
    const names: string[] = [];
    const all = prefix + below;
    const query = { 'list-type': '2', delimiter: '/', prefix: all };
    for await (const page of pagesOf(query, { 'continuation-token': 'NextContinuationToken' })) {
      const keys = [...valuesIn(page, 'Key'), ...valuesIn(page, 'Prefix')];
      names.push(
        ...keys.filter((key) => key.length > all.length).map((key) => key.slice(all.length).replace(/\/$/, '')),
      );
    }
    return names;
  }

  return {
    place,
    async write(name, chunks) {
      const size = await upload(name, chunks);
      try {
        await verifyWrittenBackup({
          size,
          read: readerOf(size, (range) => requestWithRetries({ method: 'GET', name, headers: { range } })),
        });
      } catch (error) {
        await remove(name);
        throw error;
      }
      return size;
    },
    list: async () => await namesIn(''),
    names: async (folder) => await namesIn(`${folder}/`),
    // No read-back is needed, because the server verifies the bytes against the checksum in the signature.
    async put(name, body) {
      const headers: Record<string, string> = isSummed
        ? { 'x-amz-checksum-sha256': crypto.sha256(body).toBase64() }
        : {};
      await requestWithRetries({ method: 'PUT', name, headers, body }).catch(async (error: unknown) => {
        if (isSummed || !/content-md5|checksum/i.test(errorMessageOf(error))) throw error;
        isSummed = true;
        await requestWithRetries({
          method: 'PUT',
          name,
          headers: { 'x-amz-checksum-sha256': crypto.sha256(body).toBase64() },
          body,
        });
      });
    },
    async open(name) {
      const get = (range: string): Promise<HttpFetchResult> =>
        requestWithRetries({ method: 'GET', name, headers: { range } });
      const first = await get('bytes=0-0').catch((error: unknown) => {
        throw /NoSuchKey|status 404/.test(errorMessageOf(error)) ? backupAbsentFault(place, name) : error;
      });
      const size = Number(/\/(\d+)$/.exec(String(first.headers['content-range'] ?? ''))?.[1] ?? first.body.length);
      return { size, read: readerOf(size, get) };
    },
    remove,
    async sweep(isOurs) {
      // Some servers cannot list unfinished uploads; they remove them by themselves.
      const { status } = await once({ method: 'GET', query: { uploads: '' } });
      if (status === NOT_IMPLEMENTED) return;
      const pages = pagesOf(
        { uploads: '' },
        { 'key-marker': 'NextKeyMarker', 'upload-id-marker': 'NextUploadIdMarker' },
      );
      for await (const page of pages) {
        const ids = valuesIn(page, 'UploadId');
        for (const [i, key] of valuesIn(page, 'Key').entries()) {
          const name = key.slice(prefix.length);
          if (isOurs(name)) await requestWithRetries({ method: 'DELETE', name, query: { uploadId: ids[i] ?? '' } });
        }
      }
    },
  };
}

const textOf = ({ body }: HttpFetchResult): string => new TextDecoder().decode(body);

/**
 * Returns the effective status of a response. The server may detect an error after it has sent status 200; the body is
 * then an error document.
 */
function statusOf(answer: HttpFetchResult): number {
  const isError =
    answer.status === 200 &&
    answer.body.length < ERROR_BYTES_MAX &&
    /^\s*(<\?xml[^>]*>\s*)?<Error>/.test(textOf(answer));
  if (!isError) return answer.status;
  return ['SlowDown', 'ServiceUnavailable', 'InternalError'].includes(valuesIn(answer, 'Code')[0] ?? '') ? 503 : 400;
}

/** Returns the texts of all XML elements of this name. S3 responses have no attributes or comments that matter here. */
function valuesIn(answer: HttpFetchResult, element: string): string[] {
  const found = textOf(answer).matchAll(new RegExp(`<${element}>([^<]*)</${element}>`, 'g'));
  return [...found].map(([, text = '']) =>
    text.replaceAll('&lt;', '<').replaceAll('&gt;', '>').replaceAll('&quot;', '"').replaceAll('&amp;', '&'),
  );
}

function refused({ method, name }: S3Request, answer: HttpFetchResult, place: string): Fault {
  const [code = `status ${answer.status}`] = valuesIn(answer, 'Code');
  const [why = ''] = valuesIn(answer, 'Message');
  return new Fault('BACKUP_S3', `${method} ${place}${name ?? ''}: ${code}${why && `: ${why.slice(0, 300)}`}`, 'later');
}

/** Regroups chunks into parts of this size; the last part is smaller. */
async function* inParts(chunks: AsyncIterable<Uint8Array>, bytes: number): AsyncGenerator<Uint8Array> {
  let part = new Uint8Array(bytes);
  let used = 0;
  for await (const chunk of chunks) {
    for (let at = 0; at < chunk.length;) {
      const piece = chunk.subarray(at, at + bytes - used);
      part.set(piece, used);
      at += piece.length;
      used += piece.length;
      if (used < bytes) continue;
      yield part;
      part = new Uint8Array(bytes);
      used = 0;
    }
  }
  if (used > 0) yield part.subarray(0, used);
}

/** Creates a reader that reads ahead, since each request costs a round trip. */
function readerOf(
  size: number,
  get: (range: string) => Promise<HttpFetchResult>,
): (offset: number, length: number) => Promise<Uint8Array> {
  let held = { from: 0, bytes: NOTHING };
  return async (offset, length) => {
    const isHeld = (): boolean => offset >= held.from && offset + length <= held.from + held.bytes.length;
    if (!isHeld()) {
      const end = Math.min(size, offset + Math.max(length, READ_BYTES));
      held = { from: offset, bytes: (await get(`bytes=${offset}-${end - 1}`)).body };
    }
    return held.bytes.subarray(offset - held.from, offset - held.from + length);
  };
}
