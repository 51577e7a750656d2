/**
 * The port for HTTP servers and clients. TLS terminates in the driver, which passes on the verified client certificate.
 * Requests look the same whatever the HTTP version.
 */

export type HttpHeaders = Record<string, string>;

/** The separator between the values of a repeated impersonation header. No value can contain it. */
export const REPEATED_HEADER_SEPARATOR = '\n';

export interface HttpClientIdentity {
  commonName: string;
  organizations: string[];
  /** The certificate's expiry, in wall-clock time. */
  expiresMs?: number;
  /** Lower-case hex SHA-256 of the certificate's DER form. */
  fingerprint?: string;
}

/** The certificate that a server presents, and how it authenticates its clients. */
export interface HttpServerIdentity {
  certificatePem: string;
  privateKeyPem: string;
  /**
   * The CA certificates against which client certificates are verified, concatenated in PEM. A client certificate is
   * requested but optional.
   */
  clientAuthorityPem: string;
}

export interface HttpBodyLimits {
  bytesMax: number;
  timeoutMs: number;
  /**
   * A pause in reading the request body. Once `atBytes` have arrived, reading stops until `wait` has resolved, so that
   * the client holds back the rest. If `wait` rejects, so does the read. A driver that already holds the whole body may
   * ignore this.
   */
  pause?: { atBytes: number; wait: () => Promise<unknown> };
}

export interface HttpRequest {
  method: string;
  /** Path and query as sent, percent-encoded. */
  url: string;
  /**
   * The headers, keyed by lower-case name. The values of a repeated header are joined by a comma, and those of an
   * impersonation header by `REPEATED_HEADER_SEPARATOR`.
   */
  headers: HttpHeaders;
  /** The HTTP version: '1.1' or '2'. */
  httpVersion: string;
  remoteAddress: string;
  /** Present when a client certificate was verified against `clientAuthorityPem`. */
  client?: HttpClientIdentity;
  /** Reads the whole body. @throws HTTP_BODY_TOO_LARGE (413), HTTP_BODY_TIMEOUT (408), HTTP_ABORTED. */
  body(limits: HttpBodyLimits): Promise<Uint8Array>;
  /**
   * Streams the body in chunks at the reader's pace, as an alternative to `body`. Absent if the body has been read
   * already.
   * @throws HTTP_ABORTED.
   */
  parts?(): AsyncIterable<Uint8Array>;
}

export interface HttpResponse {
  /**
   * Sends the status and headers; call it once, before `write`. An array repeats a header. With `compress`, the driver
   * may gzip the body if the client accepts that, and then omits `content-length`.
   */
  head(status: number, headers: Record<string, string | string[]>, options?: { compress?: boolean }): void;
  /** Returns false when the client is slow: await `drained` before the next call. */
  write(chunk: Uint8Array): boolean;
  /**
   * Writes several chunks, which the driver concatenates itself so that a long response creates no garbage. If absent,
   * the caller joins them.
   */
  writeAll?(pieces: readonly Uint8Array[]): boolean;
  drained(): Promise<void>;
  /**
   * Returns the bytes that were accepted but not sent yet. A watch whose client does not read is closed when this
   * grows.
   */
  bufferedBytes(): number;
  end(chunk?: Uint8Array): void;
  /** Closes the connection abruptly (in HTTP/2, resets the stream). */
  abort(reason: string): void;
  readonly closed: boolean;
  /** Registers a handler that is called when the client has disconnected or the response has ended. */
  onClose(handle: () => void): void;
}

/** The raw connection after `Upgrade:`; the handler writes its own 101 response. */
export interface HttpUpgrade {
  request: HttpRequest;
  /** Complete a WebSocket handshake (RFC 6455). `protocol` is the chosen subprotocol. */
  acceptWebSocket(protocol: string | undefined): Promise<HttpWebSocket>;
  /** Responds with 101 and these headers, and hands over the byte stream (for SPDY). */
  acceptRaw(headers: HttpHeaders): RawStream;
  refuse(status: number, headers: HttpHeaders, body: Uint8Array): void;
}

export interface HttpWebSocket {
  send(message: Uint8Array, options?: { text?: boolean }): void;
  bufferedBytes(): number;
  onMessage(handle: (message: Uint8Array, isText: boolean) => void): void;
  onClose(handle: (code: number, reason: string) => void): void;
  /** Stops receiving messages for now, which applies backpressure to the client. */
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
  /** Stops reading for now. */
  pause(): void;
  resume(): void;
  end(): void;
}

/** An opaque handle for a new connection from which nothing has been read. Only drivers inspect it. */
export type AcceptedConnection = object;

/**
 * Helper processes that serve an HTTP server's connections, and forward to that server the requests that they do not
 * handle themselves.
 */
export interface HttpHelperProcesses {
  /** Offers a connection to the helper processes, and returns true if one accepts it. */
  take(connection: AcceptedConnection): boolean;
  /** The folder in which the helper processes find this server. Only the user who owns the folder can open it. */
  folder: string;
}

export interface HttpServer {
  /** The ports actually bound, in the order of `listen`. */
  readonly ports: number[];
  /**
   * Serves a connection that another process has accepted. Absent if this driver's connections cannot be handed over.
   */
  take?(connection: AcceptedConnection): void;
  /**
   * Switches to other certificates for new connections. Connections of clients that are no longer trusted are closed;
   * all other connections stay open.
   */
  renew(identity: HttpServerIdentity): void;
  /** Closes the connections of clients with this certificate, including all requests on them. */
  cut(fingerprint: string): void;
  /** Stops or resumes listening on the shared ports. Open requests go on, and HTTP/2 clients are told to reconnect. */
  share?(isOn: boolean): Promise<void>;
  /** Closes every open connection, and keeps accepting new ones. */
  cutAll(): void;
  /** Stops accepting connections, lets running requests finish for `graceMs`, and then closes them. */
  close(graceMs: number): Promise<void>;
}

export interface HttpServeOptions extends HttpServerIdentity {
  listen: { host: string; port: number; /** Several processes may share the port. */ shared?: boolean }[];
  handle: (request: HttpRequest, response: HttpResponse) => void;
  upgrade?: (upgrade: HttpUpgrade) => void;
  /** The helper processes. If absent, this process serves all connections itself. */
  helpers?: HttpHelperProcesses | undefined;
}

/**
 * Forwards requests from a helper process to the server that gave it their connections. The client's identity,
 * certificate and address are preserved.
 */
export interface HelperRequestForwarder {
  request(request: HttpRequest, response: HttpResponse): void;
  upgrade(upgrade: HttpUpgrade): void;
}

export interface HttpFetchOptions {
  method: string;
  /** The http:// or https:// URL to request. */
  url: string;
  /** The request headers. An array is sent as a repeated header. */
  headers?: Record<string, string | string[]>;
  body?: Uint8Array;
  /**
   * The only trusted CA. If absent, the server's certificate is not verified, as in probes, unless `systemAuthorities`
   * is set.
   */
  authorityPem?: string;
  /** If true, the CAs of the operating system or the runtime are trusted. */
  systemAuthorities?: boolean;
  /** The name that the certificate must have, where the URL holds an address. */
  serverName?: string;
  certificatePem?: string;
  privateKeyPem?: string;
  /**
   * True if the URL is untrusted, so that neither its address nor its host name may lead to this machine.
   * @throws HTTP_UNREACHABLE.
   */
  isOutside?: boolean;
  /** True if the URL names a node, Pod or Service of this cluster, so that the machine's HTTP proxy is never used. */
  isInCluster?: boolean;
  /**
   * True if the server may get the request twice. It can then use an idle connection from an earlier request, and is
   * sent again if the server has just closed that.
   */
  isRepeatable?: boolean;
  timeoutMs: number;
  /** If true, `timeoutMs` limits only the time in which no byte of either body moves, as a slow line needs. */
  timeoutRestartsOnProgress?: boolean;
  bodyBytesMax: number;
}

export interface HttpFetchResult {
  status: number;
  headers: HttpHeaders;
  body: Uint8Array;
}

export interface HttpOpenOptions extends Omit<
  HttpFetchOptions,
  'body' | 'bodyBytesMax' | 'isRepeatable' | 'timeoutRestartsOnProgress'
> {
  /** A streamed request body. It is sent with chunked encoding unless there is a `content-length` header. */
  body?: AsyncIterable<Uint8Array>;
}

/** A response whose body is streamed. */
export interface HttpStreamingResponse {
  status: number;
  headers: HttpHeaders;
  /** Reads the next chunk; undefined at the end. A slow reader slows the server down. @throws HTTP_UNREACHABLE. */
  read(): Promise<Uint8Array | undefined>;
  /** Closes the connection. Idempotent. */
  cancel(): void;
  /** The connection after the status 101, which has no body. It speaks another protocol from now on. */
  raw?: RawStream;
}

export interface Http {
  /** Starts an HTTP server. @throws HTTP_ADDRESS_IN_USE, which names the address and the remedy. */
  serve(options: HttpServeOptions): Promise<HttpServer>;
  /**
   * Sends a request and reads the whole response.
   * @throws HTTP_UNREACHABLE, HTTP_TIMEOUT, HTTP_CERTIFICATE, HTTP_BODY_TOO_LARGE.
   */
  fetch(options: HttpFetchOptions): Promise<HttpFetchResult>;
  /**
   * Sends a request, and resolves when the response headers arrive; `timeoutMs` applies only until then.
   * @throws those of `fetch`.
   */
  open(options: HttpOpenOptions): Promise<HttpStreamingResponse>;
}
