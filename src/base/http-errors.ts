/** Errors of HTTP requests, with the fields that callers decide by. */
import { errorMessageOf, KontikiError } from './errors.ts';

/** A request that could not be completed. Its message begins with the URL. */
export class HttpRequestError extends KontikiError {
  /** The message without the URL. */
  readonly detail: string;

  constructor(code: string, { url, detail, cause }: { url: string; detail: string; cause?: unknown }) {
    super(code, `${url}: ${detail}`, code === 'HTTP_CERTIFICATE' ? 'never' : 'later', cause);
    this.detail = detail;
  }
}

/** The server responded with an error status. */
export class HttpStatusError extends KontikiError {
  readonly status: number;

  constructor(status: number, ...fault: ConstructorParameters<typeof KontikiError>) {
    super(...fault);
    this.status = status;
  }
}

export const hasHttpStatus = (error: unknown, ...statuses: number[]): boolean =>
  error instanceof HttpStatusError && statuses.includes(error.status);

/**
 * Returns why a request failed, for a caller that names the server itself. Node's advice about its own command line is
 * left out.
 */
export function requestFailureReason(error: unknown): string {
  if (error instanceof HttpRequestError) return error.detail;
  return errorMessageOf(error).replace(/; if the root CA is installed locally[^)]*/, '');
}
