/** The API's errors, in Kubernetes' wording, since clients and users match on the text. */
import { ApiError, type StatusCause } from '#src/api/api-error.ts';
import { invalidObjectError } from '#src/api/validation.ts';
import type { ResourceRef } from '#src/api/resources.ts';

export function qualifiedResourceName(resource: ResourceRef): string {
  return resource.group === '' ? resource.resource : `${resource.resource}.${resource.group}`;
}

export function notFoundError(resource: ResourceRef, name: string): ApiError {
  return new ApiError(404, 'NotFound', `${qualifiedResourceName(resource)} "${name}" not found`, {
    details: { name, ...groupOf(resource), kind: resource.resource },
  });
}

/**
 * Returns the 409 for a name that is taken. `isGoing` means that the existing object is being deleted, so a retry will
 * succeed.
 */
export function alreadyExistsError(resource: ResourceRef, name: string, isGoing = false): ApiError {
  const message = `${isGoing ? 'object is being deleted: ' : ''}${qualifiedResourceName(resource)} "${name}" already exists`;
  return new ApiError(409, 'AlreadyExists', message, {
    details: { name, ...groupOf(resource), kind: resource.resource },
  });
}

/** Returns the error for a generateName whose tried names were all taken; the client is told to try again. */
export function generatedNameTakenError(resource: ResourceRef, name: string): ApiError {
  const message = `${qualifiedResourceName(resource)} "${name}" already exists, the server was not able to generate a unique name for the object`;
  return new ApiError(409, 'AlreadyExists', message, {
    details: { name, ...groupOf(resource), kind: resource.resource, retryAfterSeconds: 1 },
  });
}

export function conflictError(resource: ResourceRef, name: string, why: string, causes?: StatusCause[]): ApiError {
  return new ApiError(
    409,
    'Conflict',
    `Operation cannot be fulfilled on ${qualifiedResourceName(resource)} "${name}": ${why}`,
    {
      details: { name, ...groupOf(resource), kind: resource.resource, ...(causes === undefined ? {} : { causes }) },
    },
  );
}

export const OBJECT_MODIFIED_MESSAGE =
  'the object has been modified; please apply your changes to the latest version and try again';

export function fencedWriteError(resource: ResourceRef, name: string, term: number): ApiError {
  return conflictError(resource, name, `the write is fenced: term ${term} is over`, [
    { reason: 'FENCED', message: `the writer held office in term ${term}, which is over` },
  ]);
}

export function forbiddenError(resource: ResourceRef, name: string, why: string, causes?: StatusCause[]): ApiError {
  const subject = name === '' ? qualifiedResourceName(resource) : `${qualifiedResourceName(resource)} "${name}"`;
  return new ApiError(403, 'Forbidden', `${subject} is forbidden: ${why}`, {
    details: {
      ...(name === '' ? {} : { name }),
      ...groupOf(resource),
      kind: resource.resource,
      ...(causes === undefined ? {} : { causes }),
    },
  });
}

export function badRequest(message: string): ApiError {
  return new ApiError(400, 'BadRequest', message);
}

export function methodNotAllowed(message: string): ApiError {
  return new ApiError(405, 'MethodNotAllowed', message);
}

/** Returns the 422 for query options, which Kubernetes reports as invalid ListOptions. */
export function invalidListOptions(causes: StatusCause[]): ApiError {
  return invalidObjectError({ group: 'meta.k8s.io', kind: 'ListOptions' }, '', causes);
}

export function resourceExpiredError(message: string, listContinue?: string): ApiError {
  return new ApiError(
    410,
    'Expired',
    message,
    listContinue === undefined ? {} : { listMeta: { continue: listContinue } },
  );
}

export function revisionTooOldError(asked: number, floor: number): ApiError {
  return resourceExpiredError(`too old resource version: ${asked} (${floor})`);
}

/**
 * Returns the 504 for a revision that this server has not reached. client-go recognizes the cause
 * ResourceVersionTooLarge and waits.
 */
export function revisionTooLargeError(asked: number, current: number): ApiError {
  return new ApiError(504, 'Timeout', `Too large resource version: ${asked}, current: ${current}`, {
    details: {
      retryAfterSeconds: 1,
      causes: [{ reason: 'ResourceVersionTooLarge', message: 'Too large resource version' }],
    },
  });
}

function groupOf(resource: ResourceRef): { group?: string } {
  return resource.group === '' ? {} : { group: resource.group };
}
