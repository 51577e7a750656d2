/** The interfaces between the Ingress proxy and an HTTP/1 or HTTP/2 client: the request, the response, and backpressure. */
import type {
  HttpBodyLength,
  HttpHeaderField,
  HttpHeadParseError,
  OutgoingHeaderFields,
} from '#src/network/ingress/head.ts';
import type { RouteProxySettings } from '#src/network/ingress/route.ts';

export interface ProxyRequest {
  method: string;
  /** The path and the query. */
  target: string;
  /** The host in lower case, without a port. */
  host: string;
  authority: string;
  fields: readonly HttpHeaderField[];
  underscored?: readonly HttpHeaderField[] | undefined;
  length: number | 'chunked';
  upgrade?: string | undefined;
  isHttp10?: boolean;
  isHttp2?: boolean;
  takesTrailers?: boolean;
}

export interface ProxyResponseHead {
  status: number;
  reason?: string;
  fields: OutgoingHeaderFields;
  length: HttpBodyLength;
  /**
   * If set, the connection becomes a tunnel for this protocol after the response, and bytes pass unchanged in both
   * directions.
   */
  upgrade?: string | undefined;
  /** True if trailers may follow the body. */
  mayHaveTrailers?: boolean;
}

export interface ClientCertificateInfo {
  /** The `id` of the MutualTlsSettings under which the certificate was requested. */
  trust: string;
  /** The verification result, as in nginx: `SUCCESS`, `NONE`, or `FAILED:` and the reason. */
  verdict: string;
  subject: string;
  issuer: string;
  pem: string;
}

/** The addresses and TLS details of a client's connection to the proxy. */
export interface ConnectionOrigin {
  /** The client's address. A load balancer in front may have supplied it. */
  address: string;
  /** Set if the connection comes from an agent that has not named its client, so that `address` proves nothing. */
  isClientHidden?: true;
  /** The port that the client used. A load balancer in front may have supplied it. */
  port: number;
  /** The port at which the proxy listens. */
  listenPort: number;
  /** The proxy's local address on this connection. */
  localAddress: string;
  /** Set if `localAddress` is the sites' address. */
  isAtSiteAddress?: true;
  /** The address of the agent to which the client has connected, if it came through one. */
  agentAddress?: string;
  isSecure: boolean;
  /** The server name that the client sent in the TLS handshake, in lower case. */
  serverName?: string;
  /** The client's certificate details; set if a certificate was requested. */
  client?: ClientCertificateInfo;
  /** Set if a load balancer's request headers name the real client and what it requested. */
  forwarded?: ForwardedClientInfo;
}

export interface ForwardedClientInfo {
  /** The connection of the balancer itself. */
  connection: ConnectionOrigin;
  port: number | undefined;
  /** The host, with its port if that is not the default. */
  authority: string | undefined;
}

/**
 * Values computed from the fields of a connection's last request. Clients repeat most fields, so these can often be
 * reused.
 */
export interface RequestFieldMemo {
  fields?: readonly HttpHeaderField[];
  /** The parts of an access log line that depend on the fields. */
  logged?: { browser: string; trace: string };
  /** The fields that were built for the Pod. */
  sent?: { handling: RouteProxySettings; port: number; host: string; fields: OutgoingHeaderFields };
}

/** `cutBecause` is set if a part of the response was not sent. */
export type OnResponseSent = (cutBecause?: string) => void;

export interface DownstreamClient {
  readonly origin: ConnectionOrigin;
  readonly memo: RequestFieldMemo;
  /** When the client last accepted bytes that waited for it, on the coarse clock. */
  readonly progressMs: number;
  /** The bytes of the body that have arrived while the client is paused. */
  readonly unreadBytes: number;
  begin(answer: ProxyResponseHead): void;
  /**
   * Writes a slice of the response body, copying the bytes because they are valid only during the call. Returns false
   * if the caller must wait for the exchange's `drained`.
   */
  write(slice: Buffer): boolean;
  /** Sends what was written without waiting for more. Returns false as `write` does. */
  flush(): boolean;
  /** Ends the response. `onSent` is called once, when it has left the proxy or never will. */
  end(trailers?: readonly HttpHeaderField[], onSent?: OnResponseSent): void;
  /** Sends an informational response, such as 103 Early Hints. The final response follows. */
  inform(status: number, fields: OutgoingHeaderFields): void;
  /** Aborts a response that has begun and cannot be finished, so that the client notices. */
  break(): void;
  /** Stops reading the client's body. */
  pause(): void;
  resume(): void;
  /** Tells a client that waits for `100 Continue` to send its body. */
  goOn(): void;
  /** Set for a visit to one Pod: its affinity mark. */
  readonly sticky?: readonly string[] | undefined;
  /** Set for a visit of the cluster itself, which takes the outcome in place of the access log and the metrics. */
  takeOutcome?(outcome: { endpoint: string; why?: string }): void;
}

/** A request in flight. */
export interface ProxyExchange {
  body(slice: Buffer): void;
  bodyDone(trailers?: readonly HttpHeaderField[]): void;
  drained(): void;
  /** Called when the client has disconnected or has sent an unreadable body. */
  gone(): void;
}

/** Returns a connection's memo, cleared if this request has different fields than the previous one. */
export function requestFieldMemoFor({ memo }: DownstreamClient, { fields }: ProxyRequest): RequestFieldMemo {
  if (memo.fields !== fields) {
    memo.fields = fields;
    delete memo.logged;
    delete memo.sent;
  }
  return memo;
}

export type HandleProxyRequest = (request: ProxyRequest, downstream: DownstreamClient) => ProxyExchange;

/** Logs and counts a request or connection that was refused before its head was known. */
export type NoteRefusal = (origin: ConnectionOrigin, refusal: HttpHeadParseError) => void;

export const headerField = (name: string, value: string): HttpHeaderField => ({ name, key: name.toLowerCase(), value });

export const requestFieldValue = ({ fields }: Pick<ProxyRequest, 'fields'>, name: string): string | undefined => {
  for (const one of fields) if (one.key === name) return one.value;
  return undefined;
};
