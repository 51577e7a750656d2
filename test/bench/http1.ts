/**
 * A minimal HTTP/1.1 client with one request in flight per connection. Node's own client costs more CPU than the server
 * being measured.
 */
import { connect, type TLSSocket } from 'node:tls';

export interface Tls {
  /** The CA certificate. If it is empty, any server certificate is accepted. */
  ca: Buffer;
  cert: Buffer;
  key: Buffer;
}

const HEAD_END = Buffer.from('\r\n\r\n');
/** The end of a chunked body. JSON contains no raw CRLF, so nothing else in the body can look like it. */
const LAST_CHUNK = '\r\n0\r\n\r\n';

interface Waiting {
  resolve: () => void;
  reject: (error: Error) => void;
}

export class Http1Connection {
  readonly #socket: TLSSocket;
  #waiting: Waiting | undefined;
  #head: Buffer | undefined;
  /** The number of response body bytes that have not arrived yet. */
  #left = 0;
  /** The most recent bytes of a chunked body, or undefined if none is being read. */
  #chunked: string | undefined;
  #status = 0;

  constructor(port: number, { ca, cert, key }: Tls) {
    const trust = ca.length > 0 ? { ca } : { rejectUnauthorized: false };
    this.#socket = connect({ host: '127.0.0.1', port, cert, key, ...trust });
    this.#socket.setNoDelay(true);
    this.#socket.on('data', (chunk: Buffer) => this.#take(chunk));
    this.#socket.on('error', (error) => this.#fail(error));
    this.#socket.on('close', () => this.#fail(new Error('the connection closed')));
  }

  /** Sends a request, and rejects unless the status is below 300. */
  send(method: string, path: string, body = ''): Promise<void> {
    const type = method === 'PATCH' ? 'application/merge-patch+json' : 'application/json';
    const length = body === '' ? '' : `content-type: ${type}\r\ncontent-length: ${Buffer.byteLength(body)}\r\n`;
    return new Promise((resolve, reject) => {
      if (this.#socket.destroyed) {
        reject(new Error('the connection is closed'));
        return;
      }
      this.#waiting = { resolve, reject };
      this.#socket.write(`${method} ${path} HTTP/1.1\r\nhost: 127.0.0.1\r\n${length}\r\n${body}`);
    });
  }

  get isClosed(): boolean {
    return this.#socket.destroyed;
  }

  close(): void {
    this.#socket.destroy();
  }

  #take(chunk: Buffer): void {
    if (this.#chunked !== undefined) return this.#takeChunked(chunk);
    if (this.#left > 0) {
      this.#left -= chunk.length;
      if (this.#left <= 0) this.#done();
      return;
    }
    const head = this.#head === undefined ? chunk : Buffer.concat([this.#head, chunk]);
    const end = head.indexOf(HEAD_END);
    if (end < 0) {
      this.#head = head;
      return;
    }
    this.#head = undefined;
    const text = head.toString('latin1', 0, end);
    this.#status = Number(text.slice(9, 12));
    if (/transfer-encoding: chunked/i.test(text)) {
      this.#chunked = '';
      return this.#takeChunked(head);
    }
    const length = /content-length: (\d+)/i.exec(text)?.[1];
    if (length === undefined) {
      this.#fail(new Error('an answer without a length'));
      return;
    }
    this.#left = Number(length) - (head.length - end - HEAD_END.length);
    if (this.#left <= 0) this.#done();
  }

  #takeChunked(bytes: Buffer): void {
    const end = bytes.toString('latin1', Math.max(0, bytes.length - LAST_CHUNK.length));
    this.#chunked = `${this.#chunked}${end}`.slice(-LAST_CHUNK.length);
    if (this.#chunked === LAST_CHUNK) this.#done();
  }

  #done(): void {
    this.#chunked = undefined;
    const waiting = this.#waiting;
    this.#waiting = undefined;
    this.#left = 0;
    if (this.#status < 300) waiting?.resolve();
    else waiting?.reject(new Error(String(this.#status)));
  }

  #fail(error: Error): void {
    const waiting = this.#waiting;
    this.#waiting = undefined;
    waiting?.reject(error);
  }
}
