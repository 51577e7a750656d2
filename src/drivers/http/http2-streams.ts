/**
 * Serves HTTP/2 requests directly on Node's streams. Node's HTTP/1.1 compatibility objects would double the cost, and
 * end each response with an extra frame for trailers. For a single client a response still takes 0.08 ms longer than
 * over HTTP/1.1, nearly all of it in Node's own code.
 */
import { constants, type Http2SecureServer, type IncomingHttpHeaders, type ServerHttp2Stream } from 'node:http2';
import type { HttpServeOptions } from '#src/base/ports/http.ts';
import { requestFromHttp2Stream } from './request.ts';
import { Http2Response, ignoreStreamError } from './response.ts';

const { HTTP2_HEADER_STATUS: STATUS, NGHTTP2_FLAG_END_STREAM: END_STREAM } = constants;

/**
 * Handles a server's HTTP/2 streams. `began` is called when a request starts, and the function that it returns when the
 * request ends. Call this after adding the server's 'request' listener.
 */
export function serveHttp2Streams(
  server: Http2SecureServer,
  handle: HttpServeOptions['handle'],
  began: () => () => void,
): void {
  // Removes the compatibility listener that Node adds as soon as there is a 'request' listener, which is needed for
  // HTTP/1.1.
  server.removeAllListeners('stream');
  server.on('stream', (stream: ServerHttp2Stream, headers, flags, rawHeaders) => {
    stream.on('error', ignoreStreamError); // The response's 'close' event reports that the client has disconnected.
    stream.on('close', began());
    if (isRefused(stream, headers)) return;
    const request = requestFromHttp2Stream(stream, headers, rawHeaders);
    const response = new Http2Response(request, stream);
    // An unread body must not block the client, which sends all of it before it reads the response.
    if ((flags & END_STREAM) === 0)
      stream.once('finish', () => void (stream.readableFlowing === null && stream.resume()));
    handle(request, response);
  });
}

/**
 * Applies the same checks as Node does for HTTP/1.1: CONNECT is rejected, and an `Expect` header is either met or
 * rejected (RFC 9110 §10.1.1).
 */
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
