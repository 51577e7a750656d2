/** Builds Status responses. Every error that the server returns passes through this file. */
import { ApiError, type StatusDetails } from '#src/api/api-error.ts';
import { errorMessageOf, isKontikiError } from '#src/base/errors.ts';

export interface ApiStatusBody {
  apiVersion: 'v1';
  kind: 'Status';
  metadata: { continue?: string; resourceVersion?: string };
  status: 'Success' | 'Failure';
  message?: string;
  reason?: string;
  details?: StatusDetails;
  code: number;
}

/** Seconds after which a client may retry when this replica cannot serve now. */
export const NOT_READY_RETRY_AFTER_SECONDS = 1;

export function toFailureStatus(error: ApiError): ApiStatusBody {
  return {
    kind: 'Status',
    apiVersion: 'v1',
    metadata: { ...error.listMeta },
    status: 'Failure',
    message: error.message,
    ...(error.reason === '' ? {} : { reason: error.reason }),
    ...(error.details === undefined ? {} : { details: named(error.details) }),
    code: error.status,
  };
}

/** Removes empty fields, as Kubernetes does. */
function named(details: StatusDetails): StatusDetails {
  return Object.fromEntries(Object.entries(details).filter(([, value]) => value !== ''));
}

/** Returns the Status for a removal, a binding or an eviction. Its version tells a client when its cache has the write (KEP-5647). */
export function successStatus(
  details: StatusDetails | undefined,
  code: number,
  resourceVersion?: string,
): ApiStatusBody {
  return {
    kind: 'Status',
    apiVersion: 'v1',
    metadata: resourceVersion === undefined ? {} : { resourceVersion },
    status: 'Success',
    ...(details === undefined ? {} : { details }),
    code,
  };
}

export function pathNotFoundError(): ApiError {
  return new ApiError(404, 'NotFound', 'the server could not find the requested resource', { details: {} });
}

/**
 * Converts any thrown value to an ApiError. An error that is not a KontikiError is a bug, and its message is not shown.
 * `outage` returns the human-readable reason why there is no leader.
 */
export function toApiError(error: unknown, outage?: () => string | undefined): ApiError {
  if (error instanceof ApiError) return error;
  if (!isKontikiError(error)) return internal(error);
  const details = { retryAfterSeconds: NOT_READY_RETRY_AFTER_SECONDS };
  switch (error.code) {
    case 'REPLICA_OUTCOME_UNKNOWN':
      return new ApiError(
        504,
        'Timeout',
        `the outcome of the write is unknown: ${outage?.() ?? error.message}; read the object before trying again`,
        { details: {}, cause: error },
      );
    case 'REPLICA_NO_LEADER':
      // No Retry-After header is sent: this server has already waited longer than an election takes, and client-go
      // would silently retry ten times (rest/with_retry.go).
      return new ApiError(503, 'ServiceUnavailable', outage?.() ?? error.message, { details: {}, cause: error });
    case 'REPLICA_NOT_READY':
    case 'REPLICA_NOT_LEADER':
      return new ApiError(503, 'ServiceUnavailable', error.message, { details, cause: error });
    case 'REPLICA_OVERLOADED':
      return new ApiError(429, 'TooManyRequests', error.message, { details, cause: error });
    case 'REPLICA_TOO_LARGE':
    case 'HTTP_BODY_TOO_LARGE':
      return new ApiError(413, 'RequestEntityTooLarge', error.message, { cause: error });
    case 'HTTP_BODY_TIMEOUT':
      return new ApiError(400, 'BadRequest', `reading the request body: ${error.message}`, { cause: error });
    case 'HTTP_ABORTED':
      return new ApiError(400, 'BadRequest', `the client went away: ${error.message}`, { cause: error });
    case 'REPLICA_FUTURE_REVISION':
      return new ApiError(504, 'Timeout', `Too large resource version: ${error.message}`, {
        details: {
          ...details,
          causes: [{ reason: 'ResourceVersionTooLarge', message: 'Too large resource version' }],
        },
        cause: error,
      });
    default:
      return error.retry === 'never'
        ? internal(error)
        : new ApiError(503, 'ServiceUnavailable', error.message, { details, cause: error });
  }
}

function internal(error: unknown): ApiError {
  return new ApiError(500, 'InternalError', `Internal error occurred: ${errorMessageOf(error)}`, {
    details: { causes: [{ reason: '', message: errorMessageOf(error) }] },
    cause: error,
  });
}
