/**
 * The Http port of simulated nodes and clients. Requests and responses travel over the fabric, so latency, partitions
 * and crashes affect them just as they affect the links between nodes.
 * Not simulated: upgrades (exec, attach), plain HTTP, slow readers, streamed request bodies.
 * Imports: ports, base.
 */
import { KontikiError, isKontikiError } from '#src/base/errors.ts';
import { HttpRequestError } from '#src/base/http-errors.ts';
import type {
  Http,
  HttpClientIdentity,
  HttpFetchOptions,
  HttpFetchResult,
  HttpHeaders,
  HttpOpenOptions,
  HttpRequest,
  HttpResponse,
  HttpServeOptions,
  HttpServerIdentity,
  HttpStreamingResponse,
} from '#src/base/ports/http.ts';
import type { BindError, SimNetworkHost, SimTcpListener, SimTcpNetwork, SimTcpSocket } from './connection.ts';
import { describeSimCertificate, simKeyMatchesCertificate, verifySimCertificate } from './crypto.ts';
import type { SimNetwork } from './transport.ts';

const highWaterBytes = 256 * 1024;
const headBytes = 300;
const closePollMs = 10;

/** A request whose response arrives in chunks, as for a watch. */
export interface SimHttpStream {
  /** Ends the request. */
  cancel(): void;
}

export interface SimHttpStreamHandlers {
  onHead(status: number, headers: HttpHeaders): void;
  onChunk(chunk: Uint8Array): void;
  /** Called once at the end, with a fault if the response was cut off. Not called after `cancel`. */
  onEnd(fault: KontikiError | undefined): void;
}

export interface SimHttpClient extends Http {
  /** Starts a streaming request. `timeoutMs` applies only until the response headers arrive. */
  stream(options: Omit<HttpFetchOptions, 'bodyBytesMax'>, handlers: SimHttpStreamHandlers): SimHttpStream;
}

export interface SimHttp {
  /** Returns the Http port of a host that has joined the network (`network.of`). */
  of(name: string): SimHttpClient;
}

interface Hello {
  certificatePem: string | undefined;
  privateKeyPem: string | undefined;
}

type Message =
  | { type: 'request'; method: string; url: string; headers: HttpHeaders; body: Uint8Array }
  | { type: 'head'; status: number; headers: HttpHeaders }
  | { type: 'chunk'; chunk: Uint8Array }
  | { type: 'end' };

export function createSimHttp({ network }: { network: SimNetwork }): SimHttp {
  return {
    of(name) {
      const place = network.fabric.place(name);
      if (!place) throw new KontikiError('SIM_PLACE', `'${name}' has not entered the simulated network`, 'never');
      return new HttpAt(network.fabric, place);
    },
  };
}

class HttpAt implements SimHttpClient {
  readonly #fabric: SimTcpNetwork;
  readonly #place: SimNetworkHost;

  constructor(fabric: SimTcpNetwork, place: SimNetworkHost) {
    this.#fabric = fabric;
    this.#place = place;
  }

  serve(options: HttpServeOptions): ReturnType<Http['serve']> {
    const place = this.#place;
    const active = new Set<SimTcpSocket>();
    const listeners: SimTcpListener[] = [];
    let identity: HttpServerIdentity = options;
    const known = new Map<SimTcpSocket, { fingerprint: string; certificatePem: string }>();
    const cutIf = (isUnwanted: (one: { fingerprint: string; certificatePem: string }) => boolean): void => {
      for (const [end, one] of [...known]) if (isUnwanted(one)) end.close('the certificate is not trusted any more');
    };
    const accept: SimTcpListener['accept'] = (end, hello) => {
      const client = clientOf(hello as Hello, identity.clientAuthorityPem, place.clock.wallMs());
      const { certificatePem = '' } = hello as Hello;
      if (client?.fingerprint !== undefined) {
        for (const old of known.keys()) if (!place.ends.has(old)) known.delete(old);
        known.set(end, { fingerprint: client.fingerprint, certificatePem });
      }
      const remoteAddress = end.remote.name;
      end.onItem((item) => {
        const message = item as Message;
        if (message.type !== 'request') return;
        active.add(end);
        const response = responseOf(end, place, () => active.delete(end));
        const request = requestOf(message, client, remoteAddress);
        const announced = Number(request.headers['content-length'] ?? 0);
        const body: HttpRequest['body'] = (limits) =>
          announced > message.body.length && message.body.length <= limits.bytesMax
            ? missingBody(place, response, limits.timeoutMs)
            : request.body(limits);
        options.handle({ ...request, body }, response);
      });
      return { answer: identity.certificatePem };
    };
    for (const { host, port, shared } of options.listen) {
      const error = this.#fabric.unbindable.get(host);
      const wanted = { host, port, accept, ...(shared === undefined ? {} : { shared }) };
      const listener = error === undefined ? this.#fabric.listen(place, wanted) : undefined;
      if (!listener) {
        for (const one of listeners) one.close();
        return Promise.reject(listenError(`${host}:${port}`, error));
      }
      listeners.push(listener);
    }
    const close = async (graceMs: number): Promise<void> => {
      for (const listener of listeners) listener.close();
      const untilMs = place.clock.monotonicMs() + graceMs;
      while (active.size > 0 && place.clock.monotonicMs() < untilMs)
        await new Promise<void>((resolve) => void place.clock.after(closePollMs, resolve));
      for (const end of active) end.close('the connection broke');
    };
    return Promise.resolve({
      ports: listeners.map((listener) => listener.port),
      renew(next) {
        identity = next;
        const nowMs = place.clock.wallMs();
        cutIf(({ certificatePem }) => !verifySimCertificate(certificatePem, next.clientAuthorityPem, nowMs));
      },
      cut: (fingerprint) => cutIf((one) => one.fingerprint === fingerprint),
      cutAll() {
        for (const end of new Set([...active, ...known.keys()])) end.close('the connection broke');
      },
      close,
    });
  }

  fetch(options: HttpFetchOptions): Promise<HttpFetchResult> {
    return new Promise((resolve, reject) => {
      const chunks: Uint8Array[] = [];
      let size = 0;
      let head: { status: number; headers: HttpHeaders } | undefined;
      const timer = this.#place.clock.after(options.timeoutMs, () => {
        sent.cancel();
        reject(timeoutError(options));
      });
      const sent = this.stream(options, {
        onHead: (status, headers) => (head = { status, headers }),
        onChunk(chunk) {
          chunks.push(chunk);
          size += chunk.length;
          if (size <= options.bodyBytesMax) return;
          sent.cancel();
          timer.cancel();
          const message = `${options.url} answered more than ${options.bodyBytesMax} bytes`;
          reject(new KontikiError('HTTP_BODY_TOO_LARGE', message, 'never'));
        },
        onEnd(fault) {
          timer.cancel();
          if (fault || !head) reject(fault ?? broken(options.url, 'no answer'));
          else resolve({ ...head, body: joined(chunks, size) });
        },
      });
    });
  }

  async open({ body, ...options }: HttpOpenOptions): Promise<HttpStreamingResponse> {
    const sent: Uint8Array[] = [];
    for await (const part of body ?? []) sent.push(part);
    const whole =
      body === undefined
        ? {}
        : {
            body: joined(
              sent,
              sent.reduce((sum, part) => sum + part.length, 0),
            ),
          };
    return await new Promise((resolve, reject) => {
      const parts: Uint8Array[] = [];
      let ended: { fault: KontikiError | undefined } | undefined;
      let wake: () => void = () => undefined;
      const read = async (): Promise<Uint8Array | undefined> => {
        while (parts.length === 0 && ended === undefined) await new Promise<void>((next) => (wake = next));
        const part = parts.shift();
        if (part === undefined && ended?.fault) throw ended.fault;
        return part;
      };
      const stream = this.stream(
        { ...options, ...whole },
        {
          onHead: (status, headers) => resolve({ status, headers, read, cancel: () => stream.cancel() }),
          onChunk: (chunk) => {
            parts.push(chunk);
            wake();
          },
          onEnd: (fault) => {
            ended = { fault };
            reject(fault ?? broken(options.url, 'no answer')); // This rejection has no effect once the response headers have arrived.
            wake();
          },
        },
      );
    });
  }

  stream(options: Omit<HttpFetchOptions, 'bodyBytesMax'>, handlers: SimHttpStreamHandlers): SimHttpStream {
    let end: SimTcpSocket | undefined;
    let over = false;
    const finish = (fault: KontikiError | undefined): void => {
      if (over) return;
      over = true;
      timer.cancel();
      end?.close('done');
      handlers.onEnd(fault);
    };
    const timer = this.#place.clock.after(options.timeoutMs, () => finish(timeoutError(options)));
    this.#open(options).then(
      (opened) => {
        end = opened;
        if (over) {
          end.close('given up');
          return;
        }
        end.onItem((item) => {
          if (over) return;
          const message = item as Message;
          if (message.type === 'head') {
            timer.cancel();
            handlers.onHead(message.status, message.headers);
          } else if (message.type === 'chunk') handlers.onChunk(message.chunk);
          else if (message.type === 'end') finish(undefined);
        });
        end.onClose((reason) => {
          // Most connections close after the response, so avoid creating a KontikiError, which costs more than a whole
          // request.
          if (!over) finish(broken(options.url, reason));
        });
        const body = options.body ?? new Uint8Array();
        const { pathname, search, host } = new URL(options.url);
        const headers = {
          host,
          ...(options.body ? { 'content-length': String(body.length) } : {}),
          ...options.headers,
        };
        const message: Message = { type: 'request', method: options.method, url: pathname + search, headers, body };
        end.send(message, headBytes + body.length);
      },
      (fault: KontikiError) => finish(fault),
    );
    return {
      cancel() {
        if (over) return;
        over = true;
        timer.cancel();
        end?.close('the client went away');
      },
    };
  }

  async #open(options: Omit<HttpFetchOptions, 'bodyBytesMax'>): Promise<SimTcpSocket> {
    const { protocol, hostname, port } = new URL(options.url);
    if (protocol !== 'https:') throw broken(options.url, 'only https is simulated');
    const hello: Hello = { certificatePem: options.certificatePem, privateKeyPem: options.privateKeyPem };
    const call = { host: hostname, port: Number(port || 443), hello, timeoutMs: options.timeoutMs };
    const { end, answer } = await this.#fabric.connect(this.#place, call).catch((error: unknown) => {
      throw isKontikiError(error, 'FABRIC_TIMEOUT')
        ? timeoutError(options)
        : broken(options.url, (error as Error).message);
    });
    const { authorityPem } = options;
    if (authorityPem === undefined || this.#isTrusted(answer as string, authorityPem, hostname)) return end;
    end.close('not trusted');
    throw new HttpRequestError('HTTP_CERTIFICATE', { url: options.url, detail: 'the certificate is not trusted' });
  }

  #isTrusted(certificatePem: string, authorityPem: string, hostname: string): boolean {
    if (!verifySimCertificate(certificatePem, authorityPem, this.#place.clock.wallMs())) return false;
    const { dnsNames, ipAddresses } = describeSimCertificate(certificatePem);
    return dnsNames.includes(hostname) || ipAddresses.includes(hostname);
  }
}

function clientOf(hello: Hello, authorityPem: string, nowMs: number): HttpClientIdentity | undefined {
  const { certificatePem, privateKeyPem } = hello;
  if (certificatePem === undefined || privateKeyPem === undefined) return undefined;
  if (
    !verifySimCertificate(certificatePem, authorityPem, nowMs) ||
    !simKeyMatchesCertificate(certificatePem, privateKeyPem)
  )
    return undefined;
  const { commonName, organizations, fingerprint } = describeSimCertificate(certificatePem);
  return { commonName, organizations: [...organizations], fingerprint };
}

function requestOf(
  message: Message & { type: 'request' },
  client: HttpClientIdentity | undefined,
  remoteAddress: string,
): HttpRequest {
  const headers: HttpHeaders = Object.create(null) as HttpHeaders;
  for (const [name, value] of Object.entries(message.headers)) headers[name.toLowerCase()] = value;
  return {
    method: message.method,
    url: message.url,
    headers,
    httpVersion: '2',
    remoteAddress,
    ...(client ? { client } : {}),
    body: ({ bytesMax }) =>
      message.body.length <= bytesMax
        ? Promise.resolve(message.body)
        : Promise.reject(new KontikiError('HTTP_BODY_TOO_LARGE', `the body is larger than ${bytesMax} bytes`, 'never')),
  };
}

/** Rejects with a timeout, for a client that sent a shorter body than it announced. */
function missingBody({ clock }: SimNetworkHost, response: HttpResponse, timeoutMs: number): Promise<never> {
  return new Promise((_, reject) => {
    clock.after(timeoutMs, () =>
      reject(new KontikiError('HTTP_BODY_TIMEOUT', `the body did not arrive within ${timeoutMs} ms`, 'never')),
    );
    response.onClose(() =>
      reject(new KontikiError('HTTP_ABORTED', 'the client went away before the end of the body', 'never')),
    );
  });
}

function listenError(where: string, error: BindError | undefined): KontikiError {
  if (error !== undefined)
    return new KontikiError(
      // oxlint-disable-next-line kontiki/no-message-matching -- a member of a union, which the compiler checks
      error === 'no permission' ? 'HTTP_PERMISSION' : 'HTTP_ADDRESS_UNAVAILABLE',
      `${where}: ${error}`,
      'never',
    );
  const message = `${where} is in use by another process; stop it, or choose another port (--port)`;
  return new KontikiError('HTTP_ADDRESS_IN_USE', message, 'never');
}

function responseOf(end: SimTcpSocket, place: SimNetworkHost, forget: () => void): HttpResponse {
  let closed = false;
  let hasHead = false;
  const closers: (() => void)[] = [];
  let waiting: (() => void)[] = [];
  const over = (): void => {
    closed = true;
    forget();
    for (const resolve of waiting.splice(0)) resolve();
    for (const handle of closers.splice(0)) handle();
  };
  const isFull = (): boolean => end.bufferedBytes() >= highWaterBytes;
  end.onClose(over);
  end.onTaken(() => {
    if (waiting.length === 0 || isFull()) return;
    const ready = waiting;
    waiting = [];
    for (const resolve of ready) resolve();
  });
  return {
    get closed() {
      return closed;
    },
    head(status, headers) {
      if (closed || hasHead) return;
      hasHead = true;
      const message: Message = { type: 'head', status, headers: plainHeaders(headers) };
      end.send(message, headBytes);
    },
    write(chunk) {
      if (closed) return true;
      send(chunk);
      return !isFull();
    },
    drained: () => (closed || !isFull() ? Promise.resolve() : new Promise((resolve) => waiting.push(resolve))),
    bufferedBytes: () => end.bufferedBytes(),
    end(chunk) {
      if (closed) return;
      if (chunk && chunk.length > 0) send(chunk);
      const message: Message = { type: 'end' };
      end.send(message, 0);
      closed = true;
      // The client closes once it has read everything. On the server side the exchange ends one event-loop turn later.
      place.clock.soon(over);
    },
    abort(reason) {
      end.close(reason);
    },
    onClose(handle) {
      if (closed) handle();
      else closers.push(handle);
    },
  };

  function send(chunk: Uint8Array): void {
    const message: Message = { type: 'chunk', chunk: chunk.slice() };
    end.send(message, chunk.length);
  }
}

function plainHeaders(headers: Record<string, string | string[]>): HttpHeaders {
  const plain: HttpHeaders = {};
  for (const [name, value] of Object.entries(headers))
    plain[name.toLowerCase()] = Array.isArray(value) ? value.join(', ') : value;
  return plain;
}

function joined(chunks: Uint8Array[], size: number): Uint8Array {
  const body = new Uint8Array(size);
  let at = 0;
  for (const chunk of chunks) {
    body.set(chunk, at);
    at += chunk.length;
  }
  return body;
}

function broken(url: string, reason: string): KontikiError {
  return new HttpRequestError('HTTP_UNREACHABLE', { url, detail: reason });
}

function timeoutError({ url, timeoutMs }: { url: string; timeoutMs: number }): KontikiError {
  return new KontikiError('HTTP_TIMEOUT', `${url} did not answer within ${timeoutMs} ms`, 'later');
}
