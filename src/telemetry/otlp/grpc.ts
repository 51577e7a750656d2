/**
 * Receives OTLP over gRPC: one message in each direction, framed by a flag and a length.
 * Source: the gRPC project, doc/PROTOCOL-HTTP2.md.
 */
import {
  constants,
  createServer,
  type IncomingHttpHeaders,
  type ServerHttp2Session,
  type ServerHttp2Stream,
} from 'node:http2';
import { gunzipSync } from 'node:zlib';
import { errorMessageOf } from '#src/base/errors.ts';
import { DecodeBudgetError } from '#src/telemetry/decode-budget.ts';
import { encodeOtlpPartialSuccess } from './partial-success.ts';
import { OTLP_BODY_BYTES_MAX, type OtlpServer, type OtlpServerOptions, type OtlpSignalHandler } from './server.ts';

const FRAME_BYTES = 5;
const SESSIONS_MAX = 1000;
/** The idle timeout of a session. A session whose exporter has disappeared would otherwise occupy a slot forever. */
const SESSION_IDLE_MS = 10 * 60_000;
/** The idle timeout of a request. */
const STREAM_IDLE_MS = 30_000;
/** The gRPC status codes. Exporters retry a request only after UNAVAILABLE. */
const CODES = { ok: 0, invalid: 3, denied: 7, exhausted: 8, unimplemented: 12, unavailable: 14 } as const;

/** Maps each gRPC method to the corresponding OTLP/HTTP path. */
const METHODS: Readonly<Record<string, string>> = {
  '/opentelemetry.proto.collector.trace.v1.TraceService/Export': '/v1/traces',
  '/opentelemetry.proto.collector.logs.v1.LogsService/Export': '/v1/logs',
  '/opentelemetry.proto.collector.metrics.v1.MetricsService/Export': '/v1/metrics',
};

class Refusal extends Error {
  readonly code: number;

  constructor(code: number, message: string) {
    super(message);
    this.code = code;
  }
}

/** Starts listening on the port. @throws the errors of `listen`. */
export function createOtlpGrpcServer(options: OtlpServerOptions): Promise<OtlpServer> {
  const sessions = new Set<ServerHttp2Session>();
  const server = createServer({ settings: { maxConcurrentStreams: 100 } });
  server.on('session', (session) => {
    if (sessions.size >= SESSIONS_MAX) session.destroy();
    else sessions.add(session);
    session.on('close', () => sessions.delete(session));
    session.on('error', () => undefined); // The exporter disconnected.
    session.setTimeout(SESSION_IDLE_MS, () => session.destroy());
  });
  server.on('stream', (stream: ServerHttp2Stream, headers: IncomingHttpHeaders) => {
    stream.on('error', () => undefined); // The exporter disconnected.
    stream.setTimeout(STREAM_IDLE_MS, () => stream.close(constants.NGHTTP2_CANCEL));
    void grpcAnswer(stream, headers, options);
  });
  return new Promise((resolve, reject) => {
    server.on('error', reject);
    server.listen(options.port, options.host, () => {
      const close = (): void => {
        server.close();
        for (const session of sessions) session.destroy();
      };
      resolve({ port: (server.address() as { port: number }).port, close });
    });
  });
}

async function grpcAnswer(
  stream: ServerHttp2Stream,
  headers: IncomingHttpHeaders,
  { podAt, signals }: OtlpServerOptions,
): Promise<void> {
  let status: { code: number; message: string } = { code: CODES.ok, message: '' };
  let body: Uint8Array = new Uint8Array();
  try {
    const signal = signals[METHODS[headers[':path'] ?? ''] ?? ''];
    if (signal === undefined) throw new Refusal(CODES.unimplemented, `there is no method ${headers[':path']}`);
    const pod = await podAt((stream.session?.socket.remoteAddress ?? '').replace(/^::ffff:/, ''));
    if (pod === undefined)
      throw new Refusal(CODES.denied, 'requests are taken from Pods with an address of their own, and this is none');
    const keep = read(signal, await messageIn(stream, headers['grpc-encoding']));
    body = encodeOtlpPartialSuccess(await keep(pod));
  } catch (error) {
    const code = error instanceof DecodeBudgetError ? CODES.invalid : CODES.unavailable;
    status = { code: error instanceof Refusal ? error.code : code, message: errorMessageOf(error) };
  }
  if (stream.closed || stream.destroyed) return;
  stream.on('wantTrailers', () =>
    stream.sendTrailers({
      'grpc-status': String(status.code),
      ...(status.message !== '' && { 'grpc-message': encodeURIComponent(status.message.slice(0, 1000)) }),
    }),
  );
  stream.respond({ ':status': 200, 'content-type': 'application/grpc' }, { waitForTrailers: true });
  const frame = Buffer.alloc(FRAME_BYTES);
  frame.writeUInt32BE(body.length, 1);
  if (status.code === CODES.ok) stream.end(Buffer.concat([frame, body]));
  else stream.end();
  // An exporter sends its entire request before it reads the response.
  stream.resume();
}

function read(signal: OtlpSignalHandler, message: Buffer): ReturnType<OtlpSignalHandler> {
  try {
    return signal(message, false);
  } catch (error) {
    throw new Refusal(CODES.invalid, errorMessageOf(error));
  }
}

async function messageIn(stream: ServerHttp2Stream, encoding: string | string[] | undefined): Promise<Buffer> {
  const tooMuch = (): Refusal => new Refusal(CODES.exhausted, `a request has at most ${OTLP_BODY_BYTES_MAX >> 20} MB`);
  const parts: Buffer[] = [];
  let bytes = 0;
  // The stream is kept open, so that a rejection can reach the exporter.
  for await (const part of stream.iterator({ destroyOnReturn: false }) as AsyncIterable<Buffer>) {
    bytes += part.length;
    if (bytes > OTLP_BODY_BYTES_MAX + FRAME_BYTES) throw tooMuch();
    parts.push(part);
  }
  const whole = Buffer.concat(parts);
  if (whole.length < FRAME_BYTES || whole.readUInt32BE(1) !== whole.length - FRAME_BYTES)
    throw new Refusal(CODES.invalid, 'the request is no single message of gRPC');
  const message = whole.subarray(FRAME_BYTES);
  if (whole[0] === 0) return message;
  if (encoding !== 'gzip')
    throw new Refusal(CODES.unimplemented, `messages are compressed with gzip, not ${String(encoding)}`);
  try {
    return gunzipSync(message, { maxOutputLength: OTLP_BODY_BYTES_MAX });
  } catch (error) {
    throw (error as { code?: string }).code === 'ERR_BUFFER_TOO_LARGE'
      ? tooMuch()
      : new Refusal(CODES.invalid, errorMessageOf(error));
  }
}
