/**
 * HTTP server and client. TLS ends in the driver, which hands on the verified client
 * certificate. One request is one HttpExchange, whatever the HTTP version.
 */

export type HttpHeaders = Record<string, string>;

/** Separates the values of a repeated header of impersonation; no value contains it. */
export const REPEATED = '\n';

export interface HttpClientIdentity {
  commonName: string;
  organizations: string[];
  /** The end of the certificate's validity, wall clock. */
  expiresMs?: number;
  /** Lower-case hex SHA-256 of the certificate's DER form. */
  fingerprint?: string;
}

/** The certificate that a server presents, and how it authenticates its clients. */
export interface HttpServerIdentity {
  certificatePem: string;
  privateKeyPem: string;
  /**
   * The authorities against which client certificates are verified, one after the other in PEM. Certificates are asked for, and
   * optional.
   */
  clientAuthorityPem: string;
}

export interface HttpBodyLimits {
  bytesMax: number;
  timeoutMs: number;
  /**
   * Once `atBytes` have arrived, reading stops until `wait` has resolved, so that the rest stays with the client. If `wait` rejects, so
   * does the read. A driver that already holds the whole body may ignore this.
   */
  pause?: { atBytes: number; wait: () => Promise<unknown> };
}

export interface HttpRequest {
  method: string;
  /** Path and query as sent, percent-encoded. */
  url: string;
  /** By their names in lower case. The values of a repeated header are joined by a comma; those of impersonation by REPEATED. */
  headers: HttpHeaders;
  /** '1.1' or '2'. */
  httpVersion: string;
  remoteAddress: string;
  /** Present when a client certificate was verified against `clientAuthorityPem`. */
  client?: HttpClientIdentity;
  /** Reads the whole body. Faults: HTTP_BODY_TOO_LARGE (413), HTTP_BODY_TIMEOUT (408), HTTP_ABORTED. */
  body(limits: HttpBodyLimits): Promise<Uint8Array>;
  /**
   * The body in parts, as fast as they are taken, instead of `body`. Absent: the body has been read already. Faults:
   * HTTP_ABORTED.
   */
  parts?(): AsyncIterable<Uint8Array>;
}

export interface HttpResponse {
  /**
   * Sends the head; call it once, before `write`. An array repeats a header. `compress`: the driver may send the body as gzip
   * when the client accepts it; `content-length` is then left out.
   */
  head(status: number, headers: Record<string, string | string[]>, options?: { compress?: boolean }): void;
  /** Returns false when the client is slow: await `drained` before the next call. */
  write(chunk: Uint8Array): boolean;
  /** Writes pieces that the driver copies together, so that a long answer leaves no garbage. Absent: the caller joins them. */
  writeAll?(pieces: readonly Uint8Array[]): boolean;
  drained(): Promise<void>;
  /** Bytes that were accepted and not sent yet. A watch whose client does not read is cut when this grows. */
  bufferedBytes(): number;
  end(chunk?: Uint8Array): void;
  /** Cut the connection (HTTP/2: reset the stream). */
  abort(reason: string): void;
  readonly closed: boolean;
  /** Called when the client has gone away or the response has ended. */
  onClose(handle: () => void): void;
}

/** The raw connection after `Upgrade:`; the handler writes its own 101 response. */
export interface HttpUpgrade {
  request: HttpRequest;
  /** Complete a WebSocket handshake (RFC 6455). `protocol` is the chosen subprotocol. */
  acceptWebSocket(protocol: string | undefined): Promise<HttpWebSocket>;
  /** Answer 101 with these headers and hand over the byte stream (SPDY). */
  acceptRaw(headers: HttpHeaders): RawStream;
  refuse(status: number, headers: HttpHeaders, body: Uint8Array): void;
}

export interface HttpWebSocket {
  send(message: Uint8Array, options?: { text?: boolean }): void;
  bufferedBytes(): number;
  onMessage(handle: (message: Uint8Array, isText: boolean) => void): void;
  onClose(handle: (code: number, reason: string) => void): void;
  /** Takes no more messages for now: the client is slowed down by its own connection. */
  pause(): void;
  resume(): void;
  close(code: number, reason: string): void;
}

export interface RawStream {
  write(chunk: Uint8Array): boolean;
  drained(): Promise<void>;
  onData(handle: (chunk: Uint8Array) => void): void;
  onEnd(handle: () => void): void;
  onClose(handle: () => void): void;
  /** Read no more for now. */
  pause(): void;
  resume(): void;
  end(): void;
}

/** A new connection, of which nothing has been read. Only drivers look into it. */
export type Connection = object;

/** Helper processes that accept a server's connections and forward to it the requests that they do not answer. */
export interface HttpHelpers {
  /** Returns whether one of them takes this connection. */
  take(connection: Connection): boolean;
  /** Where they find this server: a folder that only its owner can open. */
  folder: string;
}

export interface HttpServer {
  /** The ports really bound, in the order of `listen`. */
  readonly ports: number[];
  /** Serves a connection that another process has accepted. Absent: this driver has no connections that could be given away. */
  take?(connection: Connection): void;
  /** Uses other certificates from the next connection on. Connections of clients that are no longer trusted are cut; others continue. */
  renew(identity: HttpServerIdentity): void;
  /** Cuts the connections of clients with this certificate, with all that runs on them. */
  cut(fingerprint: string): void;
  /** Stop accepting, let running requests finish for `graceMs`, then cut them. */
  close(graceMs: number): Promise<void>;
}

export interface HttpServeOptions extends HttpServerIdentity {
  listen: { host: string; port: number; /** Several processes may share the port. */ shared?: boolean }[];
  handle: (request: HttpRequest, response: HttpResponse) => void;
  upgrade?: (upgrade: HttpUpgrade) => void;
  /** Absent: this process serves all connections itself. */
  helpers?: HttpHelpers | undefined;
}

/** The way of a helper to the server that has given it connections. Client, certificate and address stay those of the request. */
export interface Passage {
  request(request: HttpRequest, response: HttpResponse): void;
  upgrade(upgrade: HttpUpgrade): void;
}

export interface HttpFetchOptions {
  method: string;
  /** http:// or https:// */
  url: string;
  /** An array is sent as repeated headers. */
  headers?: Record<string, string | string[]>;
  body?: Uint8Array;
  /**
   * The only authority that is trusted. Absent: the server's certificate is not verified, as in probes, unless
   * `systemAuthorities` says so.
   */
  authorityPem?: string;
  /** Trust the authorities of the operating system or of the runtime. */
  systemAuthorities?: boolean;
  /** The name that the certificate must have, where the URL holds an address. */
  serverName?: string;
  certificatePem?: string;
  privateKeyPem?: string;
  /** The URL is from a stranger: it must not lead to this machine, by its address or by its name. Faults: HTTP_UNREACHABLE. */
  isOutside?: boolean;
  /** The URL names a node, a Pod or a Service of this cluster: the machine's proxy is not used, whatever the address. */
  isInCluster?: boolean;
  timeoutMs: number;
  bodyBytesMax: number;
}

export interface HttpFetchResult {
  status: number;
  headers: HttpHeaders;
  body: Uint8Array;
}

export interface HttpOpenOptions extends Omit<HttpFetchOptions, 'body' | 'bodyBytesMax'> {
  /** A body that is sent as it comes, in chunks unless there is a header `content-length`. */
  body?: AsyncIterable<Uint8Array>;
}

/** An answer whose body is read in parts. */
export interface HttpAnswer {
  status: number;
  headers: HttpHeaders;
  /** The next part, undefined at the end. A slow reader slows the server down. Faults: HTTP_UNREACHABLE. */
  read(): Promise<Uint8Array | undefined>;
  /** Cut the connection. Idempotent. */
  cancel(): void;
  /** The connection after the status 101, which has no body. It speaks another protocol from now on. */
  raw?: RawStream;
}

export interface Http {
  /** Faults: HTTP_ADDRESS_IN_USE names the address and what to change. */
  serve(options: HttpServeOptions): Promise<HttpServer>;
  /** Faults: HTTP_UNREACHABLE, HTTP_TIMEOUT, HTTP_CERTIFICATE, HTTP_BODY_TOO_LARGE. */
  fetch(options: HttpFetchOptions): Promise<HttpFetchResult>;
  /** Resolves with the head, for which `timeoutMs` counts. Faults: those of `fetch`. */
  open(options: HttpOpenOptions): Promise<HttpAnswer>;
}

/** What the real driver can fail with, as `operation CODE`. test/base/ports/failures.test.ts holds driver and simulator to it. */
export const HTTP_FAILURES = [
  'serve HTTP_ADDRESS_IN_USE',
  'serve HTTP_ADDRESS_UNAVAILABLE',
  'serve HTTP_PERMISSION',
  'fetch HTTP_UNREACHABLE',
  'fetch HTTP_TIMEOUT',
  'fetch HTTP_CERTIFICATE',
  'fetch HTTP_BODY_TOO_LARGE',
  'body HTTP_BODY_TOO_LARGE',
  'body HTTP_BODY_TIMEOUT',
  'body HTTP_ABORTED',
] as const;
