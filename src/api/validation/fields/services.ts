/**
 * Validation rules for Services, Endpoints and EndpointSlices. Source: Kubernetes 1.36
 * pkg/apis/{core,discovery}/validation.
 */
import { isCidr } from '#src/base/cidr.ts';
import { formatIpv6, ipv6ToBigInt, isIpv4, isIpv6 } from '#src/base/ip-numbers.ts';
import { specialIpRangeOf } from '../../cidr.ts';
import { dns1123LabelErrors, dns1123SubdomainErrors, ipAddressErrors } from '../../names.ts';
import { deepEqual } from '../../object.ts';
import type { Endpoint, EndpointSlice, Service, ServicePort, ServiceSpec } from '../../objects/service.ts';
import type { ValidationCauses } from '../causes.ts';
import { validateLabels } from '../metadata.ts';
import { checkSourceRangesAnnotation, checkTopologyModeAnnotation } from './annotations.ts';
import {
  CHECK_EMPTY_STRING,
  CHECK_EVEN_IF_EMPTY,
  type CheckContext,
  checkDnsLabel,
  checkDnsSubdomain,
  checkEachItem,
  checkEnumValue,
  checkIpAddress,
  checkIpSyntax,
  checkLabelValue,
  checkPort,
  checkProtocol,
  checkQualifiedName,
  FIELD_REQUIRED,
  type FieldCheck,
  type FieldRuleTable,
  forbiddenIf,
  incompleteIf,
  invalidIf,
  mustBeOneOf,
  mustBePresent,
  mustBeUniqueBy,
  mustHaveAtMostItems,
  mustHaveUniqueItems,
  mustNotChange,
  mustSatisfy,
  onlyIf,
  requiredIf,
} from './checks.ts';
import { checkBalancerHostname, checkUnambiguousCidr } from './network.ts';

const ADDRESSES_MAX = 100;
const clusterIp: FieldCheck = (causes, field, value: string, context) => {
  if (value !== 'None' || !field.endsWith('[0]')) checkIpAddress(causes, field, value as never, context);
};

const ONLY_BALANCERS = "may only be used when `type` is 'LoadBalancer'";

const isBalancer = ({ type }: ServiceSpec): boolean => type === 'LoadBalancer';
const isExternalName = ({ type }: ServiceSpec): boolean => type === 'ExternalName';

export const SERVICE_FIELD_RULES: FieldRuleTable = {
  'core.v1.Service': {
    external: { whole: [checkSourceRangesAnnotation, checkTopologyModeAnnotation] },
    update: [validateServiceUpdate],
  },
  'core.v1.ServiceSpec': {
    always: {
      type: [FIELD_REQUIRED, mustBeOneOf('ClusterIP', 'ExternalName', 'LoadBalancer', 'NodePort')],
      ports: [
        requiredIf((spec: ServiceSpec) => !isExternalName(spec) && spec.clusterIP !== 'None'),
        namedIfSeveral,
        distinctPorts,
      ],
      selector: [validateLabels],
      externalName: [onlyIf(isExternalName), CHECK_EVEN_IF_EMPTY, externalName],
      'sessionAffinity internalTrafficPolicy': [CHECK_EMPTY_STRING, checkEnumValue],
      externalTrafficPolicy: [CHECK_EMPTY_STRING, externalTrafficPolicy],
      healthCheckNodePort: [
        invalidIf(
          (spec: ServiceSpec) =>
            spec.healthCheckNodePort !== 0 && !(isBalancer(spec) && spec.externalTrafficPolicy === 'Local'),
          "may only be set when `type` is 'LoadBalancer' and `externalTrafficPolicy` is 'Local'",
        ),
      ],
      externalIPs: [checkEachItem(checkIpSyntax), checkEachItem(notSpecialAddress)],
      'allocateLoadBalancerNodePorts loadBalancerClass loadBalancerSourceRanges': [
        forbiddenIf((spec: ServiceSpec) => !isBalancer(spec), ONLY_BALANCERS),
      ],
      loadBalancerSourceRanges: [
        onlyIf((spec: ServiceSpec) => spec.loadBalancerSourceRanges?.length !== 0),
        checkEachItem(
          mustSatisfy((range: string) => isCidr(range.trim()), 'must be a valid CIDR value, (e.g. 10.9.8.0/24)'),
        ),
      ],
      trafficDistribution: [mustBeOneOf('PreferClose', 'PreferSameNode', 'PreferSameZone')],
      ipFamilyPolicy: [mustBeOneOf('PreferDualStack', 'RequireDualStack', 'SingleStack')],
      ipFamilies: [checkEachItem(mustBeOneOf('IPv4', 'IPv6'))],
      whole: [clusterIpsOfType],
    },
    external: {
      loadBalancerClass: [checkQualifiedName],
      clusterIPs: [checkEachItem(clusterIp)],
      ipFamilies: [mustHaveUniqueItems()],
      externalIPs: [checkEachItem(checkIpAddress)],
      loadBalancerSourceRanges: [checkEachItem(checkUnambiguousCidr)],
      whole: [noAddresses, firstAddress],
    },
  },
  'core.v1.ServicePort': {
    always: {
      name: [checkDnsLabel],
      port: [CHECK_EVEN_IF_EMPTY, checkPort],
      targetPort: [checkPort],
      protocol: [FIELD_REQUIRED, checkProtocol],
      nodePort: [typeHasNodePorts],
    },
    external: { appProtocol: [checkQualifiedName] },
  },
  'core.v1.ClientIPConfig': {
    always: {
      timeoutSeconds: [
        mustSatisfy(
          (seconds: number) => seconds > 0 && seconds <= 86_400,
          'must be greater than 0 and less than 86400',
        ),
      ],
    },
  },
  // The status of a load balancer becomes packet rules on every node.
  'core.v1.LoadBalancerStatus': {
    status: {
      ingress: [
        onlyIf(hasNewIngress),
        forbiddenIf(
          (_status, { object }) => !isBalancer((object as Service).spec ?? {}),
          "may only be used when `spec.type` is 'LoadBalancer'",
        ),
      ],
    },
  },
  'core.v1.LoadBalancerIngress': {
    status: { ip: [checkIpSyntax], hostname: [checkDnsSubdomain], ipMode: [mustBeOneOf('Proxy', 'VIP')] },
    external: { hostname: [checkBalancerHostname], whole: [modeNeedsAddress] },
  },
  'core.v1.EndpointSubset': {
    always: {
      whole: [
        incompleteIf(
          ({ addresses, notReadyAddresses }: Record<string, unknown[]>) =>
            !addresses?.length && !notReadyAddresses?.length,
          'must specify `addresses` or `notReadyAddresses`',
        ),
      ],
      ports: [namedIfSeveral],
    },
  },
  'core.v1.EndpointAddress': {
    // hostname and nodeName are copied into EndpointSlices, so they must satisfy the EndpointSlice rules.
    always: { ip: [CHECK_EVEN_IF_EMPTY, checkIpSyntax], hostname: [checkDnsLabel], nodeName: [checkDnsSubdomain] },
    external: { ip: [checkIpAddress] },
  },
  'core.v1.EndpointPort': {
    always: { port: [CHECK_EVEN_IF_EMPTY, checkPort] },
    external: { name: [checkDnsLabel], protocol: [checkEnumValue], appProtocol: [checkQualifiedName] },
  },
  'discovery.v1.EndpointSlice': {
    always: {
      addressType: [FIELD_REQUIRED, mustBeOneOf('FQDN', 'IPv4', 'IPv6')],
      endpoints: [mustHaveAtMostItems(1000)],
      ports: [mustHaveAtMostItems(20_000), mustBeUniqueBy('name')],
    },
    external: { whole: [canonicalAddresses] },
    update: [mustNotChange('addressType', '')],
  },
  'discovery.v1.Endpoint': { always: { whole: [sliceEndpoint] } },
  'discovery.v1.EndpointPort': {
    always: {
      name: [onlyIf(({ name }: { name?: string }) => name !== ''), checkDnsLabel],
      protocol: [mustBePresent(), checkProtocol],
      port: [checkPort],
    },
    external: { appProtocol: [checkQualifiedName] },
  },
  'discovery.v1.EndpointHints': { external: { 'forZones forNodes': [mustBeUniqueBy('name')] } },
  'discovery.v1.ForZone': { external: { name: [checkLabelValue] } },
  'discovery.v1.ForNode': { external: { name: [CHECK_EVEN_IF_EMPTY, checkDnsSubdomain] } },
};

function externalName(causes: ValidationCauses, field: string, value: string): void {
  const name = value.replace(/\.$/, '');
  if (name === '') causes.required(field);
  else causes.invalidEach(field, value, dns1123SubdomainErrors(name));
}

function externalTrafficPolicy(
  causes: ValidationCauses,
  field: string,
  policy: string,
  { parent }: CheckContext,
): void {
  const { type, externalIPs = [] } = parent as ServiceSpec;
  const hasExternalIps = externalIPs.length > 0 && (type === 'ClusterIP' || type === 'ExternalName');
  if (type === 'NodePort' || type === 'LoadBalancer' || hasExternalIps)
    causes.oneOf(field, policy, ['Cluster', 'Local']);
  else causes.invalid(field, policy, 'may only be set for externally-accessible services');
}

/** Rejects a special address such as loopback, which would redirect the packets of programs on every node. */
function notSpecialAddress(causes: ValidationCauses, field: string, ip: string): void {
  const special = specialIpRangeOf(ip);
  if (special !== undefined) causes.invalid(field, ip, `may not be ${special}`);
}

function clusterIpsOfType(causes: ValidationCauses, field: string, { type, clusterIP, clusterIPs }: ServiceSpec): void {
  const at = `${field}.clusterIPs`;
  if (type === 'ExternalName') {
    if (clusterIP) causes.forbidden(at, 'may not be set for ExternalName services');
    return;
  }
  if (clusterIP === 'None' && (type === 'NodePort' || type === 'LoadBalancer'))
    causes.invalid(`${at}[0]`, 'None', `may not be set to 'None' for ${type} services`);
  for (const [index, ip] of (clusterIPs ?? [clusterIP ?? '']).entries())
    if (ip !== 'None' && ip !== '') causes.invalidEach(`${at}[${index}]`, ip, ipAddressErrors(ip));
  if (clusterIP !== undefined && clusterIPs !== undefined && clusterIPs[0] !== clusterIP)
    causes.invalid(at, clusterIPs, 'first value must match `clusterIP`');
}

function namedIfSeveral(causes: ValidationCauses, field: string, ports: { name?: string }[]): void {
  for (const [index, { name }] of ports.entries())
    if (!name && ports.length > 1) causes.required(`${field}[${index}].name`);
}

function distinctPorts(causes: ValidationCauses, field: string, ports: ServicePort[]): void {
  const names = new Set<string>();
  const numbers = new Set<string>();
  const nodePorts = new Set<string>();
  for (const [index, { name, protocol, port, nodePort }] of ports.entries()) {
    const at = `${field}[${index}]`;
    if (name) causes.unique(`${at}.name`, name, names);
    if (nodePort) causes.unique(`${at}.nodePort`, `${protocol}/${nodePort}`, nodePorts, nodePort);
    causes.unique(at, `${protocol}/${port}`, numbers, { protocol, port });
  }
}

function typeHasNodePorts(causes: ValidationCauses, field: string, port: number, { object }: CheckContext): void {
  const type = (object as Service).spec?.type;
  if (port !== 0 && (type === 'ClusterIP' || type === 'ExternalName'))
    causes.forbidden(field, `may not be used when \`type\` is '${type}'`);
}

function hasNewIngress({ ingress }: { ingress: unknown[] }, { current }: CheckContext): boolean {
  return ingress.length > 0 && !deepEqual(ingress, (current as Service).status?.loadBalancer?.ingress);
}

/** Validates an endpoint. This is one check and not one per field, because each write of a slice has up to 1,000. */
function sliceEndpoint(
  causes: ValidationCauses,
  field: string,
  endpoint: Partial<Endpoint>,
  { object }: CheckContext,
): void {
  const { addresses = [], hostname, nodeName } = endpoint;
  if (addresses.length === 0) causes.required(`${field}.addresses`, 'must contain at least 1 address');
  if (addresses.length > ADDRESSES_MAX) causes.tooMany(`${field}.addresses`, addresses.length, ADDRESSES_MAX);
  for (let index = 0; index < addresses.length; index += 1) {
    const problems = addressProblems((object as EndpointSlice).addressType, addresses[index]!);
    if (problems.length > 0) causes.invalidEach(`${field}.addresses[${index}]`, addresses[index], problems);
  }
  if (hostname !== undefined) causes.invalidEach(`${field}.hostname`, hostname, dns1123LabelErrors(hostname));
  if (nodeName !== undefined) causes.invalidEach(`${field}.nodeName`, nodeName, dns1123SubdomainErrors(nodeName));
}

/** Validates a Service update. A ClusterIP cannot change while the Service's type needs one. */
function validateServiceUpdate(causes: ValidationCauses, updated: Service, current: Service): void {
  const areBalancers = [updated, current].every(({ spec }) => spec?.type === 'LoadBalancer');
  if (areBalancers && updated.spec?.loadBalancerClass !== current.spec?.loadBalancerClass)
    causes.invalid('spec.loadBalancerClass', updated.spec?.loadBalancerClass, 'may not change once set');
  if (updated.spec?.type === 'ExternalName' || current.spec?.type === 'ExternalName') return;
  const before = current.spec?.clusterIP ?? '';
  const after = updated.spec?.clusterIP ?? '';
  if (before !== '' && after !== before) {
    if (after === '') causes.invalid('spec.clusterIPs[0]', '', 'primary clusterIP can not be unset');
    else causes.invalid('spec.clusterIPs[0]', updated.spec?.clusterIPs ?? [after], 'may not change once set');
  }
  const second = current.spec?.clusterIPs?.[1];
  const wanted = updated.spec?.clusterIPs?.[1];
  if (second !== undefined && wanted !== undefined && second !== wanted)
    causes.invalid('spec.clusterIPs[1]', updated.spec?.clusterIPs, 'may not change once set');
}

function addressProblems(type: string, address: string): string[] {
  if (type === 'FQDN') {
    const name = address.replace(/\.$/, '');
    return name.includes('.') ? dns1123SubdomainErrors(name) : ['must be a domain with at least two labels'];
  }
  if (type !== 'IPv4' && type !== 'IPv6') return [];
  if ((type === 'IPv4' ? isIpv4 : isIpv6)(address)) return [];
  return ipAddressErrors(address).length > 0 ? ipAddressErrors(address) : [`must be an ${type} address`];
}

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

function modeNeedsAddress(causes: ValidationCauses, field: string, ingress: { ip?: string; ipMode?: string }): void {
  if (ingress.ipMode !== undefined && !ingress.ip)
    causes.forbidden(`${field}.ipMode`, 'may not be specified when `ip` is not set');
}
