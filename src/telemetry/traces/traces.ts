/**
 * Stores the traces of the node's Pods for a day, so that a log search by trace id also shows the spans. Nothing is
 * received unless users have set `receive.otlp` (docs/metrics.md). Exporters send logs and metrics to the same ports,
 * and these are passed on to their subsystems.
 * Read next: ../otlp/server.ts (the port), spans.ts (the protocol), store.ts.
 */
import { join } from 'node:path';
import { errorMessageOf } from '#src/base/errors.ts';
import { createLoop } from '#src/base/loop.ts';
import { createTelemetryListener } from '#src/telemetry/logs/listener.ts';
import { createPodByIpLookup } from '#src/telemetry/logs/pod-at.ts';
import { watchLogSettings } from '#src/telemetry/logs/settings-watch.ts';
import { parseOtlpMetricsJson, parseOtlpMetricsProtobuf } from '#src/telemetry/otlp/metrics.ts';
import type { RejectedDataPoints } from '#src/telemetry/otlp/partial-success.ts';
import { parseOtlpLogsJson, parseOtlpLogsProtobuf } from '#src/telemetry/otlp/records.ts';
import { translateOtlpMetrics } from '#src/telemetry/otlp/series.ts';
import { createOtlpServer, type OtlpSignalHandler } from '#src/telemetry/otlp/server.ts';
import type { TelemetrySubsystem, TelemetrySubsystemOptions } from '#src/telemetry/telemetry.ts';
import { watchClockJumps } from '#src/base/stored-time.ts';
import type { TraceSearchRequest } from './span.ts';
import { parseOtlpSpansJson, parseOtlpSpansProtobuf } from './spans.ts';
import { openSpanStore } from './store.ts';

export const OTLP_HTTP_PORT_DEFAULT = 4318;
export const OTLP_GRPC_PORT_DEFAULT = 4317;
const TIDY_MS = 10 * 60_000;
/** The share of the logs' disk space that traces may take. */
const PART_OF_SPACE = 0.125;

export function createTraceSubsystem(options: TelemetrySubsystemOptions): TelemetrySubsystem {
  const { directory, settings, clock, log, askNode, askPart } = options;
  const spans = openSpanStore(join(directory, 'spans.db'), {
    bytesMax: settings.maxSizeMb * 1024 * 1024 * PART_OF_SPACE,
    now: watchClockJumps(clock),
  });
  const podAt = createPodByIpLookup(options, 'traces.sender');
  const signals: Record<string, OtlpSignalHandler> = {
    '/v1/traces'(body, isJson) {
      const taken = isJson ? parseOtlpSpansJson(body.toString('utf8')) : parseOtlpSpansProtobuf(body);
      return (pod) => spans.add(taken, placeOf(pod));
    },
    '/v1/logs'(body, isJson) {
      const records = isJson ? parseOtlpLogsJson(body.toString('utf8')) : parseOtlpLogsProtobuf(body);
      return (pod) => askPart('logs.keep', { records, pod });
    },
    '/v1/metrics'(body, isJson) {
      const metrics = isJson ? parseOtlpMetricsJson(body.toString('utf8')) : parseOtlpMetricsProtobuf(body);
      return async (pod) => {
        const { rejected, ...request } = translateOtlpMetrics(metrics, { pod, nowMs: clock.wallMs() });
        const refused = (await askPart('metrics.keep', request)) as RejectedDataPoints;
        return { points: rejected.points + refused.points, message: rejected.message || refused.message };
      };
    },
  };
  const server = createTelemetryListener<{ port: number }>({
    clock,
    log,
    what: 'OpenTelemetry data over HTTP',
    listen: ({ port }) => createOtlpServer({ port, podAt, signals }),
  });
  const grpcServer = createTelemetryListener<{ port: number }>({
    clock,
    log,
    what: 'OpenTelemetry data over gRPC',
    // The gRPC server is loaded lazily, because few nodes receive anything and HTTP/2 takes memory.
    listen: async ({ port }) => {
      const { createOtlpGrpcServer } = await import('#src/telemetry/otlp/grpc.ts');
      return await createOtlpGrpcServer({ port, podAt, signals });
    },
  });
  const tidying = createLoop({
    clock,
    run: () => spans.tidy(),
    pauseMs: TIDY_MS,
    failed: (error) => log.warn('failed to remove expired trace spans', { error: errorMessageOf(error) }),
    log,
    problem: {
      part: 'traces',
      effect: 'Stored traces grow past their limit.',
      remedy: 'Check the free space and the permissions of the data directory.',
    },
  });
  tidying.start();
  const watch = watchLogSettings({
    askNode,
    clock,
    log,
    changed({ receive }) {
      server.use(receive?.otlp && { port: receive.otlp.port ?? OTLP_HTTP_PORT_DEFAULT });
      grpcServer.use(receive?.otlp && { port: receive.otlp.grpcPort ?? OTLP_GRPC_PORT_DEFAULT });
    },
  });
  return {
    questions: {
      'traces.find': (body) => spans.find(body as TraceSearchRequest),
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
  namespace,
  pod: name,
});
