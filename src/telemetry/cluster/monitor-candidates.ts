/** Finds the candidate targets that an endpoint of a ServiceMonitor or PodMonitor selects. Pure. */
import type { ObjectMeta } from '#src/api/object.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { Endpoint, EndpointPort, EndpointSlice, Service } from '#src/api/objects/service.ts';
import { labelSelectorMatcher } from '#src/api/selectors.ts';
import { podContainerLabels } from './annotated.ts';
import {
  bracketIpv6Host,
  isPort,
  joinHostAndPort,
  type ScrapeTargetCandidate,
  type ScrapeTargetLabels,
  type TargetDiscoveryContext,
} from './found-targets.ts';
import {
  containerMetaLabels,
  endpointMetaLabels,
  sanitizeMetaLabelName,
  nodeMetaLabels,
  listContainerPorts,
  podMetaLabels,
  serviceMetaLabels,
  type PodContainerPort,
} from './meta-labels.ts';
import type { PrometheusMonitor, PrometheusMonitorEndpoint } from './monitors.ts';

type Named = { metadata: ObjectMeta };

/**
 * The phases in which a Pod no longer runs. A Pending Pod may already respond, for example if its sidecars are running.
 */
const ENDED = ['Failed', 'Succeeded'];

const isLeftOut = ({ status }: Pod, { filterRunning }: PrometheusMonitorEndpoint): boolean =>
  filterRunning !== false && ENDED.includes(status?.phase ?? '');

export function isSelectedByMonitor(
  { spec, metadata: own }: Pick<PrometheusMonitor, 'spec' | 'metadata'>,
  { metadata }: Named,
): boolean {
  const { any, matchNames } = spec?.namespaceSelector ?? {};
  const namespace = metadata.namespace ?? '';
  const isThere = any === true || (matchNames?.length ? matchNames.includes(namespace) : namespace === own.namespace);
  return isThere && labelSelectorMatcher(spec?.selector ?? {}).matches(metadata.labels);
}

/** Returns the labels of a Pod's Node, if the monitor requests them. */
function attached({ spec }: PrometheusMonitor, pod: Pod, nodes: readonly Node[]): ScrapeTargetLabels {
  if (spec?.attachMetadata?.node !== true) return {};
  const node = nodes.find(({ metadata }) => metadata.name === pod.spec?.nodeName);
  return node === undefined ? {} : nodeMetaLabels(node);
}

/**
 * Builds a candidate for a Pod. For a container without ports the address is only the Pod's IP, and relabelings may add
 * a port.
 */
const placeOf = (
  { metadata, status }: Pod,
  port: number | undefined,
  labels: ScrapeTargetLabels,
): ScrapeTargetCandidate => {
  const podIp = status?.podIP ?? '';
  const address = port === undefined ? bracketIpv6Host(podIp) : joinHostAndPort(podIp, port);
  return { labels: { ...labels, __address__: address }, podIp, name: `${metadata.namespace}/${metadata.name}` };
};

const isOpening = ({ port }: PodContainerPort, wanted: string | number): boolean =>
  port !== undefined && (port.name === wanted || port.containerPort === Number(wanted));

export function podMonitorCandidates(
  { pods, nodes }: TargetDiscoveryContext,
  monitor: PrometheusMonitor,
  endpoint: PrometheusMonitorEndpoint,
): ScrapeTargetCandidate[] {
  const { metadata: own, spec = {} } = monitor;
  const wanted = endpoint.port || endpoint.portNumber || endpoint.targetPort || undefined;
  return pods.flatMap((pod) => {
    if (!isSelectedByMonitor(monitor, pod) || isLeftOut(pod, endpoint)) return [];
    const labelsOf = (container: string): ScrapeTargetLabels => ({
      ...podMetaLabels(pod),
      ...attached(monitor, pod, nodes),
      ...podContainerLabels(pod, container),
      ...copied(spec.podTargetLabels, pod),
      job: pod.metadata.labels?.[spec.jobLabel ?? ''] || `${own.namespace}/${own.name}`,
      ...endpointLabel(endpoint.port || (endpoint.portNumber ? '' : endpoint.targetPort)),
    });
    const places = listContainerPorts(pod)
      .filter((one) => wanted === undefined || isOpening(one, wanted))
      .map((one) =>
        placeOf(pod, one.port?.containerPort, { ...labelsOf(one.container.name), ...containerMetaLabels(one) }),
      );
    // A Pod need not declare a port that is given by its number.
    if (places.length === 0 && isPort(Number(wanted))) return placeOf(pod, Number(wanted), labelsOf(''));
    return places;
  });
}

const endpointLabel = (port: string | number | undefined): ScrapeTargetLabels =>
  port ? { endpoint: String(port) } : {};

export function serviceMonitorCandidates(
  ground: TargetDiscoveryContext,
  monitor: PrometheusMonitor,
  endpoint: PrometheusMonitorEndpoint,
): ScrapeTargetCandidate[] {
  const pods = new Map(ground.pods.map((pod) => [`${pod.metadata.namespace}/${pod.metadata.name}`, pod]));
  return ground.services.flatMap((service) => {
    if (!isSelectedByMonitor(monitor, service)) return [];
    const { namespace = '', name = '' } = service.metadata;
    return ground.slices(namespace, name).flatMap((slice) =>
      (slice.endpoints ?? []).flatMap((one) => {
        const behind = { service, slice, one, monitor, endpoint };
        const { targetRef } = one;
        if (targetRef?.kind !== 'Pod') return ground.beyond === undefined ? [] : outsidePlaces(behind, ground.nodes);
        const pod = pods.get(`${targetRef.namespace ?? namespace}/${targetRef.name}`);
        if (pod === undefined || isLeftOut(pod, endpoint)) return [];
        return portsOf(pod, slice.ports ?? [], endpoint).map((port) =>
          placeOf(pod, port.port ?? 0, { ...podLabels(behind, pod, port), ...attached(monitor, pod, ground.nodes) }),
        );
      }),
    );
  });
}

/** Selects the ports that a monitor's endpoint refers to, by Service port name or by container port. */
function portsOf(
  pod: Pod,
  ports: readonly EndpointPort[],
  { port, targetPort }: PrometheusMonitorEndpoint,
): EndpointPort[] {
  if (port) return ports.filter(({ name }) => name === port);
  const all = [...ports, ...portsNotInService(pod, ports)];
  if (!targetPort) return all;
  const wanted = listContainerPorts(pod).filter((one) => isOpening(one, targetPort));
  return all.filter((one) => wanted.some(({ port: own }) => own?.containerPort === one.port));
}

/**
 * Returns the ports that a Pod's containers declare but its Service does not expose. Prometheus also discovers these
 * through the Service.
 */
export function portsNotInService(pod: Pod, ports: readonly EndpointPort[]): EndpointPort[] {
  const declared = new Set(listContainerPorts(pod).flatMap(({ port }) => port?.containerPort ?? []));
  return [...declared].filter((port) => !ports.some((one) => one.port === port)).map((port) => ({ port }));
}

interface Behind {
  service: Service;
  slice: EndpointSlice;
  one: Endpoint;
  monitor: PrometheusMonitor;
  endpoint: PrometheusMonitorEndpoint;
}

/**
 * Returns the labels of a Service endpoint. `more` holds the labels from its Pod. The `job` and `endpoint` labels
 * override copied labels.
 */
function serviceLabels(
  { service, slice, one, monitor, endpoint }: Behind,
  port: EndpointPort,
  more: ScrapeTargetLabels,
): ScrapeTargetLabels {
  const { name = '', namespace = '', labels = {} } = service.metadata;
  const { spec = {} } = monitor;
  return {
    ...serviceMetaLabels(service),
    ...endpointMetaLabels(slice, one, port, name),
    namespace,
    service: name,
    ...copied(spec.targetLabels, service),
    ...more,
    job: labels[spec.jobLabel ?? ''] || name,
    ...endpointLabel(endpoint.port || endpoint.targetPort),
  };
}

function podLabels(behind: Behind, pod: Pod, port: EndpointPort): ScrapeTargetLabels {
  const inside = listContainerPorts(pod).find((one) => one.port?.containerPort === port.port);
  return {
    ...podMetaLabels(pod),
    ...(inside && containerMetaLabels(inside)),
    ...podContainerLabels(pod, inside?.container.name ?? ''),
    ...serviceLabels(behind, port, copied(behind.monitor.spec?.podTargetLabels, pod)),
  };
}

/** The addresses of a Service without Pods, such as those of a database outside of the cluster. */
function outsidePlaces(behind: Behind, nodes: readonly Node[]): ScrapeTargetCandidate[] {
  const { service, slice, one, endpoint } = behind;
  const { port: wanted, targetPort } = endpoint;
  const ports = (slice.ports ?? []).filter(({ name, port }) =>
    wanted ? name === wanted : !targetPort || port === Number(targetPort),
  );
  const node: ScrapeTargetLabels = one.targetRef?.kind === 'Node' ? { node: one.targetRef.name ?? '' } : {};
  return ports.flatMap((port) => {
    const [ip = ''] = one.addresses;
    if (!isPort(port.port ?? 0) || isCollected(service, ip, port.port, nodes)) return [];
    const address = joinHostAndPort(ip, port.port ?? 0);
    const name = `${service.metadata.namespace}/${service.metadata.name}`;
    return { labels: { ...node, ...serviceLabels(behind, port, {}), __address__: address }, name };
  });
}

/**
 * Whether the endpoint is an API server or kubelet of this cluster. Their metrics are collected without scraping, so a
 * scrape would count their series twice.
 */
function isCollected({ metadata }: Service, ip: string, port: number | undefined, nodes: readonly Node[]): boolean {
  if (metadata.namespace === 'default' && metadata.name === 'kubernetes') return true;
  return nodes.some(
    ({ status }) =>
      status?.daemonEndpoints?.kubeletEndpoint?.Port === port &&
      status?.addresses?.some(({ address }) => address === ip) === true,
  );
}

const copied = (names: readonly string[] = [], { metadata }: Named): ScrapeTargetLabels =>
  Object.fromEntries(
    names.flatMap((name) => {
      const value = metadata.labels?.[name] ?? '';
      return value === '' ? [] : [[sanitizeMetaLabelName(name), value]];
    }),
  );
