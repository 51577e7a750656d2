/** HTTP probes and hooks, with the limits and headers of Kubernetes' client instead of Node's. */
import { KUBERNETES_VERSION } from '#src/base/kubernetes-version.ts';
import { request as httpRequest } from 'node:http';
import { request as httpsRequest } from 'node:https';
import { isIPv6 } from 'node:net';
import { KontikiError } from '#src/base/errors.ts';
import type { ProbeTarget } from '#src/base/ports/prober.ts';
import { setPauseTolerantTimeout } from '../system/fair-wait.ts';

/**
 * The number of body bytes that are read. The rest is not awaited, so a response that never ends still counts as a
 * success.
 */
const BODY_BYTES_MAX = 10 * 1024;
/** Go's limit on header size. Node's is 16 KiB, which a Content-Security-Policy or a few cookies exceed. */
const HEADER_BYTES_MAX = 10 * 1024 * 1024;
const REDIRECTS_MAX = 10;
const REDIRECTS = new Set([301, 302, 303, 307, 308]);

type HttpTarget = ProbeTarget & { type: 'http' };

interface Request {
  /** The scheme, host and port. */
  url: URL;
  /** The path exactly as it is sent. A URL object would normalize `..` away. */
  path: string;
  headers: Record<string, string | string[]>;
  isHook: boolean;
}

interface Answer {
  status: number;
  body: string;
  location: string | undefined;
}

export async function probeHttp(target: HttpTarget, timeoutMs: number): Promise<{ status: number; body: string }> {
  const endMs = performance.now() + timeoutMs;
  const host = isIPv6(target.host) ? `[${target.host}]` : target.host;
  const { isHook = false } = target;
  let request: Request = {
    url: new URL(`${target.scheme}://${host}:${target.port}`),
    path: pathOf(target),
    headers: { host: `${host}:${target.port}`, ...headersOf(target) },
    isHook,
  };
  for (let requests = 1; ; requests += 1) {
    const answer = await get(request, Math.max(1, endMs - performance.now()));
    const next = nextOf(request, answer);
    if (next === undefined) return { status: answer.status, body: answer.body };
    if (requests === REDIRECTS_MAX)
      throw new KontikiError('RUNTIME_PROBE', `Get "${next.href}": stopped after ${REDIRECTS_MAX} redirects`, 'later');
    // The Host header is kept only if the redirect stays on the same server.
    const { host: _, ...others } = request.headers;
    const headers = next.host === request.url.host ? request.headers : others;
    request = { url: next, path: next.pathname + next.search, headers, isHook };
  }
}

/** Only characters that a request line cannot carry are escaped. */
function pathOf({ path }: HttpTarget): string {
  const escaped = path
    .replace(/#.*/s, '')
    .toWellFormed()
    .replaceAll(/[^!-~]+/g, (text) => encodeURIComponent(text));
  return escaped.startsWith('/') ? escaped : `/${escaped}`;
}

function headersOf({ headers, isHook }: HttpTarget): Request['headers'] {
  const all = new Map<string, string | string[]>([
    ['user-agent', `${isHook ? 'kube-lifecycle' : 'kube-probe'}/${KUBERNETES_VERSION}`],
    ['accept', '*/*'],
    ['connection', 'close'],
  ]);
  for (const [name, given] of Map.groupBy(headers, (header) => header.name.toLowerCase())) {
    // Node sends each character as one byte.
    const values = given.map(({ value }) => Buffer.from(value).toString('latin1'));
    const [first = ''] = values;
    if (first === '' && ['accept', 'user-agent', 'host'].includes(name)) all.delete(name);
    else all.set(name, name === 'host' ? first : values);
  }
  return Object.fromEntries(all);
}

/**
 * The target of a redirect within the same host. A redirect to another host is not followed, and counts as the final
 * response.
 */
function nextOf({ url, path }: Request, { status, location }: Answer): URL | undefined {
  if (location === undefined || !REDIRECTS.has(status)) return undefined;
  const next = URL.parse(location, url.origin + path);
  return next?.hostname === url.hostname && /^https?:$/.test(next.protocol) ? next : undefined;
}

function get({ url, path, headers, isHook }: Request, timeoutMs: number): Promise<Answer> {
  const send = url.protocol === 'https:' ? httpsRequest : httpRequest;
  return new Promise((resolve, reject) => {
    const sent = send(url, {
      path,
      headers,
      agent: false,
      rejectUnauthorized: false,
      maxHeaderSize: HEADER_BYTES_MAX,
      // Small shell-script servers end their lines without a carriage return, which Kubernetes accepts too.
      insecureHTTPParser: true,
    });
    const close = (): void => {
      stopWaiting();
      sent.destroy();
    };
    const fail = (why: string): void => {
      reject(new KontikiError('RUNTIME_PROBE', `Get "${url.origin}${path}": ${why}`, 'later'));
      close();
    };
    let awaited = 'awaiting headers';
    const stopWaiting = setPauseTolerantTimeout(timeoutMs, () =>
      fail(`context deadline exceeded (Client.Timeout exceeded while ${awaited})`),
    );
    sent.on('error', (error: NodeJS.ErrnoException) =>
      fail(error.code === 'ECONNREFUSED' ? `dial tcp ${url.host}: connect: connection refused` : error.message),
    );
    sent.on('response', (response) => {
      awaited = 'reading body';
      let body = Buffer.alloc(0);
      const finish = (): void => {
        const text = body.toString('utf8', 0, BODY_BYTES_MAX);
        resolve({ status: response.statusCode ?? 0, body: text, location: response.headers.location });
        close();
      };
      response.on('error', () => fail('unexpected EOF'));
      response.on('end', finish);
      response.on('data', (chunk: Buffer) => {
        body = Buffer.concat([body, chunk]);
        if (body.length >= BODY_BYTES_MAX) finish();
      });
      if (isHook) finish();
    });
    sent.end();
  });
}
