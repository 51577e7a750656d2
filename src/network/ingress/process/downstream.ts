/** The client of a request, over HTTP/1 or HTTP/2, and the request in flight. Each side signals backpressure to the other. */
import type { Field, HeadFields, Length } from '#src/network/ingress/head.ts';
import type { Handling } from '#src/network/ingress/route.ts';

export interface Request {
  method: string;
  /** The path and the query. */
  target: string;
  /** The host in lower case, without a port. */
  host: string;
  authority: string;
  fields: readonly Field[];
  underscored?: readonly Field[] | undefined;
  length: number | 'chunked';
  upgrade?: string | undefined;
  isHttp10?: boolean;
  isHttp2?: boolean;
  takesTrailers?: boolean;
}

export interface Answer {
  status: number;
  reason?: string;
  fields: HeadFields;
  length: Length;
  /** After this answer the connection is a tunnel for this protocol: bytes pass unchanged in both directions. */
  upgrade?: string | undefined;
  /** Trailers may follow the body. */
  mayHaveTrailers?: boolean;
}

export interface KnownClient {
  /** What the client was asked for: `id` of a ClientTrust. */
  trust: string;
  /** As in nginx: `SUCCESS`, `NONE`, or `FAILED:` and the reason. */
  verdict: string;
  subject: string;
  issuer: string;
  pem: string;
}

/** How a connection came to the proxy. */
export interface Origin {
  /** The client's address. A load balancer in front may have supplied it. */
  address: string;
  /** The port that the client used. A load balancer in front may have supplied it. */
  port: number;
  /** The port at which the proxy listens. */
  door: number;
  /** The proxy's own address of the connection. */
  localAddress: string;
  isSecure: boolean;
  /** The server name that the client sent in the TLS handshake, in lower case. */
  serverName?: string;
  /** Set if the client was asked for a certificate. */
  client?: KnownClient;
  /** Set if a load balancer's request headers name its client, and what that client requested. */
  forwarded?: Forwarded;
}

export interface Forwarded {
  /** The connection of the balancer itself. */
  connection: Origin;
  port: number | undefined;
  /** The host, with its port if that is unusual. */
  authority: string | undefined;
}

/** What was computed from the fields of a connection's last request. Clients repeat most fields, so it can often be reused. */
export interface Memo {
  fields?: readonly Field[];
  /** The parts of an access log line that depend on the fields. */
  logged?: { browser: string; trace: string };
  /** The fields for the Pod. */
  sent?: { handling: Handling; port: number; host: string; fields: HeadFields };
}

export interface Asker {
  readonly origin: Origin;
  readonly memo: Memo;
  begin(answer: Answer): void;
  /** Copies the bytes, since they are valid only during the call. Returns false if the caller must wait for the exchange's `drained`. */
  write(slice: Buffer): boolean;
  /** Sends what was written without waiting for more. Returns false as `write` does. */
  flush(): boolean;
  end(trailers?: readonly Field[]): void;
  /** Sends an informational answer, such as 103 with early hints. The answer itself follows. */
  inform(status: number, fields: HeadFields): void;
  /** Aborts an answer that has begun and cannot be finished, so that the client notices. */
  break(): void;
  /** Stops reading the client's body. */
  pause(): void;
  resume(): void;
  /** Tells a client that waits for `100 Continue` to send its body. */
  goOn(): void;
}

/** A request under way. */
export interface Exchange {
  body(slice: Buffer): void;
  bodyDone(trailers?: readonly Field[]): void;
  drained(): void;
  /** The client has disconnected, or has sent a body that cannot be read. */
  gone(): void;
}

/** Returns the memo of a connection, emptied if this request has other fields than the last one. */
export function memoFor({ memo }: Asker, { fields }: Request): Memo {
  if (memo.fields !== fields) {
    memo.fields = fields;
    delete memo.logged;
    delete memo.sent;
  }
  return memo;
}

export type Handle = (request: Request, asker: Asker) => Exchange;

export const field = (name: string, value: string): Field => ({ name, key: name.toLowerCase(), value });

export const valueOf = ({ fields }: Pick<Request, 'fields'>, name: string): string | undefined => {
  for (const one of fields) if (one.key === name) return one.value;
  return undefined;
};
