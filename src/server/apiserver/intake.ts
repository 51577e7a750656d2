/**
 * Reads request bodies before the request takes a seat, so that a slow client does not block others. The number and
 * total size of bodies being read are limited, per user and overall.
 */
import { ApiError } from '#src/api/api-error.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { HttpRequest } from '#src/base/ports/http.ts';
import { API_BODY_BYTES_MAX, API_BODY_TIMEOUT_MS } from './body.ts';
import { NOT_READY_RETRY_AFTER_SECONDS } from './status.ts';

/** The maximum number of one user's bodies being read at once, and their maximum total size. */
export const BODY_READS_PER_USER_MAX = 200;
export const BODY_READ_BYTES_PER_USER_MAX = 64 * 1024 * 1024;
/** The maximum number of bodies being read at once across all users, and their maximum total size. */
export const BODY_READS_MAX = 4_000;
export const BODY_READ_BYTES_MAX = 256 * 1024 * 1024;
/** A body up to this size, such as a node's Lease, is read even when large bodies have used up the byte limit. */
const SMALL_BYTES = 4096;

interface Held {
  requests: number;
  bytes: number;
}

const METHODS = new Set(['POST', 'PUT', 'PATCH', 'DELETE']);

export class BodyReader {
  readonly #users = new Map<string, Held>();
  readonly #all: Held = { requests: 0, bytes: 0 };

  /** Reads the body, and returns a request that yields it or the fault from reading it. @throws ApiError 429. */
  async take(user: string, request: HttpRequest): Promise<HttpRequest> {
    if (!METHODS.has(request.method)) return request;
    // A body that is too long is not read; the handler gets the error when it asks for the body.
    const bytes = Math.min(expectedBytes(request), API_BODY_BYTES_MAX);
    const held = this.#hold(user, bytes);
    let body: () => Promise<Uint8Array>;
    try {
      const read = await request.body({ bytesMax: API_BODY_BYTES_MAX, timeoutMs: API_BODY_TIMEOUT_MS });
      body = () => Promise.resolve(read);
    } catch (error) {
      body = () => Promise.reject(error as Error);
    } finally {
      this.#release(user, held, bytes);
    }
    const read: HttpRequest = { ...request, body };
    delete read.parts;
    return read;
  }

  #hold(user: string, bytes: number): Held {
    const held = this.#users.get(user) ?? { requests: 0, bytes: 0 };
    const isFull =
      held.requests >= BODY_READS_PER_USER_MAX ||
      held.bytes + bytes > BODY_READ_BYTES_PER_USER_MAX ||
      this.#all.requests >= BODY_READS_MAX ||
      (bytes > SMALL_BYTES && this.#all.bytes + bytes > BODY_READ_BYTES_MAX);
    if (isFull) {
      throw new ApiError(
        429,
        'TooManyRequests',
        'too many requests whose bodies have not arrived, please try again later',
        {
          details: { retryAfterSeconds: NOT_READY_RETRY_AFTER_SECONDS },
        },
      );
    }
    this.#users.set(user, held);
    for (const one of [held, this.#all]) {
      one.requests += 1;
      one.bytes += bytes;
    }
    return held;
  }

  #release(user: string, held: Held, bytes: number): void {
    for (const one of [held, this.#all]) {
      one.requests -= 1;
      one.bytes -= bytes;
    }
    if (held.requests === 0) this.#users.delete(user);
  }
}

/** Returns the declared size of the body. A chunked body is assumed to reach the limit. */
function expectedBytes({ headers, httpVersion }: HttpRequest): number {
  const announced = headers['content-length'];
  if (announced !== undefined) return Number(announced) || 0;
  const mayHaveBody = httpVersion === '2' || headers['transfer-encoding'] !== undefined;
  return mayHaveBody && headers['content-type'] !== undefined ? API_BODY_BYTES_MAX : 0;
}

/** Exports `BodyReader` under its name in earlier releases. */
export { BodyReader as Intake };

/** v1 Binding, with the fields that are read. */
export interface BindingRequestBody extends KubeObject {
  target?: { name?: string; kind?: string };
}

/** policy/v1 Eviction. */
export interface EvictionRequestBody extends KubeObject {
  deleteOptions?: { dryRun?: string[]; gracePeriodSeconds?: number };
}
