/** The gate's pipeline for the Kubernetes API. */
import type { Clock } from '#src/base/ports/clock.ts';
import { noteAuthorized } from '#src/server/registry/auth/authorization-queries.ts';
import { yieldIfLargeWrite } from '#src/server/registry/writes/large-writes.ts';
import type { Registry } from '#src/server/registry/registry.ts';
import { ExternalWaitTimer } from '#src/server/registry/waits.ts';
import { ANONYMOUS_IDENTITY } from '../authenticate.ts';
import { ApiExchange } from '../exchange.ts';
import { withWebhookAuthorization } from '../webhook-authorization.ts';
import { requireAnyPermission } from './authorization.ts';
import type { GateContext, IncomingRequest } from './context.ts';
import { failApiRequest } from './failures.ts';
import type { KubernetesApi } from './handler.ts';
import { RequestPermit } from './permit.ts';

/**
 * Takes a request through the limiters, in their order, and then to the API. Never rejects. This is the hot path: it is
 * one async function, and awaits only the limiters that apply.
 */
export async function serveApiRequest(gate: GateContext, api: KubernetesApi, incoming: IncomingRequest): Promise<void> {
  const { registry, clock } = gate.options;
  const { request, target, caller, info, auditRecord } = incoming;
  const waits = new ExternalWaitTimer(clock);
  const exchange = createExchange(incoming, waits);
  const measured = gate.requests.begin(info, target.query);
  if (request.client?.expiresMs !== undefined) gate.requests.certificate(request.client.expiresMs);
  const permit = new RequestPermit(gate, exchange, info);
  let isInternalError = false;
  try {
    if (caller.authError !== undefined) throw caller.authError as Error;
    permit.enter();
    if (caller.identity === ANONYMOUS_IDENTITY && mayHaveBody(incoming)) await authorizeBeforeBody(registry, incoming);
    permit.estimateSize(target);
    const reserved = permit.reserveLargeWrite();
    if (reserved !== undefined) {
      await reserved;
      if (exchange.answered || exchange.response.closed) return;
    }
    if (permit.hasBodyLimit) exchange.request = await gate.bodyReader.take(caller.identity.user, exchange.request);
    if (permit.needsSeat) permit.holdSeat(gate.fairness.exempt(caller.identity, info) ?? (await permit.queueForSeat()));
    if (reserved !== undefined) await yieldIfLargeWrite(clock, permit.bytes);
    const turn = permit.queueForTurn();
    if (turn !== undefined) await turn;
    if (exchange.answered) return;

    if (target.route.type === 'path') {
      await requireAnyPermission(registry, caller.identity, [{ verb: info.verb, path: target.route.path }]);
      noteAuthorized(exchange.annotations);
    }
    const beganMs = ownTimeMs(clock, waits);
    await withWebhookAuthorization(registry, () => api.answer(exchange, target));
    if (permit.isSmallWrite) gate.largeWrites.noteSmallWrite(ownTimeMs(clock, waits) - beganMs);
  } catch (error) {
    isInternalError = failApiRequest(gate, exchange, error);
  } finally {
    permit.release();
    measured.end(exchange.status, waits.totalMs);
    auditRecord?.complete(isInternalError, exchange.annotations);
  }
}

const mayHaveBody = ({ request: { method }, info }: IncomingRequest): boolean =>
  info.isResource && method !== 'GET' && method !== 'HEAD';

/**
 * The registry authorizes a write when it has the decoded object. A caller without credentials must not get that far, or anybody
 * could feed megabytes to the decoders of JSON, YAML and protobuf.
 */
function authorizeBeforeBody(registry: Registry, { caller, info }: IncomingRequest): Promise<void> {
  const { verb, group, version, resource, subresource, namespace, name } = info;
  const place = { subresource: subresource || undefined, namespace: namespace || undefined, name: name || undefined };
  return requireAnyPermission(registry, caller.identity, [{ verb, resource: { group, version, resource }, ...place }]);
}

function createExchange(incoming: IncomingRequest, waits: ExternalWaitTimer): ApiExchange {
  const { request, response, target, caller, auditRecord } = incoming;
  const exchange = new ApiExchange({
    request: auditRecord?.watchRequest(request) ?? request,
    response,
    query: target.query,
    identity: caller.identity,
    observer: auditRecord,
  });
  if (auditRecord !== undefined) exchange.add({ 'audit-id': auditRecord.id });
  exchange.waits = waits;
  exchange.newest = incoming.quorumRead;
  return exchange;
}

/** A clock that stands still while the request waits for other servers. */
const ownTimeMs = (clock: Clock, waits: ExternalWaitTimer): number => clock.monotonicMs() - waits.totalMs;
