/**
 * Allocates ClusterIPs and node ports. Each has a key in the store, which is created in its Service's transaction so
 * that no two Services share it, and is deleted when the Service is removed.
 */
import type { ApiError, StatusCause } from '#src/api/api-error.ts';
import type { ApiKind } from '#src/api/kinds.ts';
import { deepEqual } from '#src/api/object.ts';
import type { Service, ServicePort, ServiceSpec } from '#src/api/objects/service.ts';
import { invalidObjectError } from '#src/api/validation.ts';
import { ipv4AtOffset } from '#src/base/cidr.ts';
import { FIXED_TEXTS } from '#src/base/fixed-texts.ts';
import type { StoreKey, StoreOperation, TransactionCondition } from '#src/base/store/command.ts';
import type { StoreView } from '#src/base/store/view.ts';
import { encodeMarkerKeyValue, isMarkerKeyHeldBy } from '../bytes.ts';
import { clusterIpKey, fillClusterIps, pickFreeNumber } from './cluster-ips.ts';
import type { RegistryCore } from '../core.ts';
import { nodePortKey } from '../keys.ts';
import type { NamedObject } from '../reads/raw.ts';
import { resolveServiceIpFamilies } from './service-families.ts';

export interface ServiceAllocation {
  conditions: TransactionCondition[];
  operations: StoreOperation[];
}

type ServiceObject = NamedObject & Service;

export function isServiceKind(kind: ApiKind): boolean {
  return kind.group === '' && kind.resource === 'services';
}

/** Returns the first address of the range, which belongs to the `kubernetes` Service. */
export function firstServiceIp(serviceCidr: string): string {
  return serviceIpAt(serviceCidr, 1);
}

/** Returns the address at an offset in the range; '' if the range is invalid. */
export function serviceIpAt(serviceCidr: string, offset: number): string {
  return ipv4AtOffset(serviceCidr, offset);
}

/** Fills in addresses and ports, keeps those of `current`, and returns the keys to create and delete. @throws ApiError 422. */
export function allocateServiceAddresses(
  place: { core: Pick<RegistryCore, 'config' | 'random'>; view: StoreView; kind: ApiKind },
  object: NamedObject,
  current: NamedObject | undefined,
): ServiceAllocation {
  const service = object as ServiceObject;
  const old = current as ServiceObject | undefined;
  const name = service.metadata.name ?? '';
  const refuse = (cause: StatusCause): ApiError => invalidObjectError(place.kind, name, [cause]);
  const owned = new Set(old === undefined ? [] : allocatedKeys(old));
  const taken = (key: StoreKey): boolean => !owned.has(key) && place.view.get(key) !== undefined;
  keepAllocated(service, old, taken);
  dropForeignFields(service, old);
  if (service.spec?.type === 'ExternalName') dropAddresses(service.spec);
  else {
    if (service.spec?.clusterIP) service.spec.clusterIPs ??= [service.spec.clusterIP];
    const hasSecond = place.core.config.secondServiceCidr !== '';
    const refused = resolveServiceIpFamilies(service, old, { hasSecond });
    if (refused) throw refuse(refused);
    fillClusterIps(place.core, service, { taken, refuse, before: old === undefined ? [] : clusterIpsOf(old) });
  }
  fillNodePorts(place.core, service, { taken, owned }, refuse);
  const wanted = allocatedKeys(service);
  const holder = encodeMarkerKeyValue(holderOf(service));
  // The keys to create include those of health check ports that earlier releases stored without allocating them.
  const fresh = wanted.filter((key) => place.view.get(key) === undefined);
  const dropped = old === undefined ? [] : heldKeys(place.view, old).filter((key) => !wanted.includes(key));
  return {
    conditions: fresh.map((key) => ({ type: 'absent', key })),
    operations: [...fresh.map((key): StoreOperation => ({ type: 'put', key, ...holder })), ...dropped.map(releaseOf)],
  };
}

/** Operations that free the addresses and ports of a removed Service. */
export function releaseServiceAddresses(view: StoreView, object: NamedObject): StoreOperation[] {
  return heldKeys(view, object as ServiceObject).map(releaseOf);
}

/**
 * Returns the allocation keys that this Service really holds. Another Service may hold the key of a port that this
 * Service uses without having allocated it.
 */
function heldKeys(view: StoreView, service: ServiceObject): StoreKey[] {
  return allocatedKeys(service).filter((key) => {
    const value = view.get(key);
    return value !== undefined && isMarkerKeyHeldBy(value, holderOf(service));
  });
}

function holderOf({ metadata }: ServiceObject): Record<string, string> {
  return { namespace: metadata.namespace ?? '', name: metadata.name ?? '', uid: metadata.uid ?? '' };
}

function releaseOf(key: StoreKey): StoreOperation {
  return { type: 'deleteRange', from: key, to: `${key}\u0000`, limit: 1 };
}

function allocatedKeys(service: ServiceObject): StoreKey[] {
  const spec = service.spec;
  const keys: StoreKey[] = [];
  keys.push(...clusterIpsOf(service).map(clusterIpKey));
  if (hasNodePorts(service)) {
    for (const port of spec?.ports ?? []) {
      if ((port.nodePort ?? 0) > 0) keys.push(nodePortKey(port.protocol ?? 'TCP', port.nodePort ?? 0));
    }
  }
  if (hasHealthCheck(service) && (spec?.healthCheckNodePort ?? 0) > 0)
    keys.push(nodePortKey('TCP', spec?.healthCheckNodePort ?? 0));
  return [...new Set(keys)];
}

function wantsClusterIp(service: ServiceObject): boolean {
  return service.spec?.type !== 'ExternalName' && service.spec?.clusterIP !== 'None';
}

/** Returns a Service's ClusterIPs. The first is in the field `clusterIP`; those of other families follow. */
function clusterIpsOf(service: ServiceObject): string[] {
  const { clusterIP = '', clusterIPs = [] } = service.spec ?? {};
  return wantsClusterIp(service) && clusterIP !== '' ? [clusterIP, ...clusterIPs.slice(1)] : [];
}

function dropAddresses(spec: ServiceSpec): void {
  delete spec.clusterIP;
  delete spec.clusterIPs;
  delete spec.ipFamilies;
  delete spec.ipFamilyPolicy;
}

function hasNodePorts(service: ServiceObject): boolean {
  return service.spec?.type === 'NodePort' || service.spec?.type === 'LoadBalancer';
}

/** Whether the Service needs a health check port, on which load balancers ask which nodes have endpoints. */
function hasHealthCheck({ spec }: ServiceObject): boolean {
  return spec?.type === 'LoadBalancer' && spec.externalTrafficPolicy === 'Local';
}

/** An update that leaves out allocated values keeps them, as in Kubernetes. */
function keepAllocated(
  service: ServiceObject,
  old: ServiceObject | undefined,
  taken: (key: StoreKey) => boolean,
): void {
  const spec = service.spec;
  const oldSpec = old?.spec;
  if (old === undefined || spec === undefined || oldSpec === undefined) return;
  if (spec.type !== 'ExternalName' && oldSpec.type !== 'ExternalName') {
    if ((spec.clusterIP ?? '') === '' && oldSpec.clusterIP !== undefined) spec.clusterIP = oldSpec.clusterIP;
    // A client that knows only the older `clusterIP` field does not release the second ClusterIP.
    if (
      (spec.clusterIPs ?? []).length === 0 &&
      spec.clusterIP === oldSpec.clusterIP &&
      oldSpec.clusterIPs !== undefined
    )
      spec.clusterIPs = oldSpec.clusterIPs;
  }
  if (hasHealthCheck(service) && hasHealthCheck(old) && !spec.healthCheckNodePort && oldSpec.healthCheckNodePort)
    spec.healthCheckNodePort = oldSpec.healthCheckNodePort;
  if (hasNodePorts(service) && hasNodePorts(old)) keepNodePorts(spec.ports ?? [], oldSpec.ports ?? [], taken);
}

const nodeKeyOf = ({ protocol = 'TCP' }: ServicePort, nodePort: number): StoreKey => nodePortKey(protocol, nodePort);

/**
 * A port keeps the node port of the old port with the same name, as in Kubernetes, or else of the old port with the
 * same number.
 */
function keepNodePorts(
  ports: readonly ServicePort[],
  old: readonly ServicePort[],
  taken: (key: StoreKey) => boolean,
): void {
  const used = new Set(ports.map((port) => nodeKeyOf(port, port.nodePort ?? 0)));
  const isAlike: ((a: ServicePort, b: ServicePort) => boolean)[] = [
    (a, b) => (a.name ?? '') === (b.name ?? ''),
    (a, b) => a.port === b.port && (a.protocol ?? 'TCP') === (b.protocol ?? 'TCP'),
  ];
  for (const matches of isAlike) {
    for (const port of ports) {
      if ((port.nodePort ?? 0) > 0) continue;
      const nodePort = old.find((one) => matches(one, port))?.nodePort ?? 0;
      const key = nodeKeyOf(port, nodePort);
      if (nodePort === 0 || used.has(key) || taken(key)) continue;
      port.nodePort = nodePort;
      used.add(key);
    }
  }
}

/**
 * A change of type removes the fields that only the old type has, unless the update changes them too (as the strategy of
 * Kubernetes does).
 */
function dropForeignFields(service: ServiceObject, old: ServiceObject | undefined): void {
  const spec = service.spec;
  const oldSpec = old?.spec;
  if (old === undefined || spec === undefined || oldSpec === undefined) return;
  if (hasNodePorts(old) && !hasNodePorts(service)) {
    if (spec.externalTrafficPolicy === oldSpec.externalTrafficPolicy) delete spec.externalTrafficPolicy;
  }
  // Earlier releases left this port on Services that no longer need it.
  if (!hasHealthCheck(service) && spec.healthCheckNodePort === oldSpec.healthCheckNodePort)
    delete spec.healthCheckNodePort;
  // The load balancer may take time to disappear; nobody should use its address meanwhile.
  if (spec.type !== 'LoadBalancer' && (service.status?.loadBalancer?.ingress ?? []).length > 0)
    service.status = { ...service.status, loadBalancer: {} };
  if (spec.type === 'LoadBalancer') return;
  // Earlier releases accepted these fields for every type.
  if (spec.allocateLoadBalancerNodePorts === oldSpec.allocateLoadBalancerNodePorts)
    delete spec.allocateLoadBalancerNodePorts;
  if (spec.loadBalancerClass === oldSpec.loadBalancerClass) delete spec.loadBalancerClass;
  // Source ranges restrict access, so those of a former LoadBalancer Service are never dropped silently.
  if (oldSpec.type !== 'LoadBalancer' && deepEqual(spec.loadBalancerSourceRanges, oldSpec.loadBalancerSourceRanges))
    delete spec.loadBalancerSourceRanges;
}

type Refuse = (cause: StatusCause) => ApiError;

interface Ports {
  /** Returns true if another Service holds the key. */
  taken: (key: StoreKey) => boolean;
  /** The keys that the Service already holds. They stay valid even outside the current range. */
  owned: ReadonlySet<StoreKey>;
}

function fillNodePorts(
  core: Pick<RegistryCore, 'config' | 'random'>,
  service: ServiceObject,
  held: Ports,
  refuse: Refuse,
): void {
  const { taken, owned } = held;
  const ports = service.spec?.ports ?? [];
  if (!hasNodePorts(service)) {
    for (const port of ports) delete port.nodePort;
    return;
  }
  const { from, to } = core.config.nodePortRange;
  fillHealthCheck(core, service, held, refuse);
  const chosen = new Set<StoreKey>(allocatedKeys({ ...service, spec: { ...service.spec, ports: [] } }));
  ports.forEach((port, i) => {
    const nodePort = port.nodePort ?? 0;
    if (nodePort === 0) return;
    const failed = (why: string): ApiError =>
      refuse({
        reason: 'FieldValueInvalid',
        field: `spec.ports[${i}].nodePort`,
        message: `Invalid value: ${nodePort}: ${why}`,
      });
    if ((nodePort < from || nodePort > to) && !owned.has(nodeKeyOf(port, nodePort))) {
      throw failed(`provided port is not in the valid range. The range of valid ports is ${from}-${to}`);
    }
    if (taken(nodeKeyOf(port, nodePort)) || chosen.has(nodeKeyOf(port, nodePort)))
      throw failed(FIXED_TEXTS.nodePortAllocated);
    chosen.add(nodeKeyOf(port, nodePort));
  });
  if (service.spec?.type === 'LoadBalancer' && service.spec.allocateLoadBalancerNodePorts === false) return;
  ports.forEach((port, i) => {
    if ((port.nodePort ?? 0) > 0) return;
    const free = (one: ServicePort, n: number): boolean => !taken(nodeKeyOf(one, n)) && !chosen.has(nodeKeyOf(one, n));
    // Clients of HTTP/3 and DNS expect the same port number for TCP and UDP.
    const alike = ports.filter((one) => one.port === port.port);
    const given = alike.find(({ nodePort = 0 }) => nodePort > 0)?.nodePort;
    const found =
      given !== undefined && free(port, given)
        ? given
        : pickFreeNumber(core.random, from, to, (n) => alike.every((one) => free(one, n)));
    if (found === undefined) {
      throw refuse({
        reason: 'FieldValueInvalid',
        field: `spec.ports[${i}].nodePort`,
        message: `Invalid value: 0: failed to allocate a nodePort: range ${from}-${to} is full`,
      });
    }
    port.nodePort = found;
    chosen.add(nodeKeyOf(port, found));
  });
}

function fillHealthCheck(
  core: Pick<RegistryCore, 'config' | 'random'>,
  service: ServiceObject,
  { taken, owned }: Ports,
  refuse: Refuse,
): void {
  if (!hasHealthCheck(service) || !service.spec) return;
  const { from, to } = core.config.nodePortRange;
  const given = service.spec.healthCheckNodePort ?? 0;
  const failed = (why: string): ApiError =>
    refuse({
      reason: 'FieldValueInvalid',
      field: 'spec.healthCheckNodePort',
      message: `Invalid value: ${given}: ${why}`,
    });
  if (given !== 0) {
    const isInRange = (given >= from && given <= to) || owned.has(nodePortKey('TCP', given));
    if (!isInRange) throw failed(`provided port is not in the valid range. The range of valid ports is ${from}-${to}`);
    if (taken(nodePortKey('TCP', given))) throw failed(FIXED_TEXTS.nodePortAllocated);
    return;
  }
  // Node ports that the Service itself requests are not free.
  const asked = new Set((service.spec.ports ?? []).map(({ nodePort }) => nodePort));
  const found = pickFreeNumber(core.random, from, to, (n) => !taken(nodePortKey('TCP', n)) && !asked.has(n));
  if (found === undefined) throw failed(`failed to allocate a nodePort: range ${from}-${to} is full`);
  service.spec.healthCheckNodePort = found;
}
