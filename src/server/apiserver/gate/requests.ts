/** The first steps of every request that is no upgrade: parse, authenticate, and begin the audit record. */
import type { HttpRequest, HttpResponse } from '#src/base/ports/http.ts';
import { ANONYMOUS_IDENTITY } from '../authenticate.ts';
import { ApiExchange } from '../exchange.ts';
import type { ApiRequestTarget } from '../request-path.ts';
import { toApiError } from '../status.ts';
import { serveApiRequest } from './api-requests.ts';
import { authenticateCaller, auditedUser } from './caller.ts';
import type { ApiRequestGateOptions, GateContext } from './context.ts';
import { type GateHandler, isRoute, parseHandlerTarget, describeRequest } from './handler.ts';
import { serveRoute } from './route-requests.ts';

/** Handles one request from beginning to end. Never rejects. */
export async function serveRequest(
  gate: GateContext,
  handler: GateHandler,
  request: HttpRequest,
  response: HttpResponse,
): Promise<void> {
  let target: ApiRequestTarget;
  try {
    target = parseHandlerTarget(handler, request);
  } catch (error) {
    const query = new URLSearchParams();
    new ApiExchange({ request, response, query, identity: ANONYMOUS_IDENTITY }).sendError(toApiError(error));
    return;
  }
  const authenticated = authenticateCaller(gate.options.registry, handler, request);
  const caller = authenticated instanceof Promise ? await authenticated : authenticated;
  const quorumRead =
    caller.identity !== ANONYMOUS_IDENTITY && isLinearizableRead(request, target)
      ? startQuorumRead(gate.options)
      : undefined;
  // Yield so that the quorum read is sent now, at the end of this event-loop turn. Its response takes about as long as
  // all the work that precedes the read.
  if (quorumRead !== undefined) await new Promise<void>((resolve) => gate.options.clock.soon(resolve));
  const info = describeRequest(handler, request, target);
  const auditRecord = gate.audit?.begin(request, auditedUser(caller), info);
  const incoming = { request, response, target, caller, info, auditRecord, quorumRead };
  await (isRoute(handler) ? serveRoute(gate, handler, incoming) : serveApiRequest(gate, handler, incoming));
}

/** Starts the quorum read early. A failure surfaces in the read that uses the result. */
function startQuorumRead({ registry }: ApiRequestGateOptions): Promise<number> {
  const newest = registry.newest();
  newest.catch(() => undefined);
  return newest;
}

/** Whether the request is a linearizable read of an object or a list. */
function isLinearizableRead({ method }: HttpRequest, { route, query }: ApiRequestTarget): boolean {
  const isRead = method === 'GET' && route.type === 'resource' && route.subresource === undefined && !route.legacyWatch;
  return isRead && (query.size === 0 || !(query.has('resourceVersion') || query.has('watch') || query.has('continue')));
}
