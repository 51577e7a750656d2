/**
 * Connects a node to its cluster's federation. src/federation is loaded lazily, when the cluster belongs to a
 * federation or a request needs it. Until then this file uses only the names that it imports below, and reads one store
 * key when this node becomes the leader.
 */
import { NODES, PODS } from '#src/api/resources.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { FederationCoordinator } from '#src/federation/coordinator.ts';
import {
  FEDERATION_LINK_STREAM,
  FEDERATION_SNI_SUFFIX,
  RELAY_CERTIFICATE_REFUSAL,
  RELAY_COMMON_NAME,
} from '#src/federation/links/names.ts';
import type { ForwardedLinkHeader } from '#src/federation/links/relay.ts';
import type { ClusterCapacity, ClusterName, ClusterResourceTotals } from '#src/federation/shared-records.ts';
import type { CauseChainExplanation } from '#src/health/why/read-objects.ts';
import type { NodeHttpRoute } from '#src/server/apiserver/route.ts';
import type { RemoteClusterProxy } from '#src/server/apiserver/far-clusters.ts';
import type { Identity } from '#src/client/client.ts';
import { computeNodeCapacityUsage } from '#src/dashboard/overview.ts';
import { allClusterKeys, keyringForStoreState } from '#src/cluster/own-key.ts';
import type { Federation, FederationComponent } from '#src/federation/federation.ts';
import { remoteUserName, remoteUsersGroupName } from '#src/federation/identities.ts';
import { FEDERATION_SELF_KEY } from '#src/federation/own-records.ts';
import { createLoop, type PeriodicLoop } from '#src/base/loop.ts';
import type { LinkKind, SharedPortServers, TransportLink } from '#src/base/ports/transport.ts';
import { nodeApiAddressOf } from '#src/network/node-facts.ts';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import type { RemoteClusterFlow, TracedServicePort } from './federation-reach.ts';
import type { FederationProxy } from './federation-proxy.ts';
import type { NodeFederatedServices } from './federation-services.ts';
import type { ServerContext } from '../shared-parts.ts';
import { defineClusterRoute, readAnonymousJsonBody, readJsonRequestBody } from '../routes/cluster-route.ts';
import { formatKontikiVersion } from '../version.ts';
import type { WhyCommandService, WhyCommandTarget } from '../routes/why.ts';

const ROUTE = '/cluster/v1/federation';
const CALL = 'federation.call';
/** How often a node checks whether its cluster has joined a federation. */
const MEMBER_POLL_MS = 10_000;
const WHY = 'why';
const REACH = 'reach';
const WHY_TIMEOUT_MS = 3000;
const CALL_TIMEOUT_MS = 60_000;
/** The maximum number of node addresses at which other clusters try to reach this one. */
const ADDRESSES_MAX = 5;

/** Adds the node's federation component to a context type. */
export type WithFederation<T> = T & { federation: NodeFederation };

export class NodeFederation {
  /** Links from other clusters arrive at the nodes' peer port. */
  readonly sharedPortServers: SharedPortServers = {
    suffix: FEDERATION_SNI_SUFFIX,
    identityFor: async (serverName) => await (await this.#coordinator())?.identityFor(serverName),
    accept: (link, kind, serverName) => {
      // This is checked here, because a link that is passed on to the leader loses its certificate.
      if (link.peer.commonName === RELAY_COMMON_NAME) link.close(RELAY_CERTIFICATE_REFUSAL);
      else void this.#accept(link, kind, serverName);
    },
  };
  #context: ServerContext | undefined;
  #loaded: Promise<FederationCoordinator> | undefined;
  #term: number | undefined;
  #unsubscribe: (() => void) | undefined;
  #federation: Federation | undefined;
  #explain: WhyCommandService['explain'] | undefined;
  /** Traces a connection in other clusters; undefined until the federation is running. */
  #reach: ((asked: TracedServicePort) => Promise<RemoteClusterFlow[]>) | undefined;
  #services: Promise<NodeFederatedServices> | undefined;
  #proxy: Promise<FederationProxy> | undefined;
  #looking: PeriodicLoop | undefined;

  /** The federation, while this node leads its cluster. */
  get current(): Federation | undefined {
    return this.#federation;
  }

  explainWith(explain: WhyCommandService['explain']): void {
    this.#explain = explain;
  }

  /**
   * Returns another cluster's `kontiki why` explanation of its copy of an object; undefined if `cluster` is this
   * cluster or does not respond.
   */
  async whyIn(cluster: ClusterName, of: WhyCommandTarget): Promise<CauseChainExplanation | undefined> {
    try {
      return (await this.#call(WHY, { cluster, of })) as CauseChainExplanation | undefined;
    } catch {
      return undefined; // The caller falls back to what is stored in this cluster.
    }
  }

  async #askWhy({ cluster, of }: { cluster: ClusterName; of: WhyCommandTarget }): Promise<unknown> {
    if (this.#federation === undefined || cluster === this.#federation.self) return undefined;
    return await this.#federation.ask(cluster, WHY, of, { timeoutMs: WHY_TIMEOUT_MS });
  }

  /** The APIs of the other clusters. */
  readonly clusters: RemoteClusterProxy = {
    open: async (...asked) => await (await this.#openProxy()).open(...asked),
  };

  #openProxy(): Promise<FederationProxy> {
    this.#proxy ??= import('./federation-proxy.ts').then(
      ({ FederationProxy: Loaded }) => new Loaded(this.#context!, () => this.#federation),
    );
    return this.#proxy;
  }

  readonly #answerWhy: FederationComponent = (federation) => {
    this.#federation = federation;
    federation.onAsk(
      WHY,
      async (from, of) => await this.#explain?.(identityOf(federation, from), of as WhyCommandTarget),
    );
    return () => {
      this.#federation = undefined;
    };
  };

  /** Call this once the node has all the dependencies that federation needs. */
  open(context: ServerContext): void {
    this.#context = context;
    const { wire, replica, options } = context;
    const looking = createLoop({
      clock: options.ports.clock,
      pauseMs: MEMBER_POLL_MS,
      run: () => {
        if (replica.store.get(FEDERATION_SELF_KEY) === undefined) return;
        looking.stop();
        void this.#openServices();
      },
    });
    this.#looking = looking;
    wire.onRequest(CALL, async (_from, payload) => {
      const { what, body } = payload as { what: string; body: unknown };
      return await this.#here(what, body);
    });
    wire.onStream(FEDERATION_LINK_STREAM, async (_from, header, stream) => {
      const { kind, serverName, address } = header as ForwardedLinkHeader;
      const { linkFromStream } = await import('#src/federation/links/relay.ts');
      if ((await this.#coordinator())?.take(linkFromStream(stream, address), kind, serverName) === true) return;
      throw new KontikiError('FEDERATION_NOT_HERE', 'this node does not lead its cluster', 'later');
    });
  }

  start(): void {
    // Followers also check for federation membership, because every node runs a relay.
    this.#looking?.start();
    this.#unsubscribe = this.#context?.replica.members.onLeadership((term) => {
      this.#term = term;
      void this.#coordinator().then((coordinator) => coordinator?.lead(this.#term));
    });
  }

  #openServices(): Promise<NodeFederatedServices> {
    this.#services ??= import('./federation-services.ts').then(({ NodeFederatedServices: Loaded }) => {
      const services = new Loaded(this.#context!);
      services.start();
      return services;
    });
    return this.#services;
  }

  async handOver(): Promise<void> {
    await (await this.#loaded)?.handOver();
  }

  async stop(): Promise<void> {
    this.#unsubscribe?.();
    this.#looking?.stop();
    (await this.#services)?.stop();
    await (await this.#loaded)?.stop();
  }

  /**
   *   GET  /cluster/v1/federation         its state, for system:masters
   *   GET  /cluster/v1/federation/reach?service=NAMESPACE/NAME&port=80&protocol=TCP
   *                                       traces connections to it in other clusters, for system:masters
   *   POST /cluster/v1/federation/admit   another cluster joins, with the secret of its invitation
   *   POST /cluster/v1/federation/TASK    init, invite, join, leave, remove, place, accept, refuse, accepts; for
   *                                       system:masters
   */
  readonly routes: NodeHttpRoute[] = [
    defineClusterRoute('GET federation', 'administrator', ({ query }) =>
      this.#call('status', Object.fromEntries(query)),
    ),
    defineClusterRoute(`GET federation/${REACH}`, 'administrator', ({ query }) =>
      this.#call(REACH, Object.fromEntries(query)),
    ),
    defineClusterRoute(
      'POST federation/admit',
      'open',
      async ({ request }) => await this.#call('admit', await readAnonymousJsonBody(request)),
    ),
    defineClusterRoute(
      'POST federation/*',
      'administrator',
      async ({ request, path }) => await this.#call(path.slice(ROUTE.length + 1), await readJsonRequestBody(request)),
    ),
  ];

  /** Runs a federation task on the cluster's leader, whichever node received the request. */
  async #call(what: string, body: unknown): Promise<unknown> {
    const { replica, wire } = this.#context!;
    const { leader, self } = replica.members.status();
    if (leader === undefined)
      throw new KontikiError('CLUSTER_NO_LEADER', 'this cluster has no leader now; try again', 'later');
    if (leader !== self) return await wire.request(leader, CALL, { what, body }, { timeoutMs: CALL_TIMEOUT_MS });
    return await this.#here(what, body);
  }

  async #here(what: string, body: unknown): Promise<unknown> {
    if (what === WHY) return await this.#askWhy(body as { cluster: ClusterName; of: WhyCommandTarget });
    const coordinator = await this.#load();
    if (what === 'accept' || what === 'refuse' || what === 'accepts') return await this.#decide(what, body);
    if (what !== REACH) return await coordinator.call(what, body);
    const { parseTracedServicePort } = await import('./federation-reach.ts');
    return (await this.#reach?.(parseTracedServicePort(body))) ?? [];
  }

  /**
   * Changes or lists what this cluster accepts from other clusters. That is a local decision, which involves no other
   * cluster.
   */
  async #decide(what: 'accept' | 'refuse' | 'accepts', body: unknown): Promise<unknown> {
    if (this.#federation === undefined || this.#term === undefined) {
      const message = "this cluster takes part in no federation now; 'kontiki federation status' says why";
      throw new KontikiError('FEDERATION_NONE', message, 'never');
    }
    const writer = { client: this.#context!.clientOf('system:federation', 'system:masters'), term: this.#term };
    const { grantFederationAccess, listFederationGrants, revokeFederationAccess } =
      await import('#src/federation/workloads/accepts.ts');
    const decisions = { accept: grantFederationAccess, accepts: listFederationGrants, refuse: revokeFederationAccess };
    return await decisions[what](writer, this.#federation, body);
  }

  async #accept(link: TransportLink, kind: LinkKind, serverName: string): Promise<void> {
    try {
      if ((await this.#coordinator())?.take(link, kind, serverName) === true) return;
      const { replica, wire } = this.#context!;
      const { leader, self } = replica.members.status();
      if (leader === undefined || leader === self)
        throw new KontikiError('CLUSTER_NO_LEADER', 'no leader is known', 'later');
      const header: ForwardedLinkHeader = { kind, serverName, address: link.peer.address };
      const stream = await wire.openStream(leader, FEDERATION_LINK_STREAM, header);
      const { forwardLinkOverStream } = await import('#src/federation/links/relay.ts');
      forwardLinkOverStream(link, stream);
    } catch (error) {
      link.close(errorMessageOf(error));
    }
  }

  /** Returns the federation coordinator; undefined if this cluster belongs to no federation. */
  async #coordinator(): Promise<FederationCoordinator | undefined> {
    const isMember = this.#context?.replica.store.get(FEDERATION_SELF_KEY) !== undefined;
    return isMember || this.#loaded !== undefined ? await this.#load() : undefined;
  }

  #load(): Promise<FederationCoordinator> {
    this.#loaded ??= Promise.all([
      import('#src/federation/coordinator.ts'),
      import('#src/federation/workloads/workloads.ts'),
      import('#src/federation/services/service-rounds.ts'),
      this.#openServices(),
      this.#openProxy(),
      import('./federation-reach.ts'),
      import('./federation-age.ts'),
    ]).then(
      ([
        { FederationCoordinator: Loaded },
        { propagateWorkloads },
        { syncMultiClusterServices },
        services,
        proxy,
        { serveFederationTraces },
        { reportFederationStaleness },
      ]) => {
        const { options, own, replica, clientOf } = this.#context!;
        const client = clientOf('system:federation', 'system:masters');
        const leader = { ...options.ports, client, term: (): number | undefined => this.#term };
        const coordinator = new Loaded({
          ports: options.ports,
          proposer: replica.writes,
          reader: replica.reads,
          clusterId: own.identity.clusterId,
          clusterKeys: () => allClusterKeys(keyringForStoreState(own.keys, replica.reads.local())),
          servingAuthorityPem: own.keys.trust.serving,
          release: formatKontikiVersion(options.host.commit),
          times: options.config.times,
          nodeAddresses: () => addressesOf(this.#context!),
          capacity: () => capacityOf(this.#context!),
          works: [
            this.#answerWhy,
            (federation) => {
              proxy.answer(federation);
              return () => undefined;
            },
            (federation) => {
              this.#reach = serveFederationTraces(federation, { client, table: () => services.table() });
              return () => {
                this.#reach = undefined;
              };
            },
            reportFederationStaleness(leader),
            syncMultiClusterServices({
              ...leader,
              keepTable: (table) => services.keepTable(table),
              addressOf: (node) => nodeApiAddressOf(node)?.ip,
            }),
            propagateWorkloads({
              ...leader,
              definitions: async () => (await options.federationKinds?.()) ?? [],
              graceMs: () => options.config.times.clusterGraceMs,
            }),
          ],
        });
        coordinator.lead(this.#term);
        return coordinator;
      },
    );
    return this.#loaded;
  }
}

/** Returns the identity that another cluster's users have here. It can read shared namespaces, but no Secrets. */
function identityOf(federation: Federation, from: ClusterName): Identity {
  const visitor = remoteUserName(from, federation.certificateOf?.(from));
  return { user: visitor, groups: ['system:authenticated', remoteUsersGroupName(federation.name), visitor] };
}

/** Returns the addresses to give to other clusters. Voters are used because they are the longest-lived nodes. */
function addressesOf({ replica }: ServerContext): string[] {
  const { voters, addresses } = replica.members.status();
  return voters.flatMap((id) => addresses[id] ?? []).slice(0, ADDRESSES_MAX);
}

/** Returns the capacity of the currently schedulable nodes. The leader's scheduler already caches these objects. */
async function capacityOf({ cache }: ServerContext): Promise<ClusterCapacity> {
  const nodes = cache.whole<Node>(NODES);
  const pods = cache.whole<Pod>(PODS);
  nodes.start();
  pods.start();
  try {
    await Promise.all([nodes.synced(), pods.synced()]);
    const rooms = computeNodeCapacityUsage(nodes.list(), pods.list()).filter(
      ({ isReady, isCordoned }) => isReady && !isCordoned,
    );
    const sum = (field: 'has' | 'taken'): ClusterResourceTotals => ({
      cpuMillis: rooms.reduce((all, room) => all + room[field].cpu, 0),
      memoryBytes: rooms.reduce((all, room) => all + room[field].memory, 0),
      pods: rooms.reduce((all, room) => all + room[field].pods, 0),
    });
    return { allocatable: sum('has'), requested: sum('taken') };
  } finally {
    nodes.stop();
    pods.stop();
  }
}
