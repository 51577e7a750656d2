/**
 * Serves agents' API requests, which arrive over the peer links (client/remote/remote-client.ts). Each becomes an
 * ordinary request from that node, with the same permissions, limits and audit records as one over HTTPS.
 */
import type { ByteStream, Peers } from '#src/base/ports/peers.ts';
import {
  AGENT_API_STREAM_METHOD,
  type AgentApiRequestHead,
  encodeAgentApiResponseHead,
} from '#src/client/remote/link-requests.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { HttpRequest, HttpResponse } from '#src/base/ports/http.ts';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';

/** The bytes buffered for a slow agent before backpressure reaches the API server. */
const BUFFERED_MAX = 256 * 1024;

export function serveAgentApiRequests(options: {
  peers: Pick<Peers, 'onStream'>;
  clock: Clock;
  /** Maps a peer name to the name of its node. */
  nodeOf: (member: string) => string;
  handle: (request: HttpRequest, response: HttpResponse) => void;
}): void {
  const { peers, clock, nodeOf, handle } = options;
  peers.onStream(AGENT_API_STREAM_METHOD, (from, header, stream) => {
    const { method, url, headers } = parseRequestHead(header);
    const announced = Number(headers['content-length'] ?? Infinity) || 0;
    const request: HttpRequest = {
      method,
      url,
      headers,
      httpVersion: '2',
      remoteAddress: from,
      client: { commonName: `system:node:${nodeOf(from)}`, organizations: ['system:nodes'] },
      body: (limits) => bodyOf(stream, clock, { ...limits, bytesMax: Math.min(limits.bytesMax, announced) }),
    };
    handle(request, responseTo(stream));
    return Promise.resolve();
  });
}

function parseRequestHead(header: unknown): AgentApiRequestHead {
  const { method, url, headers } = (header ?? {}) as Partial<AgentApiRequestHead>;
  const isHeaders = typeof headers === 'object' && Object.values(headers).every((value) => typeof value === 'string');
  if (typeof method === 'string' && typeof url === 'string' && url.startsWith('/') && isHeaders)
    return { method, url, headers };
  throw new KontikiError('AGENT_REQUEST', 'a request of an agent lacks its method, path or headers', 'never');
}

async function bodyOf(
  stream: ByteStream,
  clock: Clock,
  { bytesMax, timeoutMs }: { bytesMax: number; timeoutMs: number },
): Promise<Uint8Array> {
  const parts: Uint8Array[] = [];
  let bytes = 0;
  const timer = clock.after(timeoutMs, () => stream.cancel(`the body did not come within ${timeoutMs} ms`));
  try {
    for (let part = await stream.read(); part !== undefined; part = await stream.read()) {
      bytes += part.length;
      if (bytes > bytesMax)
        throw new KontikiError('HTTP_BODY_TOO_LARGE', `the body is larger than ${bytesMax} bytes`, 'never');
      parts.push(part);
    }
  } finally {
    timer.cancel();
  }
  return Buffer.concat(parts);
}

/**
 * Adapts a stream to an HTTP response. Writes are serialized, because two concurrent writes could interleave while the
 * flow-control window is closed.
 */
function responseTo(stream: ByteStream): HttpResponse {
  const closers: (() => void)[] = [];
  let waiting: (() => void)[] = [];
  let last = Promise.resolve();
  let buffered = 0;
  let hasHead = false;
  let isClosed = false;
  const wake = (): void => {
    if (!isClosed && buffered >= BUFFERED_MAX) return;
    for (const resolve of waiting.splice(0)) resolve();
  };
  const close = (): void => {
    if (isClosed) return;
    isClosed = true;
    wake();
    for (const handle of closers.splice(0)) handle();
  };
  const send = (bytes: Uint8Array): void => {
    buffered += bytes.length;
    last = last.then(async () => {
      try {
        if (!isClosed) await stream.write(bytes);
      } catch {
        close(); // The agent has disconnected, or switched to another server.
      }
      buffered -= bytes.length;
      wake();
    });
  };
  stream.onClose(close);
  return {
    get closed() {
      return isClosed;
    },
    head(status, headers) {
      if (hasHead) return;
      hasHead = true;
      const plain = Object.entries(headers).map(([name, value]) => [name.toLowerCase(), String(value)]);
      send(encodeAgentApiResponseHead({ status, headers: Object.fromEntries(plain) as Record<string, string> }));
    },
    write(chunk) {
      // The chunk is copied, because the caller may reuse its buffer.
      send(chunk.slice());
      return buffered < BUFFERED_MAX;
    },
    drained: () =>
      isClosed || buffered < BUFFERED_MAX ? Promise.resolve() : new Promise((done) => waiting.push(done)),
    bufferedBytes: () => buffered,
    end(chunk) {
      if (chunk !== undefined && chunk.length > 0) send(chunk.slice());
      void last.then(() => {
        if (!isClosed) stream.end();
        close();
      });
    },
    abort: (reason) => stream.cancel(errorMessageOf(reason)),
    onClose(handle) {
      if (isClosed) handle();
      else closers.push(handle);
    },
  };
}
