/** Validation rules for networking.k8s.io. Source: Kubernetes 1.36 pkg/apis/networking/validation/validation.go. */
import { isCidr, isCidrWithin, parseCidr } from '#src/base/cidr.ts';
import {
  dns1123SubdomainErrors,
  domainPrefixedPathErrors,
  ipAddressErrors,
  portNameErrors,
  portNumberErrors,
} from '../../names.ts';
import { deepEqual, type ObjectMeta } from '../../object.ts';
import type {
  HTTPIngressPath,
  Ingress,
  IngressBackend,
  IPBlock,
  NetworkPolicyPeer,
  NetworkPolicyPort,
  ServiceCIDR,
} from '../../objects/networking.ts';
import { INGRESS_CLASS_ANNOTATION } from '../../well-known.ts';
import type { ValidationCauses } from '../causes.ts';
import {
  CHECK_EMPTY_STRING,
  CHECK_EVEN_IF_EMPTY,
  type CheckContext,
  checkDnsLabel,
  checkDnsSubdomain,
  checkEachItem,
  checkEnumValue,
  checkIpAddress,
  checkPathSegment,
  checkPort,
  checkProtocol,
  checkUrlPath,
  FIELD_REQUIRED,
  type FieldCheck,
  type FieldRuleTable,
  forbiddenIf,
  makeStringFieldCheck,
  mustBeOneOf,
  mustBePresent,
  mustHaveAtMostBytes,
  mustNotChange,
  mustSatisfy,
  onlyIf,
  requiredIf,
  requiredWithDetail,
} from './checks.ts';
import { isIpv4, isIpv6 } from '#src/base/ip-numbers.ts';

const INVALID_SEQUENCES = ['//', '/./', '/../', '%2f', '%2F'];
const INVALID_SUFFIXES = ['/..', '/.'];

export const checkCidrSyntax = mustSatisfy(isCidr, 'must be a valid CIDR value, (e.g. 10.9.8.0/24 or 2001:db8::/64)');

/**
 * Rejects ambiguous CIDRs such as `192.0.2.1/24` and `::ffff:192.0.2.0/120`, on whose meaning programs disagree
 * (KEP-4858).
 */
export const checkUnambiguousCidr = makeStringFieldCheck((value) => {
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

export const checkBalancerHostname = makeStringFieldCheck((name) =>
  ipAddressErrors(name).length === 0 ? ['must be a DNS name, not an IP address'] : dns1123SubdomainErrors(name),
);

const ingressHost = makeStringFieldCheck(hostProblems);

export const NETWORK_FIELD_RULES: FieldRuleTable = {
  'networking.v1.Ingress': { create: [validateIngressClassAnnotation] },
  'networking.v1.IngressSpec': { always: { ingressClassName: [checkDnsSubdomain], whole: [hasBackend] } },
  'networking.v1.IngressRule': {
    always: {
      host: [
        mustSatisfy((host: string) => !isIpv4(host) && !isIpv6(host), 'must be a DNS name, not an IP address'),
        ingressHost,
      ],
    },
  },
  'networking.v1.IngressTLS': {
    always: { hosts: [checkEachItem(ingressHost)] },
    external: { secretName: [checkDnsSubdomain] },
  },
  'networking.v1.HTTPIngressRuleValue': { always: { paths: [FIELD_REQUIRED] } },
  'networking.v1.HTTPIngressPath': {
    always: {
      path: [CHECK_EVEN_IF_EMPTY, pathOfType],
      pathType: [mustBePresent('pathType must be specified'), checkEnumValue],
      backend: [onlyIf(({ pathType }: HTTPIngressPath) => pathType !== undefined)],
    },
  },
  'networking.v1.IngressBackend': {
    always: {
      'service resource': [onlyIf(({ service, resource }: IngressBackend) => !service || !resource)],
      whole: [oneDestination],
    },
  },
  'networking.v1.IngressServiceBackend': { always: { name: [FIELD_REQUIRED, checkDnsLabel] } },
  'networking.v1.IngressLoadBalancerIngress': { external: { ip: [checkIpAddress], hostname: [checkBalancerHostname] } },
  'networking.v1.IngressClass': { update: [mustNotChange('spec.controller', '')] },
  'networking.v1.IngressClassSpec': {
    always: { controller: [FIELD_REQUIRED, mustHaveAtMostBytes(250), makeStringFieldCheck(domainPrefixedPathErrors)] },
    external: { controller: [checkUrlPath] },
  },
  'networking.v1.IngressClassParametersReference': {
    always: {
      kind: [requiredWithDetail('kind is required')],
      name: [requiredWithDetail('name is required')],
      scope: [CHECK_EMPTY_STRING, mustBeOneOf('Cluster', 'Namespace')],
      namespace: [
        requiredIf(
          ({ scope }: { scope?: string }) => scope === 'Namespace',
          "`parameters.scope` is set to 'Namespace'",
        ),
        forbiddenIf(({ scope }: { scope?: string }) => scope === 'Cluster', "`parameters.scope` is set to 'Cluster'"),
      ],
    },
    external: { apiGroup: [checkDnsSubdomain] },
  },
  'networking.v1.NetworkPolicySpec': {
    always: { policyTypes: [atMostTwo(mustBeOneOf('Egress', 'Ingress'), 'may not specify more than two policyTypes')] },
  },
  'networking.v1.NetworkPolicyPort': {
    always: { protocol: [checkProtocol], port: [checkPort], endPort: [endOfRange, checkPort] },
  },
  'networking.v1.NetworkPolicyPeer': { always: { whole: [selectorsOrBlock] } },
  'networking.v1.IPBlock': {
    always: {
      cidr: [FIELD_REQUIRED, checkCidrSyntax],
      except: [checkEachItem(checkCidrSyntax), checkEachItem(insideBlock)],
    },
    external: { cidr: [checkUnambiguousCidr], except: [checkEachItem(checkUnambiguousCidr)] },
  },
  'networking.v1.IPAddress': { always: { metadata: [namedByAddress] }, update: [mustNotChange('spec.parentRef')] },
  'networking.v1.IPAddressSpec': { always: { parentRef: [FIELD_REQUIRED] } },
  'networking.v1.ParentReference': {
    always: { resource: [FIELD_REQUIRED, checkPathSegment], name: [FIELD_REQUIRED] },
    external: { group: [checkDnsSubdomain] },
  },
  'networking.v1.ServiceCIDR': { update: [validateServiceCidrUpdate] },
  'networking.v1.ServiceCIDRSpec': {
    always: {
      cidrs: [
        requiredWithDetail('at least one CIDR required'),
        atMostTwo(checkCidrSyntax, 'may only hold up to 2 values'),
        mustSatisfy(
          (cidrs: string[]) => cidrs.length !== 2 || cidrs[0]?.includes(':') !== cidrs[1]?.includes(':'),
          'may specify no more than one IP for each IP family, i.e 192.168.0.0/24 and 2001:db8::/64',
        ),
      ],
    },
  },
};

function atMostTwo(checkItem: FieldCheck, detail: string): FieldCheck {
  return (causes, field, items: unknown[], context) => {
    if (items.length > 2) causes.invalid(field, items, detail);
    else checkEachItem(checkItem)(causes, field, items as never, context);
  };
}

function hasBackend(causes: ValidationCauses, field: string, spec: Ingress['spec']): void {
  if (!spec?.rules?.length && spec?.defaultBackend === undefined)
    causes.invalid(field, spec?.rules ?? null, 'either `defaultBackend` or `rules` must be specified');
}

function pathOfType(causes: ValidationCauses, field: string, path: string, { parent }: CheckContext): void {
  const { pathType } = parent as HTTPIngressPath;
  const isLiteral = pathType === 'Exact' || pathType === 'Prefix';
  if ((isLiteral || (pathType === 'ImplementationSpecific' && path !== '')) && !path.startsWith('/'))
    causes.invalid(field, path, 'must be an absolute path');
  if (!isLiteral) return;
  for (const part of INVALID_SEQUENCES)
    if (path.includes(part)) causes.invalid(field, path, `must not contain '${part}'`);
  for (const end of INVALID_SUFFIXES) if (path.endsWith(end)) causes.invalid(field, path, `cannot end with '${end}'`);
}

function oneDestination(causes: ValidationCauses, field: string, { service, resource }: IngressBackend): void {
  const { name = '', number = 0 } = service?.port ?? {};
  if (resource !== undefined) {
    if (service !== undefined) causes.invalid(field, '', 'cannot set both resource and service backends');
  } else if (service === undefined) causes.invalid(field, '', 'resource or service backend is required');
  else if (name !== '' && number !== 0) causes.invalid(field, '', 'cannot set both port name & port number');
  else if (name !== '') causes.invalidEach(`${field}.service.port.name`, name, portNameErrors(name));
  else if (number !== 0) causes.invalidEach(`${field}.service.port.number`, number, portNumberErrors(number));
  else causes.required(field, 'port name or number is required');
}

function endOfRange(causes: ValidationCauses, field: string, endPort: number, { parent }: CheckContext): void {
  const { port } = parent as NetworkPolicyPort;
  if (port === undefined) causes.invalidTogether(field, 'may not be specified when `port` is not specified');
  else if (typeof port === 'string') causes.invalid(field, endPort, 'may not be specified when `port` is non-numeric');
  else if (endPort < port) causes.invalid(field, endPort, 'must be greater than or equal to `port`');
}

function selectorsOrBlock(causes: ValidationCauses, field: string, peer: NetworkPolicyPeer): void {
  const selector = peer.podSelector ?? peer.namespaceSelector;
  if (!selector && !peer.ipBlock) causes.required(field, 'must specify a peer');
  if (selector && peer.ipBlock) causes.forbidden(field, 'may not specify both ipBlock and another peer');
}

function insideBlock(causes: ValidationCauses, field: string, except: string, { parent }: CheckContext): void {
  const outer = parseCidr((parent as IPBlock).cidr ?? '');
  const inner = parseCidr(except);
  if (inner && outer && (!isCidrWithin(inner, outer) || inner.prefix <= outer.prefix))
    causes.invalid(field, except, 'must be a strict subset of `cidr`');
}

function namedByAddress(causes: ValidationCauses, field: string, { name }: ObjectMeta): void {
  if (name) causes.invalidEach(`${field}.name`, name, ipAddressErrors(name));
}

/**
 * Checks that the ingress class annotation agrees with spec.ingressClassName. It applies only to new Ingresses; stored
 * Ingresses that have both stay valid.
 */
function validateIngressClassAnnotation(causes: ValidationCauses, ingress: Ingress): void {
  const annotation = ingress.metadata?.annotations?.[INGRESS_CLASS_ANNOTATION];
  const { ingressClassName } = ingress.spec ?? {};
  if (annotation === undefined || ingressClassName === undefined || annotation === ingressClassName) return;
  const field = `metadata.annotations.${INGRESS_CLASS_ANNOTATION}`;
  causes.invalid(field, annotation, 'can not be set when the class field is also set');
}

function hostProblems(host: string): string[] {
  if (!host.includes('*')) return dns1123SubdomainErrors(host);
  const rest = host.startsWith('*.') ? dns1123SubdomainErrors(host.slice(2)) : ['*'];
  return rest.length === 0
    ? []
    : [
        "a wildcard DNS-1123 subdomain must start with '*.', followed by a valid DNS subdomain, which must consist of lower case alphanumeric characters, '-' or '.' and end with an alphanumeric character (e.g. '*.example.com', regex used for validation is '\\*\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*')",
      ];
}

function validateServiceCidrUpdate(causes: ValidationCauses, updated: ServiceCIDR, current: ServiceCIDR): void {
  const [after = [], before = []] = [updated.spec?.cidrs, current.spec?.cidrs];
  // A range of the second IP family may be added.
  if (!deepEqual(before.length === 1 && after.length === 2 ? after.slice(0, 1) : after, before)) {
    causes.immutable('spec.cidrs', updated.spec?.cidrs ?? null);
  }
}
