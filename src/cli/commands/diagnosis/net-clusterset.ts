/**
 * `kontiki net why POD NAME.NAMESPACE.svc.clusterset.local`: traces a connection to a multi-cluster Service into each
 * of its clusters.
 */
import {
  CLUSTERSET_ZONE,
  importedServiceName,
  relayEndpointSliceName,
  SOURCE_CLUSTER_LABEL,
} from '#src/api/clusterset.ts';
import type { EndpointSlice, Service, ServicePort } from '#src/api/objects/service.ts';
import { SERVICE_NAME_LABEL } from '#src/api/well-known.ts';
import {
  explainNetworkFlow,
  type NetworkFlowInputs,
  type NetworkFlowObjectRef,
  type NetworkFlowVerdict,
} from '#src/network/explain-flow.ts';
import type { RemoteClusterFlow } from '#src/node/federation/federation-reach.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { UsageError } from '../../usage.ts';

/** Sends a GET request to this cluster's API and returns the response body. */
export type ApiGetter = (path: string) => Promise<unknown>;

const END = `.svc.${CLUSTERSET_ZONE}`;

export const isClustersetName = (text: string): boolean => text.replace(/\.$/, '').endsWith(END);

export interface ClustersetFlow {
  from: NetworkFlowObjectRef;
  /** The destination, as [HOST.CLUSTER.]NAME.NAMESPACE.svc.clusterset.local. */
  to: string;
  port?: string | undefined;
}

/**
 * One destination that the clusterset name resolves to: a Service in this cluster, and the name that the relays request
 * from the other clusters.
 */
interface Way {
  service: Service;
  asked: string;
}

const refused = (decides: string, steps: string[] = []): NetworkFlowVerdict => ({ passes: false, steps, decides });

export async function explainClustersetFlow(
  get: ApiGetter,
  facts: NetworkFlowInputs,
  flow: ClustersetFlow,
): Promise<NetworkFlowVerdict> {
  const labels = flow.to.replace(/\.$/, '').slice(0, -END.length).split('.').toReversed();
  const [namespace = '', name = '', ...below] = labels;
  if (name === '' || below.length === 1 || below.length > 2)
    throw new UsageError(`'${flow.to}' must be NAME.NAMESPACE${END} or HOST.CLUSTER.NAME.NAMESPACE${END}`);
  const service = find(facts, namespace, importedServiceName(name));
  if (service === undefined)
    return refused(`no cluster exports a Service ${namespace}/${name}, or this one has no namespace ${namespace}`);
  if (service.spec?.clusterIP !== 'None')
    return await follow(get, facts, flow, { service, asked: `${namespace}/${name}` });
  return await followEndpoints(get, facts, flow, { service, asked: `${namespace}/${name}`, below: below.toReversed() });
}

const find = ({ services }: NetworkFlowInputs, namespace: string, name: string): Service | undefined =>
  services.find(({ metadata }) => metadata.namespace === namespace && metadata.name === name);

const slicesOf = ({ slices }: NetworkFlowInputs, { metadata }: Service): EndpointSlice[] =>
  slices.filter(
    (slice) =>
      slice.metadata.namespace === metadata.namespace && slice.metadata.labels?.[SERVICE_NAME_LABEL] === metadata.name,
  );

/** Traces a connection to this cluster's Pods, or to its relays and from there into the other clusters. */
async function follow(
  get: ApiGetter,
  facts: NetworkFlowInputs,
  { from, port }: ClustersetFlow,
  way: Way,
): Promise<NetworkFlowVerdict> {
  const { metadata } = way.service;
  const to = { namespace: metadata.namespace ?? '', name: metadata.name ?? '' };
  const here = explainNetworkFlow(facts, { from, to, port });
  const relayed = slicesOf(facts, way.service).find((slice) => slice.metadata.name === relayEndpointSliceName(to.name));
  const served = portOf(way.service, port);
  const isRelayed = relayed?.ports?.some(
    (one) => (one.name ?? '') === (served?.name ?? '') && one.protocol === (served?.protocol ?? 'TCP'),
  );
  const steps = isRelayed === true ? here.steps.map((step) => step.replace(/^endpoint /, 'relay ')) : here.steps;
  if (!here.passes || isRelayed !== true || served === undefined) return { ...here, steps };
  const query = { service: way.asked, port: String(served.port), protocol: served.protocol ?? 'TCP' };
  try {
    const path = `/cluster/v1/federation/reach?${new URLSearchParams(query).toString()}`;
    return joined(steps, (await get(path)) as RemoteClusterFlow[]);
  } catch (error) {
    return refused(`failed to ask the other clusters: ${errorMessageOf(error)}`, steps);
  }
}

const portOf = ({ spec }: Service, asked: string | undefined): ServicePort | undefined => {
  const ports = spec?.ports ?? [];
  return asked === undefined && ports.length === 1
    ? ports[0]
    : ports.find(({ name, port }) => asked !== undefined && (String(port) === asked || name === asked));
};

/**
 * Combines the results from the other clusters. Relays use the clusters in round-robin order, so every cluster must
 * allow the connection.
 */
function joined(steps: string[], far: RemoteClusterFlow[]): NetworkFlowVerdict {
  if (far.length === 0) return refused('no other cluster has a ready endpoint for it', steps);
  const all = far.flatMap(({ cluster, relays, steps: there }) => [
    `cluster ${cluster}, by its relays ${relays.join(', ') || '(none)'}`,
    ...there.map((step) => `  ${step}`),
  ]);
  const failing = far.filter(({ passes }) => !passes);
  const [decisive] = [...failing, ...far];
  const others = far.length - failing.length;
  const rest = failing.length > 0 && others > 0 ? `; the relays then try the other ${others}` : '';
  return {
    passes: others > 0,
    steps: [...steps, ...all],
    decides: `cluster ${decisive!.cluster}: ${decisive!.decides}${rest}`,
  };
}

/** Traces a connection to every endpoint of a headless Service, since clients choose an endpoint themselves. */
async function followEndpoints(
  get: ApiGetter,
  facts: NetworkFlowInputs,
  flow: ClustersetFlow,
  { service, asked, below: [host, cluster] }: Way & { below: string[] },
): Promise<NetworkFlowVerdict> {
  const verdicts: NetworkFlowVerdict[] = [];
  for (const { metadata, endpoints, ports } of slicesOf(facts, service)) {
    const source = metadata.labels?.[SOURCE_CLUSTER_LABEL] ?? '';
    if (cluster !== undefined && source !== cluster) continue;
    for (const { hostname = '', addresses } of endpoints ?? []) {
      const ip = addresses[0] ?? '';
      const name = hostname || ip.replaceAll('.', '-');
      if (host !== undefined && name !== host) continue;
      const way = facts.services.find(({ spec }) => spec?.clusterIP === ip);
      const port = flow.port ?? (ports?.length === 1 ? String(ports[0]?.port) : undefined);
      const pod = facts.pods.find(({ status }) => status?.podIP === ip);
      const to = { namespace: pod?.metadata.namespace ?? '', name: pod?.metadata.name ?? '' };
      const verdict =
        way === undefined
          ? explainNetworkFlow(facts, { from: flow.from, to, port })
          : await follow(get, facts, { ...flow, port }, { service: way, asked: `${asked}/${name}` });
      verdicts.push({ ...verdict, steps: [`${name}.${source}: ${ip}`, ...verdict.steps.map((step) => `  ${step}`)] });
    }
  }
  const failing = verdicts.filter(({ passes }) => !passes);
  const [decisive] = [...failing, ...verdicts];
  if (decisive === undefined) return refused(`no ready endpoint has the name ${flow.to}`);
  const share =
    failing.length > 0 && verdicts.length > 1 ? `; ${failing.length} of ${verdicts.length} endpoints fail` : '';
  const steps = verdicts.flatMap((verdict) => verdict.steps);
  return { passes: failing.length === 0, steps, decides: `${decisive.decides}${share}` };
}
