/** Upgrades HTTP/1.1 connections to a WebSocket or to a raw byte stream. */
import type { IncomingMessage } from 'node:http';
import type { Socket } from 'node:net';
import type { WebSocketServer } from 'ws';
import type { HttpHeaders, HttpUpgrade } from '#src/base/ports/http.ts';
import { requestFromHttp1 } from './request.ts';
import { CLOSED_WEB_SOCKET, onSocketClosed, rawStreamFromSocket, wrapWebSocket } from './upgraded-connections.ts';

export function formatRawHttpResponse(status: number, headers: HttpHeaders, body: Uint8Array): Buffer {
  const lines = [`HTTP/1.1 ${status} ${status === 101 ? 'Switching Protocols' : 'Refused'}`];
  for (const [name, value] of Object.entries(headers)) lines.push(`${name}: ${value}`);
  if (status !== 101) lines.push(`Content-Length: ${body.length}`, 'Connection: close');
  return Buffer.concat([Buffer.from(`${lines.join('\r\n')}\r\n\r\n`), body]);
}

export function createHttpUpgrade(
  sockets: WebSocketServer,
  request: IncomingMessage,
  socket: Socket,
  head: Buffer,
): HttpUpgrade {
  socket.on('error', () => socket.destroy());
  return {
    request: requestFromHttp1(request),
    acceptWebSocket(protocol) {
      return new Promise((resolve) => {
        // The `ws` library selects the first protocol in the request's header, so all protocols but the chosen one are
        // removed from it.
        if (protocol === undefined) delete request.headers['sec-websocket-protocol'];
        else request.headers['sec-websocket-protocol'] = protocol;
        // If the client has disconnected or its handshake is malformed, ws closes the socket and never calls back.
        onSocketClosed(socket, () => resolve(CLOSED_WEB_SOCKET));
        sockets.handleUpgrade(request, socket, head, (webSocket) => resolve(wrapWebSocket(webSocket)));
      });
    },
    acceptRaw(headers) {
      // A stream may be idle for a long time; the code that relays it applies its own idle timeout.
      socket.setTimeout(0);
      socket.write(formatRawHttpResponse(101, headers, new Uint8Array()));
      if (head.length > 0) socket.unshift(head);
      return rawStreamFromSocket(socket);
    },
    refuse(status, headers, body) {
      socket.end(formatRawHttpResponse(status, headers, body));
    },
  };
}
