/**
 * A low-overhead HTTP/2 client, in clear text or over TLS, with fixed header blocks, no HPACK state and one write per
 * event-loop turn. Node's own http2 costs so much per request that the benchmark would measure it instead of the
 * server. It implements only as much of RFC 9113 as a well-behaved peer needs, and closes the connection on anything
 * unexpected.
 */
import { connect, type Socket } from 'node:net';
import { connect as connectTls, type TLSSocket } from 'node:tls';
import type { Tls } from './http1.ts';

const FRAME = { data: 0, headers: 1, reset: 3, settings: 4, ping: 6, goaway: 7, windowUpdate: 8 } as const;
const END_STREAM = 1;
const END_HEADERS = 4;
const ACK = 1;
const WINDOW_MAX = 2 ** 31 - 1;
const EMPTY = Buffer.alloc(0);
/** The maximum number of cached header blocks for repeated requests. */
const BLOCKS_MAX = 1000;

/** The body of a response. `isGood` is true if its status is below 300. */
interface Answer {
  isGood: boolean;
  body: Buffer;
}
interface Call {
  resolve: (answer: Answer) => void;
  reject: (error: Error) => void;
  isGood: boolean;
  data: Buffer[];
}
/** A header in HPACK terms (RFC 7541). A number is the static table index of a name, or of a name with its value. */
type Header = number | [name: number | string, value: string];

export class Http2Connection {
  readonly #socket: Socket;
  readonly #authority: string;
  readonly #blocks = new Map<string, Buffer>();
  readonly #calls = new Map<number, Call>();
  #nextStream = 1;
  #received: Buffer = EMPTY;
  #consumed = 0;
  #window = 65_535;
  /** The requests that wait for space in the server's flow control window. */
  #blocked: { stream: number; body: Buffer; headers: Buffer }[] = [];
  #out: Buffer[] = [];
  #closed: Error | undefined;

  /** With `tls` set to `any`, any server certificate is accepted. Requests may be sent immediately. */
  constructor(port: number, tls?: Tls | 'any') {
    const to = { host: '127.0.0.1', port };
    const trust = tls === 'any' ? { rejectUnauthorized: false } : tls;
    const socket = trust === undefined ? connect(to) : connectTls({ ...to, ...trust, ALPNProtocols: ['h2'] });
    this.#socket = socket;
    this.#authority = `${to.host}:${port}`;
    socket.setNoDelay(true);
    socket.on('data', (bytes: Buffer) => this.#take(bytes));
    socket.on('error', (error) => this.#end(error));
    socket.on('close', () => this.#end(new Error('the connection closed')));
    // HEADER_TABLE_SIZE 0 keeps the server from using the dynamic header table.
    const settings = [
      [1, 0],
      [2, 0], // ENABLE_PUSH
      [4, WINDOW_MAX], // INITIAL_WINDOW_SIZE
    ].map(([id = 0, value = 0]) => Buffer.concat([Buffer.from([0, id]), uint32(value)]));
    this.#write(Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n'));
    this.#write(frame(FRAME.settings, 0, 0, Buffer.concat(settings)));
    this.#write(frame(FRAME.windowUpdate, 0, 0, uint32(WINDOW_MAX - 65_535)));
  }

  /** Opens a connection and resolves once it is established. */
  static async open(port: number, tls?: Tls | 'any'): Promise<Http2Connection> {
    const connection = new Http2Connection(port, tls);
    const socket: Socket | TLSSocket = connection.#socket;
    await new Promise<void>((resolve, reject) => {
      socket.once(tls === undefined ? 'connect' : 'secureConnect', resolve).once('error', reject);
    });
    return connection;
  }

  /** Sends a request. `key` identifies the headers, whose encoded block is cached under it. */
  ask(key: string, headers: () => Header[], body: Buffer): Promise<Answer> {
    if (this.#closed) return Promise.reject(this.#closed);
    let block = this.#blocks.get(key);
    if (block === undefined) {
      if (this.#blocks.size >= BLOCKS_MAX) this.#blocks.clear();
      block = Buffer.concat([[1, this.#authority] satisfies Header, ...headers()].map(encoded));
      this.#blocks.set(key, block);
    }
    const stream = this.#nextStream;
    this.#nextStream += 2;
    const { promise, resolve, reject } = Promise.withResolvers<Answer>();
    this.#calls.set(stream, { resolve, reject, isGood: false, data: [] });
    this.#blocked.push({ stream, body, headers: block });
    this.#sendBlocked();
    return promise;
  }

  /** Sends a request as client-go does and discards the response body. Rejects unless the status is below 300. */
  async send(method: 'GET' | 'POST' | 'PATCH', path: string, body = ''): Promise<void> {
    const bytes = body === '' ? EMPTY : Buffer.from(body);
    const { isGood } = await this.ask(`${method} ${path} ${bytes.length}`, () => headersOf(method, path, bytes), bytes);
    if (!isGood) throw new Error(`${method} ${path}: refused`);
  }

  close(): void {
    this.#socket.destroy();
  }

  #sendBlocked(): void {
    let sent = 0;
    for (const { stream, body, headers } of this.#blocked) {
      if (body.length > this.#window) break;
      this.#window -= body.length;
      this.#write(frame(FRAME.headers, END_HEADERS | (body.length === 0 ? END_STREAM : 0), stream, headers));
      if (body.length > 0) this.#write(frame(FRAME.data, END_STREAM, stream, body));
      sent += 1;
    }
    if (sent > 0) this.#blocked = this.#blocked.slice(sent);
  }

  #write(bytes: Buffer): void {
    this.#out.push(bytes);
    if (this.#out.length > 1) return;
    setImmediate(() => {
      const out = this.#out;
      this.#out = [];
      if (!this.#closed) this.#socket.write(Buffer.concat(out));
    });
  }

  #take(bytes: Buffer): void {
    const all = this.#received.length === 0 ? bytes : Buffer.concat([this.#received, bytes]);
    let at = 0;
    while (all.length - at >= 9) {
      const length = all.readUIntBE(at, 3);
      if (all.length - at < 9 + length) break;
      const type = all[at + 3] ?? 0;
      const flags = all[at + 4] ?? 0;
      this.#handle({
        type,
        flags,
        stream: all.readUInt32BE(at + 5) & WINDOW_MAX,
        payload: all.subarray(at + 9, at + 9 + length),
      });
      at += 9 + length;
    }
    this.#received = all.subarray(at);
  }

  #handle({ type, flags, stream, payload }: { type: number; flags: number; stream: number; payload: Buffer }): void {
    const call = this.#calls.get(stream);
    if (type === FRAME.data) {
      call?.data.push(payload);
      this.#consumed += payload.length;
      if (this.#consumed > 2 ** 29) {
        this.#write(frame(FRAME.windowUpdate, 0, 0, uint32(this.#consumed)));
        this.#consumed = 0;
      }
    } else if (type === FRAME.headers && call !== undefined) {
      call.isGood ||= hasGoodStatus(payload);
    } else if (type === FRAME.settings && (flags & ACK) === 0) {
      this.#write(frame(FRAME.settings, ACK, 0, EMPTY));
    } else if (type === FRAME.ping && (flags & ACK) === 0) {
      this.#write(frame(FRAME.ping, ACK, 0, payload));
    } else if (type === FRAME.windowUpdate && stream === 0) {
      this.#window += payload.readUInt32BE(0);
      this.#sendBlocked();
    } else if (type === FRAME.goaway) {
      this.#end(new Error('the server said goodbye'));
    } else if (type === FRAME.reset) {
      this.#calls.delete(stream);
      call?.reject(new Error('the server broke the request off'));
    }
    if (call === undefined || (type !== FRAME.data && type !== FRAME.headers) || (flags & END_STREAM) === 0) return;
    this.#calls.delete(stream);
    const [first = EMPTY] = call.data;
    call.resolve({ isGood: call.isGood, body: call.data.length <= 1 ? first : Buffer.concat(call.data) });
  }

  #end(error: Error): void {
    if (this.#closed) return;
    this.#closed = error;
    this.#socket.destroy();
    for (const { reject } of this.#calls.values()) reject(error);
    this.#calls.clear();
  }
}

function headersOf(method: 'GET' | 'POST' | 'PATCH', path: string, body: Buffer): Header[] {
  const type = method === 'PATCH' ? 'application/merge-patch+json' : 'application/json';
  return [
    method === 'GET' ? 2 : method === 'POST' ? 3 : [2, method],
    7, // https
    [4, path],
    [19, 'application/json, */*'], // accept
    [58, 'bench/v1.36.0 (linux/amd64) kubernetes/0000000'], // user-agent
    [16, 'gzip'], // accept-encoding
    ...(body.length === 0
      ? []
      : ([
          [31, type],
          [28, String(body.length)],
        ] satisfies Header[])),
  ];
}

/** Encodes a header. Literals are neither indexed nor compressed, and must not exceed 126 bytes. */
function encoded(header: Header): Buffer {
  if (typeof header === 'number') return Buffer.from([0x80 | header]);
  const [name, value] = header;
  const text = (one: string): number[] => [one.length, ...Buffer.from(one)];
  const place = typeof name === 'string' ? [0, ...text(name)] : name < 15 ? [name] : [15, name - 15];
  return Buffer.from([...place, ...text(value)]);
}

/**
 * Checks for a 2xx status, which is the first header after any table size updates. 200, 204 and 206 are static table
 * indexes, and other statuses are literals that may be Huffman-coded.
 */
function hasGoodStatus(block: Buffer): boolean {
  const from = block.findIndex((byte) => (byte & 0xe0) !== 0x20);
  const [first = 0, length = 0, value = 0] = block.subarray(from, from + 3);
  if ((first & 0x80) !== 0) return first >= 0x88 && first <= 0x8a;
  return (length & 0x80) === 0 ? value === 0x32 : value >> 3 === 0b00010;
}

function uint32(value: number): Buffer {
  const bytes = Buffer.alloc(4);
  bytes.writeUInt32BE(value);
  return bytes;
}

function frame(type: number, flags: number, stream: number, payload: Buffer): Buffer {
  const bytes = Buffer.allocUnsafe(9 + payload.length);
  bytes.writeUIntBE(payload.length, 0, 3);
  bytes.writeUInt8(type, 3);
  bytes.writeUInt8(flags, 4);
  bytes.writeUInt32BE(stream, 5);
  bytes.set(payload, 9);
  return bytes;
}
