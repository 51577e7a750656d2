/** The input for the table of Gateways, and the forms of what is reported about its parts. */
import type { ConfigMap, Secret } from '#src/api/objects/namespace.ts';
import type { Services } from '../pools.ts';
import type {
  BackendTlsPolicy,
  Gateway,
  GrpcRoute,
  HttpRoute,
  ListenerSet,
  ReferenceGrant,
  TcpRoute,
  TlsRoute,
  UdpRoute,
} from './objects.ts';

export interface GatewayFacts extends Services {
  /** The Gateways whose class belongs to this controller. */
  gateways: readonly Gateway[];
  httpRoutes: readonly HttpRoute[];
  grpcRoutes: readonly GrpcRoute[];
  tlsRoutes: readonly TlsRoute[];
  /** Absent where their definitions are. */
  listenerSets?: readonly ListenerSet[];
  tcpRoutes?: readonly TcpRoute[];
  udpRoutes?: readonly UdpRoute[];
  grants: readonly ReferenceGrant[];
  policies: readonly BackendTlsPolicy[];
  namespaceLabels: (namespace: string) => Record<string, string> | undefined;
  secret: (namespace: string, name: string) => Secret | undefined;
  /** Why the newest certificate in a Secret cannot be used; `secret` then has the last one that could. */
  spoiled?: (namespace: string, name: string) => string | undefined;
  configMap: (namespace: string, name: string) => ConfigMap | undefined;
  placeOf: (gateway: Gateway) => Place;
}

/** Where the proxies take the clients of a Gateway. */
export interface Place {
  /** Gateways without an address of their own share the ports of the nodes, and are told apart by host. */
  isShared: boolean;
  /** Returns the port of the proxies for a port that clients use; undefined if it is not known yet. */
  proxyPort: (port: number, protocol?: 'UDP') => number | undefined;
  /** Returns the reason why no proxy could open a port. */
  problemOf: (proxyPort: number) => string | undefined;
}

/** Why something is not as it was asked for: the reason and the message for a condition. */
export interface Refusal {
  reason: string;
  message: string;
}
