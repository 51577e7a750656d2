/**
 * A simulated S3 server over the files of a backup destination (place.ts), with the behaviours of several providers:
 *
 *   versions      a deletion without a version only hides the object
 *   generations   the same, but the listing of versions has `Generation` in place of `VersionId` (Google)
 *   object lock   versions that cannot be deleted for a time, which can be extended (AWS, MinIO)
 *   bucket lock   no versions; an object can be neither overwritten nor deleted for a time (Cloudflare R2)
 *   few rights    the key may not list unfinished uploads
 */
import { KontikiError } from '#src/base/errors.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { HttpFetchOptions, HttpFetchResult } from '#src/base/ports/http.ts';
import type { SimBackupPlace } from './place.ts';

export const SIM_BUCKET_LOCK_MS = 3 * 86_400_000;

const answer = (status: number, text = '', headers = {}): HttpFetchResult => ({
  status,
  headers,
  body: Buffer.from(text),
});
const refusal = (status: number, code: string, message = code): HttpFetchResult =>
  answer(status, `<Error><Code>${code}</Code><Message>${message}</Message></Error>`);
const listing = (entries: string[]): HttpFetchResult =>
  answer(200, `<ListBucketResult>${entries.join('')}</ListBucketResult>`);

export class SimBucket {
  readonly #place: SimBackupPlace;
  readonly #nowMs: () => number;
  /** The versions of each key, oldest first. A bucket without versions has one. */
  readonly #versions = new Map<string, { id: string; lockedUntilMs: number }[]>();
  readonly #uploads = new Map<string, { key: string; parts: Uint8Array[] }>();
  #ids = 0;

  constructor(place: SimBackupPlace, nowMs: () => number) {
    this.#place = place;
    this.#nowMs = nowMs;
  }

  get #hasVersions(): boolean {
    return ['versions', 'generations', 'object lock'].includes(this.#place.kind);
  }

  async fetch(clock: Clock, request: HttpFetchOptions): Promise<HttpFetchResult> {
    const { pathname, searchParams: query } = new URL(request.url);
    const key = decodeURIComponent(pathname).split('/').slice(2).join('/');
    await this.#place.call(clock, request.method === 'DELETE' || query.size > 0 ? '' : key);
    if (this.#place.isAway) throw new KontikiError('HTTP_CONNECT', `${this.#place.name} does not answer`, 'later');
    if (this.#place.isReadOnly && request.method !== 'GET') return refusal(403, 'AccessDenied');
    if (key === '') return this.#answerAboutBucket(query);
    if (query.has('uploads') || query.has('uploadId')) return this.#answerAboutUpload(key, query, request);
    if (query.has('retention')) return this.#answerAboutLock(key, request);
    if (request.method === 'PUT') return this.#put(key, request.body ?? new Uint8Array());
    if (request.method === 'DELETE') return this.#delete(key, query.get('versionId'));
    const bytes = this.#place.files.get(key);
    if (bytes === undefined) return refusal(404, 'NoSuchKey');
    if (bytes.length === 0) return refusal(416, 'InvalidRange');
    const [first = 0, last = 0] = String(request.headers?.['range']).match(/\d+/g)?.map(Number) ?? [];
    const headers = { 'content-range': `bytes ${first}-${last}/${bytes.length}` };
    return { status: 206, headers, body: bytes.subarray(first, last + 1) };
  }

  #answerAboutBucket(query: URLSearchParams): HttpFetchResult {
    const place = this.#place;
    const prefix = query.get('prefix') ?? '';
    if (query.has('versioning')) return answer(200, `<V>${this.#hasVersions ? '<Status>Enabled</Status>' : ''}</V>`);
    if (query.has('lifecycle')) return refusal(404, 'NoSuchLifecycleConfiguration');
    if (query.has('versions')) {
      const tag = place.kind === 'generations' ? 'Generation' : 'VersionId';
      const versions = this.#versions.get(prefix)?.toReversed() ?? [];
      return listing(versions.map(({ id }) => `<Version><Key>${prefix}</Key><${tag}>${id}</${tag}></Version>`));
    }
    if (query.has('uploads'))
      return place.kind === 'few rights'
        ? refusal(403, 'AccessDenied')
        : listing(
            [...this.#uploads].map(([id, { key }]) => `<Upload><Key>${key}</Key><UploadId>${id}</UploadId></Upload>`),
          );
    const entryOf = (path: string): string =>
      path.endsWith('/')
        ? `<CommonPrefixes><Prefix>${path}</Prefix></CommonPrefixes>`
        : `<Contents><Key>${path}</Key><Size>${place.files.get(path)!.length}</Size></Contents>`;
    return listing(query.has('max-keys') ? [] : place.below(prefix).map(entryOf));
  }

  #answerAboutUpload(key: string, query: URLSearchParams, { method, body }: HttpFetchOptions): HttpFetchResult {
    const id = query.get('uploadId') ?? String((this.#ids += 1));
    if (query.has('uploads')) {
      this.#uploads.set(id, { key, parts: [] });
      return answer(200, `<R><UploadId>${id}</UploadId></R>`);
    }
    const upload = this.#uploads.get(id);
    if (upload === undefined) return refusal(404, 'NoSuchUpload');
    if (method === 'PUT') {
      upload.parts[Number(query.get('partNumber')) - 1] = Uint8Array.from(body ?? []);
      return answer(200, '', { etag: '"e"' });
    }
    this.#uploads.delete(id);
    return method === 'DELETE' ? answer(204) : this.#put(key, Buffer.concat(upload.parts));
  }

  #answerAboutLock(key: string, { method, body }: HttpFetchOptions): HttpFetchResult {
    const version = this.#versions.get(key)?.at(-1);
    if (this.#place.kind !== 'object lock') return refusal(400, 'InvalidRequest');
    if (version === undefined || !this.#place.files.has(key)) return refusal(404, 'NoSuchKey');
    const until = new Date(version.lockedUntilMs).toISOString();
    if (method === 'GET')
      return answer(200, `<R><Mode>COMPLIANCE</Mode><RetainUntilDate>${until}</RetainUntilDate></R>`);
    const wantedMs = Date.parse(/Date>([^<]+)/.exec(new TextDecoder().decode(body))?.[1] ?? '');
    if (wantedMs < version.lockedUntilMs) return refusal(400, 'InvalidRequest', 'Object is WORM protected');
    version.lockedUntilMs = wantedMs;
    return answer(200);
  }

  #refusalByBucketLock(key: string): HttpFetchResult | undefined {
    if (this.#place.kind !== 'bucket lock' || !this.#place.files.has(key)) return undefined;
    if (this.#versions.get(key)![0]!.lockedUntilMs <= this.#nowMs()) return undefined;
    return refusal(409, 'ObjectLockedByBucketPolicy', 'The object is locked by the bucket policy.');
  }

  #put(key: string, bytes: Uint8Array): HttpFetchResult {
    const refused = this.#refusalByBucketLock(key);
    if (refused !== undefined) return refused;
    if (!this.#place.hasRoomFor(bytes.length)) return refusal(403, 'QuotaExceeded');
    const lockedUntilMs = this.#nowMs() + (this.#place.kind.endsWith('lock') ? SIM_BUCKET_LOCK_MS : 0);
    const older = this.#hasVersions ? (this.#versions.get(key) ?? []) : [];
    this.#versions.set(key, [...older, { id: String((this.#ids += 1)), lockedUntilMs }]);
    this.#place.set(key, bytes);
    return answer(200);
  }

  #delete(key: string, versionId: string | null): HttpFetchResult {
    const refused = this.#refusalByBucketLock(key);
    if (refused !== undefined) return refused;
    if (versionId === null) {
      this.#place.set(key, undefined);
      return answer(204, '', this.#hasVersions ? { 'x-amz-delete-marker': 'true' } : {});
    }
    const versions = this.#versions.get(key) ?? [];
    const at = versions.findIndex(({ id }) => id === versionId);
    if (at < 0) return answer(204);
    if (versions[at]!.lockedUntilMs > this.#nowMs()) return refusal(400, 'InvalidRequest', 'Object is WORM protected');
    if (at === versions.length - 1) this.#place.set(key, undefined);
    versions.splice(at, 1);
    return answer(204);
  }
}
