/**
 * Finds the candidate targets of a ScrapeConfig's `kubernetesSDConfigs`, for each discovery role. Each node finds its
 * own Pods, and a single node finds all other targets for the whole cluster. Pure.
 * Source: Prometheus 3, documentation of kubernetes_sd_config.
 */
import type { KubeObject } from '#src/api/object.ts';
import type { Ingress } from '#src/api/objects/networking.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { EndpointSlice, Service } from '#src/api/objects/service.ts';
import { parseLabelSelector, selectorFieldValue } from '#src/api/selectors.ts';
import {
  bracketIpv6Host,
  joinHostAndPort,
  type TargetDiscoveryContext,
  type ScrapeTargetCandidate,
} from './found-targets.ts';
import {
  containerMetaLabels,
  endpointMetaLabels,
  ingressMetaLabels,
  listContainerPorts,
  nodeMetaLabels,
  podMetaLabels,
  serviceMetaLabels,
  servicePortMetaLabels,
} from './meta-labels.ts';
import { portsNotInService } from './monitor-candidates.ts';

export interface KubernetesSdConfig {
  role?: string;
  apiServer?: string;
  namespaces?: { names?: string[]; ownNamespace?: boolean };
  selectors?: { role?: string; label?: string; field?: string }[];
  attachMetadata?: { node?: boolean };
}

type Find = (ground: TargetDiscoveryContext, asked: Asked) => ScrapeTargetCandidate[];

interface Asked {
  /** Whether an object is in one of the namespaces and matches the selectors. */
  isChosen: (object: KubeObject) => boolean;
  attachesNode: boolean;
}

const ROLES: Readonly<Record<string, Find>> = {
  pod: ({ pods, nodes }, { isChosen, attachesNode }) =>
    pods.filter(isChosen).flatMap((pod) => podPlaces(pod, attachesNode ? nodes : [])),
  endpoints: endpointPlaces,
  endpointslice: endpointPlaces,
  service: ({ services, beyond }, { isChosen }) =>
    beyond === undefined ? [] : services.filter(isChosen).flatMap(servicePlaces),
  node: ({ nodes, beyond }, { isChosen }) => (beyond === undefined ? [] : nodes.filter(isChosen).flatMap(nodePlaces)),
  ingress: ({ beyond }, { isChosen }) => (beyond?.ingresses ?? []).filter(isChosen).flatMap(ingressTargetCandidates),
};

/** Returns the candidates of one Kubernetes discovery. @throws Error that names the field, its value and the fix. */
export function kubernetesSdCandidates(
  ground: TargetDiscoveryContext,
  asked: KubernetesSdConfig,
  ownNamespace: string,
): ScrapeTargetCandidate[] {
  const role = asked.role?.toLowerCase() ?? '';
  const find = Object.hasOwn(ROLES, role) ? ROLES[role] : undefined;
  if (find === undefined)
    throw new Error(
      `role is '${asked.role ?? ''}'; it must be Pod, Endpoints, EndpointSlice, Service, Node or Ingress`,
    );
  if (asked.apiServer)
    throw new Error('apiServer names another cluster; leave it out, since only this cluster is searched');
  const { names = [], ownNamespace: isOwn = false } = asked.namespaces ?? {};
  const namespaces = new Set([...names, ...(isOwn ? [ownNamespace] : [])]);
  const selectors = (asked.selectors ?? [])
    .filter((one) => one.role?.toLowerCase() === role)
    .map(({ label, field = '' }) => ({ labels: parseLabelSelector(label), fields: fieldTerms(field) }));
  const isChosen = (object: KubeObject): boolean =>
    (namespaces.size === 0 || role === 'node' || namespaces.has(object.metadata?.namespace ?? '')) &&
    selectors.every(
      ({ labels, fields }) =>
        labels.matches(object.metadata?.labels) &&
        fields.every(({ path, isEqual, value }) => (selectorFieldValue(object, path) === value) === isEqual),
    );
  return find(ground, { isChosen, attachesNode: asked.attachMetadata?.node === true });
}

function fieldTerms(text: string): { path: string; isEqual: boolean; value: string }[] {
  return text.split(',').flatMap((term) => {
    if (term.trim() === '') return [];
    const [, path, operator, value = ''] = /^([\w.]+)(==?|!=)(.*)$/.exec(term.trim()) ?? [];
    if (path === undefined) throw new Error(`selectors have the field '${term}'; it must be such as spec.nodeName=n1`);
    return { path, isEqual: operator !== '!=', value };
  });
}

const nameOf = ({ metadata }: KubeObject): string =>
  [metadata?.namespace ?? '', metadata?.name ?? ''].filter((part) => part !== '').join('/');

function podPlaces(pod: Pod, nodes: readonly Node[]): ScrapeTargetCandidate[] {
  const podIp = pod.status?.podIP ?? '';
  const node = nodes.find(({ metadata }) => metadata.name === pod.spec?.nodeName);
  const common = { ...podMetaLabels(pod), ...(node && nodeMetaLabels(node)) };
  return listContainerPorts(pod).map((one) => {
    // A container without ports is a target, too: relabelings may add the port.
    const address = one.port === undefined ? bracketIpv6Host(podIp) : joinHostAndPort(podIp, one.port.containerPort);
    return { labels: { ...common, ...containerMetaLabels(one), __address__: address }, podIp, name: nameOf(pod) };
  });
}

function endpointPlaces(
  { pods, services, slices, beyond }: TargetDiscoveryContext,
  { isChosen }: Asked,
): ScrapeTargetCandidate[] {
  const near = new Map(pods.map((pod) => [nameOf(pod), pod]));
  return services.filter(isChosen).flatMap((service) => {
    const { namespace = '', name = '' } = service.metadata;
    return slices(namespace, name).flatMap((slice) => placesOfSlice(service, slice, near, beyond !== undefined));
  });
}

function placesOfSlice(
  service: Service,
  slice: EndpointSlice,
  near: ReadonlyMap<string, Pod>,
  findsOthers: boolean,
): ScrapeTargetCandidate[] {
  const { namespace = '', name = '' } = service.metadata;
  return (slice.endpoints ?? []).flatMap((endpoint) => {
    const { targetRef, addresses } = endpoint;
    const isPod = targetRef?.kind === 'Pod';
    const pod = isPod ? near.get(`${targetRef.namespace ?? namespace}/${targetRef.name}`) : undefined;
    if (isPod ? pod === undefined : !findsOthers) return [];
    const ip = pod?.status?.podIP ?? addresses[0] ?? '';
    const ports = slice.ports ?? [];
    return [...ports, ...(pod ? portsNotInService(pod, ports) : [])].map((port) => {
      const inside = pod && listContainerPorts(pod).find((one) => one.port?.containerPort === port.port);
      return {
        labels: {
          ...(pod && podMetaLabels(pod)),
          ...(inside && containerMetaLabels(inside)),
          ...serviceMetaLabels(service),
          ...endpointMetaLabels(slice, endpoint, port, name),
          __address__: joinHostAndPort(ip, port.port ?? 0),
        },
        ...(pod && { podIp: ip }),
        name: pod ? nameOf(pod) : nameOf(service),
      };
    });
  });
}

const servicePlaces = (service: Service): ScrapeTargetCandidate[] =>
  (service.spec?.ports ?? []).map((port) => ({
    labels: {
      ...serviceMetaLabels(service),
      ...servicePortMetaLabels(service, port),
      __address__: `${service.metadata.name}.${service.metadata.namespace}.svc:${port.port}`,
    },
    name: nameOf(service),
  }));

function nodePlaces(node: Node): ScrapeTargetCandidate[] {
  const { addresses = [], daemonEndpoints } = node.status ?? {};
  const ofType = (wanted: string): string | undefined => addresses.find(({ type }) => type === wanted)?.address;
  const ip = ofType('InternalIP') ?? ofType('ExternalIP') ?? ofType('Hostname');
  if (ip === undefined) return [];
  const address = joinHostAndPort(ip, daemonEndpoints?.kubeletEndpoint?.Port ?? 0);
  return [
    {
      labels: { ...nodeMetaLabels(node), __address__: address, instance: node.metadata.name ?? '' },
      name: nameOf(node),
    },
  ];
}

/** Returns one candidate for each path of each Ingress rule. */
export function ingressTargetCandidates(ingress: Ingress): ScrapeTargetCandidate[] {
  const secure = (ingress.spec?.tls ?? []).flatMap(({ hosts = [] }) => hosts);
  const isSecure = (host: string): boolean =>
    secure.some((one) => one === host || (one.startsWith('*.') && host.slice(host.indexOf('.')) === one.slice(1)));
  return (ingress.spec?.rules ?? []).flatMap(({ host = '', http }) => {
    const paths = http?.paths.map(({ path }) => path || '/') ?? ['/'];
    return paths.map((path) => ({
      labels: {
        ...ingressMetaLabels(ingress),
        __address__: host,
        __meta_kubernetes_ingress_host: host,
        __meta_kubernetes_ingress_path: path,
        __meta_kubernetes_ingress_scheme: isSecure(host) ? 'https' : 'http',
      },
      name: nameOf(ingress),
    }));
  });
}
