/**
 * Traces of the node's Pods, kept for a day, so that a search of logs by the id of a trace shows its spans, too. Nothing is received
 * unless people have set `receive.otlp` (docs/metrics.md). Exporters send the entries of logs and metrics to the same ports; those are passed on.
 * ./otlp/server.ts (the port)../traces/traces.ts (the protocol), traces.ts.
 */
import { createLoop } from '#src/base/loop.ts';
import { join } from 'node:path';
import { messageOf } from '#src/base/fault.ts';
import { watchSettings, createListener, createPodAt } from '#src/telemetry/logs/settings.ts';
import {
  metricsOfJson,
  metricsOfProtobuf,
  attributesOf,
  attributesOfJson,
  inside,
  microsOf,
  serviceOf,
  type Attributes,
  type JsonPair,
} from '#src/telemetry/otlp/values.ts';
import { createOtlpServer, type Rejected, type Signal } from '#src/telemetry/otlp/server.ts';
import { recordsOfJson, recordsOfProtobuf } from '#src/telemetry/otlp/records.ts';
import { seriesOf } from '#src/telemetry/otlp/series.ts';
import { protobufFields, type ProtobufField } from '#src/base/protobuf.ts';
import { rmSync } from 'node:fs';
import { DatabaseSync } from 'node:sqlite';
import type { Part, PartOptions } from '#src/telemetry/telemetry.ts';

export const PORT_DEFAULT = 4318;
export const GRPC_PORT_DEFAULT = 4317;
const TIDY_MS = 10 * 60_000;
/** The share of the logs' disk space that traces may take. */
const PART_OF_SPACE = 0.125;

export function createTraces(options: PartOptions): Part {
  const { directory, settings, clock, log, askNode, askPart } = options;
  const spans = openSpans(join(directory, 'spans.db'), {
    bytesMax: settings.maxSizeMb * 1024 * 1024 * PART_OF_SPACE,
    nowMs: () => clock.wallMs(),
  });
  const podAt = createPodAt(options, 'traces.sender');
  const signals: Record<string, Signal> = {
    '/v1/traces'(body, isJson) {
      const taken = isJson ? spansOfJson(body.toString('utf8')) : spansOfProtobuf(body);
      return (pod) => spans.add(taken, placeOf(pod));
    },
    '/v1/logs'(body, isJson) {
      const records = isJson ? recordsOfJson(body.toString('utf8')) : recordsOfProtobuf(body);
      return (pod) => askPart('logs.keep', { records, pod });
    },
    '/v1/metrics'(body, isJson) {
      const metrics = isJson ? metricsOfJson(body.toString('utf8')) : metricsOfProtobuf(body);
      return async (pod) => {
        const { rejected, ...request } = seriesOf(metrics, { pod, nowMs: clock.wallMs() });
        const refused = (await askPart('metrics.keep', request)) as Rejected;
        return { points: rejected.points + refused.points, message: rejected.message || refused.message };
      };
    },
  };
  const server = createListener<{ port: number }>({
    ...{ clock, log, what: 'spans, log records and metrics of OpenTelemetry' },
    listen: ({ port }) => createOtlpServer({ port, podAt, signals }),
  });
  const grpcServer = createListener<{ port: number }>({
    ...{ clock, log, what: 'requests of OpenTelemetry over gRPC' },
    // Few nodes receive anything, and HTTP/2 takes memory.
    listen: async ({ port }) => {
      const { createGrpcServer } = await import('#src/telemetry/otlp/grpc.ts');
      return await createGrpcServer({ port, podAt, signals });
    },
  });
  const tidying = createLoop({
    ...{ clock, look: () => spans.tidy(), pauseMs: TIDY_MS },
    failed: (error) => log.warn('old spans are not removed', { why: messageOf(error) }),
    log,
    problem: {
      part: 'traces',
      effect: 'Stored traces grow past their limit.',
      remedy: 'Check the free space and the permissions of the data directory.',
    },
  });
  tidying.start();
  const watch = watchSettings({
    ...{ askNode, clock, log },
    changed({ receive }) {
      server.use(receive?.otlp && { port: receive.otlp.port ?? PORT_DEFAULT });
      grpcServer.use(receive?.otlp && { port: receive.otlp.grpcPort ?? GRPC_PORT_DEFAULT });
    },
  });
  return {
    questions: {
      'traces.find': (body) => spans.find(body as TraceQuestion),
      'traces.sender': (body) => askNode('logs.sender', body, { timeoutMs: 5000 }),
    },
    close() {
      tidying.stop();
      watch.stop();
      server.use(undefined);
      grpcServer.use(undefined);
      spans.close();
    },
  };
}

const placeOf = ({ namespace, name }: { namespace: string; name: string }): { namespace: string; pod: string } => ({
  ...{ namespace, pod: name },
});

/** Reads the requests of OpenTelemetry's exporters to /v1/traces: ExportTraceServiceRequest as protobuf or JSON. */

const ERROR = 2;

/** Reads a request in protobuf. @throws Error when the body is no such request. */
export function spansOfProtobuf(body: Uint8Array): Span[] {
  return inside(body, 1).flatMap((resourceSpans) => {
    const resource = inside(resourceSpans, 1).flatMap((one) => inside(one, 1));
    const common = attributesOf(resource);
    return inside(resourceSpans, 2).flatMap((scope) => inside(scope, 2).map((span) => spanOf(span, common)));
  });
}

function spanOf(message: Uint8Array, common: Attributes): Span {
  const fields = new Map<number, ProtobufField>();
  for (const field of protobufFields(message)) fields.set(field.number, field);
  const hex = (field: number): string => fields.get(field)?.bytes.toString('hex') ?? '';
  const micros = (field: number): number => microsOf(fields.get(field)?.value);
  const status = [...protobufFields(fields.get(15)?.bytes ?? Buffer.alloc(0))];
  return checked({
    ...{ traceId: hex(1), spanId: hex(2), parentId: hex(4), name: fields.get(5)?.bytes.toString('utf8') ?? '' },
    ...{ service: serviceOf(common), beganUs: micros(7), endedUs: micros(8) },
    isError: status.some(({ number, value }) => number === 3 && Number(value) === ERROR),
    message: status.find(({ number }) => number === 2)?.bytes.toString('utf8') ?? '',
    attributes: { ...common, ...attributesOf(inside(message, 9)) },
  });
}

interface JsonSpan {
  traceId?: string;
  spanId?: string;
  parentSpanId?: string;
  name?: string;
  startTimeUnixNano?: string | number;
  endTimeUnixNano?: string | number;
  status?: { code?: number; message?: string };
  attributes?: JsonPair[];
}
interface JsonRequest {
  resourceSpans?: { resource?: { attributes?: JsonPair[] }; scopeSpans?: { spans?: JsonSpan[] }[] }[];
}

/** Reads a request in JSON. @throws Error when the text is no such request. */
export function spansOfJson(text: string): Span[] {
  const { resourceSpans = [] } = JSON.parse(text) as JsonRequest;
  return resourceSpans.flatMap(({ resource, scopeSpans = [] }) => {
    const common = attributesOfJson(resource?.attributes);
    return scopeSpans.flatMap(({ spans = [] }) =>
      spans.map((span) =>
        checked({
          ...{ traceId: (span.traceId ?? '').toLowerCase(), spanId: (span.spanId ?? '').toLowerCase() },
          ...{ parentId: (span.parentSpanId ?? '').toLowerCase(), name: span.name ?? '', service: serviceOf(common) },
          ...{ beganUs: microsOf(span.startTimeUnixNano), endedUs: microsOf(span.endTimeUnixNano) },
          ...{ isError: span.status?.code === ERROR, message: span.status?.message ?? '' },
          attributes: { ...common, ...attributesOfJson(span.attributes) },
        }),
      ),
    );
  });
}

function checked(span: Span): Span {
  if (!/^[0-9a-f]{32}$/.test(span.traceId))
    throw new Error(`'${span.traceId}' is no id of a trace: 32 hexadecimal digits`);
  if (!/^[0-9a-f]{16}$/.test(span.spanId))
    throw new Error(`'${span.spanId}' is no id of a span: 16 hexadecimal digits`);
  return span;
}

/** Keeps the spans of one day in a database of their own. */

const KEPT_MS = 24 * 3_600_000;
const FOUND_MAX = 10_000;
/** The part of the spans that is deleted when there are too many; the oldest are deleted first. */
const PART_REMOVED = 0.1;
/** The version of the table. Raise it with every change; a file of an earlier release has the spans of one day only, and is removed. */
const FORMAT = 1;

interface SpanStore {
  add(spans: readonly Span[], of: { namespace: string; pod: string }): void;
  /** Finds the spans of a trace, in the order of their beginning. */
  find(question: TraceQuestion): FoundSpan[];
  tidy(): void;
  close(): void;
}

/** Opens the database. A damaged file is removed. */
export function openSpans(path: string, { bytesMax, nowMs }: { bytesMax: number; nowMs: () => number }): SpanStore {
  const database = opened(path);
  const numberOf = (sql: string): number => Number(Object.values(database.prepare(sql).get() ?? {})[0] ?? 0);
  const add = database.prepare('INSERT OR REPLACE INTO spans VALUES (?, ?, ?, ?, ?, ?)');
  return {
    add(spans, { namespace, pod }) {
      database.exec('BEGIN');
      try {
        for (const span of spans) add.run(span.traceId, span.spanId, namespace, pod, nowMs(), JSON.stringify(span));
        database.exec('COMMIT');
      } catch (error) {
        // A full disk ends the transaction by itself.
        if (database.isTransaction) database.exec('ROLLBACK');
        throw error;
      }
    },
    find({ traceId, namespaces }) {
      const rows = database
        .prepare('SELECT namespace, pod, span FROM spans WHERE trace = ? LIMIT ?')
        .all(traceId, FOUND_MAX);
      return rows
        .map((row) => ({
          ...(JSON.parse(String(row['span'])) as Span),
          ...{ namespace: String(row['namespace']), pod: String(row['pod']) },
        }))
        .filter(({ namespace }) => namespaces?.includes(namespace) !== false)
        .toSorted((a, b) => a.beganUs - b.beganUs);
    },
    tidy() {
      database.prepare('DELETE FROM spans WHERE at_ms < ?').run(nowMs() - KEPT_MS);
      const pages = numberOf('PRAGMA page_count') - numberOf('PRAGMA freelist_count');
      if (pages * numberOf('PRAGMA page_size') < bytesMax) return;
      const count = Math.ceil(numberOf('SELECT count(*) FROM spans') * PART_REMOVED);
      database
        .prepare('DELETE FROM spans WHERE at_ms <= (SELECT at_ms FROM spans ORDER BY at_ms LIMIT 1 OFFSET ?)')
        .run(count);
    },
    close: () => database.close(),
  };
}

function opened(path: string): DatabaseSync {
  try {
    return ready(path);
  } catch {
    for (const end of ['', '-wal', '-shm']) rmSync(path + end, { force: true });
    return ready(path);
  }
}

function ready(path: string): DatabaseSync {
  const database = new DatabaseSync(path);
  try {
    database.exec('PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL; PRAGMA cache_size = -1024');
    const { user_version: format } = database.prepare('PRAGMA user_version').get() as { user_version: number };
    if (format !== 0 && format !== FORMAT) throw new Error(`it has the format ${format}`);
    database.exec(`
      CREATE TABLE IF NOT EXISTS spans (
        trace TEXT, id TEXT, namespace TEXT, pod TEXT, at_ms INTEGER, span TEXT, PRIMARY KEY (trace, id)
      ) WITHOUT ROWID;
      CREATE INDEX IF NOT EXISTS spans_by_time ON spans (at_ms);
      PRAGMA user_version = ${FORMAT}`);
    return database;
  } catch (error) {
    database.close();
    throw error;
  }
}

/** One step of a request, as OpenTelemetry tells it. */
export interface Span {
  /** The id of the trace: 32 hexadecimal digits. The ids of spans have 16. */
  traceId: string;
  spanId: string;
  /** The id of the span above this one; '' at the root. */
  parentId: string;
  name: string;
  service: string;
  /** The times of the step, in microseconds since 1970. */
  beganUs: number;
  endedUs: number;
  isError: boolean;
  /** The message of the span's status. */
  message: string;
  /** The attributes of the span and of its resource. */
  attributes: Record<string, unknown>;
}

/** A span as a search finds it, with its Pod. */
export interface FoundSpan extends Span {
  namespace: string;
  pod: string;
}

export interface TraceQuestion {
  traceId: string;
  /** The namespaces to search; without it, all. */
  namespaces?: string[] | undefined;
}
