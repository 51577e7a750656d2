/**
 * Traces a connection to another cluster, for `kontiki net why`: which clusters the relays try, and what each reports about
 * the path from its relay to the Pods. A cluster reveals only its Pods' names and addresses, and the deciding
 * NetworkPolicies.
 */
import { findCondition } from '#src/api/object.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { ENDPOINT_SLICES, NAMESPACES, NETWORK_POLICIES, NODES, PODS, SERVICES } from '#src/api/resources.ts';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import type { Client } from '#src/client/client.ts';
import type { Federation } from '#src/federation/federation.ts';
import { RELAY_ADDRESS_ANNOTATION } from '#src/federation/services/relay-keeper.ts';
import type { RelayRoutingTable } from '#src/federation/services/relay-table.ts';
import { explainNetworkFlow, type NetworkFlowInputs, type NetworkFlowVerdict } from '#src/network/explain-flow.ts';

const PATH = 'reach';
const TIMEOUT_MS = 5_000;

/** A port of an exported Service, or of one of its endpoints (NAMESPACE/NAME/HOST). */
export interface TracedServicePort {
  service: string;
  port: number;
  protocol: string;
}

/** The trace result for one of the clusters that may receive the connection. */
export interface RemoteClusterFlow extends NetworkFlowVerdict {
  cluster: string;
  /** The HOST:PORT addresses of that cluster's relays. */
  relays: string[];
}

export interface FederationTraceOptions {
  client: Client;
  table: () => RelayRoutingTable | undefined;
}

/** Validates a trace request. @throws FEDERATION_REQUEST. */
export function parseTracedServicePort(given: unknown): TracedServicePort {
  const { service, port, protocol = 'TCP' } = (given ?? {}) as Partial<Record<keyof TracedServicePort, unknown>>;
  const isService = typeof service === 'string' && /^[^/]+(\/[^/]+){1,2}$/.test(service);
  if (isService && Number(port) > 0 && Number.isInteger(Number(port)) && (protocol === 'TCP' || protocol === 'UDP'))
    return { service, port: Number(port), protocol };
  const message = 'service must be NAMESPACE/NAME, port a number, and protocol TCP or UDP';
  throw new KontikiError('FEDERATION_REQUEST', message, 'never');
}

/** Starts serving trace requests from other clusters, and returns the function that sends such requests to them. */
export function serveFederationTraces(
  federation: Federation,
  options: FederationTraceOptions,
): (asked: TracedServicePort) => Promise<RemoteClusterFlow[]> {
  federation.onAsk(PATH, async (_from, body) => await fromRelay(parseTracedServicePort(body), options));
  return async (asked) => await reach(federation, asked, options);
}

/**
 * Traces the connection in each cluster to which this cluster's relays would send it; the relays use those clusters in
 * turn.
 */
async function reach(
  federation: Federation,
  asked: TracedServicePort,
  { table }: FederationTraceOptions,
): Promise<RemoteClusterFlow[]> {
  const { outlets = [], peers = {} } = table() ?? {};
  const outlet = outlets.find(
    ({ service, servicePort, protocol = 'TCP' }) =>
      service === asked.service && servicePort === asked.port && protocol === asked.protocol,
  );
  return await Promise.all(
    (outlet?.clusters ?? []).map(async (cluster): Promise<RemoteClusterFlow> => {
      const relays = peers[cluster]?.addresses ?? [];
      const refused = (decides: string): RemoteClusterFlow => ({ cluster, relays, passes: false, steps: [], decides });
      if (relays.length === 0) return refused(`no node of cluster ${cluster} accepts connections from other clusters`);
      try {
        const verdict = (await federation.ask(cluster, PATH, asked, { timeoutMs: TIMEOUT_MS })) as NetworkFlowVerdict;
        return { cluster, relays, ...verdict };
      } catch (error) {
        return refused(`cluster ${cluster} does not answer: ${errorMessageOf(error)}`);
      }
    }),
  );
}

/** Traces the second half of the path, from the relay to the Pods in the exporting cluster. */
async function fromRelay(
  { service, port, protocol }: TracedServicePort,
  { client, table }: FederationTraceOptions,
): Promise<NetworkFlowVerdict> {
  const exported = table()?.exported[service];
  const ports = protocol === 'UDP' ? exported?.udpPorts : exported?.ports;
  const refused = (decides: string): NetworkFlowVerdict => ({ passes: false, steps: [], decides });
  if (exported === undefined) return refused(`its relays know no exported Service ${service}`);
  if (ports?.includes(port) !== true) return refused(`Service ${service} exports no port ${protocol} ${port}`);
  const facts = await factsFrom(client);
  const node = facts.nodes.find(
    ({ metadata, status }) =>
      metadata.annotations?.[RELAY_ADDRESS_ANNOTATION] !== undefined &&
      findCondition(status?.conditions, 'Ready')?.status === 'True',
  );
  if (node === undefined) return refused('none of its nodes with a relay is ready');
  const [namespace = '', name = '', host] = service.split('/');
  const pod = host === undefined ? undefined : facts.pods.find(({ status }) => status?.podIP === exported.ip);
  const to = pod === undefined ? { namespace, name } : { namespace, name: pod.metadata.name ?? '' };
  const relay = relayOn(node);
  const from = { namespace: '', name: relay.metadata.name ?? '' };
  return explainNetworkFlow({ ...facts, pods: [...facts.pods, relay] }, { from, to, port: String(port) });
}

/**
 * Returns a host-network Pod that represents the relay, since relayed connections come from the network of the relay's
 * node.
 */
const relayOn = ({ metadata, status }: Node): Pod => ({
  metadata: { name: `relay on ${metadata.name}`, namespace: '', uid: 'relay' },
  spec: { hostNetwork: true, nodeName: metadata.name ?? '', containers: [] },
  status: { podIP: status?.addresses?.find(({ type }) => type === 'InternalIP')?.address ?? '' },
});

async function factsFrom(client: Client): Promise<NetworkFlowInputs> {
  const [pods, nodes, services, slices, policies, namespaces] = await Promise.all(
    [PODS, NODES, SERVICES, ENDPOINT_SLICES, NETWORK_POLICIES, NAMESPACES].map(
      async (resource) => (await client.list(resource)).items,
    ),
  );
  return { pods, nodes, services, slices, policies, namespaces } as unknown as NetworkFlowInputs;
}
