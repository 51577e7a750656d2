/** Reads a WebSocket to its end, for commands that exec in a Pod. */
import { WebSocket } from 'ws';
import { errorMessageOf } from '#src/base/errors.ts';
import { HttpRequestError } from '#src/base/http-errors.ts';

const REFUSAL_CHARACTERS_MAX = 1000;

export interface WebSocketRequest {
  /** The URL, starting with `https://`. */
  url: string;
  protocol: string;
  authorityPem: string;
  certificatePem: string;
  privateKeyPem: string;
  /** The timeout for the whole exchange. */
  timeoutMs: number;
  bytesMax: number;
}

/**
 * Returns all messages once the server has closed the WebSocket.
 * @throws HTTP_UNREACHABLE, HTTP_TIMEOUT, HTTP_BODY_TOO_LARGE, HTTP_REFUSED.
 */
export function readAllWebSocketMessages(request: WebSocketRequest): Promise<Buffer[]> {
  const { url, protocol, timeoutMs, bytesMax } = request;
  return new Promise((resolve, reject) => {
    const tls = { ca: request.authorityPem, cert: request.certificatePem, key: request.privateKeyPem };
    const socket = new WebSocket(url, protocol, { ...tls, maxPayload: bytesMax });
    const messages: Buffer[] = [];
    let bytes = 0;
    const fail = (code: string, why: string): void => {
      reject(new HttpRequestError(code, { url, detail: why }));
      clearTimeout(timer);
      socket.terminate();
    };
    const timer = setTimeout(() => fail('HTTP_TIMEOUT', `no end within ${timeoutMs} ms`), timeoutMs);
    socket.on('error', (error) => fail('HTTP_UNREACHABLE', errorMessageOf(error)));
    socket.on('unexpected-response', (_sent, response) => {
      let said = '';
      response.on('data', (chunk: Buffer) => (said = (said + chunk.toString()).slice(0, REFUSAL_CHARACTERS_MAX)));
      response.on('close', () => fail('HTTP_REFUSED', `status ${response.statusCode}: ${said.trim()}`));
    });
    socket.on('message', (message: Buffer) => {
      bytes += message.length;
      if (bytes > bytesMax) fail('HTTP_BODY_TOO_LARGE', `more than ${bytesMax} bytes`);
      else messages.push(message);
    });
    socket.on('close', () => {
      clearTimeout(timer);
      resolve(messages);
    });
  });
}
