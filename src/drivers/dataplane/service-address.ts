/** One address of a Service that this process listens on: it chooses the endpoint of each client. */
import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';
import type { ServiceEndpoint, ServicePort } from '#src/base/ports/dataplane.ts';

/** Kubernetes' default for a Service with affinity. */
const AFFINITY_SECONDS = 10_800;
/** Enough for 10,000 clients of each address of a Service with affinity. */
const CLIENTS_BYTES_MAX = 8 * MIB;

export class ServiceAddress {
  readonly host: string;
  service: ServicePort;
  #turn = 0;
  /** The last endpoint of each client with ClientIP affinity, by the client's address. */
  readonly #clients = new BoundedCache<string, { endpoint: string; atMs: number }>({ bytesMax: CLIENTS_BYTES_MAX });

  constructor(host: string, service: ServicePort) {
    this.host = host;
    this.service = service;
  }

  /** The endpoints for clients. The client's node cannot be seen here: all clients count as being on this host. */
  endpoints(): ServiceEndpoint[] {
    const { clusterIps, internal, endpoints } = this.service;
    // internalTrafficPolicy says nothing of node ports and external addresses.
    return (clusterIps.includes(this.host) ? internal?.host : undefined) ?? endpoints;
  }

  /** The index of the endpoint to try first: the client's last one with affinity, else the next in turn. */
  firstOf(endpoints: readonly ServiceEndpoint[], client: string | undefined): number {
    return this.placeOf(endpoints, client) ?? (this.#turn += 1);
  }

  /** The endpoint that a client with affinity had last, if it still exists and that was not too long ago. */
  placeOf(endpoints: readonly ServiceEndpoint[], client = ''): number | undefined {
    const { sessionAffinity, affinitySeconds = AFFINITY_SECONDS } = this.service;
    const last = sessionAffinity ? this.#clients.get(client) : undefined;
    if (last === undefined || performance.now() - last.atMs > affinitySeconds * 1000) return undefined;
    const place = endpoints.findIndex(({ ip, port }) => `${ip}:${port}` === last.endpoint);
    return place === -1 ? undefined : place;
  }

  /** Remembers the endpoint of a client, if the Service has affinity. */
  remember(client: string | undefined, { ip, port }: ServiceEndpoint): void {
    if (!this.service.sessionAffinity || client === undefined) return;
    this.#clients.set(client, { endpoint: `${ip}:${port}`, atMs: performance.now() });
  }
}
