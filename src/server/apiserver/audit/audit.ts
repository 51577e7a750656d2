/**
 * The audit log: an audit.k8s.io/v1 Event as a JSON line for each request. The sink that gets the lines never makes a request
 * wait. Bodies are recorded only where the policy asks for them, and only up to a limit.
 * Read next: policy.ts (what is recorded).
 */
import type { ApiError } from '#src/api/api-error.ts';
import { parseExactJson } from '#src/base/exact-integers.ts';
import type { Clock, Random, Log } from '#src/base/ports/clock.ts';
import type { HttpRequest } from '#src/base/ports/http.ts';
import { utf8 } from '#src/server/registry/bytes.ts';
import { userInfoOf, type Identity } from '#src/client/client.ts';
import type { Metrics } from '#src/base/metrics.ts';
import type { RequestInfo } from '../request-info.ts';
import { statusOf } from '../status.ts';
import { decide, type AuditDecision, type AuditPolicy, type AuditStage } from './policy.ts';
import type { Disk, DiskFile } from '#src/base/ports/disk.ts';
import { messageOf } from '#src/base/fault.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';

const RECORDS_LOST: ExpiringProblemKind = {
  part: 'audit-log',
  effect: 'Requests are missing from the audit log.',
  remedy: 'Check the free space and the permissions of the data directory.',
  afterMs: 0,
  expiresMs: 60_000,
};

/** A larger body is left out, and the Event says so. */
export const AUDIT_BODY_BYTES_MAX = 256 * 1024;
const URI_CHARACTERS_MAX = 4096;
const HEADER_CHARACTERS_MAX = 1024;
const SOURCES_MAX = 16;

/** Takes a line and returns at once; false: the line was dropped. */
interface AuditSink {
  write(line: Uint8Array): boolean;
}

export interface AuditOptions {
  policy: AuditPolicy;
  sink: AuditSink;
  random: Random;
  /** Further resources whose content is never recorded, whatever the policy says. */
  isConfidential?: (group: string, resource: string) => boolean;
}

/** Bodies with Secrets, or with tokens of ServiceAccounts, by group and resource. */
const CONFIDENTIAL = new Set(['/secrets', '/serviceaccounts/token', 'authentication.k8s.io/tokenreviews']);

/** The record of one request. Its calls are cheap and never throw. */
export interface AuditTrail {
  readonly id: string;
  /** Returns the request, and records its body if the policy asks for it. */
  watchRequest(request: HttpRequest): HttpRequest;
  /** The head of a streamed answer was sent. */
  started(status: number): void;
  /** The body of an answer that is sent as a whole. */
  answered(status: number, contentType: string, body: Uint8Array): void;
  refused(error: ApiError): void;
  /** The request has ended. `annotations` are the notes of admission. Called once. */
  complete(panic: boolean, annotations?: Readonly<Record<string, string>>): void;
}

export interface Audit {
  /** Undefined: the policy does not record this request. */
  begin(
    request: HttpRequest,
    who: { identity: Identity; as?: Identity | undefined },
    info: RequestInfo,
  ): AuditTrail | undefined;
}

export function createAudit(setup: AuditOptions & { clock: Clock; metrics: Metrics }): Audit {
  const events = setup.metrics.counter('apiserver_audit_event_total', 'Audit events made');
  const errors = setup.metrics.counter('apiserver_audit_error_total', 'Audit events that were lost', ['plugin']);
  const levels = setup.metrics.counter('apiserver_audit_level_total', 'Requests by the level they are recorded at', [
    'level',
  ]);
  return {
    begin(request, who, info) {
      const decision = decide(setup.policy, who.identity, info);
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

const DECISION = 'authorization.k8s.io/decision';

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

class Trail implements AuditTrail {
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
    const { kind: _kind, apiVersion: _version, ...status } = statusOf(error);
    this.#status = status;
    // Nobody was authorized, or refused, who was not authenticated.
    if (error.status === 401) return;
    this.#annotations[DECISION] =
      error.reason === 'Forbidden' && error.message.includes(' cannot ') ? 'forbid' : 'allow';
  }

  complete(panic: boolean, annotations: Readonly<Record<string, string>> = {}): void {
    if (this.#isOver) return;
    if ((this.#status?.code ?? 400) < 400) this.#annotations[DECISION] ??= 'allow';
    // An annotation that exists stays, as in Kubernetes, so that nothing can overwrite the decision of the authorizer.
    for (const [key, value] of Object.entries(annotations)) this.#annotations[key] ??= value;
    this.#isOver = true;
    this.#emit(panic ? 'Panic' : 'ResponseComplete');
  }

  /** A JSON body becomes an object in the record; other bodies (protobuf, YAML) are only named. */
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
      // The handler of the request refuses or decodes the body; the record only notes that it is missing.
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

// Writes the audit log: lines are collected in bounded memory and appended to a file, which is rotated by size. When the disk
// is slow or full, lines are dropped and counted, and requests go on.

/** Bytes that may wait for the disk; further lines are dropped. */
export const AUDIT_BUFFER_BYTES_MAX = 16 * 1024 * 1024;
/** Lines of this time are written together. */
export const AUDIT_FLUSH_MS = 200;
const CURRENT = 'audit.log';
const ROTATED = /^audit-(\d{4}-\d{2}-\d{2}T\d{2}-\d{2}-\d{2}\.\d{3})\.log$/;
const DAY_MS = 86_400_000;
const MEGABYTE = 1024 * 1024;

export interface AuditLogSettings {
  /** The path below the data directory. */
  directory: string;
  /** The size at which a new file begins (--audit-log-maxsize; default 100). */
  maxSizeMb: number;
  /** The number of closed files that are kept (--audit-log-maxbackup); 0: no limit. */
  maxBackups: number;
  /** The age up to which closed files are kept (--audit-log-maxage); 0: no limit. */
  maxAgeDays: number;
}

export const AUDIT_LOG_DEFAULTS: AuditLogSettings = {
  directory: 'audit',
  maxSizeMb: 100,
  maxBackups: 10,
  maxAgeDays: 30,
};

export interface AuditLog extends AuditSink {
  /** Writes the waiting lines and closes the file. */
  close(): Promise<void>;
}

export function createAuditLog(setup: {
  disk: Disk;
  clock: Clock;
  log: Log;
  settings?: Partial<AuditLogSettings>;
}): AuditLog {
  const { disk, clock } = setup;
  const settings = { ...AUDIT_LOG_DEFAULTS, ...setup.settings };
  const log = setup.log.scope('audit');
  let waiting: Uint8Array[] = [];
  let waitingBytes = 0;
  let flushing: Promise<void> | undefined;
  let armed = false;
  let closed = false;
  let current: { file: DiskFile; size: number } | undefined;

  const path = (name: string): string => `${settings.directory}/${name}`;

  const open = async (): Promise<{ file: DiskFile; size: number }> => {
    await disk.makeDirectory(settings.directory);
    const file = await disk.open(path(CURRENT), { create: true });
    return { file, size: await file.size() };
  };

  const rotate = async (): Promise<void> => {
    await current?.file.close();
    current = undefined;
    const stamp = new Date(clock.wallMs()).toISOString().replaceAll(':', '-').replace('Z', '');
    await disk.rename(path(CURRENT), path(`audit-${stamp}.log`));
    await removeOld();
  };

  const removeOld = async (): Promise<void> => {
    const closedFiles = (await disk.list(settings.directory)).filter((name) => ROTATED.test(name)).toSorted();
    const surplus = settings.maxBackups === 0 ? 0 : Math.max(0, closedFiles.length - settings.maxBackups);
    const oldestMs = settings.maxAgeDays === 0 ? 0 : clock.wallMs() - settings.maxAgeDays * DAY_MS;
    const old = closedFiles.filter((name, at) => at < surplus || closedAtMs(name) < oldestMs);
    for (const name of old) await disk.remove(path(name));
  };

  const append = async (): Promise<void> => {
    const lines = waiting;
    const bytes = waitingBytes;
    waiting = [];
    waitingBytes = 0;
    current ??= await open();
    if (current.size > 0 && current.size + bytes > settings.maxSizeMb * MEGABYTE) {
      await rotate();
      current = await open();
    }
    await current.file.write(current.size, lines);
    current.size += bytes;
  };

  const flush = async (): Promise<void> => {
    try {
      while (waiting.length > 0) await append();
    } catch (error) {
      // A failed write makes the handle useless; the next write opens the file again.
      log.warn('audit records were lost', { error: messageOf(error) }, RECORDS_LOST);
      const broken = current;
      current = undefined;
      await broken?.file.close().catch((why: unknown) => log.debug('closing failed too', { error: messageOf(why) }));
    }
  };

  const arm = (): void => {
    if (armed || closed) return;
    armed = true;
    clock.after(AUDIT_FLUSH_MS, () => {
      flushing = flush().finally(() => {
        armed = false;
        if (waiting.length > 0) arm();
      });
    });
  };

  return {
    write(line) {
      if (closed || waitingBytes + line.length > AUDIT_BUFFER_BYTES_MAX) return false;
      waiting.push(line);
      waitingBytes += line.length;
      arm();
      return true;
    },
    async close() {
      closed = true;
      await flushing;
      await flush();
      await current?.file.close();
      current = undefined;
    },
  };
}

function closedAtMs(name: string): number {
  const [date = '', time = ''] = (ROTATED.exec(name)?.[1] ?? '').split('T');
  return Date.parse(`${date}T${time.replaceAll('-', ':')}Z`);
}
