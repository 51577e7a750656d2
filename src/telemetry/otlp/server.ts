/**
 * Receives OTLP over HTTP on a port of the node. Only Pods are accepted as senders, because their IP address identifies
 * them.
 */
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import { gunzipSync } from 'node:zlib';
import { errorMessageOf } from '#src/base/errors.ts';
import { DecodeBudgetError } from '#src/telemetry/decode-budget.ts';
import type { TelemetryPodInfo } from '#src/telemetry/pod-facts.ts';
import { encodeOtlpPartialSuccess, encodeOtlpPartialSuccessJson } from './partial-success.ts';

export const OTLP_BODY_BYTES_MAX = 16 * 1024 * 1024;
const CONNECTIONS_MAX = 1000;

/**
 * Parses a request body, and returns a function that stores its content. That function throws if the content cannot be
 * stored now, and may return `RejectedDataPoints` for data that was dropped. @throws Error if the body is invalid.
 */
export type OtlpSignalHandler = (body: Buffer, isJson: boolean) => (pod: TelemetryPodInfo) => unknown;

export interface OtlpServer {
  port: number;
  close(): void;
}

export interface OtlpServerOptions {
  port: number;
  /** The address to listen at; by default, all addresses of the machine. */
  host?: string;
  podAt: (ip: string) => Promise<TelemetryPodInfo | undefined>;
  /** The handler of each OTLP signal, keyed by HTTP path. */
  signals: Readonly<Record<string, OtlpSignalHandler>>;
}

/** Starts listening on the port. @throws the errors of `listen`. */
export function createOtlpServer(options: OtlpServerOptions): Promise<OtlpServer> {
  const server = createServer((request, response) => void answer(request, response, options));
  server.maxConnections = CONNECTIONS_MAX;
  return new Promise((resolve, reject) => {
    // After startup, a failed accept also emits 'error', which must not crash the process.
    server.on('error', reject);
    server.listen(options.port, options.host, () => {
      const close = (): void => {
        server.close();
        server.closeAllConnections();
      };
      resolve({ port: (server.address() as { port: number }).port, close });
    });
  });
}

async function answer(request: IncomingMessage, response: ServerResponse, options: OtlpServerOptions): Promise<void> {
  const type = (request.headers['content-type'] ?? '').split(';')[0] ?? '';
  const isJson = type === 'application/json';
  const refuse = (status: number, message: string): void => {
    response.writeHead(status, { 'content-type': 'application/json' });
    response.end(JSON.stringify({ message }));
  };
  try {
    const path = request.url?.split('?')[0] ?? '';
    const signal = Object.hasOwn(options.signals, path) ? options.signals[path] : undefined;
    if (request.method !== 'POST' || signal === undefined) {
      refuse(
        404,
        `there is no ${request.method} ${path.slice(0, 100)}; POST goes to ${Object.keys(options.signals).join(', ')}`,
      );
      return;
    }
    const pod = await options.podAt((request.socket.remoteAddress ?? '').replace(/^::ffff:/, ''));
    if (pod === undefined) {
      refuse(403, 'requests are taken from Pods with an address of their own, and this is none');
      return;
    }
    const sent = await bodyOf(request);
    let keep: ReturnType<OtlpSignalHandler>;
    try {
      const body = sent && unzipped(sent, request.headers['content-encoding']);
      if (body === undefined) {
        refuse(413, `a request has at most ${OTLP_BODY_BYTES_MAX >> 20} MB`);
        return;
      }
      keep = signal(body, isJson);
    } catch (error) {
      refuse(error instanceof DecodeBudgetError ? 413 : 400, errorMessageOf(error));
      return;
    }
    const kept = await keep(pod);
    response.writeHead(200, { 'content-type': isJson ? type : 'application/x-protobuf' });
    response.end(isJson ? encodeOtlpPartialSuccessJson(kept) : encodeOtlpPartialSuccess(kept));
  } catch (error) {
    // Exporters repeat a request after a 503, but not after a 400 or 500.
    if (!response.headersSent) refuse(error instanceof DecodeBudgetError ? 413 : 503, errorMessageOf(error));
  }
}

/** Reads the body of a request; the result is undefined when it is too large. */
async function bodyOf(request: IncomingMessage): Promise<Buffer | undefined> {
  const parts: Buffer[] = [];
  let bytes = 0;
  for await (const part of request as AsyncIterable<Buffer>) {
    bytes += part.length;
    if (bytes > OTLP_BODY_BYTES_MAX) return undefined;
    parts.push(part);
  }
  return Buffer.concat(parts);
}

/**
 * Decompresses a body. Returns undefined if the result is too large. @throws Error if the body does not match its
 * declared encoding.
 */
function unzipped(body: Buffer, encoding: string | undefined): Buffer | undefined {
  if (encoding !== 'gzip') return body;
  try {
    return gunzipSync(body, { maxOutputLength: OTLP_BODY_BYTES_MAX });
  } catch (error) {
    if ((error as { code?: string }).code === 'ERR_BUFFER_TOO_LARGE') return undefined;
    throw error;
  }
}
