/** The messages between a node and its proxy, over the socket between them. */
import type { Change } from './parts.ts';
import type { Table } from './route.ts';

/**
 * The time that requests, event streams and WebSockets have to finish when the proxy ends, as in ingress-nginx. The ports are closed at
 * once, so that the next proxy can take new clients meanwhile.
 */
export const END_MS_MAX = 240_000;

/** The settings of a node for its proxy. */
export interface ProxySettings {
  /** The address ranges of load balancers whose PROXY header is trusted to name the client's address. */
  proxyProtocolFrom?: readonly string[];
  /** The address ranges of balancers and CDNs whose fields `X-Forwarded-*` are trusted. */
  forwardedFrom?: readonly string[];
  /** The number of processes, with one thread each, that take clients at the same ports. */
  workers?: number;
  /** In a local cluster: the ports on 127.0.0.1 that its nodes share, and that lead to their ports for Ingresses. */
  localhost?: { http: number; https: number } | undefined;
}

/** The settings of a node for traffic from outside. */
export interface IngressSettings extends ProxySettings {
  /** `NAMESPACE/NAME` of the Secret whose certificate is shown where no other one fits. */
  defaultCertificate?: string;
  /** The value of `Strict-Transport-Security` for hosts with a certificate; '' sends none. */
  strictTransport?: string;
}

/** As ingress-nginx sends it. */
export const STRICT_TRANSPORT_DEFAULT = 'max-age=31536000; includeSubDomains';

export type ToProxy =
  /** The proxy is to listen at this address. This message comes first. */
  | ({
      type: 'listen';
      host: string;
      logFile?: string;
      /** The table follows, and the ports open when it is there: until then all sites would answer 404. */
      isTableNext?: boolean;
      /** Where it takes the ports of the proxy before it, and offers its own. Absent: it ends with its node. */
      handoverPath?: string;
    } & ProxySettings)
  /** What differs from the table so far, which is empty at first. It is answered by `used`; requests that are under way finish as they began. */
  | { type: 'change'; change: Change }
  /** A whole table in the place of the one so far. */
  | { type: 'table'; table: Table }
  /** The proxy is to take no new clients, and to end when all requests are answered. */
  | { type: 'end' };

export type FromProxy =
  /** The ports at which Ingresses are served. */
  | { type: 'listening'; http: number; https: number }
  /** All workers have the table that was sent last. */
  | { type: 'used' }
  /** The reason for each listener port that is not open, by port. The proxy keeps trying, and sends this message at each change. */
  | { type: 'listeners'; problems: Record<string, string> }
  | { type: 'log'; level: 'info' | 'warn' | 'error'; message: string }
  /** The problem of each certificate that has one, by Secret; for the last table. */
  | { type: 'certificates'; problems: Record<string, string> }
  /** Metrics in Prometheus' text format, sent every few seconds while there is traffic. */
  | { type: 'metrics'; text: string };
