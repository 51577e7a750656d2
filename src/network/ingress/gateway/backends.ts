/**
 * Resolves the Service references of routes to backend pools, or to the reason why a reference cannot be used. Pure.
 */
import type { Service, ServicePort } from '#src/api/objects/service.ts';
import { protocolOfServicePort, usablePoolEndpoints } from '../pools.ts';
import type { BackendPool } from '../route.ts';
import type { BackendTlsPolicyIndex } from './backend-tls-policies.ts';
import type { GatewayInputs, GatewayRejection } from './facts.ts';
import type { ReferenceGrantCheck } from './grants.ts';
import { type AnyGatewayRoute, type BackendReference, GATEWAY_API_GROUP } from './objects.ts';

export interface GatewayBackendPools {
  /** Returns the id of the pool, or '' if the reference cannot be used; `refuse` is called with the reason. */
  poolFor(reference: BackendReference, of: BackendReferenceContext): string;
  /** Returns the pools requested and the Services looked up since the last call. Each pool must be released later. */
  taken(): { pools: string[]; services: Set<string> };
  poolAt(id: string): BackendPool | undefined;
  /** Releases one use of a pool. Returns true if the pool is now unused. */
  release(id: string): boolean;
  /** Refreshes the pools of a Service (`NAMESPACE/NAME`) whose Pods have changed, and returns their ids. */
  refresh(service: string): string[];
}

export interface BackendReferenceContext {
  route: AnyGatewayRoute;
  /** The `NAMESPACE/NAME` of the Gateway. It is needed because a policy's status lists each Gateway that uses it. */
  gateway: string;
  refuse: (refusal: GatewayRejection) => void;
}

interface Kept {
  pool: BackendPool;
  service: string;
  port: ServicePort;
  /** The number of routes that use the pool. */
  uses: number;
}

export function createGatewayBackendPools(
  facts: GatewayInputs,
  { grants, policies }: { grants: ReferenceGrantCheck; policies: BackendTlsPolicyIndex },
): GatewayBackendPools {
  const kept = new Map<string, Kept>();
  const byService = new Map<string, Set<string>>();
  let pools = new Set<string>();
  let services = new Set<string>();
  const noted: GatewayInputs = {
    ...facts,
    service(namespace, name) {
      services.add(`${namespace}/${name}`);
      return facts.service(namespace, name);
    },
  };

  return {
    poolFor(reference, asking) {
      const found = findPort(reference, asking.route, noted, grants);
      const made = 'reason' in found ? found : poolOf(found, asking);
      if ('reason' in found || 'reason' in made) {
        asking.refuse('reason' in found ? found : (made as GatewayRejection));
        return '';
      }
      const { id, pool } = made;
      if (id === '') return id;
      const service = `${found.service.metadata.namespace}/${found.service.metadata.name}`;
      if (!kept.has(id)) kept.set(id, { pool, service, port: found.port, uses: 0 });
      byService.set(service, (byService.get(service) ?? new Set()).add(id));
      pools.add(id);
      return id;
    },
    taken() {
      const found = { pools: [...pools], services };
      for (const id of pools) {
        const one = kept.get(id);
        if (one !== undefined) one.uses += 1;
      }
      pools = new Set();
      services = new Set();
      return found;
    },
    poolAt: (id) => kept.get(id)?.pool,
    release(id) {
      const one = kept.get(id);
      if (one === undefined) return false;
      one.uses -= 1;
      if (one.uses > 0) return false;
      kept.delete(id);
      byService.get(one.service)?.delete(id);
      if (byService.get(one.service)?.size === 0) byService.delete(one.service);
      return true;
    },
    refresh(service) {
      const [namespace = '', name = ''] = service.split('/');
      const ids = [...(byService.get(service) ?? [])];
      for (const id of ids) {
        const one = kept.get(id);
        if (one !== undefined)
          one.pool = { ...one.pool, endpoints: usablePoolEndpoints(facts.slices(namespace, name), one.port) };
      }
      return ids;
    },
  };

  function poolOf(
    { service, port }: Found,
    { route, gateway }: BackendReferenceContext,
  ): { id: string; pool: BackendPool } | GatewayRejection {
    const { namespace = '', name = '' } = service.metadata;
    const slices = facts.slices(namespace, name);
    const base = { name: `${name}:${port.port}`, endpoints: usablePoolEndpoints(slices, port) };
    const id = `${namespace}/${name}:${port.port}`;
    // Other kinds of route forward bytes without reading them, so the protocol and TLS policy do not apply.
    if (route.kind !== 'HTTPRoute' && route.kind !== 'GRPCRoute')
      return { id: `${id}/${route.kind}`, pool: { ...base, protocol: 'http' } };
    const protocol = route.kind === 'GRPCRoute' ? 'h2c' : protocolOfServicePort(port);
    const policy = policies.find(service, port.name ?? '', gateway);
    if (policy === undefined) {
      if (protocol === 'http' || protocol === 'h2c') return { id: `${id}/${protocol}`, pool: { ...base, protocol } };
      const message = `Service ${name} has appProtocol ${port.appProtocol}, which needs a BackendTLSPolicy for it`;
      return { reason: 'UnsupportedProtocol', message };
    }
    // With an invalid BackendTLSPolicy the reference is still valid, but its requests are refused. The policy's own
    // status reports the problem.
    if (policy.trust === undefined) return { id: '', pool: { ...base, protocol, endpoints: [] } };
    const secured = protocol === 'h2c' || protocol === 'h2' ? 'h2' : 'https';
    return {
      id: `${id}/${secured} ${policy.policy.metadata.name}`,
      pool: { ...base, protocol: secured, trust: policy.trust },
    };
  }
}

interface Found {
  service: Service;
  port: ServicePort;
}

function findPort(
  { group = '', kind = 'Service', name, namespace, port: wanted }: BackendReference,
  route: AnyGatewayRoute,
  facts: GatewayInputs,
  grants: ReferenceGrantCheck,
): Found | GatewayRejection {
  const own = route.metadata.namespace ?? '';
  const inside = namespace ?? own;
  if (group !== '' || kind !== 'Service')
    return { reason: 'InvalidKind', message: `backend ${name} is a ${kind}; only Services are supported` };
  if (!grants({ group: GATEWAY_API_GROUP, kind: route.kind, namespace: own }, { group, kind, namespace: inside, name }))
    return {
      reason: 'RefNotPermitted',
      message: `no ReferenceGrant in namespace ${inside} lets ${route.kind}s of ${own} lead to Service ${name}`,
    };
  const service = facts.service(inside, name);
  const missing = (message: string): GatewayRejection => ({ reason: 'BackendNotFound', message });
  if (service === undefined) return missing(`Service ${name} does not exist in namespace ${inside}`);
  if (service.spec?.type === 'ExternalName')
    return missing(`Service ${name} is of type ExternalName, which no route may lead to`);
  const transport = route.kind === 'UDPRoute' ? 'UDP' : 'TCP';
  const ports = (service.spec?.ports ?? []).filter(({ protocol = 'TCP' }) => protocol === transport);
  const port = ports.find((one) => one.port === wanted);
  if (port !== undefined) return { service, port };
  const known = ports.map((one) => one.port).join(', ') || 'none';
  return missing(`Service ${name} has no port ${wanted}; it has ${known}`);
}
