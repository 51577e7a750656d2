/** Sends requests to a server without a network, and records the response as it arrives. */
import type { HttpClientIdentity, HttpRequest, HttpResponse } from '#src/base/ports/http.ts';
import { KontikiError } from '#src/base/errors.ts';

export interface FakeRequest {
  method?: string;
  url: string;
  headers?: Record<string, string>;
  body?: unknown;
  /** The client's certificate identity: system:masters if undefined, and no certificate if false. */
  client?: HttpClientIdentity | false;
  /** Whether the client reads nothing, so that writes return false until `drain`. */
  stalled?: boolean;
  /** Whether the request body never arrives. */
  bodyless?: boolean;
}

export interface FakeAnswer {
  status: number;
  headers: Record<string, string | string[]>;
  text: string;
  /** The bytes received so far, for responses that are not text. */
  readonly bytes: Uint8Array;
  json: never;
  /** Returns the lines received so far. */
  lines(): string[];
  ended: boolean;
  aborted: string | undefined;
  /** Disconnects the client. */
  hangUp(): void;
  /** Resolves when the response has ended or was aborted. */
  done: Promise<void>;
  /** Resolves when the next head, chunk or end of the response arrives. */
  progress(): Promise<void>;
}

const ADMIN: HttpClientIdentity = { commonName: 'admin', organizations: ['system:masters'] };

export function send(handle: (request: HttpRequest, response: HttpResponse) => void, asked: FakeRequest): FakeAnswer {
  const encoder = new TextEncoder();
  const decoder = new TextDecoder();
  const raw =
    asked.body instanceof Uint8Array
      ? asked.body
      : asked.body === undefined
        ? new Uint8Array()
        : encoder.encode(typeof asked.body === 'string' ? asked.body : JSON.stringify(asked.body));
  const client = asked.client === undefined ? ADMIN : asked.client;
  const request: HttpRequest = {
    method: asked.method ?? 'GET',
    url: asked.url,
    headers: { ...(asked.body === undefined ? {} : { 'content-type': 'application/json' }), ...asked.headers },
    httpVersion: '2',
    remoteAddress: '127.0.0.1:1',
    ...(client === false ? {} : { client }),
    body: async (limits) => {
      if (asked.bodyless === true) return await new Promise<Uint8Array>(() => undefined);
      if (raw.length > limits.bytesMax)
        throw new KontikiError('HTTP_BODY_TOO_LARGE', `more than ${limits.bytesMax} bytes`, 'never');
      return raw;
    },
  };
  const closers: (() => void)[] = [];
  const waiters: (() => void)[] = [];
  let resolveDone: () => void = () => undefined;
  let closed = false;
  let buffered = 0;
  const notify = (): void => {
    for (const waiter of waiters.splice(0)) waiter();
  };
  const close = (): void => {
    if (closed) return;
    closed = true;
    resolveDone();
    notify();
    for (const closer of closers) closer();
  };
  const chunks: Uint8Array[] = [];
  const answer: FakeAnswer = {
    status: 0,
    headers: {},
    text: '',
    get bytes() {
      return Uint8Array.from(Buffer.concat(chunks));
    },
    get json(): never {
      return JSON.parse(answer.text) as never;
    },
    lines: () => answer.text.split('\n').slice(0, -1),
    ended: false,
    aborted: undefined,
    hangUp: close,
    done: new Promise((resolve) => {
      resolveDone = resolve;
    }),
    progress: () => new Promise((resolve) => waiters.push(resolve)),
  };
  const take = (chunk: Uint8Array): void => {
    answer.text += decoder.decode(chunk, { stream: true });
    chunks.push(Uint8Array.from(chunk));
    if (asked.stalled === true) buffered += chunk.length;
    notify();
  };
  const response: HttpResponse = {
    head(status, headers) {
      if (answer.status !== 0) throw new Error('a second head');
      answer.status = status;
      answer.headers = headers;
      notify();
    },
    write(chunk) {
      if (answer.status === 0) throw new Error('a write before the head');
      take(chunk);
      return asked.stalled !== true;
    },
    drained: () => new Promise((resolve) => closers.push(resolve)),
    bufferedBytes: () => buffered,
    end(chunk) {
      if (chunk !== undefined) take(chunk);
      answer.ended = true;
      close();
    },
    abort(reason) {
      answer.aborted = reason;
      close();
    },
    get closed() {
      return closed;
    },
    onClose(handle) {
      closers.push(handle);
    },
  };
  handle(request, response);
  return answer;
}
