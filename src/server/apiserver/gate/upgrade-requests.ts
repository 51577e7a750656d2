/** The gate's pipeline for requests that switch to WebSocket or SPDY. */
import type { HttpRequest, HttpUpgrade } from '#src/base/ports/http.ts';
import { noteAuthorized } from '#src/server/registry/auth/authorization-queries.ts';
import type { Registry } from '#src/server/registry/registry.ts';
import { isAggregatedRoute } from '../aggregated.ts';
import type { RequestAuditRecord } from '../audit/audit.ts';
import { withUpgradeAudit } from '../audited-upgrade.ts';
import { withBearerInHeader } from '../bearer-protocol.ts';
import { requestInfoOf } from '../request-info.ts';
import type { ApiRequestTarget } from '../request-path.ts';
import { encodeReply } from '../route.ts';
import { pathNotFoundError, toApiError } from '../status.ts';
import { isWebSocket } from '../stream-negotiation.ts';
import { negotiateWebSocketFraming, webSocketResponse } from '../web-socket-response.ts';
import { withWebhookAuthorization } from '../webhook-authorization.ts';
import { authorizeRoute } from './authorization.ts';
import { authenticateCaller, auditedUser } from './caller.ts';
import type { GateContext } from './context.ts';
import { errorReply } from './failures.ts';
import { type GateHandler, isRoute, parseHandlerTarget, requestLineOf, describeRequest } from './handler.ts';
import { tooManyRequestsError } from './in-flight.ts';
import { serveRequest } from './requests.ts';

const LONG_RUNNING = { longRunning: true };

/** Handles an upgrade. Never rejects. The audit record has its start, the switch of protocols and the end of the connection. */
export async function serveUpgrade(gate: GateContext, handler: GateHandler, given: HttpUpgrade): Promise<void> {
  const { registry, clock, outage } = gate.options;
  const upgrade = isRoute(handler) ? given : withBearerInHeader(given);
  const { request } = upgrade;
  const isFull = gate.inFlight.isFull;
  gate.inFlight.add(LONG_RUNNING);
  const annotations: Record<string, string> = {};
  let auditRecord: RequestAuditRecord | undefined;
  try {
    if (isFull) throw tooManyRequestsError();
    const target = parseHandlerTarget(handler, request);
    const responseKind = isRoute(handler) ? undefined : webSocketResponseKind(registry, request, target);
    if (responseKind !== undefined) {
      await serveRequest(
        gate,
        handler,
        request,
        webSocketResponse(upgrade, { clock, ...negotiateWebSocketFraming(responseKind, upgrade) }),
      );
      return;
    }
    const caller = await authenticateCaller(registry, handler, request);
    const { identity, authError } = caller;
    const checkedRequest = isRoute(handler) ? { ...request, method: 'POST' } : request;
    auditRecord = gate.audit?.begin(request, auditedUser(caller), describeRequest(handler, checkedRequest, target));
    if (authError !== undefined) throw authError as Error;
    const auditedUpgrade = withUpgradeAudit(upgrade, auditRecord);
    if (isRoute(handler)) {
      const line = { ...requestLineOf(checkedRequest, target), identity };
      await authorizeRoute(registry, handler, { ...line, request });
      if (handler.needs !== 'open') noteAuthorized(annotations);
      if (handler.upgrade === undefined) throw pathNotFoundError();
      await handler.upgrade(auditedUpgrade, line);
    } else
      await withWebhookAuthorization(registry, () =>
        handler.upgrade(auditedUpgrade, target, { identity, annotations }),
      );
    auditRecord?.complete(false, annotations);
  } catch (error) {
    auditRecord?.refused(toApiError(error, outage));
    const reply = errorReply(gate, handler, error);
    const { headers, bytes } = encodeReply(reply);
    upgrade.refuse(reply.status, headers, bytes);
    auditRecord?.complete(false, annotations);
  } finally {
    gate.inFlight.remove(LONG_RUNNING);
  }
}

/**
 * Returns whether a WebSocket upgrade is a watch or a log request. These are ordinary requests whose response is sent
 * over the WebSocket.
 */
function webSocketResponseKind(
  registry: Registry,
  request: HttpRequest,
  target: ApiRequestTarget,
): 'watch' | 'log' | undefined {
  if (!isWebSocket(request.headers) || isAggregatedRoute(registry, target.route)) return undefined;
  const { verb, subresource } = requestInfoOf(request, target);
  if (verb === 'watch') return 'watch';
  return verb === 'get' && subresource === 'log' ? 'log' : undefined;
}
