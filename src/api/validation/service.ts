/**
 * Validation rules for Services, Endpoints and EndpointSlices. Source: Kubernetes 1.36
 * pkg/apis/{core,discovery}/validation.
 */
import { isCidr, specialIpRangeOf } from '../cidr.ts';
import {
  dns1123LabelErrors,
  dns1123SubdomainErrors,
  ipAddressErrors,
  isIpv4,
  isIpv6,
  portNameErrors,
  portNumberErrors,
} from '../names.ts';
import { deepEqual } from '../object.ts';
import type { Endpoints, EndpointSlice, Service, ServicePort, ServiceSpec } from '../objects/service.ts';
import type { ValidationCauses } from './causes.ts';
import { validateLabels } from './metadata.ts';
import { PORT_PROTOCOLS } from './vocabulary.ts';

const ENDPOINTS_MAX = 1000;
const ADDRESSES_MAX = 100;
const PORTS_MAX = 20_000;

export function validateService(causes: ValidationCauses, service: Service): void {
  const spec = service.spec ?? {};
  const type = spec.type ?? '';
  const headless = spec.clusterIP === 'None';
  if (type === '') causes.required('spec.type');
  else causes.oneOf('spec.type', type, ['ClusterIP', 'ExternalName', 'LoadBalancer', 'NodePort']);
  if (type === 'ExternalName') validateExternalName(causes, spec);
  else {
    if (!headless && !spec.ports?.length) causes.required('spec.ports');
    if (headless && (type === 'NodePort' || type === 'LoadBalancer')) {
      causes.invalid('spec.clusterIPs[0]', 'None', `may not be set to 'None' for ${type} services`);
    }
    validateClusterIps(causes, spec);
  }
  validateServicePorts(causes, spec.ports ?? [], type);
  validateLabels(causes, 'spec.selector', spec.selector);
  causes.oneOf('spec.sessionAffinity', spec.sessionAffinity, ['ClientIP', 'None']);
  const timeout = spec.sessionAffinityConfig?.clientIP?.timeoutSeconds;
  if (timeout !== undefined && (timeout <= 0 || timeout > 86_400)) {
    const field = 'spec.sessionAffinityConfig.clientIP.timeoutSeconds';
    causes.invalid(field, timeout, 'must be greater than 0 and less than 86400');
  }
  causes.oneOf('spec.internalTrafficPolicy', spec.internalTrafficPolicy, ['Cluster', 'Local']);
  const isExternal =
    type === 'NodePort' ||
    type === 'LoadBalancer' ||
    (!!spec.externalIPs?.length && (type === 'ClusterIP' || type === 'ExternalName'));
  if (isExternal) causes.oneOf('spec.externalTrafficPolicy', spec.externalTrafficPolicy, ['Cluster', 'Local']);
  else if (spec.externalTrafficPolicy !== undefined) {
    causes.invalid(
      'spec.externalTrafficPolicy',
      spec.externalTrafficPolicy,
      'may only be set for externally-accessible services',
    );
  }
  const isChecked = type === 'LoadBalancer' && spec.externalTrafficPolicy === 'Local';
  if (spec.healthCheckNodePort && !isChecked) {
    const why = "may only be set when `type` is 'LoadBalancer' and `externalTrafficPolicy` is 'Local'";
    causes.invalid('spec.healthCheckNodePort', spec.healthCheckNodePort, why);
  }
  // These fields restrict traffic or choose an implementation, which has an effect only with a load balancer.
  const ofBalancers = ['allocateLoadBalancerNodePorts', 'loadBalancerClass', 'loadBalancerSourceRanges'] as const;
  for (const field of type === 'LoadBalancer' ? [] : ofBalancers) {
    const value = spec[field];
    if (value !== undefined && !(Array.isArray(value) && value.length === 0))
      causes.forbidden(`spec.${field}`, "may only be used when `type` is 'LoadBalancer'");
  }
  causes.oneOf('spec.trafficDistribution', spec.trafficDistribution, [
    'PreferClose',
    'PreferSameNode',
    'PreferSameZone',
  ]);
  causes.oneOf('spec.ipFamilyPolicy', spec.ipFamilyPolicy, ['PreferDualStack', 'RequireDualStack', 'SingleStack']);
  for (const [index, family] of (spec.ipFamilies ?? []).entries())
    causes.oneOf(`spec.ipFamilies[${index}]`, family, ['IPv4', 'IPv6']);
  for (const [index, ip] of (spec.externalIPs ?? []).entries()) {
    const special = specialIpRangeOf(ip);
    causes.invalidEach(`spec.externalIPs[${index}]`, ip, ipAddressErrors(ip));
    // A special address such as loopback would redirect the packets of programs on every node.
    if (special !== undefined) causes.invalid(`spec.externalIPs[${index}]`, ip, `may not be ${special}`);
  }
  for (const [index, range] of (spec.loadBalancerSourceRanges ?? []).entries()) {
    const field = `spec.loadBalancerSourceRanges[${index}]`;
    if (!isCidr(range.trim())) causes.invalid(field, range, 'must be a valid CIDR value, (e.g. 10.9.8.0/24)');
  }
}

function validateExternalName(causes: ValidationCauses, spec: ServiceSpec): void {
  if (spec.clusterIP) causes.forbidden('spec.clusterIPs', 'may not be set for ExternalName services');
  const name = spec.externalName?.replace(/\.$/, '') ?? '';
  if (name === '') causes.required('spec.externalName');
  else causes.invalidEach('spec.externalName', spec.externalName, dns1123SubdomainErrors(name));
}

function validateClusterIps(causes: ValidationCauses, spec: ServiceSpec): void {
  for (const [index, ip] of (spec.clusterIPs ?? [spec.clusterIP ?? '']).entries()) {
    if (ip !== 'None' && ip !== '') causes.invalidEach(`spec.clusterIPs[${index}]`, ip, ipAddressErrors(ip));
  }
  if (spec.clusterIP !== undefined && spec.clusterIPs !== undefined && spec.clusterIPs[0] !== spec.clusterIP) {
    causes.invalid('spec.clusterIPs', spec.clusterIPs, 'first value must match `clusterIP`');
  }
}

function validateServicePorts(causes: ValidationCauses, ports: readonly ServicePort[], type: string): void {
  const names = new Set<string>();
  const pairs = new Set<string>();
  const nodePorts = new Set<string>();
  for (const [index, port] of ports.entries()) {
    const field = `spec.ports[${index}]`;
    if (!port.name) {
      if (ports.length > 1) causes.required(`${field}.name`);
    } else {
      causes.invalidEach(`${field}.name`, port.name, dns1123LabelErrors(port.name));
      causes.unique(`${field}.name`, port.name, names);
    }
    causes.invalidEach(`${field}.port`, port.port ?? 0, portNumberErrors(port.port ?? 0));
    if (!port.protocol) causes.required(`${field}.protocol`);
    else causes.oneOf(`${field}.protocol`, port.protocol, PORT_PROTOCOLS);
    if (typeof port.targetPort === 'string')
      causes.invalidEach(`${field}.targetPort`, port.targetPort, portNameErrors(port.targetPort));
    else if (port.targetPort !== undefined)
      causes.invalidEach(`${field}.targetPort`, port.targetPort, portNumberErrors(port.targetPort));
    if (port.nodePort !== undefined && port.nodePort !== 0) {
      if (type === 'ClusterIP' || type === 'ExternalName') {
        causes.forbidden(`${field}.nodePort`, `may not be used when \`type\` is '${type}'`);
      }
      const nodeKey = `${port.protocol}/${port.nodePort}`;
      causes.unique(`${field}.nodePort`, nodeKey, nodePorts, port.nodePort);
    }
    const pair = `${port.protocol}/${port.port}`;
    causes.unique(field, pair, pairs, { protocol: port.protocol, port: port.port });
  }
}

/** Validates a Service update. A ClusterIP cannot change while the Service's type needs one. */
export function validateServiceUpdate(causes: ValidationCauses, updated: Service, current: Service): void {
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

/** Validates a Service's load balancer status, which becomes packet rules on every node. */
export function validateServiceStatus(causes: ValidationCauses, updated: Service, current: Service): void {
  const ingress = updated.status?.loadBalancer?.ingress ?? [];
  if (ingress.length === 0 || deepEqual(ingress, current.status?.loadBalancer?.ingress)) return;
  const field = 'status.loadBalancer.ingress';
  if (updated.spec?.type !== 'LoadBalancer')
    causes.forbidden(field, "may only be used when `spec.type` is 'LoadBalancer'");
  for (const [index, { ip = '', hostname = '', ipMode }] of ingress.entries()) {
    const at = `${field}[${index}]`;
    if (ip !== '') causes.invalidEach(`${at}.ip`, ip, ipAddressErrors(ip));
    if (hostname !== '') causes.invalidEach(`${at}.hostname`, hostname, dns1123SubdomainErrors(hostname));
    causes.oneOf(`${at}.ipMode`, ipMode, ['Proxy', 'VIP']);
  }
}

export function validateEndpoints(causes: ValidationCauses, endpoints: Endpoints): void {
  for (const [index, subset] of (endpoints.subsets ?? []).entries()) {
    const field = `subsets[${index}]`;
    if (!subset.addresses?.length && !subset.notReadyAddresses?.length) {
      causes.required(field, 'must specify `addresses` or `notReadyAddresses`');
    }
    for (const list of ['addresses', 'notReadyAddresses'] as const)
      for (const [at, { ip = '', hostname = '', nodeName }] of (subset[list] ?? []).entries()) {
        const place = `${field}.${list}[${at}]`;
        causes.invalidEach(`${place}.ip`, ip, ipAddressErrors(ip));
        // hostname and nodeName are copied into EndpointSlices, so they must satisfy the EndpointSlice rules.
        if (hostname !== '') causes.invalidEach(`${place}.hostname`, hostname, dns1123LabelErrors(hostname));
        if (nodeName !== undefined) causes.invalidEach(`${place}.nodeName`, nodeName, dns1123SubdomainErrors(nodeName));
      }
    for (const [at, port] of (subset.ports ?? []).entries()) {
      causes.invalidEach(`${field}.ports[${at}].port`, port.port ?? 0, portNumberErrors(port.port ?? 0));
      if ((subset.ports?.length ?? 0) > 1 && !port.name) causes.required(`${field}.ports[${at}].name`);
    }
  }
}

export function validateEndpointSlice(causes: ValidationCauses, slice: EndpointSlice): void {
  if (!slice.addressType) causes.required('addressType');
  else causes.oneOf('addressType', slice.addressType, ['FQDN', 'IPv4', 'IPv6']);
  const endpoints = slice.endpoints ?? [];
  causes.atMostItems('endpoints', endpoints, ENDPOINTS_MAX);
  for (const [index, endpoint] of endpoints.entries()) {
    const field = `endpoints[${index}].addresses`;
    const addresses = endpoint.addresses ?? [];
    if (addresses.length === 0) causes.required(field, 'must contain at least 1 address');
    else causes.atMostItems(field, addresses, ADDRESSES_MAX);
    for (const [at, address] of addresses.entries())
      causes.invalidEach(`${field}[${at}]`, address, addressProblems(slice.addressType, address));
    const { hostname, nodeName } = endpoint;
    if (hostname !== undefined)
      causes.invalidEach(`endpoints[${index}].hostname`, hostname, dns1123LabelErrors(hostname));
    if (nodeName !== undefined)
      causes.invalidEach(`endpoints[${index}].nodeName`, nodeName, dns1123SubdomainErrors(nodeName));
  }
  const ports = slice.ports ?? [];
  causes.atMostItems('ports', ports, PORTS_MAX);
  const names = new Set<string>();
  for (const [index, port] of ports.entries()) {
    const name = port.name ?? '';
    if (name !== '') causes.invalidEach(`ports[${index}].name`, name, dns1123LabelErrors(name));
    causes.unique(`ports[${index}].name`, name, names);
    if (port.protocol === undefined) causes.required(`ports[${index}].protocol`);
    else causes.oneOf(`ports[${index}].protocol`, port.protocol, PORT_PROTOCOLS);
    if (port.port !== undefined) causes.invalidEach(`ports[${index}].port`, port.port, portNumberErrors(port.port));
  }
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
