/**
 * Publishes the addresses at which Pods reach the API: the Endpoints and the EndpointSlice `kubernetes` of the Service
 * default/kubernetes, with the API servers of all nodes. The leader updates them from the Node objects, so that no Pod is sent
 * to an API server that is gone.
 */
import { isApiError } from '#src/api/api-error.ts';
import { deepEqual, isConditionTrue } from '#src/api/object.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { Endpoints, EndpointSlice, EndpointSubset } from '#src/api/objects/service.ts';
import { reconcileSharedApiAddress, type SharedApiAddress } from '../network/client-address.ts';
import { isNodeReadyAndReachable, nodeApiAddressOf } from '#src/network/node-facts.ts';
import { createLoop } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Client } from '#src/client/client.ts';
import { ENDPOINT_SLICES, ENDPOINTS, NODES } from '#src/api/resources.ts';
import { SERVICE_NAME_LABEL, SKIP_MIRROR_LABEL } from '#src/api/well-known.ts';
import type { Informer } from '#src/client/informer.ts';
import { errorMessageOf } from '#src/base/errors.ts';

const NAMESPACE = 'default';
const NAME = 'kubernetes';
const WATCH_OVER_MS = 2000;
/** The delay that merges Node changes into one update, since nodes that start together change at the same time. */
const COALESCE_MS = 20;
/**
 * List options for reading local state. A leader has applied everything committed before its term, and its writes are
 * fenced by term, so it need not confirm its leadership first.
 */
const AS_APPLIED = { resourceVersion: '0' };

export interface ApiEndpoints {
  start(): void;
  stop(): void;
}

interface ApiServerAddress {
  node: string;
  ip: string;
  port: number;
  isReady: boolean;
}

/**
 * Groups the addresses by port, the most common port first. An EndpointSlice, like an Endpoints subset, has one port
 * for all its addresses.
 */
function byPort(places: readonly ApiServerAddress[]): [port: number, places: ApiServerAddress[]][] {
  const groups = new Map<number, Map<string, ApiServerAddress>>();
  for (const place of places.toSorted((a, b) => (a.ip < b.ip ? -1 : 1))) {
    const group = groups.get(place.port) ?? new Map<string, ApiServerAddress>();
    groups.set(place.port, group);
    // Nodes without network privileges share their machine's address, which is ready if any of those nodes is.
    if (group.get(place.ip)?.isReady !== true) group.set(place.ip, place);
  }
  return [...groups]
    .map(([port, group]): [number, ApiServerAddress[]] => [port, [...group.values()]])
    .toSorted(([a, some], [b, others]) => others.length - some.length || a - b);
}

/** Returns the desired EndpointSlices of the `kubernetes` Service. */
export function desiredApiEndpointSlices(places: readonly ApiServerAddress[]): EndpointSlice[] {
  return byPort(places).map(([port, all], i) => ({
    apiVersion: 'discovery.k8s.io/v1',
    kind: 'EndpointSlice',
    metadata: {
      name: i === 0 ? NAME : `${NAME}-port-${port}`,
      namespace: NAMESPACE,
      labels: { [SERVICE_NAME_LABEL]: NAME },
    },
    addressType: 'IPv4',
    endpoints: all.map(({ ip, isReady, node }) => ({
      addresses: [ip],
      conditions: { ready: isReady },
      nodeName: node,
    })),
    ports: [{ name: 'https', port, protocol: 'TCP' }],
  }));
}

/** Returns the desired Endpoints subsets of the `kubernetes` Service, for older clients. */
export function desiredApiEndpointSubsets(places: readonly ApiServerAddress[]): EndpointSubset[] {
  return byPort(places).map(([port, all]) => {
    const addresses = (wanted: boolean): { ip: string }[] =>
      all.flatMap(({ ip, isReady }) => (isReady === wanted ? [{ ip }] : []));
    const ready = addresses(true);
    const notReady = addresses(false);
    return {
      ...(ready.length === 0 ? {} : { addresses: ready }),
      ...(notReady.length === 0 ? {} : { notReadyAddresses: notReady }),
      ports: [{ name: 'https', port, protocol: 'TCP' }],
    };
  });
}

function placesOf(nodes: readonly Node[]): ApiServerAddress[] {
  return nodes.flatMap((node) => {
    const api = nodeApiAddressOf(node);
    const isReady = isNodeReadyAndReachable(node);
    return api ? [{ node: node.metadata.name ?? '', ...api, isReady }] : [];
  });
}

/**
 * Whether the slice is the per-node slice that a node of an earlier release writes, and recreates when it is missing.
 */
const isNodesOwn = ({ metadata, endpoints }: EndpointSlice): boolean =>
  endpoints?.length === 1 && metadata.name === `${NAME}-${endpoints[0]?.nodeName}`;

const isOfPort = ({ metadata }: EndpointSlice): boolean => metadata.name?.startsWith(`${NAME}-port-`) === true;

/** Creates the loop that keeps the API endpoints up to date. It runs on the leader. */
export function createApiEndpointsReconciler(options: {
  client: Client;
  clock: Clock;
  log: Log;
  term: () => number | undefined;
  /**
   * The address at which clients outside the cluster reach the API, whichever servers are up. Absent if there is no
   * such address.
   */
  clientAddress?: SharedApiAddress | undefined;
  /** The Node informer, which triggers an update at once. Without it, changes are picked up at the next poll. */
  nodes?: Informer<Node>;
}): ApiEndpoints {
  const { client, clock, log } = options;
  /** True once a client address left over from earlier settings is known to have been removed. */
  let isWithoutAddress = false;
  let leave: (() => void) | undefined;

  async function reconcileEndpoints(term: number): Promise<void> {
    const nodes = await client.list<Node>(NODES, AS_APPLIED);
    const { items } = await client.list<EndpointSlice>(ENDPOINT_SLICES, {
      ...AS_APPLIED,
      namespace: NAMESPACE,
      labelSelector: `${SERVICE_NAME_LABEL}=${NAME}`,
    });
    const places = placesOf(nodes.items);
    if (places.length === 0) return;
    const older = items.filter((slice) => {
      const node = nodes.items.find(({ metadata }) => metadata.name === slice.endpoints?.[0]?.nodeName);
      return isNodesOwn(slice) && node && !nodeApiAddressOf(node) && isConditionTrue(node.status?.conditions, 'Ready');
    });
    const wanted = desiredApiEndpointSlices(places);
    for (const slice of wanted) {
      const found = items.find(({ metadata }) => metadata.name === slice.metadata.name);
      if (!found) await client.create(ENDPOINT_SLICES, slice, { namespace: NAMESPACE, term });
      else if (!deepEqual([found.endpoints, found.ports], [slice.endpoints, slice.ports]))
        await client.update(
          ENDPOINT_SLICES,
          { ...slice, metadata: { ...found.metadata, ...slice.metadata } },
          { term },
        );
    }
    const kept = new Set([...wanted, ...older].map(({ metadata }) => metadata.name));
    for (const slice of items) {
      const { name = '' } = slice.metadata;
      if (!kept.has(name) && (isNodesOwn(slice) || isOfPort(slice)))
        await client.delete(ENDPOINT_SLICES, name, { namespace: NAMESPACE, term });
    }
    const olderPlaces = older.map(({ endpoints, ports }) => ({
      node: endpoints?.[0]?.nodeName ?? '',
      ip: endpoints?.[0]?.addresses[0] ?? '',
      port: ports?.[0]?.port ?? 0,
      isReady: true,
    }));
    await keepEndpoints(client, desiredApiEndpointSubsets([...places, ...olderPlaces]), term);
    if (options.clientAddress === undefined && isWithoutAddress) return;
    await reconcileSharedApiAddress(client, { address: options.clientAddress, servers: wanted }, term);
    isWithoutAddress = options.clientAddress === undefined;
  }

  const loop = createLoop({
    clock,
    pauseMs: WATCH_OVER_MS,
    async run() {
      const term = options.term();
      if (term !== undefined) await reconcileEndpoints(term);
    },
    failed: (error) =>
      log.debug('failed to update the endpoints of the API; retrying', { error: errorMessageOf(error) }),
    log,
    problem: {
      part: 'api-endpoints',
      effect: "The Service 'kubernetes' may lead Pods to servers that are gone.",
      needsLeader: true,
    },
  });

  /** Triggers an update only if a relevant field changed, since Nodes are updated every few seconds. */
  function changed(type: string, node: Node, previous?: Node): void {
    const factsOf = (one: Node | undefined): string => JSON.stringify(one && placesOf([one]));
    if (type === 'MODIFIED' && factsOf(node) === factsOf(previous)) return;
    loop.soon(COALESCE_MS);
  }

  return {
    start() {
      leave ??= options.nodes?.onChange(changed);
      loop.start(0);
    },
    stop() {
      loop.stop();
      leave?.();
      leave = undefined;
    },
  };
}

async function keepEndpoints(client: Client, subsets: EndpointSubset[], term: number): Promise<void> {
  const found = await client
    .get<Endpoints>(ENDPOINTS, NAME, { ...AS_APPLIED, namespace: NAMESPACE })
    .catch((error: unknown) => {
      if (isApiError(error, 'NotFound')) return undefined;
      throw error;
    });
  if (found === undefined) {
    // This label stops the mirroring controller from creating its own EndpointSlices, since the slices already exist.
    const metadata = { name: NAME, namespace: NAMESPACE, labels: { [SKIP_MIRROR_LABEL]: 'true' } };
    const made: Endpoints = { apiVersion: 'v1', kind: 'Endpoints', metadata, subsets };
    await client.create(ENDPOINTS, made, { namespace: NAMESPACE, term });
  } else if (!deepEqual(found.subsets, subsets)) await client.update(ENDPOINTS, { ...found, subsets }, { term });
}
