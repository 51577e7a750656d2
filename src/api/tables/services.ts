/** Tables of Services and their endpoints. Source: Kubernetes 1.36 pkg/printers/internalversion/printers.go. */
import { formatLabels } from '../selectors.ts';
import type { Endpoints, EndpointSlice, Service } from '../objects/service.ts';
import { age, AGE, column, NAME, SELECTOR, firstOf, nameOf, printer } from './printer.ts';

/** The maximum number of names listed before `+ N more...`. */
const LIST_SHOWN_MAX = 3;

export const service = printer<Service>(
  [
    NAME,
    column('Type', 'How the Service is reached.'),
    column('Cluster-IP', 'Address inside the cluster.'),
    column('External-IP', 'Addresses outside the cluster.'),
    column('Port(s)', 'Ports with their node ports and protocols.'),
    AGE,
    SELECTOR,
  ],
  (service, nowMs) => {
    const spec = service.spec ?? {};
    const ports = (spec.ports ?? []).map(({ port, nodePort, protocol }) =>
      nodePort ? `${port}:${nodePort}/${protocol ?? 'TCP'}` : `${port}/${protocol ?? 'TCP'}`,
    );
    return [
      nameOf(service),
      spec.type ?? 'ClusterIP',
      spec.clusterIPs?.[0] ?? (spec.clusterIP || '<none>'),
      externalAddress(service),
      ports.join(',') || '<none>',
      age(service, nowMs),
      formatLabels(spec.selector) || '<none>',
    ];
  },
);

export const endpoints = printer<Endpoints>(
  [NAME, column('Endpoints', 'Addresses with their ports.'), AGE],
  (endpoints, nowMs) => [nameOf(endpoints), endpointsText(endpoints), age(endpoints, nowMs)],
);

export const endpointSlice = printer<EndpointSlice>(
  [
    NAME,
    column('AddressType', 'Kind of its addresses.'),
    column('Ports', 'Ports of all its endpoints.'),
    column('Endpoints', 'Addresses of its endpoints.'),
    AGE,
  ],
  (slice, nowMs) => {
    const ports = (slice.ports ?? []).map(({ name, port }) => (port === undefined ? (name ?? '*') : String(port)));
    const addresses = (slice.endpoints ?? []).flatMap((endpoint) => endpoint.addresses ?? []);
    return [
      nameOf(slice),
      slice.addressType ?? '',
      ports.length === 0 ? '<unset>' : firstOf(ports, LIST_SHOWN_MAX),
      addresses.length === 0 ? '<unset>' : firstOf(addresses, LIST_SHOWN_MAX),
      age(slice, nowMs),
    ];
  },
);

function externalAddress(service: Service): string {
  const spec = service.spec ?? {};
  const external = spec.externalIPs ?? [];
  if (spec.type === 'ExternalName') return spec.externalName ?? '';
  if (spec.type !== 'LoadBalancer') return external.join(',') || '<none>';
  const balancer = (service.status?.loadBalancer?.ingress ?? []).map(({ ip, hostname }) => ip || hostname || '');
  return [...balancer, ...external].join(',') || '<pending>';
}

function endpointsText(endpoints: Endpoints): string {
  const all: string[] = [];
  for (const subset of endpoints.subsets ?? []) {
    for (const { ip } of subset.addresses ?? []) {
      if (!subset.ports?.length) all.push(ip);
      for (const { port } of subset.ports ?? []) all.push(ip.includes(':') ? `[${ip}]:${port}` : `${ip}:${port}`);
    }
  }
  return firstOf(all, LIST_SHOWN_MAX) || '<none>';
}
