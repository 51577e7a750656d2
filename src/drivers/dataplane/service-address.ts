/** A Service address on which the userspace proxy listens. It chooses the endpoint for each client. */
import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';
import type { DataplaneServicePort, ServiceEndpoint } from '#src/base/ports/dataplane.ts';

/** Kubernetes' default timeout for ClientIP session affinity. */
const AFFINITY_SECONDS = 10_800;
/** The size of the affinity cache, enough for 10,000 clients per Service address. */
const CLIENTS_BYTES_MAX = 8 * MIB;

export class ServiceAddress {
  readonly host: string;
  service: DataplaneServicePort;
  #turn = 0;
  /** The last endpoint of each client with ClientIP affinity, by the client's address. */
  readonly #clients = new BoundedCache<string, { endpoint: string; atMs: number }>({ bytesMax: CLIENTS_BYTES_MAX });

  constructor(host: string, service: DataplaneServicePort) {
    this.host = host;
    this.service = service;
  }

  /**
   * Returns the endpoints that clients may be sent to. The proxy cannot see a client's node, so all clients are treated
   * as being on this host.
   */
  endpoints(): ServiceEndpoint[] {
    const { clusterIps, internal, endpoints } = this.service;
    // internalTrafficPolicy does not apply to node ports and external addresses.
    return (clusterIps.includes(this.host) ? internal?.host : undefined) ?? endpoints;
  }

  /**
   * Returns the index of the endpoint to try first: with session affinity, the endpoint that the client used last;
   * otherwise the next endpoint in round-robin order.
   */
  firstOf(endpoints: readonly ServiceEndpoint[], client: string | undefined): number {
    return this.placeOf(endpoints, client) ?? (this.#turn += 1);
  }

  /**
   * The index of the endpoint that a client with affinity used last, if it still exists and the affinity has not
   * expired.
   */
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
