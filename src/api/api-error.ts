/**
 * An error of the Kubernetes API, with all fields of a Status but independent of HTTP. `apiserver` writes it as a
 * Status object; clients in this process match `reason` and `code`.
 */
import { KontikiError } from '#src/base/errors.ts';

export type StatusReason =
  /** The empty reason, which Kubernetes uses for an error that no handler expected. Its HTTP code is 500. */
  | ''
  | 'BadRequest'
  | 'Unauthorized'
  | 'Forbidden'
  | 'NotFound'
  | 'MethodNotAllowed'
  | 'NotAcceptable'
  | 'AlreadyExists'
  | 'Conflict'
  | 'Gone'
  | 'Expired'
  | 'RequestEntityTooLarge'
  | 'UnsupportedMediaType'
  | 'Invalid'
  | 'TooManyRequests'
  | 'InternalError'
  | 'ServiceUnavailable'
  /** A Kontiki-specific reason, with code 507: the store has reached its quota. */
  | 'InsufficientStorage'
  | 'Timeout'
  | 'ServerTimeout';

export interface StatusCause {
  /** A Kubernetes reason such as FieldValueInvalid or FieldValueRequired, or a Kontiki-specific one such as FENCED. */
  reason: string;
  message: string;
  field?: string;
}

export interface StatusDetails {
  name?: string;
  group?: string;
  /** The plural resource name, or the kind if the status code is 422. */
  kind?: string;
  uid?: string;
  causes?: StatusCause[];
  retryAfterSeconds?: number;
}

export class ApiError extends KontikiError {
  readonly status: number;
  readonly reason: StatusReason;
  readonly details: StatusDetails | undefined;
  /** Fields added to the Status's metadata, such as the `continue` token for an inconsistent continuation. */
  readonly listMeta: { continue?: string } | undefined;

  constructor(
    status: number,
    reason: StatusReason,
    message: string,
    extra: { details?: StatusDetails; listMeta?: { continue?: string }; cause?: unknown } = {},
  ) {
    super(`API_${reason}`, message, status === 429 || status >= 500 ? 'later' : 'never', extra.cause);
    this.status = status;
    this.reason = reason;
    this.details = extra.details;
    this.listMeta = extra.listMeta;
  }
}

export function isApiError(error: unknown, reason?: StatusReason): error is ApiError {
  return error instanceof ApiError && (reason === undefined || error.reason === reason);
}
