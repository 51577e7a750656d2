/**
 * The audit log: an audit.k8s.io/v1 Event as a JSON line for each request. The sink that gets the lines never makes a request
 * wait. Bodies are recorded only where the policy asks for them, and only up to a limit.
 * Read next: policy.ts (what is recorded).
 */
import type { ApiError } from '#src/api/api-error.ts';
import { parseExactJson } from '#src/base/exact-integers.ts';
import type { Metrics } from '#src/base/metrics.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Random } from '#src/base/ports/random.ts';
import type { HttpRequest } from '#src/base/ports/http.ts';
import { type Identity, userInfoOf } from '#src/client/client.ts';
import { AUDIT_DECISION, AuthorizationDeniedError } from '#src/server/registry/auth/authorization-queries.ts';
import { utf8 } from '#src/server/registry/bytes.ts';
import type { RequestInfo } from '../request-info.ts';
import { toFailureStatus } from '../status.ts';
import { type AuditDecision, type AuditPolicy, type AuditStage, evaluateAuditPolicy } from './policy.ts';

/** The maximum size of a recorded body. A larger body is left out, and the Event notes that. */
export const AUDIT_BODY_BYTES_MAX = 256 * 1024;
const URI_CHARACTERS_MAX = 4096;
const HEADER_CHARACTERS_MAX = 1024;
const SOURCES_MAX = 16;

/** The destination of audit lines. `write` returns at once, with false if the line was dropped. */
export interface AuditSink {
  write(line: Uint8Array): boolean;
}

export interface AuditOptions {
  policy: AuditPolicy;
  sink: AuditSink;
  random: Random;
  /** Further resources whose content is never recorded, whatever the policy says. */
  isConfidential?: (group: string, resource: string) => boolean;
}

/** The resources whose bodies contain Secrets or ServiceAccount tokens, as group/resource. */
const CONFIDENTIAL = new Set(['/secrets', '/serviceaccounts/token', 'authentication.k8s.io/tokenreviews']);

/** The audit record of one request. Its methods are cheap and never throw. */
export interface RequestAuditRecord {
  readonly id: string;
  /** Returns the request, and records its body if the policy asks for it. */
  watchRequest(request: HttpRequest): HttpRequest;
  /** Records that the head of a streamed response was sent. */
  started(status: number): void;
  /** Records a response whose body is sent in one piece. */
  answered(status: number, contentType: string, body: Uint8Array): void;
  refused(error: ApiError): void;
  /** Records that the request has finished. `annotations` are those from authorization and admission. Called once. */
  complete(panic: boolean, annotations?: Readonly<Record<string, string>>): void;
}

export interface ApiAuditor {
  /** Starts the record of a request. Returns undefined if the policy does not record it. */
  begin(
    request: HttpRequest,
    who: { identity: Identity; as?: Identity | undefined },
    info: RequestInfo,
  ): RequestAuditRecord | undefined;
}

export function createApiAuditor(setup: AuditOptions & { clock: Clock; metrics: Metrics }): ApiAuditor {
  const events = setup.metrics.counter('apiserver_audit_event_total', 'Audit events made');
  const errors = setup.metrics.counter('apiserver_audit_error_total', 'Audit events that were lost', ['plugin']);
  const levels = setup.metrics.counter('apiserver_audit_level_total', 'Requests by the level they are recorded at', [
    'level',
  ]);
  return {
    begin(request, who, info) {
      const decision = evaluateAuditPolicy(setup.policy, who.identity, info);
      levels.add({ level: decision.level });
      if (decision.level === 'None') return undefined;
      const given = request.headers['audit-id'] ?? '';
      const id = /^[\x21-\x7e]{1,64}$/.test(given) ? given : setup.random.uuid();
      const emit = (event: object) => {
        events.add({});
        if (!setup.sink.write(utf8(`${JSON.stringify(event)}\n`))) errors.add({ plugin: 'log' });
      };
      const { group, resource, subresource } = info;
      const isConfidential =
        CONFIDENTIAL.has(`${group}/${resource}${subresource === '' ? '' : `/${subresource}`}`) ||
        setup.isConfidential?.(group, resource) === true;
      return new Trail({ id, clock: setup.clock, decision, isConfidential, request, who, info, emit });
    },
  };
}

interface TrailSetup {
  id: string;
  clock: Clock;
  decision: AuditDecision;
  isConfidential: boolean;
  request: HttpRequest;
  who: { identity: Identity; as?: Identity | undefined };
  info: RequestInfo;
  emit: (event: object) => void;
}

class Trail implements RequestAuditRecord {
  readonly id: string;
  readonly #setup: TrailSetup;
  readonly #receivedAt: string;
  readonly #annotations: Record<string, string> = {};
  #requestObject: unknown;
  #responseObject: unknown;
  #status: { code?: number; metadata?: object } | undefined;
  #isOver = false;

  constructor(setup: TrailSetup) {
    this.id = setup.id;
    this.#setup = setup;
    this.#receivedAt = microTime(setup.clock.wallMs());
    this.#emit('RequestReceived');
  }

  watchRequest(request: HttpRequest): HttpRequest {
    if (this.#setup.decision.level === 'Metadata') return request;
    return {
      ...request,
      body: async (limits) => {
        const bytes = await request.body(limits);
        if (bytes.length > 0) this.#requestObject = this.#objectOf(bytes, 'request');
        return bytes;
      },
    };
  }

  started(status: number): void {
    this.#status ??= { metadata: {}, code: status };
    if (this.#setup.info.longRunning) this.#emit('ResponseStarted');
  }

  answered(status: number, contentType: string, body: Uint8Array): void {
    this.#status ??= { metadata: {}, code: status };
    if (this.#setup.decision.level !== 'RequestResponse' || !contentType.startsWith('application/json')) return;
    this.#responseObject = this.#objectOf(body, 'response');
  }

  refused(error: ApiError): void {
    const { kind: _kind, apiVersion: _version, ...status } = toFailureStatus(error);
    this.#status = status;
    if (error instanceof AuthorizationDeniedError) this.#annotations[AUDIT_DECISION] = 'forbid';
  }

  complete(panic: boolean, annotations: Readonly<Record<string, string>> = {}): void {
    if (this.#isOver) return;
    // A request that failed has `allow` only from `annotations`, since it may have failed before authorization.
    if ((this.#status?.code ?? 400) < 400) this.#annotations[AUDIT_DECISION] ??= 'allow';
    // Existing annotations are not overwritten, as in Kubernetes, so that nothing can replace the authorizer's
    // decision.
    for (const [key, value] of Object.entries(annotations)) this.#annotations[key] ??= value;
    this.#isOver = true;
    this.#emit(panic ? 'Panic' : 'ResponseComplete');
  }

  /**
   * Returns a JSON body as an object for the audit record. Other bodies (protobuf, YAML) are left out, and an
   * annotation notes that.
   */
  #objectOf(bytes: Uint8Array, which: string): unknown {
    const note = `kontiki.audit/${which}-body`;
    if (this.#setup.isConfidential) {
      this.#annotations[note] = 'left out: confidential';
      return undefined;
    }
    if (bytes.length > AUDIT_BODY_BYTES_MAX) {
      this.#annotations[note] = `left out: ${bytes.length} bytes, more than ${AUDIT_BODY_BYTES_MAX}`;
      return undefined;
    }
    try {
      const object = parseExactJson(bytes);
      return this.#setup.decision.omitManagedFields ? withoutManagedFields(object) : object;
    } catch {
      // The request's handler rejects or decodes such a body; the audit record only notes that it was left out.
      this.#annotations[note] = 'left out: not JSON';
      return undefined;
    }
  }

  #emit(stage: AuditStage): void {
    const { decision, request, who, info, clock, emit } = this.#setup;
    if (decision.omitStages.includes(stage)) return;
    const isBegin = stage === 'RequestReceived';
    const sources = (request.headers['x-forwarded-for'] ?? '').split(',').map((one) => one.trim());
    const sourceIPs = [...sources.filter((one) => one !== '').slice(0, SOURCES_MAX), hostOf(request.remoteAddress)];
    const hasAnnotations = Object.keys(this.#annotations).length > 0;
    emit({
      kind: 'Event',
      apiVersion: 'audit.k8s.io/v1',
      level: decision.level,
      auditID: this.id,
      stage,
      requestURI: request.url.slice(0, URI_CHARACTERS_MAX),
      verb: info.verb,
      user: userInfoOf(who.identity),
      ...(who.as === undefined ? {} : { impersonatedUser: userInfoOf(who.as) }),
      sourceIPs,
      userAgent: (request.headers['user-agent'] ?? '').slice(0, HEADER_CHARACTERS_MAX),
      ...(info.isResource ? { objectRef: referenceOf(info) } : {}),
      ...(isBegin || this.#status === undefined ? {} : { responseStatus: this.#status }),
      ...(isBegin || this.#requestObject === undefined ? {} : { requestObject: this.#requestObject }),
      ...(isBegin || this.#responseObject === undefined ? {} : { responseObject: this.#responseObject }),
      requestReceivedTimestamp: this.#receivedAt,
      stageTimestamp: microTime(clock.wallMs()),
      ...(isBegin || !hasAnnotations ? {} : { annotations: this.#annotations }),
    });
  }
}

function referenceOf(info: RequestInfo): object {
  const all = {
    resource: info.resource,
    namespace: info.namespace,
    name: info.name,
    apiGroup: info.group,
    apiVersion: info.version,
    subresource: info.subresource,
  };
  return Object.fromEntries(Object.entries(all).filter(([, value]) => value !== ''));
}

function withoutManagedFields(object: unknown): unknown {
  if (typeof object !== 'object' || object === null) return object;
  const { metadata, items } = object as { metadata?: unknown; items?: unknown };
  if (typeof metadata === 'object' && metadata !== null) delete (metadata as Record<string, unknown>)['managedFields'];
  if (Array.isArray(items)) for (const item of items) withoutManagedFields(item);
  return object;
}

/** Accepts `10.0.0.1:1234`, `[::1]:1234`, and addresses without a port. */
function hostOf(address: string): string {
  const match = /^\[?(.+?)\]?:\d+$/.exec(address);
  const isPlainIpv6 = !address.startsWith('[') && address.split(':').length > 2;
  return isPlainIpv6 ? address : (match?.[1] ?? address);
}

function microTime(ms: number): string {
  return new Date(ms).toISOString().replace('Z', '000Z');
}
