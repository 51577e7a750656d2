/**
 * Packets: Pod attachments, routes and Service rules. One owner per network namespace and
 * cluster programs it; the others stand by. Everything is desired state: the
 * driver compares and changes only the difference.
 */
export interface DataplaneCapabilities {
  /** routed: own veths and nftables (root). userspace: proxies in this process. */
  mode: 'routed' | 'userspace' | 'sim';
  /** Sentences for a node condition, e.g. which Service ports moved to a high port. */
  limits: string[];
  /** Pods can have IPv6 addresses in addition to IPv4. */
  ipv6: boolean;
  /** Networks in which this machine can answer for further addresses; absent: not known. */
  subnets?: string[];
  /** The machine's firewall forwards to its Pods only what comes from the range of Pods, as firewalld does. */
  needsPodSource?: boolean;
  /** The node answers the packets of `cross`. */
  answersSelfTest?: true;
  /** The key of this machine's end of encrypted links; absent if it has none. */
  publicKey?: string;
  /** The UDP port on which this machine listens for encrypted packets. */
  wireguardPort?: number;
}

export interface NodeNetwork {
  clusterId: string;
  /** This node's range and its own address in it (the first); API servers listen there for Pods. */
  podCidr: string;
  nodeIp: string;
  /** The address at which other machines reach this host; absent: not known. */
  hostIp?: string;
  clusterPodCidr: string;
  serviceCidr: string;
  /** `always`: packets are also wrapped between machines of one subnet, since a device between them may drop packets of Pods. */
  tunnel?: 'auto' | 'always' | 'wireguard';
  /** The UDP port on which this machine listens for encrypted packets; absent: 51820. */
  wireguardPort?: number;
  /** The ranges of the second family; absent: Pods and Services have IPv4 only. */
  ipv6?: { podCidr: string; nodeIp: string; clusterPodCidr: string; serviceCidr: string };
}

/** The Pods of a node on another machine, of one family. */
export interface PodRoute {
  podCidr: string;
  /** The address of that machine. */
  via: string;
  /** Direct routes to that machine were found not to carry the packets of Pods. */
  isTunnelled?: true;
  /** Both machines route the self-test's second address the other way: tunnelled in place of direct, or the reverse. */
  triesOtherWay?: true;
  /** The key of that machine, where packets between machines are encrypted. */
  publicKey?: string;
  /** The UDP port on which that machine listens for encrypted packets; absent: 51820. */
  wireguardPort?: number;
}

export interface PodAttachment {
  podUid: string;
  ip: string;
  /** The Pod's address of the second family. */
  ip6?: string;
  netnsPath: string;
}

export interface ServiceEndpoint {
  ip: string;
  port: number;
  node?: string;
  /** The Pod, if it runs on another machine. */
  away?: PodPlace;
}

export interface PodPlace {
  node: string;
  namespace: string;
  pod: string;
  uid: string;
}

/**
 * A connection to a port of a Pod, over the links between nodes. `read` resolves with undefined at the end, and rejects when the
 * connection broke.
 */
export interface CarriedStream {
  write(chunk: Uint8Array): Promise<void>;
  end(): void;
  cancel(reason: string): void;
  read(): Promise<Uint8Array | undefined>;
  onClose(handle: () => void): void;
}

export type Carrier = (place: PodPlace, port: number) => Promise<CarriedStream>;

export interface ServicePort {
  /** namespace/name:port, for messages. */
  id: string;
  protocol: 'TCP' | 'UDP' | 'SCTP';
  /** The family of all addresses below; absent: IPv4. */
  family?: 6;
  clusterIps: string[];
  port: number;
  nodePort?: number;
  /** Further addresses, served like the node port: externalIPs, and the addresses that a load balancer gave. */
  externalIps?: string[];
  /** The addresses among `externalIps` that only clients of these IPv4 ranges may use. */
  restricted?: { ips: string[]; ranges: string[] };
  sessionAffinity: boolean;
  /** The time after its last connection for which a client returns to the same endpoint; absent: 3 hours. */
  affinitySeconds?: number;
  endpoints: ServiceEndpoint[];
  /**
   * The endpoints of the ClusterIPs with internalTrafficPolicy Local: for clients on this host, and for the Pods of each node.
   */
  internal?: { host: ServiceEndpoint[]; pods: { podCidr: string; endpoints: ServiceEndpoint[] }[] };
  /** externalTrafficPolicy Local: the endpoints for clients outside of the cluster, which keep their address. */
  outside?: ServiceEndpoint[];
  /** UDP only: endpoints that get no new clients, such as terminating ones, but keep serving their existing clients. */
  kept?: ServiceEndpoint[];
}

/** A health check of a load balancer: at `port` it asks how many endpoints of a Service this machine has. */
export interface HealthCheck {
  port: number;
  namespace: string;
  name: string;
  endpoints: number;
}

/**
 * The peers with which a Pod may exchange packets. A direction without rules is open; a direction with an empty list is closed.
 */
export interface PodPolicy {
  ip: string;
  ingress?: readonly PolicyRule[];
  egress?: readonly PolicyRule[];
}

export interface PolicyRule {
  /** namespace/name of the NetworkPolicy. */
  policy: string;
  /** The other side; absent: any. */
  peers?: { ips: readonly string[]; blocks: readonly { cidr: string; except: readonly string[] }[] };
  /** Ports of the receiving side; absent: all. A port without numbers means all ports of its protocol. */
  ports?: readonly PolicyPort[];
}

export interface PolicyPort {
  protocol: 'TCP' | 'UDP' | 'SCTP';
  from?: number;
  to?: number;
}

/** The data plane owner's inputs other than the Services. */
export interface ServiceSurroundings {
  /** The ranges of this machine's nodes; each gets a Service for its self-test. */
  podCidrs: readonly string[];
  /** The cluster has NetworkPolicies, which a proxy in userspace would bypass. */
  hasPolicies: boolean;
  /** The Pod ranges of other machines that have `needsPodSource`; absent: none. */
  needPodSource?: readonly string[];
}

export interface NetworkTest {
  /** The Service of the API; absent if it does not exist. */
  service?: { ip: string; port: number } | undefined;
  /** A name that the server at IP:PORT must resolve; absent: DNS is not tested. */
  dns?: { server: string; name: string } | undefined;
}

export interface TestResult {
  /** `pending`: it cannot run yet, and is tried again soon. */
  result: 'passed' | 'failed' | 'pending' | 'not measured';
  /** What was tried and what happened, or why it was not tried. */
  detail: string;
}

export interface NetworkTestResults {
  services: TestResult;
  dns: TestResult;
}

/** The packets that came back from another machine: `small` ones only, or `full`-size ones too. */
export type Echo = 'none' | 'small' | 'full';

export interface Crossing {
  /** Over the route that Pods use. */
  echo: Echo;
  /** Absent unless the route has `triesOtherWay`. */
  otherWay?: Echo;
  /** The size of a full IP packet on the route. */
  bytes: number;
}

export interface Dataplane {
  capabilities(): Promise<DataplaneCapabilities>;
  /**
   * Prepares the machine, and gives it the node's address among its Pods. Call it before `attachPod` and `acquire`. Idempotent.
   */
  prepareNode(network: NodeNetwork): Promise<void>;
  /** Resolves when this process owns the data plane; earlier owners' kernel locks are awaited. */
  acquire(): Promise<void>;
  owns(): boolean;
  /** Makes the address of a Service one of this host's, so that the node itself can listen there, as its DNS does. Idempotent. */
  claimAddress(ip: string): Promise<void>;
  /** Returns true if Pods of other machines are reached only through `carrier`. */
  useCarrier(carrier: Carrier): boolean;
  /** Connects a Pod to the network; each node does this for its own Pods. Idempotent. */
  attachPod(attachment: PodAttachment): Promise<void>;
  detachPod(podUid: string): Promise<void>;
  /**
   * Replaces all Service rules atomically; only the owner calls it. `nodeIps`: the addresses of this machine's nodes, at which
   * node ports answer, too.
   */
  applyServices(services: ServicePort[], nodeIps?: readonly string[], around?: ServiceSurroundings): Promise<void>;
  /** Tries a Service address and DNS by the path that Pods use; each node calls it. Rejects when the test itself cannot run. */
  selfTest(request: NetworkTest): Promise<NetworkTestResults>;
  /**
   * Exchanges packets between a Pod's network here and one at the end of each route, and from then on answers such packets. Each
   * node calls it. The results are in the order of the routes. Absent where Pods have no routes. Rejects when the test cannot run.
   */
  cross?(routes: readonly PodRoute[]): Promise<Crossing[]>;
  /** Routes to the Pods of all other machines, in place of all earlier ones; only the owner calls it. Cheap when nothing differs. */
  applyRoutes(routes: readonly PodRoute[]): Promise<void>;
  /**
   * Answers for these addresses in the network of this machine, and for no earlier ones. Call it again every 3 s: a machine that
   * falls silent gives the addresses up. Only the owner calls it.
   */
  announce(ips: readonly string[]): Promise<void>;
  /** Serve these health checks to load balancers; only the owner calls it. */
  applyHealthChecks(checks: readonly HealthCheck[]): Promise<void>;
  /** Replace all policies for the Pods of this node. Each node calls it for its own Pods. */
  applyPolicies(policies: readonly PodPolicy[]): Promise<void>;
  /** Give up ownership and listeners; rules of a routed data plane stay for the next owner. */
  release(): Promise<void>;
  /** Remove what this cluster made (veths, tables, addresses); on a clean `down`. */
  removeAll(): Promise<void>;
}

/** What the real drivers can fail with, as `operation CODE`. test/base/ports/failures.test.ts holds drivers and simulator to it. */
export const DATAPLANE_FAILURES = [
  'prepareNode DATAPLANE_SYSCTL',
  'acquire DATAPLANE_LOCK',
  'acquire DATAPLANE_RELEASED',
  'attachPod DATAPLANE_NAMESPACE',
  'applyServices DATAPLANE_COMMAND',
  'cross DATAPLANE_ATTACH',
] as const;
