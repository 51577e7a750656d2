/**
 * Requests of HTTP/2 as Node's streams have them. Node's objects that look like those of HTTP/1.1 would cost as much again, and end
 * each answer with a frame of its own, for trailers. A single client still pays 0.08 ms more for an answer than over HTTP/1.1, nearly all of
 * it in Node's own code.
 */
import { constants, type Http2SecureServer, type IncomingHttpHeaders, type ServerHttp2Stream } from 'node:http2';
import type { HttpServeOptions } from '#src/base/ports/http.ts';
import { requestOfStream } from './request.ts';
import { Http2Response, ignored } from './response.ts';

const { HTTP2_HEADER_STATUS: STATUS, NGHTTP2_FLAG_END_STREAM: END_STREAM } = constants;

/** `began` is called for each request, and the function that it returns at its end. Call this after the server listens to 'request'. */
export function serveStreams(
  server: Http2SecureServer,
  handle: HttpServeOptions['handle'],
  began: () => () => void,
): void {
  // Node adds its own listener as soon as there is one for 'request', which also fires for HTTP/1.1.
  server.removeAllListeners('stream');
  server.on('stream', (stream: ServerHttp2Stream, headers, flags, rawHeaders) => {
    stream.on('error', ignored); // The response's 'close' tells that the client is gone.
    stream.on('close', began());
    if (isRefused(stream, headers)) return;
    const request = requestOfStream(stream, headers, rawHeaders);
    const response = new Http2Response(request, stream);
    // An unread body must not block the client, which sends all of it before it reads the response.
    if ((flags & END_STREAM) === 0)
      stream.once('finish', () => void (stream.readableFlowing === null && stream.resume()));
    handle(request, response);
  });
}

/** As Node does for HTTP/1.1: no tunnels, and an expectation is met or refused (RFC 9110 §10.1.1). */
function isRefused(stream: ServerHttp2Stream, { ':method': method, expect }: IncomingHttpHeaders): boolean {
  const status =
    method === 'CONNECT'
      ? constants.HTTP_STATUS_METHOD_NOT_ALLOWED
      : expect !== undefined && expect.toLowerCase() !== '100-continue'
        ? constants.HTTP_STATUS_EXPECTATION_FAILED
        : undefined;
  if (status !== undefined) stream.respond({ [STATUS]: status }, { endStream: true });
  else if (expect !== undefined) stream.additionalHeaders({ [STATUS]: constants.HTTP_STATUS_CONTINUE });
  return status !== undefined;
}
