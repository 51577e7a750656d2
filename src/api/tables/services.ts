/** Tables of Services and their endpoints. Source: Kubernetes 1.36 pkg/printers/internalversion/printers.go. */
import { formatLabels } from '../selectors.ts';
import type { Endpoints, EndpointSlice, Service } from '../objects/service.ts';
import {
  ageCell,
  AGE_COLUMN,
  defineColumn,
  NAME_COLUMN,
  SELECTOR_COLUMN,
  formatTruncatedList,
  nameCell,
  defineTablePrinter,
} from './printer.ts';

/** The maximum number of names listed before `+ N more...`. */
const LIST_SHOWN_MAX = 3;

export const servicePrinter = defineTablePrinter<Service>(
  [
    NAME_COLUMN,
    defineColumn('Type', 'How the Service is reached.'),
    defineColumn('Cluster-IP', 'Address inside the cluster.'),
    defineColumn('External-IP', 'Addresses outside the cluster.'),
    defineColumn('Port(s)', 'Ports with their node ports and protocols.'),
    AGE_COLUMN,
    SELECTOR_COLUMN,
  ],
  (service, nowMs) => {
    const spec = service.spec ?? {};
    const ports = (spec.ports ?? []).map(({ port, nodePort, protocol }) =>
      nodePort ? `${port}:${nodePort}/${protocol ?? 'TCP'}` : `${port}/${protocol ?? 'TCP'}`,
    );
    return [
      nameCell(service),
      spec.type ?? 'ClusterIP',
      spec.clusterIPs?.[0] ?? (spec.clusterIP || '<none>'),
      externalAddress(service),
      ports.join(',') || '<none>',
      ageCell(service, nowMs),
      formatLabels(spec.selector) || '<none>',
    ];
  },
);

export const endpointsPrinter = defineTablePrinter<Endpoints>(
  [NAME_COLUMN, defineColumn('Endpoints', 'Addresses with their ports.'), AGE_COLUMN],
  (endpoints, nowMs) => [nameCell(endpoints), endpointsText(endpoints), ageCell(endpoints, nowMs)],
);

export const endpointSlicePrinter = defineTablePrinter<EndpointSlice>(
  [
    NAME_COLUMN,
    defineColumn('AddressType', 'Kind of its addresses.'),
    defineColumn('Ports', 'Ports of all its endpoints.'),
    defineColumn('Endpoints', 'Addresses of its endpoints.'),
    AGE_COLUMN,
  ],
  (slice, nowMs) => {
    const ports = (slice.ports ?? []).map(({ name, port }) => (port === undefined ? (name ?? '*') : String(port)));
    const addresses = (slice.endpoints ?? []).flatMap((endpoint) => endpoint.addresses ?? []);
    return [
      nameCell(slice),
      slice.addressType ?? '',
      ports.length === 0 ? '<unset>' : formatTruncatedList(ports, LIST_SHOWN_MAX),
      addresses.length === 0 ? '<unset>' : formatTruncatedList(addresses, LIST_SHOWN_MAX),
      ageCell(slice, nowMs),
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
  return formatTruncatedList(all, LIST_SHOWN_MAX) || '<none>';
}
