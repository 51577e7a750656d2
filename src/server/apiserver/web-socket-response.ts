/**
 * Watches and logs over a WebSocket, as web pages and fabric8 (Java) open them. The request is handled like any other,
 * but its response body is sent as messages: one per event, or the bytes of a log.
 * Source: k8s.io/apiserver/pkg/endpoints/handlers/watch.go and k8s.io/apimachinery/pkg/util/httpstream/wsstream, 1.36.
 */
import type { Clock } from '#src/base/ports/clock.ts';
import type { HttpHeaders, HttpResponse, HttpUpgrade, HttpWebSocket } from '#src/base/ports/http.ts';
import { joinBytePieces } from './list-response.ts';
import { PROTOBUF_WATCH_TYPE } from './protobuf-response.ts';
import { negotiateWebSocket, splitHeaderList } from './stream-negotiation.ts';
import { CLIENT_BUFFERED_BYTES_MAX, splitStreamPayload, waitForClientDrain } from './stream-socket.ts';

const BASE64_LOG = 'base64.binary.k8s.io';
const LOG_PROTOCOLS = ['binary.k8s.io', BASE64_LOG];
const LINE_END = 0x0a;

interface Message {
  bytes: Uint8Array;
  text: boolean;
}

type ToMessages = (chunk: Uint8Array) => Message[];

/**
 * Selects the subprotocol, and how the body is split into messages. @throws ApiError 400 for a protocol that logs do
 * not support.
 */
export function negotiateWebSocketFraming(
  what: 'watch' | 'log',
  { request }: HttpUpgrade,
): { protocol?: string; cut?: ToMessages } {
  if (what === 'watch') {
    // Every offered protocol is accepted, since the messages are the same.
    const [protocol] = splitHeaderList(request.headers['sec-websocket-protocol']);
    return protocol === undefined ? {} : { protocol };
  }
  const protocol = negotiateWebSocket(request.headers, LOG_PROTOCOLS);
  const cut: ToMessages = (chunk) =>
    splitStreamPayload(chunk).map((bytes) =>
      protocol === BASE64_LOG
        ? { bytes: new TextEncoder().encode(bytes.toBase64()), text: true }
        : { bytes, text: false },
    );
  return protocol === undefined ? { cut } : { protocol, cut };
}

/**
 * Adapts a WebSocket upgrade to an HTTP response. An error is sent without the handshake, so that clients can read it.
 */
export function webSocketResponse(
  upgrade: HttpUpgrade,
  { clock, protocol, cut }: { clock: Clock; protocol?: string; cut?: ToMessages },
): HttpResponse {
  const closers: (() => void)[] = [];
  let state: { type: 'new' | 'over' } | { type: 'refusing'; answer: Refusal } | { type: 'open'; line: Line } = {
    type: 'new',
  };
  const over = (): void => {
    if (state.type === 'over') return;
    state = { type: 'over' };
    for (const handle of closers.splice(0)) handle();
  };
  const write = (chunk: Uint8Array): boolean => {
    if (state.type === 'refusing') state.answer.body.push(chunk);
    if (state.type === 'open') state.line.send(chunk);
    return state.type !== 'open' || state.line.bufferedBytes() <= CLIENT_BUFFERED_BYTES_MAX;
  };
  return {
    get closed() {
      return state.type === 'over';
    },
    head(status, headers) {
      if (state.type !== 'new') return;
      if (status !== 200) state = { type: 'refusing', answer: { status, headers: plain(headers), body: [] } };
      else {
        const toMessages = cut ?? cutterOf(String(headers['content-type']));
        state = { type: 'open', line: new Line(upgrade.acceptWebSocket(protocol), toMessages, over) };
        // An empty message signals to simple clients that the response has started, as Kubernetes does for logs.
        if (cut !== undefined) state.line.send(new Uint8Array());
      }
    },
    write,
    async drained() {
      if (state.type === 'open') await state.line.drained(clock);
    },
    bufferedBytes: () => (state.type === 'open' ? state.line.bufferedBytes() : 0),
    end(chunk) {
      if (chunk !== undefined) write(chunk);
      if (state.type === 'refusing') {
        const { status, headers, body } = state.answer;
        upgrade.refuse(status, headers, joinBytePieces(body));
      }
      if (state.type === 'open') state.line.close(1000, '');
      over();
    },
    abort() {
      if (state.type === 'open') state.line.close(1011, 'the answer broke off');
      else if (state.type !== 'over') upgrade.refuse(500, {}, new Uint8Array());
      over();
    },
    onClose(handle) {
      if (state.type === 'over') handle();
      else closers.push(handle);
    },
  };
}

interface Refusal {
  status: number;
  headers: HttpHeaders;
  body: Uint8Array[];
}

/** Flattens the headers of an error response. Content-Length is dropped, because the WebSocket layer sets it itself. */
function plain(headers: Record<string, string | string[]>): HttpHeaders {
  const { 'content-length': _counted, ...kept } = headers;
  return Object.fromEntries(Object.entries(kept).map(([name, value]) => [name, [value].flat().join(', ')]));
}

function cutterOf(contentType: string): ToMessages {
  return contentType === PROTOBUF_WATCH_TYPE ? framesOf : linesOf;
}

/** Splits JSON events into messages. Each event ends with a line break, and contains no other. */
function linesOf(chunk: Uint8Array): Message[] {
  const messages: Message[] = [];
  for (let from = 0; from < chunk.length;) {
    const end = chunk.indexOf(LINE_END, from);
    const to = end === -1 ? chunk.length : end + 1;
    messages.push({ bytes: chunk.subarray(from, to), text: true });
    from = to;
  }
  return messages;
}

/**
 * Splits protobuf events into messages. In a stream each event starts with a four-byte length, which a message does not
 * need.
 */
function framesOf(chunk: Uint8Array): Message[] {
  const view = new DataView(chunk.buffer, chunk.byteOffset, chunk.byteLength);
  const messages: Message[] = [];
  for (let from = 0; from < chunk.length;) {
    const to = from + 4 + view.getUint32(from);
    messages.push({ bytes: chunk.subarray(from + 4, to), text: false });
    from = to;
  }
  return messages;
}

/** A WebSocket that accepts writes before its handshake has ended. */
class Line {
  readonly #opening: Promise<void>;
  readonly #toMessages: ToMessages;
  #socket: HttpWebSocket | undefined;
  #waiting: Message[] = [];
  #waitingBytes = 0;
  #gone = false;

  constructor(accepted: Promise<HttpWebSocket>, toMessages: ToMessages, onGone: () => void) {
    this.#toMessages = toMessages;
    const gone = (): void => {
      this.#gone = true;
      onGone();
    };
    this.#opening = accepted.then((socket) => {
      this.#socket = socket;
      socket.onClose(gone);
      const waiting = this.#waiting;
      this.#waiting = [];
      this.#waitingBytes = 0;
      for (const { bytes, text } of waiting) socket.send(bytes, { text });
    }, gone);
  }

  send(chunk: Uint8Array): void {
    for (const { bytes, text } of this.#toMessages(chunk)) {
      if (this.#socket === undefined) {
        this.#waiting.push({ bytes, text });
        this.#waitingBytes += bytes.length;
      } else if (!this.#gone) this.#socket.send(bytes, { text });
    }
  }

  bufferedBytes(): number {
    return this.#socket?.bufferedBytes() ?? this.#waitingBytes;
  }

  async drained(clock: Clock): Promise<void> {
    await this.#opening;
    if (this.#socket !== undefined) await waitForClientDrain(clock, this.#socket, () => this.#gone);
  }

  close(code: number, reason: string): void {
    void this.#opening.then(() => {
      if (!this.#gone) this.#socket?.close(code, reason);
    });
  }
}
