/**
 * Shared helpers for the routes below /cluster/v1: parsing JSON bodies, and turning faults into responses with their
 * codes.
 */
import { ApiError } from '#src/api/api-error.ts';
import { errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import type { HttpRequest } from '#src/base/ports/http.ts';
import { parseAnonymousJson } from '#src/base/strict-json.ts';
import type { NodeHttpRoute, RouteAccessRequirement, RouteReply } from '#src/server/apiserver/route.ts';

const PREFIX = '/cluster/v1/';
const BODY = { bytesMax: 64 * 1024, timeoutMs: 5000 };

/** Defines a route. `what` is the method and the path below /cluster/v1, as in 'GET status' or 'DELETE access/*'. */
export function defineClusterRoute(
  what: `${string} ${string}`,
  needs: RouteAccessRequirement,
  answer: NodeHttpRoute['answer'],
): NodeHttpRoute {
  const [method = '', path = ''] = what.split(' ');
  // Unauthenticated POSTs count as long-running, so that a client that sends its body slowly cannot hold a
  // priority-and-fairness seat.
  const lasts = needs === 'open' && method === 'POST' ? ({ lasts: true } as const) : {};
  return { method, path: PREFIX + path, needs, ...lasts, refusal, answer };
}

/** Returns the last path segment, which is the value of a route's `*`. */
export const lastPathSegment = (path: string): string => path.slice(path.lastIndexOf('/') + 1);

export async function readJsonRequestBody(request: HttpRequest, bytesMax = BODY.bytesMax): Promise<unknown> {
  try {
    return JSON.parse(new TextDecoder().decode(await request.body({ ...BODY, bytesMax })));
  } catch (error) {
    throw isKontikiError(error)
      ? error
      : new KontikiError('CLUSTER_REQUEST', 'the request body is not valid JSON', 'never', error);
  }
}

/** Reads the body of an open route, whose caller is not known until the secret in that body has been checked. */
export async function readAnonymousJsonBody(request: HttpRequest): Promise<unknown> {
  const bytes = await request.body(BODY);
  try {
    return parseAnonymousJson(bytes);
  } catch (error) {
    throw new KontikiError('CLUSTER_REQUEST', 'the request body is not valid JSON', 'never', error);
  }
}

function refusal(error: unknown): RouteReply | undefined {
  if (error instanceof ApiError) return undefined;
  if (!isKontikiError(error)) return { status: 500, body: { message: errorMessageOf(error) } };
  const conflicts = ['CLUSTER_NAME_TAKEN', 'REPLICA_VERSION'];
  let status = error.retry === 'never' ? 400 : 503;
  if (error.code === 'CLUSTER_TOKEN') status = 401;
  if (error.code === 'CLUSTER_TOKEN_ENDED') status = 410;
  if (conflicts.includes(error.code)) status = 409;
  return { status, body: { code: error.code, message: error.message } };
}
