/** The messages between a node and its proxy, over the socket between them. */
import {
  boundedListCheck,
  boundedMapCheck,
  boundedStringCheck,
  type FieldChecks,
  isNonNegativeInteger,
  isPortNumber,
  isString,
  oneOfCheck,
} from '#src/base/shape.ts';
import type { AccessLogQuery } from './access-log-query.ts';
import type { RoutingTableChange } from './parts.ts';
import type { RoutingTable } from './route.ts';
import type { VisitOrder } from './visits/visits.ts';

/**
 * The time that requests, event streams and WebSockets get to finish when the proxy shuts down, as in ingress-nginx.
 * The ports are closed immediately, so that the next proxy can accept new clients meanwhile.
 */
export const INGRESS_PROXY_DRAIN_MS_MAX = 240_000;

/** The size at which the access log is rotated. */
export const ACCESS_LOG_BYTES_MAX = 64 * 1024 * 1024;

/** A tenth of a port's connections. An HTTP/2 request counts as one, too. */
export const INGRESS_CONNECTIONS_PER_CLIENT_DEFAULT = 2000;

/** The settings of a node for its proxy. */
export interface IngressProxySettings {
  /** The addresses for visitors. The proxy listens at them beside the node's own, and Ingresses show them instead of it. */
  addresses?: readonly string[];
  /** The sites' address. The proxy listens at it whether or not this machine holds it. */
  siteAddress?: string | undefined;
  /** The address ranges of load balancers whose PROXY header is trusted to name the client's address. */
  proxyProtocolFrom?: readonly string[];
  /** The address ranges of balancers and CDNs whose fields `X-Forwarded-*` are trusted. */
  forwardedFrom?: readonly string[];
  /** The most connections and HTTP/2 requests that one client address has in one worker. */
  connectionsPerClient?: number;
  /** Whether TLS 1.2 also offers ciphers without forward secrecy or AEAD. */
  legacyCiphers?: boolean;
  /** The number of single-threaded processes that accept clients on the same ports. */
  workers?: number;
  /** The folder in which uploads are buffered. The node sets it; `bytesMax` replaces the budget of each worker, for tests. */
  spool?: { folder: string; bytesMax?: number };
  /** For a local cluster: the ports on 127.0.0.1 that its nodes share, which forward to their Ingress ports. */
  localhost?: { http: number; https: number } | undefined;
}

/** The settings of a node for traffic from outside. */
export interface IngressSettings extends IngressProxySettings {
  /** The `NAMESPACE/NAME` of the Secret whose certificate is presented when no other matches. */
  defaultCertificate?: string;
  /** The value of `Strict-Transport-Security` for hosts with a certificate; '' sends none. */
  strictTransport?: string;
}

/** The default `Strict-Transport-Security` value, as ingress-nginx sends it. */
export const HSTS_HEADER_DEFAULT = 'max-age=31536000; includeSubDomains';

/** A question that a node asks its proxy. */
export type IngressProxyQuery =
  | { of: 'site-ports' }
  | { of: 'answers'; namespace: string }
  | ({ of: 'log' } & AccessLogQuery)
  | { of: 'visit'; order: VisitOrder };

/** The cluster's agents, each of which forwards the connections of many clients. See agents.ts. */
export interface IngressAgents {
  addresses: readonly string[];
  /** The hashes of the keys in their PROXY headers. */
  keyHashes?: readonly string[];
  /** The addresses of those that forward clients without naming them; by default, all. */
  hiding?: readonly string[];
}

/** What the proxies of a cluster share to recognize each other's requests. See process/access/login-signature.ts. */
export interface LoginSigningKey {
  /** A public mark of the cluster, which outlasts its keys. */
  cluster: string;
  secret: string;
}

export type MessageToIngressProxy =
  /** Tells the proxy to listen at this address. This message comes first. */
  | ({
      type: 'listen';
      host: string;
      logFile?: string;
      /**
       * If true, a table follows and the ports open only once it has arrived, because until then all sites would
       * respond with 404.
       */
      isTableNext?: boolean;
      /**
       * The socket path at which the proxy takes over the previous proxy's ports and offers its own. If it is absent,
       * the proxy exits with its node.
       */
      handoverPath?: string;
    } & IngressProxySettings)
  /**
   * A change to the current table, which is empty at first. The proxy responds with `used`. Requests in flight finish
   * under the old table.
   */
  | { type: 'change'; change: RoutingTableChange }
  /** A complete table that replaces the current one. */
  | { type: 'table'; table: RoutingTable }
  | { type: 'loginKey'; key: LoginSigningKey }
  | ({ type: 'agents' } & IngressAgents)
  /** The Pod ranges of the other nodes that the cluster does not hear. */
  | { type: 'silent'; ranges: readonly string[] }
  /** The proxy responds with a `reply` that has the same id. */
  | { type: 'query'; id: number; query: IngressProxyQuery }
  /** Tells the proxy to accept no new clients and to exit when all requests have been answered. */
  | { type: 'end' };

/** The listed addresses at which Ingresses are served, and why a port is not open at some, by address. */
export interface IngressAddressStates {
  open: string[];
  problems: Record<string, string>;
}

export type MessageFromIngressProxy =
  /** Sent before `listening` if addresses are listed, and at each change. The proxy keeps trying the ports that failed. */
  | ({ type: 'addresses' } & IngressAddressStates)
  /** The ports at which Ingresses are served. */
  | { type: 'listening'; http: number; https: number }
  /** All workers have applied the table that was sent last. */
  | { type: 'used' }
  /** The reason for each listener port that is not open, by port. The proxy keeps trying, and sends this message at each change. */
  | { type: 'listeners'; problems: Record<string, string> }
  | { type: 'log'; level: 'info' | 'warn' | 'error'; message: string }
  /** Uploads are streamed to their Pods, because the buffer is full or its disk fails. Repeated while that lasts. */
  | { type: 'unbuffered'; why: string }
  /** The problems of the last table's certificates, keyed by `SECRET` or `SECRET HOST`. */
  | { type: 'certificates'; problems: Record<string, string> }
  | { type: 'reply'; id: number; reply: unknown }
  /** Metrics in Prometheus' text format, sent every few seconds while there is traffic. */
  | { type: 'metrics'; text: string };

const REASONS = boundedMapCheck(isString, 100_000);

/** What the node accepts from its proxy, which may have been taken over. */
export const INGRESS_PROXY_MESSAGE_FIELDS: Readonly<Record<MessageFromIngressProxy['type'], FieldChecks>> = {
  addresses: { open: boundedListCheck(boundedStringCheck(100), 1000), problems: REASONS },
  listening: { http: isPortNumber, https: isPortNumber },
  used: {},
  listeners: { problems: REASONS },
  log: { level: oneOfCheck('info', 'warn', 'error'), message: isString },
  unbuffered: { why: isString },
  certificates: { problems: REASONS },
  // The sender of the query checks the reply.
  reply: { id: isNonNegativeInteger },
  metrics: { text: isString },
};
