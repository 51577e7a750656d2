/** Validation rules for the fields of Services, endpoints, Ingresses and the address ranges of nodes. */
import { formatIpv6, ipv6ToBigInt } from '#src/base/ip-numbers.ts';
import { isCidr, parseCidr } from '../../cidr.ts';
import { isIpv6 } from '../../names.ts';
import type { EndpointSlice, ServiceSpec } from '../../objects/service.ts';
import type { ValidationCauses } from '../causes.ts';
import {
  checkEachItem,
  CHECK_EVEN_IF_EMPTY,
  checkIpAddress,
  checkEnumValue,
  checkDnsLabel,
  checkLabelValue,
  mustSatisfy,
  mustBeOneOf,
  checkQualifiedName,
  checkDnsSubdomain,
  makeStringFieldCheck,
  mustHaveUniqueItems,
  mustBeUniqueBy,
  checkUrlPath,
  type FieldCheck,
  type FieldRuleTable,
} from './checks.ts';

const cidr = mustSatisfy(isCidr, 'must be a valid CIDR value, (e.g. 10.9.8.0/24 or 2001:db8::/64)');

/**
 * Rejects ambiguous CIDRs such as `192.0.2.1/24` and `::ffff:192.0.2.0/120`, on whose meaning programs disagree
 * (KEP-4858).
 */
const network = makeStringFieldCheck((value) => {
  const range = parseCidr(value.trim());
  if (range === undefined) return [];
  if (range.address >> 32n === 0xffffn) return ['must not have an IPv4-mapped IPv6 address'];
  const size = 1n << BigInt((range.family === 4 ? 32 : 128) - range.prefix);
  return range.address % size === 0n ? [] : ['must not have bits set beyond the prefix length'];
});

/**
 * Checks that a list has at most one entry per IP family. Entries are addresses or ranges, as strings or in an `ip`
 * field.
 */
export const checkOnePerIpFamily = mustSatisfy((items: (string | { ip?: string })[]) => {
  const families = items.map((item) => (typeof item === 'string' ? item : (item.ip ?? '')).includes(':'));
  return new Set(families).size === families.length;
}, 'may specify no more than one for each IP family');

const clusterIp: FieldCheck = (causes, field, value: string, facts) => {
  if (value !== 'None' || !field.endsWith('[0]')) checkIpAddress(causes, field, value as never, facts);
};

export const NETWORK_FIELD_RULES: FieldRuleTable = {
  'core.v1.ServiceSpec': {
    fields: {
      loadBalancerClass: [checkQualifiedName],
      clusterIPs: [checkEachItem(clusterIp)],
      ipFamilies: [mustHaveUniqueItems()],
      externalIPs: [checkEachItem(checkIpAddress)],
      loadBalancerSourceRanges: [checkEachItem(network)],
    },
    whole: [noAddresses, firstAddress],
  },
  'core.v1.EndpointAddress': { fields: { ip: [checkIpAddress] } },
  'discovery.v1.EndpointSlice': { whole: [canonicalAddresses] },
  'networking.v1.IPBlock': { fields: { cidr: [network], except: [checkEachItem(network)] } },
  'core.v1.ServicePort': { fields: { appProtocol: [checkQualifiedName] } },
  'core.v1.EndpointPort': {
    fields: { name: [checkDnsLabel], protocol: [checkEnumValue], appProtocol: [checkQualifiedName] },
  },
  'core.v1.NodeSpec': { fields: { podCIDRs: [checkEachItem(cidr), checkEachItem(network), checkOnePerIpFamily] } },
  'discovery.v1.EndpointPort': { fields: { appProtocol: [checkQualifiedName] } },
  'discovery.v1.EndpointHints': { fields: { 'forZones forNodes': [mustBeUniqueBy('name')] } },
  'discovery.v1.ForZone': { fields: { name: [checkLabelValue] } },
  'discovery.v1.ForNode': { fields: { name: [CHECK_EVEN_IF_EMPTY, checkDnsSubdomain] } },
  'networking.v1.IngressClassSpec': { fields: { controller: [checkUrlPath] } },
  'networking.v1.IngressTLS': { fields: { secretName: [checkDnsSubdomain] } },
  'networking.v1.IngressClassParametersReference': {
    fields: { apiGroup: [checkDnsSubdomain], scope: [mustBeOneOf('Cluster', 'Namespace')] },
  },
  'networking.v1.ParentReference': { fields: { group: [checkDnsSubdomain] } },
};

function noAddresses(causes: ValidationCauses, field: string, spec: ServiceSpec): void {
  if (spec.type === 'ExternalName' && spec.externalTrafficPolicy !== undefined)
    causes.invalid(
      `${field}.externalTrafficPolicy`,
      spec.externalTrafficPolicy,
      'may only be set for externally-accessible services',
    );
  for (const name of spec.type === 'ExternalName' ? (['clusterIPs', 'ipFamilies', 'ipFamilyPolicy'] as const) : [])
    if (spec[name] !== undefined) causes.forbidden(`${field}.${name}`, 'may not be set for ExternalName services');
}

function firstAddress(causes: ValidationCauses, field: string, { clusterIP, clusterIPs = [] }: ServiceSpec): void {
  if (!clusterIP && clusterIPs[0] === '')
    causes.invalid(`${field}.clusterIPs`, clusterIPs, 'must be empty when `clusterIP` is not specified');
  else if (clusterIPs.length > 1 && clusterIPs.includes('None'))
    causes.invalid(`${field}.clusterIPs`, clusterIPs, "'None' must be the first and only value");
}

function canonicalAddresses(
  causes: ValidationCauses,
  _root: string,
  { addressType, endpoints = [] }: EndpointSlice,
): void {
  if (addressType !== 'IPv6') return;
  for (const [index, { addresses = [] }] of endpoints.entries())
    for (const [at, address] of addresses.entries()) {
      const canonical = isIpv6(address) ? formatIpv6(ipv6ToBigInt(address)) : address;
      if (canonical !== address)
        causes.invalid(`endpoints[${index}].addresses[${at}]`, address, `must be in canonical form ("${canonical}")`);
    }
}
