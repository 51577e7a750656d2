/**
 * The objects that DNS names are made of: the Services, EndpointSlices, Namespaces and Pods of the node's cache, found by name and
 * by address.
 */
import { parseCidr } from '#src/api/cidr.ts';
import type { NetworkPod } from '#src/api/network-pod.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { EndpointSlice, Service } from '#src/api/objects/service.ts';
import { hasEnded } from '#src/api/pod-state.ts';
import { SERVICE_NAME_LABEL } from '#src/api/well-known.ts';
import type { Informer } from '#src/client/informer.ts';
import type { IndexFunction } from '#src/client/object-copy.ts';

export interface DnsView {
  /** The domain of the cluster, without a dot at its end. */
  readonly zone: string;
  readonly clusterId?: string | undefined;
  /** The addresses of this server, which the zone names. */
  readonly serverIps: readonly string[];
  /** Ranges whose names only this cluster knows. */
  readonly ranges: readonly string[];
  hasNamespace(name: string): boolean;
  service(namespace: string, name: string): Service | undefined;
  slices(namespace: string, service: string): readonly EndpointSlice[];
  /** The next three take addresses as `addressKey` writes them. */
  servicesAt(ip: string): readonly Service[];
  slicesAt(ip: string): readonly EndpointSlice[];
  podsAt(ip: string): readonly NetworkPod[];
}

/** The canonical spelling of an address; undefined for a text that is none. */
export function addressKey(ip: string): string | undefined {
  if (!ip.includes(':')) return parseCidr(`${ip}/32`) && ip;
  return parseCidr(`${ip}/128`)?.address.toString(16).padStart(32, '0');
}

const keysOf = (ips: readonly (string | undefined)[]): string[] => [
  ...new Set(ips.flatMap((ip) => (ip === undefined ? [] : (addressKey(ip) ?? [])))),
];

export const serviceIndices: Record<string, IndexFunction<Service>> = {
  address: ({ spec }) => keysOf(spec?.clusterIPs ?? [spec?.clusterIP]),
};

export const sliceIndices: Record<string, IndexFunction<EndpointSlice>> = {
  service: ({ metadata }) => [`${metadata.namespace}/${metadata.labels?.[SERVICE_NAME_LABEL] ?? ''}`],
  // Only those with a name of their own have a name by their address.
  address: ({ endpoints = [] }) =>
    keysOf((endpoints ?? []).filter(({ hostname }) => hostname).flatMap(({ addresses }) => addresses)),
};

export const podIndices: Record<string, IndexFunction<NetworkPod>> = {
  // Pods on the network of a machine share its address, which does not tell them apart. A Pod that has ended has given its address
  // back.
  address: ({ spec, status }) =>
    spec?.hostNetwork || hasEnded({ status })
      ? []
      : keysOf([status?.podIP, ...(status?.podIPs ?? []).map(({ ip }) => ip)]),
};

export interface DnsInformers {
  services: Informer<Service>;
  slices: Informer<EndpointSlice>;
  namespaces: Informer<KubeObject>;
  pods: Informer<NetworkPod>;
}

/** A view that follows the informers, which must have the indices above. */
export function viewOf(
  { services, slices, namespaces, pods }: DnsInformers,
  fixed: { zone: string; clusterId?: string; ranges: readonly string[]; serverIps: () => readonly string[] },
): DnsView {
  return {
    zone: fixed.zone,
    clusterId: fixed.clusterId,
    ranges: fixed.ranges,
    get serverIps() {
      return fixed.serverIps();
    },
    hasNamespace: (name) => namespaces.get(undefined, name) !== undefined,
    service: (namespace, name) => services.get(namespace, name),
    slices: (namespace, service) => slices.byIndex('service', `${namespace}/${service}`),
    servicesAt: (ip) => services.byIndex('address', ip),
    slicesAt: (ip) => slices.byIndex('address', ip),
    podsAt: (ip) => pods.byIndex('address', ip),
  };
}
