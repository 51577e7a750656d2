/** Builds a DNS view of a few objects, with the same indices as a node's cache. */
import type { KubeObject } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { Endpoint, EndpointSlice, Service, ServiceSpec } from '#src/api/objects/service.ts';
import { type IndexFunction, objectCacheKey } from '#src/client/object-copy.ts';
import type { Informer } from '#src/client/informer.ts';
import {
  createDnsView,
  dnsEndpointSliceIndices,
  type DnsInformers,
  dnsPodIndices,
  dnsServiceIndices,
  type DnsView,
} from '#src/network/dns/view.ts';

export interface DnsObjects {
  namespaces?: string[];
  services?: Service[];
  slices?: EndpointSlice[];
  pods?: Pod[];
}

function still<T extends KubeObject>(objects: T[], indices: Record<string, IndexFunction<T>> = {}): Informer<T> {
  return {
    get: (namespace: string | undefined, name: string) =>
      objects.find(
        (object) => objectCacheKey(object) === objectCacheKey({ metadata: { namespace, name } } as KubeObject),
      ),
    list: () => objects,
    byIndex: (index: string, key: string) => objects.filter((object) => indices[index]?.(object).includes(key)),
  } as Informer<T>;
}

export function viewFrom({
  namespaces = ['shop', 'default'],
  services = [],
  slices = [],
  pods = [],
}: DnsObjects): DnsView {
  const informers: DnsInformers = {
    services: still(services, dnsServiceIndices),
    slices: still(slices, dnsEndpointSliceIndices),
    namespaces: still(
      namespaces.map((name): KubeObject => ({ apiVersion: 'v1', kind: 'Namespace', metadata: { name } })),
    ),
    pods: still(pods, dnsPodIndices),
  };
  const ranges = ['10.64.0.0/16', '10.65.0.0/16', 'fd00:1::/64'];
  return createDnsView(informers, { zone: 'cluster.local', ranges, serverIps: () => ['10.65.0.10'] });
}

export const service = (name: string, spec: ServiceSpec, namespace = 'shop'): Service => ({
  metadata: { name, namespace },
  spec,
});

export const slice = (of: string, endpoints: Endpoint[], more: Partial<EndpointSlice> = {}): EndpointSlice => ({
  metadata: {
    name: `${of}-${more.addressType ?? 'x'}`,
    namespace: 'shop',
    labels: { 'kubernetes.io/service-name': of },
  },
  addressType: 'IPv4',
  endpoints,
  ports: [{ name: 'db', port: 5432, protocol: 'TCP' }],
  ...more,
});

export const pod = (name: string, ip: string, more: Partial<Pod['spec'] & object> = {}, namespace = 'shop'): Pod => ({
  metadata: { name, namespace },
  spec: { containers: [], ...more },
  status: { podIP: ip, podIPs: [{ ip }] },
});
