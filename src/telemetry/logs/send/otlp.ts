/**
 * Sends lines by OpenTelemetry's protocol over HTTP: `POST /v1/logs` as protobuf. Attributes are named by its semantic conventions for
 * Kubernetes.
 */
import { protobufFields, ProtobufWriter } from '#src/base/protobuf.ts';
import type { DescribedContainerRun } from '../store/sources.ts';
import {
  runLogPostAndClassify,
  type LogDestination,
  type LogHttpTarget,
  type LogPostResponse,
  type LogSendOutcome,
  postLogBatch,
} from './outcome.ts';
import { outgoingLineNanos, outgoingLineText, type OutgoingLogLine } from './sent-line.ts';

export function createOtlpLogDestination(target: LogHttpTarget): LogDestination {
  return {
    send: (lines) =>
      runLogPostAndClassify(
        lines,
        () => postLogBatch(target, '/v1/logs', { type: 'application/x-protobuf', body: encodeOtlpLogsRequest(lines) }),
        judge,
      ),
    close: () => undefined,
  };
}

/** Writes an ExportLogsServiceRequest, with a resource for each run of a container. */
export function encodeOtlpLogsRequest(lines: readonly OutgoingLogLine[]): Uint8Array {
  const request = new ProtobufWriter();
  for (const [run, own] of Map.groupBy(lines, (line) => line.run)) {
    request.message(1, (logs) => {
      logs.message(1, (resource) => {
        for (const [key, value] of Object.entries(attributesOf(run, own[0]?.node ?? '')))
          attribute(resource, 1, key, value);
      });
      logs.message(2, (scope) => {
        scope.message(1, (named) => named.text(1, 'kontiki'));
        for (const line of own) scope.message(2, (record) => recordTo(record, line));
      });
    });
  }
  return request.done();
}

function recordTo(record: ProtobufWriter, line: OutgoingLogLine): void {
  const at = BigInt(outgoingLineNanos(line));
  record.fixed64(1, at);
  record.message(5, (body) => body.text(1, outgoingLineText(line)));
  attribute(record, 6, 'log.iostream', line.stream);
  record.fixed64(11, at);
}

function attributesOf(run: DescribedContainerRun, node: string): Record<string, string | number> {
  const labels = Object.entries(run.labels).map(([name, value]) => [`k8s.pod.label.${name}`, value]);
  return {
    'service.name': run.labels['app.kubernetes.io/name'] ?? run.labels['app'] ?? run.container,
    'k8s.namespace.name': run.namespace,
    'k8s.pod.name': run.pod,
    'k8s.pod.uid': run.podUid,
    'k8s.container.name': run.container,
    'k8s.container.restart_count': run.attempt,
    'k8s.node.name': node,
    ...(Object.fromEntries(labels) as Record<string, string>),
  };
}

const attribute = (to: ProtobufWriter, field: number, key: string, value: string | number): void =>
  void to.message(field, (pair) =>
    pair.text(1, key).message(2, (any) => (typeof value === 'string' ? any.text(1, value) : any.varint(3, value))),
  );

/** Parses an ExportLogsServiceResponse. Lines that it rejects are lost permanently, and must not be sent again. */
function judge({ bytes }: LogPostResponse): LogSendOutcome {
  try {
    for (const partial of protobufFields(bytes)) {
      if (partial.number !== 1) continue;
      const fields = [...protobufFields(partial.bytes)];
      const count = Number(fields.find(({ number }) => number === 1)?.value ?? 0);
      const why = fields.find(({ number }) => number === 2)?.bytes.toString('utf8') ?? '';
      if (count > 0) return { state: 'done', refused: { count, why } };
    }
  } catch {
    // The HTTP status has already confirmed the lines, so an unreadable response body does not matter.
  }
  return { state: 'done' };
}
