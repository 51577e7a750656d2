/** Rules of the fields of Services, endpoints, Ingresses and the ranges of nodes. */
import { isCidr } from '../../cidr.ts';
import type { ServiceSpec } from '../../objects/service.ts';
import type { Causes } from '../causes.ts';
import {
  each,
  EVEN_EMPTY,
  ip,
  known,
  label,
  labelValue,
  must,
  oneOf,
  qualified,
  subdomain,
  unique,
  uniqueBy,
  urlPath,
  type Check,
  type RuleTable,
} from './checks.ts';

const cidr = must(isCidr, 'must be a valid CIDR value, (e.g. 10.9.8.0/24 or 2001:db8::/64)');

/** Of addresses or ranges, alone or in `ip`. */
export const onePerFamily = must((items: (string | { ip?: string })[]) => {
  const families = items.map((item) => (typeof item === 'string' ? item : (item.ip ?? '')).includes(':'));
  return new Set(families).size === families.length;
}, 'may specify no more than one for each IP family');

const clusterIp: Check = (causes, field, value: string, facts) => {
  if (value !== 'None') ip(causes, field, value as never, facts);
};

export const NETWORK_RULES: RuleTable = {
  'core.v1.ServiceSpec': {
    fields: { loadBalancerClass: [qualified], clusterIPs: [each(clusterIp)], ipFamilies: [unique()] },
    whole: [noAddresses, emptyFirstAddress],
  },
  'core.v1.ServicePort': { fields: { appProtocol: [qualified] } },
  'core.v1.EndpointPort': { fields: { name: [label], protocol: [known], appProtocol: [qualified] } },
  'core.v1.NodeSpec': { fields: { podCIDRs: [each(cidr), onePerFamily] } },
  'discovery.v1.EndpointPort': { fields: { appProtocol: [qualified] } },
  'discovery.v1.EndpointHints': { fields: { 'forZones forNodes': [uniqueBy('name')] } },
  'discovery.v1.ForZone': { fields: { name: [labelValue] } },
  'discovery.v1.ForNode': { fields: { name: [EVEN_EMPTY, subdomain] } },
  'networking.v1.IngressClassSpec': { fields: { controller: [urlPath] } },
  'networking.v1.IngressTLS': { fields: { secretName: [subdomain] } },
  'networking.v1.IngressClassParametersReference': {
    fields: { apiGroup: [subdomain], scope: [oneOf('Cluster', 'Namespace')] },
  },
  'networking.v1.ParentReference': { fields: { group: [subdomain] } },
};

function noAddresses(causes: Causes, field: string, spec: ServiceSpec): void {
  if (spec.type === 'ExternalName' && spec.externalTrafficPolicy !== undefined)
    causes.invalid(
      `${field}.externalTrafficPolicy`,
      spec.externalTrafficPolicy,
      'may only be set for externally-accessible services',
    );
  for (const name of spec.type === 'ExternalName' ? (['clusterIPs', 'ipFamilies', 'ipFamilyPolicy'] as const) : [])
    if (spec[name] !== undefined) causes.forbidden(`${field}.${name}`, 'may not be set for ExternalName services');
}

function emptyFirstAddress(causes: Causes, field: string, { clusterIP, clusterIPs }: ServiceSpec): void {
  if (!clusterIP && clusterIPs?.[0] === '')
    causes.invalid(`${field}.clusterIPs`, clusterIPs, 'must be empty when `clusterIP` is not specified');
}
