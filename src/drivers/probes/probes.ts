/** Probes as the kubelet sends them. The sentences of failures are Kubernetes' own. */
import { request as httpRequest } from 'node:http';
import { request as httpsRequest } from 'node:https';
import { connect, isIPv6 } from 'node:net';
import { Fault } from '#src/base/fault.ts';
import type { ProbeAnswer, Prober, ProbeTarget } from '#src/base/ports/prober.ts';
import { waitFairly } from '../system/fair-wait.ts';
import { probeGrpc } from './grpc.ts';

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
