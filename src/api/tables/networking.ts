/** Tables of networking.k8s.io. Source: Kubernetes 1.36 pkg/printers/internalversion/printers.go. */
import type { Ingress, IngressClass, IPAddress, NetworkPolicy, ServiceCIDR } from '../objects/networking.ts';
import {
  AGE_COLUMN,
  ageCell,
  defineColumn,
  defineTablePrinter,
  NAME_COLUMN,
  nameCell,
  selectorCell,
} from './printer.ts';

const HOSTS_SHOWN_MAX = 3;

export const ingressPrinter = defineTablePrinter<Ingress>(
  [
    NAME_COLUMN,
    defineColumn('Class', 'Name of its IngressClass.'),
    defineColumn('Hosts', 'Hosts that its rules are for.'),
    defineColumn('Address', 'Where it is reached.'),
    defineColumn('Ports', 'Ports it is reached at.'),
    AGE_COLUMN,
  ],
  (object, nowMs) => [
    nameCell(object),
    object.spec?.ingressClassName ?? '<none>',
    hostsText(object),
    addressesText(object),
    (object.spec?.tls?.length ?? 0) > 0 ? '80, 443' : '80',
    ageCell(object, nowMs),
  ],
);

function hostsText(object: Ingress): string {
  const rules = object.spec?.rules ?? [];
  const hosts: string[] = [];
  let more = false;
  for (const { host } of rules) {
    more ||= hosts.length === HOSTS_SHOWN_MAX;
    if (!more && host) hosts.push(host);
  }
  if (hosts.length === 0) return '*';
  return more ? `${hosts.join(',')} + ${rules.length - HOSTS_SHOWN_MAX} more...` : hosts.join(',');
}

function addressesText(object: Ingress): string {
  const addresses = (object.status?.loadBalancer?.ingress ?? []).map(({ ip, hostname }) => ip || hostname || '');
  return [...new Set(addresses.filter((address) => address !== ''))].sort().join(',');
}

export const ingressClassPrinter = defineTablePrinter<IngressClass>(
  [
    NAME_COLUMN,
    defineColumn('Controller', 'Who serves the class.'),
    defineColumn('Parameters', 'Where more is said.'),
    AGE_COLUMN,
  ],
  (object, nowMs) => {
    const { controller, parameters } = object.spec ?? {};
    const group = parameters?.apiGroup === undefined ? '' : `.${parameters.apiGroup}`;
    const reference = parameters === undefined ? '<none>' : `${parameters.kind}${group}/${parameters.name}`;
    return [nameCell(object), controller ?? '', reference, ageCell(object, nowMs)];
  },
);

export const networkPolicyPrinter = defineTablePrinter<NetworkPolicy>(
  [NAME_COLUMN, defineColumn('Pod-Selector', 'Labels of the Pods it is for.'), AGE_COLUMN],
  (object, nowMs) => [nameCell(object), selectorCell(object.spec?.podSelector), ageCell(object, nowMs)],
);

export const ipAddressPrinter = defineTablePrinter<IPAddress>(
  [NAME_COLUMN, defineColumn('ParentRef', 'Who uses the address.')],
  (object) => {
    const parent = object.spec?.parentRef;
    if (parent === undefined) return [nameCell(object), '<none>'];
    const resource = parent.group ? `${parent.resource}.${parent.group}` : (parent.resource ?? '');
    const parts = [resource.toLowerCase(), ...(parent.namespace ? [parent.namespace] : []), parent.name ?? ''];
    return [nameCell(object), parts.join('/')];
  },
);

export const serviceCidrPrinter = defineTablePrinter<ServiceCIDR>(
  [NAME_COLUMN, defineColumn('CIDRs', 'Ranges of Service addresses.'), AGE_COLUMN],
  (object, nowMs) => [nameCell(object), (object.spec?.cidrs ?? []).join(','), ageCell(object, nowMs)],
);
