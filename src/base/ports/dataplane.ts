/**
 * The data plane port: Pod attachments, routes and Service rules. One owner per network namespace and cluster programs
 * it, while the other nodes stand by. Every call passes the desired state, and the driver applies only the difference.
 */
export interface DataplaneCapabilities {
  /**
   * The data plane's mode. `routed` uses its own veths and nftables (requires root); `userspace` uses proxies in this
   * process.
   */
  mode: 'routed' | 'userspace' | 'sim';
  /**
   * The data plane's limitations, as sentences for a node condition, such as which Service ports were moved to a high
   * port.
   */
  limits: string[];
  /** True if Pods can have IPv6 addresses in addition to IPv4. */
  ipv6: boolean;
  /** The subnets in which this machine can announce additional addresses; absent if unknown. */
  subnets?: string[];
  /** True if the machine's firewall forwards to its Pods only packets from the Pod range, as firewalld does. */
  needsPodSource?: boolean;
  /** The needed ports that the machine's firewall closes; absent if it blocks nothing. */
  closedPorts?: number[];
  /** True if the node responds to the test packets that the method `testRoutes` sends between machines. */
  answersSelfTest?: true;
  /** The public key of this machine's end of encrypted links; absent if it has none. */
  publicKey?: string;
  /** The UDP port on which this machine listens for encrypted packets. */
  wireguardPort?: number;
}

/** A TCP port at which other machines reach a node. */
export interface ServedPort {
  port: number;
  use: 'Ingress' | 'API' | 'other nodes';
  /** False while nothing depends on it, as on the API port while the cluster has one machine. */
  isNeeded: boolean;
}

export interface NodeNetwork {
  clusterId: string;
  /** This node's Pod range, and its own address in it (the first), at which API servers listen for Pods. */
  podCidr: string;
  nodeIp: string;
  /** The address at which other machines reach this host; absent if unknown. */
  hostIp?: string;
  /** Set in a local cluster: only this machine and its Pods may reach Pods and Services, at any of their addresses. */
  isLocal?: true;
  clusterPodCidr: string;
  serviceCidr: string;
  /**
   * The tunnel mode. With `always`, packets are encapsulated even between machines of one subnet, since a device
   * between them may drop Pod packets.
   */
  tunnel?: 'auto' | 'always' | 'wireguard';
  /** The UDP port on which this machine listens for encrypted packets; absent: 51820. */
  wireguardPort?: number;
  /** The IPv6 ranges. If absent, Pods and Services have IPv4 only. */
  ipv6?: { podCidr: string; nodeIp: string; clusterPodCidr: string; serviceCidr: string };
}

/** A route to the Pods of a node on another machine, for one IP family. */
export interface PodRoute {
  podCidr: string;
  /** The address of the other machine. */
  via: string;
  /** True if the route is tunnelled, because direct routes to that machine were found not to carry Pod packets. */
  isTunnelled?: true;
  /**
   * True if both machines also set up the alternative route (tunnelled if Pods use a direct route, and vice versa) for
   * a second test address, so that the network self-test can try it.
   */
  triesOtherWay?: true;
  /** The public key of the other machine, if traffic between machines is encrypted. */
  publicKey?: string;
  /** The UDP port on which that machine listens for encrypted packets; absent: 51820. */
  wireguardPort?: number;
}

export interface PodNetworkAttachment {
  podUid: string;
  ip: string;
  /** The Pod's IPv6 address. */
  ip6?: string;
  netnsPath: string;
}

export interface ServiceEndpoint {
  ip: string;
  port: number;
  node?: string;
  /** The location of the endpoint's Pod, if it runs on another machine. */
  away?: RemotePodRef;
}

export interface RemotePodRef {
  node: string;
  namespace: string;
  pod: string;
  uid: string;
}

/**
 * A connection to a port of a Pod, over the links between nodes. `read` resolves with undefined at the end, and rejects when the
 * connection broke.
 */
export interface RemotePodStream {
  write(chunk: Uint8Array): Promise<void>;
  end(): void;
  cancel(reason: string): void;
  read(): Promise<Uint8Array | undefined>;
  onClose(handle: () => void): void;
}

export type RemotePodDialer = (place: RemotePodRef, port: number) => Promise<RemotePodStream>;

export interface DataplaneServicePort {
  /** The Service port as namespace/name:port, for messages. */
  id: string;
  protocol: 'TCP' | 'UDP' | 'SCTP';
  /** The IP family of all addresses of this Service port; IPv4 if absent. */
  family?: 6;
  clusterIps: string[];
  port: number;
  nodePort?: number;
  /** Additional addresses that are served like the node port: externalIPs, and those assigned by a load balancer. */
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
  /**
   * The endpoints for clients outside the cluster with externalTrafficPolicy Local, which preserves their source
   * address.
   */
  outside?: ServiceEndpoint[];
  /** UDP only: endpoints that get no new clients, such as terminating ones, but keep serving their existing clients. */
  kept?: ServiceEndpoint[];
}

export interface ServicePortWarning {
  /** The id of a `DataplaneServicePort`. */
  id: string;
  /** `moved`: the port needs privileges, and answers at another number. `closed`: it does not answer. */
  kind: 'moved' | 'closed';
  message: string;
}

export type LoadBalancerHealthCheck = ServiceHealthCheck | NodeHealthCheck;

/** The health check of a cloud's load balancers, which reports at `port` whether this machine can forward to Services. */
export interface NodeHealthCheck {
  port: number;
  /** True if the Service rules are in place. */
  isHealthy: boolean;
  /** False if the node should get no new connections, for example because it is about to be removed. */
  isEligible: boolean;
}

/** The health check of one Service, which reports at `port` how many of its endpoints this machine has. */
export interface ServiceHealthCheck {
  port: number;
  namespace: string;
  name: string;
  endpoints: number;
}

/**
 * The peers with which a Pod may exchange packets. A direction without rules is open; a direction with an empty list is closed.
 */
export interface PodNetworkPolicy {
  ip: string;
  ingress?: readonly DataplanePolicyRule[];
  egress?: readonly DataplanePolicyRule[];
}

export interface DataplanePolicyRule {
  /** namespace/name of the NetworkPolicy. */
  policy: string;
  /** The allowed peers; any peer if absent. */
  peers?: { ips: readonly string[]; blocks: readonly { cidr: string; except: readonly string[] }[] };
  /**
   * The allowed ports of the receiving side; all if absent. An entry without numbers means all ports of its protocol.
   */
  ports?: readonly NetworkPolicyPortRange[];
}

export interface NetworkPolicyPortRange {
  protocol: 'TCP' | 'UDP' | 'SCTP';
  from?: number;
  to?: number;
}

/** The inputs, other than the Services, from which the process that owns the data plane builds its rules. */
export interface ServiceRuleContext {
  /** The Pod ranges of this machine's nodes. Each range gets a Service for the network self-test. */
  podCidrs: readonly string[];
  /** True if the cluster has NetworkPolicies, which a userspace proxy would bypass. */
  hasPolicies: boolean;
  /** The Pod ranges of other machines that have `needsPodSource`; absent: none. */
  needPodSource?: readonly string[];
}

export interface NetworkSelfTest {
  /** The address of the API's Service; absent if it does not exist. */
  service?: { ip: string; port: number } | undefined;
  /** A name that the DNS server at IP:PORT must resolve. If absent, DNS is not tested. */
  dns?: { server: string; name: string } | undefined;
}

export interface NetworkCheckResult {
  /** The test's result. `pending` means that it cannot run yet, and is retried soon. */
  result: 'passed' | 'failed' | 'pending' | 'not measured';
  /** A description of what was tried and what happened, or of why it was not tried. */
  detail: string;
}

export interface NetworkSelfTestResults {
  services: NetworkCheckResult;
  dns: NetworkCheckResult;
}

/** The test packets that came back from another machine: `none`, only `small` ones, or `full`-size ones too. */
export type PodRouteEchoResult = 'none' | 'small' | 'full';

export interface PodRouteTestResult {
  /** The result over the route that Pods use. */
  echo: PodRouteEchoResult;
  /** The result over the alternative route; absent unless the route has `triesOtherWay`. */
  otherWay?: PodRouteEchoResult;
  /** The size of a full IP packet on the route. */
  bytes: number;
}

export interface Dataplane {
  capabilities(): Promise<DataplaneCapabilities>;
  /**
   * Prepares the machine, and assigns it the node's address in the Pod range. Call it before `attachPod` and `acquire`.
   * Idempotent.
   */
  prepareNode(network: NodeNetwork): Promise<void>;
  /** Resolves when this process owns the data plane, after earlier owners have released their kernel locks. */
  acquire(): Promise<void>;
  owns(): boolean;
  /**
   * Adds a Service's address to this host, so that the node itself can listen there, as its DNS server does.
   * Idempotent.
   */
  claimAddress(ip: string): Promise<void>;
  /**
   * Keeps host ports away from port 53 of the node's own address, because Pods now use it as their resolver. Absent if
   * host ports never take that port. Idempotent.
   */
  reserveNodeDnsPort?(): Promise<void>;
  /**
   * Sets the dialer that carries connections to Pods of other machines over the links between nodes. Returns true if
   * those Pods are reachable only through this dialer.
   */
  useRemotePodDialer(dialer: RemotePodDialer): boolean;
  /** Connects a Pod to the network; each node does this for its own Pods. Idempotent. */
  attachPod(attachment: PodNetworkAttachment): Promise<void>;
  detachPod(podUid: string): Promise<void>;
  /**
   * Replaces all Service rules atomically; only the owner calls it. `nodeIps` are the addresses of this machine's
   * nodes, at which node ports are served too.
   */
  applyServices(
    services: DataplaneServicePort[],
    nodeIps?: readonly string[],
    around?: ServiceRuleContext,
  ): Promise<void>;
  /**
   * Tests a Service address and DNS over the network path that Pods use; each node calls it. Rejects if the test itself
   * cannot run.
   */
  selfTest(request: NetworkSelfTest): Promise<NetworkSelfTestResults>;
  /**
   * Reads whether the machine's own firewall blocks Pods or these ports. Undefined if there is nothing to say, as without
   * a firewall. Absent where the node cannot read its rules.
   */
  checkFirewall?(served: readonly ServedPort[]): Promise<NetworkCheckResult | undefined>;
  /**
   * Exchanges test packets between a Pod network on this machine and a Pod network at the end of each route, and
   * responds to such packets from then on. Each node calls it. The results are in the order of the routes. Absent where
   * Pods have no routes. Rejects if the test cannot run.
   */
  testRoutes?(routes: readonly PodRoute[]): Promise<PodRouteTestResult[]>;
  /**
   * Replaces the routes to the Pods of all other machines; only the owner calls it. It is cheap when nothing differs.
   */
  applyRoutes(routes: readonly PodRoute[]): Promise<void>;
  /**
   * Announces exactly these addresses on this machine's network. Call it again every 3 s, or the machine releases the
   * addresses. Only the data plane's owner calls it.
   */
  announce(ips: readonly string[]): Promise<void>;
  /** Absent where a node cannot hold further addresses. */
  siteAddress?: SiteAddressAnnouncer;
  /** Absent where a node cannot reset the connections of Pods. */
  resets?: ConnectionResets | undefined;
  /** Serve these health checks to load balancers; only the owner calls it. */
  applyHealthChecks(checks: readonly LoadBalancerHealthCheck[]): Promise<void>;
  /** Replace all policies for the Pods of this node. Each node calls it for its own Pods. */
  applyPolicies(policies: readonly PodNetworkPolicy[]): Promise<void>;
  /** The Service ports that the last `applyServices` could not open as they are. */
  servicePortWarnings?(): ServicePortWarning[];
  /** Calls `listener` when another program may have removed the rules, so that they are applied again at once. */
  onRulesRemoved?(listener: () => void): void;
  /** Calls `listener` when another program has changed the machine's packet rules, or removed the cluster's. */
  onFirewallChanged?(listener: () => void): void;
  /**
   * Releases ownership of the data plane and closes its listeners. The rules of a routed data plane remain for the next
   * owner.
   */
  release(): Promise<void>;
  /**
   * Removes everything that this cluster created (veths, tables, addresses). It is called on a clean `kontiki down`.
   */
  removeAll(): Promise<void>;
}

/** Ends TCP connections whose other end would never say that it is gone. Each node does so for its own Pods. */
export interface ConnectionResets {
  /** Resets the connections of this node's Pods and of its machine with a Pod range, also those through Services. */
  withRange(podCidr: string): Promise<void>;
  /** Resets the connections of a Pod of this node, which is about to lose its network. */
  ofPod(podUid: string): Promise<void>;
}

/** The ports that the Ingress proxy has open at the sites' address. */
export interface SiteAddressPorts {
  tcp: readonly number[];
  udp: readonly number[];
}

/** A program and its arguments. It comes from the node's settings, and never from an object of the API. */
export interface SiteAddressCommand {
  words: readonly string[];
  timeoutMs: number;
}

/** Brings the sites' address to this machine, on the local network or through a provider, and probes it on another. */
export interface SiteAddressAnnouncer {
  /**
   * Holds the address as `announce` does, and admits only these ports at it. The neighbours are told only with `isAttracting`.
   * Rejects if the address has no working link.
   */
  hold(address: { ip: string; ports: SiteAddressPorts; isAttracting: boolean }): Promise<void>;
  /** It is cheap when nothing is held. */
  release(): Promise<void>;
  /** Opens a TCP connection and closes it. An address that this machine has is `local`, and is not tried. */
  connect(this: void, to: { ip: string; port: number }, timeoutMs: number): Promise<'connected' | 'failed' | 'local'>;
  /** Whether another device on the address's link answers an ARP probe for it. False if this machine cannot ask. */
  isUsedByNeighbour(this: void, ip: string): Promise<boolean>;
  /** Whether the command's program exists, and is executable. */
  canRun(this: void, command: SiteAddressCommand): boolean;
  /** Runs the command once. It is killed with its children at its timeout, or by `signal`. Rejects unless it exits with 0. */
  route(
    this: void,
    command: SiteAddressCommand,
    to: { ip: string; nodeName: string },
    signal: AbortSignal,
  ): Promise<void>;
}
