/** A gRPC health check (grpc.health.v1): one call over HTTP/2. Its two small messages are encoded without a library. */
import { KUBERNETES_VERSION } from '#src/base/kubernetes-version.ts';
import { connect as connectHttp2 } from 'node:http2';
import { KontikiError } from '#src/base/errors.ts';
import type { ProbeTarget } from '#src/base/ports/prober.ts';
import { ProtobufWriter } from '#src/base/protobuf.ts';

const ANSWER_BYTES_MAX = 4096;
/** The values of HealthCheckResponse.ServingStatus. */
const STATUSES = ['UNKNOWN', 'SERVING', 'NOT_SERVING', 'SERVICE_UNKNOWN'];
/** The size of the gRPC message prefix: a compression flag and the length. */
const PREFIX_BYTES = 5;
const UNIMPLEMENTED = '12';

/** Encodes HealthCheckRequest{service} with its gRPC prefix. */
function requestOf(service: string): Buffer {
  const message = service === '' ? Buffer.alloc(0) : new ProtobufWriter().text(1, service).done();
  const prefix = Buffer.alloc(PREFIX_BYTES);
  prefix.writeUInt32BE(message.length, 1);
  return Buffer.concat([prefix, message]);
}

/** Decodes HealthCheckResponse.status. The field is omitted when it is 0. */
function statusOf(answer: Buffer): string {
  const message = answer.subarray(PREFIX_BYTES);
  return STATUSES[message[0] === 0x08 ? (message[1] ?? 0) : 0] ?? 'UNKNOWN';
}

export function probeGrpc(target: ProbeTarget & { type: 'grpc' }, timeoutMs: number): Promise<Record<string, never>> {
  const { host, port, service } = target;
  return new Promise((resolve, reject) => {
    const session = connectHttp2(`http://${host}:${port}`);
    const end = (why?: string): void => {
      clearTimeout(timer);
      session.destroy();
      if (why === undefined) resolve({});
      else reject(new KontikiError('RUNTIME_PROBE', why, 'later'));
    };
    const timer = setTimeout(() => end(`timeout: health rpc did not complete within ${timeoutMs / 1000}s`), timeoutMs);
    session.on('error', (error) =>
      end(`timeout: failed to connect service "${host}:${port}" within ${timeoutMs / 1000}s: ${error.message}`),
    );
    const call = session.request({
      ':method': 'POST',
      ':path': '/grpc.health.v1.Health/Check',
      'content-type': 'application/grpc',
      te: 'trailers',
      'user-agent': `kube-probe/${KUBERNETES_VERSION}`,
    });
    let answer = Buffer.alloc(0);
    let grpcStatus = '';
    let grpcMessage = '';
    const note = (headers: Record<string, unknown>): void => {
      grpcStatus = String((headers['grpc-status'] as string | undefined) ?? grpcStatus);
      grpcMessage = String((headers['grpc-message'] as string | undefined) ?? grpcMessage);
    };
    call.on('response', note);
    call.on('trailers', note);
    call.on('data', (chunk: Buffer) => {
      if (answer.length < ANSWER_BYTES_MAX) answer = Buffer.concat([answer, chunk]);
    });
    call.on('error', (error) => end(`error: health rpc failed: ${error.message}`));
    call.on('end', () => {
      if (grpcStatus === UNIMPLEMENTED)
        end(`error: this server does not implement the grpc health protocol (grpc.health.v1.Health): ${grpcMessage}`);
      else if (grpcStatus !== '0') end(`error: health rpc failed: ${grpcMessage || `code ${grpcStatus}`}`);
      else if (statusOf(answer) === 'SERVING') end();
      else end(`service unhealthy (responded with "${statusOf(answer)}")`);
    });
    call.end(requestOf(service));
  });
}
