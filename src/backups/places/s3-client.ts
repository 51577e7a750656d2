/**
 * Requests to one bucket: addresses, retries, listings and the server's XML.
 * Read next: s3-signature.ts.
 */
import { backoffMs } from '#src/base/backoff.ts';
import { KontikiError, isKontikiError } from '#src/base/errors.ts';
import { pause } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Crypto } from '#src/base/ports/crypto.ts';
import type { Http, HttpFetchResult } from '#src/base/ports/http.ts';
import { type Bucket, formatBucketUrl } from './place.ts';
import { mapXmlValues, parseXml, type XmlContent, xmlValues } from './s3-xml.ts';
import { encodeS3Component, type S3Credentials, signS3Request } from './s3-signature.ts';

export const S3_READ_BYTES = 8 * 1024 * 1024;
/** A request fails when no byte has moved for this long. A transfer that advances may take any time. */
const STALL_MS = 120_000;
const ANSWER_BYTES_MAX = S3_READ_BYTES + 1024 * 1024;
/** With these delays, a busy server or a broken line gets about two minutes to recover. */
const RETRY = { firstMs: 1000, maxMs: 30_000 };
const TRIES = 9;
/** The tries for a server that has never answered, or not in the two minutes of the last request. */
const FIRST_CONTACT_TRIES = 3;
/** What AWS's own clients repeat (botocore, retries/standard.py), and the status 408. */
const RETRIED_STATUSES: ReadonlySet<number> = new Set([408, 429, 500, 502, 503, 504]);
const RETRIED_CODES =
  /^(RequestTimeout(Exception)?|PriorRequestNotComplete|SlowDown|ServiceUnavailable|InternalError|(Request|Bandwidth)?LimitExceeded(Exception)?|TooManyRequestsException|\w*Throttl\w+)$/;
/** The maximum number of pages of a listing, each with up to 1000 names. A volume of 15 TiB has two million packs. */
const PAGES_MAX = 2000;
/** The maximum size of an error document. A longer response is never one. */
const ERROR_BYTES_MAX = 16 * 1024;

export interface S3ClientOptions {
  settings: Bucket;
  credentials: S3Credentials;
  http: Pick<Http, 'fetch'>;
  crypto: Pick<Crypto, 'sha256'>;
  clock: Clock;
}

export interface S3Request {
  method: string;
  query?: Record<string, string>;
  headers?: Record<string, string>;
  body?: Uint8Array;
}

/** An error response of the server. */
export class S3Refusal extends KontikiError {
  readonly status: number;
  /** The server's error code, such as NoSuchKey. */
  readonly reason: string;

  constructor(what: string, answer: HttpFetchResult, advice: string) {
    const xml = xmlOf(answer);
    const [reason = `status ${answer.status}`] = xmlValues(xml, 'Code');
    const [why = ''] = xmlValues(xml, 'Message');
    const isPassing = RETRIED_STATUSES.has(answer.status) || RETRIED_CODES.test(reason);
    super('BACKUP_S3', `${what}: ${reason}${why && `: ${why.slice(0, 300)}`}${advice}`, isPassing ? 'later' : 'never');
    this.status = answer.status;
    this.reason = reason;
  }
}

/** Where requests about the bucket go, and what precedes our names in its keys. */
interface BucketRoot {
  path: string;
  keyPrefix: string;
}

export class S3Client {
  /** The URL to which an object's name is appended. */
  readonly url: string;
  readonly #options: S3ClientOptions;
  #root: Promise<BucketRoot> | undefined;
  #hasAnswered = false;

  constructor(options: S3ClientOptions) {
    this.#options = options;
    this.url = formatBucketUrl(options.settings);
  }

  /** Sends a request about an object. @throws S3Refusal, and those of `fetch`. */
  async object(name: string, request: S3Request): Promise<HttpFetchResult> {
    const { bucket, prefix, virtualHost } = this.#options.settings;
    const key = (prefix + name).split('/').map(encodeS3Component).join('/');
    return await this.#send(`${virtualHost === true ? '' : `/${bucket}`}/${key}`, request, this.url + name);
  }

  /** Reads a part of the bucket's configuration, such as `versioning`. Undefined if the server does not show it. */
  async configuration(part: string): Promise<XmlContent | undefined> {
    const { path } = await this.#findRoot();
    return await this.#send(path, { method: 'GET', query: { [part]: '' } }).then(xmlOf, undefinedIfRefused);
  }

  /** Returns what precedes our names in the bucket's keys. */
  async keyPrefix(): Promise<string> {
    return (await this.#findRoot()).keyPrefix;
  }

  /**
   * Yields the pages of a listing of the names that begin with `below`. `next` maps each parameter that continues the
   * listing to the element that has its value.
   */
  async *pages(below: string, query: Record<string, string>, next: Record<string, string>): AsyncGenerator<XmlContent> {
    const { path, keyPrefix } = await this.#findRoot();
    let from: Record<string, string> = {};
    for (let page = 0; page < PAGES_MAX; page += 1) {
      const request = { method: 'GET', query: { prefix: keyPrefix + below, ...query, ...from } };
      const answer = xmlOf(await this.#send(path, request));
      // A part of a listing must not pass for all of it, since pruning decides by what it lacks.
      if (answer === undefined || !isListing(answer))
        throw new KontikiError('BACKUP_S3', `the list of ${this.url}${below} is cut off, or is not S3's XML`, 'later');
      const xml = withDecodedNames(answer);
      yield xml;
      from = Object.fromEntries(Object.entries(next).map(([name, field]) => [name, xmlValues(xml, field)[0] ?? '']));
      // A server that omits IsTruncated shows by a token that there is more.
      const [isTruncated = String(Object.values(from).some((value) => value !== ''))] = xmlValues(xml, 'IsTruncated');
      if (isTruncated.trim().toLowerCase() !== 'true') return;
      if (Object.values(from).every((value) => value === ''))
        throw new KontikiError(
          'BACKUP_S3',
          `the list of ${this.url} is truncated, and the server names no next page`,
          'later',
        );
    }
    const message = `the list of ${this.url}${below} has more than ${PAGES_MAX} pages`;
    throw new KontikiError('BACKUP_S3', `${message}; keep fewer backups, or use another prefix`, 'never');
  }

  async #findRoot(): Promise<BucketRoot> {
    this.#root ??= this.#probeRoot().catch((error: unknown) => {
      this.#root = undefined;
      throw error;
    });
    return await this.#root;
  }

  /**
   * Finds out whether the host or the path names the bucket, which the URL https://A.B/C/ does not reveal. If the host
   * does, what was taken for the bucket is a folder: objects have the same URLs, but a listing goes to `/`.
   */
  async #probeRoot(): Promise<BucketRoot> {
    const { bucket, prefix, virtualHost } = this.#options.settings;
    const list = async ({ path, keyPrefix }: BucketRoot): Promise<string> => {
      const query = { 'list-type': '2', 'max-keys': '1', prefix: keyPrefix };
      return textOf(await this.#send(path, { method: 'GET', query }));
    };
    const stated = { path: virtualHost === true ? '/' : `/${bucket}`, keyPrefix: prefix };
    let failure: Error;
    try {
      const text = await list(stated);
      if (/^\s*</.test(text) && !/<(ListAllMyBucketsResult|html)\b/i.test(text)) return stated;
      const forms = 'https://HOST/BUCKET/PREFIX/ or https://BUCKET.HOST/PREFIX/';
      failure = new KontikiError('BACKUP_S3', `${this.url} names no bucket; it must be ${forms}`, 'never');
    } catch (error) {
      if (!isFinalRefusal(error)) throw error;
      failure = error;
    }
    if (virtualHost === true) throw failure;
    const inHost = { path: '/', keyPrefix: `${bucket}/${prefix}` };
    if ((await list(inHost).catch(undefinedIfRefused))?.includes('<ListBucketResult') === true) return inHost;
    throw failure;
  }

  /** Sends a request with retries; all requests are idempotent. */
  async #send(path: string, request: S3Request, shownUrl = this.url): Promise<HttpFetchResult> {
    for (let attempt = 1; ; attempt += 1) {
      try {
        const answer = await this.#sendOnce(path, request);
        this.#hasAnswered = true;
        if (!isError(answer)) return answer;
        throw new S3Refusal(`${request.method} ${shownUrl}`, answer, this.#adviceFor(answer));
      } catch (error) {
        if (isKontikiError(error, 'HTTP_CERTIFICATE'))
          throw new KontikiError(error.code, `${error.message}; name its CA with --authority FILE`, 'never', error);
        const isFinal = isKontikiError(error) && error.retry === 'never';
        if (isFinal) throw error;
        if (attempt >= (this.#hasAnswered ? TRIES : FIRST_CONTACT_TRIES)) {
          this.#hasAnswered = false;
          throw error;
        }
      }
      await pause(this.#options.clock, backoffMs(RETRY, attempt));
    }
  }

  async #sendOnce(path: string, request: S3Request): Promise<HttpFetchResult> {
    const { settings, credentials, http, crypto, clock } = this.#options;
    const { method, query = {}, headers = {}, body = new Uint8Array() } = request;
    const unsigned = { method, url: new URL(path, this.url), query, headers, body, atMs: clock.wallMs() };
    return await http.fetch({
      method,
      ...signS3Request(unsigned, credentials, (bytes) => crypto.sha256(bytes)),
      timeoutMs: STALL_MS,
      timeoutRestartsOnProgress: true,
      bodyBytesMax: ANSWER_BYTES_MAX,
      ...(body.length === 0 ? {} : { body }),
      ...(settings.authority === undefined ? { systemAuthorities: true } : { authorityPem: settings.authority }),
    });
  }

  #adviceFor(answer: HttpFetchResult): string {
    const { accessKeyId, sessionToken, region } = this.#options.credentials;
    const xml = xmlOf(answer);
    const [code = ''] = xmlValues(xml, 'Code');
    const actual = answer.headers['x-amz-bucket-region'] ?? xmlValues(xml, 'Region')[0];
    if (/^(AuthorizationHeaderMalformed|PermanentRedirect)$/.test(code) && actual && actual !== region)
      return `; the bucket's region is ${actual} (--region)`;
    if (code === 'ExpiredToken') return '; sign in again, and give a schedule a key that does not expire';
    const isTemporary = accessKeyId.startsWith('ASIA') && sessionToken === undefined;
    return code === 'InvalidAccessKeyId' && isTemporary ? '; a temporary key also needs AWS_SESSION_TOKEN' : '';
  }
}

export const isFinalRefusal = (error: unknown): error is S3Refusal =>
  error instanceof S3Refusal && error.retry === 'never';

/** For requests that a server may not support, or a key may not be allowed. All other errors are rethrown. */
export function undefinedIfRefused(error: unknown): undefined {
  if (!isFinalRefusal(error)) throw error;
}

const textOf = ({ body }: HttpFetchResult): string => new TextDecoder().decode(body);

/** The root element of each kind of listing has such a name, as `ListBucketResult` or `ListVersionsResult`. */
const isListing = (xml: XmlContent): boolean =>
  xml.some((node) => Object.keys(node).some((name) => name.startsWith('List') && name !== 'ListAllMyBucketsResult'));

/** A server may encode the keys of a listing although nobody has asked for that, and then says so. */
function withDecodedNames(xml: XmlContent): XmlContent {
  if (xmlValues(xml, 'EncodingType')[0] !== 'url') return xml;
  const decode = (text: string): string => new URLSearchParams(`name=${text.replaceAll('&', '%26')}`).get('name')!;
  return mapXmlValues(xml, ['Key', 'Prefix', 'NextKeyMarker'], decode);
}

export const xmlOf = (answer: HttpFetchResult): XmlContent | undefined => parseXml(textOf(answer));

/** The server may detect an error after it has sent status 200; the body is then an error document. */
const isError = (answer: HttpFetchResult): boolean =>
  answer.status >= 300 ||
  (answer.status === 200 &&
    answer.body.length < ERROR_BYTES_MAX &&
    /^\s*(<\?xml[^>]*>\s*)?<Error>/.test(textOf(answer)));
