/** The gate's pipeline for a node's own routes. */
import { ApiError } from '#src/api/api-error.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { HttpResponse } from '#src/base/ports/http.ts';
import { noteAuthorized } from '#src/server/registry/auth/authorization-queries.ts';
import type { RequestAuditRecord } from '../audit/audit.ts';
import type { FairnessSeat } from '../fairness/fairness.ts';
import { sendReply, type NodeHttpRoute } from '../route.ts';
import { isAdministrator, authorizeRoute } from './authorization.ts';
import type { GateContext, IncomingRequest } from './context.ts';
import { errorReply } from './failures.ts';
import { requestLineOf } from './handler.ts';

/**
 * Serves one of the node's own routes. Their bodies contain keys and tokens, so they are never audited. They have no
 * deadline and keep working while the server stops, which is when operators ask for its status.
 */
export async function serveRoute(gate: GateContext, route: NodeHttpRoute, incoming: IncomingRequest): Promise<void> {
  const { request, target, caller, info, auditRecord } = incoming;
  const { identity, impersonator: sender = identity } = caller;
  const response = new AuditedResponse(incoming.response, auditRecord);
  const line = requestLineOf(request, target);
  const annotations: Record<string, string> = {};
  let seat: FairnessSeat | undefined;
  let isInternalError = false;
  try {
    if (caller.authError !== undefined) throw caller.authError as Error;
    // Administrators skip flow control, because they must be able to reach a node whose seats are all taken.
    if ((route.needs !== 'administrator' && route.needs !== 'cluster-admin') || !isAdministrator(request))
      seat = gate.fairness.exempt(identity, info) ?? (await gate.fairness.admit(identity, info));
    await authorizeRoute(gate.options.registry, route, { ...line, request, identity });
    // An open route checks its own secret, and the gate has decided nothing.
    if (route.needs !== 'open') noteAuthorized(annotations);
    if (route.lasts === true) seat?.release();
    const client = gate.options.registry.clientFor(identity);
    const body: unknown = await route.answer({ ...line, request, response, identity, sender, client });
    if (!response.hasHead) sendReply(response, { status: 200, body });
  } catch (error) {
    const reply = errorReply(gate, route, error);
    isInternalError = reply.status === 500;
    if (isInternalError)
      gate.options.log.warn('an API request failed with a server error', {
        path: line.path,
        error: errorMessageOf(error),
      });
    if (!response.hasHead) {
      auditRecord?.refused(error instanceof ApiError ? error : new ApiError(reply.status, '', errorMessageOf(error)));
      sendReply(response, reply);
    } else if (!response.closed) response.abort(errorMessageOf(error));
  }
  seat?.release();
  auditRecord?.complete(isInternalError, annotations);
}

/** Wraps a response so that the status which a route sends is recorded in the audit log. */
class AuditedResponse implements HttpResponse {
  hasHead = false;
  readonly #inner: HttpResponse;
  readonly #auditRecord: RequestAuditRecord | undefined;

  constructor(inner: HttpResponse, auditRecord: RequestAuditRecord | undefined) {
    this.#inner = inner;
    this.#auditRecord = auditRecord;
  }

  get closed(): boolean {
    return this.#inner.closed;
  }

  head(...[status, headers, options]: Parameters<HttpResponse['head']>): void {
    this.hasHead = true;
    this.#inner.head(
      status,
      this.#auditRecord === undefined ? headers : { ...headers, 'audit-id': this.#auditRecord.id },
      options,
    );
    this.#auditRecord?.started(status);
  }

  write = (chunk: Uint8Array): boolean => this.#inner.write(chunk);
  drained = (): Promise<void> => this.#inner.drained();
  bufferedBytes = (): number => this.#inner.bufferedBytes();
  end = (chunk?: Uint8Array): void => this.#inner.end(chunk);
  abort = (reason: string): void => this.#inner.abort(reason);
  onClose = (handle: () => void): void => this.#inner.onClose(handle);
}
