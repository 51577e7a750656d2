/** Probes as the kubelet sends them. The sentences of failures are Kubernetes' own. */
import { request as httpRequest } from 'node:http';
import { connect as connectHttp2 } from 'node:http2';
import { request as httpsRequest } from 'node:https';
import { connect, isIPv6 } from 'node:net';
import type { ProbeAnswer, Prober, ProbeTarget } from '#src/base/ports/prober.ts';
import { Fault } from '#src/base/fault.ts';
import { ProtobufWriter } from '#src/base/protobuf.ts';
import { waitFairly } from '../system/pipes.ts';

const BODY_BYTES_MAX = 10 * 1024;
const REDIRECTS_MAX = 10;

export const createProber = (): Prober => ({ probe });

function probe(target: ProbeTarget, timeoutMs: number): Promise<ProbeAnswer> {
  if (target.type === 'tcp') return probeTcp(target.host, target.port, timeoutMs);
  return target.type === 'grpc' ? probeGrpc(target, timeoutMs) : probeHttp(target, timeoutMs);
}

function probeTcp(host: string, port: number, timeoutMs: number): Promise<Record<string, never>> {
  return new Promise((resolve, reject) => {
    const socket = connect({ host, port });
    const fail = (why: string): void => {
      stopWaiting();
      socket.destroy();
      reject(new Fault('RUNTIME_PROBE', `dial tcp ${host}:${port}: ${why}`, 'later'));
    };
    const stopWaiting = waitFairly(timeoutMs, () => fail('i/o timeout'));
    socket.once('connect', () => {
      stopWaiting();
      socket.destroy();
      resolve({});
    });
    socket.once('error', (error: NodeJS.ErrnoException) =>
      fail(error.code === 'ECONNREFUSED' ? 'connect: connection refused' : error.message),
    );
  });
}

/** The target of a redirect within the same host. Another host is not asked: its redirect is the answer. */
function nextOf(url: URL, answer: { status: number; location: string | undefined }): URL | undefined {
  if (answer.location === undefined || answer.status < 300 || answer.status >= 400) return undefined;
  const next = URL.canParse(answer.location, url) ? new URL(answer.location, url) : undefined;
  return next?.hostname === url.hostname && /^https?:$/.test(next.protocol) ? next : undefined;
}

async function probeHttp(
  target: ProbeTarget & { type: 'http' },
  timeoutMs: number,
): Promise<{ status: number; body: string }> {
  const headers: Record<string, string> = { 'user-agent': 'kube-probe/1.36', accept: '*/*', connection: 'close' };
  for (const { name, value } of target.headers) headers[name.toLowerCase()] = value;
  const endMs = performance.now() + timeoutMs;
  // Without its slash, a path such as `@other/` would choose the host.
  const path = target.path.startsWith('/') ? target.path : `/${target.path}`;
  const host = isIPv6(target.host) ? `[${target.host}]` : target.host;
  let url = new URL(`${target.scheme}://${host}:${target.port}${path}`);
  for (let redirects = 0; ; redirects += 1) {
    const answer = await get(url, headers, Math.max(1, endMs - performance.now()));
    const next = nextOf(url, answer);
    if (next === undefined) return { status: answer.status, body: answer.body };
    if (redirects === REDIRECTS_MAX)
      throw new Fault('RUNTIME_PROBE', `Get "${next.href}": stopped after ${REDIRECTS_MAX} redirects`, 'later');
    url = next;
  }
}

function get(
  url: URL,
  headers: Record<string, string>,
  timeoutMs: number,
): Promise<{ status: number; body: string; location: string | undefined }> {
  const send = url.protocol === 'https:' ? httpsRequest : httpRequest;
  return new Promise((resolve, reject) => {
    const failed = (why: string): void => reject(new Fault('RUNTIME_PROBE', `Get "${url.href}": ${why}`, 'later'));
    // Small servers of a shell end their lines without a carriage return, and Kubernetes takes that, too.
    const options = { method: 'GET', headers, agent: false, rejectUnauthorized: false, insecureHTTPParser: true };
    const sent = send(url, options, (response) => {
      let body = '';
      response.on('data', (chunk: Buffer) => {
        if (body.length < BODY_BYTES_MAX) body += chunk.toString('utf8');
      });
      response.on('error', (error) => failed(error.message));
      response.on('close', () => {
        stopWaiting();
        const { location } = response.headers;
        resolve({ status: response.statusCode ?? 0, body: body.slice(0, BODY_BYTES_MAX), location });
      });
    });
    const stopWaiting = waitFairly(timeoutMs, () => {
      failed('context deadline exceeded (Client.Timeout exceeded while awaiting headers)');
      sent.destroy();
    });
    sent.on('error', (error: NodeJS.ErrnoException) => {
      stopWaiting();
      failed(error.code === 'ECONNREFUSED' ? `dial tcp ${url.host}: connect: connection refused` : error.message);
    });
    sent.end();
  });
}

// A health check as grpc.health.v1 has it: one call over HTTP/2, without a library for two small messages.

const ANSWER_BYTES_MAX = 4096;
/** HealthCheckResponse.ServingStatus. */
const STATUSES = ['UNKNOWN', 'SERVING', 'NOT_SERVING', 'SERVICE_UNKNOWN'];
/** The bytes before a message: not compressed, then its length. */
const PREFIX_BYTES = 5;
const UNIMPLEMENTED = '12';

/** HealthCheckRequest{service}, with the frame that gRPC puts around it. */
function requestOf(service: string): Buffer {
  const message = service === '' ? Buffer.alloc(0) : new ProtobufWriter().text(1, service).done();
  const prefix = Buffer.alloc(PREFIX_BYTES);
  prefix.writeUInt32BE(message.length, 1);
  return Buffer.concat([prefix, message]);
}

/** HealthCheckResponse.status; 0 is left out. */
function statusOf(answer: Buffer): string {
  const message = answer.subarray(PREFIX_BYTES);
  return STATUSES[message[0] === 0x08 ? (message[1] ?? 0) : 0] ?? 'UNKNOWN';
}

function probeGrpc(target: ProbeTarget & { type: 'grpc' }, timeoutMs: number): Promise<Record<string, never>> {
  const { host, port, service } = target;
  return new Promise((resolve, reject) => {
    const session = connectHttp2(`http://${host}:${port}`);
    const end = (why?: string): void => {
      clearTimeout(timer);
      session.destroy();
      if (why === undefined) resolve({});
      else reject(new Fault('RUNTIME_PROBE', why, 'later'));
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
      'user-agent': 'kube-probe/1.36',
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
